//! One machine on virtual time: every decision is written through the log's format and replayed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use bytes::Bytes;

use super::super::consumer::ConsumerGroupError;
use super::super::*;
use crate::config::BrokerConfig;
use crate::env::Instant;
use crate::machine::testing::assert_round_trip;
use crate::machine::{
    AppendMode, Context, Decision, EntryKind, Machine, Position, ReplayEntry, Ticket,
};
use crate::metadata::Image;

pub const START_MS: i64 = 1_700_000_000_000;

/// Asks, and remembers what was answered and written.
pub struct GroupFixture {
    pub config: GroupConfig,
    pub image: Arc<Image>,
    pub machine: GroupMachine,
    pub soft: GroupSoftState,
    pub log: Vec<GroupRecord>,
    pub effects: Vec<GroupEffect>,
    pub batch_bytes_max: usize,
    responses: BTreeMap<Ticket, GroupAnswer>,
    now: Duration,
    last_ticket: u64,
}

impl GroupFixture {
    pub fn new() -> Self {
        Self::with_config(default_config())
    }

    pub fn with_config(config: GroupConfig) -> Self {
        let mut bench = Self {
            config,
            image: Arc::default(),
            machine: GroupMachine::default(),
            soft: GroupSoftState::default(),
            log: Vec::new(),
            effects: Vec::new(),
            batch_bytes_max: 1 << 20,
            responses: BTreeMap::new(),
            now: Duration::ZERO,
            last_ticket: 0,
        };
        bench.fail_over();
        bench
    }

    pub fn now_ms(&self) -> i64 {
        START_MS + self.now.as_millis() as i64
    }

    fn decide(
        &mut self,
        decide: impl FnOnce(
            &GroupMachine,
            &mut GroupSoftState,
            &Context<'_, GroupWorld>,
        ) -> Decision<GroupMachine>,
    ) -> Ticket {
        let world = GroupWorld::new(Arc::new(ArcSwap::from_pointee(self.config.clone())));
        world.image.store(self.image.clone());
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        let cx = Context {
            now_ms: self.now_ms(),
            now: Instant(self.now),
            epoch: 1,
            position: Position(self.log.len() as i64),
            ticket,
            seed: self.last_ticket,
            batch_bytes_max: self.batch_bytes_max,
            inputs: &world,
        };
        let decision = decide(&self.machine, &mut self.soft, &cx);
        assert!(decision.records.len() <= Decision::<GroupMachine>::RECORDS_MAX);
        let mut bytes = 61;
        let kind = decision.mode.entry_kind();
        for record in decision.records {
            bytes += assert_round_trip(&record, record.size_bytes_max());
            self.replay(kind, Some(record));
        }
        if let AppendMode::Marker(_) = decision.mode {
            self.replay(kind, None);
        }
        assert!(bytes <= self.batch_bytes_max, "{bytes} bytes in a batch");
        for (ticket, answer) in decision.responses {
            let before = self.responses.insert(ticket, answer);
            assert!(before.is_none(), "{ticket:?} is answered twice: {before:?}");
        }
        self.effects.extend(decision.effects);
        ticket
    }

    /// One entry of the log, as a coordinator meets it that loads or appends.
    pub fn replay(&mut self, kind: EntryKind, record: Option<GroupRecord>) {
        let at = Position(self.log.len() as i64);
        self.machine.replay(ReplayEntry { kind, record: record.as_ref() }, at);
        self.log.extend(record);
    }

    pub fn submit(&mut self, request: GroupRequest) -> Ticket {
        self.decide(|groups, soft, cx| groups.decide(soft, request, cx))
    }

    /// What was answered by now, once.
    pub fn take_response(&mut self, ticket: Ticket) -> Option<GroupAnswer> {
        self.responses.remove(&ticket)
    }

    pub fn call(&mut self, request: GroupRequest) -> GroupAnswer {
        let ticket = self.submit(request);
        self.take_response(ticket).expect("an answer at once")
    }

    /// Time passes; deadlines are met in their order.
    pub fn advance_ms(&mut self, ms: u64) {
        let until = self.now + Duration::from_millis(ms);
        while let Some(due) = self.machine.next_deadline(&self.soft).filter(|due| due.0 <= until) {
            self.now = self.now.max(due.0);
            let mut passed = Vec::new();
            self.decide(|groups, soft, cx| {
                passed = groups.expired_timers(soft, cx);
                Decision::default()
            });
            for request in passed {
                self.submit(request);
            }
        }
        self.now = until;
    }

    /// Another coordinator takes over, with what is in the log.
    pub fn fail_over(&mut self) {
        let mut soft = GroupSoftState::default();
        self.decide(|groups, _, cx| {
            let (elected, decision) = groups.on_elected(cx);
            soft = elected;
            decision
        });
        self.soft = soft;
    }

    pub fn join(&mut self, ask: JoinParams) -> Ticket {
        self.submit(GroupRequest::Join(ask))
    }

    pub fn expect_joined(&mut self, ticket: Ticket) -> JoinResult {
        match self.take_response(ticket) {
            Some(GroupAnswer::Join(Ok(joined))) => joined,
            other => panic!("not joined: {other:?}"),
        }
    }

    pub fn expect_join_error(&mut self, ticket: Ticket) -> JoinGroupError {
        match self.take_response(ticket) {
            Some(GroupAnswer::Join(Err(refused))) => refused,
            other => panic!("not refused: {other:?}"),
        }
    }

    /// A member of version 4 and later: gets its id, then waits with it.
    pub fn join_with_id(&mut self, ask: JoinParams) -> (MemberId, Ticket) {
        let ticket = self.join(ask.clone());
        let refused = self.expect_join_error(ticket);
        assert_eq!(refused.error, RetriableGroupError::MemberIdRequired.into());
        let member_id = refused.member_id;
        let ticket = self.join(JoinParams { member_id: member_id.clone(), ..ask });
        (member_id, ticket)
    }

    pub fn sync(
        &mut self,
        joined: &JoinResult,
        assignments: &[(&MemberId, &'static [u8])],
    ) -> Ticket {
        let own = |(id, bytes): &(&MemberId, &'static [u8])| {
            (MemberId::clone(id), Bytes::from_static(bytes))
        };
        self.submit(GroupRequest::Sync(SyncParams {
            assignments: assignments.iter().map(own).collect(),
            ..sync_as(&joined.member_id, joined.generation_id)
        }))
    }

    pub fn expect_synced(&mut self, ticket: Ticket) -> Bytes {
        match self.take_response(ticket) {
            Some(GroupAnswer::Sync(Ok(synced))) => synced.assignment,
            other => panic!("not synced: {other:?}"),
        }
    }

    /// `members` dynamic members of group `g`, stable; the leader first.
    pub fn create_stable_group(&mut self, members: usize) -> Vec<JoinResult> {
        let tickets: Vec<Ticket> = (0..members).map(|_| self.join_with_id(join_as("")).1).collect();
        self.advance_ms(10_000);
        let mut joined: Vec<JoinResult> =
            tickets.into_iter().map(|t| self.expect_joined(t)).collect();
        joined.sort_by_key(|member| member.member_id != member.leader);
        let synced: Vec<Ticket> = joined.iter().map(|member| self.sync(member, &[])).collect();
        synced.into_iter().for_each(|ticket| drop(self.expect_synced(ticket)));
        joined
    }

    pub fn heartbeat(&mut self, member_id: &str, generation_id: i32) -> String {
        let ask = HeartbeatParams {
            group_id: "g".into(),
            generation_id,
            member_id: member_id.into(),
            group_instance_id: None,
        };
        summarize(&self.call(GroupRequest::Heartbeat(ask)))
    }

    pub fn describe(&mut self, group_id: &str) -> Result<ClassicGroupDescription, GroupError> {
        match self.call(GroupRequest::Describe(group_id.into())) {
            GroupAnswer::Describe(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    pub fn state(&mut self) -> &'static str {
        self.describe("g").map_or(ClassicGroupState::DEAD, |group| group.state.name())
    }

    pub fn commit(&mut self, ask: OffsetCommitParams) -> String {
        summarize(&self.call(GroupRequest::Commit(ask)))
    }

    /// Committed offsets of `g`, as `topic-partition=offset`.
    pub fn offsets(&self) -> Vec<String> {
        let all = self.machine.fetch_offsets(&"g".into(), None, false);
        let one = |topic: &FetchedTopicOffsets| {
            let name = topic.name.clone();
            let all = topic.partitions.iter();
            all.map(|p| format!("{name}-{}={}", p.partition, p.offset)).collect::<Vec<_>>()
        };
        all.iter().flat_map(one).collect()
    }

    /// The last record written for `g`'s members.
    pub fn last_group_record(&self) -> &GroupMetadata {
        let last = self.log.iter().rev().find_map(|record| match record {
            GroupRecord::Group { value: Some(metadata), .. } => Some(&**metadata),
            _ => None,
        });
        last.expect("a group record")
    }
}

/// Kafka's defaults.
pub fn default_config() -> GroupConfig {
    BrokerConfig::default().group
}

/// A dynamic consumer of topic `t`, as JoinGroup 9 sends it.
pub fn join_as(member_id: &str) -> JoinParams {
    JoinParams {
        group_id: "g".into(),
        member_id: member_id.into(),
        group_instance_id: None,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![protocol("range")],
        requires_member_id: true,
        can_skip_assignment: true,
        reason: None,
    }
}

/// A static consumer.
pub fn static_join_as(member_id: &str, instance: &str) -> JoinParams {
    JoinParams { group_instance_id: Some(instance.into()), ..join_as(member_id) }
}

pub fn sync_as(member_id: &str, generation_id: i32) -> SyncParams {
    SyncParams {
        group_id: "g".into(),
        generation_id,
        member_id: member_id.into(),
        group_instance_id: None,
        protocol_type: None,
        protocol_name: None,
        assignments: Vec::new(),
    }
}

/// Subscribed to topic `t`.
pub fn protocol(name: &str) -> JoinProtocol {
    let metadata = b"\0\x01\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\0";
    JoinProtocol { name: name.into(), metadata: Bytes::from_static(metadata) }
}

/// Commits `offset` for `t-0`.
pub fn commit_as(member_id: &str, generation_id: i32, offset: i64) -> OffsetCommitParams {
    let partition = OffsetCommitPartition {
        partition: 0,
        offset,
        leader_epoch: -1,
        metadata: Some("m".into()),
    };
    OffsetCommitParams {
        group_id: "g".into(),
        generation_id,
        member_id: member_id.into(),
        group_instance_id: None,
        retention_ms: None,
        supports_group_not_found: true,
        by_topic_id: false,
        transaction: None,
        topics: vec![OffsetCommitTopic {
            id: crate::common::TopicId::NONE,
            name: "t".into(),
            partitions: vec![partition],
        }],
    }
}

pub fn leaving_member(member_id: &str, instance: Option<&str>) -> LeavingMember {
    LeavingMember {
        member_id: member_id.into(),
        group_instance_id: instance.map(Into::into),
        reason: None,
    }
}

pub fn leave_request(members: Vec<LeavingMember>) -> GroupRequest {
    GroupRequest::Leave(LeaveParams { group_id: "g".into(), members })
}

/// An answer in a word.
pub fn summarize(answer: &GroupAnswer) -> String {
    let all = |outcomes: &[OffsetTopicResult]| {
        let each = outcomes.iter().flat_map(|topic| &topic.partitions);
        each.map(|(_, outcome)| result_label(outcome)).collect::<Vec<_>>().join(" ")
    };
    match answer {
        GroupAnswer::Join(outcome) => {
            result_label(&outcome.as_ref().map(|_| ()).map_err(|refused| refused.error.clone()))
        }
        GroupAnswer::Sync(outcome) => {
            result_label(&outcome.as_ref().map(|_| ()).map_err(Clone::clone))
        }
        GroupAnswer::Heartbeat(outcome) => result_label(outcome),
        GroupAnswer::Leave(left) => {
            left.iter().map(|member| result_label(&member.result)).collect::<Vec<_>>().join(" ")
        }
        GroupAnswer::Commit(outcome) | GroupAnswer::DeleteOffsets(outcome) => match outcome {
            Ok(outcomes) => all(outcomes),
            Err(error) => result_label(&Err(error.clone())),
        },
        GroupAnswer::Delete(outcome) => {
            result_label(&outcome.as_ref().map(|_| ()).map_err(Clone::clone))
        }
        GroupAnswer::ConsumerHeartbeat(outcome) => {
            result_label(&outcome.as_ref().map(|_| ()).map_err(Clone::clone))
        }
        GroupAnswer::EndTransaction => "ok".to_owned(),
        GroupAnswer::Describe(_)
        | GroupAnswer::DescribeConsumer(_)
        | GroupAnswer::List(_)
        | GroupAnswer::TopicsDeleted(_) => format!("{answer:?}"),
    }
}

fn result_label(outcome: &Result<(), GroupError>) -> String {
    let word = match outcome {
        Ok(()) => "ok",
        Err(GroupError::TooLarge { .. }) => "too large",
        Err(GroupError::Producer(_)) => "producer",
        Err(GroupError::Transaction(_)) => "transaction",
        Err(GroupError::Retriable(not_now)) => match not_now {
            RetriableGroupError::MemberIdRequired => "id required",
            RetriableGroupError::RebalanceInProgress => "rebalance",
            RetriableGroupError::UnstableOffset => "unstable",
            RetriableGroupError::Loading => "loading",
            RetriableGroupError::NotCoordinator => "not coordinator",
            RetriableGroupError::NotAvailable => "not available",
        },
        Err(GroupError::Consumer(fault)) => match fault {
            ConsumerGroupError::GroupNotFound(_) => "no group",
            ConsumerGroupError::UnknownMember { .. } | ConsumerGroupError::UnknownInstance(_) => {
                "unknown member"
            }
            ConsumerGroupError::Fenced { .. } | ConsumerGroupError::UnknownState => "fenced epoch",
            ConsumerGroupError::InstanceFenced { .. } => "fenced",
            ConsumerGroupError::InstanceUnreleased { .. } => "unreleased",
            ConsumerGroupError::StaleEpoch(_) => "stale epoch",
            ConsumerGroupError::CommitVersionTooOld => "too old",
            ConsumerGroupError::GroupFull(_) => "full",
            ConsumerGroupError::InvalidRegex { .. } => "regex",
            ConsumerGroupError::InvalidRequest(_)
            | ConsumerGroupError::UnsupportedAssignor { .. }
            | ConsumerGroupError::Assignor(_) => "invalid",
        },
        Err(GroupError::Client(fault)) => match fault {
            GroupClientError::NotClassic(_) => "not classic",
            GroupClientError::UnknownMember => "unknown member",
            GroupClientError::IllegalGeneration { .. } => "generation",
            GroupClientError::FencedInstance => "fenced",
            GroupClientError::InconsistentProtocol => "protocol",
            GroupClientError::GroupFull { .. } => "full",
            GroupClientError::GroupNotFound(_) => "no group",
            GroupClientError::GroupNotEmpty => "not empty",
            GroupClientError::SubscribedToTopic => "subscribed",
            GroupClientError::MetadataTooLarge => "metadata",
            GroupClientError::UnknownTopicOrPartition => "no topic",
            GroupClientError::UnknownTopicId(_) => "no topic id",
            GroupClientError::InvalidGroupId => "group id",
            GroupClientError::InvalidSessionTimeout { .. } => "session timeout",
            GroupClientError::PendingMemberWithInstance => "pending with instance",
            GroupClientError::NameTooLong => "name",
        },
    };
    word.to_owned()
}
