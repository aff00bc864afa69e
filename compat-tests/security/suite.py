"""The suite `security`. Importing a module adds its tests. Most of them use the node of `shared`."""

import os

import acl
import delegation  # noqa: F401
import lifecycle
import logins  # noqa: F401
import quotas  # noqa: F401
import real_clients
import rights  # noqa: F401
import shared
import table
import tls  # noqa: F401
from connection import SECRET
from plan import main, test
from probes import HIDDEN
from runner import IS_KAFKA, detects, failure_of

real_clients.add_tests("Java", real_clients.java)
real_clients.add_tests("librdkafka", real_clients.librdkafka)
real_clients.add_tests("kcat", real_clients.kcat, ("PLAIN", "OAUTHBEARER"))
real_clients.add_tests("franz-go", real_clients.program(f"{os.environ['CLIENTS']}/franz"))


@test("clients: SCRAM of librdkafka before 2.6.1 is refused, because it doubles the nonce")
def _():
    version = real_clients.run("kcat", "-V").partition("librdkafka ")[2].split()[0]
    login = real_clients.new_login("SCRAM-SHA-512", has_tls=False)
    failure = failure_of(lambda: real_clients.kcat(login)) or "it logs in"
    is_old = [int(part) for part in version.split(".")[:3]] < [2, 6, 1]
    assert ("invalid credentials" if is_old else "it logs in") in failure, f"librdkafka {version}: {failure}"


def grant_too_much() -> None:
    table.table()
    acl.create(shared.node().admin(), acl.Acl("User:shape:nobody", acl.Operation.READ, HIDDEN))
    table.check("Fetch")


def log_a_password() -> None:
    with open(shared.node().log, "a") as log:
        print(f"password={SECRET}", file=log)
    lifecycle.check_log()


SELF_CHECKS = {"a password in the log is noticed": detects(log_a_password, "a secret is in the log")}
# On Kafka the table is recorded, not compared.
SELF_CHECKS |= {} if IS_KAFKA else {"a right too many is noticed": detects(grant_too_much, "for nobody")}

main(6, SELF_CHECKS)
