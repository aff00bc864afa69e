//! A client's side of an incremental fetch session (KIP-227): it remembers what the leader was
//! told of each partition, so that a request names only what has changed.

use std::collections::{BTreeMap, BTreeSet};

use crate::messages::FetchRequest;
use crate::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_base::common::TopicId;

pub type PartitionKey = (TopicId, i32);

/// The epoch of a request that lists all partitions, and replaces the session that it names.
const INITIAL_EPOCH: i32 = 0;

#[derive(Default)]
pub struct FetchSession {
    id: i32,
    epoch: i32,
    partitions: BTreeMap<PartitionKey, FetchPartition>,
    changed: BTreeSet<PartitionKey>,
    forgotten: BTreeSet<PartitionKey>,
    /// The partition that a full request begins with. Rotating it keeps a leader that grants no
    /// session from serving only the first partitions.
    first: Option<PartitionKey>,
}

impl FetchSession {
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub fn set(&mut self, key: PartitionKey, partition: FetchPartition) {
        if self.partitions.get(&key) == Some(&partition) {
            return;
        }
        self.partitions.insert(key, partition);
        self.forgotten.remove(&key);
        self.changed.insert(key);
    }

    /// Call this before [`Self::set`] if the next response must name a removed partition. The broker
    /// leaves out one that it has not yet been told to forget, unless it has news.
    pub fn ask_anew(&mut self, key: PartitionKey) {
        if self.forgotten.contains(&key) {
            self.restart();
        }
    }

    /// Has the next request start a new session.
    pub fn restart(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }

    /// Whether the next request starts a new session.
    pub fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    pub fn remove(&mut self, key: PartitionKey) {
        if self.partitions.remove(&key).is_some() {
            self.changed.remove(&key);
            self.forgotten.insert(key);
        }
    }

    /// Adds the session's fields to `request`. Unless [`Self::on_response`] follows, the next request
    /// starts a new session.
    pub fn complete_request(&mut self, request: &mut FetchRequest) {
        request.session_id = self.id;
        request.session_epoch = std::mem::replace(&mut self.epoch, INITIAL_EPOCH);
        let forgotten = Vec::from_iter(std::mem::take(&mut self.forgotten));
        let mut keys = Vec::from_iter(std::mem::take(&mut self.changed));
        if request.session_epoch == INITIAL_EPOCH {
            keys = self.partitions.keys().copied().collect();
            let start = keys.partition_point(|key| Some(*key) <= self.first);
            keys.rotate_left(start);
            self.first = keys.first().copied();
        } else {
            let topics = forgotten.chunk_by(|a, b| a.0 == b.0).map(|keys| ForgottenTopic {
                topic_id: keys[0].0.0,
                partitions: keys.iter().map(|(_, index)| *index).collect(),
                ..Default::default()
            });
            request.forgotten_topics_data = topics.collect();
        }
        let topics = keys.chunk_by(|a, b| a.0 == b.0).map(|keys| FetchTopic {
            topic_id: keys[0].0.0,
            partitions: keys.iter().filter_map(|key| self.partitions.get(key)).cloned().collect(),
            ..Default::default()
        });
        request.topics = topics.collect();
    }

    /// Continues the session, if the response to `request` has named one.
    pub fn on_response(&mut self, request: &FetchRequest, session_id: i32) {
        self.id = session_id;
        if session_id != 0 {
            self.epoch = request.session_epoch.checked_add(1).unwrap_or(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn set(session: &mut FetchSession, partition: i32, fetch_offset: i64) {
        let key = (TopicId(Uuid::from_u128(7)), partition);
        session.set(key, FetchPartition { partition, fetch_offset, ..Default::default() });
    }

    /// Returns the epoch, the named partitions and the forgotten ones.
    fn exchange(session: &mut FetchSession, granted_id: Option<i32>) -> (i32, Vec<i32>, Vec<i32>) {
        let mut request = FetchRequest::default();
        session.complete_request(&mut request);
        granted_id.inspect(|id| session.on_response(&request, *id));
        let named = request.topics.iter().flat_map(|it| &it.partitions).map(|it| it.partition);
        let forgotten = request.forgotten_topics_data.iter().flat_map(|it| it.partitions.clone());
        (request.session_epoch, named.collect(), forgotten.collect())
    }

    #[test]
    fn a_request_names_only_changes_until_a_response_is_lost() {
        let mut session = FetchSession::default();
        (0..3).for_each(|partition| set(&mut session, partition, 0));
        assert_eq!(exchange(&mut session, Some(9)), (0, vec![0, 1, 2], vec![]));
        set(&mut session, 0, 0);
        set(&mut session, 1, 5);
        session.remove((TopicId(Uuid::from_u128(7)), 2));
        assert_eq!(exchange(&mut session, Some(9)), (1, vec![1], vec![2]));
        assert_eq!(exchange(&mut session, None), (2, vec![], vec![]));
        assert_eq!(exchange(&mut session, Some(0)), (0, vec![1, 0], vec![]));
        assert_eq!(exchange(&mut session, Some(0)), (0, vec![0, 1], vec![]));
    }
}
