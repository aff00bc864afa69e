"""Tiered topics and backups on Azurite."""

import base64

from azurite import ACCOUNT, CONTAINER, ENDPOINT, KEY, Prefix, azurite, container_token
from backup import BACKUPS, Backup
from history import options
from journey import a_topic_is_evicted_read_deleted_and_restored, the_start_ends_with
from local_broker import Broker
from verdicts import Shared, check, check_each, finish

WITH_KEY = {"account": ACCOUNT, "endpoint": ENDPOINT, "account.key": KEY}
CONNECTION_STRING = f"DefaultEndpointsProtocol=https;AccountName={ACCOUNT};AccountKey={KEY};BlobEndpoint={ENDPOINT};"
# Azurite fails a container's batch of deletions under an account's token, so only a reader gets such a one.
LOGINS = {"key": WITH_KEY, "token": {"connection.string": f"BlobEndpoint={ENDPOINT}/;SharedAccessSignature={container_token('rcwdl')}"}}
WRONG_KEY = base64.b64encode(b"the key of another account").decode()
MISTAKES = {
    "key": (WITH_KEY | {"account.key": WRONG_KEY}, ["Server failed to authenticate", "check ottla.remote.azure.account"]),
    "expired_token": ({"endpoint": ENDPOINT, "sas.token": container_token("rcwdl", "2020-01-01T00:00:00Z")}, ["its key or token"]),
    "token_that_cannot_write": ({"endpoint": ENDPOINT, "sas.token": container_token("rl")}, ["not authorized", "must be allowed"]),
    "token_that_cannot_delete": ({"endpoint": ENDPOINT, "sas.token": container_token("rcwl")}, ["403"]),
    "endpoint_with_the_container": (WITH_KEY | {"endpoint": f"{ENDPOINT}/{CONTAINER}"}, ["ottla.remote.azure.endpoint"]),
}


def a_mistake_is_named(settings: dict, words: list[str]) -> None:
    the_start_ends_with(settings, words, [KEY, WRONG_KEY, "sig="])


def the_usual_variables_name_the_account() -> None:
    separate = {"AZURE_STORAGE_ACCOUNT": ACCOUNT, "AZURE_STORAGE_KEY": KEY, "AZURE_STORAGE_SERVICE_ENDPOINT": ENDPOINT}
    for number, variables in enumerate([separate, {"AZURE_STORAGE_CONNECTION_STRING": CONNECTION_STRING}]):
        Broker(*options(Prefix(f"variables-{number}", {}).settings), environment=variables).close()


with azurite():
    for name, login in LOGINS.items():
        check(f"a_topic_lives_in/{name}", a_topic_is_evicted_read_deleted_and_restored, Prefix(name, login))
    for name, (login, words) in MISTAKES.items():
        check(f"a_mistake_is_named/{name}", a_mistake_is_named, Prefix("unused", login).settings, words)
    missing_container = Prefix("unused", WITH_KEY).settings | {"ottla.remote.url": "az://missing"}
    check("a_mistake_is_named/container", a_mistake_is_named, missing_container, ["does not exist", "create the container"])
    check_each([the_usual_variables_name_the_account])
    check_each(BACKUPS, Shared(Backup, Prefix("backup", WITH_KEY)), prefix="backup/")
finish()
