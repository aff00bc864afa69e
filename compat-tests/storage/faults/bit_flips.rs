//! Bit flips: corrupts one bit of one file in a prepared data directory and starts the broker on
//! it. The broker must never serve altered records. It must rebuild the files that it can, and
//! otherwise name the corrupt file and reject its contents.

use super::{ActivityCounts, FaultScenario, report_activity};
use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::support::client::Client;
use crate::support::commands::capture_stdout;
use crate::support::disk;
use crate::support::ledger::{self, CORRUPT_MESSAGE, Ledger, TopicPartition};
use crate::verdict::TestResult;
use DamageEffect::{Rebuilt, RecordsLost, StartupFails};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// A kind of file, and the worst effect that corrupting it may have.
struct FlipTarget {
    name: &'static str,
    /// The path within the data directory. `*` stands for a segment's base offset.
    file: &'static str,
    /// Whether `*` selects the newest matching file rather than the oldest.
    use_newest: bool,
    allowed_effect: DamageEffect,
}

#[derive(Clone, Copy, PartialEq)]
enum DamageEffect {
    /// Clients see no effect because the file is rebuilt.
    Rebuilt,
    /// Records may be missing, either rejected on read or truncated.
    RecordsLost,
    /// The broker may fail to start, with an error that names the file.
    StartupFails,
}

const fn target(
    name: &'static str,
    file: &'static str,
    use_newest: bool,
    allowed_effect: DamageEffect,
) -> FlipTarget {
    FlipTarget { name, file, use_newest, allowed_effect }
}

#[rustfmt::skip] // columns
const TARGETS: [FlipTarget; 14] = [
    //     test name                file                                newest allowed effect
    target("a sealed log",          "bits-0/*.log",                     false, RecordsLost),
    target("the active log",        "bits-0/*.log",                     true,  RecordsLost),
    target("a sealed index",        "bits-0/*.index",                   false, Rebuilt),
    target("the active index",      "bits-0/*.index",                   true,  Rebuilt),
    target("a sealed time index",   "bits-0/*.timeindex",               false, Rebuilt),
    target("the active time index", "bits-0/*.timeindex",               true,  Rebuilt),
    target("a producer snapshot",   "bits-0/*.snapshot",                true,  Rebuilt),
    target("leader epochs",         "bits-0/leader-epoch-checkpoint",   true,  Rebuilt),
    target("a topic id",            "bits-0/partition.metadata",        true,  Rebuilt),
    target("recovery points",       "recovery-point-offset-checkpoint", true,  Rebuilt),
    target("high watermarks",       "replication-offset-checkpoint",    true,  Rebuilt),
    target("meta.properties",       "meta.properties",                  true,  StartupFails),
    target("the clean mark",        ".kafka_cleanshutdown",             true,  Rebuilt),
    target("the metadata log",      "__ottla_metadata/quorum.log",      true,  StartupFails),
];

fn names() -> impl Iterator<Item = &'static str> {
    TARGETS.iter().map(|target| target.name)
}

pub fn run(scenario: &FaultScenario) -> Vec<TestResult> {
    let mut fixture = match FlipFixture::create(scenario) {
        Ok(fixture) => fixture,
        Err(reason) => return names().map(|name| TestResult::fail(name, reason.clone())).collect(),
    };
    let numbered = TARGETS.iter().enumerate();
    numbered
        .map(|(index, target)| {
            report_activity(target.name, fixture.flip_bits(target, index as u64))
        })
        .collect()
}

/// Intact copies of a data directory, and the contents expected in them.
struct FlipFixture<'a> {
    scenario: &'a FaultScenario<'a>,
    broker: Broker,
    /// The directory after SIGTERM and after SIGKILL.
    pristine_dirs: [PathBuf; 2],
    ledger: Ledger,
    timestamp_lookups: Vec<Value>,
}

const FIRST_TIMESTAMP_MS: i64 = ledger::FIRST_TIMESTAMP_MS as i64;

const PARTITIONS: [(&str, i32); 2] = [("bits", 0), ("bits", 1)];

impl<'a> FlipFixture<'a> {
    fn create(scenario: &'a FaultScenario<'a>) -> Result<FlipFixture<'a>, String> {
        let mut settings = scenario.suite_dir.settings()?;
        let interval_key = "replica.high.watermark.checkpoint.interval.ms";
        settings.properties.insert(interval_key.into(), "200".into());
        let broker = Broker::start(BrokerKind::Ottla, scenario.context, "faults-bits", &settings)?;
        let pristine = ["clean", "killed"].map(|name| broker.work_dir.join(name));
        let mut fixture = FlipFixture {
            scenario,
            broker,
            pristine_dirs: pristine,
            ledger: Ledger::default(),
            timestamp_lookups: Vec::new(),
        };
        let mut client = fixture.connect()?;
        ledger::ensure_topic(&mut client, "bits", 2, &[("segment.bytes", "1048576")])?;
        for round in 0..80 {
            for (topic, partition) in PARTITIONS {
                // Vary the batch size, so that only some batches get an index entry.
                let code =
                    fixture.ledger.produce(&mut client, topic, partition, 1 + round % 9, 4_000)?;
                if code != 0 {
                    return Err(format!("{topic}-{partition} returned error {code}"));
                }
            }
        }
        fixture.timestamp_lookups = look_up_timestamps(&mut client)?;
        let data = fixture.broker.data_dir();
        fixture.broker.stop(StopSignal::Term)?;
        copy_dir(&data, &fixture.pristine_dirs[0])?;
        fixture.broker.start_again()?;
        // Write more, then wait until the restarted broker has written its checkpoints.
        let mut client = fixture.connect()?;
        for (topic, partition) in PARTITIONS {
            fixture.ledger.produce(&mut client, topic, partition, 3, 4_000)?;
        }
        std::thread::sleep(std::time::Duration::from_millis(600));
        fixture.broker.stop(StopSignal::Kill)?;
        copy_dir(&data, &fixture.pristine_dirs[1])?;
        Ok(fixture)
    }

    fn connect(&self) -> Result<Client, String> {
        Client::open(self.scenario.context, &self.broker.bootstrap())
    }

    fn flip_bits(&mut self, target: &FlipTarget, salt: u64) -> Result<ActivityCounts, String> {
        let mut random = self.scenario.random(100 + salt);
        let rounds = if self.scenario.is_long() { 20 } else { 8 };
        let mut flipped = 0;
        let mut reported = 0;
        for round in 0..rounds {
            let pristine = self.pristine_dirs[round % 2].clone();
            let data = self.broker.data_dir();
            let _ = std::fs::remove_dir_all(&data);
            copy_dir(&pristine, &data)?;
            let Some(path) = find_target_file(&data, target)? else { continue };
            let mut bytes = std::fs::read(&path).map_err(|e| format!("{path:?}: {e}"))?;
            if bytes.is_empty() {
                continue;
            }
            // Half of the flips target the start of the file, which the broker reads first.
            let range_len = if round % 4 < 2 { bytes.len().min(80) } else { bytes.len() };
            let position = random(range_len as u64) as usize;
            let bit = random(8);
            // The first byte of every file is validated, so always include it.
            let position = if round < 2 { 0 } else { position };
            bytes[position] ^= 1 << bit;
            std::fs::write(&path, &bytes).map_err(|e| format!("{path:?}: {e}"))?;
            flipped += 1;
            let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let is_clean = round % 2 == 0;
            let was_reported = self.start_and_check(target, &file, is_clean);
            let was_reported = was_reported.map_err(|reason| {
                format!(
                    "bit {bit} of byte {position} of {file} ({}): {reason}",
                    if is_clean { "clean" } else { "killed" }
                )
            })?;
            reported += usize::from(was_reported);
        }
        let mut counts = vec![("bits flipped", flipped)];
        // The broker does not validate every index entry, so it may never report an index.
        if !target.file.ends_with("index") || reported > 0 {
            counts.push(("starts that named the file", reported));
        }
        Ok(counts)
    }

    /// Returns whether the broker's log named the corrupt file.
    fn start_and_check(
        &mut self,
        target: &FlipTarget,
        file: &str,
        is_clean: bool,
    ) -> Result<bool, String> {
        let log_start = self.broker.log().len();
        if let Err(reason) = self.broker.start_again() {
            if target.allowed_effect != StartupFails || !reason.contains(file) {
                return Err(format!("the broker failed to start: {reason}"));
            }
            return Ok(true);
        }
        let result = self.check_records(target, is_clean);
        let log = self.broker.log();
        let was_reported =
            log.get(log_start..).unwrap_or_default().lines().any(|line| line.contains(file));
        self.broker.stop(StopSignal::Kill)?;
        let all_complete = result?;
        if !all_complete && !was_reported {
            return Err("records are missing, and the log does not name the file".into());
        }
        // Corruption found by one startup must not prevent the next.
        self.broker
            .start_again()
            .map_err(|reason| format!("the second startup failed: {reason}"))?;
        self.broker.stop(StopSignal::Term)?;
        Ok(was_reported)
    }

    /// Returns whether all records are present.
    ///
    /// # Errors
    /// The broker served wrong data, or lost records although the target does not allow that.
    fn check_records(&mut self, target: &FlipTarget, is_clean: bool) -> Result<bool, String> {
        let mut client = self.connect()?;
        let mut all_complete = true;
        for (topic, partition) in PARTITIONS {
            let topic_partition = TopicPartition::new(topic, partition);
            let contents = ledger::read_partition(&mut client, &topic_partition)?;
            if ![0, CORRUPT_MESSAGE].contains(&contents.error_code) {
                return Err(format!("{topic_partition} returned error {}", contents.error_code));
            }
            self.ledger.check(&topic_partition, &contents, false)?;
            // Only a fetch that begins inside a segment depends on its index.
            let has_flipped_index = partition == 0 && target.file.ends_with(".index");
            if has_flipped_index
                && ledger::fetch_all(&mut client, &topic_partition, 1)?.values != contents.values
            {
                return Err(format!(
                    "{topic_partition} has other records when read batch by batch"
                ));
            }
            // The last batches were written after the copy of the clean shutdown was taken.
            let has_all_acked = self.ledger.check(&topic_partition, &contents, true).is_ok();
            let end = contents.values.keys().next_back().map_or(0, |last| last + 1);
            let expected_end =
                self.ledger.end_offset(&topic_partition) - if is_clean { 3 } else { 0 };
            let complete = has_all_acked || (contents.error_code == 0 && end >= expected_end);
            all_complete &= complete;
            let may_lose_records = partition == 0 && target.allowed_effect == RecordsLost;
            if !complete && !may_lose_records {
                return Err(format!(
                    "{topic_partition} ends at {end} with code {}",
                    contents.error_code
                ));
            }
        }
        let mut times = look_up_timestamps(&mut client)?;
        if target.allowed_effect == RecordsLost {
            times.clear();
        }
        // The last batches have raised each partition's maximum.
        let outdated_count = if is_clean { 0 } else { PARTITIONS.len() };
        for (now, before) in times.iter().zip(&self.timestamp_lookups).skip(outdated_count) {
            if now != before {
                return Err(format!("a timestamp lookup changed from {before} to {now}"));
            }
        }
        Ok(all_complete)
    }
}

/// Runs ListOffsets for the maximum timestamp and for several fixed ones.
fn look_up_timestamps(client: &mut Client) -> Result<Vec<Value>, String> {
    let mut lookups = Vec::new();
    for timestamp in [
        -3,
        1_600_000_000_000,
        FIRST_TIMESTAMP_MS + 200,
        FIRST_TIMESTAMP_MS + 500,
        FIRST_TIMESTAMP_MS + 700,
    ] {
        let parts: Vec<Value> = (0..2)
            .map(|partition| {
                json!({
                    "partitionIndex": partition, "currentLeaderEpoch": -1, "timestamp": timestamp
                })
            })
            .collect();
        let topics = json!([{ "name": "bits", "partitions": parts }]);
        let request = json!({ "replicaId": -1, "isolationLevel": 0, "topics": topics });
        let response = client.call("ListOffsets", 7, request)?;
        let rows = response["topics"][0]["partitions"].as_array().cloned().unwrap_or_default();
        for row in rows {
            lookups.push(json!([
                timestamp,
                row["partitionIndex"],
                row["errorCode"],
                row["timestamp"],
                row["offset"]
            ]));
        }
    }
    Ok(lookups)
}

fn find_target_file(data: &Path, target: &FlipTarget) -> Result<Option<PathBuf>, String> {
    let Some((dir, suffix)) = target.file.split_once("/*") else {
        let path = data.join(target.file);
        return Ok(path.exists().then_some(path));
    };
    let entries = std::fs::read_dir(data.join(dir)).map_err(|e| format!("{dir}: {e}"))?;
    let is_match = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.strip_suffix(suffix).is_some_and(|stem| stem.bytes().all(|b| b.is_ascii_digit()))
    };
    let mut paths: Vec<PathBuf> = entries.flatten().map(|e| e.path()).filter(is_match).collect();
    paths.sort();
    Ok(if target.use_newest { paths.pop() } else { paths.into_iter().next() })
}

fn copy_dir(from: &Path, to: &Path) -> Result<(), String> {
    let args = ["-a", "--reflink=auto", &from.display().to_string(), &to.display().to_string()];
    capture_stdout(disk::command("cp", &args)).map(|_| ())
}
