//! Asks the source where its leader epochs begin, if that is in a gap among the fetched batches.

use std::collections::BTreeMap;

use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use crate::admin::{Admin, RequestTarget, by_topic};
use ottla_base::common::{Offset, TopicPartition};
use ottla_protocol::batch::batches;
use ottla_protocol::messages::fetch::EpochStart;
use ottla_protocol::messages::ottla_mirror::MirrorAppend;

/// The fetcher's other partitions wait meanwhile. The starts of earlier epochs stay unknown.
const REQUESTS_MAX: usize = 64;

/// Goes back from the last batch's epoch. Each answer tells its start, and the epoch before it.
pub struct EpochSearch<'a> {
    append: &'a mut MirrorAppend,
    source_epoch: i32,
    /// The epoch whose start is wanted next.
    epoch: Option<i32>,
}

impl<'a> EpochSearch<'a> {
    /// Returns `None` if the batches of `append` show where each of their epochs begins.
    pub fn new(append: &'a mut MirrorAppend, source_epoch: i32) -> Option<Self> {
        let (mut end_offset, mut last_epoch) = (append.end_offset, append.last_epoch);
        let mut epoch = None;
        for (header, _) in batches(&append.batches).flatten() {
            if header.base_offset > end_offset && header.leader_epoch.0 > last_epoch {
                epoch = Some(header.leader_epoch.0);
            }
            (end_offset, last_epoch) = (header.next_offset(), header.leader_epoch.0);
        }
        let mut search = Self { append, source_epoch, epoch: None };
        search.go_back_to(epoch?);
        Some(search)
    }

    fn go_back_to(&mut self, epoch: i32) {
        if epoch > self.append.last_epoch.max(0) {
            self.epoch = Some(epoch);
        } else {
            self.note_start(epoch, self.append.end_offset);
        }
    }

    fn note_start(&mut self, epoch: i32, start_offset: Offset) {
        self.append.epoch_starts.insert(0, EpochStart { epoch, start_offset });
    }

    /// The source's last epoch before the wanted one is `previous`, and ends at `end_offset`.
    fn take_answer(&mut self, previous: i32, end_offset: Offset) {
        let Some(epoch) = self.epoch.take() else { return };
        let later_start =
            self.append.epoch_starts.first().map_or(Offset::MAX, |it| it.start_offset);
        // Kafka names its first start for any epoch before those that it knows.
        if !(0..later_start).contains(&end_offset) || previous >= epoch {
            return;
        }
        self.note_start(epoch, end_offset);
        if end_offset > self.append.end_offset {
            self.go_back_to(previous);
        }
    }
}

/// Completes the appends of `searches`, with one request for each epoch of the longest. If the source does
/// not say, the target records that it does not know.
pub fn find_epoch_starts(
    source: &mut Admin,
    leader: i32,
    mut searches: BTreeMap<TopicPartition, EpochSearch<'_>>,
) {
    for _ in 0..REQUESTS_MAX {
        searches.retain(|_, it| it.epoch.is_some());
        if searches.is_empty() {
            return;
        }
        let row = |name: &TopicPartition| {
            OffsetForLeaderPartition::default()
                .with_partition(name.partition)
                .with_current_leader_epoch(searches[name].source_epoch)
                .with_leader_epoch(searches[name].epoch.map_or(-1, |it| it - 1))
        };
        let topics = by_topic(searches.keys(), row)
            .map(|(name, rows)| {
                OffsetForLeaderTopic::default().with_topic(name).with_partitions(rows)
            })
            .collect();
        let request =
            OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(topics);
        let Ok(response) = source.send(RequestTarget::Node(leader), &request) else { return };
        for (name, search) in &mut searches {
            let topic = response.topics.iter().find(|it| **it.topic == *name.topic);
            let row =
                topic.and_then(|it| it.partitions.iter().find(|it| it.partition == name.partition));
            match row.filter(|it| it.error_code == 0) {
                Some(row) => search.take_answer(row.leader_epoch, row.end_offset),
                None => search.epoch = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::common::LeaderEpoch;
    use ottla_protocol::batch::BatchBuilder;

    /// What a copy that ends at 3 in `last_epoch` is told of these batches, by a source with these epochs.
    fn told(
        last_epoch: i32,
        places: &[(i32, Offset)],
        source: &[(i32, Offset)],
    ) -> Vec<(i32, Offset)> {
        let batch = |(epoch, offset): &(i32, Offset)| {
            let mut builder = BatchBuilder::new(*offset).leader_epoch(LeaderEpoch(*epoch));
            builder.push(0, None, None, &[]);
            builder.build()
        };
        let batches = places.iter().flat_map(batch).collect();
        let mut append = MirrorAppend { end_offset: 3, last_epoch, batches, ..Default::default() };
        let Some(mut search) = EpochSearch::new(&mut append, 9) else { return Vec::new() };
        while let Some(epoch) = search.epoch {
            let next = source.partition_point(|it| it.0 < epoch);
            let previous = next.checked_sub(1).map_or(epoch - 1, |it| source[it].0);
            search.take_answer(previous, source[next].1);
        }
        Vec::from_iter(append.epoch_starts.iter().map(|it| (it.epoch, it.start_offset)))
    }

    #[test]
    fn the_source_is_asked_for_each_epoch_that_may_begin_in_a_gap() {
        let source = [(1, 0), (2, 4), (5, 7), (6, 10)];
        assert_eq!(told(1, &[(5, 9), (6, 10)], &source), [(1, 3), (2, 4), (5, 7)]);
        assert_eq!(told(-1, &[(2, 5)], &source), [(1, 0), (2, 4)]);
        assert_eq!(told(1, &[(1, 3), (2, 4), (2, 6)], &source), [], "the batches show it");
        assert_eq!(told(-1, &[(5, 9)], &source[2..]), [(5, 7)], "the source knows nothing earlier");
    }
}
