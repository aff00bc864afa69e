//! Groups of all kinds in one shape, for the console and the metrics of lag. It reads the newest
//! state, without waiting for its commit.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::classic::{CONSUMER_PROTOCOL_TYPE, ClassicGroup, parse_topics};
use super::coordinator::GroupCoordinator;
use super::events::truncate_for_log;
use super::history::Rebalance;
use super::membership::OwnedPartitions;
use super::share::Share;
use super::state::{GroupMachine, StoredGroup};
use super::streams::{Streams, TaskRole};
use super::types::{CLASSIC_TYPE, ClassicGroupState, GroupId};
use ottla_base::common::{IntoBTree, Offset, TopicName};
use ottla_base::machine::{NotReadyError, SubmitError};
use ottla_config::GroupType;
use ottla_metadata::Image;
use ottla_protocol::records::consumer_protocol::ConsumerProtocolAssignment;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct GroupOverview {
    pub id: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    /// The protocol type of a classic group whose members are no consumers, such as `connect`.
    pub foreign_protocol: Option<String>,
    pub state: String,
    pub members: Vec<MemberOverview>,
    /// What it subscribes to or has offsets for, in order. An unknown topic has no partitions.
    pub topics: Vec<(String, Vec<GroupPartition>)>,
    /// The newest is the first.
    pub rebalances: Vec<Rebalance>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct MemberOverview {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// Its rebalance timeout, which consumers take from `max.poll.interval.ms`. Share groups have 0.
    pub poll_interval_ms: i32,
    pub topics: Vec<String>,
    pub regex: String,
    pub assignment: Vec<(String, Vec<i32>)>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct GroupPartition {
    pub index: i32,
    /// The caller adds that of a share group, which the share coordinator has.
    pub offset: Option<Offset>,
    /// How many later offsets a share group has finished.
    pub finished_count: i32,
    pub commit_ms: Option<i64>,
    /// The position in the group's members of one that has this partition.
    pub owner: Option<usize>,
}

impl GroupOverview {
    pub fn is_share(&self) -> bool {
        self.kind == GroupType::Share.name()
    }
}

impl GroupCoordinator {
    /// Passes the group `only`, or each group here, to `take` until that returns false. Returns false
    /// if a shard cannot tell its groups.
    pub fn visit_overviews(
        &self,
        only: Option<&str>,
        mut take: impl FnMut(GroupOverview) -> bool,
    ) -> bool {
        let shards = match only.map(|id| self.shard_for_group(id)) {
            Some(Ok(shard)) => vec![shard],
            Some(Err(_)) => return false,
            None => self.shards().values().cloned().collect(),
        };
        let (image, mut history, mut is_complete) = (self.image(), self.history().by_group(), true);
        for shard in shards {
            // The copy is cheap, and heartbeats do not wait while it is read.
            let copy = shard.peek(|machine, _| machine.clone());
            let Ok(machine) = copy else {
                let is_follower =
                    matches!(copy, Err(SubmitError::NotReady(NotReadyError::NotLeader)));
                is_complete &= is_follower && only.is_none();
                continue;
            };
            let groups = machine.groups_from(only.unwrap_or_default().into());
            for (id, stored) in groups.take_while(|it| only.is_none_or(|id| **it.0 == *id)) {
                let mut group = match stored {
                    StoredGroup::Classic(_) => {
                        let loaded = shard.peek(|_, soft| {
                            classic_group(soft.classic_groups.get(id).map(|it| &**it))
                        });
                        loaded.unwrap_or_else(|_| classic_group(None))
                    }
                    StoredGroup::Modern(group) => GroupOverview {
                        kind: group.group_type().name().to_owned(),
                        state: group.state().to_owned(),
                        members: Vec::from_iter(
                            group
                                .sessions(0)
                                .iter()
                                .filter_map(|it| stored_member(&machine, &image, id, it.0)),
                        ),
                        ..Default::default()
                    },
                };
                group.id = id.to_string();
                group.topics = list_partitions(&machine, &image, id, &group.members);
                group.rebalances = history.remove(id).unwrap_or_default();
                if !take(group) {
                    return is_complete;
                }
            }
        }
        is_complete
    }
}

fn short(text: &str) -> String {
    truncate_for_log(text).to_owned()
}

fn names<'a>(topics: impl IntoIterator<Item = &'a TopicName>) -> Vec<String> {
    topics.into_iter().map(|name| short(name)).collect()
}

impl MemberOverview {
    fn new(id: &str, client_id: &str, host: &str) -> Self {
        let host = short(host.trim_start_matches('/'));
        Self { id: short(id), client_id: short(client_id), host, ..Default::default() }
    }
}

fn classic_group(loaded: Option<&ClassicGroup>) -> GroupOverview {
    let protocol = loaded.and_then(|group| group.protocol_type.as_deref());
    let foreign_protocol = protocol.filter(|it| *it != CONSUMER_PROTOCOL_TYPE).map(short);
    let members =
        Vec::from_iter(loaded.iter().flat_map(|group| group.members.values()).map(|it| {
            let mut member = MemberOverview::new(&it.id, &it.client_id, &it.client_host);
            member.instance_id = it.group_instance_id.as_deref().map(short);
            if foreign_protocol.is_none() {
                let topics = it.protocols.first().and_then(|first| parse_topics(&first.metadata));
                member.topics = names(topics.iter().flatten());
                member.assignment = parse_assignment(&it.assignment);
                member.poll_interval_ms = it.rebalance_timeout_ms;
            }
            member
        }));
    let state = loaded.map_or(ClassicGroupState::Empty, |group| group.state).name().to_owned();
    GroupOverview {
        kind: CLASSIC_TYPE.to_owned(),
        foreign_protocol,
        state,
        members,
        ..Default::default()
    }
}

fn parse_assignment(bytes: &[u8]) -> Vec<(String, Vec<i32>)> {
    let topics =
        ConsumerProtocolAssignment::parse(bytes).into_iter().flat_map(|it| it.assigned_partitions);
    topics
        .filter(|it| !it.partitions.is_empty())
        .map(|it| (short(&it.topic), it.partitions))
        .collect()
}

/// A member as the group's records have it.
pub(super) fn stored_member(
    machine: &GroupMachine,
    image: &Image,
    group_id: &str,
    id: &str,
) -> Option<MemberOverview> {
    let by_name = |owned: &OwnedPartitions| {
        Vec::from_iter(owned.iter().filter_map(|(topic_id, indexes)| {
            Some((
                image.topics().by_id(*topic_id)?.name.to_string(),
                indexes.keys().copied().collect(),
            ))
        }))
    };
    Some(if let Some(group) = machine.consumer_group(group_id) {
        let (metadata, current) = group.members.get(id).map(|it| (&it.metadata, &it.current))?;
        let matches =
            group.details.regexes.get(&metadata.regex).into_iter().flat_map(|it| &it.topics);
        MemberOverview {
            instance_id: metadata.instance_id.as_deref().map(short),
            poll_interval_ms: metadata.rebalance_timeout_ms,
            topics: names(metadata.topics.iter().chain(matches)),
            regex: short(&metadata.regex),
            assignment: by_name(&current.assigned),
            ..MemberOverview::new(id, &metadata.client_id, &metadata.client_host)
        }
    } else if let Some(group) = machine.group::<Share>(group_id) {
        let (metadata, current) = group.members.get(id).map(|it| (&it.metadata, &it.current))?;
        MemberOverview {
            topics: names(metadata.topics.iter()),
            assignment: by_name(&current.assigned),
            ..MemberOverview::new(id, &metadata.client_id, &metadata.client_host)
        }
    } else if let Some(group) = machine.group::<Streams>(group_id) {
        let (metadata, current) = group.members.get(id).map(|it| (&it.metadata, &it.current))?;
        let readers = &group.details.topology.as_ref()?.readers;
        MemberOverview {
            instance_id: metadata.instance_id.as_deref().map(short),
            poll_interval_ms: metadata.rebalance_timeout_ms,
            topics: names(readers.keys()),
            assignment: Vec::from_iter(readers.iter().filter_map(|(topic, subtopology)| {
                let tasks = current.assigned.get(&TaskRole::Active.key(subtopology))?;
                let count = image.topic(topic)?.partition_count();
                Some((short(topic), tasks.range(..count).map(|it| *it.0).collect()))
            })),
            ..MemberOverview::new(id, &metadata.client_id, &metadata.client_host)
        }
    } else {
        let group = machine
            .classic_metadata(group_id)
            .filter(|it| it.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE))?;
        let member = group.members.iter().find(|it| *it.member_id == *id)?;
        MemberOverview {
            poll_interval_ms: member.rebalance_timeout,
            assignment: parse_assignment(&member.assignment),
            ..MemberOverview::new(id, &member.client_id, &member.client_host)
        }
    })
}

fn list_partitions(
    machine: &GroupMachine,
    image: &Image,
    id: &GroupId,
    members: &[MemberOverview],
) -> Vec<(String, Vec<GroupPartition>)> {
    let mut topics = BTreeMap::<&str, BTreeMap<i32, GroupPartition>>::new();
    let shared =
        machine.group::<Share>(id).into_iter().flat_map(|group| group.state_topics().iter());
    let shared = shared
        .filter(|it| !it.1.is_deleting())
        .filter_map(|it| Some(&*image.topics().by_id(*it.0)?.name));
    for name in members.iter().flat_map(|it| &it.topics).map(String::as_str).chain(shared) {
        topics.entry(name).or_insert_with(|| {
            let count = image.topic(name).map_or(0, |topic| topic.partition_count());
            (0..count).map(|index| (index, GroupPartition::default())).into_btree_map()
        });
    }
    for (key, commit) in machine.group_offsets(id).filter(|it| it.1.offset >= 0) {
        if image.topic(&key.topic).is_some_and(|topic| commit.matches_topic_id(topic.id)) {
            let partition = topics.entry(&key.topic).or_default().entry(key.partition).or_default();
            partition.offset = Some(commit.offset);
            partition.commit_ms = Some(commit.commit_timestamp_ms);
        }
    }
    for (owner, member) in members.iter().enumerate() {
        for (name, indexes) in &member.assignment {
            let Some(partitions) = topics.get_mut(name.as_str()) else { continue };
            for index in indexes {
                partitions.entry(*index).and_modify(|it| it.owner = Some(owner));
            }
        }
    }
    Vec::from_iter(topics.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, it)| GroupPartition { index, ..it });
        (name.to_owned(), partitions.collect())
    }))
}
