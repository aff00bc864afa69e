//! The requests by which a member gets its assignment, in the classic protocol and in the consumer
//! protocol (KIP-848).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::Request;
use ottla_base::common::{CompactSort, TopicPartition, format_uuid, millis};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::records::consumer_protocol::{
    self, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use uuid::Uuid;

use super::assignor::{Assignor, Subscription};
use super::member::Member;
use super::settings::GroupProtocol;
use crate::Exception;
use crate::admin::{AttemptError, RequestTarget, by_topic, single_result, str_bytes, topic_name};
use crate::console::kafka_exception;
use crate::reassign::assignment_of;

impl Member<'_> {
    /// Joins or sends a heartbeat if that is due, and sets the target when it changes.
    pub fn keep_membership(&mut self) -> Result<(), AttemptError> {
        let is_due = Instant::now() >= self.next_heartbeat;
        match &self.consumer.settings.protocol {
            GroupProtocol::Classic { assignors } => {
                if is_due && self.epoch >= 0 {
                    self.send_classic_heartbeat()?;
                }
                if !self.needs_join || self.target.is_some() {
                    return Ok(());
                }
                // As in Java, one eager assignor makes a member give up everything before it joins.
                let is_eager = assignors.iter().any(|it| *it != Assignor::CooperativeSticky);
                self.target = Some(match is_eager && !self.owned_partitions().is_empty() {
                    true => BTreeSet::new(),
                    false => self.join(assignors)?,
                });
                Ok(())
            }
            GroupProtocol::Consumer { .. } if is_due => self.send_consumer_heartbeat(),
            GroupProtocol::Consumer { .. } => Ok(()),
        }
    }

    /// The coordinator of the consumer protocol waits to hear what the member owns and wants.
    pub fn report_change(&mut self) {
        if matches!(self.consumer.settings.protocol, GroupProtocol::Consumer { .. }) {
            self.next_heartbeat = Instant::now();
        }
    }

    /// A static member keeps its partitions for the session timeout, so that it can restart.
    pub fn leave(&mut self) -> Result<(), AttemptError> {
        let is_static = self.instance_id().is_some();
        let code = match self.consumer.settings.protocol {
            _ if self.id.is_empty() => return Ok(()),
            GroupProtocol::Classic { .. } if is_static => return Ok(()),
            GroupProtocol::Classic { .. } => {
                let request = LeaveGroupRequest::default().with_group_id(self.group_id());
                // Later versions only add batches of members.
                self.send(&request.with_member_id(self.id.clone()), 2, Duration::ZERO)?.error_code
            }
            GroupProtocol::Consumer { .. } => {
                let request = self.heartbeat_request(if is_static { -2 } else { -1 });
                self.send(&request, i16::MAX, Duration::ZERO)?.error_code
            }
        };
        let result = Exception::check(code, None).map_err(AttemptError::by_code);
        if matches!(result, Err(AttemptError::Fatal(_))) { Ok(()) } else { result }
    }

    fn send_classic_heartbeat(&mut self) -> Result<(), AttemptError> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(self.epoch)
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id());
        match self.send(&request, i16::MAX, Duration::ZERO)?.error_code {
            code if code == ErrorCode::RebalanceInProgress as i16 => self.needs_join = true,
            code => self.check(code, None)?,
        }
        self.next_heartbeat = Instant::now() + self.consumer.settings.heartbeat_interval;
        Ok(())
    }

    /// Takes part in one rebalance, and returns the assignment.
    fn join(&mut self, assignors: &[Assignor]) -> Result<BTreeSet<TopicPartition>, AttemptError> {
        let settings = &self.consumer.settings;
        let subscription = ConsumerProtocolSubscription {
            topics: self.subscription.iter().flatten().map(|it| it.as_str().into()).collect(),
            user_data: None,
            owned_partitions: to_topics(&self.owned_partitions()),
            generation_id: self.epoch,
            rack_id: settings.rack.as_deref().map(Into::into),
        };
        let metadata = subscription.to_bytes().map_err(kafka_exception)?;
        let protocol = JoinGroupRequestProtocol::default().with_metadata(metadata);
        let protocols = assignors.iter().map(|it| protocol.clone().with_name(str_bytes(it.name())));
        let request = JoinGroupRequest::default()
            .with_group_id(self.group_id())
            .with_session_timeout_ms(settings.session_timeout_ms)
            .with_rebalance_timeout_ms(settings.poll_interval_ms_max)
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id())
            .with_protocol_type(str_bytes("consumer"))
            .with_protocols(protocols.collect());
        let response = self.send(&request, i16::MAX, settings.poll_interval_max())?;
        if response.error_code == ErrorCode::MemberIdRequired as i16 {
            self.id = response.member_id.clone();
        }
        self.check(response.error_code, None)?;
        (self.id, self.epoch) = (response.member_id.clone(), response.generation_id);

        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(self.epoch)
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id())
            .with_assignments(self.assign(&response, assignors)?);
        // Version 5 only repeats the protocol's name.
        let response = self.send(&request, 4, settings.poll_interval_max())?;
        self.check(response.error_code, None)?;
        self.needs_join = false;
        self.next_heartbeat = Instant::now() + settings.heartbeat_interval;
        if response.assignment.is_empty() {
            return Ok(BTreeSet::new());
        }
        let assignment = ConsumerProtocolAssignment::parse(&response.assignment);
        Ok(from_topics(&assignment.map_err(kafka_exception)?.assigned_partitions))
    }

    /// Only the leader is told the members. It also watches their topics until the next rebalance.
    fn assign(
        &mut self,
        response: &JoinGroupResponse,
        assignors: &[Assignor],
    ) -> Result<Vec<SyncGroupRequestAssignment>, AttemptError> {
        // Static members come first, so that they keep their partitions when their ids change.
        let mut members = Vec::from_iter(&response.members);
        members.compact_sort_by_key(|it| {
            (it.group_instance_id.is_none(), &it.group_instance_id, &it.member_id)
        });
        let subscriptions = members.iter().map(|member| parse_subscription(&member.metadata));
        let mut subscriptions: Vec<_> = subscriptions.collect::<Result<_, _>>()?;
        let topics = subscriptions.iter().flat_map(|it| it.topics.clone()).collect();
        self.assigned_counts = self.count_partitions(topics)?;
        self.schedule_metadata();
        if response.skip_assignment {
            return Ok(Vec::new());
        }
        let name = response.protocol_name.as_deref();
        let assignor = single_result(assignors.iter().filter(|it| Some(it.name()) == name))?;
        if *assignor != Assignor::RoundRobin && subscriptions.iter().any(|it| it.rack.is_some()) {
            self.find_local_partitions(&mut subscriptions)?;
        }
        let shares = assignor.assign(&subscriptions, &self.assigned_counts);
        let assignments = members.iter().zip(shares).map(|(member, share)| {
            let assignment = ConsumerProtocolAssignment {
                assigned_partitions: to_topics(&share),
                user_data: None,
            };
            Ok(SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(assignment.to_bytes(0).map_err(kafka_exception)?))
        });
        assignments.collect()
    }

    fn find_local_partitions(&mut self, members: &mut [Subscription]) -> Result<(), AttemptError> {
        let names = Vec::from_iter(self.assigned_counts.keys().map(String::as_str));
        let replicas = assignment_of(&self.client.admin.query_topics(Some(&names), false)?);
        let nodes = self.client.admin.cached_cluster()?.nodes;
        for member in members.iter_mut().filter(|it| it.rack.is_some()) {
            let is_local = |id: &i32| nodes.iter().any(|it| it.id == *id && it.rack == member.rack);
            let local = replicas.iter().filter(|(_, ids)| ids.iter().any(is_local));
            member.local_partitions = local.map(|(partition, _)| partition.clone()).collect();
        }
        Ok(())
    }

    /// Every heartbeat has all fields, so a lost one needs no special care.
    fn send_consumer_heartbeat(&mut self) -> Result<(), AttemptError> {
        let settings = &self.consumer.settings;
        if self.id.is_empty() {
            self.id = str_bytes(&format_uuid(Uuid::new_v4()));
        }
        let owned = self.owned_partitions();
        let owned_topics = by_topic(&owned, |it| it.partition).filter_map(|(name, partitions)| {
            let topic = TopicPartitions::default().with_partitions(partitions);
            Some(topic.with_topic_id(*self.topic_ids.get(name.as_str())?))
        });
        let names = self.subscription.clone().unwrap_or_default();
        let mut request = self
            .heartbeat_request(self.epoch.max(0))
            .with_rack_id(settings.rack.as_deref().map(str_bytes))
            .with_rebalance_timeout_ms(settings.poll_interval_ms_max)
            .with_subscribed_topic_names(Some(names.iter().map(|it| topic_name(it)).collect()))
            .with_topic_partitions(Some(owned_topics.collect()));
        if let GroupProtocol::Consumer { assignor } = &settings.protocol {
            request.server_assignor = assignor.as_deref().map(str_bytes);
        }
        let response = self.send(&request, i16::MAX, Duration::ZERO)?;
        self.check(response.error_code, response.error_message.as_deref())?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.assigned_topics = assignment.topic_partitions;
        }
        let is_known = |id: &Uuid| self.topic_ids.values().any(|known| known == id);
        if !self.assigned_topics.iter().all(|topic| is_known(&topic.topic_id)) {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            let topics = self.client.admin.query_topics(Some(&names), false)?;
            self.topic_ids.extend(topics.into_iter().map(|(name, topic)| (name, topic.topic_id)));
        }
        let mut target = BTreeSet::new();
        for (name, id) in &self.topic_ids {
            let topics = self.assigned_topics.iter().filter(|topic| topic.topic_id == *id);
            let indexes = topics.flat_map(|topic| &topic.partitions);
            target.extend(indexes.map(|index| TopicPartition::new(&**name, *index)));
        }
        if target != owned || self.target.is_some() {
            self.target = Some(target);
        }
        let interval = millis(response.heartbeat_interval_ms);
        self.next_heartbeat = Instant::now() + interval;
        Ok(())
    }

    fn heartbeat_request(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
            .with_instance_id(self.instance_id())
    }

    fn group_id(&self) -> GroupId {
        str_bytes(&self.consumer.settings.group_id).into()
    }

    /// `rebalance_time` is how long the coordinator may hold the response. Closing cuts that short.
    fn send<R: Request>(
        &mut self,
        request: &R,
        max_version: i16,
        rebalance_time: Duration,
    ) -> Result<R::Response, AttemptError> {
        let (assignment, settings) = (&self.consumer.assignment, &self.consumer.settings);
        let target = RequestTarget::GroupCoordinator(&settings.group_id);
        self.client.admin.on_node(target, |connection| {
            // Once the process has decided not to wait, nobody would leave the group.
            let mut state = assignment.lock();
            state.needs_closing |= !state.is_closing;
            if !state.needs_closing {
                return Err(AttemptError::Network("The consumer is closing".to_owned()));
            }
            drop(state);
            let deadline = Instant::now() + rebalance_time + settings.request_timeout;
            let keeps_waiting = || Instant::now() < deadline && !assignment.lock().is_closing;
            let patience =
                (!rebalance_time.is_zero()).then_some(&keeps_waiting as &dyn Fn() -> bool);
            connection.send_patiently(request, max_version, patience)
        })
    }

    /// Acts on the error of a response. It is retriable if the member can join again.
    fn check(&mut self, code: i16, message: Option<&str>) -> Result<(), AttemptError> {
        let Err(cause) = Exception::check(code, message) else { return Ok(()) };
        match cause.code {
            Some(ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired) => {}
            Some(ErrorCode::IllegalGeneration | ErrorCode::FencedMemberEpoch) => {
                self.lose_partitions();
            }
            Some(ErrorCode::UnknownMemberId) => {
                self.id = str_bytes("");
                self.lose_partitions();
            }
            _ => return Err(AttemptError::by_code(cause)),
        }
        Err(AttemptError::Retriable(cause))
    }
}

fn parse_subscription(metadata: &Bytes) -> Result<Subscription, Exception> {
    let (subscription, _) =
        ConsumerProtocolSubscription::parse(metadata).map_err(kafka_exception)?;
    Ok(Subscription {
        owned_partitions: from_topics(&subscription.owned_partitions),
        topics: subscription.topics.iter().map(ToString::to_string).collect(),
        generation: subscription.generation_id,
        rack: subscription.rack_id.map(|it| it.to_string()),
        local_partitions: BTreeSet::new(),
    })
}

fn to_topics(partitions: &BTreeSet<TopicPartition>) -> Vec<consumer_protocol::TopicPartition> {
    by_topic(partitions, |it| it.partition)
        .map(|(name, partitions)| consumer_protocol::TopicPartition {
            topic: name.as_str().into(),
            partitions,
        })
        .collect()
}

fn from_topics(topics: &[consumer_protocol::TopicPartition]) -> BTreeSet<TopicPartition> {
    let partitions =
        topics.iter().flat_map(|it| it.partitions.iter().map(move |index| (it, index)));
    partitions.map(|(it, index)| TopicPartition::new(&*it.topic, *index)).collect()
}
