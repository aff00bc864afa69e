//! Reads and writes the committed offsets of groups.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use ottla_base::common::{IntoBTree, Offset, TopicPartition};
use ottla_protocol::error::ErrorCode;

use super::{
    Admin, AttemptError, NodeConnection, RequestTarget, by_topic, check_attempt, check_retriable,
    str_bytes,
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

/// A result for each group.
pub type GroupResults<T> = BTreeMap<String, Result<T, Exception>>;

/// A coordinator's answer for each group that it was asked about.
type Answers<T> = Result<Vec<Result<T, AttemptError>>, AttemptError>;

impl Admin {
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
        let mut request = fetch_request(group, partitions);
        let response = self.on_node(RequestTarget::GroupCoordinator(group), |connection| {
            request.require_stable = partitions.is_some()
                && connection.version::<OffsetFetchRequest>()? >= FETCH_VERSION;
            connection.send(&request, FETCH_VERSION)
        })?;
        let commits = read_commits(&response)?.into_iter();
        let codes = response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
        for code in codes.filter(|_| partitions.is_some()) {
            if code != ErrorCode::UnknownTopicOrPartition as i16 {
                Exception::check(code, None).map_err(AttemptError::by_code)?;
            }
        }
        Ok(commits.map(|(partition, commit)| (partition, commit.position)).into_btree_map())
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
        let request = commit_request(request, positions);
        check_commit(&self.send(RequestTarget::GroupCoordinator(&request.group_id), &request)?)
    }

    /// Returns all commits of each group, in a few round trips for each coordinator.
    pub fn fetch_commits_of(&mut self, groups: &[&str]) -> GroupResults<Commits> {
        self.retry_on_coordinators("OffsetFetch", groups, &|connection, groups| {
            let requests = groups.iter().map(|group| fetch_request(group, None));
            Ok(connection.send_all(requests, FETCH_VERSION)?.iter().map(read_commits).collect())
        })
    }

    /// Like [`Self::commit`] for each group, in a few round trips for each coordinator.
    pub fn commit_for(&mut self, commits: &BTreeMap<&str, &Commits>) -> GroupResults<()> {
        let groups = Vec::from_iter(commits.keys().copied());
        self.retry_on_coordinators("OffsetCommit", &groups, &|connection, groups| {
            let requests = groups.iter().map(|group| {
                let request = OffsetCommitRequest::default().with_group_id(str_bytes(group).into());
                commit_request(request, commits[group])
            });
            Ok(connection.send_all(requests, i16::MAX)?.iter().map(check_commit).collect())
        })
    }

    fn retry_on_coordinators<T>(
        &mut self,
        call: &str,
        groups: &[&str],
        ask: &dyn Fn(&mut NodeConnection, &[&str]) -> Answers<T>,
    ) -> GroupResults<T> {
        let mut results = GroupResults::new();
        if groups.is_empty() {
            return results;
        }
        let outcome = self.retry(call, |admin| {
            let pending = groups.iter().copied().filter(|it| !results.contains_key(*it));
            admin.ask_coordinators(&Vec::from_iter(pending), &mut results, ask)
        });
        if let Err(cause) = outcome {
            for group in groups {
                results.entry((*group).to_owned()).or_insert_with(|| Err(cause.clone()));
            }
        }
        results
    }

    /// A coordinator that fails holds up no other.
    fn ask_coordinators<T>(
        &mut self,
        groups: &[&str],
        results: &mut GroupResults<T>,
        ask: &dyn Fn(&mut NodeConnection, &[&str]) -> Answers<T>,
    ) -> Result<(), AttemptError> {
        let unknown = self.learn_group_coordinators(groups)?;
        let mut answers = Vec::from_iter(unknown.into_iter().map(|(it, error)| (it, Err(error))));
        let mut by_node = BTreeMap::<i32, Vec<&str>>::new();
        for group in groups {
            if let Some(node) = self.known_group_coordinator(group) {
                by_node.entry(node).or_default().push(group);
            }
        }
        let mut outcome = Ok(());
        for groups in by_node.into_values() {
            match self.on_node(RequestTarget::GroupCoordinator(groups[0]), |it| ask(it, &groups)) {
                Ok(more) => answers.extend(groups.into_iter().zip(more)),
                Err(error) => outcome = Err(error),
            }
        }
        for (group, answer) in answers {
            match answer {
                Ok(value) => _ = results.insert(group.to_owned(), Ok(value)),
                Err(AttemptError::Fatal(cause)) => _ = results.insert(group.to_owned(), Err(cause)),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }
}

fn fetch_request(group: &str, partitions: Option<&[TopicPartition]>) -> OffsetFetchRequest {
    let topics = partitions.map(|partitions| {
        let topic = |(name, indexes)| {
            OffsetFetchRequestTopic::default().with_name(name).with_partition_indexes(indexes)
        };
        by_topic(partitions, |it| it.partition).map(topic).collect()
    });
    OffsetFetchRequest::default().with_group_id(str_bytes(group).into()).with_topics(topics)
}

fn read_commits(response: &OffsetFetchResponse) -> Result<Commits, AttemptError> {
    check_attempt(response.error_code, None)?;
    let mut commits = Commits::new();
    for topic in &response.topics {
        for row in topic.partitions.iter().filter(|it| it.committed_offset >= 0) {
            let (offset, leader_epoch) = (row.committed_offset, row.committed_leader_epoch);
            let partition = TopicPartition::new(topic.name.as_str(), row.partition_index);
            let metadata = row.metadata.as_deref().unwrap_or_default().to_owned();
            commits.insert(
                partition,
                Commit { position: Position { offset, leader_epoch }, metadata },
            );
        }
    }
    Ok(commits)
}

fn commit_request(
    request: OffsetCommitRequest,
    positions: &BTreeMap<TopicPartition, impl Into<Commit> + Clone>,
) -> OffsetCommitRequest {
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
    request.with_topics(topics.collect())
}

fn check_commit(response: &OffsetCommitResponse) -> Result<(), AttemptError> {
    let codes = || response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
    codes().try_for_each(check_retriable)?;
    Ok(codes().try_for_each(|code| Exception::check(code, None))?)
}
