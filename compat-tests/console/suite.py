"""suite.py TIER PATTERN : runs the tests of the files test_*.py."""

import contextlib
import faulthandler
import importlib
import re
import sys
import time
import traceback
from pathlib import Path

from broker import PATIENCE_SECONDS, WORK, Broker, equal
from browser import Tab, chromium
from setups import RUNS


def run(browser, name, test, arguments):
    tab = Tab(browser)
    with Broker(*arguments) as broker, contextlib.closing(tab.page.context):
        try:
            tab.attach(broker)
            test(broker, tab)
            equal(tab.errors, [])
        except Exception:
            tab.page.screenshot(path=WORK / f"{name}.png")
            raise
    equal(broker.process.returncode, 0)


def passes(browser, name, test, arguments):
    began = time.monotonic()
    # Some calls of librdkafka wait for ever.
    faulthandler.dump_traceback_later(60 + 4 * PATIENCE_SECONDS, exit=True)
    try:
        run(browser, name, test, arguments)
    except Exception as error:
        traceback.print_exc()
        print(f"FAIL {name} -- {' '.join(repr(error).split())}")
        return False
    print(f"PASS {name}")
    print(f"{time.monotonic() - began:.1f} s for {name}", file=sys.stderr)
    return True


for file in sorted(Path(__file__).parent.glob("test_*.py")):
    importlib.import_module(file.stem)
with chromium() as browser:
    results = [passes(browser, name, *rest) for name, tier, *rest in RUNS if tier == sys.argv[1] and re.search(sys.argv[2], name)]
sys.exit(False in results)
