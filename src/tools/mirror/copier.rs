//! Keeps the target's topics and settings like the source's, and a fetcher on each pair of leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use super::admission::{Mode, admit, declaration_of};
use super::cursor::{ALL_OFFSETS, Divergence, PartitionCopy};
use super::fetcher::{Assignment, Fetcher, Route, Traffic};
use super::link::{Link, Offsets, is_transient, list_offsets};
use super::progress::{ProgressLine, Status};
use super::settings::{self, Retention, SettingsResult, Tiering};
use super::target::{self, Copies, is_closed, partitions_of};
use super::{acls, now_ms, some_of};
use crate::admin::{LATEST, Topics};
use crate::options::Options;
use crate::{Exception, Output, ToolResult};
use ottla_base::common::{TopicName, TopicPartition};
use ottla_controller::needs_higher_epoch;
use ottla_metadata::SCHEMAS_TOPIC;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ottla_mirror::{MirrorOperation, MirroredTopic};

pub const COMPARISON_INTERVAL: Duration = Duration::from_secs(5);
const ROUTING_INTERVAL: Duration = Duration::from_millis(250);
/// A node that restarts just then does not end the tool.
const START_PATIENCE: Duration = Duration::from_secs(60);
/// The responses of all fetchers together, and the bounds for one.
const BUFFER_BYTES: usize = 16 << 20;
const FETCH_BYTES_MIN: usize = 64 << 10;
const FETCH_BYTES_MAX: usize = 2 << 20;
/// How often in `delete.retention.ms` the target is told that a compacted copy is up to date.
const SYNC_NOTES_PER_RETENTION: i64 = 8;

/// When to repeat work that began at `start`. With many topics, it takes a fifth of the time at most.
pub fn next_round(start: Instant, interval: Duration) -> Instant {
    start + (5 * start.elapsed()).clamp(interval, 10 * interval)
}

pub struct Copier {
    pub link: Link,
    mode: Mode,
    copies_acls: bool,
    pub copies_groups: bool,
    tiering: Tiering,
    request_bytes_max: usize,
    traffic: Arc<Traffic>,
    /// The closed topics.
    pub copies: Copies,
    pub partitions: BTreeMap<TopicPartition, Arc<PartitionCopy>>,
    pub opened: BTreeSet<TopicName>,
    /// Why topics could not be declared.
    pub refusals: Vec<String>,
    pub settings: BTreeMap<TopicName, SettingsResult>,
    assignments: BTreeMap<Route, Arc<Assignment>>,
    next_routing: Instant,
    next_comparison: Instant,
    line: ProgressLine,
}

impl Copier {
    pub fn start(
        mut link: Link,
        mode: Mode,
        options: &Options,
        out: &mut Output,
    ) -> ToolResult<Self> {
        admit(&mut link, mode, options, out)?;
        let divergence =
            if options.has("truncate") { Divergence::Truncate } else { Divergence::Fail };
        let mut copier = Self {
            request_bytes_max: target::overview(&mut link.target)?.request_bytes_max as usize,
            link,
            mode,
            copies_acls: options.has("acls"),
            copies_groups: !options.has("no-groups"),
            tiering: mode.tiering(options),
            traffic: Arc::new(Traffic::new(divergence, options.number("throttle")?)),
            copies: Copies::new(),
            partitions: BTreeMap::new(),
            opened: BTreeSet::new(),
            refusals: Vec::new(),
            settings: BTreeMap::new(),
            assignments: BTreeMap::new(),
            next_routing: Instant::now(),
            next_comparison: Instant::now(),
            line: ProgressLine::new(),
        };
        let deadline = Instant::now() + START_PATIENCE;
        while let Err(cause) = copier.compare() {
            if !is_transient(&cause) || Instant::now() > deadline {
                return Err(cause.into());
            }
            copier.link.notices.warn_once(cause.message);
            std::thread::sleep(ROUTING_INTERVAL);
        }
        Ok(copier)
    }

    /// Does what is due. Only a turned address is an error, since everything else may pass.
    pub fn maintain(&mut self, out: &mut Output) -> ToolResult {
        let now = Instant::now();
        let result = if let Some(exception) = self.traffic.turned_address.get() {
            Err(exception.clone())
        } else if self.next_comparison <= now {
            self.compare()
        } else if self.next_routing <= now && self.traffic.needs_routes.swap(false, Relaxed) {
            let result = self.refresh();
            self.next_routing = next_round(now, ROUTING_INTERVAL);
            result
        } else {
            Ok(())
        };
        match result {
            Err(cause) if cause.is(ErrorCode::InconsistentClusterId) => return Err(cause.into()),
            Err(cause) => self.link.notices.warn_once(cause.message),
            Ok(()) => {}
        }
        if self.line.is_due() { self.line.print(self.status(), out) } else { Ok(()) }
    }

    fn status(&self) -> Status {
        let mut status = Status {
            copied_bytes: self.traffic.copied_bytes.load(Relaxed),
            refused_count: self.refusals.len(),
            ..Status::default()
        };
        for copy in self.partitions.values() {
            let progress = copy.progress();
            match progress.lag() {
                _ if progress.failure.is_some() => status.failed_count += 1,
                None => status.waiting_count += 1,
                Some(lag) => status.lag = status.lag.saturating_add(lag),
            }
            status.partition_count += 1;
        }
        status
    }

    /// A line for each topic or partition that cannot be equal.
    pub fn failures(&self) -> Vec<String> {
        let failure = |it: &Arc<PartitionCopy>| {
            Some(format!("{}: {}", it.name, it.progress().failure.as_ref()?))
        };
        self.refusals.iter().cloned().chain(self.partitions.values().filter_map(failure)).collect()
    }

    pub fn is_all_open(&self) -> bool {
        self.copies.is_empty() && !self.opened.is_empty()
    }

    /// Brings topics, partitions, settings and ACLs up to date.
    pub fn compare(&mut self) -> Result<(), Exception> {
        let start = Instant::now();
        self.settings.clear();
        let result = self.refresh();
        self.next_comparison = next_round(start, COMPARISON_INTERVAL);
        result
    }

    fn refresh(&mut self) -> Result<(), Exception> {
        self.link.forget_outages();
        self.list_copies()?;
        // After a fail-over the source is gone, and has no say in the target's ACLs any more.
        if self.mode == Mode::Follow && self.is_all_open() {
            return Ok(());
        }
        let topics = self.link.source_topics()?;
        let update = self.update_topics(&topics);
        // The partitions that are being copied follow their leaders in any case.
        self.assign(&topics).and(update)
    }

    /// A topic gets its ACLs and settings before its first record.
    fn update_topics(&mut self, topics: &Topics) -> Result<(), Exception> {
        self.declare(topics)?;
        let is_due = |it: &&MirroredTopic| {
            source_of(topics, it).is_ok() && !self.settings.contains_key(&it.name)
        };
        let names = Vec::from_iter(self.copies.values().filter(is_due).map(|it| &*it.name));
        if self.copies_acls && !names.is_empty() {
            acls::copy(&mut self.link)?;
        }
        let retention = if self.mode.is_sample() { Retention::Off } else { Retention::AsAtSource };
        self.settings.extend(settings::copy(&mut self.link, &names, retention, self.tiering)?);
        self.update_partitions(topics)
    }

    fn list_copies(&mut self) -> Result<(), Exception> {
        self.copies = target::list(&mut self.link.target, &self.link.selection)?;
        self.copies.retain(|_, it| {
            it.source_cluster_id == self.link.source_id && it.is_sample == self.mode.is_sample()
        });
        self.opened
            .extend(self.copies.values().filter(|it| !is_closed(it)).map(|it| it.name.clone()));
        self.copies.retain(|_, it| is_closed(it));
        self.settings.retain(|name, _| self.copies.contains_key(name));
        self.partitions.retain(|name, copy| {
            let topic = self.copies.get(&name.topic).filter(|it| it.topic_id == copy.topic_id);
            topic
                .and_then(|it| it.partitions.get(name.partition as usize))
                .is_some_and(|it| it.is_closed)
        });
        Ok(())
    }

    fn declare(&mut self, topics: &Topics) -> Result<(), Exception> {
        let is_new = |name: &str| !self.copies.contains_key(name) && !self.opened.contains(name);
        let new_names = Vec::from_iter(topics.keys().map(String::as_str).filter(|it| is_new(it)));
        let outdated = self
            .copies
            .values()
            .filter(|it| source_of(topics, it).is_ok_and(|topic| self.is_outdated(it, topic)));
        let now_ms = now_ms();
        let synced_ms = |name: &TopicPartition| {
            let count = self.copies.get(&name.topic).map_or(0, |it| it.partitions.len());
            let is_new = name.partition as usize >= count;
            if is_new {
                now_ms
            } else {
                self.partitions.get(name).map_or(0, |it| it.progress().synced_ms)
            }
        };
        let names = new_names.iter().copied().chain(outdated.map(|it| &*it.name));
        let declarations =
            Vec::from_iter(names.map(|name| declaration_of(name, &topics[name], synced_ms)));
        self.refusals.clear();
        if declarations.is_empty() {
            return Ok(());
        }
        let operation = if self.mode.is_sample() {
            MirrorOperation::DeclareSample
        } else {
            MirrorOperation::Declare
        };
        let request = operation.request().with_source_cluster_id(self.link.source_id.clone());
        self.refusals = target::change(&mut self.link.target, request, declarations)?;
        self.refusals.iter().for_each(|it| self.link.notices.warn_once(it.clone()));
        self.list_copies()?;
        self.warn_of_fewer_replicas(topics, &new_names)
    }

    fn is_outdated(&self, copy: &MirroredTopic, topic: &MetadataResponseTopic) -> bool {
        let has_old_note = |index, noted_ms: i64| {
            let progress =
                self.partitions.get(&TopicPartition::new(copy.name.clone(), index))?.progress();
            let interval_ms = progress.tombstone_retention_ms? / SYNC_NOTES_PER_RETENTION;
            Some(progress.synced_ms - noted_ms > interval_ms.max(1_000))
        };
        copy.partitions.len() < topic.partitions.len()
            || copy.partitions.iter().zip(&topic.partitions).any(|(ours, theirs)| {
                needs_higher_epoch(ours.leader_epoch, theirs.leader_epoch)
                    || has_old_note(ours.index, ours.synced_ms) == Some(true)
            })
    }

    fn warn_of_fewer_replicas(&mut self, topics: &Topics, names: &[&str]) -> Result<(), Exception> {
        let mut copies = self.link.target.describe_topics(names)?;
        copies.retain(|name, copy| {
            let is_known = copy.error_code == 0;
            is_known
                && topics.get(name).map(target::replica_count) > Some(target::replica_count(copy))
        });
        if !copies.is_empty() {
            self.link.notices.warn_once(format!(
                "By the target's brokers or its default.replication.factor, these have fewer replicas than at the source: {}.",
                some_of(copies.keys())
            ));
        }
        Ok(())
    }

    fn tombstone_retention_ms(&self, topic: &str) -> Option<i64> {
        self.settings.get(topic)?.tombstone_retention_ms
    }

    fn update_partitions(&mut self, topics: &Topics) -> Result<(), Exception> {
        let [starts, ends] = self.sample_bounds(topics)?;
        for (name, row) in partitions_of(&self.copies).filter(|it| it.1.is_closed) {
            let retention_ms = self.tombstone_retention_ms(&name.topic);
            let is_tiered = self.settings.get(&name.topic).is_some_and(|it| it.is_tiered);
            let copy = self.partitions.entry(name).or_insert_with_key(|name| {
                let end = ends.get(name).copied().unwrap_or(ALL_OFFSETS.end);
                let start = starts
                    .get(name)
                    .map_or(0, |start| if *start < 0 { end } else { end.min(*start) });
                Arc::new(PartitionCopy::new(
                    name.clone(),
                    self.copies[&name.topic].topic_id,
                    start..end,
                ))
            });
            let mut progress = copy.progress();
            progress.tombstone_retention_ms = retention_ms;
            progress.is_tiered = is_tiered;
            progress.synced_ms = progress.synced_ms.max(row.synced_ms);
        }
        Ok(())
    }

    /// The starts and the ends of a sample's new partitions. A table is copied whole.
    fn sample_bounds(&mut self, topics: &Topics) -> Result<[Offsets; 2], Exception> {
        let Mode::Sample { since_ms } = self.mode else { return Ok(Default::default()) };
        let mut names = Vec::from_iter(partitions_of(&self.copies).map(|it| it.0));
        names.retain(|it| {
            !self.partitions.contains_key(it) && source_of(topics, &self.copies[&it.topic]).is_ok()
        });
        let ends = list_offsets(&mut self.link.source, &names, LATEST)?;
        names.retain(|it| {
            *it.topic != *SCHEMAS_TOPIC && self.tombstone_retention_ms(&it.topic).is_none()
        });
        let starts = since_ms.map(|time_ms| list_offsets(&mut self.link.source, &names, time_ms));
        Ok([starts.transpose()?.unwrap_or_default(), ends])
    }

    fn assign(&mut self, topics: &Topics) -> Result<(), Exception> {
        let mut routes = BTreeMap::<Route, Assignment>::new();
        for (name, row) in partitions_of(&self.copies) {
            let Some(copy) = self.partitions.get(&name) else { continue };
            let topic = source_of(topics, &self.copies[&name.topic]);
            let topic = topic.inspect_err(|reason| copy.fail((*reason).to_owned())).ok();
            let theirs = topic.and_then(|it| it.partitions.get(name.partition as usize));
            let source = theirs.map(|it| it.leader_id.0).filter(|id| *id >= 0);
            let epoch = theirs.map_or(-1, |it| it.leader_epoch);
            copy.progress().source_epoch = epoch;
            if topic.is_some() && (source.is_none() || row.leader < 0) {
                copy.progress().source_end = None;
                self.traffic.needs_routes.store(true, Relaxed);
            }
            let has_topic_ids = topic.is_some_and(|it| !it.topic_id.is_nil());
            routes
                .entry(Route { source, target: row.leader, has_topic_ids })
                .or_default()
                .push((copy.clone(), epoch));
        }
        routes.retain(|route, _| route.target >= 0);
        let budget = self
            .traffic
            .bytes_per_second
            .map_or(BUFFER_BYTES, |rate| BUFFER_BYTES.min(rate as usize / 4));
        let fetch_bytes = (budget / routes.len().max(1)).clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX);
        self.traffic.fetch_bytes.store(fetch_bytes.min(self.request_bytes_max / 2), Relaxed);
        self.assignments
            .retain(|route, running| routes.get(route).is_some_and(|it| is_same(it, running)));
        routes.retain(|route, _| !self.assignments.contains_key(route));
        for (route, assignment) in routes {
            let assignment = Arc::new(assignment);
            Fetcher::spawn(&self.link, &self.traffic, route, &assignment)?;
            self.assignments.insert(route, assignment);
        }
        Ok(())
    }
}

fn is_same(one: &Assignment, other: &Assignment) -> bool {
    one.len() == other.len()
        && one.iter().zip(other).all(|(a, b)| Arc::ptr_eq(&a.0, &b.0) && a.1 == b.1)
}

/// The topic that `copy` is of, or why there is none.
pub fn source_of<'a>(
    topics: &'a Topics,
    copy: &MirroredTopic,
) -> Result<&'a MetadataResponseTopic, &'static str> {
    match topics.get(&*copy.name) {
        None => Err(
            "The topic was deleted at the source, or this user may no longer see it. The copy stays.",
        ),
        Some(topic) if topic.topic_id == copy.topic_id || topic.topic_id.is_nil() => Ok(topic),
        Some(_) => Err(
            "The topic was deleted and recreated at the source. Delete the copy to mirror the new one.",
        ),
    }
}
