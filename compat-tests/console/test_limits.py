"""Many viewers, quotas, and the memory ceiling."""

import contextlib
import http.client
import json
from concurrent.futures import ThreadPoolExecutor

from broker import OWN_PAGE, PATIENCE_SECONDS, Broker, basic, equal, eventually
from setups import WITH_LOGINS, test


@test(on="one")
def a_crowd_gets_a_status_and_leaves_room_for_health(broker, tab):
    # With --test the port has more connections.
    node = broker.enter_context(Broker("--topic=t"))
    form = b"topic=t&padding=" + b"x" * 20_000

    def begin_upload():
        connection = broker.enter_context(contextlib.closing(http.client.HTTPConnection(node.http, timeout=PATIENCE_SECONDS)))
        connection.request("POST", "/records", form[:1], OWN_PAGE | {"Content-Length": str(len(form))})
        return connection

    uploads = [begin_upload() for _ in range(20)]
    eventually(lambda: node.request("GET", "access").status == 503)
    with ThreadPoolExecutor(51) as pool:
        equal([it.status for it in pool.map(lambda path: node.request("GET", path), ["access"] * 50 + ["health"])], [503] * 50 + [200])
    tab.attach(node)
    tab.open("groups", 503).has("The console is busy")
    for upload in uploads:
        upload.send(form[1:])
    equal({upload.getresponse().status for upload in uploads}, {200})
    tab.page.get_by_role("link", name="Transactions").wait_for()


@test("--topic=t", on=WITH_LOGINS)
def a_throttled_user_is_told_at_once_and_others_go_on(broker, _):
    def send(user):
        return broker.request("POST", "send?topic=t", OWN_PAGE | basic(user), "value=" + "x" * 100_000)

    broker.allow("ann", "Write", "--topic", "t")
    broker.tool("configs", "--alter", "--user", "ann", "--add-config", "producer_byte_rate=100")
    eventually(lambda: send("ann").status == 429)
    assert "Your quota is used up" in send("ann").text
    equal(send("admin").status, 303)


@test("--set=ottla.memory.max.bytes=134217728", on="one")
def large_schemas_and_forms_stay_under_the_ceiling(broker, _):
    # Each number gets a line of its own, with a deep indent.
    for digit in 0, 1:
        examples = json.loads("[" * 12 + ",".join([str(digit)] * 100_000) + "]" * 12)
        broker.register("wide", json.dumps({"examples": examples}, separators=(",", ":")), schemaType="JSON")

    def visit(number):
        if number % 4:
            return broker.request("GET", "schema?subject=wide").status
        return broker.request("POST", "schema?subject=wide&against=0", OWN_PAGE, b"padding=" + b"\xff" * 4_000_000).status

    with ThreadPoolExecutor(16) as pool:
        statuses = set(pool.map(visit, range(32)))
    peak_mib = broker.memory_mib("VmHWM") - broker.memory_mib("RssFile")
    assert statuses <= {200, 503} and peak_mib < 128, (statuses, peak_mib)
    eventually(lambda: visit(1) == 200)
    assert "The form has more than" in broker.request("POST", "schema", OWN_PAGE, "x" * 9_000_000).text
