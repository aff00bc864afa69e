//! The consumer's membership of its group: the subscription, the change from one assignment to the
//! next, commits, and leaving. `protocols` has the requests by which an assignment is agreed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::consumer_group_heartbeat_response::TopicPartitions;
use kafka_protocol::protocol::StrBytes;
use ottla_base::common::{IntoBTree, TopicPartition};
use ottla_protocol::error::ErrorCode;
use uuid::Uuid;

use super::Consumer;
use super::assignment::{Claim, Start};
use super::options::ConsumerSource;
use crate::admin::{AttemptError, Positions, str_bytes};
use crate::client::metrics::Timing;
use crate::console::IDLE_TICK;
use crate::console::client::Client;
use crate::output::log;
use crate::{Exception, java};

/// How soon the leader of a group looks again for a topic that it could not assign.
const MISSING_TOPIC_INTERVAL: Duration = Duration::from_secs(1);

pub struct Member<'a> {
    pub consumer: &'a Consumer,
    pub client: Client,
    /// Empty before the first join.
    pub id: StrBytes,
    /// The generation or the member epoch, or -1 outside the group.
    pub epoch: i32,
    /// `None` until there is a topic to read.
    pub subscription: Option<Vec<String>>,
    /// The partitions to own, until they are owned.
    pub target: Option<BTreeSet<TopicPartition>>,
    pub next_heartbeat: Instant,
    next_metadata: Instant,
    next_commit: Instant,
    /// The start of the last step that began with a settled assignment.
    settled_at: Instant,
    unassigned_since: Option<Instant>,
    /// Whether a member of a classic group must join again.
    pub needs_join: bool,
    /// The partition counts that the leader of a classic group has assigned.
    pub assigned_counts: BTreeMap<String, usize>,
    /// The last assignment in the consumer protocol, which names topics by their ids.
    pub assigned_topics: Vec<TopicPartitions>,
    pub topic_ids: BTreeMap<String, Uuid>,
}

impl<'a> Member<'a> {
    pub fn new(consumer: &'a Consumer, client: Client) -> Self {
        let now = Instant::now();
        Self {
            consumer,
            client,
            id: StrBytes::default(),
            epoch: -1,
            subscription: None,
            target: None,
            next_heartbeat: now,
            next_metadata: now,
            next_commit: now + consumer.settings.commit_interval.unwrap_or_default(),
            settled_at: now,
            unassigned_since: None,
            needs_join: true,
            assigned_counts: BTreeMap::new(),
            assigned_topics: Vec::new(),
            topic_ids: BTreeMap::new(),
        }
    }

    /// Returns when the consumer is closing.
    pub fn run(&mut self) -> Result<(), Exception> {
        let mut pause = Duration::ZERO;
        while !self.consumer.assignment.await_closing(pause) {
            pause = match self.step() {
                Ok(()) => {
                    self.client.failures = 0;
                    IDLE_TICK
                }
                Err(AttemptError::Network(_)) if self.consumer.assignment.lock().is_closing => {
                    break;
                }
                Err(error) => self.client.recover_as_member(error)?,
            };
        }
        Ok(())
    }

    /// Commits and leaves the group. It tries for as long as the process waits.
    pub fn close(&mut self) {
        while let Err(error) = self.commit(|_| true).and_then(|()| self.leave()) {
            match self.client.recover(error) {
                Ok(pause) => std::thread::sleep(pause),
                Err(_) => return,
            }
        }
    }

    fn step(&mut self) -> Result<(), AttemptError> {
        let Consumer { assignment, settings, source, .. } = self.consumer;
        self.client
            .metrics
            .update(|it| it.assigned_partitions = Some(assignment.lock().claims.len()));
        if self.target.is_none() {
            self.settled_at = Instant::now();
        }
        if assignment.lock().claims.is_empty() {
            self.unassigned_since.get_or_insert_with(Instant::now);
        }
        if std::mem::take(&mut assignment.lock().has_new_topic) {
            self.next_metadata = Instant::now();
        }
        if Instant::now() >= self.next_metadata {
            self.refresh_subscription()?;
        }
        let has_group = !matches!(source, ConsumerSource::Partitions(_));
        let printing_time = assignment.lock().printing.as_ref().map(|it| it.start.elapsed());
        if has_group && printing_time.is_some_and(|it| it > settings.poll_interval_max()) {
            if self.epoch >= 0 {
                self.commit(|_| true).and_then(|()| self.leave())?;
                log("WARN", "The output is blocked for max.poll.interval.ms; leaving the group.");
                self.id = StrBytes::default();
                self.lose_partitions();
            }
            return Ok(());
        }
        if has_group && self.subscription.is_some() {
            self.keep_membership()?;
        }
        self.reach_target()?;
        if let Some(interval) = settings.commit_interval
            && Instant::now() >= self.next_commit
        {
            self.commit(|_| true)?;
            self.next_commit = Instant::now() + interval;
        }
        Ok(())
    }

    fn refresh_subscription(&mut self) -> Result<(), AttemptError> {
        let Consumer { assignment, settings, source, .. } = self.consumer;
        let names = match (source, &self.subscription) {
            (ConsumerSource::Pattern(pattern), _) => {
                let mut topics = self.client.admin.query_topics(None, false)?;
                topics.retain(|_, topic| !(topic.is_internal && settings.excludes_internal_topics));
                topics.into_keys().filter(|name| pattern.is_match(name)).collect()
            }
            (_, Some(names)) => names.clone(),
            (ConsumerSource::Topics(names), None) => {
                for name in names {
                    self.client.describe_topic(name, settings.creates_topics)?;
                }
                names.clone()
            }
            (ConsumerSource::Partitions(starts), None) => {
                let last_by_topic = starts.keys().map(|it| (&*it.topic, it)).into_btree_map();
                for (name, last) in &last_by_topic {
                    let topic = self.client.describe_topic(name, settings.creates_topics)?;
                    if topic.partitions.len() <= last.partition as usize {
                        log("WARN", format!("{last} does not exist."));
                    }
                }
                assignment.update(|state| {
                    state.needs_closing = settings.commit_interval.is_some();
                    starts.iter().for_each(|(it, start)| state.add(it.clone(), *start));
                });
                last_by_topic.into_keys().map(str::to_owned).collect()
            }
        };
        if self.subscription.as_deref().unwrap_or_default() != names {
            (self.subscription, self.needs_join) = (Some(names), true);
            self.report_change();
        }
        if !self.assigned_counts.is_empty() {
            let topics = self.assigned_counts.keys().cloned().collect();
            self.needs_join |= self.count_partitions(topics)? != self.assigned_counts;
        }
        self.schedule_metadata();
        Ok(())
    }

    pub fn schedule_metadata(&mut self) {
        let mut interval = self.client.metadata_max_age;
        if self.assigned_counts.values().any(|count| *count == 0) {
            interval = interval.min(MISSING_TOPIC_INTERVAL);
        }
        self.next_metadata = Instant::now() + interval;
    }

    pub fn count_partitions(
        &mut self,
        names: BTreeSet<String>,
    ) -> Result<BTreeMap<String, usize>, AttemptError> {
        let list: Vec<&str> = names.iter().map(String::as_str).collect();
        let topics =
            self.client.admin.query_topics(Some(&list), self.consumer.settings.creates_topics)?;
        let count = |name: &String| topics.get(name).map_or(0, |topic| topic.partitions.len());
        Ok(names.iter().map(|name| (name.clone(), count(name))).into_btree_map())
    }

    pub fn owned_partitions(&self) -> BTreeSet<TopicPartition> {
        self.consumer.assignment.lock().claims.keys().cloned().collect()
    }

    /// Commits and gives up the partitions outside the target, and then starts the new ones.
    fn reach_target(&mut self) -> Result<(), AttemptError> {
        let Consumer { assignment, settings, .. } = self.consumer;
        let Some(target) = self.target.clone() else { return Ok(()) };
        let mut state = assignment.lock();
        let printing_id = state.printing.as_ref().map(|it| it.claim_id);
        for (partition, claim) in &mut state.claims {
            claim.is_revoked |= !target.contains(partition);
        }
        if state.claims.values().any(|it| it.is_revoked && Some(it.id) == printing_id) {
            return Ok(());
        }
        // In a cooperative group, only another rebalance gives them to their next owner.
        self.needs_join |= state.claims.values().any(|claim| claim.is_revoked);
        drop(state);
        self.commit(|claim| claim.is_revoked)?;
        assignment.lock().claims.retain(|_, claim| !claim.is_revoked);

        let additions = Vec::from_iter(target.difference(&self.owned_partitions()).cloned());
        let commits = match additions[..] {
            [] => Positions::new(),
            _ => self.client.admin.query_commits(&settings.group_id, Some(&additions))?,
        };
        let mut starts = Vec::new();
        for partition in &additions {
            let commit = commits.get(partition).copied().map(Start::Position);
            starts.push(commit.or(settings.reset_timestamp.map(Start::Lookup)).ok_or_else(
                || {
                    let class = "org.apache.kafka.clients.consumer.NoOffsetForPartitionException";
                    let list =
                        java::join(additions.iter().filter(|it| !commits.contains_key(it)), ", ");
                    let text =
                        format!("Undefined offset with no reset policy for partitions: [{list}]");
                    Exception::new(class, text)
                },
            )?);
        }
        let join_start = self.unassigned_since.take();
        assignment.update(|state| {
            state.join_time += join_start.map_or(Duration::ZERO, |it| it.elapsed());
            additions.into_iter().zip(starts).for_each(|(it, start)| state.add(it, start));
        });
        self.target = None;
        self.client.metrics.record(Timing::Rebalance, self.settled_at.elapsed());
        self.report_change();
        Ok(())
    }

    /// Fails only if another attempt may succeed.
    fn commit(&mut self, filter: impl Fn(&Claim) -> bool) -> Result<(), AttemptError> {
        let Consumer { assignment, settings, .. } = self.consumer;
        let positions: Positions = (assignment.lock().claims.iter())
            .filter(|(_, claim)| filter(claim))
            .filter_map(|(partition, claim)| Some((partition.clone(), claim.printed?)))
            .into_btree_map();
        if positions.is_empty() || settings.commit_interval.is_none() {
            return Ok(());
        }
        let request = OffsetCommitRequest::default()
            .with_group_id(str_bytes(&settings.group_id).into())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id().filter(|_| self.epoch >= 0))
            .with_generation_id_or_member_epoch(self.epoch);
        match self.client.admin.send_commit(request, &positions) {
            Err(AttemptError::Fatal(cause)) if cause.is(ErrorCode::RequestTimedOut) => {
                Err(AttemptError::Retriable(cause))
            }
            Err(AttemptError::Fatal(cause)) => {
                log("WARN", format!("Offset commit failed: {cause}"));
                Ok(())
            }
            other => other,
        }
    }

    pub fn instance_id(&self) -> Option<StrBytes> {
        self.consumer.settings.instance_id.as_deref().map(str_bytes)
    }

    /// Drops the partitions without a commit, because another member may have them already.
    pub fn lose_partitions(&mut self) {
        self.consumer.assignment.lock().claims.clear();
        (self.epoch, self.target, self.needs_join) = (-1, None, true);
        self.assigned_topics.clear();
        self.next_heartbeat = Instant::now();
    }
}
