"""Registering schemas."""

import json

from broker import OWN_PAGE, basic, equal, eventually
from setups import WITH_LOGINS, test


def record(name, **fields):
    return json.dumps({"type": "record", "name": name, "fields": [{"name": field, "type": kind} for field, kind in fields.items()]})


@test(on="one three-login")
def a_schema_is_tested_and_registered_with_its_references(broker, tab):
    tab.open("schemas").follow("Register a schema").fill(subject="money", candidate=record("Money", cents="long"))
    tab.press("Test compatibility").shows("It is compatible under BACKWARD.").submit("Register").has("as version 1, with the id 1.")
    tab.open("register-schema").fill(subject="t-value", candidate=record("Order", price="Money")).is_refused("Register", "Money")
    tab.fill(references="Money money").is_refused("Register", "is no reference")
    tab.fill(references="Money money 1").submit("Register").has("Refers to Money, version 1").follow("Register a new version")
    tab.fill(candidate=record("Order", price="Money", note="string")).press("Test compatibility")
    tab.shows("It would be refused under BACKWARD.…note").is_refused("Register", "was not registered…note")
    equal(tab.flaws(), [])
    tab.fill(candidate=record("Order", price=["null", "Money"])).lacks("It would be refused")
    tab.submit("Register").has("as version 2, with the id 3.").has("null", within="ins")
    for name, text in ("PROTOBUF", 'syntax = "proto3"; message M { int32 id = 1; }'), ("JSON", '{"type":"object"}'):
        tab.open("register-schema").fill(subject=name, format=name, candidate=text).submit("Register").has(f"Format {name.lower()}")
        equal(tab.follow("Register a new version").page.input_value("select"), name)
    equal(broker.register("money", record("Money", cents="long")), (1).to_bytes(5, "big"))


@test(on=WITH_LOGINS)
def registering_needs_write_and_shows_nothing_without_read(broker, tab):
    broker.register("s", record("R", secret="int"))
    equal(broker.request("POST", "register-schema", OWN_PAGE | basic("ann"), 'subject=new&format=AVRO&candidate="int"').status, 403)
    broker.allow("ann", "Write", "--topic", "_schemas")
    tab.log_in("ann")
    tab.finds("register-schema", "Subject").lacks("Test compatibility").fill(subject="new", candidate='"int"')
    eventually(lambda: tab.submit("Register")).has("as version 1, with the id 2.")
    tab.fill(subject="s", candidate='"int"').is_refused("Register", "incompatible").lacks("secret")
    tab.open("register-schema?subject=s&version=1", 403)
