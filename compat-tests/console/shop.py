"""shop.py DIRECTORY SECONDS PATTERN : a shop's topics, schemas and services with their traffic, and a picture of each screen."""

import io
import itertools
import json
import math
import random
import re
import sys
import time
from decimal import Decimal
from pathlib import Path

import fastavro
from broker import LOGINS, PASSWORD, Broker
from browser import NARROW, WIDE, Tab, chromium

TOWNS = ["Brno", "Malmö", "Torino", "Pune", "Kyoto", "Leeds", "São Paulo", "Kraków"]
CUSTOMERS = {f"c-{1042 + 317 * number}": town for number, town in enumerate(TOWNS)}
PRODUCTS = ["sencha-100g", "assam-250g", "teapot-iron", "cup-celadon", "oolong-50g", "kettle-1l", "matcha-30g"]
ITEM = {"type": "record", "name": "Item", "fields": [{"name": "sku", "type": "string"}, {"name": "quantity", "type": "int"}]}
FIELDS = [
    {"name": "id", "type": "long"},
    {"name": "customer", "type": "string"},
    {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
    {"name": "items", "type": {"type": "array", "items": ITEM}},
    {"name": "placed_at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "coupon", "type": ["null", "string"], "default": None},
]
ORDER = {"type": "record", "name": "Order", "namespace": "shop", "fields": FIELDS}
SCREENS = [
    ("topics", ""),
    ("records", "records?topic=orders"),
    ("record", "records?topic=orders"),
    ("search", "records?topic=payments&q=status%3Ddeclined"),
    ("records-empty", "records?topic=returns"),
    ("records-transactions", "records?topic=invoices"),
    *((name, f"{name}?topic=orders") for name in ("partitions", "consumers", "settings", "send")),
    *((name, name) for name in ("groups", "clients", "schemas", "transactions", "cluster", "access", "testing", "login", "create-topic")),
    *((f"group-{name}", f"group?id={name}") for name in ("fraud-check", "shipping", "accounting", "mailer", "trends", "export")),
    *((f"client-{name}", f"client?id={name}") for name in ("checkout", "recommender")),
    ("reset-offsets", "reset-offsets?id=export"),
    ("schema", "schema?subject=orders-value"),
    ("register-schema", "register-schema?subject=orders-value&version=1"),
    ("broker-settings", "broker-settings"),
]


def start_traffic(broker):
    broker.register("orders-value", ORDER | {"fields": FIELDS[:-1]})
    broker.register("returns-value", 'syntax = "proto3"; message Return { int64 order = 1; string reason = 2; }', schemaType="PROTOBUF")
    prefix, schema, numbers = broker.register("orders-value", ORDER), fastavro.parse_schema(ORDER), itertools.count(48_201)
    checkout, storefront = (broker.producer(client_id=name, linger_ms=200) for name in ("checkout", "storefront"))

    def sell(now_ms):
        number, customer, sku = next(numbers), random.choice(list(CUSTOMERS)), random.choice(PRODUCTS)
        key, cents, encoded = f"order-{number}", random.randrange(490, 18_000, 10), io.BytesIO()
        order = {"id": number, "customer": customer, "total": Decimal(cents) / 100, "placed_at": now_ms}
        fastavro.schemaless_writer(encoded, schema, order | {"items": [{"sku": sku, "quantity": random.randint(1, 4)}]})
        headers = {"trace-id": random.randbytes(8).hex(), "source": "web"}
        checkout.produce("orders", prefix + encoded.getvalue(), key, headers=headers, timestamp=now_ms)
        payment = {"id": random.getrandbits(63), "cents": cents, "status": "captured" if number % 17 else "declined", "method": "card"}
        checkout.produce("payments", json.dumps(payment), key, timestamp=now_ms)
        checkout.produce("inventory", json.dumps({"in_stock": random.randrange(400)}), sku)
        if number % 3 == 0:
            checkout.produce("emails", json.dumps({"to": customer, "template": "receipt"}), key)
        for _ in range(random.randrange(20)):
            storefront.produce("page-views", json.dumps({"path": f"/products/{random.choice(PRODUCTS)}", "visitor": customer}), customer)

    def sell_some():
        count = round(8 + 4 * math.sin(time.time() / 9) + 3 * random.random())
        for age_ms in sorted(random.sample(range(500), count), reverse=True):
            sell(int(time.time() * 1000) - age_ms)

    for age_ms in range(1_200_000, 0, -613):
        sell(int(time.time() * 1000) - age_ms)
    broker.repeat(sell_some, 0.5)


def open_shop(broker):
    for topic, partitions in {"orders": 6, "payments": 3, "page-views": 6, "emails": 2, "invoices": 1, "returns": 1}.items():
        broker.create(topic, partitions, retention_ms=30 * 86_400_000)
    for topic in "customers", "inventory":
        broker.create(topic, 3, cleanup_policy="compact")
    for customer, town in CUSTOMERS.items():
        broker.write("customers", json.dumps({"town": town}), key=customer)
    broker.tool("configs", "--alter", "--user", "ann", "--add-config", "consumer_byte_rate=10485760")
    broker.tool("configs", "--alter", "--user", "support", "--add-config", f"SCRAM-SHA-512=[password={PASSWORD}]")
    broker.allow("ann", "Read", "--topic", "page-views", "--group", "recommender")
    broker.allow("support", "Read", "--topic", "orders", "--topic", "returns")
    broker.tool("consumer-groups", "--reset-offsets", "--group", "fraud-check", "--topic", "orders", "--to-earliest", "--execute")
    start_traffic(broker)
    broker.begin("billing-1", "invoices", '{"invoice":"R-1041","cents":2490}').commit_transaction()
    broker.begin("billing-2", "invoices", '{"invoice":"R-1042","cents":990}').abort_transaction()
    broker.begin("billing-3", "invoices", '{"invoice":"R-1043","cents":15800}')
    calm = {"auto_commit_interval_ms": 1000, "fetch_wait_max_ms": 500}
    for number in 1, 2, 3:
        broker.join("shipping", "orders", client_id=f"shipping-{number}", group_protocol="consumer", **calm)
    broker.join("fraud-check", "orders", pause_seconds=0.2, client_id="fraud-check", **calm)
    broker.join("accounting", "payments", "invoices", client_id="accounting", **calm)
    broker.join("recommender", "page-views", "customers", user="ann", client_id="recommender", **calm)
    broker.join_share_group("mailer", "emails", client_id="mailer")
    broker.join_streams_group("trends", "page-views", "trends-1")
    broker.commit("export", "payments", 120)
    broker.call("test/snapshot", name="before-the-sale")


def main(directory, seconds, pattern):
    heartbeats = [f"--set=group.{kind}.heartbeat.interval.ms=2000" for kind in ("consumer", "share")]
    with chromium() as browser, Broker("--test", "--brokers=3", *LOGINS, *heartbeats) as broker:
        open_shop(broker)
        tab = Tab(browser)
        tab.attach(broker)
        print(f"The shop is at {tab.root}, for admin with the password {PASSWORD}.")
        # Charts and requests are recorded only while somebody looks.
        for path in "", "groups", "client?id=checkout":
            tab.open(path).page.wait_for_timeout(float(seconds) * 1000 / 3)
        for name, path in (it for it in SCREENS if re.search(pattern, it[0])):
            if name == "testing":
                broker.call("test/faults", match={"api": "Produce", "topic": "returns"}, error="NOT_ENOUGH_REPLICAS", count=3)
            tab.page.goto(tab.root + path)
            if name == "record":
                tab.open_record()
            tab.page.mouse.move(0, 0)
            tab.page.wait_for_timeout(2500 if name.startswith("client-") else 500)
            for suffix, scheme, window in ("-narrow", "light", NARROW), ("-dark", "dark", WIDE), ("", "light", WIDE):
                tab.page.emulate_media(color_scheme=scheme)
                tab.page.set_viewport_size(window)
                area = {"x": 0, "y": 0, "width": window["width"], "height": 1600}
                tab.page.screenshot(path=Path(directory, f"{name}{suffix}.png"), full_page=True, clip=area, caret="initial")
        tab.page.close()
    sys.exit("\n".join(tab.errors) or None)


main(*sys.argv[1:])
