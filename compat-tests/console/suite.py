"""suite.py PATTERN TIER : runs the tests of the files test_*.py."""

import contextlib
import faulthandler
import importlib
import os
import sys
from pathlib import Path

from broker import PATIENCE_SECONDS, Broker, equal
from browser import Tab, chromium
from setups import RUNS
from verdicts import Shared, check, finish


def run(browser, name, test, arguments):
    # Some calls of librdkafka wait for ever.
    faulthandler.dump_traceback_later(60 + 4 * PATIENCE_SECONDS, exit=True)
    tab = Tab(browser)
    with Broker(*arguments) as broker, contextlib.closing(tab.page.context):
        try:
            tab.attach(broker)
            test(broker, tab)
            equal(tab.errors, [])
        except Exception:
            tab.page.screenshot(path=Path(os.environ["WORK"], f"{name}.png"))
            raise


for file in sorted(Path(__file__).parent.glob("test_*.py")):
    importlib.import_module(file.stem)
with Shared(chromium) as browser:
    for name, tier, test, arguments in RUNS:
        if tier == sys.argv[2]:
            check(name, run, browser, name, test, arguments)
finish()
