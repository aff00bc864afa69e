//! The membership of a share group, and the leaders of the partitions that it assigns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Sender, channel};
use std::thread::sleep;
use std::time::{Duration, Instant};

use ottla_base::common::{IntoBTree, lock, millis};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::share_group_heartbeat::{Assignment, ShareGroupHeartbeatRequest};

use super::ShareConsumer;
use super::session::{LeaderPartitions, ShareSession};
use crate::Exception;
use crate::admin::{AttemptError, RequestTarget};
use crate::console::client::Client;
use crate::console::{IDLE_TICK, spawn};

const LEAVE_EPOCH: i32 = -1;
/// A new group's partitions are assigned a moment after its first heartbeat.
const UNASSIGNED_INTERVAL: Duration = Duration::from_millis(250);

struct ShareMember<'a> {
    consumer: &'a Arc<ShareConsumer>,
    client: Client,
    epoch: i32,
    assignment: Assignment,
}

/// Returns when the sessions are closed and the member has left.
pub fn run(consumer: &Arc<ShareConsumer>, client: Client) {
    let mut member = ShareMember { consumer, client, epoch: 0, assignment: Assignment::default() };
    let (session_guard, sessions) = channel();
    consumer.report(member.keep_membership(session_guard));
    // Nothing is sent, so this waits until every guard is dropped.
    let _ = sessions.recv();
    if member.epoch > 0 {
        member.epoch = LEAVE_EPOCH;
        let _ = member.heartbeat();
    }
}

impl ShareMember<'_> {
    fn keep_membership(&mut self, session_guard: Sender<()>) -> Result<(), Exception> {
        let mut brokers = BTreeSet::new();
        let mut next_heartbeat = Instant::now();
        while !self.consumer.is_closing() {
            let is_stale = self.consumer.has_stale_routes.swap(false, Ordering::Relaxed);
            if !is_stale && Instant::now() < next_heartbeat {
                sleep(IDLE_TICK);
                continue;
            }
            // Leaders are looked for even while the coordinator is away.
            let pause = match (self.heartbeat(), self.route()) {
                (Ok(interval), Ok(())) => {
                    self.client.failures = 0;
                    interval
                }
                (Err(error), _) | (_, Err(error)) => self.client.recover_as_member(error)?,
            };
            next_heartbeat = Instant::now() + pause;
            for broker in lock(&self.consumer.routes).keys().filter(|id| brokers.insert(**id)) {
                let session =
                    ShareSession::new(self.consumer.clone(), self.client.duplicate(), *broker);
                let guard = session_guard.clone();
                spawn(move || {
                    session.run();
                    drop(guard);
                })?;
            }
        }
        Ok(())
    }

    /// Returns the time until the next one.
    fn heartbeat(&mut self) -> Result<Duration, AttemptError> {
        let ShareConsumer { settings, topic, member_id, .. } = &**self.consumer;
        // A request with the subscription gets the whole assignment, even if a response was lost.
        let request = ShareGroupHeartbeatRequest {
            group_id: settings.group_id.as_str().into(),
            member_id: member_id.as_str().into(),
            member_epoch: self.epoch,
            rack_id: settings.rack.as_deref().map(Into::into),
            subscribed_topic_names: Some(vec![topic.as_str().into()]),
        };
        let target = RequestTarget::GroupCoordinator(&settings.group_id);
        let response = self.client.admin.ask(target, &request, 1..=1)?;
        match Exception::check(response.error_code, response.error_message.as_deref()) {
            Err(cause)
                if cause.is(ErrorCode::UnknownMemberId)
                    || cause.is(ErrorCode::FencedMemberEpoch) =>
            {
                (self.epoch, self.assignment) = (0, Assignment::default());
                return Err(AttemptError::Retriable(cause));
            }
            result => result.map_err(AttemptError::by_code)?,
        }
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.assignment = assignment;
        }
        Ok(match self.assignment.topic_partitions[..] {
            [] => UNASSIGNED_INTERVAL,
            _ => millis(response.heartbeat_interval_ms),
        })
    }

    fn route(&mut self) -> Result<(), AttemptError> {
        let ShareConsumer { settings, topic, routes, .. } = &**self.consumer;
        let topic = self.client.describe_topic(topic, settings.creates_topics)?;
        let topics = self.assignment.topic_partitions.iter();
        let topics = topics.filter(|it| it.topic_id == topic.topic_id);
        let assigned = topics.flat_map(|it| &it.partitions).into_btree_set();
        let mut leaders = BTreeMap::<i32, LeaderPartitions>::new();
        for partition in topic.partitions.iter().filter(|it| assigned.contains(&it.partition_index))
        {
            let route = leaders.entry(partition.leader_id.0).or_default();
            route.topic_id = topic.topic_id;
            route.indexes.push(partition.partition_index);
        }
        let has_leaderless = leaders.remove(&-1).is_some();
        *lock(routes) = leaders;
        match has_leaderless {
            true => Err(AttemptError::by_code(Exception::from_code(
                ErrorCode::LeaderNotAvailable,
                None,
            ))),
            false => Ok(()),
        }
    }
}
