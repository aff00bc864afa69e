"""The dashboard and the alerts on a real Prometheus that scrapes a broker."""

import json
import os
import re
import shutil
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from local_broker import Broker, binary
from processes import CACHE, REPOSITORY, run, server
from verdicts import PATIENCE_SECONDS, eventually, expect, wait_until

RULES = REPOSITORY / "deploy/prometheus"
# As Grafana fills them in when "All" is chosen.
VARIABLES = {"$job": "ottla", "$instance": ".+", "$topic": ".+", "$__rate_interval": "1m"}


def alerts_pass_their_rule_tests(_: Path) -> None:
    run(CACHE / "prometheus/promtool", "check", "config", RULES / "prometheus.yml")
    run(CACHE / "prometheus/promtool", "test", "rules", RULES / "alerts-test.yml")
    alerts = set(re.findall(r"alert: (\w+)", (RULES / "alerts.yml").read_text()))
    untested = alerts - set(re.findall(r"alertname: (\w+)", (RULES / "alerts-test.yml").read_text()))
    assert not untested, f"no test of {untested}"


def dashboard_queries() -> list[str]:
    text = (REPOSITORY / "deploy/grafana/ottla.json").read_text()
    for name, value in VARIABLES.items():
        text = text.replace(name, value)
    dashboard = json.loads(text)
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    variables = [variable["query"] for variable in dashboard["templating"]["list"] if variable["type"] == "query"]
    return queries + [re.sub(r"label_values\((.*), \w+\)", r"\1", query) for query in variables]


def ask(prometheus: str, path: str, **parameters: str) -> Any:
    url = f"http://{prometheus}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
    with urllib.request.urlopen(url, timeout=PATIENCE_SECONDS) as answer:
        return json.load(answer)["data"]


@contextmanager
def standby_of(source: Broker) -> Iterator[Broker]:
    """Only a broker with a closed topic has the metrics of mirrors."""
    with Broker() as standby:
        command = [binary(), "tools", "mirror", "--source", source.bootstrap, "--bootstrap-server", standby.bootstrap, "--follow"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as tool:
            try:
                yield standby
            finally:
                tool.kill()


def every_query_has_data_and_a_full_disk_raises_its_alert(_: Path) -> None:
    python = CACHE / f"confluent-kafka-{os.environ['CONFLUENT_KAFKA']}/bin/python"
    no_space = [f"--set=ottla.disk.reserve.bytes={2**60}", "--topic=t"]
    bucket = Path("bucket").absolute()
    bucket.mkdir()
    with (
        Broker() as well,
        Broker(*no_space) as full,
        Broker("--tls=auto", f"--set=ottla.remote.url={bucket.as_uri()}") as secured,
        standby_of(full) as standby,
    ):
        run(python, REPOSITORY / "compat-tests/operations/metrics/load.py", well.bootstrap, f"http://{well.http}/metrics", "0")
        producer = f"Producer({{'bootstrap.servers': '{full.bootstrap}', 'retries': 0}})"
        run(python, "-c", f"from confluent_kafka import Producer; p = {producer}; p.produce('t', b'x'); p.flush()")
        settings = (RULES / "prometheus.yml").read_text().replace("15s", "1s")
        settings, count = re.subn(r"targets: .*", f"targets: {[well.http, full.http, secured.http, standby.http]}", settings)
        assert count == 1, "prometheus.yml has no list of targets"
        Path("prometheus.yml").write_text(settings)
        shutil.copy(RULES / "alerts.yml", ".")
        ready = r'(?s)\A(?=.*Server is ready).*"Listening on"[^\n]* address=(\S+)'
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=series", "--web.listen-address=127.0.0.1:0"]
        with server(ready, CACHE / "prometheus/prometheus", *options) as prometheus:
            rules = ask(prometheus, "rules")["groups"][0]["rules"]
            # Without its threshold, the query of an alert has a value on any broker.
            queries = dashboard_queries() + [re.sub(r" [<>=]+ [\d.]+$", "", rule["query"]) for rule in rules]
            eventually(lambda: expect([query for query in queries if not ask(prometheus, "query", query=query)["result"]], [], "no data"))
            firing = 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
            wait_until(lambda: ask(prometheus, "query", query=firing)["result"], "an alert fires")
            alerts = [series["metric"] for series in ask(prometheus, "query", query=firing)["result"]]
            assert alerts == [{"alertname": "OttlaStorageErrors", "instance": full.http}], alerts
