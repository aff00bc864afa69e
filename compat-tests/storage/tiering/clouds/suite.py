"""Tiered topics on stand-ins for Google Cloud Storage, S3 services and a proxy."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from google_store import Google, GoogleWithPolicy, key_file
from history import options
from journey import a_topic_is_evicted_read_deleted_and_restored, the_start_ends_with
from local_broker import Broker
from proxy import ENCODED_PASSWORD, S3BehindProxy
from s3_stores import KMS_REFUSAL, R2, S3, SECRET, Ceph, LockedBucket
from stand_in import BUCKET, certificate
from verdicts import check, check_each, detects, expect, finish, main, pattern

STORES = {
    "google": Google,
    "r2": R2,
    "ceph": Ceph,
    "object_lock_and_kms": LockedBucket,
    "proxy_with_tls": S3BehindProxy,
    "proxy_without_tls": partial(S3BehindProxy, "http"),
}


def a_topic_lives_in(new_store) -> None:
    with new_store() as store:
        a_topic_is_evicted_read_deleted_and_restored(store)
        expect(store.throttled_count > 0, store.has_one_write_per_second, "whether a write was throttled")


def a_refusal_names_the_way_out(new_store, changes: dict, words: list[str]) -> None:
    """A change to `None` leaves a setting out."""
    with new_store() as store:
        settings = store.settings | {f"ottla.remote.{key}": value for key, value in changes.items()}
        the_start_ends_with({key: value for key, value in settings.items() if value}, words, [SECRET, "PRIVATE KEY"])


def an_endpoint_with_the_bucket_is_named_before_anything_is_written() -> None:
    with S3() as store:
        settings = store.settings | {"ottla.remote.s3.endpoint": f"{store.endpoint}/{BUCKET}"}
        the_start_ends_with(settings, ["ottla.remote.s3.endpoint without the bucket's name"], [SECRET])
        expect(store.keys(), [], "the objects")


def a_wrong_login_for_the_proxy_is_named_and_not_shown() -> None:
    for scheme in "https", "http":
        with S3BehindProxy(scheme) as store:
            settings = store.settings | {"ottla.remote.proxy": f"bob:{ENCODED_PASSWORD}@{store.proxy_address}"}
            the_start_ends_with(settings, ["407", "the login in ottla.remote.proxy"], [ENCODED_PASSWORD])


def the_variables_for_a_proxy_are_ignored() -> None:
    with S3BehindProxy() as store:
        variables = dict.fromkeys(["HTTPS_PROXY", "https_proxy", "ALL_PROXY"], store.settings["ottla.remote.proxy"])
        Broker(*options(store.plain_settings), environment=variables).close()
        expect(store.proxy_count, 0, "the connections to the proxy")


def googles_variable_names_the_key() -> None:
    with Google() as store:
        variables = {"GOOGLE_APPLICATION_CREDENTIALS": str(store.settings.pop("ottla.remote.gcs.key.location"))}
        Broker(*options(store.settings), environment=variables).close()


def start_without_conditions() -> None:
    with S3() as store:
        store.check_put = lambda _: None
        a_topic_is_evicted_read_deleted_and_restored(store)


REFUSALS = {
    "ceph": (Ceph, {"s3.etags": None}, ["ottla.remote.s3.etags=bare"]),
    "r2": (R2, {"s3.region": "eu-west-1"}, ["ottla.remote.s3.region=auto", "Must be one of"]),
    "object_lock": (LockedBucket, {"s3.checksum": None}, ["ottla.remote.s3.checksum=sha256", "Object Lock parameters"]),
    "kms": (LockedBucket, {"s3.kms.key.id": None}, [KMS_REFUSAL, "must be allowed"]),
    "google_key": (Google, {"gcs.key.location": key_file("stranger")}, ["Authentication required.", "ottla.remote.gcs.key.location"]),
    "google_key_file": (Google, {"gcs.key.location": certificate().with_suffix(".key")}, ["the JSON file with a service account's key"]),
    "google_bucket": (Google, {"url": "gs://other-logs"}, ["The specified bucket does not exist.", "create the bucket"]),
    "google_authority": (Google, {"gcs.ca.location": None}, ["check ottla.remote.gcs.ca.location"]),
    "google_policy": (GoogleWithPolicy, {}, ["Request violates 'gcp.restrictNonCmekServices'."]),
}

if pattern() == "--self-check":
    main({}, {"a store without conditional puts": detects(start_without_conditions, "ignores conditional puts")})
# The stores that throttle make their tests wait most of the time.
with ThreadPoolExecutor(4) as pool:
    for name, new_store in STORES.items():
        pool.submit(check, f"a_topic_lives_in/{name}", a_topic_lives_in, new_store)
    for name, arguments in REFUSALS.items():
        check(f"a_refusal_names_the_way_out/{name}", a_refusal_names_the_way_out, *arguments)
    check_each([an_endpoint_with_the_bucket_is_named_before_anything_is_written, googles_variable_names_the_key])
    check_each([a_wrong_login_for_the_proxy_is_named_and_not_shown, the_variables_for_a_proxy_are_ignored])
finish()
