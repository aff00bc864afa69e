//! A fixture that drives one [`GroupMachine`] directly on virtual time, and request builders. Every
//! record makes a round trip through the log format and is then replayed.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use bytes::Bytes;

use super::*;
use crate::group::decider::GroupResponse;
use ottla_base::env::{Headroom, Instant};
use ottla_base::machine::testing::{Mailbox, assert_round_trip};
use ottla_base::machine::{
    AppendMode, Context, Decision, EntryKind, Machine, Position, ReplayEntry, RequestHandler,
    Ticket,
};
use ottla_config::BrokerConfig;
use ottla_metadata::Image;

pub const START_MS: i64 = 1_700_000_000_000;

/// Stands in for the runtime: submits requests and collects responses, records and effects.
pub struct GroupFixture {
    pub config: GroupKeys,
    pub image: Arc<Image>,
    pub machine: GroupMachine,
    pub soft: GroupSoftState,
    pub log: Vec<GroupRecord>,
    pub effects: Vec<GroupEffect>,
    pub batch_bytes_max: usize,
    /// How long all topics keep their records, if nobody has set the offsets' retention.
    pub record_retention_ms: Option<i64>,
    pub headroom: Headroom,
    kafka: KafkaReplay,
    responses: Mailbox,
    now: Duration,
    decision_count: u64,
}

impl GroupFixture {
    pub fn new() -> Self {
        Self::with_config(default_config())
    }

    pub fn with_config(config: GroupKeys) -> Self {
        let mut fixture = Self {
            config,
            image: Arc::default(),
            machine: GroupMachine::default(),
            soft: GroupSoftState::default(),
            log: Vec::new(),
            effects: Vec::new(),
            batch_bytes_max: 1 << 20,
            record_retention_ms: None,
            headroom: Headroom::default(),
            kafka: KafkaReplay::default(),
            responses: Mailbox::default(),
            now: Duration::ZERO,
            decision_count: 0,
        };
        fixture.fail_over();
        fixture
    }

    pub fn now_ms(&self) -> i64 {
        START_MS + self.now.as_millis() as i64
    }

    fn decide(
        &mut self,
        decide: impl FnOnce(
            &GroupMachine,
            &mut GroupSoftState,
            &Context<'_, GroupInputs>,
        ) -> Decision<GroupMachine>,
    ) {
        let inputs = GroupInputs::new(
            Arc::new(ArcSwap::from_pointee(self.config.clone())),
            self.headroom.clone(),
        );
        let retention_ms = self.record_retention_ms;
        inputs.record_retention.get_or_init(|| Box::new(move |_| retention_ms));
        inputs.image.store(self.image.clone());
        self.decision_count += 1;
        let cx = Context {
            now_ms: self.now_ms(),
            now: Instant(self.now),
            epoch: 1,
            position: Position(self.log.len() as i64),
            seed: self.decision_count,
            batch_bytes_max: self.batch_bytes_max,
            inputs: &inputs,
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
        self.responses.deliver(decision.responses);
        self.effects.extend(decision.effects);
    }

    /// Replays one log entry, as the runtime does while loading and after an append.
    pub fn replay(&mut self, kind: EntryKind, record: Option<GroupRecord>) {
        let position = Position(self.log.len() as i64);
        self.machine.replay(ReplayEntry { kind, record: record.as_ref() }, position);
        if let Some(record) = &record {
            assert_kafka_accepts(&mut self.kafka, &ottla_base::machine::Record::encode(record));
        }
        self.log.extend(record);
    }

    pub fn submit<R>(&mut self, request: R) -> Ticket<GroupResponse<R>>
    where
        GroupMachine: RequestHandler<R>,
    {
        let ticket = self.responses.new_ticket();
        self.decide(|machine, soft, cx| machine.decide(request, soft, ticket, cx));
        ticket
    }

    /// Takes the response to a request, or returns `None` while the request is parked.
    pub fn take_response<R: Send + 'static>(&mut self, ticket: Ticket<R>) -> Option<R> {
        self.responses.take(ticket)
    }

    /// Submits a request that must not be parked, and returns its response.
    pub fn call<R>(&mut self, request: R) -> GroupResponse<R>
    where
        GroupMachine: RequestHandler<R>,
    {
        let ticket = self.submit(request);
        self.take_response(ticket).expect("the request is not parked")
    }

    /// Advances the clock, firing timers in deadline order.
    pub fn advance_ms(&mut self, ms: u64) {
        let until = self.now + Duration::from_millis(ms);
        while let Some(due) = self.machine.next_deadline(&self.soft).filter(|due| due.0 <= until) {
            self.now = self.now.max(due.0);
            let mut expired = Vec::new();
            self.decide(|machine, soft, cx| {
                expired = machine.expired_timers(soft, cx);
                Decision::default()
            });
            for timer in expired {
                self.decide(|machine, soft, cx| machine.on_timer(soft, timer, cx));
            }
        }
        self.now = until;
    }

    /// Simulates a failover by rebuilding the soft state from the replicated state.
    pub fn fail_over(&mut self) {
        let mut soft = GroupSoftState::default();
        self.decide(|machine, _, cx| {
            let (elected, decision) = machine.on_elected(cx);
            soft = elected;
            decision
        });
        self.soft = soft;
    }

    pub fn join(&mut self, params: JoinParams) -> JoinTicket {
        self.submit(params)
    }

    pub fn expect_joined(&mut self, ticket: JoinTicket) -> JoinResult {
        match self.take_response(ticket) {
            Some(Ok(joined)) => joined,
            other => panic!("expected a successful join, got {other:?}"),
        }
    }

    pub fn expect_join_error(&mut self, ticket: JoinTicket) -> JoinGroupError {
        match self.take_response(ticket) {
            Some(Err(rejection)) => rejection,
            other => panic!("expected a rejected join, got {other:?}"),
        }
    }

    /// Joins like a client of v4 or later: obtains a member id, then joins with it.
    pub fn join_with_id(&mut self, params: JoinParams) -> (MemberId, JoinTicket) {
        let ticket = self.join(params.clone());
        let rejection = self.expect_join_error(ticket);
        assert_eq!(rejection.error, RetriableGroupError::MemberIdRequired.into());
        let member_id = rejection.member_id;
        let ticket = self.join(JoinParams { member_id: member_id.clone(), ..params });
        (member_id, ticket)
    }

    pub fn sync(
        &mut self,
        joined: &JoinResult,
        assignments: &[(&MemberId, &'static [u8])],
    ) -> SyncTicket {
        let to_owned = |(id, bytes): &(&MemberId, &'static [u8])| {
            (MemberId::clone(id), Bytes::from_static(bytes))
        };
        self.submit(SyncParams {
            assignments: assignments.iter().map(to_owned).collect(),
            ..sync_as(&joined.member_id, joined.generation_id)
        })
    }

    pub fn expect_synced(&mut self, ticket: SyncTicket) -> Bytes {
        match self.take_response(ticket) {
            Some(Ok(synced)) => synced.assignment,
            other => panic!("expected a successful sync, got {other:?}"),
        }
    }

    /// Brings group `g` to `Stable` with `members` dynamic members. The leader is returned first.
    pub fn create_stable_group(&mut self, members: usize) -> Vec<JoinResult> {
        let tickets: Vec<JoinTicket> =
            (0..members).map(|_| self.join_with_id(join_as("")).1).collect();
        self.advance_ms(10_000);
        let mut joined: Vec<JoinResult> =
            tickets.into_iter().map(|t| self.expect_joined(t)).collect();
        joined.sort_by_key(|member| member.member_id != member.leader);
        let synced: Vec<SyncTicket> = joined.iter().map(|member| self.sync(member, &[])).collect();
        synced.into_iter().for_each(|ticket| drop(self.expect_synced(ticket)));
        joined
    }

    pub fn heartbeat(&mut self, member_id: &str, generation_id: i32) -> String {
        self.call(heartbeat_as(member_id, generation_id)).summary()
    }

    pub fn describe(&mut self, group_id: &str) -> Result<ClassicGroupDescription, GroupError> {
        self.call(DescribeClassicGroup { group_id: group_id.into() })
    }

    pub fn state(&mut self) -> &'static str {
        self.describe("g").map_or(ClassicGroupState::DEAD, |group| group.state.name())
    }

    pub fn commit(&mut self, params: OffsetCommitParams) -> String {
        self.call(params).summary()
    }

    /// The committed offsets of group `g`, formatted as `topic-partition=offset`.
    pub fn offsets(&self) -> Vec<String> {
        let all = self.machine.fetch_offsets(&"g".into(), None, false);
        let format_topic = |topic: &FetchedTopicOffsets| {
            let name = topic.name.clone();
            let all = topic.partitions.iter();
            all.map(|p| format!("{name}-{}={}", p.partition, p.offset)).collect::<Vec<_>>()
        };
        all.iter().flat_map(format_topic).collect()
    }

    /// The most recently written record of a classic group.
    pub fn last_group_record(&self) -> &GroupMetadata {
        let last = self.log.iter().rev().find_map(|record| match record {
            GroupRecord::Group { value: Some(metadata), .. } => Some(&**metadata),
            _ => None,
        });
        last.expect("a group record")
    }
}

/// Kafka's default settings.
pub fn default_config() -> GroupKeys {
    BrokerConfig::default().group
}

/// A JoinGroup v9 of a dynamic consumer of topic `t` in group `g`.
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

/// Like [`join_as`], for a static member.
pub fn static_join_as(member_id: &str, instance: &str) -> JoinParams {
    JoinParams { group_instance_id: Some(instance.into()), ..join_as(member_id) }
}

pub fn heartbeat_as(member_id: &str, generation_id: i32) -> HeartbeatParams {
    HeartbeatParams {
        group_id: "g".into(),
        generation_id,
        member_id: member_id.into(),
        group_instance_id: None,
    }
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

/// A protocol whose metadata subscribes to topic `t`.
pub fn protocol(name: &str) -> JoinProtocol {
    let metadata = b"\0\x01\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\0";
    JoinProtocol { name: name.into(), metadata: Bytes::from_static(metadata) }
}

/// A commit of `offset` for partition `t-0`.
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
            id: ottla_base::common::TopicId::NONE,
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

pub fn leave_request(members: Vec<LeavingMember>) -> LeaveParams {
    LeaveParams { group_id: "g".into(), members }
}

/// Reduces a response to a short label, so that tables can compare responses of different types.
pub trait Summarize {
    fn summary(&self) -> String;
}

impl<T: Summarize, E: Summarize> Summarize for Result<T, E> {
    fn summary(&self) -> String {
        self.as_ref().map_or_else(E::summary, T::summary)
    }
}

impl<T: Summarize> Summarize for Vec<T> {
    fn summary(&self) -> String {
        self.iter().map(T::summary).collect::<Vec<_>>().join(" ")
    }
}

impl Summarize for () {
    fn summary(&self) -> String {
        "ok".to_owned()
    }
}

impl Summarize for JoinResult {
    fn summary(&self) -> String {
        "ok".to_owned()
    }
}

impl Summarize for SyncResult {
    fn summary(&self) -> String {
        "ok".to_owned()
    }
}

impl Summarize for DeletionProgress {
    fn summary(&self) -> String {
        "ok".to_owned()
    }
}

impl Summarize for MemberLeaveResult {
    fn summary(&self) -> String {
        self.result.summary()
    }
}

impl Summarize for OffsetTopicResult {
    fn summary(&self) -> String {
        self.partitions.iter().map(|(_, result)| result.summary()).collect::<Vec<_>>().join(" ")
    }
}

impl Summarize for JoinGroupError {
    fn summary(&self) -> String {
        self.error.summary()
    }
}

impl Summarize for GroupError {
    fn summary(&self) -> String {
        let label = match self {
            Self::TooLarge { .. } => "too large",
            Self::Producer(_) => "producer",
            Self::Transaction(_) => "transaction",
            Self::Retriable(error) => match error {
                RetriableGroupError::MemberIdRequired => "id required",
                RetriableGroupError::RebalanceInProgress => "rebalance",
                RetriableGroupError::UnstableOffset => "unstable",
                RetriableGroupError::Loading => "loading",
                RetriableGroupError::NotCoordinator => "not coordinator",
                RetriableGroupError::NotAvailable => "not available",
            },
            Self::Membership(error) => match error {
                MembershipError::GroupNotFound(_) => "no group",
                MembershipError::UnknownMember { .. } | MembershipError::UnknownInstance(_) => {
                    "unknown member"
                }
                MembershipError::Fenced { .. } | MembershipError::UnknownState { .. } => {
                    "fenced epoch"
                }
                MembershipError::InstanceFenced { .. } => "fenced",
                MembershipError::InstanceUnreleased { .. } => "unreleased",
                MembershipError::StaleEpoch(_) => "stale epoch",
                MembershipError::CommitVersionTooOld => "too old",
                MembershipError::GroupFull { .. } => "full",
                MembershipError::InvalidRegex { .. } => "regex",
                MembershipError::InvalidRequest(_)
                | MembershipError::InvalidField(_)
                | MembershipError::InvalidTopology(_)
                | MembershipError::UnsupportedAssignor { .. }
                | MembershipError::Assignor(_) => "invalid",
            },
            Self::Client(error) => match error {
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
        label.to_owned()
    }
}
