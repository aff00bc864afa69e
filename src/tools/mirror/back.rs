//! `--back`: follows Ottla into an unchanged Kafka, with equal offsets.
//!
//! Kafka assigns offsets itself. So committed records are produced as plain ones, and every other
//! offset is filled with an abort marker of a producer that never wrote. A write cannot be taken
//! back, so each is checked, and a partition's first surprise ends its copy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::thread::sleep;
use std::time::{Duration, Instant};

use kafka_protocol::messages::CreatePartitionsRequest;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use super::copier::{COMPARISON_INTERVAL, next_round};
use super::groups::{Bounds, Precedence, Survey};
use super::link::{Link, Offsets, is_transient};
use super::plan::broker_setting;
use super::progress::{ProgressLine, Status, erase_status, print_warning};
use super::reader::{
    FETCH_BYTES, LogReader, PREFETCH_BYTES, Prefetched, Side, bytes_of, differing_records, prefetch,
};
use super::settings::{self, Retention, SettingsResult, Tiering};
use super::target::{self, is_closed, partitions_of};
use super::writer::{self, WritePlan, WritePlans, surprise};
use super::{ensure_none, group_settings, now_ms, some_of};
use crate::admin::{
    Admin, EARLIEST, LATEST, OffsetResults, RequestTarget, Topics, partition_of, partitions_in,
    topic_name,
};
use crate::{Exception, Output, ToolResult};
use ottla_base::common::{IntoBTree, Offset, TopicName, TopicPartition};
use ottla_protocol::batch::{BatchHeader, Compression, batches};
use ottla_protocol::error::ErrorCode;

const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// A write whose answer was lost has this long to arrive, before the log's end is read again.
const ERROR_PAUSE: Duration = Duration::from_secs(2);
/// How many offsets before Kafka's end have to be equal on both sides.
const TAIL_OFFSETS: Offset = 1_000;
const TAILS_PER_REQUEST: usize = (PREFETCH_BYTES / FETCH_BYTES) as usize;

struct WayBack {
    link: Link,
    /// Ottla's open topics, and Kafka's.
    topics: Topics,
    kafka_topics: Topics,
    settings: BTreeMap<TopicName, SettingsResult>,
    /// Where Kafka's logs end, for those that were found to continue Ottla's.
    ends: Offsets,
    /// When Ottla last had no record that Kafka now lacks.
    synced_ms: BTreeMap<TopicPartition, i64>,
    /// Why a partition is not copied until the tool is started again.
    failures: BTreeMap<TopicPartition, String>,
    /// When a partition may be checked again.
    pauses: BTreeMap<TopicPartition, Instant>,
    next_comparison: Instant,
    copied_bytes: u64,
}

pub fn run(mut link: Link, out: &mut Output) -> ToolResult {
    let topics = link.announce(out)?;
    ensure_none(&link.selection.find_missing(&topics), "Nothing was changed.")?;
    let mut way = WayBack {
        link,
        topics,
        kafka_topics: Topics::new(),
        settings: BTreeMap::new(),
        ends: Offsets::new(),
        synced_ms: BTreeMap::new(),
        failures: BTreeMap::new(),
        pauses: BTreeMap::new(),
        next_comparison: Instant::now(),
        copied_bytes: 0,
    };
    let (mut line, mut next_groups) = (ProgressLine::new(), Instant::now());
    while !way.has_only_failures() {
        let now = Instant::now();
        match way.copy_records() {
            // A lag of 0 is shown only when the groups have followed.
            Ok(mut status) if line.is_due() && next_groups <= now => {
                let start = Instant::now();
                if let Err(cause) = way.copy_groups() {
                    way.link.notices.warn_once(cause.message);
                    status.has_stale_groups = true;
                }
                next_groups = next_round(start, COMPARISON_INTERVAL / 10);
                line.print(status, out)?;
            }
            Ok(_) => {}
            Err(cause) if is_transient(&cause) => {
                way.link.notices.warn_once(cause.message);
                sleep(ERROR_PAUSE);
            }
            Err(cause) => return ensure_none(&[cause.message], "The way back has stopped."),
        }
    }
    erase_status(out)?;
    ensure_none(&[some_of(way.failures.keys()) + ": FAILED."], "The way back has stopped.")
}

/// The checks of Kafka's logs.
impl WayBack {
    /// If none of Kafka's logs fits, it may be the wrong cluster, on which nothing must be created.
    fn has_only_failures(&self) -> bool {
        !self.failures.is_empty() && self.ends.is_empty() && self.pauses.is_empty()
    }

    fn note_trouble(&mut self, name: TopicPartition, cause: Exception) {
        self.ends.remove(&name);
        // The latter means that retention has just moved a start.
        if is_transient(&cause) || cause.is(ErrorCode::OffsetOutOfRange) {
            self.link.notices.warn_once(format!("{}: {}", name.topic, cause.message));
            let end = Instant::now() + ERROR_PAUSE;
            self.next_comparison = self.next_comparison.min(end + IDLE_PAUSE);
            self.pauses.insert(name, end);
        } else {
            print_warning(format!("{name} FAILED: {}", cause.message));
            self.failures.insert(name, cause.message);
        }
    }

    /// Removes the partitions without an answer from `names`.
    fn ask(
        &mut self,
        names: &mut Vec<TopicPartition>,
        list: impl FnOnce(&mut Link, &[TopicPartition]) -> OffsetResults,
    ) -> Offsets {
        let mut offsets = Offsets::new();
        if names.is_empty() {
            return offsets;
        }
        for (name, result) in list(&mut self.link, names) {
            match result {
                Ok(offset) => _ = offsets.insert(name, offset),
                Err(cause) => self.note_trouble(name, cause),
            }
        }
        names.retain(|name| offsets.contains_key(name));
        offsets
    }

    /// Nothing is changed on Kafka before the logs that it has are checked.
    fn compare(&mut self) -> Result<(), Exception> {
        self.link.forget_outages();
        self.list_topics()?;
        self.check_logs()?;
        if self.has_only_failures() {
            return Ok(());
        }
        if self.create_missing() {
            self.check_logs()?;
        }
        let names = BTreeSet::from_iter(self.ends.keys().map(|it| &*it.topic));
        self.settings = settings::copy(
            &mut self.link,
            &Vec::from_iter(names),
            Retention::AsAtSource,
            Tiering::None,
        )?;
        Ok(())
    }

    fn list_topics(&mut self) -> Result<(), Exception> {
        let copies = target::list(&mut self.link.source, &self.link.selection)?;
        let mut topics = self.link.source_topics()?;
        topics.retain(|name, _| !copies.get(&**name).is_some_and(is_closed));
        let closed = some_of(copies.values().filter(|it| is_closed(it)).map(|it| &it.name));
        if !closed.is_empty() {
            let text = format!("{closed}: They are closed mirrors, which do not go back.");
            if topics.is_empty() {
                return Err(surprise(text));
            }
            self.link.notices.warn_once(text);
        }
        for (name, row) in partitions_of(&copies).filter(|it| !it.1.is_closed) {
            self.synced_ms.entry(name).or_insert(row.synced_ms);
        }
        let old = std::mem::replace(&mut self.topics, topics);
        self.ends.retain(|name, _| self.topics.contains_key(&*name.topic));
        for (name, _) in partitions_in(&old) {
            let now = self.topics.get(&*name.topic);
            if now.is_some_and(|it| it.topic_id != old[&*name.topic].topic_id) {
                let text = "The topic was deleted and recreated on Ottla.";
                self.note_trouble(name, surprise(text.to_owned()));
            }
        }
        Ok(())
    }

    /// Returns whether anything was created.
    fn create_missing(&mut self) -> bool {
        let mut has_created = false;
        for (name, topic) in &self.topics {
            let existing = self.kafka_topics.get(name).map(|it| it.partitions.len());
            let has_failed = self.failures.contains_key(&TopicPartition::new(&**name, 0));
            if existing >= Some(topic.partitions.len()) || has_failed {
                continue;
            }
            let (kafka, count) = (&mut self.link.target, topic.partitions.len() as i32);
            let new = CreatableTopic::default().with_name(topic_name(name));
            let result = match existing {
                Some(_) => add_partitions(kafka, name, count),
                None => replication_factor_for(kafka, topic).and_then(|factor| {
                    kafka.create_topic(
                        new.with_num_partitions(count).with_replication_factor(factor),
                    )
                }),
            };
            match result {
                Ok(()) => has_created = true,
                Err(cause) => self.link.notices.warn_once(format!("{name}: {}", cause.message)),
            }
        }
        has_created
    }

    fn check_logs(&mut self) -> Result<(), Exception> {
        self.kafka_topics = self.link.target.list_topics()?;
        let now = Instant::now();
        self.pauses.retain(|_, end| *end > now);
        let mut names = Vec::from_iter(partitions_in(&self.topics).map(|it| it.0));
        names.retain(|name| {
            let count = self.kafka_topics.get(&*name.topic).map_or(0, |it| it.partitions.len());
            if name.partition as usize >= count {
                self.ends.remove(name);
                return false;
            }
            !self.failures.contains_key(name) && !self.pauses.contains_key(name)
        });
        // A question for such a partition would hold up the others until its time is over.
        let has_leaders = |name: &TopicPartition| {
            [&self.topics, &self.kafka_topics].iter().all(|it| partition_of(it, name).is_ok())
        };
        for name in Vec::from_iter(names.extract_if(.., |name| !has_leaders(name))) {
            self.note_trouble(name, Exception::from_code(ErrorCode::LeaderNotAvailable, None));
        }
        let kafka_ends = self.ask(&mut names, |link, it| link.target.list_log_ends(it));
        // A log that something else has written to is checked like a new one.
        names.retain(|name| self.ends.get(name) != kafka_ends.get(name));
        self.check_new_logs(names, &kafka_ends);
        Ok(())
    }

    fn check_new_logs(&mut self, mut names: Vec<TopicPartition>, kafka_ends: &Offsets) {
        let names = &mut names;
        let kafka_starts = self.ask(names, |link, it| link.target.list_offsets(it, EARLIEST));
        let committed_ends = self.ask(names, |link, it| link.target.list_offsets(it, LATEST));
        let starts = self.ask(names, |link, it| link.source.list_offsets(it, EARLIEST));
        let ends = self.ask(names, |link, it| link.source.list_offsets(it, LATEST));
        let mut tails = Vec::new();
        for name in names.drain(..) {
            let end = kafka_ends[&name];
            let start = kafka_starts[&name].max(starts[&name]).max(end - TAIL_OFFSETS);
            if end != committed_ends[&name] {
                let text = "Waiting for Kafka to replicate its last records.";
                self.note_trouble(
                    name,
                    Exception::from_code(ErrorCode::OffsetNotAvailable, Some(text)),
                );
            } else if end > ends[&name] {
                let text =
                    format!("Kafka ends at offset {end}, and so has records that Ottla lacks.");
                self.note_trouble(name, surprise(text));
            } else if start < end {
                tails.push((name, start..end));
            } else {
                self.ends.insert(name, end);
            }
        }
        for tails in tails.chunks(TAILS_PER_REQUEST) {
            let starts = tails.iter().map(|(name, it)| (name.clone(), it.start)).into_btree_map();
            let mut ours = prefetch(&mut self.link.source, &self.topics, &starts);
            let mut theirs = prefetch(&mut self.link.target, &self.kafka_topics, &starts);
            for (name, offsets) in tails.iter().cloned() {
                let prefetched = [ours.remove(&name), theirs.remove(&name)];
                match self.compare_tail(&name, offsets.clone(), prefetched) {
                    Ok(()) => _ = self.ends.insert(name, offsets.end),
                    Err(cause) => self.note_trouble(name, cause),
                }
            }
        }
    }

    fn compare_tail(
        &mut self,
        name: &TopicPartition,
        offsets: Range<Offset>,
        [ours, theirs]: [Option<Prefetched>; 2],
    ) -> Result<(), Exception> {
        let Link { source, target, .. } = &mut self.link;
        let ottla = LogReader::new(Side::Source, source, name.clone(), &self.topics);
        let kafka = LogReader::new(Side::Target, target, name.clone(), &self.kafka_topics);
        let readers = [&mut ottla.with_prefetched(ours), &mut kafka.with_prefetched(theirs)];
        let mut digests = differing_records(readers, offsets)?;
        if !digests.is_empty()
            && settings::read(&mut self.link.source, &[&name.topic])?
                .iter()
                .flatten()
                .any(|it| it.is_compacted())
        {
            digests.retain(|_, sides| sides.iter().all(Option::is_some));
        }
        match digests.keys().next() {
            None => Ok(()),
            Some(offset) => Err(surprise(format!(
                "Kafka differs from Ottla at offset {offset}. Has something else written to it?"
            ))),
        }
    }
}

/// The copying.
impl WayBack {
    /// Gives each partition that is behind one turn.
    fn copy_records(&mut self) -> Result<Status, Exception> {
        let now = Instant::now();
        if self.next_comparison <= now {
            // A partition that is paused meanwhile brings the next comparison forward.
            self.next_comparison = now + 10 * COMPARISON_INTERVAL;
            let result = self.compare();
            let next = if result.is_ok() { next_round(now, COMPARISON_INTERVAL) } else { now };
            self.next_comparison = self.next_comparison.min(next);
            result?;
        }
        let mut names = Vec::from_iter(self.ends.keys().cloned());
        let ends = self.ask(&mut names, |link, it| link.source.list_offsets(it, LATEST));
        self.note_synced(&ends);
        names.retain(|name| self.ends[name] != ends[name]);
        let lag_of = |kafka_ends: &Offsets| {
            kafka_ends.iter().map(|(name, end)| (ends[name] - end).max(0)).sum::<i64>()
        };
        let earlier_lag = lag_of(&self.ends);
        self.copy_partitions(names, &ends);
        self.note_synced(&ends);
        let lag = lag_of(&self.ends);
        if lag == earlier_lag {
            sleep(IDLE_PAUSE);
        }
        let partition_count = self.topics.values().map(|it| it.partitions.len()).sum();
        let failed = self.failures.keys().filter(|it| self.topics.contains_key(&*it.topic));
        let failed_count = failed.count();
        Ok(Status {
            partition_count,
            failed_count,
            waiting_count: partition_count.saturating_sub(self.ends.len() + failed_count),
            lag,
            copied_bytes: self.copied_bytes,
            ..Status::default()
        })
    }

    fn copy_partitions(&mut self, mut names: Vec<TopicPartition>, ottla_ends: &Offsets) {
        let mut offsets = self.ask(&mut names, |link, it| link.source.list_offsets(it, EARLIEST));
        offsets.iter_mut().for_each(|(name, start)| *start = self.ends[name].max(*start));
        let mut prefetched = prefetch(&mut self.link.source, &self.topics, &offsets);
        let (mut plans, mut size_bytes) = (WritePlans::new(), 0);
        for (name, offset) in offsets {
            let earlier_bytes = self.copied_bytes;
            let planned = match ottla_ends[&name] {
                end if end < self.ends[&name] => {
                    Err(surprise(format!("Ottla's log was truncated to offset {end}.")))
                }
                _ => self.plan_partition(&name, offset, prefetched.remove(&name)),
            };
            match planned {
                Ok(plan) => _ = plans.insert(name, plan),
                Err(cause) => self.note_trouble(name, cause),
            }
            size_bytes += self.copied_bytes - earlier_bytes;
            if size_bytes > PREFETCH_BYTES as u64 {
                self.write(std::mem::take(&mut plans));
                size_bytes = 0;
            }
        }
        self.write(plans);
    }

    fn write(&mut self, mut plans: WritePlans) {
        writer::write(&mut self.link.target, &self.kafka_topics, &mut plans);
        for (name, plan) in plans {
            match plan.failure {
                Some(cause) => self.note_trouble(name, cause),
                None => _ = self.ends.insert(name, plan.end),
            }
        }
    }

    /// An empty log has no value that a missed tombstone would leave behind.
    fn note_synced(&mut self, ottla_ends: &Offsets) {
        let synced =
            self.ends.iter().filter(|(name, end)| **end == 0 || **end >= ottla_ends[*name]);
        let now_ms = now_ms();
        self.synced_ms.extend(synced.map(|(name, _)| (name.clone(), now_ms)));
    }

    /// Where compaction has removed records that may have been tombstones.
    fn find_thinning(
        &self,
        name: &TopicPartition,
        mut offset: Offset,
        headers: &[BatchHeader],
    ) -> Option<Offset> {
        let behind_ms = now_ms() - self.synced_ms.get(name).unwrap_or(&0);
        let retention_ms = self.settings.get(&name.topic)?.tombstone_retention_ms?;
        if behind_ms <= retention_ms || self.ends[name] == 0 {
            return None;
        }
        for header in headers {
            if header.base_offset > offset || header.records_count <= header.last_offset_delta {
                return Some(offset);
            }
            offset = header.next_offset();
        }
        None
    }

    /// `offset` is Kafka's end, or else Ottla's start.
    fn plan_partition(
        &mut self,
        name: &TopicPartition,
        offset: Offset,
        prefetched: Option<Prefetched>,
    ) -> Result<WritePlan, Exception> {
        let end = self.ends[name];
        if offset > end {
            print_warning(format!(
                "{name}: Ottla has deleted the offsets {end} to {} before they were copied.",
                offset - 1
            ));
        }
        let reader =
            LogReader::new(Side::Source, &mut self.link.source, name.clone(), &self.topics);
        let (delivery, data) = reader.with_prefetched(prefetched).fetch_committed(offset)?;
        let headers = Vec::from_iter(batches(&bytes_of(&data)).flatten().map(|it| it.0));
        let thinned = self.find_thinning(name, offset, &headers);
        if thinned == Some(offset) {
            return Err(surprise(format!(
                "Compaction has thinned the batch at offset {offset}, and Kafka has been behind for \
                 longer than delete.retention.ms, so tombstones may be missing."
            )));
        }
        let limit = thinned.unwrap_or(delivery.end.offset);
        let mut codecs = headers.iter().filter_map(|it| it.compression().ok());
        let compression = codecs.find(|it| *it != Compression::None).unwrap_or(Compression::None);
        let batch_bytes_max = self.settings.get(&name.topic).and_then(|it| it.batch_bytes_max);
        let records = delivery.records().map(|it| Ok(it?.record));
        let records = records.take_while(|it| !it.as_ref().is_ok_and(|it| it.offset >= limit));
        let mut plan = WritePlan::new(end);
        plan.add_records(records, compression, batch_bytes_max)?;
        plan.fill_until(limit)?;
        self.copied_bytes += bytes_of(&data).len() as u64;
        Ok(plan)
    }

    /// Kafka's epochs are not Ottla's, so commits go without them.
    fn copy_groups(&mut self) -> Result<(), Exception> {
        let Link { source, target, notices, .. } = &mut self.link;
        let bounds = |end: &Offset| Bounds { offsets: 0..*end, epoch_max: -1 };
        let bounds = self.ends.iter().map(|(name, end)| (name.clone(), bounds(end)));
        let mut survey = Survey::take(source, target, &|it| self.ends.contains_key(it))?;
        survey.copy(target, &bounds.into_btree_map(), Precedence::Target);
        group_settings::copy(source, target, &survey)?
            .into_iter()
            .for_each(|it| notices.warn_once(it));
        survey.check()
    }
}

/// As many replicas as `topic` has, as far as there are brokers, or -1 if Kafka's default is no less.
fn replication_factor_for(
    kafka: &mut Admin,
    topic: &MetadataResponseTopic,
) -> Result<i16, Exception> {
    let wanted = target::replica_count(topic).min(kafka.cluster()?.nodes.len()) as i16;
    // This user may lack the right to see the default.
    let default = broker_setting(kafka, "default.replication.factor").ok().flatten();
    let default = default.and_then(|it| it.parse().ok()).unwrap_or(1);
    Ok(if wanted > default { wanted } else { -1 })
}

fn add_partitions(kafka: &mut Admin, name: &str, count: i32) -> Result<(), Exception> {
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(count)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(kafka.timeout_ms());
    kafka.change(RequestTarget::Controller, &request, |response| {
        response.results.into_iter().map(|it| (it.error_code, it.error_message)).collect()
    })
}
