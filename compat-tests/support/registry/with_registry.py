"""with_registry.py PATTERN COMMAND... : runs tests beside a broker, and passes on their failures and the results that match."""

import os
import re
import subprocess
import sys

from local_broker import Broker
from verdicts import Verdict, exit_code, is_selected, report

with Broker("--registry") as broker:
    # A proxy that serves the downloads cannot reach this broker.
    variables = {"BROKERS": broker.bootstrap, "SR_URL": broker.ready["registry"], "no_proxy": "*", "NO_PROXY": "*"}
    with subprocess.Popen(sys.argv[2:], env=os.environ | variables, stdout=subprocess.PIPE, text=True) as tests:
        for line in tests.stdout:
            if result := re.fullmatch(r"(PASS|FAIL|SKIP) (.+?)(?: -- (.*))?", line.strip()):
                word, name, reason = result.groups("no reason is given")
                if Verdict[word] is Verdict.FAIL or is_selected(name):
                    report(name, Verdict[word], reason)
sys.exit(tests.returncode or exit_code())
