//! Flipped bits: a data directory is made, one bit of one file is turned over, the broker started on it.
//! What is served is what was written; what is damaged is named, and refused where it cannot be made anew;
//! what can be made anew is.

use super::wire::{self, CORRUPT_MESSAGE, Ledger, TopicPartition};
use super::{ActivityCounts, FaultScenario, report_activity};
use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::restart::capture_stdout;
use crate::restart::state::Client;
use crate::verdict::TestResult;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// A kind of file and what damage to it may do.
struct FlipTarget {
    name: &'static str,
    /// How its path ends, below the data directory; `*` stands for the name of a segment.
    file: &'static str,
    use_newest: bool,
    allowed_effect: DamageEffect,
}

#[derive(Clone, Copy, PartialEq)]
enum DamageEffect {
    /// Nothing at all: it is made anew.
    Rebuilt,
    /// Records are missing: they are refused, or were cut off.
    RecordsLost,
    /// The broker does not start, and says why.
    StartupFails,
}

#[rustfmt::skip] // columns
const TARGETS: [FlipTarget; 14] = [
    FlipTarget { name: "a sealed log", file: "bits-0/*.log", use_newest: false, allowed_effect: DamageEffect::RecordsLost },
    FlipTarget { name: "the active log", file: "bits-0/*.log", use_newest: true, allowed_effect: DamageEffect::RecordsLost },
    FlipTarget { name: "a sealed index", file: "bits-0/*.index", use_newest: false, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "the active index", file: "bits-0/*.index", use_newest: true, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "a sealed time index", file: "bits-0/*.timeindex", use_newest: false, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "the active time index", file: "bits-0/*.timeindex", use_newest: true, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "a producer snapshot", file: "bits-0/*.snapshot", use_newest: true, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "leader epochs", file: "bits-0/leader-epoch-checkpoint", use_newest: true, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "a topic id", file: "bits-0/partition.metadata", use_newest: true, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "recovery points", file: "recovery-point-offset-checkpoint", use_newest: true, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "high watermarks", file: "replication-offset-checkpoint", use_newest: true, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "meta.properties", file: "meta.properties", use_newest: true, allowed_effect: DamageEffect::StartupFails },
    FlipTarget { name: "the clean mark", file: ".kafka_cleanshutdown", use_newest: true, allowed_effect: DamageEffect::Rebuilt },
    FlipTarget { name: "the metadata log", file: "__ottla_metadata/quorum.log", use_newest: true, allowed_effect: DamageEffect::StartupFails },
];

pub fn names() -> impl Iterator<Item = &'static str> {
    TARGETS.iter().map(|target| target.name)
}

pub fn run(scene: &FaultScenario) -> Vec<TestResult> {
    let bench = match FlipFixture::create(scene) {
        Ok(bench) => bench,
        Err(why) => return names().map(|name| TestResult::fail(name, why.clone())).collect(),
    };
    let mut bench = bench;
    let numbered = TARGETS.iter().enumerate();
    numbered
        .map(|(at, target)| report_activity(target.name, bench.flip_bits(target, at as u64)))
        .collect()
}

/// The directory as it was left, twice, and what is in it.
struct FlipFixture<'a> {
    scenario: &'a FaultScenario<'a>,
    broker: Broker,
    /// After SIGTERM, after kill -9.
    pristine_dirs: [PathBuf; 2],
    ledger: Ledger,
    timestamp_lookups: Vec<Value>,
}

const FIRST_TIMESTAMP_MS: i64 = wire::FIRST_TIMESTAMP_MS as i64;

const PARTITIONS: [(&str, i32); 2] = [("bits", 0), ("bits", 1)];

impl<'a> FlipFixture<'a> {
    fn create(scene: &'a FaultScenario<'a>) -> Result<FlipFixture<'a>, String> {
        let mut settings = scene.suite_dir.settings()?;
        let every = "replica.high.watermark.checkpoint.interval.ms";
        settings.properties.insert(every.into(), "200".into());
        let broker = Broker::start(BrokerKind::Ottla, scene.context, "faults-bits", &settings)?;
        let left = ["clean", "killed"].map(|name| broker.work_dir.join(name));
        let (account, times) = (Ledger::default(), Vec::new());
        let mut bench = FlipFixture {
            scenario: scene,
            broker,
            pristine_dirs: left,
            ledger: account,
            timestamp_lookups: times,
        };
        let mut client = bench.connect()?;
        wire::ensure_topic(&mut client, "bits", 2, &[("segment.bytes", "1048576")])?;
        for round in 0..80 {
            for place in PARTITIONS {
                // Batches of many sizes: indexes have an entry for some of them.
                let code = bench.ledger.produce(&mut client, place, 1 + round % 9, 4_000)?;
                if code != 0 {
                    return Err(format!("{place:?} answers {code}"));
                }
            }
        }
        bench.timestamp_lookups = look_up_timestamps(&mut client)?;
        let data = bench.broker.data_dir();
        bench.broker.stop(StopSignal::Term)?;
        copy_dir(&data, &bench.pristine_dirs[0])?;
        bench.broker.start_again()?;
        // Until the checkpoints are those of the new start.
        let mut client = bench.connect()?;
        for place in PARTITIONS {
            bench.ledger.produce(&mut client, place, 3, 4_000)?;
        }
        std::thread::sleep(std::time::Duration::from_millis(600));
        bench.broker.stop(StopSignal::Kill)?;
        copy_dir(&data, &bench.pristine_dirs[1])?;
        Ok(bench)
    }

    fn connect(&self) -> Result<Client, String> {
        wire::open(self.scenario.context, &self.broker.bootstrap())
    }

    fn flip_bits(&mut self, target: &FlipTarget, salt: u64) -> Result<ActivityCounts, String> {
        let mut random = self.scenario.random(100 + salt);
        let rounds = if self.scenario.is_long() { 200 } else { 8 };
        let (mut flipped, mut named) = (0, 0);
        for round in 0..rounds {
            let left = self.pristine_dirs[round % 2].clone();
            let data = self.broker.data_dir();
            let _ = std::fs::remove_dir_all(&data);
            copy_dir(&left, &data)?;
            let Some(path) = find_target_file(&data, target)? else { continue };
            let mut bytes = std::fs::read(&path).map_err(|e| format!("{path:?}: {e}"))?;
            if bytes.is_empty() {
                continue;
            }
            // The fronts of files have what is looked at first.
            let near = if round % 4 < 2 { bytes.len().min(80) } else { bytes.len() };
            let (at, bit) = (random(near as u64) as usize, random(8));
            // The very first byte is looked at in every file.
            let at = if round < 2 { 0 } else { at };
            bytes[at] ^= 1 << bit;
            std::fs::write(&path, &bytes).map_err(|e| format!("{path:?}: {e}"))?;
            flipped += 1;
            let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let is_clean = round % 2 == 0;
            let told = self.start_and_check(target, &file, is_clean);
            let told = told.map_err(|why| {
                format!(
                    "bit {bit} of byte {at} of {file} ({}): {why}",
                    if is_clean { "clean" } else { "killed" }
                )
            })?;
            named += usize::from(told);
        }
        let mut counts = vec![("bits flipped", flipped)];
        // Not every entry of an index is looked at.
        if !target.file.ends_with("index") || named > 0 {
            counts.push(("starts that named the file", named));
        }
        Ok(counts)
    }

    /// Whether the broker named the file.
    fn start_and_check(
        &mut self,
        target: &FlipTarget,
        file: &str,
        is_clean: bool,
    ) -> Result<bool, String> {
        let seen = self.broker.log().len();
        if let Err(why) = self.broker.start_again() {
            if target.allowed_effect != DamageEffect::StartupFails || !why.contains(file) {
                return Err(format!("it does not start: {why}"));
            }
            return Ok(true);
        }
        let served = self.check_records(target, is_clean);
        let log = self.broker.log();
        let named = log.get(seen..).unwrap_or_default().lines().any(|line| line.contains(file));
        self.broker.stop(StopSignal::Kill)?;
        let whole = served?;
        if !whole && !named {
            return Err("records are missing, and the log does not name the file".into());
        }
        // What was found at one start does not stop the next.
        self.broker.start_again().map_err(|why| format!("the second start: {why}"))?;
        self.broker.stop(StopSignal::Term)?;
        Ok(named)
    }

    /// Whether all is there; an error: what is there is wrong.
    fn check_records(&mut self, target: &FlipTarget, is_clean: bool) -> Result<bool, String> {
        let mut client = self.connect()?;
        let mut whole = true;
        for (topic, partition) in PARTITIONS {
            let place: TopicPartition = (topic.into(), partition);
            let found = wire::read_partition(&mut client, &place, true)?;
            if ![0, CORRUPT_MESSAGE].contains(&found.error_code) {
                return Err(format!("{place:?} answers {}", found.error_code));
            }
            self.ledger.check(&place, &found, false)?;
            // The last batches were written after the clean stop.
            let all = self.ledger.check(&place, &found, true).is_ok();
            let end = found.values.keys().next_back().map_or(0, |last| last + 1);
            let until = self.ledger.end_offset(&place) - if is_clean { 3 } else { 0 };
            let complete = all || (found.error_code == 0 && end >= until);
            whole &= complete;
            if !complete && target.allowed_effect != DamageEffect::RecordsLost {
                return Err(format!("{place:?} ends at {end} with code {}", found.error_code));
            }
        }
        let mut times = look_up_timestamps(&mut client)?;
        if !is_clean || target.allowed_effect == DamageEffect::RecordsLost {
            times.clear();
        }
        for (now, before) in times.iter().zip(&self.timestamp_lookups) {
            if now != before {
                return Err(format!("by time {now}, before {before}"));
            }
        }
        Ok(whole)
    }
}

/// Where timestamps are found: the largest, and the first at or above some.
fn look_up_timestamps(client: &mut Client) -> Result<Vec<Value>, String> {
    let mut found = Vec::new();
    for timestamp in [
        -3,
        1_600_000_000_000,
        FIRST_TIMESTAMP_MS + 200,
        FIRST_TIMESTAMP_MS + 500,
        FIRST_TIMESTAMP_MS + 700,
    ] {
        let parts: Vec<Value> = (0..2)
            .map(|partition| json!({ "partitionIndex": partition, "currentLeaderEpoch": -1, "timestamp": timestamp }))
            .collect();
        let topics = json!([{ "name": "bits", "partitions": parts }]);
        let asked = json!({ "replicaId": -1, "isolationLevel": 0, "topics": topics });
        let answer = client.call("ListOffsets", 7, asked)?;
        let rows = answer["topics"][0]["partitions"].as_array().cloned().unwrap_or_default();
        for row in rows {
            found.push(json!([
                timestamp,
                row["partitionIndex"],
                row["errorCode"],
                row["timestamp"],
                row["offset"]
            ]));
        }
    }
    Ok(found)
}

fn find_target_file(data: &Path, target: &FlipTarget) -> Result<Option<PathBuf>, String> {
    let Some((folder, suffix)) = target.file.split_once("/*") else {
        let path = data.join(target.file);
        return Ok(path.exists().then_some(path));
    };
    let entries = std::fs::read_dir(data.join(folder)).map_err(|e| format!("{folder}: {e}"))?;
    let named = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.strip_suffix(suffix).is_some_and(|stem| stem.bytes().all(|b| b.is_ascii_digit()))
    };
    let mut found: Vec<PathBuf> = entries.flatten().map(|e| e.path()).filter(named).collect();
    found.sort();
    Ok(if target.use_newest { found.pop() } else { found.into_iter().next() })
}

fn copy_dir(from: &Path, to: &Path) -> Result<(), String> {
    let words = ["-a", "--reflink=auto", &from.display().to_string(), &to.display().to_string()];
    capture_stdout(super::disk::command("cp", &words)).map(|_| ())
}
