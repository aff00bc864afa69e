//! Bounds, and scans of partitions in memory.

use std::cell::Cell;
use std::collections::HashMap;

use super::*;
use crate::page::PageResult;
use crate::records::batch::{Batch, Omission, Order};
use crate::records::scan::{Lane, Scan, Work};
use crate::records::source::{FetchedBatches, Source, Status};
use crate::records::step::{Span, Step};
use crate::records::view::{Bounds, check_offset};
use ottla_base::env::Shortage;
use ottla_protocol::batch::{BatchBuilder, BatchHeader, Codec, Compression};

#[test]
fn bounds_include_their_offset_or_their_day() {
    assert_eq!(Bounds::parse("3", "5").unwrap().offsets, 3..6);
    assert_eq!(Bounds::parse("1970-01-01 00:01", "1970-01-01").unwrap().times, 60_000..86_400_000);
    assert!(Bounds::parse("soon", "").is_err());
}

#[test]
fn a_number_that_could_be_a_time_is_an_offset_only_where_there_is_one() {
    for text in ["20260131", "1769860800", "1769860800000"] {
        assert!(check_offset(text, 40).is_err(), "{text}");
        assert!(check_offset(text, text.parse::<i64>().unwrap() - 10).is_ok(), "{text}");
    }
    assert!(check_offset("999999999", 40).is_ok());
    assert_eq!(Bounds::parse("", "176986080s").unwrap().times.end, 176_986_080_001);
}

/// A record's timestamp is its offset.
#[derive(Default)]
struct Partitions {
    batches: HashMap<i32, Vec<Batch>>,
    fetches: Cell<usize>,
    order: Order,
    machine: Option<Machine>,
}

fn batch_of(builder: BatchBuilder) -> Batch {
    let bytes = builder.build();
    Batch {
        header: BatchHeader::parse(&bytes).unwrap(),
        bytes: Some(bytes),
        status: Status::Readable,
    }
}

impl Partitions {
    fn add(&mut self, index: i32, offsets: impl Iterator<Item = i64>, value: &[u8]) -> Lane {
        let batches = Vec::from_iter(offsets.map(|offset| {
            let mut builder = BatchBuilder::new(offset);
            builder.push(offset, None, Some(value), &[]);
            batch_of(builder)
        }));
        let last = batches.last().unwrap().header.base_offset;
        self.batches.insert(index, batches);
        Lane::new(index, 0..last + 1, last)
    }

    /// Returns the offsets of the rows. As in a link, only what is unread outlasts the step.
    fn step(&self, lanes: &mut [Lane], limit: usize, is_overdue: bool) -> Vec<i64> {
        self.scan(lanes, limit, is_overdue).rows.iter().map(|row| row.offset).collect()
    }

    fn scan(&self, lanes: &mut [Lane], limit: usize, is_overdue: bool) -> Step {
        let memory = self.machine.as_ref().map_or_else(unlimited, Machine::memory);
        let mut scan = Scan {
            source: &Reader { topic: self, memory: &memory },
            decoder: decoder_in("t", &memory),
            order: self.order,
            lines: None,
            rows_charge: memory.charge(0).unwrap(),
            search: None,
            times: 0..i64::MAX,
            shows_markers: false,
            is_overdue: &|| is_overdue,
            work: Work::default(),
        };
        let rows = scan.run(lanes, limit);
        for lane in lanes {
            *lane = Lane::new(lane.partition, lane.unread.clone(), self.order.rank(i64::MAX));
        }
        Step { rows: rows.into(), postponed_rank: scan.work.postponed_rank, ..Step::default() }
    }
}

struct Reader<'a> {
    topic: &'a Partitions,
    memory: &'a Memory,
}

impl Source for Reader<'_> {
    fn fetch(
        &self,
        partition: i32,
        offset: i64,
        bytes_max: usize,
    ) -> PageResult<Option<FetchedBatches>> {
        self.topic.fetches.set(self.topic.fetches.get() + 1);
        let all = &self.topic.batches[&partition];
        let rest = all.iter().skip_while(|it| it.header.last_offset() < offset);
        let batches = rest.take((bytes_max / all[0].header.size_bytes()).max(1)).cloned().collect();
        Ok(Some(FetchedBatches { batches, charge: self.memory.charge(bytes_max)? }))
    }
}

#[test]
fn pages_have_each_record_once_and_the_newest_first() {
    let mut topic = Partitions::default();
    let mut lanes = [0, 1, 2].map(|it| topic.add(it, (i64::from(it)..100).step_by(3), b"v"));
    let offsets = Vec::from_iter((0..16).flat_map(|_| topic.step(&mut lanes, 7, false)));
    assert_eq!(offsets, Vec::from_iter((0..100).rev()));
}

#[test]
fn a_step_without_time_still_advances() {
    let mut topic = Partitions::default();
    let mut lanes = [topic.add(0, 0..3, b"v")];
    assert_eq!([(); 3].map(|()| topic.step(&mut lanes, 50, true)).concat(), [2, 1, 0]);
}

#[test]
fn partitions_with_only_older_records_are_not_read() {
    let mut topic = Partitions::default();
    let mut lanes =
        Vec::from_iter((0..100).map(|it| topic.add(it, std::iter::once(i64::from(it)), b"v")));
    assert_eq!(topic.step(&mut lanes, 1, false), [99]);
    assert_eq!(topic.fetches.get(), 1);
}

#[test]
fn a_gap_of_compaction_is_crossed_in_few_fetches() {
    let mut topic = Partitions::default();
    let mut lanes = [topic.add(0, (0..100).chain([1 << 40]), &b"v".repeat(60_000))];
    assert_eq!(topic.step(&mut lanes, 3, false), [1 << 40, 99, 98]);
    assert!(topic.fetches.get() < 100);
}

#[test]
fn reading_forward_has_each_record_once_and_the_oldest_first() {
    let mut topic = Partitions { order: Order::OldestFirst, ..Default::default() };
    let mut lanes = [0, 1, 2].map(|it| {
        topic.add(it, (i64::from(it)..100).step_by(3), b"v");
        Lane::new(it, 10..90, i64::MIN)
    });
    let offsets = Vec::from_iter((0..16).flat_map(|_| topic.step(&mut lanes, 7, false)));
    assert_eq!(offsets, Vec::from_iter(10..90));
    assert!(lanes.iter().all(|it| it.unread.is_empty()));
}

fn compressed(count: usize, value_bytes: usize) -> Batch {
    let mut builder = BatchBuilder::new(0).codec(Codec::with_default_level(Compression::Lz4));
    (0..count).for_each(|_| builder.push(0, None, Some(&vec![0; value_bytes]), &[]));
    batch_of(builder)
}

#[test]
fn a_batch_that_is_read_in_parts_loses_no_record_in_either_order() {
    for (order, expected) in [(Order::OldestFirst, [0, 1, 2]), (Order::NewestFirst, [2, 1, 0])] {
        let batches = [(0, vec![compressed(3, 2 * MIB)])].into();
        let topic = Partitions { order, batches, ..Default::default() };
        assert_eq!(topic.step(&mut [Lane::new(0, 0..3, 0)], 50, false), expected);
    }
}

#[test]
fn a_compressed_record_needs_only_the_memory_for_its_size() {
    let batch = compressed(1, 5 * MIB);
    let omission = |mib| {
        batch.part(&(0..1), Order::NewestFirst, &Machine::with_ceiling(mib * MIB).memory()).err()
    };
    assert_eq!([28, 8].map(omission), [None, Some(Omission::Memory(Shortage::Ceiling))]);
}

#[test]
fn a_step_skips_nothing_while_other_pages_have_the_memory() {
    let machine = Machine::with_ceiling(64 * MIB);
    let other_page = machine.memory().charge(36 * MIB).unwrap();
    let batches = [(0, vec![compressed(1, 3 * MIB)])].into();
    let topic = Partitions { batches, machine: Some(machine), ..Default::default() };
    let mut lanes = [Lane::new(0, 0..1, 0)];
    assert!(topic.step(&mut lanes, 50, false).is_empty());
    drop(other_page);
    assert_eq!(topic.step(&mut lanes, 50, false), [0]);
}

#[test]
fn a_step_tells_if_its_rows_have_overtaken_a_partition_of_any_leader() {
    let order = Order::OldestFirst;
    let mut topic = Partitions { order, ..Default::default() };
    for index in 0..3 {
        topic.add(index, std::iter::once(i64::from(index)), b"v");
    }
    let cut_short = |times: [i64; 2]| {
        topic.scan(&mut [Lane::new(0, 0..3, times[0]), Lane::new(1, 0..3, times[1])], 50, true)
    };
    assert!(cut_short([i64::MIN; 2]).is_out_of_order(order));
    assert!(!cut_short([0, 1]).is_out_of_order(order));
    let other = topic.scan(&mut [Lane::new(2, 0..3, 2)], 50, false);
    assert!(!other.is_out_of_order(order));
    assert!(Step::merge(vec![cut_short([0, 1]), other], 50, order).is_out_of_order(order));
}

#[test]
fn offsets_that_were_deleted_ahead_of_a_reader_are_named() {
    let span = Span { partition: 2, leader: 1, offsets: 0..100, has_fixed_start: true };
    assert!(span.loss(280).unwrap().starts_with("Offsets 0 to 99 of partition 2"));
    assert_eq!(span.loss(0), None);
    assert_eq!(Span { has_fixed_start: false, ..span }.loss(280), None);
}
