//! `--back`: follows Ottla into an unchanged Kafka, with equal offsets.
//!
//! Kafka assigns offsets itself. So committed records are produced as plain ones, and every other
//! offset is filled with an abort marker of a producer that never wrote. A write cannot be taken
//! back, so each is checked, and the first surprise ends the tool.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kafka_protocol::messages::CreatePartitionsRequest;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::copier::{COMPARISON_INTERVAL, next_round};
use super::groups::{self, Bounds};
use super::link::{Link, Offsets, about, is_transient, list_log_ends, list_offsets};
use super::progress::{ProgressLine, Status, print_warning};
use super::reader::{LogReader, Side, bytes_of, differing_records};
use super::settings::{self, Retention, SettingsResult};
use super::target::{self, is_closed, partitions_of};
use super::writer::{LogWriter, surprise};
use super::{ensure_none, now_ms, some_of};
use crate::admin::{EARLIEST, LATEST, RequestTarget, Topics, partitions_in, topic_name};
use crate::{Exception, Output, ToolResult};
use ottla_base::common::{IntoBTree, Offset, TopicName, TopicPartition};
use ottla_protocol::batch::{BatchHeader, Compression, batches};
use ottla_protocol::error::ErrorCode;

const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// A write whose answer was lost has this long to arrive, before the log's end is read again.
const ERROR_PAUSE: Duration = Duration::from_secs(2);
/// How many offsets before Kafka's end have to be equal on both sides.
const TAIL_OFFSETS: Offset = 1_000;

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
        next_comparison: Instant::now(),
        copied_bytes: 0,
    };
    let mut line = ProgressLine::new();
    loop {
        let has_status = line.is_due();
        // A lag of 0 is shown only when the groups have followed.
        let result = way
            .copy_records()
            .and_then(|it| if has_status { way.copy_groups().map(|()| it) } else { Ok(it) });
        match result {
            Ok(status) if has_status => line.print(status, out)?,
            Ok(_) => {}
            // The latter means that retention has just moved a start.
            Err(cause) if is_transient(&cause) || cause.is(ErrorCode::OffsetOutOfRange) => {
                way.link.notices.warn_once(cause.message);
                way.ends.clear();
                way.next_comparison = Instant::now();
                sleep(ERROR_PAUSE);
            }
            Err(cause) => return ensure_none(&[cause.message], "The way back has stopped."),
        }
    }
}

impl WayBack {
    /// Nothing is changed on Kafka before the logs that it has are checked.
    fn compare(&mut self) -> Result<(), Exception> {
        let link = &mut self.link;
        link.forget_outages();
        let copies = target::list(&mut link.source, &link.selection)?;
        let closed = some_of(copies.values().filter(|it| is_closed(it)).map(|it| &it.name));
        if !closed.is_empty() {
            return Err(surprise(format!(
                "{closed}: They are closed mirrors. Open them, or leave them out with --topics."
            )));
        }
        for (name, row) in partitions_of(&copies) {
            self.synced_ms.entry(name).or_insert(row.synced_ms);
        }
        let topics = link.source_topics()?;
        if let Some((name, _)) = topics.iter().find(|(name, it)| {
            self.topics.get(*name).is_some_and(|old| old.topic_id != it.topic_id)
        }) {
            return Err(surprise(format!("{name}: The topic was deleted and recreated on Ottla.")));
        }
        self.ends.retain(|name, _| topics.contains_key(&*name.topic));
        // A log that something else has written to is checked like a new one.
        let names = Vec::from_iter(self.ends.keys().cloned());
        let kafka_ends = list_log_ends(&mut link.target, &names)?;
        self.ends.retain(|name, end| kafka_ends[name] == *end);
        self.topics = topics;
        self.check_new_partitions()?;
        if self.create_missing()? {
            self.check_new_partitions()?;
        }
        let names = BTreeSet::from_iter(self.ends.keys().map(|it| &*it.topic));
        self.settings =
            settings::copy(&mut self.link, &Vec::from_iter(names), Retention::AsAtSource)?;
        Ok(())
    }

    /// Returns whether anything was missing.
    fn create_missing(&mut self) -> Result<bool, Exception> {
        let (kafka, mut has_created) = (&mut self.link.target, false);
        for (name, topic) in &self.topics {
            let count = topic.partitions.len() as i32;
            let result = match self.kafka_topics.get(name) {
                Some(existing) if existing.partitions.len() >= topic.partitions.len() => continue,
                Some(_) => {
                    let topic = CreatePartitionsTopic::default()
                        .with_name(topic_name(name))
                        .with_count(count)
                        .with_assignments(None);
                    let request = CreatePartitionsRequest::default()
                        .with_topics(vec![topic])
                        .with_timeout_ms(kafka.timeout_ms());
                    kafka.change(RequestTarget::Controller, &request, |response| {
                        response
                            .results
                            .into_iter()
                            .map(|it| (it.error_code, it.error_message))
                            .collect()
                    })
                }
                None => kafka.create_topic(
                    CreatableTopic::default()
                        .with_name(topic_name(name))
                        .with_num_partitions(count)
                        .with_replication_factor(-1),
                ),
            };
            result.map_err(about(name))?;
            has_created = true;
        }
        Ok(has_created)
    }

    fn check_new_partitions(&mut self) -> Result<(), Exception> {
        self.kafka_topics = self.link.target.list_topics()?;
        let mut names = Vec::from_iter(partitions_in(&self.topics).map(|it| it.0));
        names.retain(|name| {
            let count = self.kafka_topics.get(&*name.topic).map_or(0, |it| it.partitions.len());
            (name.partition as usize) < count && !self.ends.contains_key(name)
        });
        let kafka_starts = list_offsets(&mut self.link.target, &names, EARLIEST)?;
        let starts = list_offsets(&mut self.link.source, &names, EARLIEST)?;
        let ends = list_offsets(&mut self.link.source, &names, LATEST)?;
        let committed_ends = list_offsets(&mut self.link.target, &names, LATEST)?;
        for (name, end) in list_log_ends(&mut self.link.target, &names)? {
            if end != committed_ends[&name] {
                let message = format!("{name}: Waiting for Kafka to replicate its last records.");
                return Err(Exception::from_code(ErrorCode::OffsetNotAvailable, Some(&message)));
            }
            if end > ends[&name] {
                return Err(surprise(format!(
                    "{name}: Kafka ends at offset {end}, and so has records that Ottla lacks."
                )));
            }
            let start = kafka_starts[&name].max(starts[&name]).max(end - TAIL_OFFSETS);
            if start < end {
                self.compare_tail(&name, start..end).map_err(about(&name.to_string()))?;
            }
            self.ends.insert(name, end);
        }
        Ok(())
    }

    fn compare_tail(
        &mut self,
        name: &TopicPartition,
        offsets: std::ops::Range<Offset>,
    ) -> Result<(), Exception> {
        let Link { source, target, .. } = &mut self.link;
        let mut ottla = LogReader::new(Side::Source, source, name.clone(), &self.topics);
        let mut kafka = LogReader::new(Side::Target, target, name.clone(), &self.kafka_topics);
        let mut digests = differing_records([&mut ottla, &mut kafka], offsets)?;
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

    /// Gives each partition that is behind one turn.
    fn copy_records(&mut self) -> Result<Status, Exception> {
        let now = Instant::now();
        if self.next_comparison <= now {
            self.compare()?;
            self.next_comparison = next_round(now, COMPARISON_INTERVAL);
        }
        let mut names = Vec::from_iter(self.ends.keys().cloned());
        let ends = list_offsets(&mut self.link.source, &names, LATEST)?;
        self.note_synced(&ends);
        names.retain(|name| self.ends[name] != ends[name]);
        let lag_of = |kafka_ends: &Offsets| {
            names.iter().map(|it| (ends[it] - kafka_ends[it]).max(0)).sum::<i64>()
        };
        let earlier_lag = lag_of(&self.ends);
        for (name, start) in list_offsets(&mut self.link.source, &names, EARLIEST)? {
            if self.ends[&name] > ends[&name] {
                return Err(surprise(format!(
                    "{name}: Ottla's log was truncated to offset {}.",
                    ends[&name]
                )));
            }
            let end = self.copy_partition(&name, start).map_err(about(&name.to_string()))?;
            self.ends.insert(name, end);
        }
        self.note_synced(&ends);
        let lag = lag_of(&self.ends);
        if lag == earlier_lag {
            sleep(IDLE_PAUSE);
        }
        let partition_count = self.topics.values().map(|it| it.partitions.len()).sum();
        let waiting_count = partition_count - self.ends.len();
        Ok(Status {
            partition_count,
            waiting_count,
            lag,
            copied_bytes: self.copied_bytes,
            ..Status::default()
        })
    }

    /// An empty log has no value that a missed tombstone would leave behind.
    fn note_synced(&mut self, ottla_ends: &Offsets) {
        let synced =
            self.ends.iter().filter(|(name, end)| **end == 0 || **end >= ottla_ends[*name]);
        let now_ms = now_ms();
        self.synced_ms.extend(synced.map(|(name, _)| (name.clone(), now_ms)));
    }

    /// Where compaction has removed a part of a batch, or whole ones that may have had tombstones.
    fn find_thinning(
        &self,
        name: &TopicPartition,
        mut offset: Offset,
        headers: &[BatchHeader],
    ) -> Option<Offset> {
        let behind_ms = now_ms() - self.synced_ms.get(name).unwrap_or(&0);
        let retention_ms = self.settings.get(&name.topic).and_then(|it| it.tombstone_retention_ms);
        let may_lack_tombstones =
            retention_ms.is_some_and(|ms| behind_ms > ms) && self.ends[name] > 0;
        for header in headers {
            let is_gone = header.base_offset > offset || header.records_count == 0;
            if (is_gone && may_lack_tombstones)
                || (1..=header.last_offset_delta).contains(&header.records_count)
            {
                return Some(offset);
            }
            offset = header.next_offset();
        }
        None
    }

    /// Returns Kafka's new end.
    fn copy_partition(
        &mut self,
        name: &TopicPartition,
        start: Offset,
    ) -> Result<Offset, Exception> {
        let end = self.ends[name];
        if start > end {
            print_warning(format!(
                "{name}: Ottla has deleted the offsets {end} to {} before they were copied.",
                start - 1
            ));
        }
        let mut reader =
            LogReader::new(Side::Source, &mut self.link.source, name.clone(), &self.topics);
        let (delivery, data) = reader.fetch_committed(end.max(start))?;
        let headers = Vec::from_iter(batches(&bytes_of(&data)).flatten().map(|it| it.0));
        let thinned = self.find_thinning(name, end.max(start), &headers);
        let limit = thinned.unwrap_or(delivery.end.offset);
        let mut codecs = headers.iter().filter_map(|it| it.compression().ok());
        let compression = codecs.find(|it| *it != Compression::None).unwrap_or(Compression::None);
        let batch_bytes_max = self.settings.get(&name.topic).and_then(|it| it.batch_bytes_max);
        let mut writer = LogWriter::at(&mut self.link.target, name, &self.kafka_topics, end)?;
        let records = delivery.records().map(|it| Ok(it?.record));
        writer.write(
            records.take_while(|it| !it.as_ref().is_ok_and(|it| it.offset >= limit)),
            compression,
            batch_bytes_max,
        )?;
        writer.fill_until(limit)?;
        self.copied_bytes += bytes_of(&data).len() as u64;
        match thinned {
            None => Ok(limit),
            Some(_) => Err(surprise(format!(
                "Compaction has thinned the batch at offset {limit}, so tombstones may be missing."
            ))),
        }
    }

    /// Kafka's epochs are not Ottla's, so commits go without them.
    fn copy_groups(&mut self) -> Result<(), Exception> {
        let bounds = self
            .ends
            .iter()
            .map(|(name, end)| (name.clone(), Bounds { offsets: 0..*end, epoch_max: -1 }));
        groups::copy(&mut self.link.source, &mut self.link.target, &bounds.into_btree_map())
            .map(drop)
    }
}
