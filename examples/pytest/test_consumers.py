from datetime import timedelta

import billing
import pytest

WAIT = timedelta(seconds=10)
ORDERS = [{"topic": "orders", "value": item} for item in ("tea", "milk", "rice")]

pytestmark = [
    pytest.mark.ottla(topics=["orders", "invoices"]),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning"),
]


@pytest.fixture(autouse=True)
def application(request, ottla_broker):
    running = request.param(ottla_broker.bootstrap_servers)
    running.start()
    yield
    running.stop()


def finds(bug):
    """Runs a test with the correct application, and with one that it must fail."""
    buggy = pytest.param(bug, marks=pytest.mark.xfail(strict=True))
    return pytest.mark.parametrize("application", [billing.Billing, buggy], indirect=True)


@finds(billing.DiesOfTombstones)
def test_an_order_is_billed_after_a_tombstone(ottla_broker):
    ottla_broker.seed([{"topic": "orders", "key": "1", "value": None}, {"topic": "orders", "value": "tea"}])
    [invoice] = ottla_broker.read("invoices", min=1, wait=WAIT)
    assert invoice["value"] == "for tea"


@finds(billing.MisspellsItsTopic)
def test_it_reads_its_topic(ottla_broker):
    ottla_broker.wait_for_assignment("billing", wait=WAIT)


@finds(billing.CommitsTheRecordsOffset)
def test_all_orders_are_committed(ottla_broker):
    ottla_broker.seed(ORDERS)
    ottla_broker.wait_until_caught_up("billing", wait=WAIT)
    assert len(ottla_broker.read("invoices")) == 3


@finds(billing.BillsTwice)
def test_a_repeated_order_is_billed_once(ottla_broker):
    ottla_broker.seed(ORDERS)
    ottla_broker.redeliver("billing")
    assert len(ottla_broker.read("invoices")) == 3


@finds(billing.DiesOfAFailedCommit)
def test_it_survives_a_rebalance(ottla_broker):
    eviction = ottla_broker.evict("billing")
    ottla_broker.seed(ORDERS)
    ottla_broker.requests(fault=eviction, min=1)
    ottla_broker.wait_until_caught_up("billing", wait=WAIT)


@finds(billing.CountsItsOffsets)
def test_offsets_may_have_gaps(ottla_broker):
    ottla_broker.seed(ORDERS, gaps=True)
    ottla_broker.wait_until_caught_up("billing", wait=WAIT)
