//! The JSON files that `kafka-reassign-partitions` reads and prints.

use std::collections::BTreeSet;
use std::fmt::Display;

use serde::{Deserialize, Serialize};

use super::{Assignment, Directories};
use crate::admin::Replica;
use crate::input::json::{self, JsonPlan};
use crate::input::{Notes, read_text};
use crate::{ToolError, ToolResult, java};
use ottla_base::common::{IntoBTree, TopicPartition};

const ANY_DIRECTORY: &str = "any";

#[derive(Deserialize, Serialize)]
#[serde(expecting = "a JSON object")]
struct ReassignmentFile {
    version: Option<i32>,
    #[serde(default)]
    partitions: Vec<PartitionEntry>,
}

#[derive(Deserialize, Serialize)]
#[serde(expecting = "a JSON object")]
struct PartitionEntry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    log_dirs: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(expecting = "a JSON object")]
struct TopicsFile {
    version: Option<i32>,
    #[serde(default)]
    topics: Vec<TopicEntry>,
}

#[derive(Deserialize)]
#[serde(expecting = "a JSON object")]
struct TopicEntry {
    topic: String,
}

impl JsonPlan for ReassignmentFile {
    const LIST: &str = "partitions";
    const MEMBERS: &[&str] = &["topic", "partition", "replicas", "log_dirs"];
}

impl JsonPlan for TopicsFile {
    const LIST: &str = "topics";
    const MEMBERS: &[&str] = &["topic"];
}

/// The content of `--reassignment-json-file`.
#[derive(Default)]
pub struct Targets {
    pub assignment: Assignment,
    pub directories: Directories,
    /// Partitions with several entries. Only `--execute` rejects them.
    repeated: BTreeSet<TopicPartition>,
}

impl Targets {
    pub fn read(path: &str) -> ToolResult<Self> {
        let text = read_text(path)?;
        Notes::report(path, |notes| Self::parse(&text, notes))
    }

    fn parse(text: &str, notes: &mut Notes) -> ToolResult<Self> {
        let file: ReassignmentFile = parse_json(text, notes)?;
        check_version(file.version)?;
        let mut targets = Self::default();
        for PartitionEntry { topic, partition, replicas, log_dirs } in file.partitions {
            let partition = TopicPartition::new(topic, partition);
            let paths = log_dirs.unwrap_or_else(|| vec![ANY_DIRECTORY.to_owned(); replicas.len()]);
            if paths.len() != replicas.len() {
                return Err(command_failure(format!(
                    "Size of replicas list {replicas:?} is different from size of log dirs list \
                     [{}] for partition {partition}",
                    paths.join(", ")
                )));
            }
            for (&broker, path) in replicas.iter().zip(paths) {
                if path != ANY_DIRECTORY {
                    let replica = Replica { broker, partition: partition.clone() };
                    targets.directories.insert(replica, path);
                }
            }
            if targets.assignment.insert(partition.clone(), replicas).is_some() {
                notes.add_at(&partition, "a later entry names the partition again.");
                targets.repeated.insert(partition);
            }
        }
        Ok(targets)
    }

    pub fn check_executable(&self) -> ToolResult {
        let mut repeated_replicas = Vec::new();
        for (partition, replicas) in &self.assignment {
            let ids = java::join(duplicates(replicas), ",");
            if !ids.is_empty() {
                repeated_replicas.push(format!("{partition} contains multiple entries for {ids}"));
            }
        }
        let message: String = if self.assignment.is_empty() {
            "Partition reassignment list cannot be empty".into()
        } else if self.assignment.values().any(Vec::is_empty) {
            "Partition replica list cannot be empty".into()
        } else if !self.repeated.is_empty() {
            let names = java::join(&self.repeated, ",");
            format!("Partition reassignment contains duplicate topic partitions: {names}")
        } else if !repeated_replicas.is_empty() {
            let details = repeated_replicas.join(". ");
            format!("Partition replica lists may not contain duplicate entries: {details}")
        } else {
            return Ok(());
        };
        Err(command_failure(message))
    }
}

/// Reads `--topics-to-move-json-file`.
pub fn read_topics(path: &str) -> ToolResult<Vec<String>> {
    let text = read_text(path)?;
    let file: TopicsFile = Notes::report(path, |notes| parse_json(&text, notes))?;
    check_version(file.version)?;
    let topics: Vec<String> = file.topics.into_iter().map(|entry| entry.topic).collect();
    let repeated = java::join(duplicates(&topics), ", ");
    if !repeated.is_empty() {
        return Err(command_failure(format!(
            "List of topics to reassign contains duplicate entries: [{repeated}]"
        )));
    }
    Ok(topics)
}

/// Formats an assignment as a reassignment file.
pub fn to_json(assignment: &Assignment, directories: &Directories) -> ToolResult<String> {
    let entries = assignment.iter().map(|(partition, replicas)| {
        let paths = replicas.iter().map(|&broker| {
            let path = directories.get(&Replica { broker, partition: partition.clone() });
            path.map_or(ANY_DIRECTORY, String::as_str).to_owned()
        });
        PartitionEntry {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            replicas: replicas.clone(),
            log_dirs: Some(paths.collect()),
        }
    });
    let file = ReassignmentFile { version: Some(1), partitions: entries.collect() };
    serde_json::to_string(&file).map_err(ToolError::message)
}

/// The items that occur more than once.
pub fn duplicates<T: Ord>(items: &[T]) -> BTreeSet<&T> {
    let mut seen = BTreeSet::new();
    items.iter().filter(|item| !seen.insert(*item)).into_btree_set()
}

pub fn command_failure(message: impl Display) -> ToolError {
    ToolError::exception("org.apache.kafka.tools.AdminCommandFailedException", message)
}

pub fn operation_failure(message: impl Display) -> ToolError {
    ToolError::exception("org.apache.kafka.tools.AdminOperationException", message)
}

fn parse_json<T: JsonPlan>(text: &str, notes: &mut Notes) -> ToolResult<T> {
    json::parse(text, notes).map_err(|error| {
        operation_failure(format!("The input string is not a valid JSON: {error}"))
    })
}

fn check_version(version: Option<i32>) -> ToolResult {
    match version {
        None | Some(1) => Ok(()),
        Some(other) => Err(operation_failure(format!("Not supported version field value {other}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_plan_has_no_notes_until_a_partition_is_repeated() {
        let assignment = Assignment::from([(TopicPartition::new("t", 0), vec![1])]);
        let (text, mut notes) =
            (to_json(&assignment, &Directories::new()).unwrap(), Notes::default());
        assert_eq!(Targets::parse(&text, &mut notes).unwrap().assignment, assignment);
        assert!(notes.lines().is_empty());
        let text = text.replace("[{", r#"[{"topic": "t", "partition": 0, "replicas": [2]}, {"#);
        assert_eq!(Targets::parse(&text, &mut notes).unwrap().assignment, assignment);
        assert_eq!(notes.lines(), ["t-0: a later entry names the partition again."]);
    }
}
