"""One Kafka runs at a time, and each test moves its own topics to a new Ottla."""

import os

from applications import SPARK, flink_needs_its_ids, job_goes_on, job_is_rehearsed_and_moved, sums
from clusters import start_kafka
from rights import moves_with_acls_and_the_least_rights, secured_settings
from sources import KEEPS_FOR_EVER, format_1_fails_and_others_go_on, moves_there_and_back, recreated_topic_fails_and_its_copy_stays
from verdicts import Shared, check, check_each, finish

with Shared(start_kafka, os.environ["KAFKA"]) as kafka:
    for naming in ("incrementing", "pooling"):
        check(f"flink/goes_on_with_{naming}_ids", job_goes_on, kafka, sums("flink", naming, naming.upper()))
    job = sums("flink", "rehearsed", "INCREMENTING")
    check("flink/is_rehearsed_and_moved_into_a_tiered_cluster", job_is_rehearsed_and_moved, kafka, job)
    check("flink/fails_without_its_ids", flink_needs_its_ids, kafka)
    for protocol in ("classic", "streams"):
        check(f"streams/goes_on_in_a_{protocol}_group", job_goes_on, kafka, sums("streams", protocol, protocol))
    check("spark/goes_on", job_goes_on, kafka, SPARK)
with Shared(start_kafka, os.environ["JAVA_CLIENT_OLD"], KEEPS_FOR_EVER) as kafka:
    check("2.8/moves_there_and_back", moves_there_and_back, kafka, "older than Kafka 3.0")
    check_each([format_1_fails_and_others_go_on, recreated_topic_fails_and_its_copy_stays], kafka, prefix="2.8/")
with Shared(start_kafka, os.environ["KAFKA_OLD"], KEEPS_FOR_EVER | secured_settings()) as kafka:
    check("3.9/moves_there_and_back", moves_there_and_back, kafka, "Adopted 1 transactional id")
    check_each([moves_with_acls_and_the_least_rights], kafka, prefix="3.9/")
    # Its transactions have the older protocol, in which a commit does not raise the epoch.
    check("3.9/flink_goes_on", job_goes_on, kafka, sums("flink", "older", "INCREMENTING"))
finish()
