//! Where groups' consumers have begun to read, which no coordinator knows.
//!
//! A consumer that gets a partition asks for its group's offset. Without one it lists the partition's
//! offsets, and then fetches from one of them. Only the first request names the group, so the others
//! are recognized by their client id. Several consumers may share that, as librdkafka's do by default.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use super::recent_ids::RecentIds;
use super::selection::RequestSummary;
use crate::items::Item;
use ottla_base::common::{Offset, TopicName, TopicPartition, lock};
use ottla_coordinator::group::{GroupId, GroupOffset};
use ottla_protocol::api::ApiKey;

/// Beyond this, the notes begin anew.
const POSITIONS_MAX: usize = 200_000;
/// How many connections and offsets a search remembers.
const SEARCH_ITEMS_MAX: usize = 64;

/// A node, and the port of its client.
type Connection = (i32, u16);

/// What is known of one group in one partition.
#[derive(Debug, Clone, Copy, Default)]
pub struct GroupPosition {
    /// The lowest offset at which a member has begun.
    pub first_offset: Option<Offset>,
    /// Another group with the same client id has begun elsewhere, and either may be this one.
    pub is_ambiguous: bool,
    /// When a consumer last asked for the group's offset.
    pub asked_ms: Option<i64>,
    /// When it was told where to read.
    pub answered_ms: Option<i64>,
    /// Somebody waits for the partition's offsets.
    pub is_listing: bool,
}

#[derive(Default)]
struct PositionNotes {
    position: GroupPosition,
    search: Option<OffsetSearch>,
    has_committed: bool,
}

/// A consumer that has found no committed offset, and whose first fetch is not known yet.
#[derive(Default)]
struct OffsetSearch {
    client_id: Arc<str>,
    /// How many other groups have searched under the same client id meanwhile.
    rival_count: usize,
    askers: BTreeSet<Connection>,
    listed_offsets: BTreeSet<Offset>,
    /// The first of the listed offsets that each connection has fetched.
    beginnings: BTreeMap<Connection, Offset>,
    /// A consumer that seeks lists nothing.
    lowest_fetch: Option<Offset>,
}

#[derive(Default)]
pub struct GroupPositions(Mutex<Notes>);

#[derive(Default)]
struct Notes {
    partitions: BTreeMap<TopicPartition, BTreeMap<GroupId, PositionNotes>>,
    position_count: usize,
    /// How many ListOffsets are under way.
    listings: BTreeMap<TopicPartition, usize>,
    transactional_groups: RecentIds,
}

impl OffsetSearch {
    fn is_answered(&self) -> bool {
        self.askers.len() > self.rival_count
    }

    fn first_offset(&self) -> Option<Offset> {
        self.beginnings.values().copied().min().or(self.lowest_fetch)
    }
}

impl PositionNotes {
    fn current(&self) -> GroupPosition {
        let searched = self.search.as_ref().and_then(OffsetSearch::first_offset);
        let first_offset = self.position.first_offset.into_iter().chain(searched).min();
        GroupPosition { first_offset, ..self.position }
    }

    fn begin_at(&mut self, offset: Offset) {
        let first_offset = &mut self.position.first_offset;
        *first_offset = Some(first_offset.map_or(offset, |it| it.min(offset)));
    }

    fn end_search(&mut self) {
        let Some(search) = self.search.take() else { return };
        // Without a fetch to go by, the offsets that it commits must not pass for its beginning.
        self.begin_at(search.first_offset().unwrap_or(0));
        self.position.is_ambiguous |=
            search.beginnings.values().min() < search.beginnings.values().max();
    }

    fn search_of(&mut self, client_id: &str) -> Option<&mut OffsetSearch> {
        self.search.as_mut().filter(|it| *it.client_id == *client_id)
    }

    fn note_listing(&mut self, request: &RequestSummary, offset: Offset, time_ms: i64) {
        let Some(search) = self.search_of(&request.client_id) else { return };
        let connection = (request.node, request.client_port);
        // Some clients list both ends.
        let is_own = search.askers.contains(&connection) || !search.is_answered();
        if is_own && search.listed_offsets.len().max(search.askers.len()) < SEARCH_ITEMS_MAX {
            search.askers.insert(connection);
            search.listed_offsets.insert(offset);
            if search.is_answered() {
                self.position.answered_ms = Some(time_ms);
            }
        }
    }

    fn note_fetch(&mut self, request: &RequestSummary, offset: Offset) {
        let Some(search) = self.search_of(&request.client_id) else { return };
        search.lowest_fetch = Some(search.lowest_fetch.map_or(offset, |it| it.min(offset)));
        if search.listed_offsets.contains(&offset) {
            search.beginnings.entry((request.node, request.client_port)).or_insert(offset);
        }
        if search.beginnings.len() > search.rival_count.min(SEARCH_ITEMS_MAX) {
            self.end_search();
        }
    }
}

impl Notes {
    fn position(&mut self, group: &GroupId, partition: TopicPartition) -> &mut PositionNotes {
        if self.position_count >= POSITIONS_MAX {
            (self.partitions, self.position_count) = Default::default();
        }
        let groups = self.partitions.entry(partition).or_default();
        self.position_count += usize::from(!groups.contains_key(group));
        groups.entry(group.clone()).or_default()
    }

    fn groups_in(&mut self, name: &TopicPartition) -> impl Iterator<Item = &mut PositionNotes> {
        self.partitions.get_mut(name).into_iter().flat_map(BTreeMap::values_mut)
    }

    fn begin_search(&mut self, group: &GroupId, partition: TopicPartition, client_id: &str) {
        let notes = self.position(group, partition.clone());
        // The group or the topic has been deleted since.
        if notes.has_committed {
            *notes = PositionNotes::default();
        }
        if notes.search_of(client_id).is_some() {
            return;
        }
        notes.position.first_offset = notes.current().first_offset;
        notes.search = None;
        let others = self.groups_in(&partition).filter_map(|it| it.search_of(client_id));
        let rivals = others.filter(|it| !it.is_answered());
        let rival_count = rivals.map(|it| it.rival_count += 1).count();
        let search =
            OffsetSearch { client_id: client_id.into(), rival_count, ..Default::default() };
        self.position(group, partition).search = Some(search);
    }

    /// Admin clients ask for a group's offsets too, so a committed one can only lower its beginning.
    fn note_offset_fetch(&mut self, item: &Item, client_id: &str, time_ms: i64) {
        let (Some(group), Some((partition, offset))) = (&item.group, result_of(item)) else {
            return;
        };
        if offset < 0 {
            self.begin_search(group, partition.clone(), client_id);
        }
        let notes = self.position(group, partition);
        notes.position.asked_ms = Some(time_ms);
        if offset >= 0 {
            notes.end_search();
            notes.begin_at(offset);
        }
    }

    fn note_commit(&mut self, item: &Item) {
        let (Some(group), Some((partition, _))) = (&item.group, result_of(item)) else { return };
        let notes = self.position(group, partition);
        notes.end_search();
        notes.has_committed = true;
    }

    fn end_listing(&mut self, partition: &TopicPartition) {
        let count = self.listings.remove(partition).unwrap_or(0);
        self.listings.extend((count > 1).then(|| (partition.clone(), count - 1)));
    }
}

fn partition_of(item: &Item) -> Option<TopicPartition> {
    Some(TopicPartition::new(item.topic.clone()?, item.partition?))
}

fn result_of(item: &Item) -> Option<(TopicPartition, Offset)> {
    Some((partition_of(item)?, item.offset.filter(|_| item.error_code == 0)?))
}

impl GroupPositions {
    pub(super) fn note_arrival(&self, key: ApiKey, request: &RequestSummary) {
        if key == ApiKey::ListOffsets {
            let mut notes = lock(&self.0);
            for partition in request.items.iter().filter_map(partition_of) {
                *notes.listings.entry(partition).or_default() += 1;
            }
        }
    }

    /// Takes a request whose items have their results.
    pub(super) fn note(&self, key: ApiKey, request: &RequestSummary, time_ms: i64) {
        let (mut notes, items) = (lock(&self.0), request.items.iter());
        match key {
            ApiKey::OffsetFetch => {
                items.for_each(|item| notes.note_offset_fetch(item, &request.client_id, time_ms));
            }
            ApiKey::ListOffsets => {
                items.clone().filter_map(partition_of).for_each(|it| notes.end_listing(&it));
                for (partition, offset) in items.filter_map(result_of) {
                    let groups = notes.groups_in(&partition);
                    groups.for_each(|it| it.note_listing(request, offset, time_ms));
                }
            }
            ApiKey::Fetch => {
                for (partition, offset) in items.filter_map(result_of) {
                    notes.groups_in(&partition).for_each(|it| it.note_fetch(request, offset));
                }
            }
            ApiKey::OffsetCommit if request.committing_member.is_some() => {
                items.for_each(|item| notes.note_commit(item));
            }
            ApiKey::TxnOffsetCommit => {
                notes.transactional_groups.extend(items.take(1).filter_map(|it| it.group.clone()));
            }
            _ => {}
        }
    }

    pub fn get(&self, group: &str, partition: &TopicPartition) -> GroupPosition {
        let notes = lock(&self.0);
        let found = notes.partitions.get(partition).and_then(|it| it.get(group));
        let is_listing = notes.listings.contains_key(partition);
        GroupPosition { is_listing, ..found.map(PositionNotes::current).unwrap_or_default() }
    }

    /// The topics in which the group's offsets have been asked for.
    pub fn topics_of(&self, group: &str) -> BTreeSet<TopicName> {
        let notes = lock(&self.0);
        let is_read = |it: &PositionNotes| it.position.asked_ms.is_some();
        let found = notes.partitions.iter().filter(|it| it.1.get(group).is_some_and(is_read));
        found.map(|(partition, _)| partition.topic.clone()).collect()
    }

    /// Whether the group has committed offsets in a transaction.
    pub fn is_transactional(&self, group: &str) -> bool {
        lock(&self.0).transactional_groups.contains(group)
    }

    /// After a reset or a restore, the groups begin at the `offsets` that it has left.
    pub fn begin_anew(&self, offsets: &[GroupOffset]) {
        let mut notes = lock(&self.0);
        notes.transactional_groups = RecentIds::default();
        let kept =
            BTreeSet::from_iter(offsets.iter().map(|it| (&it.group_id, &it.partition.topic)));
        for (partition, groups) in &mut notes.partitions {
            for (group, old) in groups {
                let GroupPosition { asked_ms, answered_ms, .. } = old.position;
                let asked_ms = asked_ms.filter(|_| kept.contains(&(group, &partition.topic)));
                old.position = GroupPosition { asked_ms, answered_ms, ..GroupPosition::default() };
                old.has_committed = false;
                old.search.take_if(|it| it.first_offset().is_some());
            }
        }
        for GroupOffset { group_id, partition, offset, .. } in offsets {
            notes.position(group_id, partition.clone()).begin_at(*offset);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a request for one partition, such as `f1=7`: a Fetch at 7 on the connection 1.
    /// `l` lists offsets, `c` commits for the group `g`, and `g` and `h` ask for those groups' offsets.
    /// All have one client id.
    fn position_after(requests: &str) -> GroupPosition {
        let positions = GroupPositions::default();
        for word in requests.split(' ') {
            let (kind, (port, offset)) = (&word[..1], word[1..].split_once('=').unwrap());
            let (key, group) = match kind {
                "f" => (ApiKey::Fetch, None),
                "l" => (ApiKey::ListOffsets, None),
                "c" => (ApiKey::OffsetCommit, Some("g".into())),
                group => (ApiKey::OffsetFetch, Some(group.into())),
            };
            let (topic, offset) = (Some("t".into()), offset.parse().ok());
            let request = RequestSummary {
                client_port: port.parse().unwrap_or(0),
                items: vec![Item { topic, partition: Some(0), group, offset, ..Item::default() }],
                committing_member: Some("member".to_owned()),
                ..RequestSummary::default()
            };
            positions.note(key, &request, 0);
        }
        positions.get("g", &TopicPartition::new("t", 0))
    }

    #[test]
    fn a_group_begins_where_its_first_consumer_does() {
        for (requests, expected, case) in [
            ("g=5 g=9", 5, "the first commit that it finds"),
            ("g=-1 l1=7 l1=0 f2=3 f1=7 f2=0", 7, "the listed offset that it fetches"),
            ("g=-1 l1=0 g=-1 l1=1 f1=0 f1=1 c=1", 0, "Streams asks twice"),
            ("g=-1 f1=2 f1=3 c=3 g=3", 2, "it seeks, and an admin client asks later"),
            ("g=-1 l1=0 f1=0 c=2 g=-1 l2=4 f2=4", 4, "the group was deleted"),
            ("g=-1 l1=3 h=-1 l2=0 f2=0 f1=3", 3, "another group comes just after"),
            ("g=-1 h=-1 l1=3 l2=3 f2=3 f1=3", 3, "another group begins there too"),
        ] {
            let position = position_after(requests);
            assert_eq!(
                (position.first_offset, position.is_ambiguous),
                (Some(expected), false),
                "{case}"
            );
        }
        assert!(position_after("g=-1 h=-1 l1=3 l2=0 f2=0 f1=3").is_ambiguous);
    }

    #[test]
    fn the_answer_to_another_group_with_the_same_client_id_is_not_enough() {
        assert_eq!(position_after("g=-1 h=-1 l1=3 l1=0").answered_ms, None);
        assert_eq!(position_after("g=-1 h=-1 l1=3 l2=3").answered_ms, Some(0));
    }
}
