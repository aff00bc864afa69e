//! Brings partitions and coordinators to agree again after either has lost records, as in a power cut.
//!
//! A transaction that no coordinator will end is an orphan, which its partition's leader ends. A
//! producer that has gone further than its coordinator knows gets a new id at its next start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::{Broker, QueryMessage};
use ottla_base::common::{IntoBTree, ProducerId, TopicPartition, TransactionalId, TxnEnd, millis};
use ottla_base::env::Instant;
use ottla_base::reached;
use ottla_coordinator::txn::{IdleProducer, ProducerIdAndEpoch};
use ottla_metadata::TXN_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::OttlaQueryRequest;
use ottla_replica::{Partition, ProducerInLog};

pub(crate) const QUERY_NAME: &str = "transaction-losses";
/// How long a starting producer waits for the brokers if a loss may have happened, and otherwise.
const INHERITED_TIMEOUT: Duration = Duration::from_secs(4);
const ROUTINE_TIMEOUT: Duration = Duration::from_millis(500);
/// The search runs at most this often in one `transaction.max.timeout.ms`.
const ROUNDS_PER_TIMEOUT: u32 = 16;

#[derive(Default, Serialize, Deserialize)]
struct LossQuery {
    /// A producer id with the epoch at which its coordinator has no open transaction for it.
    idle_producer: Option<(i64, i16)>,
    /// An epoch of that producer that has had only one transaction, and that committed.
    committed_epoch: Option<i16>,
    /// How long to wait for slow partitions, so that the report of the others still comes in time.
    patience: Duration,
    /// The producer ids of transactions that may be orphans.
    suspects: Vec<i64>,
}

#[derive(Default, Serialize, Deserialize)]
struct LossReport {
    /// A partition has a later epoch of the idle producer, or an open transaction.
    is_producer_ahead: bool,
    /// A partition cannot tell that, because it waits for its disk.
    has_gaps: bool,
    /// The partitions of `__transaction_state` that the other fields speak for.
    shards: Vec<i32>,
    /// The producer id, topic and partition of each marker that is still to come.
    pending_markers: Vec<(i64, String, i32)>,
    /// Each producer id with an epoch that has had only one transaction, and that committed.
    commits: Vec<(i64, i16)>,
}

/// An open transaction, with the marker that aborts it unless it gets further records.
struct Suspect {
    abort: TxnEnd,
    unchanged_since: Instant,
}

type Suspects = BTreeMap<(TopicPartition, ProducerId), Suspect>;

impl Broker {
    /// The producer of `id` as its coordinator knows it, if a partition shows that to be out of date,
    /// or may do so later. A client that names its epoch shows by itself whether that is current.
    pub(crate) async fn find_outdated_producer(
        &self,
        id: &TransactionalId,
        expected: Option<ProducerIdAndEpoch>,
    ) -> Option<ProducerIdAndEpoch> {
        let IdleProducer { producer, last_commit, is_inherited } =
            self.txns.unconfirmed_producer(id)?;
        let timeout = if is_inherited { INHERITED_TIMEOUT } else { ROUTINE_TIMEOUT };
        let query = LossQuery {
            idle_producer: Some((producer.id.0, producer.epoch.0)),
            committed_epoch: last_commit.map(|it| it.epoch.0),
            patience: timeout / 2,
            suspects: Vec::new(),
        };
        let reports = self.ask_all_brokers(&query, timeout).await;
        let has_gaps = || {
            reports.iter().any(|report| report.as_ref().is_none_or(|it| it.has_gaps))
                || self.image().topics().partitions().any(|(_, _, it)| it.leader.is_none())
        };
        let reason = if reports.iter().flatten().any(|it| it.is_producer_ahead) {
            "a transaction's state or marker was lost, as in a power cut"
        } else if is_inherited && expected.is_none() && has_gaps() {
            "a partition that is away may have a transaction that its coordinator has lost"
        } else {
            return None;
        };
        reached!("producer id replaced after a loss");
        let producer_id = producer.id.0;
        tracing::warn!(transactional_id = ?id, producer_id, "{reason}; its producer gets a new id");
        Some(producer)
    }

    /// Runs until the future is dropped. It has no timer before there are transactions.
    pub async fn end_orphans(self: Arc<Self>) {
        let mut applied = self.applied_metadata.applied_offset();
        while self.image().topic(TXN_TOPIC).is_none() && applied.changed().await.is_ok() {}
        let (clock, mut suspects) = (&self.env.clock, Suspects::new());
        loop {
            let config = self.config.load_full();
            let timeout = millis(config.txn.max_timeout_ms);
            clock
                .sleep(millis(config.txn.abort_interval_ms).max(timeout / ROUNDS_PER_TIMEOUT))
                .await;
            suspects = self.find_suspects(&suspects);
            let overdue =
                suspects.iter().filter(|(_, it)| it.unchanged_since + timeout <= clock.now());
            let aborts = Vec::from_iter(overdue.map(|((name, _), it)| (name.clone(), it.abort)));
            if !aborts.is_empty() {
                self.end_disowned(aborts).await;
            }
        }
    }

    /// The ages are by this broker's clock, because a record's timestamp can be anything.
    fn find_suspects(&self, known: &Suspects) -> Suspects {
        let mut suspects = Suspects::new();
        for partition in self.replicas.topics.local_partitions() {
            for abort in partition.aborts_of_open_txns() {
                let key = (partition.name(), abort.producer_id);
                let since =
                    known.get(&key).filter(|it| it.abort == abort).map(|it| it.unchanged_since);
                suspects.insert(
                    key,
                    Suspect { abort, unchanged_since: since.unwrap_or(self.env.clock.now()) },
                );
            }
        }
        suspects
    }

    async fn end_disowned(&self, mut markers: Vec<(TopicPartition, TxnEnd)>) {
        let suspects = markers.iter().map(|(_, it)| it.producer_id.0).collect();
        let query = LossQuery { suspects, ..LossQuery::default() };
        let timeout = millis(self.config.load().network.request_timeout_ms);
        let reports =
            Vec::from_iter(self.ask_all_brokers(&query, timeout).await.into_iter().flatten());
        let shards = reports.iter().flat_map(|it| it.shards.iter().copied()).into_btree_set();
        if self.image().topic(TXN_TOPIC).is_none_or(|it| it.partitions.len() != shards.len()) {
            tracing::warn!(
                partition = %markers[0].0, count = markers.len(),
                "overdue transactions stay open until every transaction coordinator has answered"
            );
            return;
        }
        let pending = reports.iter().flat_map(|it| &it.pending_markers).into_btree_set();
        markers.retain(|(name, it)| {
            !pending.contains(&(it.producer_id.0, name.topic.to_string(), name.partition))
        });
        for (_, marker) in &mut markers {
            let producer = (marker.producer_id.0, marker.producer_epoch.0);
            marker.commit = reports.iter().any(|it| it.commits.contains(&producer));
        }
        self.write_orphans_markers(markers).await;
    }

    async fn write_orphans_markers(&self, markers: Vec<(TopicPartition, TxnEnd)>) {
        let codes = self.markers.write(markers.clone()).await;
        for ((partition, marker), code) in markers.iter().zip(codes) {
            let producer_id = marker.producer_id.0;
            if code != ErrorCode::None {
                tracing::info!(%partition, producer_id, error = code.name(), "a hanging transaction stays open for now");
                continue;
            }
            let event = match marker.commit {
                true => "committed a transaction whose marker was lost",
                false => "aborted a hanging transaction that no coordinator knows",
            };
            reached!("end of an orphan");
            tracing::warn!(%partition, producer_id, "{event}");
        }
    }

    /// Has `None` for each broker that does not answer.
    async fn ask_all_brokers(
        &self,
        query: &LossQuery,
        timeout: Duration,
    ) -> Vec<Option<LossReport>> {
        let json = serde_json::to_string(query).unwrap_or_default();
        let message = QueryMessage { user: None, name: QUERY_NAME.to_owned(), json };
        let request =
            OttlaQueryRequest { message: serde_json::to_vec(&message).unwrap_or_default().into() };
        let image = self.image();
        let others =
            Vec::from_iter(image.alive_brokers().map(|it| it.id).filter(|id| *id != self.id));
        let calls = others.into_iter().map(|id| self.txn_peers.try_call(id, &request, 0, timeout));
        let mut reports = Vec::new();
        for response in join_all(calls).await {
            let message = response.ok().map(|it| it.message);
            reports.push(message.map(|it| serde_json::from_slice(&it).unwrap_or_default()));
        }
        let clock = &self.env.clock;
        reports.push(clock.timeout_at(clock.deadline_in(timeout), self.report_losses(query)).await);
        reports
    }

    pub(crate) async fn answer_loss_query(&self, json: &str) -> Option<Bytes> {
        let query = serde_json::from_slice(json.as_bytes()).ok()?;
        serde_json::to_vec(&self.report_losses(&query).await).ok().map(Bytes::from)
    }

    async fn report_losses(&self, query: &LossQuery) -> LossReport {
        if let Some((id, epoch)) = query.idle_producer {
            let producer = ProducerIdAndEpoch::new(id, epoch);
            return self.settle_producer(producer, query).await;
        }
        let mut report = LossReport::default();
        let ids: BTreeSet<_> = query.suspects.iter().copied().map(ProducerId).into_btree_set();
        for (shard, outcomes) in self.txns.describe_producers(&ids).await {
            report.shards.push(shard);
            for (id, TopicPartition { topic, partition }) in outcomes.pending_markers {
                report.pending_markers.push((id.0, topic.to_string(), partition));
            }
            report.commits.extend(outcomes.commits.iter().map(|it| (it.id.0, it.epoch.0)));
        }
        report
    }

    /// Writes the lost markers of the committed transaction, and reports whether a partition is still
    /// ahead of a coordinator that has `producer` idle.
    async fn settle_producer(&self, producer: ProducerIdAndEpoch, query: &LossQuery) -> LossReport {
        let deadline = self.env.clock.deadline_in(query.patience.min(INHERITED_TIMEOUT));
        let partitions = self.replicas.topics.local_partitions();
        let doubtful = self.find_doubtful(partitions, producer, deadline).await;
        let mut commits = Vec::new();
        for (partition, in_log) in &doubtful {
            let abort = in_log.as_ref().and_then(|it| it.abort);
            let own = abort.filter(|it| Some(it.producer_epoch.0) == query.committed_epoch);
            commits.extend(own.map(|it| (partition.name(), TxnEnd { commit: true, ..it })));
        }
        self.write_orphans_markers(commits).await;
        let partitions = doubtful.into_iter().map(|(partition, _)| partition).collect();
        let rest = self.find_doubtful(partitions, producer, deadline).await;
        LossReport {
            is_producer_ahead: rest.iter().any(|(_, in_log)| in_log.is_some()),
            has_gaps: rest.iter().any(|(_, in_log)| in_log.is_none()),
            ..LossReport::default()
        }
    }

    /// Those of `partitions` that are ahead of a coordinator that has `producer` idle, or cannot tell.
    async fn find_doubtful(
        &self,
        partitions: Vec<Arc<Partition>>,
        producer: ProducerIdAndEpoch,
        deadline: Instant,
    ) -> Vec<(Arc<Partition>, Option<ProducerInLog>)> {
        if partitions.is_empty() {
            return Vec::new();
        }
        let search = self.env.tasks.spawn_blocking(move || {
            let producers = partitions.into_iter().map(|partition| {
                let in_log = partition.find_producer(producer.id, producer.epoch, deadline);
                (partition, in_log)
            });
            producers.filter(|(_, in_log)| in_log.as_ref().is_none_or(|it| it.is_ahead)).collect()
        });
        search.await.unwrap_or_default()
    }
}
