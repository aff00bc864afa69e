"""Ranges, filters, exports and copies of records, and the memory that they take."""

import csv
import io
import json
import time
from concurrent.futures import ThreadPoolExecutor

from broker import OWN_PAGE, Broker, basic, equal, eventually
from browser import Tab
from setups import test

BOTH = "one three-login"
MIB = 1 << 20
HEADERS = [("a", b"1"), ("a", b"\0\xff"), ("none", None), ("empty", b""), ("lines", b" x\r\n")]


def contents(records):
    return [(it.key(), it.value(), it.headers()) for it in records]


def export(tab, name):
    with tab.page.expect_download() as download:
        tab.page.get_by_role("link", name=f"Export as {name}").click()
    return download.value


@test("--topic=t:3", on=BOTH)
def a_groups_offset_leads_to_its_record_and_on(broker, tab):
    broker.write("t", *map(str, range(80)), partition=0)
    broker.write("t", "other", partition=1)
    broker.commit("g", "t", 17)
    tab.finds("group?id=g", "17").follow("17").page.click("#newer")
    equal(tab.shows("There are no newer records").column("Value"), [str(it) for it in range(17, 80)])
    equal(tab.follow("78").follow("Read on from here").column("Value"), ["78", "79"])
    equal(tab.fill(partition="", q="/79|other/", **{"from": "2020-01-01"}).submit("Apply").column("Value"), ["79", "other"])


@test("--topic=t", on=BOTH)
def a_time_range_has_its_late_records_or_says_what_it_skipped(broker, tab):
    start_ms = int(time.time() * 1000) - 60_000
    for value, delay_ms in ("first", 0), ("ahead", 30_000), ("late", 1):
        broker.write("t", value, timestamp=start_ms + delay_ms)
    view = f"records?topic=t&to={start_ms + 5}ms"
    equal(tab.open(view).column("Value"), ["late", "first"])
    tab.open(f"records?topic=t&from={start_ms}", 400).has("A number is an offset here")
    broker.write("t", *[""] * 100_000)
    broker.write("t", "very late", timestamp=start_ms)
    equal(tab.open(view + "&q=late").shows("skipped from offset 100001", "Searched what could be read").column("Value"), ["late"])
    equal(tab.fill(late=True).submit("Apply").shows("Searched everything").column("Value"), ["very late", "late"])


@test("--topic=t", on=BOTH)
def following_notices_a_new_topic_of_the_same_name(broker, tab):
    broker.write("t", "old")
    tab.open("records?topic=t")
    broker.tool("topics", "--delete", "--topic", "t")
    broker.create("t")
    broker.write("t", "new-0", "new-1")
    tab.fill(follow=True).shows("new-1…new-0…deleted and created again…old")


@test("--topic=t", on="one")
def times_can_be_local_and_values_copied(broker, tab):
    value = f'{{"id": {2**53 + 1},"note":"\u200b{"long " * 20_000}"}}'
    broker.write("t", value, key=b"\0\xff", timestamp=1769860800123)
    local = Tab(tab.page.context.browser, timezone_id="America/St_Johns", permissions=["clipboard-read", "clipboard-write"])
    broker.callback(local.page.context.close)
    local.attach(broker)
    local.open("records?topic=t").page.check("#local-time")
    shown = "2026-01-31 08:30:00.123-03:30"
    equal(local.column("Time (local)"), [shown])
    local.unfold("Partition, time and format").fill(to=shown, **{"from": shown}).submit("Apply")
    local.open_record().has(shown, within=".opened")
    for side, text in ("value", value), ("key", "00 ff"):
        local.press(f"Copy the {side}").shows("Copied", within=f"[aria-label='Copy the {side}']")
        equal(local.page.evaluate("clipboard = window.clipboard ?? navigator.clipboard; clipboard.readText()"), text)
        # The key is copied as on a page without TLS.
        local.page.evaluate("void Object.defineProperty(navigator, 'clipboard', {value: undefined})")
    equal(local.errors, [])


@test("--topic=t:3", on=BOTH)
def what_a_filter_finds_is_exported_as_csv(broker, tab):
    orders = [json.dumps({"total": it, "status": ["open", "paid"][it % 2]}) for it in range(300)]
    for partition in range(3):
        broker.write("t", *orders[partition::3], key="=1+1", partition=partition)
    tab.open("records?topic=t&filter=total%3E1%20x", 400).has("is not a condition")
    tab.fill(q="status", filter="total>=100 and not status=paid").submit("Search").lacks("paid", within="#records")
    file = export(tab, "CSV")
    rows = list(csv.DictReader(io.StringIO(file.path().read_bytes().decode("utf-8-sig"))))
    equal([file.suggested_filename, {it["key"] for it in rows}, sorted(it["value"] for it in rows)], ["t.csv", {"'=1+1"}, orders[100::2]])
    without_script = tab.page.request.get(tab.root + tab.page.get_attribute(".export", "href"))
    equal(without_script.body(), file.path().read_bytes())
    equal(tab.flaws(), [])


@test("--topic=t:3", on=BOTH)
def exported_json_lines_seed_the_same_records(broker, tab):
    values = [None, b"", b"null", b' {"a":"\\u00e9"}\r\n', "\ufeff\u2028\x1b", b"\xff" * 900_000, "after"]
    for partition, (key, headers) in enumerate([(None, HEADERS), (b"", [("é", b"\\")]), (b"\0", [])]):
        broker.write("t", *values, key=key, headers=headers, partition=partition)
    with Broker("--test", "--topic=t:3", f"--seed={export(tab.open('records?topic=t'), 'JSON Lines').path()}") as seeded:
        for partition in range(3):
            original, copy = (it.read("t", len(values), partition) for it in (broker, seeded))
            assert len(copy) == len(values) and contents(copy) == contents(original)
            equal([it.timestamp() for it in copy], [it.timestamp() for it in original])


@test("--topic=t", on="one")
def an_export_says_what_it_lacks_and_can_be_cancelled(broker, tab):
    broker.write("t", "x" * 200_000, "x")
    tab.open("records?topic=t").fill(q="/x|a{999}/").submit("Search")
    equal(export(tab, "CSV").suggested_filename, "t-incomplete.csv")
    tab.shows("too large for this regular expression", within="#export-status")
    equal(tab.page.request.get(tab.root + tab.page.get_attribute(".export", "href")).status, 400)
    tab.page.route("**/export?*", lambda _: None, times=1)
    tab.page.click(".export")
    tab.press("Cancel the export").shows("Nothing was exported")


@test("--topic=jobs:3", "--topic=dlq", "--topic=other", on=BOTH)
def a_dead_letter_is_sent_back_with_only_its_edit(broker, tab):
    value = b'\r\n{"name":"Zo\\u00eb",\r\n"drink":"tea"}\n'
    headers = [*HEADERS, ("kafka_dlt-original-topic", b"jobs"), ("kafka_dlt-original-partition", b"\0\0\0\2")]
    broker.write("dlq", value, key=b"", headers=headers)
    record = "record?topic=dlq&partition=0&offset=0"
    equal(tab.open(record).flaws() + tab.follow("Send it back").flaws(), [])
    tab.fill(value=tab.page.input_value("#value").replace("tea", "mate")).submit("Send")
    equal(contents(broker.read("jobs", 1, 2)), [(b"", value.replace(b"tea", b"mate"), headers)])
    tab.open(record).follow("Edit and resend").fill(to_topic="absent").is_refused("Send", "There is no topic")
    tab.fill(to_topic="__consumer_offsets").is_refused("Send", "its own state").fill(to_topic="other").submit("Send")
    equal(contents(broker.read("other", 1)), [(b"", value, headers)])


@test("--topic=from", "--topic=to:3", on="three-login")
def a_copy_needs_the_rights_to_read_here_and_to_write_there(broker, tab):
    def status(source, target):
        form = f"to_topic={target}&value_format=original"
        return broker.request("POST", f"send?topic={source}&partition=0&offset=0", OWN_PAGE | basic("ann"), form).status

    for topic, right in ("from", "Read"), ("to", "Write"):
        broker.write(topic, "x", partition=0)
        broker.allow("ann", right, "--topic", topic)
    eventually(lambda: status("from", "to") == 303)
    equal([status("from", "from"), status("to", "to"), broker.request("GET", "export?topic=to&as=csv", basic("ann")).status], [403] * 3)


@test(f"--set=ottla.memory.max.bytes={768 * MIB}", on="three")
def a_record_of_20_mb_is_copied_between_any_nodes(broker, tab):
    broker.create("t", 3, 1, max_message_bytes=30 * MIB)
    value = b"\xfftea" * 5_000_000
    equal(broker.write("t", value, partition=0, producer=broker.producer(message_max_bytes=30 * MIB)), [])
    for source, target in (0, 1), (1, 2), (2, 0):
        tab.open(f"send?topic=t&partition={source}&offset=0").fill(to_partition=str(target)).submit("Send")
    assert broker.read("t", 2)[1].value() == value


@test(f"--set=ottla.memory.max.bytes={256 * MIB}", on="one")
def many_tabs_with_large_records_stay_below_the_ceiling(broker, tab):
    broker.create("t", 2, max_message_bytes=30 * MIB)
    for partition, codec in enumerate(["none", "lz4"]):
        producer = broker.producer(message_max_bytes=30 * MIB, compression_type=codec)
        equal(broker.write("t", "text" * 5_000_000, partition=partition, producer=producer), [])
    paths = [f"{page}?topic=t&partition={it}&offset=0" for page in ("download", "record", "records", "send") for it in (0, 1) * 3]
    with ThreadPoolExecutor(8) as tabs:
        list(tabs.map(lambda path: eventually(lambda: broker.request("GET", path).status == 200), paths))
    peak_mib = broker.memory_mib("VmHWM") - broker.memory_mib("RssFile")
    assert peak_mib < 256, peak_mib
