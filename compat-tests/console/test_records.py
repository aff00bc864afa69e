"""Reading, searching, following and sending records."""

import io
import json
import time
from decimal import Decimal

import fastavro
from broker import OWN_PAGE, equal, eventually
from setups import test

# A double would round both.
ODD, LARGEST = 2**53 + 1, 2**63 - 1
PRICE = {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}, PRICE]}


def lists(tab, heading, values):
    eventually(lambda: equal(tab.column(heading), list(values)) is None)


def avro(**order):
    encoded = io.BytesIO()
    fastavro.schemaless_writer(encoded, ORDER, order)
    return encoded.getvalue()


@test("--topic=t:3", ci="three-login")
def the_newest_of_all_partitions_come_first(broker, tab):
    tab.open("").follow("t").has("This topic has no records")
    producer, start_ms = broker.producer(compression_type="zstd", enable_idempotence=True), int(time.time() * 1000) - 1000
    for number in range(80):
        producer.produce("t", f"v{number}", partition=number % 3, timestamp=start_ms + number)
    equal(broker.write("t", producer=producer), [])
    values = [f"v{number}" for number in reversed(range(80))]
    equal(tab.open("records?topic=t").column("Value"), values[:50])
    tab.page.click("#older")
    equal(tab.shows("There are no older records").column("Value"), values)
    tab.unfold("Partition, time and format").fill(partition="1", to="3", **{"from": "2"}).submit("Apply")
    equal(tab.column("Value"), ["v10", "v7"])
    tab.follow("3").has("Partition 1, offset 3", "v10")


@test("--topic=t", ci="one")
def each_format_is_decoded_and_keeps_its_digits(broker, tab):
    prefix = broker.register("t-value", ORDER)
    protobuf = broker.register("p", 'syntax = "proto3"; message P { sfixed64 serial = 1; }', schemaType="PROTOBUF")
    order, text = prefix + avro(id=ODD, price=Decimal("12.50")), f'{{"z":{LARGEST},"a":1.10,"z":2}}'
    values = [order, protobuf + b"\0\x09" + ODD.to_bytes(8, "little"), prefix + b"\xff", text, "plain ü", b"", None]
    broker.write("t", *values, key=LARGEST.to_bytes(8, "big"), headers={"trace": "abc"})
    tab.finds("records?topic=t", f"null…tombstone…empty…plain ü…{LARGEST}…1.10…z…00 01 ff…serial…{ODD}…id…{ODD}…12.50")
    tab.open_record("price").has(f"as an integer {LARGEST}", f'"id": {ODD}', "trace abc", within=".opened")
    with tab.page.expect_download() as download:
        tab.page.get_by_label("Download the value").click()
    equal(download.value.path().read_bytes(), order)
    tab.page.get_by_role("link", name="Hex").click()
    tab.shows(order[:8].hex(" "), within=".opened")
    tab.open("record?topic=t&partition=0&offset=0").follow("Schema 1").has("t-value", "decimal")


@test("--topic=t:3", ci="one")
def each_kind_of_search_finds_its_records(broker, tab):
    broker.write("t", json.dumps({"customer": {"id": ODD}}), key="json", partition=0)
    broker.write("t", json.dumps({"customer": {"id": ODD - 1}, "note": "avro"}), key="near", partition=1, headers={"from": "web"})
    broker.write("t", broker.register("t-value", ORDER) + avro(id=424242, price=Decimal(1)), key="avro", partition=2)
    broker.write("t", *["filler"] * 200)
    tab.open("records?topic=t")
    for query, key in {
        f"customer.id={ODD}": "json",
        "424242": "avro",
        "/no.e/": "near",
        "key:avro": "avro",
        "header:from=web": "near",
    }.items():
        equal([query, *tab.fill(q=query).submit("Search").shows("Searched everything").column("Key")], [query, key])
    tab.fill(q="nowhere").submit("Search").shows("No record matches")
    tab.open("records?topic=t&q=/(/", 400).has("The regular expression is not valid")


@test("--topic=t", on="one three-login")
def a_long_search_shows_its_progress_and_can_be_stopped(broker, tab):
    broker.write("t", "needle", key="needle")
    equal(broker.write("t", *["hay " * 50_000] * 400, producer=broker.producer(compression_type="lz4")), [])
    tab.page.route("**/records?*before=*", lambda _: None, times=1)
    with tab.page.expect_request("**/records?*before=*"):
        tab.open("records?topic=t&q=key:needle").shows("Searched … %")
    tab.press("Stop").page.click("#older")
    equal(tab.shows("Searched everything").column("Value"), ["needle"])
    tab.open("record?topic=t&partition=0&offset=1").has("This is only the beginning")


@test("--topic=t:3", ci="three-login")
def following_adds_new_records_and_joins_no_group(broker, tab):
    tab.open("records?topic=t").fill(follow=True)
    assert "follow=on" in tab.page.url
    broker.write("t", "first", partition=1)
    lists(tab, "Value", ["first"])
    tab.open_record().shows("Following is paused")
    broker.write("t", *map(str, range(300)), partition=2)
    tab.page.click(".record .value")
    tab.shows("299…Skipped about 200 records…first")
    equal(broker.tool("consumer-groups", "--list"), "")


@test("--topic=t", ci="one")
def records_of_transactions_are_labelled(broker, tab):
    broker.begin("a", "t", "kept").commit_transaction()
    tab.finds("records?topic=t&markers=on", "commit", within="#records")
    broker.begin("b", "t", "dropped").abort_transaction()
    tab.finds("records?topic=t", "aborted dropped")
    broker.begin("c", "t", "pending")
    equal(tab.open("records?topic=t").column("Value"), ["uncommitted pending", "aborted dropped", "kept"])
    equal(tab.unfold("Partition, time and format").fill(markers=True).submit("Apply").column("Offset"), list("43210"))


@test("--topic=t:3", ci="three-login")
def a_record_is_sent_and_sent_again(broker, tab):
    tab.open("records?topic=t").follow("Send a record").fill(key="k", value="{", value_format="json", headers="a=1\nb=hex:ff")
    tab.is_refused("Send", "JSON").fill(value=f'{{"id":\n{ODD}}}').submit("Send").shows(str(ODD))
    tab.open_record().follow("Edit and resend").fill(headers="a=2").submit("Send")
    tab.follow("Send a record").fill(key="k", value_format="null").submit("Send")
    prefix = broker.register("t-value", ORDER)
    tab.finds("send?topic=t", "t-value").fill(key="k", value_format="subject:t-value", value='{"id":"x"}').is_refused("Send", "not fit")
    tab.fill(value=f'{{"id":{ODD},"price":12.50}}').submit("Send")
    equal(broker.write("t", "as Java", key="k", producer=broker.producer(partitioner="murmur2")), [])
    (partition,) = set(tab.open("records?topic=t").column("Partition"))
    records, text = broker.read("t", 5, int(partition)), f'{{"id":\n{ODD}}}'.encode()
    equal([it.value() for it in records], [text, text, None, prefix + avro(id=ODD, price=Decimal("12.50")), b"as Java"])
    equal([it.headers() for it in records[:2]], [[("a", b"1"), ("b", b"\xff")], [("a", b"2")]])
    tab.open("consumers?topic=_schemas").lacks("Send a record").open("send?topic=_schemas", 400).has("its own state")
    equal(tab.page.request.post(tab.root + "send?topic=_schemas", headers=OWN_PAGE, form={"value": "x"}).status, 400)


@test(ci="one")
def schemas_are_compared_and_changes_tested(broker, tab):
    def with_coupon(**more):
        return ORDER | {"fields": [*ORDER["fields"], {"name": "coupon", **more}]}

    for schema in ORDER, with_coupon(type="string", default=""):
        broker.register("t-value", schema)
    tab.finds("schemas", "t-value avro 2").follow("t-value").has("coupon", within="ins")
    tab.fill(candidate=json.dumps(with_coupon(type="int"))).press("Test compatibility").shows("It would be refused under BACKWARD.")
    tab.fill(candidate=json.dumps(ORDER)).press("Test compatibility").shows("It is compatible under BACKWARD.")
    tab.fill(version="1", against="2").shows("coupon", within="del")
