//! Reads and writes the committed offsets of a group.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use ottla_base::common::{IntoBTree, Offset, TopicPartition};
use ottla_protocol::error::ErrorCode;

use super::{
    Admin, AttemptError, RequestTarget, by_topic, check_attempt, check_retriable, str_bytes,
};
use crate::Exception;

/// Later versions of OffsetFetch only add batches of groups, in another layout.
const FETCH_VERSION: i16 = 7;

/// The next offset to read, and the leader epoch of the log there, or -1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub offset: Offset,
    pub leader_epoch: i32,
}

impl From<Offset> for Position {
    fn from(offset: Offset) -> Self {
        Self { offset, leader_epoch: -1 }
    }
}

pub type Positions = BTreeMap<TopicPartition, Position>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    pub position: Position,
    pub metadata: String,
}

impl From<Position> for Commit {
    fn from(position: Position) -> Self {
        Self { position, metadata: String::new() }
    }
}

pub type Commits = BTreeMap<TopicPartition, Commit>;

impl Admin {
    pub fn fetch_commits_with_metadata(&mut self, group: &str) -> Result<Commits, Exception> {
        self.retry("OffsetFetch", |admin| admin.query_commits_with_metadata(group, None))
    }

    /// Returns all commits of a group.
    pub fn fetch_commits(&mut self, group: &str) -> Result<Positions, Exception> {
        self.retry("OffsetFetch", |admin| admin.query_commits(group, None))
    }

    /// A consumer names its `partitions`. It cannot start in one while a transaction is committing
    /// an offset for it, or if it may not read the commit.
    pub fn query_commits(
        &mut self,
        group: &str,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Positions, AttemptError> {
        let commits = self.query_commits_with_metadata(group, partitions)?;
        Ok(commits
            .into_iter()
            .map(|(partition, commit)| (partition, commit.position))
            .into_btree_map())
    }

    fn query_commits_with_metadata(
        &mut self,
        group: &str,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Commits, AttemptError> {
        let topics = partitions.map(|partitions| {
            let topic = |(name, indexes)| {
                OffsetFetchRequestTopic::default().with_name(name).with_partition_indexes(indexes)
            };
            by_topic(partitions, |it| it.partition).map(topic).collect()
        });
        let mut request = OffsetFetchRequest::default()
            .with_group_id(str_bytes(group).into())
            .with_topics(topics);
        let response = self.on_node(RequestTarget::GroupCoordinator(group), |connection| {
            request.require_stable = partitions.is_some()
                && connection.version::<OffsetFetchRequest>()? >= FETCH_VERSION;
            connection.send(&request, FETCH_VERSION)
        })?;
        check_attempt(response.error_code, None)?;
        let mut commits = Commits::new();
        for topic in &response.topics {
            for row in &topic.partitions {
                if partitions.is_some()
                    && row.error_code != ErrorCode::UnknownTopicOrPartition as i16
                {
                    Exception::check(row.error_code, None).map_err(AttemptError::by_code)?;
                }
                let (offset, leader_epoch) = (row.committed_offset, row.committed_leader_epoch);
                if offset >= 0 {
                    let partition = TopicPartition::new(topic.name.as_str(), row.partition_index);
                    let metadata = row.metadata.as_deref().unwrap_or_default().to_owned();
                    commits.insert(
                        partition,
                        Commit { position: Position { offset, leader_epoch }, metadata },
                    );
                }
            }
        }
        Ok(commits)
    }

    /// Commits for a group without members.
    pub fn commit(
        &mut self,
        group: &str,
        positions: &BTreeMap<TopicPartition, impl Into<Commit> + Clone>,
    ) -> Result<(), Exception> {
        let request = OffsetCommitRequest::default().with_group_id(str_bytes(group).into());
        self.retry("OffsetCommit", |admin| admin.send_commit(request.clone(), positions))
    }

    /// `request` names the group and the member.
    pub fn send_commit(
        &mut self,
        request: OffsetCommitRequest,
        positions: &BTreeMap<TopicPartition, impl Into<Commit> + Clone>,
    ) -> Result<(), AttemptError> {
        let rows = by_topic(positions.keys(), |partition| {
            let Commit { position, metadata } = positions[partition].clone().into();
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition)
                .with_committed_offset(position.offset)
                .with_committed_leader_epoch(position.leader_epoch)
                .with_committed_metadata(Some(str_bytes(&metadata)))
        });
        let topics = rows.map(|(name, rows)| {
            OffsetCommitRequestTopic::default().with_name(name).with_partitions(rows)
        });
        let request = request.with_topics(topics.collect());
        let response = self.send(RequestTarget::GroupCoordinator(&request.group_id), &request)?;
        let codes = || response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
        codes().try_for_each(check_retriable)?;
        Ok(codes().try_for_each(|code| Exception::check(code, None))?)
    }
}
