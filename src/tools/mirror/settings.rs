//! Makes a topic's settings on the target act like those at the source.

use std::collections::BTreeMap;

use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;

use super::link::{Link, Notices, about, is_transient};
use crate::Exception;
use crate::admin::{Admin, ConfigEntry, RequestTarget, ResourceType, delete_config, set_config};
use ottla_base::common::TopicName;
use ottla_metadata::{MIN_ISR_KEY, REMOTE_STORAGE_KEY, SCHEMAS_TOPIC};
use ottla_protocol::error::ErrorCode;

const TOPICS_PER_REQUEST: usize = 500;
/// DescribeConfigs' source of a value that was set for the topic.
const TOPIC_OVERRIDE: i8 = 1;
/// The settings that decide what a topic keeps and accepts, so that the source's defaults matter too.
const INHERITED_PREFIXES: &[&str] = &[
    "retention.",
    "cleanup.",
    "delete.retention.",
    "min.cleanable.",
    "min.compaction.",
    "max.compaction.",
    "segment.bytes",
    "segment.ms",
    "max.message.",
    "compression.",
    "message.timestamp.",
];
/// The source's default of these is taken over where it flushes more often than the target's.
const FLUSH_KEYS: [&str; 2] = ["flush.messages", "flush.ms"];
const UNCLEAN_ELECTION_KEY: &str = "unclean.leader.election.enable";
/// The settings that are about one cluster's brokers and storage.
const LOCAL_PREFIXES: &[&str] =
    &["min.insync.", "leader.replication.", "follower.replication.", "remote.", "local.retention."];
const LOCAL_RETENTION_KEYS: [&str; 2] = ["local.retention.ms", "local.retention.bytes"];
pub const UNTIERED: &str = "It cannot be tiered, so all of its copy stays on the target's disks.";
const RETENTION_KEYS: [&str; 2] = ["retention.ms", "retention.bytes"];
/// Kafka 4 has replaced this key by the next two.
const TIMESTAMP_DIFFERENCE_KEY: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMIT_KEYS: [&str; 2] =
    ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];

#[derive(Clone, Copy, PartialEq)]
pub enum Retention {
    AsAtSource,
    Off,
}

/// Which copies get tiered. It is done once, so the operator can change that on the target.
#[derive(Clone, Copy, PartialEq)]
pub enum Tiering {
    None,
    AsAtSource,
    All,
}

#[derive(Clone)]
struct Setting {
    value: String,
    is_override: bool,
}

#[derive(Default)]
pub struct Settings {
    values: BTreeMap<String, Setting>,
    /// Those that are about this cluster alone.
    local_values: BTreeMap<String, Setting>,
}

/// The new overrides by key. `None` removes one.
type Changes = BTreeMap<String, Option<String>>;

#[derive(Default)]
pub struct SettingsResult {
    pub tombstone_retention_ms: Option<i64>,
    pub batch_bytes_max: Option<usize>,
    pub is_tiered: bool,
    /// Why the topic might keep other records on the target, once it is open.
    pub problem: Option<String>,
}

fn has_prefix(key: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// Whether the source's value keeps records safe in a way that the target's default may not.
fn is_safer(key: &str, theirs: &Setting, ours: &Setting) -> bool {
    if key == UNCLEAN_ELECTION_KEY {
        return theirs.value == "false";
    }
    let interval = |it: &Setting| it.value.parse().unwrap_or(i64::MAX);
    FLUSH_KEYS.contains(&key) && interval(theirs) < i64::MAX && interval(theirs) <= interval(ours)
}

impl Settings {
    fn new(entries: Vec<ConfigEntry>) -> Self {
        let settings = entries.into_iter().filter_map(|entry| {
            let is_override = entry.config_source == TOPIC_OVERRIDE;
            Some((entry.name.to_string(), Setting { value: entry.value?.to_string(), is_override }))
        });
        let (local_values, values) = settings.partition(|it| has_prefix(&it.0, LOCAL_PREFIXES));
        Self { values, local_values }
    }

    fn is_tiered(&self) -> bool {
        self.local_values.get(REMOTE_STORAGE_KEY).is_some_and(|it| it.value == "true")
    }

    /// Whether the copy of the topic `name` with these settings is to be tiered.
    pub fn wants_tiering(&self, name: &str, tiering: Tiering) -> bool {
        match tiering {
            Tiering::None => false,
            Tiering::AsAtSource => self.is_tiered(),
            Tiering::All => !self.is_compacted() && name != SCHEMAS_TOPIC,
        }
    }

    /// What tiers `target` like these settings, unless somebody has decided on that.
    fn tiering_for(&self, target: &Self) -> Vec<AlterableConfig> {
        if target.local_values.get(REMOTE_STORAGE_KEY).is_some_and(|it| it.is_override) {
            return Vec::new();
        }
        let limits = LOCAL_RETENTION_KEYS.into_iter().filter_map(|key| {
            let (theirs, ours) = (self.local_values.get(key)?, target.local_values.get(key)?);
            // A negative one sets no limit of its own.
            let is_wanted = !theirs.value.starts_with('-') && !ours.is_override;
            is_wanted.then(|| set_config(key, &theirs.value))
        });
        limits.chain([set_config(REMOTE_STORAGE_KEY, "true")]).collect()
    }

    /// Takes an older source's limit for timestamps over into the keys that have replaced it.
    pub fn with_current_keys(mut self) -> Self {
        let Some(difference) = self.values.remove(TIMESTAMP_DIFFERENCE_KEY) else { return self };
        for key in TIMESTAMP_LIMIT_KEYS {
            if self
                .values
                .get(key)
                .is_none_or(|it| !it.is_override && it.value == i64::MAX.to_string())
            {
                self.values.insert(key.to_owned(), difference.clone());
            }
        }
        self
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|it| &*it.value)
    }

    pub fn is_compacted(&self) -> bool {
        self.get("cleanup.policy").is_some_and(|it| it.contains("compact"))
    }

    pub fn turn_retention_off(&mut self) {
        let unlimited = Setting { value: "-1".to_owned(), is_override: true };
        self.values.extend(RETENTION_KEYS.map(|key| (key.to_owned(), unlimited.clone())));
    }

    /// What makes `target` act like these settings.
    pub fn changes_for(&self, target: &Self) -> Changes {
        let mut changes = Changes::new();
        for (key, theirs) in &self.values {
            let Some(ours) = target.values.get(key) else { continue };
            let is_wanted = theirs.is_override
                || has_prefix(key, INHERITED_PREFIXES)
                || is_safer(key, theirs, ours);
            if is_wanted
                && (ours.value != theirs.value || (theirs.is_override && !ours.is_override))
            {
                changes.insert(key.clone(), Some(theirs.value.clone()));
            } else if !is_wanted && ours.is_override {
                changes.insert(key.clone(), None);
            }
        }
        // The target refuses a retention below its local one.
        let limit = |it: Option<&Setting>| it?.value.parse::<u64>().ok();
        for (key, local_key) in RETENTION_KEYS.into_iter().zip(LOCAL_RETENTION_KEYS) {
            let total = limit(self.values.get(key)).filter(|_| changes.contains_key(key));
            if total.is_some() && total < limit(target.local_values.get(local_key)) {
                let own = limit(self.local_values.get(local_key)).filter(|it| Some(*it) <= total);
                changes.insert(local_key.to_owned(), own.or(total).map(|it| it.to_string()));
            }
        }
        changes
    }

    /// The `min.insync.replicas` that a `target` with so many replicas lacks. A higher one there stays.
    fn min_isr_for(&self, target: &Self, replica_count: usize) -> Option<usize> {
        let (theirs, ours) =
            (self.local_values.get(MIN_ISR_KEY)?, target.local_values.get(MIN_ISR_KEY)?);
        let wanted: usize = theirs.value.parse().ok()?;
        let possible = wanted.min(replica_count);
        let is_chosen = theirs.is_override && !ours.is_override && possible == wanted;
        (is_chosen || possible > ours.value.parse().ok()?).then_some(possible)
    }

    fn warn_of_unknown_keys(&self, target: &Self, notices: &Notices) {
        for (key, _) in self
            .values
            .iter()
            .filter(|(key, it)| it.is_override && !target.values.contains_key(*key))
        {
            notices.warn_once(format!(
                "The target does not know the topic setting {key}, which is left out."
            ));
        }
    }
}

pub fn read(
    admin: &mut Admin,
    names: &[&str],
) -> Result<Vec<Result<Settings, Exception>>, Exception> {
    let results = admin.describe_configs(ResourceType::Topic, names)?;
    Ok(results.into_iter().map(|it| it.map(Settings::new)).collect())
}

pub fn copy(
    link: &mut Link,
    names: &[&str],
    retention: Retention,
    tiering: Tiering,
) -> Result<BTreeMap<TopicName, SettingsResult>, Exception> {
    let mut results = BTreeMap::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        let sides = read(&mut link.source, names)?.into_iter().zip(read(&mut link.target, names)?);
        let copies = link.target.describe_topics(names)?;
        for (name, (theirs, ours)) in names.iter().zip(sides) {
            let replica_count = copies.get(*name).map_or(0, super::target::replica_count);
            let result = ours.and_then(|ours| {
                let tiered = theirs.as_ref().ok().filter(|it| it.wants_tiering(name, tiering));
                let changes = tiered.map(|it| it.tiering_for(&ours)).unwrap_or_default();
                let result = copy_topic(link, name, theirs, &ours, retention, replica_count)?;
                let is_tiered = tier_topic(link, name, &changes)? || ours.is_tiered();
                Ok(SettingsResult { is_tiered, ..result })
            });
            let result = result
                .map_err(about(&format!("Cannot copy the settings of {name} to the target")))?;
            result.problem.iter().for_each(|it| link.notices.warn_once(format!("{name}: {it}")));
            results.insert((*name).into(), result);
        }
    }
    Ok(results)
}

/// Returns whether this has tiered it.
fn tier_topic(link: &mut Link, name: &str, changes: &[AlterableConfig]) -> Result<bool, Exception> {
    if changes.is_empty() {
        return Ok(false);
    }
    match link.target.alter_configs(RequestTarget::Any, ResourceType::Topic, name, changes) {
        Err(cause) if !is_transient(&cause) => {
            link.notices.warn_once(format!("{name}: {UNTIERED} {}", cause.message));
            Ok(false)
        }
        result => result.map(|()| true),
    }
}

fn copy_topic(
    link: &mut Link,
    name: &str,
    theirs: Result<Settings, Exception>,
    ours: &Settings,
    retention: Retention,
    replica_count: usize,
) -> Result<SettingsResult, Exception> {
    let mut result = SettingsResult::default();
    let mut theirs = match theirs {
        Ok(settings) => settings.with_current_keys(),
        Err(cause) if is_transient(&cause) => return Err(cause),
        Err(cause) => {
            result.problem = Some(format!(
                "Its settings are not copied, and its retention is off. This user needs DESCRIBE_CONFIGS at the source: {}",
                cause.message
            ));
            Settings::default()
        }
    };
    if retention == Retention::Off || result.problem.is_some() {
        theirs.turn_retention_off();
    }
    let known = if result.problem.is_some() { ours } else { &theirs };
    let retention_ms = known.get("delete.retention.ms").and_then(|it| it.parse().ok());
    result.tombstone_retention_ms = retention_ms.filter(|_| known.is_compacted());
    result.batch_bytes_max = known.get("max.message.bytes").and_then(|it| it.parse().ok());
    theirs.warn_of_unknown_keys(ours, &link.notices);
    let mut changes = theirs.changes_for(ours);
    let min_isr = theirs.min_isr_for(ours, replica_count);
    changes.extend(min_isr.map(|it| (MIN_ISR_KEY.to_owned(), Some(it.to_string()))));
    let changes = Vec::from_iter(changes.iter().map(|(key, value)| match value {
        Some(value) => set_config(key, value),
        None => delete_config(key),
    }));
    let mut alter =
        |changes| link.target.alter_configs(RequestTarget::Any, ResourceType::Topic, name, changes);
    if changes.is_empty() || alter(&changes).is_ok() {
        return Ok(result);
    }
    // An older Kafka allows values that are out of range now, and one must not block the others.
    for change in changes.chunks(1) {
        match alter(change) {
            Err(cause) if cause.is(ErrorCode::InvalidConfig) => {
                let remedy = if ours.is_tiered() { ", or the copy's tiering" } else { "" };
                let problem = format!(
                    "The target refuses its {}; change that at the source{remedy}. {}",
                    change[0].name, cause.message
                );
                result.problem = Some(problem);
            }
            Err(cause) if cause.is(ErrorCode::TopicAuthorizationFailed) => {
                let need =
                    "Its settings are not copied. This user needs ALTER_CONFIGS on the target";
                result.problem = Some(format!("{need}: {}", cause.message));
            }
            other => other?,
        }
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::str_bytes;

    /// An exclamation mark stands before an override.
    fn settings(text: &str) -> Settings {
        let entries = text.split(' ').map(|word| {
            let (key, value) = word.trim_start_matches('!').split_once('=').unwrap();
            ConfigEntry::default()
                .with_name(str_bytes(key))
                .with_value(Some(str_bytes(value)))
                .with_config_source(if word.starts_with('!') { TOPIC_OVERRIDE } else { 5 })
        });
        Settings::new(entries.collect())
    }

    #[test]
    fn overrides_are_copied_and_so_are_the_defaults_that_decide_what_is_kept() {
        for (source, target, expected) in [
            ("retention.ms=-1 flush.ms=3", "retention.ms=7 flush.ms=2", "retention.ms=-1"),
            ("flush.messages=1", "flush.messages=9", "flush.messages=1"),
            ("flush.messages=1", "!flush.messages=1", ""),
            (
                "unclean.leader.election.enable=false",
                "unclean.leader.election.enable=true",
                "unclean.leader.election.enable=false",
            ),
            ("retention.ms=7", "retention.ms=7", ""),
            ("!flush.ms=1 !unknown=1", "flush.ms=1", "flush.ms=1"),
            ("flush.ms=3", "!flush.ms=2 !own=1", "flush.ms="),
            (
                "retention.ms=5 local.retention.ms=2",
                "retention.ms=9 !local.retention.ms=7",
                "local.retention.ms=2retention.ms=5",
            ),
            ("!min.insync.replicas=2", "min.insync.replicas=1", ""),
            (
                "message.timestamp.difference.max.ms=9",
                "message.timestamp.after.max.ms=1",
                "message.timestamp.after.max.ms=9",
            ),
        ] {
            let changes =
                settings(source).with_current_keys().changes_for(&settings(target)).into_iter();
            let changes =
                changes.map(|(key, value)| format!("{key}={}", value.unwrap_or_default()));
            assert_eq!(String::from_iter(changes), expected, "{source}");
        }
    }

    #[test]
    fn a_copy_gets_the_minimum_isr_of_its_source_as_far_as_its_replicas_allow() {
        #[rustfmt::skip]
        let table = [
            // source  target  replicas
            ("2",      "1",    3, Some(2)),
            ("3",      "1",    2, Some(2)),
            ("!2",     "1",    1, None),
            ("!2",     "2",    3, Some(2)),
            ("!1",     "2",    3, Some(1)),
            ("1",      "2",    3, None),
            ("!2",     "!3",   3, None),
        ];
        let with = |it: &str| {
            settings(&format!("{}{MIN_ISR_KEY}={}", &it[..it.len() - 1], &it[it.len() - 1..]))
        };
        for (source, target, replica_count, expected) in table {
            assert_eq!(
                with(source).min_isr_for(&with(target), replica_count),
                expected,
                "{source} {target}"
            );
        }
    }

    #[test]
    fn a_copy_is_tiered_like_its_source_unless_the_target_has_its_own_word() {
        let source =
            settings("!remote.storage.enable=true local.retention.ms=5 local.retention.bytes=-2");
        for (target, expected) in [
            ("local.retention.ms=-2", &["local.retention.ms", "remote.storage.enable"][..]),
            ("!local.retention.ms=1", &["remote.storage.enable"]),
            ("!remote.storage.enable=false local.retention.ms=-2", &[]),
        ] {
            let changes = source.tiering_for(&settings(target));
            assert_eq!(Vec::from_iter(changes.iter().map(|it| it.name.as_str())), expected);
        }
    }
}
