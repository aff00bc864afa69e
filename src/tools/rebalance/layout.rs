//! What the tools know of a cluster when they plan.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use kafka_protocol::messages::DescribeClusterRequest;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;

use crate::admin::{
    Admin, ConfigEntry, Reassignments, Replica, RequestTarget, ResourceType, Topics, partitions_in,
    set_config,
};
use crate::options::Options;
use crate::reassign::directories::Locations;
use crate::reassign::throttles::FOLLOWER_RATE;
use crate::reassign::{Assignment, assignment_of};
use crate::{Exception, ToolError, ToolResult, java};
use ottla_base::common::{BrokerId, CompactSort, IntoBTree, TopicPartition};
use ottla_controller::{ConfigOperation, LogSize, PlanSpace};
use ottla_metadata::{MAINTENANCE_KEY, MIN_ISR_KEY, RETIRED_KEY, parse_node_ids};
use ottla_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult,
};

/// How much of a disk's free space one plan may fill.
const USABLE_PERCENT: u64 = 90;
/// With the default reserve, a broker stops copying where this much, or this share of a small disk, is free.
const MARGIN_BYTES_MAX: u64 = 48 << 20;
const MARGIN_PERCENT: u64 = 15;

#[derive(Default)]
pub struct Layout {
    pub topics: Topics,
    pub ongoing: Reassignments,
    /// The replicas after the ongoing reassignments.
    pub current: Assignment,
    /// The rack of each registered broker.
    pub racks: super::plan::Racks,
    /// Only the brokers that are up are in here.
    pub disks: BTreeMap<i32, Disks>,
    pub locations: Locations,
    /// That of each partition's largest replica.
    pub sizes: BTreeMap<TopicPartition, LogSize>,
    pub marks: Marks,
}

/// A broker's log directories that are neither failed nor cordoned.
pub struct Disks {
    pub paths: Vec<String>,
    /// That of each path.
    pub spaces: Vec<PlanSpace>,
}

impl Disks {
    pub fn space(&self) -> PlanSpace {
        PlanSpace::sum(self.spaces.iter().copied())
    }
}

fn size_of(log: &DescribeLogDirsPartition) -> LogSize {
    let bytes = |count: i64| count.max(0).unsigned_abs();
    LogSize { size_bytes: bytes(log.partition_size), evictable_bytes: bytes(log.evictable_bytes) }
}

fn space_of(directory: &DescribeLogDirsResult) -> PlanSpace {
    let sizes = || directory.topics.iter().flat_map(|it| &it.partitions).map(size_of);
    // An old broker does not tell its free space.
    let usable_bytes = u64::try_from(directory.usable_bytes).unwrap_or(u64::MAX);
    let free_bytes = sizes().map(|it| it.evictable_bytes).fold(usable_bytes, u64::saturating_add);
    let margin_bytes =
        MARGIN_BYTES_MAX.min(directory.total_bytes.unsigned_abs() / 100 * MARGIN_PERCENT);
    let room_bytes = free_bytes.saturating_sub(margin_bytes).min(free_bytes / 100 * USABLE_PERCENT);
    PlanSpace::new(sizes().map(LogSize::kept_bytes).fold(0, u64::saturating_add), room_bytes)
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Marks {
    pub maintenance: BTreeSet<i32>,
    pub retired: BTreeSet<i32>,
}

impl Marks {
    pub fn fetch(admin: &mut Admin) -> ToolResult<Self> {
        let entries = broker_settings(admin, "")?;
        let ids = |key| parse_node_ids(value_of(&entries, key)).map(|id| id.0).collect();
        Ok(Self { maintenance: ids(MAINTENANCE_KEY), retired: ids(RETIRED_KEY) })
    }

    pub fn contains(&self, id: i32) -> bool {
        self.maintenance.contains(&id) || self.retired.contains(&id)
    }

    /// Adds `ids` to the list `key`, and returns the new marks. Another command may have passed its checks
    /// at the same time. So if any mark is not as in `self`, the new ones stay only if `check` passes.
    pub fn add(
        &self,
        admin: &mut Admin,
        key: &str,
        ids: &BTreeSet<i32>,
        check: impl FnOnce(&mut Admin, &Self) -> ToolResult,
    ) -> ToolResult<Self> {
        let mut expected = self.clone();
        let list =
            if key == RETIRED_KEY { &mut expected.retired } else { &mut expected.maintenance };
        let new_ids = ids - list;
        list.extend(ids);
        Self::change(admin, key, ConfigOperation::Append, ids)?;
        let checked = Self::fetch(admin).and_then(|marks| match marks == expected {
            true => Ok(marks),
            false => check(admin, &marks).map(|()| marks),
        });
        if checked.is_err() {
            Self::change(admin, key, ConfigOperation::Subtract, &new_ids)?;
        }
        checked
    }

    /// Only the controller edits the list, so two tools at once lose no entry.
    pub fn change(
        admin: &mut Admin,
        key: &str,
        operation: ConfigOperation,
        ids: &BTreeSet<i32>,
    ) -> ToolResult {
        let edit = set_config(key, &java::join(ids, ",")).with_config_operation(operation as i8);
        Ok(admin.alter_configs(RequestTarget::Any, ResourceType::Broker, "", &[edit])?)
    }
}

/// An empty `name` stands for the cluster's defaults.
fn broker_settings(admin: &mut Admin, name: &str) -> ToolResult<Vec<ConfigEntry>> {
    Ok(admin.describe_configs(ResourceType::Broker, &[name])?.remove(0)?)
}

/// Returns an empty text for a key without a value.
fn value_of<'a>(entries: &'a [ConfigEntry], key: &str) -> &'a str {
    let entry = entries.iter().find(|it| it.name.as_str() == key);
    entry.and_then(|it| it.value.as_deref()).unwrap_or_default()
}

/// A broker that cannot be asked counts as having none.
pub fn has_throttles(admin: &mut Admin) -> ToolResult<bool> {
    let nodes = admin.cluster()?.nodes;
    let mut settings = nodes.iter().flat_map(|it| broker_settings(admin, &it.id.to_string()));
    Ok(settings.any(|it| value_of(&it, FOLLOWER_RATE).parse().is_ok_and(|it: i64| it < i64::MAX)))
}

/// The `min.insync.replicas` of each of these topics that still exists.
pub fn min_isrs<'a>(admin: &mut Admin, topics: &[&'a str]) -> ToolResult<BTreeMap<&'a str, usize>> {
    min_isrs_where(admin, topics, |_| true)
}

/// Like [`min_isrs`], without the default, which falls with the number of replicas.
pub fn chosen_min_isrs<'a>(
    admin: &mut Admin,
    topics: &[&'a str],
) -> ToolResult<BTreeMap<&'a str, usize>> {
    min_isrs_where(admin, topics, |entry| {
        entry.synonyms.last().is_none_or(|default| default.value != entry.value)
    })
}

fn min_isrs_where<'a>(
    admin: &mut Admin,
    topics: &[&'a str],
    is_wanted: fn(&ConfigEntry) -> bool,
) -> ToolResult<BTreeMap<&'a str, usize>> {
    let results = topics.iter().zip(admin.describe_configs(ResourceType::Topic, topics)?);
    let minimums = results.filter_map(|(topic, entries)| {
        let entry = entries.ok()?.into_iter().find(|it| it.name.as_str() == MIN_ISR_KEY);
        Some((*topic, entry.filter(is_wanted)?.value?.parse().ok()?))
    });
    Ok(minimums.into_btree_map())
}

/// A cluster that cannot list its fenced brokers gives the others.
pub fn registered_brokers(admin: &mut Admin) -> ToolResult<super::plan::Racks> {
    if !admin.version::<DescribeClusterRequest>(RequestTarget::Any).is_ok_and(|it| it >= 2) {
        return Ok(admin.cluster()?.nodes.into_iter().map(|it| (it.id, it.rack)).into_btree_map());
    }
    let response = admin.call(
        RequestTarget::Any,
        &DescribeClusterRequest::default().with_include_fenced_brokers(true),
    )?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    Ok(response
        .brokers
        .into_iter()
        .map(|it| (it.broker_id.0, it.rack.as_deref().map(str::to_owned)))
        .into_btree_map())
}

/// A topic with an error lists no partitions, so it would pass every check.
pub fn all_topics(admin: &mut Admin) -> ToolResult<Topics> {
    let topics = admin.list_topics()?;
    topics.values().try_for_each(|topic| Exception::check(topic.error_code, None))?;
    Ok(topics)
}

/// ACLs may hide a topic from this tool's user, but not its logs on these `brokers`.
pub fn check_visibility(
    topics: &Topics,
    locations: &Locations,
    brokers: &BTreeSet<i32>,
) -> ToolResult {
    let visible = BTreeSet::from_iter(partitions_in(topics).map(|(name, _)| name));
    let mut logs = locations.current.keys().filter(|it| brokers.contains(&it.broker));
    match logs.find(|it| !visible.contains(&it.partition)) {
        Some(log) => Err(ToolError::message(format!(
            "Broker {} also has {}. Run this again, as a user who may describe all topics.",
            log.broker, log.partition
        ))),
        None => Ok(()),
    }
}

impl Layout {
    pub fn fetch(admin: &mut Admin, options: &Options) -> ToolResult<Self> {
        // The metadata does not tell old replicas from new ones, and a move may begin or end meanwhile.
        let mut ongoing = admin.reassignments()?;
        let topics = all_topics(admin)?;
        ongoing.extend(admin.reassignments()?);
        let mut current = assignment_of(&topics);
        for (partition, it) in &ongoing {
            let target = it.replicas.iter().filter(|id| !it.removing_replicas.contains(id));
            current.insert(partition.clone(), target.map(|id| id.0).collect());
        }
        let (mut racks, marks) = (registered_brokers(admin)?, Marks::fetch(admin)?);
        if options.has("disable-rack-aware") {
            racks.values_mut().for_each(|rack| *rack = None);
        }
        let mut layout = Self { topics, ongoing, current, racks, marks, ..Self::default() };
        let drained = super::node_ids(options, "drain")?;
        for node in admin.cluster()?.nodes {
            let result = layout.add_disks(admin, node.id);
            // The tool need not reach a broker that it only drains.
            if !drained.contains(&node.id) {
                result?;
            }
        }
        layout.take_room_of_moves();
        Ok(layout)
    }

    /// What a move under way has copied so far is counted twice.
    fn take_room_of_moves(&mut self) {
        for (partition, it) in &self.ongoing {
            let size_bytes = self.size(partition).kept_bytes();
            for broker in it.adding_replicas.iter().map(|id| id.0) {
                let Some(disks) = self.disks.get_mut(&broker) else { continue };
                let path =
                    self.locations.current.get(&Replica { broker, partition: partition.clone() });
                let index = disks.paths.iter().position(|it| Some(it) == path).unwrap_or(0);
                disks.spaces.get_mut(index).into_iter().for_each(|it| it.take(size_bytes));
            }
        }
    }

    pub fn size(&self, partition: &TopicPartition) -> LogSize {
        self.sizes.get(partition).copied().unwrap_or_default()
    }

    fn add_disks(&mut self, admin: &mut Admin, broker: i32) -> ToolResult {
        let settings = broker_settings(admin, &broker.to_string())?;
        let cordoned = value_of(&settings, "cordoned.log.dirs");
        let mut directories = admin.log_dirs(broker)?;
        self.locations.add(broker, &directories);
        for topic in directories.iter().flat_map(|it| &it.topics) {
            for log in &topic.partitions {
                let size = self
                    .sizes
                    .entry(TopicPartition::new(topic.name.as_str(), log.partition_index))
                    .or_default();
                *size = std::cmp::max_by_key(*size, size_of(log), |it| it.size_bytes);
            }
        }
        directories.retain(|directory| directory.error_code == 0);
        // A cordoned directory may be given by a relative path, whereas the response has absolute ones.
        for entry in cordoned.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            directories
                .retain(|it| entry != "*" && !Path::new(it.log_dir.as_str()).ends_with(entry));
        }
        directories.compact_sort_by(|a, b| a.log_dir.cmp(&b.log_dir));
        let paths = directories.iter().map(|it| it.log_dir.to_string()).collect();
        self.disks
            .insert(broker, Disks { paths, spaces: directories.iter().map(space_of).collect() });
        Ok(())
    }

    pub fn live(&self) -> BTreeSet<i32> {
        self.disks.keys().copied().collect()
    }

    /// The brokers with any replica, even one that is being removed.
    pub fn used(&self) -> BTreeSet<i32> {
        partitions_in(&self.topics).flat_map(|(_, it)| &it.replica_nodes).map(|id| id.0).collect()
    }

    /// Leaves out replicas that are out of sync while more than `factor` remain. A smaller factor waits for all that stay.
    pub fn without_laggards(&self, name: &TopicPartition, factor: usize) -> Vec<i32> {
        let mut ids = self.current[name].clone();
        let partition = self.partition(name);
        let lags = |id: &i32| partition.is_some_and(|it| !it.isr_nodes.contains(&(*id).into()));
        while ids.len() > factor
            && let Some(index) = ids.iter().rposition(lags)
        {
            ids.remove(index);
        }
        ids
    }

    /// The running brokers whose replica is in a failed directory.
    pub fn failed_replicas(&self, name: &TopicPartition) -> Vec<BrokerId> {
        let offline = self.partition(name).into_iter().flat_map(|it| &it.offline_replicas);
        let failed = offline
            .filter(|id| self.disks.contains_key(&id.0) && self.current[name].contains(&id.0));
        failed.map(|id| BrokerId(id.0)).collect()
    }

    fn partition(&self, name: &TopicPartition) -> Option<&MetadataResponsePartition> {
        self.topics.get(&*name.topic)?.partitions.get(name.partition as usize)
    }

    pub fn leaderless(&self) -> BTreeSet<TopicPartition> {
        partitions_in(&self.topics)
            .filter(|(_, it)| it.leader_id.0 < 0)
            .map(|(name, _)| name)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

    use super::*;

    #[test]
    fn a_log_is_visible_only_if_its_own_partition_is_listed() {
        let topic = MetadataResponseTopic::default()
            .with_partitions(vec![MetadataResponsePartition::default()]);
        let topics = Topics::from([("orders".to_owned(), topic)]);
        let is_visible = |topic: &str, index| {
            let replica = Replica { broker: 1, partition: TopicPartition::new(topic, index) };
            let mut locations = Locations::default();
            locations.current.insert(replica, "/data".to_owned());
            check_visibility(&topics, &locations, &BTreeSet::from([1])).is_ok()
        };
        assert!(is_visible("orders", 0));
        assert!(!is_visible("orders", 1));
        assert!(!is_visible("payments", 0));
    }
}
