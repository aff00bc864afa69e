//! The `jbod` suite: three log directories, driven by real clients. Kafka's tool describes them and
//! its admin client moves replicas under load. One directory is on a separate disk, which `failure`
//! takes down.

mod failure;

use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::support::commands::{RunningCommand, capture_stdout, script_command};
use crate::support::disk::LoopDisk;
use crate::support::load::{Load, READER_SCRIPT};
use crate::support::{client, history, kafka_tools};
use crate::verdict::TestResult;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;

const TOPIC: &str = "moved";
/// The size of the disk that holds the second directory.
const DISK_MIB: u64 = 64;
const MOVES: usize = 3;

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let (scenario, mut disk, mut broker) = start(context, suite_dir, kind)?;
    client::create_topic(context, &broker.bootstrap(), TOPIC, 4)?;
    let mut tests = vec![
        TestResult::new(
            "the tool describes three directories",
            scenario.check_description(&broker),
        ),
        TestResult::new("replicas move under load", scenario.check_moves_under_load(&mut broker)),
    ];
    broker.restart(StopSignal::Term)?;
    tests.push(TestResult::new("all is there after a restart", scenario.check_records(&broker)));
    tests.extend(failure::run(&scenario, &mut broker, &mut disk)?);
    Ok(tests)
}

/// Runs only the tests of `failure`, on Ottla.
pub fn run_disk_failure(
    context: &RunContext,
    suite_dir: &SuiteDir,
) -> Result<Vec<TestResult>, String> {
    let (scenario, mut disk, mut broker) = start(context, suite_dir, BrokerKind::Ottla)?;
    failure::run(&scenario, &mut broker, &mut disk)
}

fn start<'a>(
    context: &'a RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<(JbodScenario<'a>, LoopDisk, Broker), String> {
    let work_dir = context.scratch_dir(&format!("jbod-{}", kind.to_string().to_lowercase()))?;
    let disk = LoopDisk::create(work_dir.join("disk"), DISK_MIB, "")?;
    let dirs = [work_dir.join("first"), disk.mount_point.join("logs"), work_dir.join("third")];
    let mut settings = suite_dir.settings()?;
    let list: Vec<String> = dirs.iter().map(|dir| dir.display().to_string()).collect();
    settings.properties.insert("log.dirs".into(), list.join(","));
    let metadata = work_dir.join("metadata").display().to_string();
    settings.properties.insert("metadata.log.dir".into(), metadata);
    let broker = Broker::start(kind, context, "jbod", &settings)?;
    Ok((JbodScenario { context, dirs }, disk, broker))
}

pub struct JbodScenario<'a> {
    pub context: &'a RunContext,
    /// The log directories. The second is on the loop disk.
    pub dirs: [PathBuf; 3],
}

impl JbodScenario<'_> {
    /// Runs `kafka-log-dirs` and returns each directory's path, error and partitions.
    pub fn describe(&self, broker: &Broker) -> Result<Vec<Value>, String> {
        let mut tool =
            kafka_tools::tool_command(self.context, "org.apache.kafka.tools.LogDirsCommand")?;
        tool.args(["--describe", "--bootstrap-server", &broker.bootstrap()]);
        let printed = capture_stdout(tool)?;
        let line = printed.lines().find(|line| line.starts_with('{'));
        let reported: Value = line
            .and_then(|line| serde_json::from_str(line).ok())
            .ok_or_else(|| format!("no JSON in {printed}"))?;
        let rows = reported["brokers"][0]["logDirs"].as_array().cloned();
        let rows = rows.ok_or_else(|| format!("no directories in {reported}"))?;
        let is_known = |row: &Value| self.dirs.iter().any(|dir| row["logDir"] == *path_string(dir));
        match rows.len() == self.dirs.len() && rows.iter().all(is_known) {
            true => Ok(rows),
            false => Err(format!("unexpected directories: {rows:?}")),
        }
    }

    /// Checks that each partition is reported exactly once, in the directory that really contains
    /// it.
    fn check_description(&self, broker: &Broker) -> Result<(), String> {
        let rows = self.describe(broker)?;
        if let Some(row) = rows.iter().find(|row| !row["error"].is_null()) {
            return Err(format!("an error: {row}"));
        }
        for partition in 0..4 {
            let name = format!("{TOPIC}-{partition}");
            let has_partition = |row: &&Value| {
                let all = row["partitions"].as_array().into_iter().flatten();
                all.filter(|entry| entry["partition"] == *name && entry["isFuture"] == false)
                    .count()
                    == 1
            };
            let reported: Vec<&Value> =
                rows.iter().filter(has_partition).map(|row| &row["logDir"]).collect();
            let actual_dir = self.find_dir_index(&name)?;
            if reported != [&Value::from(path_string(&self.dirs[actual_dir]))] {
                return Err(format!("{name} is reported in {reported:?}, not {actual_dir}"));
            }
        }
        Ok(())
    }

    /// Returns the index of the directory that contains `partition`. There must be exactly one.
    pub fn find_dir_index(&self, partition: &str) -> Result<usize, String> {
        let has_partition = |index: &usize| self.dirs[*index].join(partition).is_dir();
        let indexes: Vec<usize> = (0..self.dirs.len()).filter(has_partition).collect();
        match indexes[..] {
            [only] => Ok(only),
            _ => Err(format!("{partition} is in {indexes:?}")),
        }
    }

    /// Moves replicas from one directory to the next while a producer and a consumer are running.
    fn check_moves_under_load(&self, broker: &mut Broker) -> Result<(), String> {
        let mut reader = kafka_tools::tool_command(
            self.context,
            "org.apache.kafka.tools.consumer.ConsoleConsumer",
        )?;
        reader.args(["--bootstrap-server", &broker.bootstrap(), "--topic", TOPIC]);
        reader.arg("--from-beginning");
        for property in ["print.partition=true", "print.offset=true"] {
            reader.args(["--formatter-property", property]);
        }
        let output_path = self.context.scratch_dir("jbod-load")?.join("read");
        let reader = RunningCommand::start(reader, output_path)?;
        let load = Load {
            name: TOPIC,
            outages: MOVES,
            records_between_outages: 400,
            records_per_second: 2000,
        };
        load.run(self.context, broker, |broker, round| {
            let partition = round % 2;
            let name = format!("{TOPIC}-{}", round % 2);
            let to = &self.dirs[(self.find_dir_index(&name)? + 1) % self.dirs.len()];
            self.move_to(broker, partition, to)
        })?;
        let to_history_line = |line: &str| {
            let mut fields = line.split('\t');
            let mut number = |prefix: &str| fields.next()?.strip_prefix(prefix);
            let partition = number("Partition:")?;
            let offset = number("Offset:")?;
            Some(format!("{partition} {offset} {}\n", fields.next()?))
        };
        let acked = self.read_acked()?;
        reader.wait_for(|text| {
            let lines: String = text.lines().filter_map(to_history_line).collect();
            history::check(&acked, &history::parse(&lines)?)
                .map_err(|reason| format!("the consumer: {reason}"))
        })
    }

    fn read_acked(&self) -> Result<Vec<history::HistoryEntry>, String> {
        let acked = self.context.scratch_dir(&format!("{TOPIC}-load"))?.join("acked");
        let text = std::fs::read_to_string(&acked).map_err(|e| format!("{acked:?}: {e}"))?;
        history::parse(&text)
    }

    fn move_to(&self, broker: &Broker, partition: usize, to: &PathBuf) -> Result<(), String> {
        let mut java = Command::new("java");
        java.args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]);
        java.arg(format!("{}/*", self.context.kafka_jars().display()));
        java.arg(self.context.root_dir.join("storage/jbod/Move.java"));
        java.args([&broker.bootstrap(), TOPIC, &partition.to_string()]).arg(to);
        capture_stdout(java)?;
        let actual_dir = &self.dirs[self.find_dir_index(&format!("{TOPIC}-{partition}"))?];
        if actual_dir == to {
            Ok(())
        } else {
            Err(format!("the replica is in {actual_dir:?}, not {to:?}"))
        }
    }

    fn check_records(&self, broker: &Broker) -> Result<(), String> {
        let output_path =
            self.context.scratch_dir("jbod-load")?.join("found").display().to_string();
        capture_stdout(script_command(
            self.context,
            READER_SCRIPT,
            &[&broker.bootstrap(), TOPIC, &output_path],
        )?)?;
        let text =
            std::fs::read_to_string(&output_path).map_err(|e| format!("{output_path}: {e}"))?;
        history::check(&self.read_acked()?, &history::parse(&text)?)
    }
}

fn path_string(dir: &std::path::Path) -> String {
    dir.display().to_string()
}
