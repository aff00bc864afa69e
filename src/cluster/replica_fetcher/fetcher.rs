//! The task that fetches a set of partitions from one leader (Kafka: `ReplicaFetcherThread`).
//!
//! It appends a response itself and then sends the next request, which is the acknowledgement. An
//! error pauses only its partition, and only for a while. The work of a round grows with the
//! partitions that have changed, not with those that are followed.
//!
//! The leader of replicas in the ISR may go ahead, and read where it assumes them to be (D55). From
//! then on only records that continue a log exactly are taken. Anything else starts a new session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;

use super::pacing::CatchUpPacer;
use super::{
    FetcherCommand, FetcherContext, FetcherId, FetcherLane, FetcherProgress, PartitionKey,
};
use crate::{BrokerPeers, describe_code};
use bytes::Bytes;
use ottla_base::common::{LeaderEpoch, Offset, RetryBackoff, TopicId, millis};
use ottla_base::env::Instant;
use ottla_base::reached;
use ottla_net::{LongPoll, Succession};
use ottla_protocol::batch::BatchHeader;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::fetch_session::FetchSession;
use ottla_protocol::messages::fetch::{
    EpochEndOffset, EpochStart, FetchPartition, PartitionData, ReplicaState,
};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::wire::ResponseRecords;
use ottla_replica::{
    CompactedAgainst, FetchPosition, FollowerStep, LAST_RESPONSE, LeaderRecords, Partition,
    PendingTruncation, SourceGaps, Truncation, encode_compacted_against,
};

/// Later releases must keep serving this version, or a rolling upgrade would stop replication.
pub(super) const FETCH_VERSION: i16 = 18;
/// The task yields after appending this much.
const APPEND_STEP_BYTES: usize = 256 << 10;
/// How long the other partitions of a fetcher wait for one flush.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(1);
/// The largest response that is asked for, whatever is configured. A larger one could not be read.
const RESPONSE_BYTES_MAX: i32 = 64 << 20;

pub(super) struct Fetcher {
    context: Arc<FetcherContext>,
    id: FetcherId,
    peers: Arc<BrokerPeers>,
    progress: Arc<FetcherProgress>,
    partitions: BTreeMap<PartitionKey, FollowedPartition>,
    session: FetchSession,
    /// The number of the last response, once the leader has gone ahead in this session.
    applied_response: Option<i64>,
    /// The partitions whose next step has to be looked up.
    stale: BTreeSet<PartitionKey>,
    /// The partitions that are left out after an error, and when each of them resumes.
    paused: BTreeMap<PartitionKey, Instant>,
    truncations: Vec<PendingTruncation>,
    /// The replicas that have taken a new start from their leader. It is stored before the next fetch
    /// confirms it, so that no crash brings deleted records back.
    raised_starts: Vec<Arc<Partition>>,
}

struct FollowedPartition {
    partition: Arc<Partition>,
    /// The position that the next response must continue, or `None` if it is ignored.
    position: Option<FetchPosition>,
    /// The log's start, as the last request has named it.
    start_offset: Offset,
    backoff: RetryBackoff,
}

/// How a request to the leader has ended.
enum Exchange {
    Responses(Vec<FetchResponse>),
    /// The connection failed, or the leader rejected the whole request.
    Failed(String),
    /// A partition was added or has a new leader epoch, which cannot wait for the response. Or the
    /// connection has ended while responses may have been on their way.
    Interrupted,
}

impl Fetcher {
    pub fn new(
        context: Arc<FetcherContext>,
        id: FetcherId,
        peers: BrokerPeers,
        progress: Arc<FetcherProgress>,
    ) -> Self {
        Self {
            context,
            id,
            peers: Arc::new(peers),
            progress,
            partitions: BTreeMap::new(),
            session: FetchSession::default(),
            applied_response: None,
            stale: BTreeSet::new(),
            paused: BTreeMap::new(),
            truncations: Vec::new(),
            raised_starts: Vec::new(),
        }
    }

    pub async fn run(mut self, mut commands: UnboundedReceiver<FetcherCommand>) {
        let clock = self.context.env.clock.clone();
        let mut backoff = RetryBackoff::default();
        // A request that may not wait is never interrupted, so that no series of changes starves it.
        let mut may_wait = false;
        let is_catching_up = matches!(self.id.lane, FetcherLane::CatchingUp(_));
        let mut pacer = is_catching_up.then(|| self.context.pacer(self.id.own_dir));
        while !commands.is_closed() {
            while let Ok(command) = commands.try_recv() {
                self.apply(command);
            }
            self.update_session().await;
            let resume_at = self.paused.values().min().copied();
            if self.session.is_empty() {
                if resume_at > Some(clock.deadline_in(self.backoff_max() / 4)) {
                    // All partitions keep failing, so the name may have led to another broker.
                    self.peers.disconnect(self.id.leader);
                }
                self.wait_for_command(&mut commands, resume_at).await;
                continue;
            }
            let wait_max = resume_at.map_or(Duration::MAX, |at| at.0.saturating_sub(clock.now().0));
            let wait_max = if may_wait { wait_max } else { Duration::ZERO };
            let request = self.next_request(wait_max, pacer.as_ref());
            let exchange = self.exchange(&request, may_wait.then_some(&mut commands));
            let (exchange, turn) = match &mut pacer {
                Some(pacer) => Box::pin(pacer.run(exchange)).await,
                None => (exchange.await, None),
            };
            may_wait = matches!(exchange, Exchange::Responses(_));
            match exchange {
                Exchange::Responses(responses) => {
                    backoff = RetryBackoff::default();
                    self.progress.has_response.store(true, Ordering::Relaxed);
                    for response in responses {
                        self.session.on_response(&request, response.session_id);
                        self.apply_response(response).await;
                    }
                }
                Exchange::Failed(error) => {
                    drop(turn);
                    self.peers.disconnect(self.id.leader);
                    let delay = backoff.next_delay(self.backoff_max());
                    // A leader that has just died is replaced before the pauses have grown.
                    if delay == self.backoff_max() {
                        self.peers.warn(self.id.leader, &format_args!("Fetch: {error}"));
                    }
                    self.wait_for_command(&mut commands, Some(clock.deadline_in(delay))).await;
                }
                Exchange::Interrupted => {}
            }
        }
    }

    /// Applies the next command, unless `deadline` comes first.
    async fn wait_for_command(
        &mut self,
        commands: &mut UnboundedReceiver<FetcherCommand>,
        deadline: Option<Instant>,
    ) {
        let clock = &self.context.env.clock;
        let command = match deadline {
            Some(deadline) => clock.timeout_at(deadline, commands.recv()).await.flatten(),
            None => commands.recv().await,
        };
        if let Some(command) = command {
            self.apply(command);
        }
    }

    /// Sends `request`, and applies any `commands` that arrive while it waits for the response.
    async fn exchange(
        &mut self,
        request: &FetchRequest,
        commands: Option<&mut UnboundedReceiver<FetcherCommand>>,
    ) -> Exchange {
        let silence_max = millis(request.max_wait_ms) + self.context.socket_timeout;
        let (peers, leader) = (self.peers.clone(), self.id.leader);
        let interruption = async {
            if let Some(commands) = commands {
                while let Some(command) = commands.recv().await {
                    if self.apply(command) {
                        return;
                    }
                }
            }
            std::future::pending().await
        };
        let succession = match request.applied_response {
            ..=LAST_RESPONSE => Succession::Replaces,
            _ => Succession::Continues,
        };
        let poll = LongPoll { request, version: FETCH_VERSION, succession, silence_max };
        match peers.long_poll(leader, poll, interruption).await {
            Ok(responses) if responses.is_empty() => Exchange::Interrupted,
            Ok(responses) => {
                match responses.iter().try_for_each(|it| ErrorCode::check(it.error_code)) {
                    Ok(()) => Exchange::Responses(responses),
                    Err(code) => Exchange::Failed(code.name().to_owned()),
                }
            }
            Err(error) => Exchange::Failed(error),
        }
    }

    /// Returns whether the command adds a partition or a leader epoch that the session lacks.
    fn apply(&mut self, command: FetcherCommand) -> bool {
        match command {
            FetcherCommand::Follow(partition) => {
                let key = (partition.topic_id, partition.index);
                let previous =
                    self.partitions.get(&key).filter(|it| Arc::ptr_eq(&it.partition, &partition));
                let position = previous.and_then(|followed| followed.position);
                let start_offset = previous.map_or(0, |followed| followed.start_offset);
                let is_known =
                    position.is_some_and(|it| it.leader_epoch == partition.leader_epoch());
                let backoff = RetryBackoff::default();
                self.partitions
                    .insert(key, FollowedPartition { partition, position, start_offset, backoff });
                self.paused.remove(&key);
                self.stale.insert(key);
                !is_known
            }
            FetcherCommand::Leave(key) => {
                self.partitions.remove(&key);
                self.paused.remove(&key);
                self.session.remove(key);
                false
            }
        }
    }

    fn backoff_max(&self) -> Duration {
        self.context.config.load().replication.replica_fetch_backoff.max(millis(10))
    }

    fn pause(&mut self, key: PartitionKey) {
        let delay_max = self.backoff_max();
        let Some(followed) = self.partitions.get_mut(&key) else { return };
        followed.position = None;
        self.paused.insert(
            key,
            self.context.env.clock.deadline_in(followed.backoff.next_delay(delay_max)),
        );
        self.stale.remove(&key);
        self.session.remove(key);
    }

    /// Cuts and flushes what has to be, and tells the session where each changed partition ends.
    async fn update_session(&mut self) {
        let context = self.context.clone();
        let (clock, follower) = (&context.env.clock, &context.replicas.follower);
        let now = clock.now();
        self.stale
            .extend(self.paused.iter().filter(|(_, until)| **until <= now).map(|(key, _)| *key));
        self.paused.retain(|_, until| *until > now);
        let truncations = std::mem::take(&mut self.truncations);
        let keys: Vec<_> =
            truncations.iter().map(|it| (it.partition.topic_id, it.partition.index)).collect();
        if !keys.is_empty() && !follower.truncate(truncations).await {
            keys.into_iter().for_each(|key| self.pause(key));
        }
        if !self.raised_starts.is_empty() {
            let replicas = context.replicas.clone();
            let raised = std::mem::take(&mut self.raised_starts);
            drop(context.env.tasks.spawn_blocking(move || replicas.store_starts(raised)).await);
        }
        let mut unflushed = Vec::new();
        for key in std::mem::take(&mut self.stale) {
            let Some(partition) = self.partitions.get(&key).map(|it| it.partition.clone()) else {
                continue;
            };
            match follower.next_step(&partition) {
                FollowerStep::Flush => unflushed.push((key, partition)),
                step => self.take_step(key, partition, step),
            }
        }
        let deadline = clock.deadline_in(FLUSH_WAIT_MAX);
        for (key, partition) in unflushed {
            clock.timeout_at(deadline, follower.wait_for_flush(&partition)).await;
            let step = follower.next_step(&partition);
            self.take_step(key, partition, step);
        }
    }

    fn take_step(&mut self, key: PartitionKey, partition: Arc<Partition>, step: FollowerStep) {
        let FollowerStep::Fetch { position, start_offset, high_watermark, awaited } = step else {
            if let FollowerStep::Repair { position, offset } = step {
                let truncation = Truncation::Refetch(offset);
                self.truncations.push(PendingTruncation { partition, position, truncation });
            }
            return self.pause(key);
        };
        let config = self.context.config.load();
        // A follower normally learns the high watermark with the next records. It asks for it at
        // once if consumers may wait for it here, or if a coordinator may take over here, which can
        // serve only what it knows to be committed.
        let wants_high_watermark = config.replication.is_rack_aware()
            || ottla_metadata::is_internal_topic(&partition.topic);
        // A leader of 0.5.0 needs it to judge an earlier leader's records that lie in its gaps.
        let has_old_uncommitted = high_watermark < position.end_offset
            && position.last_epoch < Some(position.leader_epoch)
            && !partition.is_closed();
        let names_high_watermark = wants_high_watermark || has_old_uncommitted;
        let request = FetchPartition {
            partition: partition.index,
            current_leader_epoch: position.leader_epoch.0,
            fetch_offset: position.end_offset,
            last_fetched_epoch: position.last_epoch.map_or(-1, |epoch| epoch.0),
            compacted_against: encode_compacted_against(awaited),
            log_start_offset: start_offset,
            partition_max_bytes: config.replication.replica_fetch_max_bytes,
            high_watermark: if names_high_watermark { high_watermark } else { Offset::MAX },
            ..FetchPartition::default()
        };
        self.session.set(key, request);
        let expected = self.partitions.get_mut(&key).and_then(|followed| {
            followed.start_offset = start_offset;
            followed.position.replace(position)
        });
        if self.applied_response.is_some() && expected != Some(position) {
            reached!("follower out of step with its leader");
            self.session.restart();
        }
    }

    /// The lowest of the limits on a response. Under a memory ceiling, the fetchers of all leaders
    /// share one amount.
    fn response_bytes_max(&self, configured: i32, pacer: Option<&CatchUpPacer>) -> i32 {
        let context = &self.context;
        let paced = pacer.map_or(i32::MAX, CatchUpPacer::response_bytes_max);
        let bytes_max = configured.min(paced).min(RESPONSE_BYTES_MAX);
        let Some(total_bytes) = context.replicas.follower.response_bytes_max else {
            return bytes_max;
        };
        let image = context.publisher.image();
        let dir_count = |id| image.broker(id).map_or(1, |broker| broker.log_dirs.len().max(1));
        let disk_pairs = dir_count(self.id.leader) * dir_count(context.id);
        let leader_count = image.alive_brokers().count().max(2) - 1;
        let per_leader = context.config.load().replication.num_replica_fetchers as usize;
        let share = (total_bytes / leader_count / per_leader / disk_pairs).max(1);
        bytes_max.min(i32::try_from(share).unwrap_or(i32::MAX))
    }

    fn next_request(&mut self, wait_max: Duration, pacer: Option<&CatchUpPacer>) -> FetchRequest {
        let context = &self.context;
        let settings = &context.config.load().replication;
        let mut request = FetchRequest {
            replica_state: ReplicaState {
                replica_id: context.id.0,
                replica_epoch: context.broker_epoch,
            },
            max_wait_ms: millis(settings.replica_fetch_wait_max_ms)
                .min(wait_max)
                .as_micros()
                .div_ceil(1_000) as i32,
            min_bytes: settings.replica_fetch_min_bytes,
            max_bytes: self.response_bytes_max(settings.replica_fetch_response_max_bytes, pacer),
            ..FetchRequest::default()
        };
        if self.session.is_new() {
            self.applied_response = None;
        }
        if self.id.lane.is_in_sync() {
            request.applied_response = self.applied_response.unwrap_or(LAST_RESPONSE);
        }
        self.session.complete_request(&mut request);
        request
    }

    async fn apply_response(&mut self, response: FetchResponse) {
        let (mut total_bytes, mut step_bytes, mut lag) = (0, 0, 0);
        for topic in response.responses {
            for data in topic.partitions {
                let key = (TopicId(topic.topic_id), data.partition_index);
                let Some(position) = self.partitions.get(&key).and_then(|it| it.position) else {
                    continue;
                };
                self.stale.insert(key);
                let batches = match &data.records {
                    Some(ResponseRecords::InMemory(batches)) => batches,
                    _ => &Bytes::new(),
                };
                if !self.apply_partition(key, position, &data, batches) {
                    self.pause(key);
                }
                lag = lag.max(data.high_watermark - position.end_offset);
                total_bytes += batches.len();
                step_bytes += batches.len();
                if step_bytes >= APPEND_STEP_BYTES {
                    step_bytes = 0;
                    tokio::task::yield_now().await;
                }
            }
        }
        if self.applied_response.is_some() || response.number != LAST_RESPONSE {
            self.applied_response = Some(response.number);
        }
        self.progress.lag.store(lag, Ordering::Relaxed);
        if self.id.lane == FetcherLane::Throttled {
            let throttle = &self.context.replicas.follower.throttle;
            let mut delay = throttle.record(total_bytes);
            // The pause is taken in steps, because an operator may raise the rate meanwhile.
            while !delay.is_zero() {
                self.context.env.clock.sleep(delay.min(self.backoff_max())).await;
                delay = throttle.delay();
            }
        }
    }

    /// Returns `false` if the partition should pause.
    fn apply_partition(
        &mut self,
        key: PartitionKey,
        mut position: FetchPosition,
        data: &PartitionData,
        batches: &Bytes,
    ) -> bool {
        let Some(followed) = self.partitions.get_mut(&key) else { return true };
        let partition = followed.partition.clone();
        let follower = &self.context.replicas.follower;
        if self.applied_response.is_some() && !continues_plainly(position, data, batches) {
            followed.position = None;
            return true;
        }
        if data.purged_below > position.end_offset
            && !follower.check_leader_purges(&partition, position, data.purged_below)
        {
            return false;
        }
        if let Some(truncation) = find_truncation(position, data, batches) {
            self.truncations.push(PendingTruncation { partition, position, truncation });
            return true;
        }
        if let Err(code) = ErrorCode::check(data.error_code) {
            // A leader that had no room for what precedes its segments is asked again.
            if !is_metadata_lag(code) && code != ErrorCode::OffsetMovedToTieredStorage {
                let (name, code) = (partition.name(), describe_code(code));
                self.peers.warn(self.id.leader, &format_args!("Fetch of {name}: {code}"));
            }
            return false;
        }
        let (high_watermark, start_offset) = (data.high_watermark, data.log_start_offset);
        let records = LeaderRecords { batches, high_watermark, start_offset, gaps: gaps_of(data) };
        if followed.start_offset < start_offset {
            self.raised_starts.push(partition.clone());
        }
        let is_appended = follower.append(&partition, &mut position, &records);
        if is_appended {
            followed.backoff = RetryBackoff::default();
            followed.position = Some(position);
        }
        is_appended
    }
}

fn first_offset(batches: &Bytes, position: FetchPosition) -> Offset {
    BatchHeader::parse(batches).map_or(position.end_offset, |header| header.base_offset)
}

/// The cut that the leader's answer to a fetch at `position` asks for.
fn find_truncation(
    position: FetchPosition,
    data: &PartitionData,
    batches: &Bytes,
) -> Option<Truncation> {
    let first_offset = first_offset(batches, position);
    match ErrorCode::check(data.error_code) {
        Ok(()) if data.diverging_epoch.end_offset >= 0 => Some(Truncation::Diverged {
            epoch: LeaderEpoch(data.diverging_epoch.epoch),
            end_offset: data.diverging_epoch.end_offset,
        }),
        // Replicas share the bounds of their batches, so an offset in this log is corrupt.
        Ok(()) if first_offset < position.end_offset && position.last_epoch.is_some() => {
            Some(Truncation::DivergedAt(first_offset))
        }
        // With this error, the two fields hold the start and the end of the leader's log.
        Err(ErrorCode::OffsetOutOfRange) if data.log_start_offset > position.end_offset => {
            Some(Truncation::skip_to_start(data.log_start_offset))
        }
        Err(ErrorCode::OffsetOutOfRange)
            if (0..position.end_offset).contains(&data.high_watermark) =>
        {
            Some(Truncation::DivergedAt(data.high_watermark))
        }
        Err(ErrorCode::OffsetMovedToTieredStorage) => Truncation::skip_history(batches, position),
        Ok(()) | Err(_) => None,
    }
}

/// Whether `data` is harmless even if the leader has not read it at `position`: it continues the log
/// there without a gap, or only pauses the partition.
fn continues_plainly(position: FetchPosition, data: &PartitionData, batches: &Bytes) -> bool {
    match ErrorCode::check(data.error_code) {
        Ok(()) => {
            first_offset(batches, position) == position.end_offset
                && data.diverging_epoch.end_offset < 0
                && data.purged_below <= position.end_offset
                && (position.last_epoch.is_some() || data.log_start_offset >= position.end_offset)
        }
        Err(code) => is_metadata_lag(code),
    }
}

/// The leader leaves out what concerns no offset from the fetch offset on.
fn gaps_of(data: &PartitionData) -> SourceGaps {
    let EpochEndOffset { epoch, end_offset } = data.compacted_against;
    let epoch = (epoch >= 0).then_some(LeaderEpoch(epoch));
    let compacted_against = CompactedAgainst { until: end_offset.max(0), epoch };
    SourceGaps { compacted_against, epoch_starts: EpochStart::table_of(&data.epoch_starts) }
}

/// Whether the error only says that one of the two brokers has not applied a change yet.
fn is_metadata_lag(code: ErrorCode) -> bool {
    use ErrorCode::{
        FencedLeaderEpoch, NotLeaderOrFollower, UnknownLeaderEpoch, UnknownTopicId,
        UnknownTopicOrPartition,
    };
    matches!(
        code,
        FencedLeaderEpoch
            | NotLeaderOrFollower
            | UnknownLeaderEpoch
            | UnknownTopicId
            | UnknownTopicOrPartition
    )
}
