//! When records came. Their timestamps may be the times of old events, and the log has no other, so a
//! leader remembers where each log ended whenever it was asked for the lag.

use std::collections::HashMap;

use ottla_base::common::{Offset, TopicName};

const MARKS_MAX: usize = 16;
/// The lag in further partitions goes by timestamps alone. These take about 5 MiB.
const PARTITIONS_MAX: usize = 10_000;
/// A partition that nobody has asked for in this time may make room.
const DISUSE_MS: i64 = 3_600_000;

#[derive(Default)]
pub struct Arrivals(HashMap<(TopicName, i32), Timeline>);

/// The ends of one log, the oldest first.
#[derive(Clone, Default)]
pub struct Timeline(Vec<Mark>);

/// The log was seen to end at `end_offset` from `first_ms` to `last_ms`.
#[derive(Clone, Copy)]
struct Mark {
    end_offset: Offset,
    first_ms: i64,
    last_ms: i64,
}

impl Arrivals {
    /// Returns the partition's timeline with this end in it, or an empty one if there is no room.
    pub fn note_end(
        &mut self,
        topic: &TopicName,
        index: i32,
        end_offset: Offset,
        now_ms: i64,
    ) -> Timeline {
        let key = (topic.clone(), index);
        if self.0.len() >= PARTITIONS_MAX && !self.0.contains_key(&key) {
            return Timeline::default();
        }
        let timeline = self.0.entry(key).or_default();
        timeline.note_end(end_offset, now_ms);
        timeline.clone()
    }

    pub fn make_room(&mut self, now_ms: i64) {
        if self.0.len() >= PARTITIONS_MAX {
            self.0
                .retain(|_, it| it.0.last().is_some_and(|mark| now_ms - mark.last_ms < DISUSE_MS));
        }
    }
}

impl Timeline {
    fn note_end(&mut self, end_offset: Offset, now_ms: i64) {
        // The log may have been cut, or its topic created anew.
        self.0.retain(|it| it.end_offset <= end_offset);
        if let Some(mark) = self.0.last_mut().filter(|it| it.end_offset == end_offset) {
            mark.last_ms = now_ms;
            return;
        }
        if self.0.len() == MARKS_MAX {
            self.thin_out(now_ms);
        }
        self.0.push(Mark { end_offset, first_ms: now_ms, last_ms: now_ms });
    }

    /// Removes the mark that leaves the smallest gap for its age.
    fn thin_out(&mut self, now_ms: i64) {
        let age_ms = |position: usize| (now_ms - self.0[position].last_ms).max(1);
        let gap = |position: &usize| age_ms(position - 1) * 1000 / age_ms(position + 1);
        if let Some(position) = (1..self.0.len() - 1).min_by_key(gap) {
            self.0.remove(position);
        }
    }

    /// The last time at which the log was seen without `offset`.
    pub fn absent_ms(&self, offset: Offset) -> Option<i64> {
        self.0.iter().rfind(|it| it.end_offset <= offset).map(|it| it.last_ms)
    }

    /// The first time at which the log was seen with `offset`.
    pub fn present_ms(&self, offset: Offset) -> Option<i64> {
        self.0.iter().find(|it| it.end_offset > offset).map(|it| it.first_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_came_between_two_looks() {
        let mut timeline = Timeline::default();
        for (end_offset, now_ms) in [(5, 10), (5, 20), (9, 30), (9, 40)] {
            timeline.note_end(end_offset, now_ms);
        }
        assert_eq!([4, 5].map(|it| timeline.absent_ms(it)), [None, Some(20)]);
        assert_eq!([4, 5].map(|it| timeline.present_ms(it)), [Some(10), Some(30)]);
        timeline.note_end(0, 50);
        assert_eq!(timeline.absent_ms(5), Some(50), "the topic was created anew");
    }

    #[test]
    fn after_a_day_of_scrapes_a_wait_is_never_understated_and_at_most_tripled() {
        const SCRAPE_MS: i64 = 15_000;
        const SCRAPES: i64 = 5760;
        let mut timeline = Timeline::default();
        (0..=SCRAPES).for_each(|it| timeline.note_end(it, it * SCRAPE_MS));
        assert_eq!(timeline.0.len(), MARKS_MAX);
        for age in 1..=SCRAPES {
            let bound = SCRAPES - timeline.absent_ms(SCRAPES - age).unwrap() / SCRAPE_MS;
            assert!((age..=3 * age).contains(&bound), "{age}: {bound}");
        }
    }
}
