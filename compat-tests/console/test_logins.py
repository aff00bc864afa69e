"""Who gets in, and from where."""

import re

from broker import LOGINS, OWN_PAGE, PASSWORD, Broker, basic, equal, eventually
from setups import WITH_LOGINS, test

PAGES = ["", "records?topic=t", "settings?topic=t", "groups", "clients", "schemas", "transactions", "cluster", "access", "testing"]


@test("--topic=t", ci="one-login", on=WITH_LOGINS)
def every_page_needs_a_login_which_returns_to_it(broker, tab):
    (cookie,) = tab.page.context.cookies()
    equal([cookie["httpOnly"], cookie["sameSite"]], [True, "Strict"])
    old_session = {"Cookie": f"{cookie['name']}={cookie['value']}"}
    equal(broker.request("GET", "access", old_session).status, 200)
    tab.submit("Log out").has("Log in")
    for headers in {}, old_session:
        for path in PAGES:
            response = broker.request("GET", path, headers)
            equal([path, response.status, response.text], [path, 303, ""])
        equal(broker.request("POST", "send?topic=t", OWN_PAGE | headers, "value=x").status, 403)
    tab.open("access?tab=quotas").fill(user="admin", password="wrong").is_refused("Log in", "user name or password is wrong")
    equal(tab.flaws(), [])
    tab.fill(password=PASSWORD).submit("Log in")
    equal(tab.page.url, tab.root + "access?tab=quotas")
    tab.open(f"login?next=//{broker.http.replace('127.0.0.1', 'other.test')}/").fill(user="admin", password=PASSWORD).submit("Log in")
    equal(tab.page.url, tab.root)


@test(ci="one-login", on=WITH_LOGINS)
def a_session_ends_with_its_credential(broker, tab):
    for change in ["--add-config", "SCRAM-SHA-256=[password=another]"], ["--delete-config", "SCRAM-SHA-256"]:
        broker.tool("configs", "--alter", "--user", "bob", "--add-config", f"SCRAM-SHA-256=[password={PASSWORD}]")
        eventually(lambda: broker.request("GET", "", basic("bob")).status == 200)
        tab.log_in("bob")
        tab.has("bob", within="header").page.goto("about:blank")
        broker.tool("configs", "--alter", "--user", "bob", *change)
        tab.finds("", "Log in")


@test(on="one")
def over_tls_the_cookie_is_secure(broker, tab):
    secured = broker.enter_context(Broker(*LOGINS, "--tls=auto", "--set=ottla.http.tls=true"))
    tab.root = f"https://{secured.http}/"
    tab.log_in("admin")
    equal([it["secure"] for it in tab.page.context.cookies()], [True])
    tab.open("cluster").has("Certificates")


@test(ci="one", on="one")
def it_is_off_beyond_loopback_and_without_passwords(*_):
    everywhere = "--set=ottla.http.host=0.0.0.0"
    for arguments, advice in [
        ([everywhere], "OTTLA_CONSOLE=true"),
        (["--test", "--set=ottla.console=false"], "OTTLA_CONSOLE=true"),
        (["--tls=auto", "--set=ssl.client.auth=required"], "nobody can log in with a password"),
    ]:
        with Broker("--topic=t", *arguments) as broker:
            for method, path in [("POST", "send?topic=t"), *(("GET", path) for path in PAGES)]:
                response = broker.request(method, path, OWN_PAGE)
                equal([path, response.status, advice in response.text], [path, 404, True])
            equal(broker.request("GET", "health").status, 200)
    for variable in "OTTLA_CONSOLE", "OTTLA_TEST":
        with Broker(everywhere, environment={variable: "true"}) as broker:
            equal(broker.request("GET", "").status, 200)
            equal([broker.request("GET", path, {"Host": "other.test"}).status for path in ("", "health", "metrics")], [403, 200, 200])


@test("--topic=t", "--set=ottla.http.allowed.hosts=proxy.test", ci="one", on="one")
def only_known_names_are_answered(broker, tab):
    for host, status in {"localhost:1": 200, "kafka": 200, "[::1]:80": 200, "localhost.other.test": 403, "127.0.0.1.test": 403}.items():
        equal({(host, broker.request("GET", path, {"Host": host}).status) for path in PAGES}, {(host, status)})
    tab.root = tab.root.replace("127.0.0.1", "other.test")
    tab.open("", 403).has("other.test", "ottla.http.allowed.hosts")
    # Under such a name a browser sends Origin, but no Sec-Fetch-Site.
    tab.root = tab.root.replace("other.test", "proxy.test")
    tab.open("testing").fill(name="proxied").submit("Take a snapshot").has("The snapshot proxied was taken.")


@test(ci="one", on="one one-login")
def another_site_changes_nothing(broker, tab):
    action, login = "control?call=snapshot&name=forged", basic("admin")
    form = f'<form method="post" action="{tab.root}{action}"><button>Win a prize</button></form>'
    tab.page.route("**/prize", lambda route: route.fulfill(body=form, content_type="text/html"))
    tab.refused_urls.add(tab.root + action)
    # Another port of the same host counts as the same site, so the cookie goes along.
    for site in tab.root.replace("127.0.0.1", "other.test"), broker.ready["registry"] + "/":
        tab.page.goto(site + "prize")
        tab.submit("Win a prize").has("only from the console's own pages")
    for headers in {}, {"Origin": "null"}, {"Origin": "http://other.test"}:
        equal(broker.request("POST", action, headers | login).status, 403)
    equal(broker.request("GET", action, OWN_PAGE | login).status, 404)
    tab.open("testing").lacks("forged")
    headers = broker.request("GET", "", {"Origin": "http://other.test"} | login).headers
    equal(
        [headers[name] for name in ("Access-Control-Allow-Origin", "X-Content-Type-Options", "Cache-Control")],
        [None, "nosniff", "no-store"],
    )
    assert re.fullmatch("default-src 'none'; script-src 'self';.* frame-ancestors 'none'", headers["Content-Security-Policy"])


@test(ci="three-login", on="three three-login")
def health_metrics_and_nodes_keep_their_own_rules(broker, tab):
    origin = {"Origin": tab.root.rstrip("/")} | OWN_PAGE
    for path, phrase, status_for_pages in ("health", '"ready":true', 200), ("metrics", "# TYPE", 200), ("nodes", '"running"', 403):
        assert phrase in broker.request("GET", path).text
        equal([broker.request("GET", path, headers).status for headers in ({}, origin, {"Host": "kafka"})], [200, status_for_pages, 403])
    for path in "nodes/2/stop", "test/reset":
        equal(broker.request("POST", path, origin | basic("admin"), "{}").status, 403)
        if broker.has_logins:
            equal(tab.page.request.post(tab.root + path, data="{}").status, 401)


@test(on="one-login")
def behind_a_proxy_with_tls_the_cookie_is_secure(broker, _):
    for scheme in "http", "https":
        response = broker.request("POST", "login", {"Host": "proxy", "Origin": f"{scheme}://proxy"}, f"user=ann&password={PASSWORD}")
        equal("Secure" in response.headers["Set-Cookie"], scheme == "https")
