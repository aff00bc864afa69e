"""What holds on every screen: text stays text, anybody can use it, and it has no rights of its own."""

import json

from broker import OWN_PAGE, PASSWORD, PATIENCE_SECONDS, UNVERIFIED, basic, equal, eventually, link
from setups import WITH_LOGINS, test

TAG = "<x-injected><img src=x onerror=alert(1)>"
# It would leave an attribute, a field, a title or a query, turn the text around, and widen the page.
MARKUP = f"\"'></textarea></title>{TAG}&amp;#%41+\u202e" + "W" * 60
RACK = f"--set=broker.rack={TAG}"
LISTS = ["", "groups", "clients", "schemas", "transactions", "cluster", "access", "testing"]
TOPIC_VIEWS = ["records", "partitions", "consumers", "settings"]
RECORD = "topic=t&partition=0&offset=0"
CHANGES = {
    "send?topic=t": "value=x&value_format=text",
    "create-topic": "topic=new",
    "settings?topic=t&name=retention.ms": "value=1",
    "partitions?topic=t": "count=2",
    "empty-topic?topic=t": "confirmation=t",
    "delete-topic?topic=t": "confirmation=t",
    "reset-offsets?id=g": "offsets=t:0:1",
    f"abort-transaction?{RECORD}&producer=0": "",
    "register-schema": 'subject=new&format=AVRO&candidate="int"',
    "control?call=restore&name=start": "",
    "control?call=fault": "disconnect=on",
    "control?call=kill&node=1": "",
}


def fill_with_markup(broker):
    """Returns the path of each screen, with what it must show."""
    names = {"client_id": MARKUP, "client_rack": MARKUP}
    schema = {"type": "record", "name": "R", "doc": MARKUP, "fields": [{"name": "text", "type": "string"}]}
    prefix = broker.register(MARKUP, schema)
    broker.register(MARKUP, schema | {"doc": TAG})
    values = [MARKUP, json.dumps({MARKUP: MARKUP}), prefix + bytes([2 * len(TAG)]) + TAG.encode(), b"\xff" + TAG.encode()]
    broker.write("t", *values, key=MARKUP, headers={MARKUP: MARKUP})
    broker.commit(MARKUP, "t", 1, MARKUP)
    broker.join(MARKUP, "t", group_instance_id=MARKUP, **names)
    broker.join("new" + MARKUP, "^" + TAG, group_protocol="consumer", **names)
    broker.join_share_group("share" + MARKUP, "t", **names)
    broker.join_streams_group("streams" + MARKUP, "t", MARKUP)
    join = {"group_id": "foreign", "group_instance_id": MARKUP, "protocol_type": MARKUP, "protocols": [{"name": MARKUP}], "reason": MARKUP}
    broker.send("JoinGroup", 8, lambda it: not it.error_code, session_timeout_ms=900_000, rebalance_timeout_ms=900_000, **join)
    broker.create("long" * 60)
    broker.hang_transaction("long" * 60)
    broker.begin(MARKUP, "t", MARKUP).list_topics(TAG, PATIENCE_SECONDS)
    broker.call("test/faults", match={"client_id": "other" + MARKUP}, disconnect=True)
    broker.tool("configs", "--alter", "--client", MARKUP, "--add-config", "producer_byte_rate=1000000000")
    broker.tool("configs", "--alter", "--user", TAG, "--add-config", f"SCRAM-SHA-256=[password={PASSWORD}]")
    if broker.has_logins:
        broker.allow(MARKUP, "Read", "--group", MARKUP)
        broker.producer(user=TAG, sasl_mechanism="SCRAM-SHA-256", **names).list_topics("t", PATIENCE_SECONDS)
    paths = [*LISTS, "records?topic=t", "consumers?topic=t", f"send?{RECORD}", "access?tab=users", "access?tab=quotas"]
    paths += ["records?topic=_schemas", "records?topic=__consumer_offsets", link("schema", subject=MARKUP)]
    paths += [link(path, id=MARKUP) for path in ("group", "reset-offsets", "client")]
    paths += [link("group", id=kind + MARKUP) for kind in ("new", "share", "streams")]
    return dict.fromkeys(paths, TAG) | {
        "groups": f"{TAG}…classic…consumer…share…streams",
        "group?id=foreign": f"saying…{TAG}",
        f"record?{RECORD}": "\\u202e",
        "access": TAG if broker.has_logins else "There are none yet",
        "cluster": "running",
        "create-topic": "Name",
        link("register-schema", subject=MARKUP, version=1): "References",
        "broker-settings?q=rack": TAG,
        "partitions?topic=t": "in sync",
        "settings?topic=t&edit=retention.ms": "Save",
    }


def has_only_text(tab):
    equal([tab.page.url, tab.page.locator("x-injected, [onerror]").count()], [tab.page.url, 0])
    return tab.lacks("\u202e", within="body")


@test("--topic=t", UNVERIFIED, RACK, ci="one-login")
def markup_stays_text(broker, tab):
    for path, phrase in fill_with_markup(broker).items():
        has_only_text(tab.finds(path, phrase))
    for path in "groups", "clients", "schemas":
        tab.open(path).page.locator("td.name a", has_text=TAG).first.click()
        tab.shows(TAG + "&amp;#%41+", within="h1").lacks("There is no such group", "No node remembers")
    for path in "", "records":
        has_only_text(tab.open(link(path, topic="t", q=MARKUP, sort=MARKUP, notice=MARKUP)))
        equal(tab.page.input_value("#q"), MARKUP)
    has_only_text(tab.open(link("records", topic=MARKUP), 404))
    has_only_text(tab.open("create-topic").fill(topic=MARKUP).is_refused("Create the topic", TAG))
    has_only_text(tab.open("records?topic=t").open_record())
    equal(tab.follow("Edit and resend").page.input_value("#value"), MARKUP)
    headers = broker.request("GET", f"download?{RECORD}&part=value", basic("admin")).headers
    equal([headers["Content-Type"], headers["Content-Disposition"].split(";")[0]], ["application/octet-stream", "attachment"])


@test("--topic=t", ci="one", on="one")
def the_main_screens_are_accessible(broker, tab):
    broker.write("t", '{"id":1,"name":"tea","paid":true}', key="k", headers={"a": "b"})
    broker.join("g", "t", "missing", group_protocol="consumer")
    flaws = tab.open("records?topic=t").open_record().flaws() + tab.finds("client?id=consumer", "group g").flaws()
    equal(flaws + [flaw for path in ("group?id=g", "") for flaw in tab.finds(path, "missing").flaws()], [])


@test("--topic=t", UNVERIFIED, RACK, on="one three-login")
def all_full_screens_are_accessible(broker, tab):
    equal([flaw for path, phrase in fill_with_markup(broker).items() for flaw in tab.finds(path, phrase).flaws()], [])


@test(on="one")
def all_empty_screens_are_accessible(broker, tab):
    flaws = [flaw for path in LISTS for flaw in tab.open(path).flaws()] + tab.open("records?topic=t", 404).flaws()
    broker.create("t")
    equal(flaws + tab.open("records?topic=t").flaws() + tab.open("consumers?topic=t").flaws(), [])


@test(on="one")
def the_checks_notice_a_spoiled_page(broker, tab):
    tab.open("create-topic").page.evaluate("document.querySelector('main').innerHTML += '<img src=icon.svg width=900 onload=alert(1)>'")
    flaws = " ".join(tab.flaws())
    assert "image-alt" in flaws and "of 375 pixels" in flaws, flaws
    assert tab.errors and all("Content Security Policy" in it for it in tab.errors), tab.errors
    tab.errors.clear()


@test("--topic=orders", "--topic=other", ci="one", on="one")
def the_keyboard_is_enough(broker, tab):
    keyboard = tab.page.keyboard

    def move_to(selector):
        for _ in range(40):
            keyboard.press("Tab")
            if tab.page.locator(f"{selector}:focus").count():
                return equal(tab.page.evaluate("getComputedStyle(document.activeElement).outlineStyle"), "solid")
        raise AssertionError(f"the tab key does not reach {selector}")

    def enter(selector):
        move_to(selector)
        with tab.page.expect_navigation():
            keyboard.press("Enter")

    tab.open("")
    enter(".skip")
    keyboard.type("/ord")
    eventually(lambda: tab.column("Topic") == ["orders"])
    enter("td a")
    enter("a.primary")
    move_to("#value")
    keyboard.type("a/b")
    enter("button.primary")
    move_to(".record a")
    keyboard.press("Space")
    tab.shows("a/b", within=".opened")


def changes_nothing(broker, tab, user):
    for path, form in CHANGES.items():
        equal([path, broker.request("POST", path, OWN_PAGE | basic(user), form).status], [path, 403])
    views = [f"{view}?topic=t" for view in TOPIC_VIEWS]
    for path in "", "schemas", "testing", "group?id=g", "reset-offsets?id=g", f"record?{RECORD}", *views:
        if tab.page.request.get(tab.root + path).ok:
            offers = tab.open(path).page.locator("main form[method=post], a[href^=send], a[href^=register], a[href*='edit=']")
            equal([path, offers.count()], [path, 0])
    equal([tab.open("records?topic=t").column("Value"), broker.committed("g", "t")], [["kept"], 0])


@test("--topic=t", "--set=ottla.console=read-only", ci="one")
def a_read_only_console_changes_nothing(broker, tab):
    broker.write("t", "kept")
    broker.commit("g", "t", 0)
    changes_nothing(broker, tab, "admin")
    tab.open("cluster").has("read-only", within="header").lacks("Kill")


@test("--topic=t", "--topic=listed", "--topic=secret-topic:3", UNVERIFIED, ci="three-login", on=WITH_LOGINS)
def a_user_with_few_acls_sees_nothing_else(broker, tab):
    broker.allow("ann", "Read", "--topic", "t")
    broker.allow("ann", "Describe", "--topic", "listed", "--group", "g")
    broker.register("secret-subject", '"string"')
    for topic, value in ("t", "kept"), ("listed", "secret-value"), ("secret-topic", "secret-value"):
        broker.write(topic, value, partition=0)
    for group, topic, offset in ("g", "t", 0), ("g", "secret-topic", 99), ("secret-group", "t", 99), ("g", "listed", 1):
        broker.commit(group, topic, offset)
    broker.hang_transaction("secret-topic")
    broker.begin("secret-transaction", "listed", "secret-value")
    broker.call("test/faults", match={"topic": "secret-fault"}, disconnect=True)
    tab.finds("", "secret-topic", "secret-group").log_in("ann")
    equal(tab.finds("", "listed").column("Topic"), ["listed", "t"])
    listed = RECORD.replace("topic=t", "topic=listed")
    paths = [*LISTS, "?internal=1", "group?id=g", "reset-offsets?id=g", "client?id=consumer", "client?id=writer", "schema?id=1"]
    paths += [f"{view}?topic={topic}" for view in TOPIC_VIEWS for topic in ("t", "listed", "_schemas", "__consumer_offsets")]
    paths += [f"record?{listed}", f"download?{listed}&part=value", f"send?{listed}"]
    paths += ["broker-settings", "register-schema?subject=secret-subject&version=1"]

    def leaks():
        return [(path, line) for path in paths for line in tab.page.request.get(tab.root + path).text().splitlines() if "secret" in line]

    equal(leaks(), [])
    # A refusal does not tell whether a name exists.
    for path in "group?id=secret-group", *(f"{view}?topic=secret-topic" for view in TOPIC_VIEWS):
        present, absent = (broker.request("GET", it, basic("ann")) for it in (path, path.replace("secret", "absent")))
        equal([present.status, present.text], [403, absent.text.replace("absent", "secret")])
    tab.open("records?topic=listed", 403).has("User:ann lacks the right READ on the topic")
    changes_nothing(broker, tab, "ann")
    # This right shows clients and nodes, but no further topic or group. ACLs name only hers.
    broker.allow("ann", "Describe", "--cluster")
    tab.finds("clients", "writer")
    equal(leaks(), [])
