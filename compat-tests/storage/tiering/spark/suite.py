"""Spark reads a history of more than ten times the local retention from SeaweedFS."""

import os
import shutil
import subprocess
from pathlib import Path

import wire
from backup import GENERATION, open_bucket
from history import TOPIC, History, check_from_cold, expect_records, new_directory
from store import Prefix, seaweedfs
from verdicts import PATIENCE_SECONDS, Shared, eventually, expect, finish


def spark_reads_what_was_committed(history: History) -> None:
    libraries = os.path.expandvars("$OTTLA_CACHE/spark-$SPARK/libs/*")
    opens = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("java.nio", "sun.nio.ch", "sun.util.calendar")]
    java = ["env", "SPARK_LOCAL_IP=127.0.0.1", "java", "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", *opens, "-cp", libraries]
    command = [*java, Path(__file__).with_name("PrintTopic.java"), history.broker.bootstrap, TOPIC]
    lines = subprocess.check_output(command, cwd=new_directory(), text=True, timeout=4 * PATIENCE_SECONDS).splitlines()
    expect_records(lines, [" ".join(map(str, record)) for record in history.committed])


def end_offset(broker) -> int:
    topics = [{"name": TOPIC, "partitions": [{"timestamp": -1}]}]
    return wire.call(broker.addresses[0], "ListOffsets", 6, replica_id=-1, topics=topics).topics[0].partitions[0].offset


def spark_reads_the_same_after_all_disks_were_wiped(history: History) -> None:
    def expect_all_in_bucket() -> None:
        with open_bucket(history.store) as opened:
            expect(end_offset(opened), end_offset(history.broker), "the bucket's end")

    eventually(expect_all_in_bucket)
    history.broker.kill()
    shutil.rmtree(history.data)
    history.arguments.append(f"--set={GENERATION}=1")
    history.kill_and_restart()
    spark_reads_what_was_committed(history)


with seaweedfs(), Shared(History, Prefix("spark"), "--set=ottla.remote.upload.interval.ms=1000") as shared:
    check_from_cold([spark_reads_what_was_committed, spark_reads_the_same_after_all_disks_were_wiped], shared)
finish()
