//! What share partitions need of their broker: settings, the share coordinator and dead-letter topics.

use std::sync::Arc;

use bytes::Bytes;

use crate::Broker;
use crate::auto_create::{create_once, new_topic};
use crate::convert::wire_str;
use crate::error_mapping::code_from_number;
use ottla_base::common::{BrokerId, VerificationGuard, millis};
use ottla_base::env::Headroom;
use ottla_config::ShareSettings;
use ottla_controller::SHARE_FEATURE;
use ottla_metadata::ConfigResource;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use ottla_replica::share::{DeadLetterFuture, ShareHost, SharePersister};
use ottla_replica::{PartitionAppend, ProduceParams, ReplicaReader, RetriableReplicaError};

/// The `share.version` that has dead letters.
const DEAD_LETTER_LEVEL: i16 = 2;
const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";
const PRODUCE_VERSION: i16 = 11;
const PRODUCE_TIMEOUT_MS: i32 = 15_000;

impl ShareHost for Broker {
    fn persister(&self) -> &dyn SharePersister {
        &*self.share_persister
    }

    fn reader(&self) -> &ReplicaReader {
        &self.replicas.reader
    }

    fn headroom(&self) -> &Headroom {
        &self.headroom
    }

    fn has_peers(&self) -> bool {
        self.applied_metadata.borrow_image().has_several_brokers()
    }

    fn share_settings(&self, group_id: &Arc<str>) -> ShareSettings {
        let image = self.applied_metadata.borrow_image();
        let overrides = image.configs(&ConfigResource::group(group_id.clone()));
        let mut settings =
            ShareSettings::resolve(overrides.map(|it| &**it), &self.config.load().group);
        let is_unsupported = |_: &mut _| image.feature_level(SHARE_FEATURE) < DEAD_LETTER_LEVEL;
        if settings.dead_letter_topic.take_if(is_unsupported).is_some() {
            self.warn_of_feature("a group's dead-letter topic is ignored", "share.version=2");
        }
        settings
    }

    fn prepare_dead_letter_topic<'a>(&'a self, name: &'a str) -> DeadLetterFuture<'a, usize> {
        Box::pin(async move {
            let config = self.config.load_full();
            let prefix = &config.group.deadletterqueue_topic_name_prefix;
            if !name.starts_with(prefix) {
                return Err(format!("the topic's name must begin with `{prefix}`"));
            }
            if config.group.deadletterqueue_auto_create_topics_enable
                && self.image().topic(name).is_none()
            {
                create_topic(self, name).await?;
            }
            match self.replicas.topics.by_name(name).map(|topic| topic.config()) {
                None => Err(format!("create the topic, with `{ENABLE_KEY}=true`")),
                Some(it) if it.errors_deadletterqueue_group_enable => {
                    Ok(it.max_message_bytes as usize)
                }
                Some(_) => Err(format!("set `{ENABLE_KEY}=true` on the topic")),
            }
        })
    }

    fn write_dead_letters<'a>(
        &'a self,
        name: &'a str,
        source: i32,
        batch: Bytes,
    ) -> DeadLetterFuture<'a, ()> {
        let target = self.image().topic(name).and_then(|topic| {
            let index = source.checked_rem(topic.partition_count())?;
            Some((index, topic.partition(index)?.leader?))
        });
        Box::pin(async move {
            match target.ok_or("the topic's partition has no leader")? {
                (index, leader) if leader == self.id => {
                    produce_here(self, name, index, batch).await
                }
                (index, leader) => produce_on(self, leader, name, index, batch).await,
            }
        })
    }
}

async fn create_topic(broker: &Broker, name: &str) -> Result<(), String> {
    let mut topic = new_topic(broker, name);
    topic.configs.push((ENABLE_KEY.to_owned(), Some("true".to_owned())));
    let topics = vec![topic];
    let Some(rejection) = create_once(broker, None, topics).await.pop() else { return Ok(()) };
    Err(format!("cannot create the topic: {}", rejection.error_message.as_deref().unwrap_or("")))
}

async fn produce_here(broker: &Broker, name: &str, index: i32, batch: Bytes) -> Result<(), String> {
    let topic = broker.replicas.topics.by_name(name);
    let append = PartitionAppend {
        topic: topic.ok_or(RetriableReplicaError::UnknownPartition.into()),
        partition: index,
        records: batch,
        verification_guard: VerificationGuard::NotRequired,
    };
    let params = ProduceParams {
        acks: -1,
        timeout: millis(PRODUCE_TIMEOUT_MS),
        version: PRODUCE_VERSION,
        internal_topics_allowed: false,
        partitions: vec![append],
        heavy_check_time: None,
    };
    let results = broker.replicas.writer.produce(params).await.wait().await;
    results.into_iter().try_for_each(|it| it.result).map_err(|error| error.to_string())
}

async fn produce_on(
    broker: &Broker,
    leader: BrokerId,
    name: &str,
    index: i32,
    batch: Bytes,
) -> Result<(), String> {
    let data = vec![PartitionProduceData { index, records: Some(batch) }];
    let topic = TopicProduceData::default().with_name(wire_str(name)).with_partition_data(data);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(PRODUCE_TIMEOUT_MS);
    let request = request.with_topic_data(vec![topic]);
    // Few batches are in flight, so the transactions' connections have room for them.
    let response = broker.txn_peers.call(leader, &request, PRODUCE_VERSION).await;
    let result = response.and_then(|mut it| it.responses.pop()?.partition_responses.pop());
    match result.map(|it| code_from_number(it.error_code)) {
        Some(ErrorCode::None) => Ok(()),
        Some(code) => Err(format!("broker {leader} answers {}", code.name())),
        None => Err(format!("broker {leader} does not answer")),
    }
}
