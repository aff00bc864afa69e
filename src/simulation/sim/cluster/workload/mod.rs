//! The clients that work while faults are injected. `../model/` judges what they are told.
//!
//! - `producer.rs`, `transactions.rs`, `consumer.rs`: writing and reading.
//! - `sessions.rs`: a consumer that notices a lost wakeup.

mod consumer;
mod producer;
mod sessions;
mod transactions;

use std::time::Duration;

use super::hosts::SimCluster;
use super::model::PartitionKey;
use super::offsets::{OffsetCommitter, fetch_offset_in};
use super::topics::TopicOwner;
use super::{LEDGER_TOPIC, RECOVERY_TIME, operator, topics};
pub use consumer::Consumer;
use ottla_base::env::JoinHandle;
use ottla_metadata::GROUP_TOPIC;
use producer::{Delivery, Producer};
use transactions::TxnProducer;

/// Twice `transaction.max.timeout.ms` and a few rounds, since a leader that returns begins to wait anew.
const ORPHAN_LIFETIME_MAX: Duration = Duration::from_secs(180);

/// A partition that the clients use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    pub topic: &'static str,
    pub key: PartitionKey,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientKind {
    Idempotent,
    /// A producer that never retries.
    AtMostOnce {
        acks: i16,
    },
    Processor,
    Sink,
    Browser,
    Session,
    Committer,
    /// It creates and deletes the topic of this name.
    TopicOwner(&'static str),
}

pub struct Workload {
    targets: Vec<Target>,
    tasks: Vec<JoinHandle<()>>,
    committer: Option<JoinHandle<OffsetCommitter>>,
    transactional_ids: Vec<&'static str>,
}

impl Workload {
    /// A usual mix of clients, on the ledger.
    pub async fn start(cluster: &SimCluster) -> Self {
        use ClientKind::*;
        topics::create_ledger(&mut cluster.insisting_client()).await;
        Self::start_on(
            cluster,
            &[LEDGER_TOPIC],
            &[Idempotent, Processor, Session, Committer, TopicOwner("left")],
        )
    }

    /// The groups commit their offsets for the first of the `topics`.
    pub fn start_on(cluster: &SimCluster, topics: &[&'static str], kinds: &[ClientKind]) -> Self {
        cluster.model().is_workload_over = false;
        let mut targets = Vec::new();
        for topic in topics {
            let keys = cluster.observer().records.keys_of(topic);
            targets.extend(keys.into_iter().map(|key| Target { topic, key }));
        }
        let mut workload =
            Self { targets, tasks: Vec::new(), committer: None, transactional_ids: Vec::new() };
        kinds.iter().for_each(|kind| workload.start_client(cluster, *kind));
        workload
    }

    fn start_client(&mut self, cluster: &SimCluster, kind: ClientKind) {
        let tasks = &cluster.client_env.tasks;
        let client = cluster.client();
        let targets = self.targets.clone();
        let mut txn_producer = |id| {
            self.transactional_ids.push(id);
            TxnProducer::new(cluster.client(), id, self.targets.clone())
        };
        let task = match kind {
            ClientKind::Idempotent => {
                tasks.spawn_data(Producer::new(client, Delivery::Idempotent).run(targets))
            }
            ClientKind::AtMostOnce { acks } => {
                tasks.spawn_data(Producer::new(client, Delivery::AtMostOnce { acks }).run(targets))
            }
            ClientKind::Processor => {
                tasks.spawn_data(transactions::process(txn_producer("processor")))
            }
            ClientKind::Sink => {
                tasks.spawn_data(transactions::sink(txn_producer("sink-0"), txn_producer("sink-1")))
            }
            ClientKind::Browser => tasks.spawn_data(consumer::browse(client, targets)),
            ClientKind::Session => tasks.spawn_data(sessions::consume(client)),
            ClientKind::TopicOwner(name) => tasks.spawn_data(TopicOwner::new(client, name).run()),
            ClientKind::Committer => {
                let committer = OffsetCommitter::for_topic(client, targets[0].topic);
                return self.committer = Some(tasks.spawn_data(committer.run()));
            }
        };
        self.tasks.push(task);
    }

    /// Ends the clients in the middle of their work.
    pub fn abort(&mut self) {
        self.tasks.drain(..).for_each(|task| task.abort());
        self.committer.take().inspect(|task| task.abort());
    }

    /// Ends the work, and asserts that a cluster without faults has kept all of it.
    pub async fn verify(mut self, cluster: &SimCluster) {
        cluster.model().is_workload_over = true;
        for task in self.tasks.drain(..) {
            task.await.expect("finished");
        }
        self.end_transactions(cluster).await;
        if let Some(committer) = self.committer {
            committer.await.expect("finished").verify().await;
        }
        cluster.observer().records.verify_unique_batches();
        let group_offsets = cluster.observer().records.verify_transactions();
        for (group, expected) in group_offsets {
            if expected.is_some()
                && !cluster.observer().records.has_coordinator_lost(GROUP_TOPIC, group)
            {
                let offset =
                    fetch_offset_in(&mut cluster.insisting_client(), group, self.targets[0].topic)
                        .await;
                assert_eq!(offset, expected, "the offset of {group} is not its last transaction's");
            }
        }
        topics::verify_topics(&mut cluster.client()).await;
    }

    /// Fences the producers. What a loss has left hanging ends by itself or by an operator's hand, and
    /// nothing else may hang.
    async fn end_transactions(&self, cluster: &SimCluster) {
        for id in &self.transactional_ids {
            let mut producer =
                Producer::new(cluster.insisting_client(), Delivery::Transactional(id));
            producer.init().await.expect("a new instance fences the old one");
        }
        let mut keys = cluster.observer().records.keys_of(GROUP_TOPIC);
        keys.extend(self.targets.iter().map(|it| it.key));
        let is_operator_patient = cluster.random.below(2) == 0;
        for key in keys {
            if is_operator_patient {
                wait_for_orphans(cluster, key).await;
            }
            let is_stable = |cluster: &SimCluster| cluster.observer().records.is_stable(key);
            let may_hang = |id| cluster.observer().records.may_hang(key, id);
            operator::abort_transactions(&mut cluster.insisting_client(), key, &may_hang).await;
            let is_stable = cluster.holds_within(RECOVERY_TIME, is_stable).await;
            assert!(is_stable, "a transaction hangs\n{}", cluster.observer().records[key]);
        }
    }
}

/// Asserts that the leader ends the transactions that a loss has left hanging.
pub async fn wait_for_orphans(cluster: &SimCluster, key: PartitionKey) {
    let has_none = |it: &SimCluster| !it.observer().records.has_orphan(key);
    let has_ended = cluster.holds_within(ORPHAN_LIFETIME_MAX, has_none).await;
    assert!(has_ended, "an orphan stays open\n{}", cluster.observer().records[key]);
}
