//! Cuts the power to one log directory's disk. Its partitions must become leaderless and reject
//! writes while the others keep working, including after a restart without the disk. Once the disk
//! is back, all acknowledged records must be present.

use super::JbodScenario;
use crate::broker::{Broker, StopSignal};
use crate::support::client::{self, Client};
use crate::support::disk::{LoopDisk, POWER_OFF_SCRIPT};
use crate::support::ledger::{self, KAFKA_STORAGE_ERROR, Ledger, TopicPartition};
use crate::verdict::TestResult;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const TOPICS: usize = 6;
const TIMEOUT: Duration = Duration::from_secs(30);
const LEADER_NOT_AVAILABLE: i64 = 5;

pub fn run(
    scenario: &JbodScenario,
    broker: &mut Broker,
    disk: &mut LoopDisk,
) -> Result<Vec<TestResult>, String> {
    let mut client = Client::open(scenario.context, &broker.bootstrap())?;
    let topics: Vec<String> = (0..TOPICS).map(|number| format!("topic{number}")).collect();
    let mut ledger = Ledger::default();
    for topic in &topics {
        client::create_topic(scenario.context, &broker.bootstrap(), topic, 1)?;
        produce_expecting(&mut client, &mut ledger, topic, 0)?;
    }
    let mut split: [Vec<&str>; 2] = Default::default();
    for topic in &topics {
        let on_disk = scenario.find_dir_index(&format!("{topic}-0"))? == 1;
        split[usize::from(on_disk)].push(topic);
    }
    let [healthy, affected] = split;
    if healthy.is_empty() || affected.is_empty() {
        return Err(format!("need topics on both disks, got {healthy:?} and {affected:?}"));
    }
    disk.lose_power(&scenario.context.root_dir.join(POWER_OFF_SCRIPT))?;
    let mut tests = Vec::new();
    let mut check_rejections = || {
        wait_for_storage_error(&mut client, &mut ledger, affected[0])?;
        for topic in affected.iter().chain(&healthy) {
            let expected = if affected.contains(topic) { KAFKA_STORAGE_ERROR } else { 0 };
            produce_expecting(&mut client, &mut ledger, topic, expected)?;
        }
        Ok(())
    };
    tests.push(TestResult::new(
        "only the failed directory's partitions are refused",
        check_rejections(),
    ));
    tests.push(TestResult::new(
        "the tool names the directory that failed",
        check_failure_is_reported(scenario, broker),
    ));
    tests.push(TestResult::new(
        "nobody leads its partitions",
        check_leaders(&mut client, &healthy, &affected),
    ));
    broker.stop(StopSignal::Kill)?;
    disk.unmount()?;
    let missing_dir = &scenario.dirs[1];
    std::fs::write(missing_dir, "no directory").map_err(|e| format!("{missing_dir:?}: {e}"))?;
    broker.start_again()?;
    let result = check_without_directory(scenario, broker, &mut ledger, &healthy, &affected);
    tests.push(TestResult::new("a start without the directory serves the others", result));
    broker.stop(StopSignal::Term)?;
    std::fs::remove_file(missing_dir).map_err(|e| format!("{missing_dir:?}: {e}"))?;
    disk.mount("")?;
    broker.start_again()?;
    tests.push(TestResult::new(
        "with the directory back all is there",
        check_all_recovered(scenario, broker, &mut ledger),
    ));
    Ok(tests)
}

fn produce_expecting(
    client: &mut Client,
    ledger: &mut Ledger,
    topic: &str,
    expected: i64,
) -> Result<(), String> {
    let code = ledger.produce(client, topic, 0, 5, 200)?;
    if code == expected { Ok(()) } else { Err(format!("{topic} returned error code {code}")) }
}

/// Produces until the broker returns KAFKA_STORAGE_ERROR; no write may succeed. Kafka can return
/// UNKNOWN_SERVER_ERROR until it has taken the directory offline.
fn wait_for_storage_error(
    client: &mut Client,
    ledger: &mut Ledger,
    topic: &str,
) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match ledger.produce(client, topic, 0, 5, 200)? {
            KAFKA_STORAGE_ERROR => return Ok(()),
            0 => return Err(format!("{topic}: Produce succeeded on a failed disk")),
            code if Instant::now() > deadline => {
                return Err(format!("{topic} still returns error {code}"));
            }
            _ => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}

fn check_failure_is_reported(scenario: &JbodScenario, broker: &Broker) -> Result<(), String> {
    let rows = scenario.describe(broker)?;
    let is_correct = |row: &&Value| {
        let failed = row["logDir"] == scenario.dirs[1].display().to_string();
        row["error"].as_str().is_some_and(|error| error.contains("KafkaStorageException")) == failed
    };
    let wrong = rows.iter().find(|row| !is_correct(row));
    wrong.map_or(Ok(()), |row| Err(row.to_string()))
}

/// Checks that Metadata shows no leader and an offline replica for exactly the affected topics.
fn check_leaders(client: &mut Client, healthy: &[&str], affected: &[&str]) -> Result<(), String> {
    for (topics, leader, code, offline) in
        [(affected, -1, LEADER_NOT_AVAILABLE, json!([1])), (healthy, 1, 0, json!([]))]
    {
        for topic in topics {
            let request = json!({ "topics": [{ "name": topic }], "allowAutoTopicCreation": false });
            let is_expected = |response: &Value| {
                let row = &response["topics"][0]["partitions"][0];
                row["leaderId"] == leader
                    && row["errorCode"] == code
                    && row["offlineReplicas"] == offline
            };
            client.call_until("Metadata", 12, request, is_expected)?;
        }
    }
    Ok(())
}

fn check_without_directory(
    scenario: &JbodScenario,
    broker: &Broker,
    ledger: &mut Ledger,
    healthy: &[&str],
    affected: &[&str],
) -> Result<(), String> {
    let mut client = Client::open(scenario.context, &broker.bootstrap())?;
    check_leaders(&mut client, healthy, affected)?;
    for topic in healthy {
        let topic_partition = TopicPartition::new(topic, 0);
        let contents = ledger::read_partition(&mut client, &topic_partition)?;
        ledger.check(&topic_partition, &contents, true)?;
        produce_expecting(&mut client, ledger, topic, 0)?;
    }
    check_failure_is_reported(scenario, broker)
}

fn check_all_recovered(
    scenario: &JbodScenario,
    broker: &Broker,
    ledger: &mut Ledger,
) -> Result<(), String> {
    let mut client = Client::open(scenario.context, &broker.bootstrap())?;
    for topic_partition in ledger.partitions() {
        let request = json!({
            "topics": [{ "name": topic_partition.topic }], "allowAutoTopicCreation": false
        });
        let has_leaders =
            |response: &Value| response["topics"][0]["partitions"][0]["leaderId"] == 1;
        client.call_until("Metadata", 12, request, has_leaders)?;
        let contents = ledger::read_partition(&mut client, &topic_partition)?;
        ledger.check(&topic_partition, &contents, true)?;
        produce_expecting(&mut client, ledger, &topic_partition.topic, 0)?;
    }
    Ok(())
}
