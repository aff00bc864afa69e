//! The producers of both topics, and the `read_committed` consumer and the group of the first.

use std::collections::BTreeMap;

use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest, TransactionalId};
use tokio::task::JoinHandle;

use super::super::super::client::topic_name;
use super::super::super::model::RecordValue;
use super::super::super::txns::{READ_COMMITTED, TXN_ENDED_ERRORS, visit_committed_records};
use super::super::client::{ClusterClient, Destination};
use super::super::hosts::SimCluster;
use super::super::{RECOVERY_TIME, offsets, topics};
use super::{KEYS_TOPIC, TOPIC};
use ottla_base::common::{Offset, ProducerEpoch, ProducerId};
use ottla_protocol::batch::{BatchBuilder, BatchProducer};

const OFFSET_OUT_OF_RANGE: i16 = 1;
/// NOT_LEADER_OR_FOLLOWER, KAFKA_STORAGE_ERROR, OFFSET_NOT_AVAILABLE, and those of stale metadata.
const RETRIABLE_FETCH_ERRORS: [i16; 7] = [6, 56, 78, 3, 74, 75, 100];

/// Without a name it is only idempotent. After a `None`, it must be initialised anew.
pub struct Producer {
    client: ClusterClient,
    topic: &'static str,
    name: Option<&'static str>,
    /// After a loss of markers, a commit would also cover the transaction that was left hanging.
    has_aborted: bool,
}

impl Producer {
    /// Ends after the workload, with no transaction open.
    pub async fn run(client: ClusterClient, topic: &'static str, name: Option<&'static str>) {
        let mut producer = Self { client, topic, name, has_aborted: false };
        while producer.run_until_error().await.is_none() {
            producer.client.think().await;
        }
    }

    fn transactional_id(&self) -> Option<TransactionalId> {
        self.name.map(|name| TransactionalId(name.into()))
    }

    fn check(&self, code: i16) -> Option<()> {
        let has_ended = self.name.is_some() && TXN_ENDED_ERRORS.contains(&code);
        assert!(code == 0 || has_ended, "producer {:?}: error {code}", self.name);
        (code == 0).then_some(())
    }

    async fn run_until_error(&mut self) -> Option<()> {
        let coordinator = self.name.map_or(Destination::AnyBroker, Destination::TxnCoordinator);
        let request = InitProducerIdRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_transaction_timeout_ms(60_000);
        let response = self.client.request(coordinator, &request, 4, |it| it.error_code).await?;
        self.check(response.error_code)?;
        let mut producer = BatchProducer {
            id: ProducerId(response.producer_id.0),
            epoch: ProducerEpoch(response.producer_epoch),
            base_sequence: 0,
            transactional: self.name.is_some(),
        };
        loop {
            let mut records = Vec::new();
            for _ in 0..=self.client.below(3) {
                records.extend(self.produce(&mut producer).await?);
                self.client.think().await;
            }
            if let Some(id) = self.transactional_id() {
                if !self.has_aborted || self.client.below(3) == 0 {
                    records.clear();
                }
                records.iter().for_each(|it| _ = self.client.model().tiering.hidden.remove(&it.1));
                let request = EndTxnRequest::default()
                    .with_transactional_id(id)
                    .with_producer_id(producer.id.0.into())
                    .with_producer_epoch(producer.epoch.0)
                    .with_committed(!records.is_empty());
                let end = self.client.request(coordinator, &request, 5, |it| it.error_code).await?;
                self.check(end.error_code)?;
                (producer.epoch, producer.base_sequence) = (ProducerEpoch(end.producer_epoch), 0);
                self.has_aborted = true;
            }
            let mut model = self.client.model();
            for (offset, value) in records {
                match self.topic {
                    KEYS_TOPIC => model.tiering.keys.confirm_write(offset, value),
                    _ => model.tiering.observe_record(offset, value),
                }
            }
            if model.is_workload_over {
                return Some(());
            }
        }
    }

    /// Repeats a batch until it is answered, so that any new replica must know its producer.
    async fn produce(
        &mut self,
        producer: &mut BatchProducer,
    ) -> Option<Vec<(Offset, RecordValue)>> {
        let (id, client) = (self.transactional_id(), &mut self.client);
        let values = Vec::from_iter((0..=client.below(4) / 3).map(|_| client.model().next_value()));
        client.model().tiering.hidden.extend(values.iter().filter(|_| producer.transactional));
        let mut batch = BatchBuilder::new(0).producer(*producer);
        for value in &values {
            let (key, value) = if self.topic == KEYS_TOPIC {
                let write = client.model().tiering.keys.plan_write(*value, &client.env.random);
                (Some(write.key), write.value)
            } else {
                (None, Some(*value))
            };
            let [key, value] = [key, value].map(|it| it.map(|it| it.to_be_bytes().to_vec()));
            batch.push(client.env.clock.wall_ms(), key.as_deref(), value.as_deref(), &[]);
            producer.base_sequence += 1;
        }
        let topic = TopicProduceData::default().with_name(topic_name(self.topic));
        let request = topics::produce_request(topic, 0, batch.build()).with_transactional_id(id);
        let topic_id = client.observer.lock().newest_image().topics().id(self.topic);
        let leader = Destination::Leader { topic_id: topic_id.expect("a topic").0, index: 0 };
        let result = loop {
            let response = client.request(leader, &request, 12, |response| {
                response.responses[0].partition_responses[0].error_code
            });
            if let Some(mut response) = response.await {
                break response.responses.remove(0).partition_responses.remove(0);
            }
        };
        self.check(result.error_code)?;
        Some((result.base_offset..).zip(values).collect())
    }
}

/// Checks one fetch against the model, and returns the consumer's next position if it has moved.
pub async fn fetch(client: &mut ClusterClient, from: Offset) -> Option<Offset> {
    let partition = client.observer.lock().newest_image().topic(TOPIC)?.partition(0)?.clone();
    let topic_id = client.model().tiering.topic_id.0;
    let mut request = topics::fetch_request(topic_id, 0, from, READ_COMMITTED).with_min_bytes(1);
    request.topics[0].partitions[0].current_leader_epoch = partition.leader_epoch.0;
    request.topics[0].partitions[0].partition_max_bytes = [200, 1 << 20][client.below(2)];
    let response = client.call_broker(partition.leader?.0, &request, 13).await?;
    let (data, model) = (&response.responses[0].partitions[0], &mut client.model().tiering);
    match data.error_code {
        0 => {}
        OFFSET_OUT_OF_RANGE if from < model.start_max => return Some(from + 1),
        code if RETRIABLE_FETCH_ERRORS.contains(&code) => return None,
        code => panic!("error {code} at {from}, with a start of at most {}", model.start_max),
    }
    let next = model.observe_batches(from, data.records.as_ref()?);
    let mut records = BTreeMap::new();
    visit_committed_records(data, from, |offset, value| _ = records.insert(offset, value));
    records.iter().for_each(|(offset, value)| model.observe_record(*offset, *value));
    let missing = model.visible.range(from..next).find(|it| !records.contains_key(it.0));
    assert_eq!(missing, None, "a fetch at {from} hides a committed record");
    (next > from).then_some(next)
}

/// Commits the offset after the last record, which the bucket may not have yet.
pub async fn commit_position(client: &mut ClusterClient) {
    let offset = client.model().tiering.visible.keys().next_back().map_or(0, |last| last + 1);
    offsets::commit_offset(client, TOPIC, offset).await;
}

pub async fn group_offset(cluster: &SimCluster) -> Offset {
    let mut client = cluster.insisting_client();
    offsets::fetch_offset_in(&mut client, offsets::GROUP, TOPIC).await.expect("served")
}

/// The consumer comes last.
pub fn start_clients(cluster: &SimCluster) -> Vec<JoinHandle<()>> {
    cluster.model().is_workload_over = false;
    let (tasks, mut committer) = (&cluster.client_env.tasks, cluster.client());
    let start = |topic, name| tasks.spawn_data(Producer::run(cluster.client(), topic, name));
    let mut clients = Vec::from([None, Some("a"), Some("b")].map(|name| start(TOPIC, name)));
    if cluster.model().tiering.keys.topic_id.is_some() {
        clients.extend([None, Some("c"), Some("d")].map(|name| start(KEYS_TOPIC, name)));
    }
    clients.push(tasks.spawn_data(async move {
        while committer.think().await {
            commit_position(&mut committer).await;
        }
    }));
    clients.push(tasks.spawn_data(consume(cluster.client())));
    clients
}

pub async fn end_clients(cluster: &SimCluster, clients: Vec<JoinHandle<()>>) {
    cluster.model().is_workload_over = true;
    let have_ended = |_: &SimCluster| clients.iter().all(JoinHandle::is_finished);
    cluster.wait_until(RECOVERY_TIME, "the clients end", have_ended).await;
}

/// Reads short runs from anywhere in the history.
pub async fn consume(mut client: ClusterClient) {
    while client.think().await {
        let last = client.model().tiering.visible.keys().next_back().copied().unwrap_or(0);
        let mut offset = client.below(last as usize + 1) as Offset;
        for _ in 0..3 {
            offset = fetch(&mut client, offset).await.unwrap_or(offset).min(last);
        }
    }
}
