//! Where groups' consumers have begun to read, which no coordinator knows.
//!
//! A consumer that gets a partition asks for its group's offset. Without one it lists the partition's
//! offsets, and then fetches from one of them. Only the first request names the group, so the others
//! are recognized by their client id.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::recent_ids::RecentIds;
use super::selection::RequestSummary;
use crate::items::Item;
use ottla_base::common::{Offset, TopicPartition, lock};
use ottla_coordinator::group::{GroupId, GroupOffset};
use ottla_protocol::api::ApiKey;

/// Beyond this, the notes begin anew.
const POSITIONS_MAX: usize = 200_000;
/// Some clients list both ends of a partition.
const LISTED_OFFSETS_MAX: usize = 4;

/// What is known of one group in one partition.
#[derive(Debug, Clone, Default)]
pub struct GroupPosition {
    /// The lowest offset at which a member has begun.
    pub first_offset: Option<Offset>,
    /// When a consumer last asked where to read, and was told.
    pub answered_ms: Option<i64>,
    search: Option<OffsetSearch>,
}

/// A consumer that has found no committed offset, and has not fetched yet.
#[derive(Debug, Clone)]
struct OffsetSearch {
    client_id: Arc<str>,
    listed_offsets: Vec<Offset>,
}

#[derive(Default)]
pub struct GroupPositions(Mutex<Notes>);

#[derive(Default)]
struct Notes {
    partitions: BTreeMap<TopicPartition, BTreeMap<GroupId, GroupPosition>>,
    position_count: usize,
    transactional_groups: RecentIds,
}

impl GroupPosition {
    fn begin_at(&mut self, offset: Offset) {
        self.first_offset = Some(self.first_offset.map_or(offset, |it| it.min(offset)));
        self.search = None;
    }

    fn note_read(&mut self, key: ApiKey, client_id: &str, offset: Offset, time_ms: i64) {
        let Some(search) = self.search.as_mut().filter(|it| *it.client_id == *client_id) else {
            return;
        };
        if key == ApiKey::ListOffsets && search.listed_offsets.len() < LISTED_OFFSETS_MAX {
            search.listed_offsets.push(offset);
            self.answered_ms = Some(time_ms);
        } else if key == ApiKey::Fetch && search.listed_offsets.contains(&offset) {
            self.begin_at(offset);
        }
    }
}

impl Notes {
    fn position(&mut self, group: &GroupId, partition: TopicPartition) -> &mut GroupPosition {
        if self.position_count >= POSITIONS_MAX {
            (self.partitions, self.position_count) = Default::default();
        }
        let groups = self.partitions.entry(partition).or_default();
        self.position_count += usize::from(!groups.contains_key(group));
        groups.entry(group.clone()).or_default()
    }
}

fn partition_of(item: &Item) -> Option<(TopicPartition, Offset)> {
    let partition = TopicPartition::new(item.topic.clone()?, item.partition?);
    Some((partition, item.offset.filter(|_| item.error_code == 0)?))
}

impl GroupPositions {
    /// Takes a request whose items have their results.
    pub(super) fn note(&self, key: ApiKey, request: &RequestSummary, time_ms: i64) {
        match key {
            ApiKey::OffsetFetch => self.note_offset_fetch(request, time_ms),
            ApiKey::ListOffsets | ApiKey::Fetch => self.note_reads(key, request, time_ms),
            ApiKey::TxnOffsetCommit => {
                let group = request.items.first().and_then(|item| item.group.clone());
                lock(&self.0).transactional_groups.extend(group);
            }
            _ => {}
        }
    }

    fn note_offset_fetch(&self, request: &RequestSummary, time_ms: i64) {
        let (mut notes, client_id) = (lock(&self.0), Arc::<str>::from(&*request.client_id));
        for item in &request.items {
            let (Some(group), Some((partition, offset))) = (&item.group, partition_of(item)) else {
                continue;
            };
            let position = notes.position(group, partition);
            if offset >= 0 {
                position.begin_at(offset);
                position.answered_ms = Some(time_ms);
            } else {
                let client_id = client_id.clone();
                position.search = Some(OffsetSearch { client_id, listed_offsets: Vec::new() });
            }
        }
    }

    fn note_reads(&self, key: ApiKey, request: &RequestSummary, time_ms: i64) {
        let mut notes = lock(&self.0);
        for (partition, offset) in request.items.iter().filter_map(partition_of) {
            let groups = notes.partitions.get_mut(&partition).into_iter();
            for position in groups.flat_map(BTreeMap::values_mut) {
                position.note_read(key, &request.client_id, offset, time_ms);
            }
        }
    }

    pub fn get(&self, group: &str, partition: &TopicPartition) -> GroupPosition {
        let notes = lock(&self.0);
        notes.partitions.get(partition).and_then(|it| it.get(group)).cloned().unwrap_or_default()
    }

    /// Whether the group has committed offsets in a transaction.
    pub fn is_transactional(&self, group: &str) -> bool {
        lock(&self.0).transactional_groups.contains(group)
    }

    /// After a reset or a restore, the groups begin at the `offsets` that it has left.
    pub fn begin_anew(&self, offsets: &[GroupOffset]) {
        let mut notes = lock(&self.0);
        notes.transactional_groups = RecentIds::default();
        let positions = notes.partitions.values_mut().flat_map(BTreeMap::values_mut);
        positions.for_each(|position| position.first_offset = None);
        for GroupOffset { group_id, partition, offset, .. } in offsets {
            notes.position(group_id, partition.clone()).begin_at(*offset);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ApiKey::{Fetch, ListOffsets, OffsetFetch};

    /// Each request is for one partition, and has its client id and its offset.
    fn first_offset_after(requests: &[(ApiKey, &str, Offset)]) -> Option<Offset> {
        let positions = GroupPositions::default();
        for &(key, client_id, offset) in requests {
            let item = Item {
                topic: Some("t".into()),
                partition: Some(0),
                group: (key == OffsetFetch).then(|| "g".into()),
                offset: Some(offset),
                ..Item::default()
            };
            let (client_id, items) = (client_id.to_owned(), vec![item]);
            positions.note(key, &RequestSummary { client_id, items, ..Default::default() }, 0);
        }
        positions.get("g", &TopicPartition::new("t", 0)).first_offset
    }

    #[test]
    fn a_group_begins_at_the_first_offset_that_it_finds_committed() {
        assert_eq!(first_offset_after(&[(OffsetFetch, "a", 5), (OffsetFetch, "b", 9)]), Some(5));
    }

    #[test]
    fn a_group_without_an_offset_begins_at_the_listed_one_that_it_fetches() {
        let search = [(OffsetFetch, "a", -1), (ListOffsets, "a", 7), (ListOffsets, "a", 0)];
        let others = [(Fetch, "a", 3), (Fetch, "b", 0)];
        assert_eq!(first_offset_after(&[&search[..], &others].concat()), None);
        let own = [(Fetch, "a", 7), (Fetch, "a", 0)];
        assert_eq!(first_offset_after(&[&search[..], &others, &own].concat()), Some(7));
    }
}
