//! Whether ids may be given out: none may be in use that the leader does not see.

use super::{call_peer, no_leader};
use crate::Broker;
use crate::convert::wire_str;
use crate::handlers::{Call, Handler};
use ottla_base::common::Offset;
use ottla_coordinator::group::GroupError;
use ottla_metadata::{GROUP_TOPIC, PartitionRegistration, SCHEMAS_TOPIC};
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::{OffsetForLeaderEpochRequest, OttlaRegistryRequest, TopicName};
use ottla_registry::{ApiError, Code};

/// The group in which the instances of Confluent's registry elect their writer.
const CONFLUENT_GROUP: &str = "schema-registry";
const EPOCH_REQUEST_VERSION: i16 = 4;

fn foreign_writer() -> ApiError {
    Code::NotPermitted.with(format!(
        "Another registry writes to {SCHEMAS_TOPIC}: the group {CONFLUENT_GROUP} has members. Send changes to that one, or stop it."
    ))
}

impl Broker {
    pub(super) async fn check_registry_may_write(&self) -> Result<(), ApiError> {
        if self.image().is_read_only() {
            return Err(Code::NotPermitted.with("This broker serves a bucket read-only."));
        }
        if self.are_schemas_mirrored() {
            return Err(Code::NotPermitted.with(format!(
                "{SCHEMAS_TOPIC} is a mirror. Until it is opened, send changes to the source's registry."
            )));
        }
        self.check_other_partitions().await?;
        self.check_registry_group().await
    }

    pub(super) fn are_schemas_mirrored(&self) -> bool {
        self.image().topic(SCHEMAS_TOPIC).is_some_and(|topic| topic.is_closed())
    }

    /// Only the first partition is read. Others cannot be removed, and do no harm while empty.
    pub(super) async fn check_other_partitions(&self) -> Result<(), ApiError> {
        let image = self.image();
        let Some(topic) = image.topic(SCHEMAS_TOPIC) else { return Ok(()) };
        for index in 1..topic.partition_count() {
            let Some(partition) = topic.partition(index) else { continue };
            let end_offset = self.schemas_end_offset(index, partition).await;
            if end_offset.ok_or_else(|| no_leader(&format!("{SCHEMAS_TOPIC}-{index}")))? > 0 {
                return Err(Code::NotPermitted.with(format!(
                    "Partition {index} of {SCHEMAS_TOPIC} has records, but only partition 0 is read. Back up all partitions, \
                     create the topic anew with one, and restore the records."
                )));
            }
        }
        Ok(())
    }

    /// Unlike ListOffsets, this request needs no right that a broker may lack.
    async fn schemas_end_offset(
        &self,
        index: i32,
        partition: &PartitionRegistration,
    ) -> Option<Offset> {
        let wanted = OffsetForLeaderPartition::default()
            .with_partition(index)
            .with_current_leader_epoch(partition.leader_epoch.0)
            .with_leader_epoch(partition.leader_epoch.0);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(TopicName(wire_str(SCHEMAS_TOPIC)))
            .with_partitions(vec![wanted]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(self.id.0.into())
            .with_topics(vec![topic]);
        let response = match partition.leader? {
            id if id == self.id => {
                OffsetForLeaderEpochRequest::handle(
                    self,
                    &Call::internal(request, EPOCH_REQUEST_VERSION),
                )
                .await
            }
            id => self.registry.lookup_peers.call(id, &request, EPOCH_REQUEST_VERSION).await?,
        };
        let answer = response.topics.first()?.partitions.first()?;
        (answer.error_code == 0).then_some(answer.end_offset)
    }

    pub(super) async fn check_registry_group(&self) -> Result<(), ApiError> {
        let image = self.image();
        let Some(groups) = image.topic(GROUP_TOPIC) else { return Ok(()) };
        let shard = groups.partition(self.groups.coordinator_partition(CONFLUENT_GROUP));
        let coordinator = shard.and_then(|it| it.leader).ok_or_else(|| no_leader(GROUP_TOPIC))?;
        if coordinator == self.id {
            return self.check_local_registry_group().await;
        }
        let check = OttlaRegistryRequest::default().with_is_group_check(true);
        match call_peer(&self.registry.lookup_peers, coordinator, &check).await {
            Ok(response) if response.status() == 200 => Ok(()),
            Ok(response) if response.has(Code::NotPermitted) => Err(foreign_writer()),
            _ => Err(Code::NoLeader.with(format!(
                "Broker {coordinator} does not tell whether the group {CONFLUENT_GROUP} has members"
            ))),
        }
    }

    pub(crate) async fn check_local_registry_group(&self) -> Result<(), ApiError> {
        match self.groups.describe_groups(vec![CONFLUENT_GROUP.into()]).await.pop() {
            Some((_, Ok(group))) if !group.members.is_empty() => Err(foreign_writer()),
            Some((_, Err(GroupError::Retriable(error)))) => Err(Code::NoLeader.with(format!(
                "The group {CONFLUENT_GROUP} cannot be checked for another registry: {error}"
            ))),
            _ => Ok(()),
        }
    }
}
