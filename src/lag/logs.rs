//! What leaders tell of their logs: offsets and sizes, and what lies after a group's offset.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use crate::arrivals::{Arrivals, Timeline};
use ottla_base::common::{CompactSort, Offset, lock};
use ottla_broker::Broker;
use ottla_config::RetentionStart;
use ottla_coordinator::group::GroupOverview;
use ottla_metadata::TXN_TOPIC;
use ottla_protocol::batch::BatchHeader;
use ottla_replica::{Partition, RemoteStorage};
use ottla_storage::{AbortedTxn, Log, SegmentInfo};

/// Where offsets are not counts, batches are counted: this many after one offset, and about this many
/// in one answer. The rest is estimated.
const BACKLOG_BATCHES_MAX: usize = 1000;
const ANSWER_BATCHES: usize = 10_000;
const BACKLOG_BATCHES_MIN: usize = 4;
/// So much of a log is looked at in one step, which bounds its list of aborted transactions.
const STEP_BYTES: usize = 4 << 20;

#[derive(Default, Serialize, Deserialize)]
pub struct LogsQuery {
    /// Whether to report the topics that are not named too.
    pub wants_all: bool,
    /// Topics, each with the partitions and offsets whose backlogs are wanted.
    pub topics: BTreeMap<String, BTreeSet<(i32, Offset)>>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct PartitionSurvey {
    pub index: i32,
    pub start_offset: Offset,
    /// The high watermark.
    pub end_offset: Offset,
    pub stable_offset: Offset,
    pub size_bytes: u64,
    /// The size in the bucket, which also has most of the local records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote_bytes: Option<u64>,
    pub last_record_ms: Option<i64>,
    /// The producer whose open transaction begins at the stable offset.
    pub open_producer: Option<i64>,
    /// How many producers the log remembers to have ended transactions in it. `None` if the cluster has
    /// never had a transaction.
    pub transactional_producers: Option<usize>,
    /// Offsets per second, smoothed.
    #[serde(skip)]
    pub rate: f64,
}

/// What a log has from some offset on.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Backlog {
    pub records: i64,
    pub is_estimate: bool,
    /// The offset of the first record that is neither a marker nor aborted.
    pub first_offset: Option<Offset>,
    /// Its timestamp, or a later time at which it had not come yet.
    pub first_ms: Option<i64>,
    /// A time at which it had surely come.
    pub present_ms: Option<i64>,
    /// When `retention.ms` lets that record go, unless its segment gets newer ones.
    pub expiry_ms: Option<i64>,
    /// How much the log can grow until `retention.bytes` lets it go.
    pub room_bytes: Option<i64>,
}

#[derive(Serialize, Deserialize)]
pub struct LogReport {
    pub log: PartitionSurvey,
    backlogs: Vec<(Offset, Backlog)>,
}

/// The partitions that one broker leads, each with the name of its topic.
pub type LogsAnswer = Vec<(String, LogReport)>;

/// The answers of all leaders.
#[derive(Default)]
pub struct LogReports {
    pub topics: BTreeMap<String, Vec<LogReport>>,
}

impl LogReports {
    pub fn new(answers: impl IntoIterator<Item = LogsAnswer>) -> Self {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (name, report) in answers.into_iter().flatten() {
            topics.entry(name).or_default().push(report);
        }
        for reports in topics.values_mut() {
            // While a partition changes its leader, two may answer.
            reports.compact_sort_by_key(|it| (it.log.index, -it.log.end_offset));
            reports.dedup_by_key(|it| it.log.index);
        }
        Self { topics }
    }

    pub fn get(&self, topic: &str, index: i32) -> Option<&LogReport> {
        let reports = self.topics.get(topic)?;
        reports.get(reports.binary_search_by_key(&index, |it| it.log.index).ok()?)
    }
}

impl LogReport {
    pub fn backlog(&self, offset: Offset) -> Option<Backlog> {
        Some(self.backlogs[self.backlogs.binary_search_by_key(&offset, |it| it.0).ok()?].1)
    }
}

impl LogsQuery {
    pub const NAME: &str = "survey-logs";

    pub fn of<'a>(groups: impl IntoIterator<Item = &'a GroupOverview>) -> Self {
        let mut query = Self::default();
        for (name, partitions) in groups.into_iter().flat_map(|group| &group.topics) {
            let offsets = partitions.iter().filter_map(|it| Some((it.index, it.offset?)));
            query.topics.entry(name.clone()).or_default().extend(offsets);
        }
        query
    }

    /// Whether there is no need to ask anybody.
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && !self.wants_all
    }

    pub(crate) fn read(&self, broker: &Broker, arrivals: &Mutex<Arrivals>) -> LogsAnswer {
        let now_ms = broker.env.clock.wall_ms();
        lock(arrivals).make_room(now_ms);
        let has_transactions = broker.image().topic(TXN_TOPIC).is_some();
        let offset_count: usize = self.topics.values().map(BTreeSet::len).sum();
        let batches_max =
            (ANSWER_BATCHES / offset_count.max(1)).clamp(BACKLOG_BATCHES_MIN, BACKLOG_BATCHES_MAX);
        let partitions = broker.replicas.topics.local_partitions();
        let remote = broker.replicas.reader.remote.get().map(|it| &**it);
        let wanted =
            partitions.iter().filter(|it| self.wants_all || self.topics.contains_key(&*it.topic));
        Vec::from_iter(wanted.filter_map(|partition| {
            if partition.disk().is_slow() || !partition.is_responsive() {
                return None;
            }
            let range = (partition.index, 0)..=(partition.index, Offset::MAX);
            let offsets =
                self.topics.get(&*partition.topic).map(|it| it.range(range)).unwrap_or_default();
            let mut reader = LogReader::open(partition, remote, batches_max)?;
            reader.log.transactional_producers.take_if(|_| !has_transactions);
            if self.topics.contains_key(&*partition.topic) {
                reader.timeline = lock(arrivals).note_end(
                    &partition.topic,
                    partition.index,
                    reader.log.end_offset,
                    now_ms,
                );
            }
            let backlogs = offsets.filter_map(|it| Some((it.1, reader.backlog(it.1)?))).collect();
            Some((partition.topic.to_string(), LogReport { log: reader.log, backlogs }))
        }))
    }
}

struct LogReader<'a> {
    partition: &'a Partition,
    remote: Option<&'a RemoteStorage>,
    log: PartitionSurvey,
    segments: Vec<SegmentInfo>,
    local_start: Offset,
    newest_evicted_ms: Option<i64>,
    timeline: Timeline,
    /// Whether markers or compaction may have left offsets without records.
    is_sparse: bool,
    batches_max: usize,
}

fn newest_ms(log: &Log, segment: &SegmentInfo) -> Option<i64> {
    log.segment_largest_timestamp(segment.base_offset).ok()?
}

impl<'a> LogReader<'a> {
    fn open(
        partition: &'a Partition,
        remote: Option<&'a RemoteStorage>,
        batches_max: usize,
    ) -> Option<Self> {
        let is_compacted = partition.config().cleanup_policy.compact;
        let remote_bytes = remote.and_then(|it| it.size_bytes(partition));
        partition.with_leader_log(|log, stable_offset, end_offset| {
            let (segments, start_offset) = (log.segments(), log.start_offset().min(end_offset));
            let transactional_producers =
                log.producers().iter().filter(|(_, it)| it.coordinator_epoch >= 0).count();
            let is_sparse = is_compacted || transactional_producers > 0;
            let producers = log.producers().iter().take_while(|_| stable_offset < end_offset);
            let oldest_open =
                producers.filter_map(|(id, it)| Some((it.txn_first_offset?, id.0))).min();
            let local_start = log.local_start_offset().min(end_offset);
            let newest_evicted_ms = log.newest_evicted_ms().filter(|it| *it < i64::MAX);
            let log = PartitionSurvey {
                index: partition.index,
                start_offset,
                end_offset,
                stable_offset,
                size_bytes: log.size_bytes(),
                remote_bytes,
                last_record_ms: segments
                    .last()
                    .filter(|_| start_offset < end_offset)
                    .and_then(|it| newest_ms(log, it))
                    .or(newest_evicted_ms),
                open_producer: oldest_open.map(|it| it.1),
                transactional_producers: Some(transactional_producers),
                rate: 0.0,
            };
            Self {
                partition,
                remote,
                log,
                segments,
                local_start,
                newest_evicted_ms,
                timeline: Timeline::default(),
                is_sparse,
                batches_max,
            }
        })
    }

    /// Reads only the headers of batches, and those without the partition's lock.
    fn count_records(&self, offset: Offset) -> Option<Backlog> {
        let next = offset.max(self.local_start);
        let end = self.log.end_offset;
        let mut count = RecordCount { next, is_sparse: self.is_sparse, ..Default::default() };
        // Aborted transactions are looked up only from the first transactional batch on.
        let mut needs_aborted = false;
        while count.next < end && count.wants_more(self.batches_max) {
            let from = count.next;
            let plan = self
                .partition
                .with_log(|log| log.plan_read_committed(from, end, STEP_BYTES))
                .ok()?
                .ok()?;
            let slices = plan.locate(STEP_BYTES, true).ok()?;
            let has_aborted = needs_aborted;
            if has_aborted {
                count.aborted = plan.aborted_txns(&slices).ok()?;
            }
            let visited = slices.visit_headers(|header, _| {
                if !has_aborted && header.is_transactional() && !header.is_control() {
                    needs_aborted = true;
                    return false;
                }
                count.add(header);
                count.wants_more(self.batches_max)
            });
            visited.ok()?;
            if count.next <= from && has_aborted == needs_aborted {
                count.next = end;
            }
        }
        Some(count.finish(end))
    }

    fn backlog(&self, offset: Offset) -> Option<Backlog> {
        let mut backlog = self.count_records(offset)?;
        let evicted = offset.max(self.log.start_offset)..self.local_start;
        backlog.add_evicted(evicted, self.log.transactional_producers);
        let first_evicted = backlog.first_offset.filter(|it| *it < self.local_start);
        let chunk = first_evicted.and_then(|it| self.remote?.survey_chunk(self.partition, it));
        if first_evicted.is_some() {
            backlog.first_ms = chunk.as_ref().map_or(self.newest_evicted_ms, |it| it.newest_ms);
        }
        if let Some(first) = backlog.first_offset {
            backlog.present_ms = self.timeline.present_ms(first);
            let earliest_ms = backlog.first_ms.max(self.timeline.absent_ms(first));
            // A timestamp may also lie in the future.
            backlog.first_ms = earliest_ms.into_iter().chain(backlog.present_ms).min();
        }
        let config = self.partition.config();
        if let Some(first) = backlog.first_offset
            && config.cleanup_policy.delete
            && !config.retains_all_records()
        {
            let (newest_ms, later_bytes) = match chunk {
                Some(chunk) => (chunk.newest_ms, chunk.later_bytes as i64),
                None if first_evicted.is_some() => return Some(backlog),
                None => self.survey_segment(first)?,
            };
            backlog.expiry_ms = newest_ms
                .filter(|_| config.retention_ms >= 0)
                .map(|it| it.saturating_add(config.retention_ms));
            backlog.room_bytes = (config.retention_bytes >= 0)
                .then(|| config.retention_bytes.saturating_sub(later_bytes));
        }
        Some(backlog)
    }

    /// From when retention counts in the segment of `offset`, and the size of the log after it.
    fn survey_segment(&self, offset: Offset) -> Option<(Option<i64>, i64)> {
        let position = self.segments.partition_point(|it| it.next_base_offset <= offset);
        let (segment, later) = self.segments[position..].split_first()?;
        let counts_arrival = self.partition.config().retention_start == RetentionStart::Arrival;
        let start_ms = self.partition.with_log(|log| {
            let arrival_ms =
                counts_arrival.then(|| log.segment_arrival_ms(segment.base_offset).ok()?);
            newest_ms(log, segment).max(arrival_ms.flatten())
        });
        // A segment goes when the later ones alone reach the limit, so the active one must fill up first.
        let unfilled = if segment.is_active {
            i64::from(self.partition.config().segment_size_bytes()) - segment.size_bytes as i64
        } else {
            0
        };
        let later_bytes: u64 = later.iter().map(|it| it.size_bytes).sum();
        Some((start_ms.ok()?, later_bytes as i64 - unfilled.max(0)))
    }
}

impl Backlog {
    /// Evicted offsets are not read, so each counts as a record. The last few may all be
    /// markers, which many clients never commit, and must not look like a lag that keeps ageing.
    fn add_evicted(&mut self, offsets: Range<Offset>, transactional_producers: Option<usize>) {
        if offsets.is_empty() {
            return;
        }
        let count = offsets.end - offsets.start;
        let may_be_markers = transactional_producers.is_some_and(|it| count <= it.max(1) as i64);
        self.is_estimate |= may_be_markers || transactional_producers > Some(0);
        if !may_be_markers {
            self.records = self.records.saturating_add(count);
            self.first_offset = Some(offsets.start);
        }
    }
}

#[derive(Default)]
struct RecordCount {
    next: Offset,
    is_sparse: bool,
    batch_count: usize,
    /// Those that overlap the next batches, in the order of their markers.
    aborted: Vec<AbortedTxn>,
    backlog: Backlog,
}

impl RecordCount {
    fn wants_more(&self, batches_max: usize) -> bool {
        match self.backlog.records {
            0 => self.batch_count < BACKLOG_BATCHES_MAX,
            _ => self.is_sparse && self.batch_count < batches_max,
        }
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        let later =
            &self.aborted[self.aborted.partition_point(|it| it.last_offset < header.base_offset)..];
        header.is_transactional()
            && later
                .iter()
                .find(|it| it.producer_id == header.producer_id)
                .is_some_and(|it| it.first_offset <= header.base_offset)
    }

    fn add(&mut self, header: &BatchHeader) {
        let first = self.next.max(header.base_offset);
        self.next = header.next_offset();
        self.batch_count += 1;
        self.is_sparse |= header.is_transactional();
        if header.is_control() || header.records_count <= 0 || self.is_aborted(header) {
            return;
        }
        if self.backlog.records == 0 {
            self.backlog.first_offset = Some(first);
            self.backlog.first_ms = Some(header.max_timestamp).filter(|it| *it >= 0);
        }
        self.backlog.records +=
            self.next.saturating_sub(first).clamp(0, header.records_count.into());
    }

    /// The offsets that were not read are taken to hold as many records as those that were. If those
    /// had none, the rest counts in full, so that a long aborted transaction hides nothing.
    fn finish(self, end: Offset) -> Backlog {
        let (rest, records) = (end.saturating_sub(self.next).max(0), self.backlog.records);
        let span =
            self.backlog.first_offset.map_or(1, |first| self.next.saturating_sub(first).max(1));
        let more = if self.is_sparse && records > 0 {
            (rest as f64 * records as f64 / span as f64) as i64
        } else {
            rest
        };
        Backlog {
            records: records.saturating_add(more),
            is_estimate: self.is_sparse && rest > 0,
            ..self.backlog
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: i16 = 0;
    const TRANSACTIONAL: i16 = 0x10;
    const MARKER: i16 = 0x30;

    /// Each batch has its attributes, its base offset and its number of records. Offsets 100 to 103 are aborted.
    fn count(from: Offset, end: Offset, batches: &[(i16, Offset, i32)]) -> (i64, bool) {
        let mut bytes = [0; 61];
        (bytes[11], bytes[16]) = (49, 2);
        let blank = BatchHeader::parse(&bytes).expect("it has a length and a magic byte");
        let aborted = vec![AbortedTxn {
            producer_id: blank.producer_id,
            first_offset: 100,
            last_offset: 103,
            last_stable_offset: 104,
        }];
        let mut count = RecordCount { next: from, aborted, ..Default::default() };
        for &(attributes, base_offset, records_count) in batches {
            count.add(&BatchHeader {
                attributes,
                base_offset,
                records_count,
                last_offset_delta: records_count - 1,
                ..blank
            });
        }
        let backlog = count.finish(end);
        (backlog.records, backlog.is_estimate)
    }

    #[test]
    fn markers_and_compacted_offsets_are_no_lag() {
        assert_eq!(count(5, 7, &[(MARKER, 5, 1), (MARKER, 6, 1)]), (0, false));
        assert_eq!(count(2, 6, &[(TRANSACTIONAL, 0, 5), (MARKER, 5, 1)]), (3, false));
        assert_eq!(count(0, 92, &[(PLAIN, 90, 2)]), (2, false));
    }

    #[test]
    fn evicted_offsets_are_lag_unless_they_may_all_be_markers() {
        let lag = |from, transactional_producers| {
            let mut backlog = Backlog::default();
            backlog.add_evicted(from..10, transactional_producers);
            (backlog.records, backlog.is_estimate)
        };
        assert_eq!([4, 9, 12].map(|it| lag(it, None)), [(6, false), (1, false), (0, false)]);
        assert_eq!([4, 9, 12].map(|it| lag(it, Some(1))), [(6, true), (0, true), (0, false)]);
    }

    #[test]
    fn aborted_records_are_no_lag() {
        let batches = [
            (TRANSACTIONAL, 97, 2),
            (MARKER, 99, 1),
            (TRANSACTIONAL, 100, 3),
            (MARKER, 103, 1),
            (TRANSACTIONAL, 104, 5),
        ];
        assert_eq!(count(99, 104, &batches[1..4]), (0, false));
        assert_eq!(count(97, 109, &batches), (7, false));
    }

    #[test]
    fn a_long_backlog_is_exact_without_markers_and_estimated_with_them() {
        assert_eq!(count(1, 1000, &[(PLAIN, 0, 2)]), (999, false));
        assert_eq!(count(0, 1000, &[(TRANSACTIONAL, 0, 1), (MARKER, 1, 1)]), (500, true));
    }
}
