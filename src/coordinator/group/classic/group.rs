//! [`ClassicGroup`], the in-memory state of a classic group. This is soft state: only the result of
//! a rebalance is written to the log ([`ClassicGroup::to_metadata`]). A failover loses the rest, as
//! it does in Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::join::JoinTicket;
use super::subscription::{CONSUMER_PROTOCOL_TYPE, parse_topics};
use super::sync::SyncTicket;
use crate::group::error::GroupClientError;
use crate::group::state::GroupMetadata;
use crate::group::types::{
    ClassicGroupState, GroupId, InstanceId, JoinParams, JoinProtocol, JoinedMember, MemberId,
};
use ottla_base::common::{CompactSort, TopicName, java_bucket, java_hash};
use ottla_protocol::records::group::MemberMetadata;

/// The classic groups of a shard that are loaded into memory.
pub type ClassicGroups = BTreeMap<GroupId, Box<ClassicGroup>>;

/// A member of a classic group, from its first accepted join until it leaves or times out.
#[derive(Debug, Clone)]
pub struct ClassicMember {
    pub id: MemberId,
    pub group_instance_id: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The supported protocols, in order of preference.
    pub protocols: Vec<JoinProtocol>,
    pub assignment: Bytes,
    /// The member's parked JoinGroup, which waits for the next generation.
    pub awaiting_join: Option<JoinTicket>,
    /// The member's parked SyncGroup, which waits for the leader's assignment.
    pub awaiting_sync: Option<SyncTicket>,
    /// Whether the member is in its first rebalance. It cannot heartbeat yet, so it can time out
    /// even while its join is parked.
    pub is_new: bool,
}

/// Tracks `group.initial.rebalance.delay.ms`: the first rebalance of an empty group waits for more
/// members, in rounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InitialRebalanceDelay {
    /// The length of the current round.
    pub delay_ms: i32,
    /// The time available for further rounds.
    pub remaining_ms: i32,
    /// Whether a member joined during the current round, which earns another round.
    pub is_extended: bool,
}

/// A classic group that has members or pending members.
#[derive(Debug, Clone)]
pub struct ClassicGroup {
    pub id: GroupId,
    pub state: ClassicGroupState,
    pub generation_id: i32,
    pub protocol_type: Option<Arc<str>>,
    pub protocol_name: Option<Arc<str>>,
    pub leader: Option<MemberId>,
    pub state_timestamp_ms: Option<i64>,
    pub members: BTreeMap<MemberId, ClassicMember>,
    /// The current member id of each static member.
    pub static_members: BTreeMap<InstanceId, MemberId>,
    /// Member ids issued with MEMBER_ID_REQUIRED whose clients have not rejoined yet.
    pub pending_join: BTreeSet<MemberId>,
    /// Members of this generation that have not sent SyncGroup yet.
    pub pending_sync: BTreeSet<MemberId>,
    /// The union of the members' subscriptions, or `None` if it is unknown.
    pub subscribed_topics: Option<BTreeSet<TopicName>>,
    /// Set only during the first rebalance of an empty group.
    pub initial_delay: Option<InitialRebalanceDelay>,
    /// How many members support each protocol.
    protocol_support: BTreeMap<Arc<str>, usize>,
    awaiting_join_count: usize,
}

impl ClassicGroup {
    /// Restores a group from its record. It is `Stable` if it has members, otherwise `Empty`.
    pub fn from_metadata(id: GroupId, metadata: &GroupMetadata) -> Self {
        let mut group = Self {
            id,
            state: metadata.state(),
            generation_id: metadata.generation_id,
            protocol_type: metadata.protocol_type.clone(),
            protocol_name: metadata.protocol_name.clone(),
            leader: metadata.leader.clone(),
            state_timestamp_ms: metadata.state_timestamp_ms,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_join: BTreeSet::new(),
            pending_sync: BTreeSet::new(),
            subscribed_topics: None,
            initial_delay: None,
            protocol_support: BTreeMap::new(),
            awaiting_join_count: 0,
        };
        let protocol = metadata.protocol_name.clone().unwrap_or_default();
        for member in &metadata.members {
            group.add_member(ClassicMember::from_metadata(member, protocol.clone()));
        }
        group.subscribed_topics = group.compute_subscribed_topics();
        group
    }

    /// Creates an empty group that has no record yet.
    pub fn new(id: GroupId, now_ms: i64) -> Self {
        let state_timestamp_ms = Some(now_ms);
        Self::from_metadata(id, &GroupMetadata { state_timestamp_ms, ..GroupMetadata::default() })
    }

    /// Builds the group's record, from which the next coordinator restores it. Only the member
    /// metadata for the selected protocol is stored.
    pub fn to_metadata(&self) -> GroupMetadata {
        let protocol = self.protocol_name.as_deref().unwrap_or_default();
        let members = self.members.values().map(|member| MemberMetadata {
            member_id: member.id.clone(),
            group_instance_id: member.group_instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(protocol),
            assignment: member.assignment.clone(),
        });
        GroupMetadata {
            protocol_type: self.protocol_type.clone(),
            generation_id: self.generation_id,
            protocol_name: self.protocol_name.clone(),
            leader: self.leader.clone(),
            state_timestamp_ms: self.state_timestamp_ms,
            members: members.collect(),
        }
    }

    /// Whether the group's record describes it completely, so that it can be unloaded.
    pub fn is_idle(&self) -> bool {
        self.state == ClassicGroupState::Empty && self.pending_join.is_empty()
    }

    pub fn transition_to(&mut self, state: ClassicGroupState, now_ms: i64) {
        self.state = state;
        self.state_timestamp_ms = Some(now_ms);
    }

    pub fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    /// Adds a member, including its parked join if it has one. The first member becomes the leader.
    pub fn add_member(&mut self, member: ClassicMember) {
        if let Some(instance) = &member.group_instance_id {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        self.leader.get_or_insert_with(|| member.id.clone());
        self.awaiting_join_count += usize::from(member.awaiting_join.is_some());
        self.update_protocol_support(&member.protocols, 1);
        self.pending_join.remove(&member.id);
        self.members.insert(member.id.clone(), member);
    }

    /// Removes a member or a pending member. If it was the leader, another member takes over.
    pub fn remove_member(&mut self, member_id: &str) -> Option<ClassicMember> {
        let removed = self.members.remove(member_id);
        if let Some(member) = &removed {
            self.update_protocol_support(&member.protocols, -1);
            self.awaiting_join_count -= usize::from(member.awaiting_join.is_some());
            if let Some(instance) = &member.group_instance_id {
                self.static_members.remove(instance);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_join.remove(member_id);
        self.pending_sync.remove(member_id);
        removed
    }

    fn update_protocol_support(&mut self, protocols: &[JoinProtocol], delta: isize) {
        // A member that lists a protocol twice still counts once.
        let mut names = BTreeSet::new();
        for protocol in protocols.iter().filter(|protocol| names.insert(&protocol.name)) {
            let count = self.protocol_support.entry(protocol.name.clone()).or_default();
            *count = count.saturating_add_signed(delta);
            if *count == 0 {
                self.protocol_support.remove(&protocol.name);
            }
        }
    }

    /// Updates a rejoining member from `params` and parks its join under `ticket`. Returns the
    /// ticket of an earlier join that this one supersedes.
    pub fn rejoin(
        &mut self,
        member_id: &str,
        params: JoinParams,
        ticket: JoinTicket,
    ) -> Option<JoinTicket> {
        let mut member = self.members.remove(member_id)?;
        self.update_protocol_support(&member.protocols, -1);
        self.update_protocol_support(&params.protocols, 1);
        member.protocols = params.protocols;
        member.session_timeout_ms = params.session_timeout_ms;
        member.rebalance_timeout_ms = params.rebalance_timeout_ms;
        let superseded = member.awaiting_join.replace(ticket);
        self.awaiting_join_count += usize::from(superseded.is_none());
        self.members.insert(member.id.clone(), member);
        superseded
    }

    /// Takes the ticket of the member's parked join, if it has one.
    pub fn take_join_ticket(&mut self, member_id: &str) -> Option<JoinTicket> {
        let ticket = self.members.get_mut(member_id)?.awaiting_join.take();
        self.awaiting_join_count -= usize::from(ticket.is_some());
        ticket
    }

    pub fn awaiting_join_count(&self) -> usize {
        self.awaiting_join_count
    }

    pub fn have_all_members_joined(&self) -> bool {
        self.awaiting_join_count == self.members.len() && self.pending_join.is_empty()
    }

    /// The longest rebalance timeout among the members, so that none is removed early.
    pub fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).fold(0, i32::max)
    }

    /// Whether a joining member is compatible: it must use the group's protocol type and list at
    /// least one protocol that all members support.
    pub fn supports_protocols(&self, protocol_type: &str, protocols: &[JoinProtocol]) -> bool {
        if self.state == ClassicGroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|protocol| self.is_supported_by_all(&protocol.name))
    }

    fn is_supported_by_all(&self, protocol: &str) -> bool {
        self.protocol_support.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    /// Checks that the sender is a member. The instance id is checked first, so that a replaced
    /// static member learns that it was fenced.
    pub fn validate_member(
        &self,
        member_id: &str,
        group_instance_id: Option<&InstanceId>,
    ) -> Result<(), GroupClientError> {
        if let Some(instance) = group_instance_id {
            let current =
                self.static_members.get(instance).ok_or(GroupClientError::UnknownMember)?;
            if **current != *member_id {
                return Err(GroupClientError::FencedInstance);
            }
        }
        self.members.get(member_id).map(drop).ok_or(GroupClientError::UnknownMember)
    }

    pub fn validate_generation(&self, sent: i32) -> Result<(), GroupClientError> {
        let current = self.generation_id;
        if sent == current {
            Ok(())
        } else {
            Err(GroupClientError::IllegalGeneration { sent, current })
        }
    }

    /// Keeps the leader if it has rejoined, otherwise elects a member that has. Returns `false` if
    /// no member has rejoined.
    pub fn elect_leader(&mut self) -> bool {
        let has_joined = |member: &&ClassicMember| member.awaiting_join.is_some();
        let Some(leader) = self.leader.as_ref().and_then(|id| self.members.get(id)) else {
            return false;
        };
        let Some(elected) = [leader].into_iter().chain(self.members.values()).find(has_joined)
        else {
            return false;
        };
        self.leader = Some(elected.id.clone());
        true
    }

    /// Selects the protocol by vote: each member votes for its first protocol that all members
    /// support. Ties are broken by the iteration order of Java's `HashMap`, to match Kafka.
    pub fn select_protocol(&self) -> Option<Arc<str>> {
        let mut votes: Vec<(Arc<str>, usize)> = Vec::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|protocol| &protocol.name);
            let Some(vote) = names.find(|name| self.is_supported_by_all(name)) else { continue };
            match votes.iter_mut().find(|(name, _)| name == vote) {
                Some((_, count)) => *count += 1,
                None => votes.push((vote.clone(), 1)),
            }
        }
        votes.compact_sort_by_key(|(name, count)| {
            (std::cmp::Reverse(*count), java_bucket(java_hash(name), 16))
        });
        votes.into_iter().next().map(|(name, _)| name)
    }

    /// Increments the generation and moves to `CompletingRebalance`, or to `Empty` without members.
    pub fn start_next_generation(&mut self, now_ms: i64) {
        self.generation_id += 1;
        let is_empty = self.members.is_empty();
        self.protocol_name = if is_empty { None } else { self.select_protocol() };
        self.subscribed_topics = self.compute_subscribed_topics();
        let state = if is_empty {
            ClassicGroupState::Empty
        } else {
            ClassicGroupState::CompletingRebalance
        };
        self.transition_to(state, now_ms);
        self.initial_delay = None;
        self.pending_sync.clear();
    }

    /// Returns `None` if the protocol type is not `consumer` or a member's metadata is malformed.
    pub fn compute_subscribed_topics(&self) -> Option<BTreeSet<TopicName>> {
        if !self.has_consumer_protocol_type() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol_name.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(parse_topics(&member.metadata(protocol))?);
        }
        Some(topics)
    }

    /// Whether the protocol type is `consumer`, as opposed to `connect`, for example.
    pub fn has_consumer_protocol_type(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Whether the group uses the offsets of `topic`. If the subscriptions are unknown, a group of
    /// consumers is assumed to use every topic and any other group none.
    pub fn is_subscribed(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.has_consumer_protocol_type(),
        }
    }

    /// The member list for the leader's JoinGroup response.
    pub fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol_name.as_deref().unwrap_or_default();
        let members = self.members.values().map(|member| JoinedMember {
            member_id: member.id.clone(),
            group_instance_id: member.group_instance_id.clone(),
            metadata: member.metadata(protocol),
        });
        members.collect()
    }
}

impl ClassicMember {
    /// Restores a member from the group's record, which stores only the selected protocol.
    fn from_metadata(stored: &MemberMetadata, protocol: Arc<str>) -> Self {
        Self {
            id: stored.member_id.clone(),
            group_instance_id: stored.group_instance_id.clone(),
            client_id: stored.client_id.clone(),
            client_host: stored.client_host.clone(),
            rebalance_timeout_ms: stored.rebalance_timeout,
            session_timeout_ms: stored.session_timeout,
            protocols: vec![JoinProtocol { name: protocol, metadata: stored.subscription.clone() }],
            assignment: stored.assignment.clone(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
        }
    }

    /// The member's metadata for `protocol`; empty if the member does not support it.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let entry = self.protocols.iter().find(|p| *p.name == *protocol);
        entry.map(|p| p.metadata.clone()).unwrap_or_default()
    }

    /// A member with a parked join or sync does not have to heartbeat, unless it is new.
    pub fn is_exempt_from_heartbeats(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }
}
