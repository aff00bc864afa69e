//! The disk of one directory loses its power: its partitions are refused and led by nobody, the others go on,
//! also after a restart without it; once it is back all that was acknowledged is there.

use super::JbodScenario;
use crate::broker::{Broker, StopSignal};
use crate::faults::disk::LoopDisk;
use crate::faults::wire::{self, KAFKA_STORAGE_ERROR, Ledger};
use crate::folder::SuiteDir;
use crate::restart::state::{self, Client};
use crate::verdict::TestResult;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const NAMES: [&str; 5] = [
    "only the failed directory's partitions are refused",
    "the tool names the directory that failed",
    "nobody leads its partitions",
    "a start without the directory serves the others",
    "with the directory back all is there",
];
const TOPICS: usize = 6;
const TIMEOUT: Duration = Duration::from_secs(30);
const LEADER_NOT_AVAILABLE: i64 = 5;

pub fn run(
    scene: &JbodScenario,
    folder: &SuiteDir,
    broker: &mut Broker,
    disk: &mut LoopDisk,
) -> Result<Vec<TestResult>, String> {
    let mut client = wire::open(scene.context, &broker.bootstrap())?;
    let topics: Vec<String> = (0..TOPICS).map(|number| format!("topic{number}")).collect();
    let mut account = Ledger::default();
    for topic in &topics {
        state::create_topic(scene.context, &broker.bootstrap(), topic, 1)?;
        produce_expecting(&mut client, &mut account, topic, 0)?;
    }
    let mut split: [Vec<&str>; 2] = Default::default();
    for topic in &topics {
        let on_disk = scene.find_dir_index(&format!("{topic}-0"))? == 1;
        split[usize::from(on_disk)].push(topic);
    }
    let [sound, hit] = split;
    if sound.is_empty() || hit.is_empty() {
        return Err(format!("{sound:?} beside {hit:?}: nothing to tell apart"));
    }
    disk.lose_power(&folder.path.join("../faults/power_off.py"))?;
    let mut tests = Vec::new();
    let mut refused = || {
        wait_for_storage_error(&mut client, &mut account, hit[0])?;
        for topic in hit.iter().chain(&sound) {
            let wanted = if hit.contains(topic) { KAFKA_STORAGE_ERROR } else { 0 };
            produce_expecting(&mut client, &mut account, topic, wanted)?;
        }
        Ok(())
    };
    tests.push(TestResult::from_result(NAMES[0], refused()));
    tests.push(TestResult::from_result(NAMES[1], check_failure_is_reported(scene, broker)));
    tests.push(TestResult::from_result(NAMES[2], check_leaders(&mut client, &sound, &hit)));
    broker.stop(StopSignal::Kill)?;
    disk.unmount()?;
    let away = &scene.dirs[1];
    std::fs::write(away, "no directory").map_err(|e| format!("{away:?}: {e}"))?;
    broker.start_again()?;
    let without = check_without_directory(scene, broker, &mut account, (&sound, &hit));
    tests.push(TestResult::from_result(NAMES[3], without));
    broker.stop(StopSignal::Term)?;
    std::fs::remove_file(away).map_err(|e| format!("{away:?}: {e}"))?;
    disk.mount("")?;
    broker.start_again()?;
    tests.push(TestResult::from_result(NAMES[4], check_all_recovered(scene, broker, &mut account)));
    Ok(tests)
}

fn produce_expecting(
    client: &mut Client,
    account: &mut Ledger,
    topic: &str,
    wanted: i64,
) -> Result<(), String> {
    let code = account.produce(client, (topic, 0), 5, 200)?;
    if code == wanted { Ok(()) } else { Err(format!("{topic} is answered with {code}")) }
}

/// Never an ok. Kafka may answer the first appends with UNKNOWN_SERVER_ERROR, before it gives the directory up.
fn wait_for_storage_error(
    client: &mut Client,
    account: &mut Ledger,
    topic: &str,
) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match account.produce(client, (topic, 0), 5, 200)? {
            KAFKA_STORAGE_ERROR => return Ok(()),
            0 => return Err(format!("{topic}: an append is acknowledged")),
            code if Instant::now() > deadline => {
                return Err(format!("{topic} is still answered with {code}"));
            }
            _ => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}

fn check_failure_is_reported(scene: &JbodScenario, broker: &Broker) -> Result<(), String> {
    let rows = scene.describe(broker)?;
    let is_right = |row: &&Value| {
        let failed = row["logDir"] == scene.dirs[1].display().to_string();
        row["error"].as_str().is_some_and(|error| error.contains("KafkaStorageException")) == failed
    };
    let wrong = rows.iter().find(|row| !is_right(row));
    wrong.map_or(Ok(()), |row| Err(row.to_string()))
}

/// Metadata has no leader for what was in the failed directory, and names its replica offline.
fn check_leaders(client: &mut Client, sound: &[&str], hit: &[&str]) -> Result<(), String> {
    for (topics, leader, code, offline) in
        [(hit, -1, LEADER_NOT_AVAILABLE, json!([1])), (sound, 1, 0, json!([]))]
    {
        for topic in topics {
            let asked = json!({ "topics": [{ "name": topic }], "allowAutoTopicCreation": false });
            let is_so = |answer: &Value| {
                let row = &answer["topics"][0]["partitions"][0];
                row["leaderId"] == leader
                    && row["errorCode"] == code
                    && row["offlineReplicas"] == offline
            };
            client.call_until("Metadata", 12, asked, is_so)?;
        }
    }
    Ok(())
}

fn check_without_directory(
    scene: &JbodScenario,
    broker: &Broker,
    account: &mut Ledger,
    (sound, hit): (&[&str], &[&str]),
) -> Result<(), String> {
    let mut client = wire::open(scene.context, &broker.bootstrap())?;
    check_leaders(&mut client, sound, hit)?;
    for topic in sound {
        let place = (topic.to_string(), 0);
        let found = wire::read_partition(&mut client, &place, true)?;
        account.check(&place, &found, true)?;
        produce_expecting(&mut client, account, topic, 0)?;
    }
    check_failure_is_reported(scene, broker)
}

fn check_all_recovered(
    scene: &JbodScenario,
    broker: &Broker,
    account: &mut Ledger,
) -> Result<(), String> {
    let mut client = wire::open(scene.context, &broker.bootstrap())?;
    for place in account.partitions() {
        let asked = json!({ "topics": [{ "name": place.0 }], "allowAutoTopicCreation": false });
        let led = |answer: &Value| answer["topics"][0]["partitions"][0]["leaderId"] == 1;
        client.call_until("Metadata", 12, asked, led)?;
        let found = wire::read_partition(&mut client, &place, true)?;
        account.check(&place, &found, true)?;
        produce_expecting(&mut client, account, &place.0, 0)?;
    }
    Ok(())
}
