//! Tests of share partitions on real logs, with a fake coordinator and dead-letter topic.

mod dead_letters;
mod delivery;
mod model;
mod parking;
mod stored_state;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::acknowledge::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use super::*;
use crate::testing::*;
use crate::{ReplicaReader, Replicas};
use ottla_base::common::{LeaderEpoch, Offset, TopicId};
use ottla_base::env::{Env, Headroom};
use ottla_config::{BrokerConfig, ConfigMap, ShareSettings};
use ottla_protocol::batch::{Record, batches, records};
use ottla_protocol::records::share_state::{SharePartitionKey, ShareState, StateBatch};
use ottla_protocol::wire::ResponseRecords;

const ID: TopicIdPartition = TopicIdPartition { topic_id: TopicId(Uuid::from_u128(1)), index: 0 };
const DEAD_LETTERS: (&str, &str) = ("errors.deadletterqueue.topic.name", "dlq.t");

/// What lies outside the leader.
#[derive(Default)]
struct World {
    settings: ConfigMap,
    leader_epoch: i32,
    start_offset: Offset,
    /// The count and the state of each offset. The greater pair wins.
    records: BTreeMap<Offset, (i16, i8)>,
    is_deleted: bool,
    has_peers: bool,
    write_count: usize,
    /// Half of the failed writes are stored all the same.
    failure_percent: u64,
    latency_ms: u64,
    refuses_letters: bool,
    letters: Vec<Record>,
}

struct FakeHost {
    replicas: Arc<Replicas>,
    env: Env,
    headroom: Headroom,
    world: Mutex<World>,
}

impl FakeHost {
    fn call<T: Send + 'static>(
        &self,
        epoch: LeaderEpoch,
        operation: impl FnOnce(&mut World) -> T,
    ) -> PersisterFuture<T> {
        let world = &mut *self.world.lock().unwrap();
        world.leader_epoch = world.leader_epoch.max(epoch.0);
        let result = if world.is_deleted {
            Err(PersisterError::Uninitialized)
        } else if epoch.0 < world.leader_epoch {
            Err(PersisterError::FencedLeaderEpoch)
        } else if self.env.random.below(100) < world.failure_percent {
            if self.env.random.below(2) == 0 {
                operation(world);
            }
            Err(PersisterError::Unavailable)
        } else {
            Ok(operation(world))
        };
        let (clock, latency) = (self.env.clock.clone(), Duration::from_millis(world.latency_ms));
        Box::pin(async move {
            if !latency.is_zero() {
                clock.sleep(latency).await;
            }
            result
        })
    }
}

impl SharePersister for FakeHost {
    fn read(&self, _: &SharePartitionKey, epoch: LeaderEpoch) -> PersisterFuture<ShareState> {
        self.call(epoch, |world| {
            let start_offset = world.start_offset;
            let batches = world.records.range(start_offset..).map(|(offset, stored)| StateBatch {
                first_offset: *offset,
                last_offset: *offset,
                delivery_count: stored.0,
                delivery_state: stored.1,
            });
            let batches = batches.collect();
            ShareState { state_epoch: 1, start_offset, delivery_complete_count: -1, batches }
        })
    }

    fn write(
        &self,
        _: &SharePartitionKey,
        epoch: LeaderEpoch,
        change: ShareState,
    ) -> PersisterFuture<()> {
        self.call(epoch, |world| {
            world.write_count += 1;
            world.start_offset = world.start_offset.max(change.start_offset);
            for batch in change.batches {
                for offset in batch.first_offset..=batch.last_offset {
                    let stored = world.records.entry(offset).or_default();
                    *stored = (batch.delivery_count, batch.delivery_state).max(*stored);
                }
            }
        })
    }
}

impl ShareHost for FakeHost {
    fn persister(&self) -> &dyn SharePersister {
        self
    }

    fn reader(&self) -> &ReplicaReader {
        &self.replicas.reader
    }

    fn headroom(&self) -> &Headroom {
        &self.headroom
    }

    fn has_peers(&self) -> bool {
        self.world.lock().unwrap().has_peers
    }

    fn share_settings(&self, _: &Arc<str>) -> ShareSettings {
        static CONFIG: std::sync::LazyLock<BrokerConfig> =
            std::sync::LazyLock::new(Default::default);
        ShareSettings::resolve(Some(&self.world.lock().unwrap().settings), &CONFIG.group)
    }

    fn prepare_dead_letter_topic<'a>(&'a self, _: &'a str) -> DeadLetterFuture<'a, usize> {
        Box::pin(async { Ok(2_000) })
    }

    fn write_dead_letters<'a>(
        &'a self,
        _: &'a str,
        _: i32,
        batch: Bytes,
    ) -> DeadLetterFuture<'a, ()> {
        assert!(batch.len() <= 2_000);
        let mut world = self.world.lock().unwrap();
        if world.refuses_letters {
            return Box::pin(async { Err("no topic".to_owned()) });
        }
        world.letters.extend(records(&batch).map(Result::unwrap));
        Box::pin(async { Ok(()) })
    }
}

/// The group `g` on partition 0 of `t`, from offset 0 on.
struct Queue {
    node: TestNode,
    host: Arc<FakeHost>,
}

impl Queue {
    fn on(node: TestNode, settings: &[(&str, &str)]) -> Self {
        let settings = settings.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        let world = Mutex::new(World { settings, ..World::default() });
        let (replicas, env) = (node.replicas.clone(), node.env.clone());
        Self {
            node,
            host: Arc::new(FakeHost { replicas, env, headroom: Headroom::default(), world }),
        }
    }

    /// The log has batches of these sizes.
    async fn new(sizes: &[usize], settings: &[(&str, &str)]) -> Self {
        let queue = Self::on(TestNode::with_topic(&[]), settings);
        for size in sizes {
            queue.append(*size).await;
        }
        queue
    }

    async fn append(&self, size: usize) {
        self.node.append(batch(&vec!["v"; size])).await;
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.host.world.lock().unwrap()
    }

    fn shares(&self) -> &ShareManager {
        &self.node.replicas.shares
    }

    fn join(&self, member: &str) -> ShareCall {
        self.join_group("g", member)
    }

    fn join_group(&self, group: &str, member: &str) -> ShareCall {
        let key = ShareSessionKey { group_id: group.into(), member_id: member.into() };
        let settings = self.host.share_settings(&key.group_id);
        let session = self.shares().open_session(key, connection_of(member), 100).unwrap();
        let call = ShareCall { host: self.host.clone(), session, settings, access: None };
        self.shares().update_session(&call, [ID].into_iter(), std::iter::empty()).unwrap();
        call
    }

    fn disconnect(&self, member: &str) {
        self.shares().handle_disconnection(&connection_of(member), &*self.host);
    }

    async fn try_fetch(
        &self,
        call: &ShareCall,
        params: ShareFetchParams,
    ) -> Result<ShareDelivery, ShareError> {
        let result = self.shares().fetch(call, params).await.pop();
        result.map_or_else(|| Ok(ShareDelivery::default()), |(_, result)| result)
    }

    /// The acquired ranges with their delivery counts.
    async fn fetch(&self, call: &ShareCall, params: ShareFetchParams) -> Vec<(Range<Offset>, i16)> {
        let acquired = self.try_fetch(call, params).await.unwrap().acquired;
        acquired.into_iter().map(|it| (it.offsets, it.delivery_count)).collect()
    }

    async fn acknowledge(
        &self,
        call: &ShareCall,
        offsets: Range<Offset>,
        kinds: &[AcknowledgeType],
    ) -> Result<(), ShareError> {
        let types: Vec<i8> = kinds.iter().map(|kind| *kind as i8).collect();
        let (first_offset, last_offset) = (offsets.start, offsets.end - 1);
        let all = [(ID, vec![Acknowledgement { first_offset, last_offset, types: &types }])].into();
        self.shares().acknowledge(call, &all, true).await.remove(0).1
    }

    async fn sleep(&self, seconds: u64) {
        self.node.env.clock.sleep(Duration::from_secs(seconds)).await;
    }

    fn elect(&mut self, leader: i32) {
        self.node.apply([partition_change(1, 0, leader, None)]);
    }

    fn metric(&self, name: &str) -> Option<i64> {
        let page = self.node.metrics.render();
        let line = page.lines().find(|line| line.contains(&format!("{name}{{group=\"g\"")))?;
        line.rsplit(' ').next()?.parse().ok()
    }
}

fn connection_of(member: &str) -> ShareConnection {
    ShareConnection { peer: ([127, 0, 0, 1], 1).into(), listener: member.into() }
}

fn about(max_records: i64) -> ShareFetchParams {
    let limit = AcquireLimit { max_records, batch_size: max_records, is_exact: false };
    ShareFetchParams {
        max_wait: Duration::ZERO,
        min_bytes: 1,
        max_bytes: 1 << 20,
        limit,
        access_revision: Some(0),
        takes_lone_markers: false,
    }
}

fn exactly(max_records: i64) -> ShareFetchParams {
    let params = about(max_records);
    ShareFetchParams { limit: AcquireLimit { is_exact: true, ..params.limit }, ..params }
}

fn waiting(params: ShareFetchParams) -> ShareFetchParams {
    ShareFetchParams { max_wait: Duration::from_secs(100), ..params }
}

fn batches_in(delivery: &ShareDelivery) -> Vec<Range<Offset>> {
    let ResponseRecords::InMemory(bytes) = &delivery.records else { panic!("not copied") };
    batches(bytes).map(|it| it.unwrap().0).map(|it| it.base_offset..it.next_offset()).collect()
}

fn letter_header(letter: &Record, name: &str) -> String {
    let header = letter.headers.iter().find(|header| header.key.ends_with(name.as_bytes()));
    String::from_utf8(header.unwrap().value.clone().unwrap().into()).unwrap()
}
