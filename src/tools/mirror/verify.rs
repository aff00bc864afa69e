//! `--verify`.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::copier::source_of;
use super::link::{Link, Offsets, about, list_log_ends, list_offsets};
use super::progress::print_warning;
use super::reader::{Isolation, LogReader, Side, bytes_of, content_digest, differing_records};
use super::target::{self, Copies, is_closed, partitions_of};
use super::{count_of, ensure_none, settings, some_of, verify_cluster};
use crate::admin::{EARLIEST, LATEST, Topics, single_result};
use crate::options::Options;
use crate::{Exception, Output, ToolResult};
use ottla_base::common::{Offset, TopicName, TopicPartition};
use ottla_protocol::batch::{Record, batches, compute_crc};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ottla_mirror::{MirroredPartition, MirroredTopic};

/// Retention may move a start while its partition is being read.
const ATTEMPTS_MAX: usize = 5;
const LEADER_WAIT: Duration = Duration::from_secs(15);
const POLL_PAUSE: Duration = Duration::from_millis(200);
/// This bounds the digests in memory.
const OFFSETS_PER_STEP: Offset = 200_000;

type Difference = Result<Option<String>, Exception>;

#[derive(Clone, Copy, PartialEq)]
enum Comparison {
    Batches,
    Keys,
}

struct Verifier {
    link: Link,
    theirs: Topics,
    ours: Topics,
    differences: Vec<String>,
    lag: i64,
    /// How many offsets of each open topic are newer than the source's end.
    leads: BTreeMap<TopicName, i64>,
    /// The offsets of each closed partition.
    closed: BTreeMap<TopicPartition, Range<Offset>>,
}

/// The bounds of a topic's logs. The copy's are read first, because they follow the source's.
struct LogBounds {
    our_starts: Offsets,
    our_ends: Offsets,
    their_starts: Offsets,
    their_ends: Offsets,
}

pub fn run(mut link: Link, options: &Options, out: &mut Output) -> ToolResult {
    let mut copies = describe_settled(&mut link)?;
    let theirs = link.announce(out)?;
    let ours = link.target.list_topics()?;
    add_later_partitions(&mut link, &mut copies, &theirs, &ours)?;
    copies.retain(|name, it| {
        it.source_cluster_id == link.source_id && (is_closed(it) || theirs.contains_key(&**name))
    });
    let mut differences = link.selection.find_missing(&theirs);
    let missing = theirs.keys().filter(|name| !copies.contains_key(name.as_str()));
    differences.extend(missing.map(|name| match ours.contains_key(name) {
        true => format!("{name}: The target's topic of this name is no copy of it."),
        false => format!("{name}: The target has no copy of it."),
    }));
    let (leads, closed) = Default::default();
    let mut verifier = Verifier { ours, link, theirs, differences, lag: 0, leads, closed };
    for (name, copy) in &copies {
        if let Err(cause) = verifier.compare_topic(copy) {
            verifier.differences.push(format!("{name}: Cannot compare it. {}", cause.message));
        }
    }
    let Verifier { mut link, mut differences, lag, leads, closed, .. } = verifier;
    let report = verify_cluster::compare(&mut link, &copies, &closed, options);
    differences.extend(report.differences);
    let extent = match leads.values().sum::<i64>() {
        0 => format!(", with a lag of {lag}."),
        lead => format!(
            "{}. The source lacks the target's last {lead} offsets, in {}. Unless --back copies them, a \
             return loses them.",
            if closed.is_empty() { String::new() } else { format!(", with a lag of {lag}") },
            some_of(leads.keys())
        ),
    };
    if differences.is_empty() {
        let topics = count_of(copies.len(), "topic");
        writeln!(out, "Verified {topics}: equal up to the end of the copy{extent}")?;
    }
    report.lines.iter().try_for_each(|line| writeln!(out, "{line}"))?;
    out.flush()?;
    ensure_none(&differences, "The two sides differ.")
}

/// A new leader confirms its copy only when it has heard from its followers.
fn describe_settled(link: &mut Link) -> Result<Copies, Exception> {
    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        let copies = target::describe(&mut link.target, &link.selection)?;
        if partitions_of(&copies).all(|it| it.1.copied_end >= 0) || Instant::now() > deadline {
            return Ok(copies);
        }
        sleep(POLL_PAUSE);
    }
}

/// After a move, `--back` takes the target's new topics and partitions to the source. They count as
/// copies that were opened while they were empty.
fn add_later_partitions(
    link: &mut Link,
    copies: &mut Copies,
    theirs: &Topics,
    ours: &Topics,
) -> Result<(), Exception> {
    let is_moved = |it: &MirroredTopic| {
        it.source_cluster_id == link.source_id && !it.is_sample && !is_closed(it)
    };
    if !target::overview(&mut link.target)?.topics.iter().any(is_moved) {
        return Ok(());
    }
    for (name, topic) in theirs.iter().filter(|it| ours.contains_key(it.0)) {
        let copy = copies.entry(name.as_str().into()).or_insert_with_key(|name| MirroredTopic {
            name: name.clone(),
            topic_id: topic.topic_id,
            source_cluster_id: link.source_id.clone(),
            ..MirroredTopic::default()
        });
        if is_moved(copy) {
            let later =
                copy.partitions.len()..topic.partitions.len().min(ours[name].partitions.len());
            let row = MirroredPartition::default().with_copied_end(0);
            copy.partitions.extend(later.map(|index| row.clone().with_index(index as i32)));
        }
    }
    Ok(())
}

impl Verifier {
    fn compare_topic(&mut self, copy: &MirroredTopic) -> Result<(), Exception> {
        let (name, count) = (&*copy.name, copy.partitions.len());
        match source_of(&self.theirs, copy).map(|it| it.partitions.len()) {
            Ok(theirs) if theirs == count => {}
            Ok(theirs) => self.differences.push(format!(
                "{name}: The source has {theirs} partitions, of which {count} were copied."
            )),
            Err(reason) => {
                // An open topic has records of its own, so deleting it is no remedy.
                let reason =
                    if is_closed(copy) { reason } else { "It was recreated at the source." };
                self.differences.push(format!("{name}: {reason}"));
                return Ok(());
            }
        }
        let comparison = self.compare_settings(copy)?;
        let names =
            Vec::from_iter(copy.partitions.iter().map(|it| TopicPartition::new(name, it.index)));
        let mut bounds = self.read_bounds(&names)?;
        for (name, row) in names.iter().zip(&copy.partitions) {
            let mut result = self.compare_partition(name, row, copy, &bounds, comparison);
            for _ in 1..ATTEMPTS_MAX {
                if result.as_ref().is_err_and(|it| it.is(ErrorCode::OffsetOutOfRange)) {
                    bounds = self.read_bounds(&names)?;
                    result = self.compare_partition(name, row, copy, &bounds, comparison);
                }
            }
            let difference =
                result.unwrap_or_else(|it| Some(format!("Cannot compare it. {}", it.message)));
            self.differences.extend(difference.map(|it| format!("{name}: {it}")));
            let lead = bounds.our_ends[name] - bounds.their_ends[name];
            if row.is_closed {
                self.closed.insert(name.clone(), bounds.our_starts[name]..row.copied_end);
            } else if lead > 0 && !copy.is_sample {
                *self.leads.entry(name.topic.clone()).or_default() += lead;
            }
            if row.is_closed || copy.is_sample {
                self.lag =
                    self.lag.saturating_add((bounds.their_ends[name] - row.copied_end).max(0));
            }
        }
        Ok(())
    }

    /// Returns how the records are to be compared.
    fn compare_settings(&mut self, copy: &MirroredTopic) -> Result<Comparison, Exception> {
        let name = &*copy.name;
        let mut theirs = single_result(settings::read(&mut self.link.source, &[name])?)?
            .map_err(about("The source's settings"))?
            .with_current_keys();
        let ours = single_result(settings::read(&mut self.link.target, &[name])?)?
            .map_err(about("The target's settings"))?;
        if copy.is_sample {
            theirs.turn_retention_off();
        }
        for key in theirs.changes_for(&ours).keys() {
            let [theirs, ours] = [&theirs, &ours].map(|it| it.get(key).unwrap_or_default());
            if theirs != ours {
                self.differences.push(format!(
                    "{name}: {key} is {theirs} at the source, and {ours} on the target."
                ));
            }
        }
        Ok(if theirs.is_compacted() || ours.is_compacted() {
            Comparison::Keys
        } else {
            Comparison::Batches
        })
    }

    fn read_bounds(&mut self, names: &[TopicPartition]) -> Result<LogBounds, Exception> {
        Ok(LogBounds {
            our_starts: list_offsets(&mut self.link.target, names, EARLIEST)?,
            our_ends: list_offsets(&mut self.link.target, names, LATEST)?,
            their_starts: list_offsets(&mut self.link.source, names, EARLIEST)?,
            their_ends: list_log_ends(&mut self.link.source, names)?,
        })
    }

    fn compare_partition(
        &mut self,
        name: &TopicPartition,
        row: &MirroredPartition,
        copy: &MirroredTopic,
        bounds: &LogBounds,
        comparison: Comparison,
    ) -> Difference {
        let (ours, theirs) = (
            bounds.our_starts[name]..row.copied_end,
            bounds.their_starts[name]..bounds.their_ends[name],
        );
        let Link { source, target, .. } = &mut self.link;
        let source = &mut LogReader::new(Side::Source, source, name.clone(), &self.theirs);
        let target = &mut LogReader::new(Side::Target, target, name.clone(), &self.ours);
        source.awaits_downloads = comparison == Comparison::Batches;
        target.awaits_downloads = comparison == Comparison::Batches;
        let common = ours.start.max(theirs.start)..ours.end.min(theirs.end);
        let difference = match comparison {
            // A topic that this user may not read must not pass as equal.
            _ if common.is_empty() => {
                source.fetch(theirs.start, Isolation::Uncommitted).map(|_| None)?
            }
            Comparison::Batches => compare_batches(source, target, common)?,
            Comparison::Keys => {
                find_differing_key(source, target, common, timed_digest)?.map(|offset| {
                    format!("The key of the record at offset {offset} has different last values.")
                })
            }
        };
        if difference.is_some() {
            return Ok(difference);
        }
        Ok(if let Some(failure) = &row.failure {
            Some(format!("FAILED: {failure}"))
        } else if ours.end < 0 {
            Some("The target lacks its leader or enough replicas.".to_owned())
        } else if ours.end > theirs.end && (row.is_closed || !ours.is_empty()) {
            Some(format!("The copy ends at offset {}, but the source at {}.", ours.end, theirs.end))
        } else if copy.is_sample {
            None
        } else if row.is_closed {
            (ours.start > theirs.start).then(|| describe_late_start(ours.start, theirs.start))
        } else if !theirs.is_empty() && ours.start >= theirs.end {
            print_warning(format!(
                "{name} cannot be compared any more, because the target has deleted the copied records."
            ));
            None
        } else if ours.end < theirs.end {
            find_stray_record(source, target, &theirs, &ours, comparison)?.map(|offset| {
                format!(
                    "The offsets {offset} to {} have reached the source, but were neither copied \
                     before the opening nor written by --back.",
                    theirs.end - 1
                )
            })
        } else {
            None
        })
    }
}

/// The first of the source's offsets after the `copied` ones whose record the target lacks. `--back`
/// forms other batches, and Kafka may stamp them anew, so only the records' contents count.
fn find_stray_record<'a>(
    source: &mut LogReader<'a>,
    target: &mut LogReader<'a>,
    theirs: &Range<Offset>,
    copied: &Range<Offset>,
    comparison: Comparison,
) -> Result<Option<Offset>, Exception> {
    let their_log = source.fetch(theirs.start, Isolation::Committed)?;
    let our_log = target.fetch(copied.start, Isolation::Committed)?;
    let start = theirs.start.max(copied.start);
    let end = theirs.end.min(their_log.last_stable_offset).min(our_log.last_stable_offset);
    for first in (start.max(copied.end)..end).step_by(OFFSETS_PER_STEP as usize) {
        let mut digests =
            differing_records([source, target], first..end.min(first + OFFSETS_PER_STEP))?;
        // Only the keys can tell whether a record that one side lacks was compacted away.
        digests.retain(|_, sides| comparison == Comparison::Batches || !sides.contains(&None));
        if let Some(offset) = digests.into_keys().next() {
            return Ok(Some(offset));
        }
    }
    // The source may not have replicated the last write of `--back` yet.
    if end < theirs.end && (end < their_log.high_watermark || end <= copied.end) {
        return Ok(Some(end.max(copied.end)));
    }
    match comparison {
        Comparison::Batches => Ok(None),
        Comparison::Keys => find_differing_key(source, target, start..end, content_digest),
    }
}

pub fn describe_late_start(ours: Offset, theirs: Offset) -> String {
    format!(
        "The copy starts at offset {ours}, but the source at {theirs}. Delete the copy to mirror it \
         anew, or delete the source's records before {ours}."
    )
}

fn compare_batches(
    source: &mut LogReader<'_>,
    target: &mut LogReader<'_>,
    offsets: Range<Offset>,
) -> Difference {
    let mut offset = offsets.start;
    while offset < offsets.end {
        let theirs = bytes_of(&source.fetch(offset, Isolation::Uncommitted)?);
        let ours = bytes_of(&target.fetch(offset, Isolation::Uncommitted)?);
        let pairs = batches(&theirs).flatten().zip(batches(&ours).flatten());
        match pairs.take_while(|(theirs, ours)| theirs.1 == ours.1).last() {
            Some(((header, _), _)) if header.next_offset() > offset => {
                offset = header.next_offset()
            }
            _ => return Ok(Some(describe_mismatch(offset, &theirs, &ours))),
        }
    }
    Ok(None)
}

fn describe_mismatch(offset: Offset, theirs: &Bytes, ours: &Bytes) -> String {
    let mut text = format!("The batches at offset {offset} differ.");
    for (side, bytes) in [("source", theirs), ("target", ours)] {
        match batches(bytes).next() {
            Some(Ok((header, batch))) if compute_crc(&batch) != header.crc => {
                text += &format!(" The {side}'s has a bad CRC.");
            }
            Some(Err(error)) => text += &format!(" The {side}'s is invalid: {error}."),
            _ => {}
        }
    }
    text
}

fn timed_digest(record: &Record) -> u32 {
    crc32c::crc32c_append(content_digest(record), &record.timestamp.to_be_bytes())
}

#[derive(Clone, Copy, PartialEq)]
struct LastRecord {
    offset: Offset,
    /// `None` for a tombstone.
    digest: Option<u32>,
}

/// Compares each key's last committed record, because the sides compact at different times. Both are
/// read to their ends, since a later record may have displaced one within `offsets`.
fn find_differing_key(
    source: &mut LogReader<'_>,
    target: &mut LogReader<'_>,
    offsets: Range<Offset>,
    digest_of: fn(&Record) -> u32,
) -> Result<Option<Offset>, Exception> {
    let (hasher, mut keys) = (RandomState::new(), HashMap::<u64, [Option<LastRecord>; 2]>::new());
    let mut note = |side: usize, record: Record| {
        let Some(key) = &record.key else { return };
        let digest = record.value.is_some().then(|| digest_of(&record));
        let last = LastRecord { offset: record.offset, digest };
        keys.entry(hasher.hash_one(key)).or_default()[side] = Some(last);
    };
    let our_end = target.scan(offsets.start..Offset::MAX, |record| note(0, record))?;
    let their_end = source.scan(offsets.start..Offset::MAX, |record| note(1, record))?;
    let end = offsets.end.min(our_end).min(their_end);
    let value = |last: Option<LastRecord>| last.filter(|it| it.digest.is_some());
    let differing = keys.values().filter(|[ours, theirs]| value(*ours) != value(*theirs));
    let last_offsets =
        differing.filter_map(|sides| sides.iter().flatten().map(|it| it.offset).max());
    Ok(last_offsets.filter(|offset| *offset < end).min())
}
