//! Committing a group's offsets and reading them back.

use std::collections::BTreeSet;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::super::client::topic_name;
use super::LEDGER_TOPIC;
use super::client::{ClusterClient, Destination};
use ottla_base::common::Offset;
use ottla_metadata::GROUP_TOPIC;

pub const GROUP: &str = "readers";
const NO_OFFSET: Offset = -1;

pub fn group_id(group: &'static str) -> GroupId {
    GroupId(StrBytes::from_static_str(group))
}

/// The offset that `group` has committed for the ledger's first partition, once no transaction
/// has one pending.
pub async fn fetch_offset(client: &mut ClusterClient, group: &'static str) -> Option<Offset> {
    fetch_offset_in(client, group, LEDGER_TOPIC).await
}

pub async fn fetch_offset_in(
    client: &mut ClusterClient,
    group: &'static str,
    topic: &'static str,
) -> Option<Offset> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![0]);
    let groups = vec![
        OffsetFetchRequestGroup::default()
            .with_group_id(group_id(group))
            .with_topics(Some(vec![topic])),
    ];
    let request = OffsetFetchRequest::default().with_groups(groups).with_require_stable(true);
    let error_code = |response: &OffsetFetchResponse| match response.groups[0].error_code {
        0 => response.groups[0].topics[0].partitions[0].error_code,
        code => code,
    };
    let response =
        client.request(Destination::GroupCoordinator(group), &request, 8, error_code).await?;
    assert_eq!(error_code(&response), 0, "OffsetFetch of {group}");
    Some(response.groups[0].topics[0].partitions[0].committed_offset)
}

pub async fn commit_offset(
    client: &mut ClusterClient,
    group: &'static str,
    topic: &'static str,
    offset: Offset,
) -> Option<()> {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let response = client.request(Destination::GroupCoordinator(group), &request, 8, |response| {
        response.topics[0].partitions[0].error_code
    });
    assert_eq!(response.await?.topics[0].partitions[0].error_code, 0, "OffsetCommit");
    Some(())
}

/// A client that commits rising offsets without joining its group.
pub struct OffsetCommitter {
    client: ClusterClient,
    topic: &'static str,
    last_offset: Offset,
    acknowledged: Offset,
    /// How many of the group's commits faults had taken before that one was sent.
    lost_count: usize,
    /// The offsets of commits that lacked a response. Each may still replace a later one.
    in_doubt: BTreeSet<Offset>,
}

impl OffsetCommitter {
    pub fn new(client: ClusterClient) -> Self {
        Self::for_topic(client, LEDGER_TOPIC)
    }

    pub fn for_topic(client: ClusterClient, topic: &'static str) -> Self {
        Self {
            client,
            topic,
            last_offset: 0,
            acknowledged: NO_OFFSET,
            lost_count: 0,
            in_doubt: BTreeSet::new(),
        }
    }

    pub async fn run(mut self) -> Self {
        // The group may have an offset of an earlier committer.
        self.last_offset = self.client.model().last_value as Offset;
        while self.acknowledged == NO_OFFSET {
            self.commit().await;
        }
        while self.client.think().await {
            match self.client.below(2) {
                0 => self.commit().await,
                _ => self.read_back().await,
            }
        }
        self
    }

    /// Asserts that a cluster without faults has the committed offset.
    pub async fn verify(mut self) {
        self.client.insist();
        self.read_back().await;
    }

    fn count_lost_commits(&self) -> usize {
        self.client.observer.lock().records.lost_batches_about(GROUP_TOPIC, GROUP.as_bytes()).len()
    }

    pub async fn commit(&mut self) {
        self.last_offset += 1;
        let offset = self.last_offset;
        let lost_responses = self.client.lost_responses;
        let lost_count = self.count_lost_commits();
        let response = commit_offset(&mut self.client, GROUP, self.topic, offset).await;
        if response.is_none() || self.client.lost_responses > lost_responses {
            self.in_doubt.insert(offset);
        }
        if response.is_some() {
            self.acknowledged = offset;
            self.lost_count = lost_count;
        }
    }

    async fn read_back(&mut self) {
        let deposed = self.client.observer.lock().records.deposed_leaders(GROUP_TOPIC);
        let Some(offset) = fetch_offset_in(&mut self.client, GROUP, self.topic).await else {
            return;
        };
        let broker = self.client.last_broker;
        // As in Kafka, a coordinator that has not heard of its successor answers from its old state.
        if deposed.contains(&broker) && offset < self.acknowledged {
            return;
        }
        if self.count_lost_commits() > self.lost_count {
            return;
        }
        let Self { acknowledged, in_doubt, .. } = self;
        let is_possible = offset == *acknowledged || in_doubt.contains(&offset);
        assert!(
            is_possible,
            "the committed offset on broker {broker} is {offset}, not {acknowledged} or {in_doubt:?}"
        );
    }
}
