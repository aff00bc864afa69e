//! Brings a topic back from a restore point, as a copy whose source is the bucket. Like any copy, it stays
//! closed until it is whole, and an interrupted run goes on at its end.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use uuid::Uuid;

use super::admission::declaration_of;
use super::interruption::InterruptionNotice;
use super::link::{Selection, about, list_log_ends, list_offsets};
use super::progress::print_warning;
use super::settings::UNTIERED;
use super::target::{self, is_closed, partitions_of};
use super::{count_of, ensure_none, groups, opening, some_of};
use crate::admin::{
    Admin, AttemptError, Commit, Commits, EARLIEST, RequestTarget, ResourceType, partition_of,
    set_config, single_result, str_bytes,
};
use crate::{Exception, Output, ToolError, ToolResult, ensure};
use ottla_base::common::{EpochStarts, IntoBTree, Offset, TopicPartition, quoted};
use ottla_config::Moment;
use ottla_metadata::REMOTE_STORAGE_KEY;
use ottla_protocol::batch::batches;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::fetch::EpochStart;
use ottla_protocol::messages::ottla_mirror::*;

/// Each holds a chunk in memory.
const WORKERS_MAX: usize = 8;
const APPEND_BYTES: usize = 1 << 20;
const LEADER_WAIT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(50);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const OTHER_NAME: &str = "Bring it back under another name with --as.";

/// A topic as the bucket had it.
pub struct PastTopic {
    /// The name that it is to have.
    pub name: String,
    /// Stands for the source's cluster id, and so tells an interrupted run from any other topic.
    pub origin: String,
    pub moment: Moment,
    pub replication_factor: usize,
    pub leader_epoch: i32,
    /// Those of each partition.
    pub offsets: Vec<Range<Offset>>,
    pub epoch_starts: Vec<EpochStarts>,
    pub settings: BTreeMap<String, String>,
    /// By group and partition.
    pub commits: BTreeMap<(String, i32), Commit>,
}

/// Reads the chunk of a partition that has an offset.
type ChunkReader<'a> = &'a (dyn Fn(usize, Offset) -> ToolResult<Bytes> + Sync);

struct Undeletion<'a> {
    admin: Admin,
    topic: &'a PastTopic,
    selection: Selection,
    /// An emptied topic may have got more than the restore point has.
    partition_count: usize,
    /// The groups of an emptied topic, which lose their offsets together with it.
    last_commits: Vec<(ListedGroup, Commits)>,
}

pub fn run(admin: Admin, topic: &PastTopic, read: ChunkReader<'_>, out: &mut Output) -> ToolResult {
    let (name, notice) = (&*topic.name, InterruptionNotice::watch()?);
    notice.set(format!("{name} may be closed. Run this again to finish."));
    let (selection, partition_count) = (Selection::of_topic(name)?, topic.offsets.len());
    let mut work =
        Undeletion { admin, topic, selection, partition_count, last_commits: Vec::new() };
    let topic_id = work.declare()?;
    let unfinished = |error: ToolError| {
        ToolError::message(format!("{error}\n{name} stays closed. Run this again, or delete it."))
    };
    work.configure().map_err(unfinished)?;
    // This comes early, because an interrupted run forgets the offsets of an emptied topic.
    let summary = work.commit_for_groups().map_err(unfinished)?;
    work.fill(topic_id, read).map_err(unfinished)?;
    let Undeletion { admin, selection, .. } = &mut work;
    opening::open_samples(admin, selection, &|_| true, LEADER_WAIT, &notice, out)?;
    let count: i64 = topic.offsets.iter().map(|it| it.end - it.start).sum();
    let (offsets, moment) = (count_of(count as usize, "offset"), topic.moment);
    writeln!(out, "{name} is back as of {moment}, with {offsets}. Its retention is off.")?;
    writeln!(out, "It lacks the records that were not uploaded by then.")?;
    let emptied = topic.offsets.iter().enumerate().filter(|(_, it)| it.is_empty() && it.end > 0);
    let emptied = some_of(emptied.map(|it| it.0));
    if !emptied.is_empty() {
        print_warning(format!(
            "The partitions {emptied} were emptied before that time. An earlier one may have their records."
        ));
    }
    summary.iter().try_for_each(|line| writeln!(out, "{line}"))
}

impl Undeletion<'_> {
    fn copy(&mut self) -> Result<Option<MirroredTopic>, Exception> {
        let copies = target::describe(&mut self.admin, &self.selection)?;
        Ok(copies.into_values().find(|it| *it.source_cluster_id == *self.topic.origin))
    }

    fn change(&mut self, operation: MirrorOperation, topic: SourceTopic) -> ToolResult {
        let request = operation.request().with_source_cluster_id(self.topic.origin.as_str().into());
        let refusals = target::change(&mut self.admin, request, vec![topic])?;
        ensure_none(&refusals, "The topic is not back.")
    }

    /// Returns the id of the closed copy.
    fn declare(&mut self) -> ToolResult<Uuid> {
        let PastTopic { name, replication_factor, leader_epoch, .. } = self.topic;
        let existing = self.admin.list_topics()?.remove(name);
        match (self.copy()?.filter(|it| it.is_sample && is_closed(it)), existing) {
            (Some(copy), _) => {
                self.partition_count = self.partition_count.max(copy.partitions.len())
            }
            (None, Some(existing)) => self.remove_emptied(&existing)?,
            (None, None) => {}
        }
        let partition = SourcePartition::default().with_leader_epoch(*leader_epoch);
        let mut declaration = SourceTopic::default()
            .with_name(name.as_str().into())
            .with_partitions(vec![partition; self.partition_count])
            .with_replication_factor(*replication_factor as i32);
        // Brokers that are only down get replicas too, so the controller has to say that there are too few.
        let broker_count = self.admin.cluster()?.nodes.len();
        let mut result = self.change(MirrorOperation::DeclareSample, declaration.clone());
        if result.is_err() && broker_count < *replication_factor {
            declaration.replication_factor = broker_count as i32;
            result = self.change(MirrorOperation::DeclareSample, declaration).inspect(|()| {
                print_warning(format!(
                    "{name} had {replication_factor} replicas, and gets only {broker_count}."
                ));
            });
        }
        result?;
        Ok(self.await_copy(|it| it.is_sample)?.topic_id)
    }

    /// Waits until every leader knows that its partition is closed.
    fn await_copy(&mut self, is_wanted: fn(&MirroredTopic) -> bool) -> ToolResult<MirroredTopic> {
        let deadline = Instant::now() + LEADER_WAIT;
        let is_known =
            |it: &MirroredPartition| it.is_closed && it.copied_end >= 0 && !it.is_writable;
        loop {
            match self.copy()?.filter(is_wanted) {
                Some(copy) if copy.partitions.iter().all(is_known) => return Ok(copy),
                _ => sleep(POLL_PAUSE),
            }
            let message =
                "The topic is closed, but lacks a leader or replicas in sync. Run this again.";
            ensure(Instant::now() < deadline, message)?;
        }
    }

    /// Closes the topic before the last look at it, so that no record can slip in and be deleted.
    fn remove_emptied(&mut self, existing: &MetadataResponseTopic) -> ToolResult {
        let name = &*self.topic.name;
        let copies = target::list(&mut self.admin, &self.selection)?;
        let is_foreign = |it: &MirroredTopic| *it.source_cluster_id != *self.topic.origin;
        let message =
            format!("{name} is a closed copy of something else. Delete it. Or: {OTHER_NAME}");
        ensure(!copies.values().any(|it| is_closed(it) && is_foreign(it)), message)?;
        let was_closed = partitions_of(&copies).any(|it| it.1.is_closed);
        let declaration = declaration_of(name, existing, |_| 0);
        if !was_closed {
            self.check_emptied(existing)?;
        }
        self.change(MirrorOperation::Close, declaration.clone())?;
        self.await_copy(|_| true)?;
        let deletion = self
            .check_emptied(existing)
            .and_then(|()| Ok(self.admin.delete_topics(&BTreeSet::from([name.to_owned()]))?));
        if deletion.is_err() {
            self.change(MirrorOperation::CutOver, declaration)?;
        }
        self.partition_count = self.partition_count.max(existing.partitions.len());
        deletion
    }

    fn check_emptied(&mut self, existing: &MetadataResponseTopic) -> ToolResult {
        let PastTopic { name, offsets, .. } = self.topic;
        let indexes = 0..existing.partitions.len() as i32;
        let names = Vec::from_iter(indexes.map(|it| TopicPartition::new(&**name, it)));
        let starts = list_offsets(&mut self.admin, &names, EARLIEST)?;
        let ends = list_log_ends(&mut self.admin, &names)?;
        for (partition, end) in &ends {
            let past_end = offsets.get(partition.partition as usize).map_or(0, |it| it.end);
            let problem = if starts[partition] < *end {
                "has records".to_owned()
            } else if *end > past_end {
                format!("has reached offset {end}, and the restore point ends at {past_end}")
            } else {
                continue;
            };
            let advice = "Or delete the topic first.";
            let message =
                format!("{partition} {problem}, so nothing was changed. {OTHER_NAME} {advice}");
            return Err(ToolError::message(message));
        }
        self.last_commits = self.read_groups()?;
        let running = self.last_commits.iter().filter(|it| groups::has_members(&it.0));
        let running = some_of(running.map(|it| quoted(&it.0.group_id)));
        let message = format!(
            "The running groups {running} would lose their offsets in {name}, so nothing was changed. \
             Stop them. Or: {OTHER_NAME}"
        );
        ensure(running.is_empty(), message)
    }

    /// The groups that have offsets in the topic.
    fn read_groups(&mut self) -> ToolResult<Vec<(ListedGroup, Commits)>> {
        let listed = crate::groups::list(&mut self.admin, &ListGroupsRequest::default(), |_| true)?;
        let (mut results, mut found) = (groups::read(&mut self.admin, &listed), Vec::new());
        for group in listed {
            let mut commits =
                results.remove(group.group_id.as_str()).transpose()?.unwrap_or_default();
            commits.retain(|partition, _| *partition.topic == *self.topic.name);
            found.extend((!commits.is_empty()).then_some((group, commits)));
        }
        Ok(found)
    }

    fn configure(&mut self) -> ToolResult {
        let PastTopic { name, settings, .. } = self.topic;
        let mut changes =
            Vec::from_iter(settings.iter().map(|(key, value)| set_config(key, value)));
        let tiering =
            Vec::from_iter(changes.extract_if(.., |it| it.name.as_str() == REMOTE_STORAGE_KEY));
        let mut alter = |changes| {
            self.admin.alter_configs(RequestTarget::Any, ResourceType::Topic, name, changes)
        };
        alter(&changes)
            .map_err(about("Cannot set its settings, which needs ALTER_CONFIGS on it"))?;
        if let Some(Err(cause)) = (!tiering.is_empty()).then(|| alter(&tiering)) {
            print_warning(format!("{name}: {UNTIERED} {}", cause.message));
        }
        Ok(())
    }

    /// Returns lines that say which groups have got their offsets.
    fn commit_for_groups(&mut self) -> ToolResult<Vec<String>> {
        let PastTopic { name, offsets, commits, .. } = self.topic;
        let last = std::mem::take(&mut self.last_commits).into_iter();
        let mut plans = last.map(|it| (it.0.group_id.to_string(), it)).into_btree_map();
        for ((id, index), commit) in commits {
            let group = || ListedGroup::default().with_group_id(str_bytes(id).into());
            let (_, plan) = plans.entry(id.clone()).or_insert_with(|| (group(), Commits::new()));
            plan.insert(TopicPartition::new(&**name, *index), commit.clone());
        }
        for (_, plan) in plans.values_mut() {
            plan.retain(|partition, _| (partition.partition as usize) < self.partition_count);
            for (partition, commit) in plan {
                let end = offsets.get(partition.partition as usize).map_or(0, |it| it.end);
                commit.position = commit.position.offset.min(end).into();
            }
        }
        let request = ListGroupsRequest::default();
        let running = crate::groups::list(&mut self.admin, &request, groups::has_members)?;
        let running = running.iter().filter_map(|it| plans.remove_entry(it.group_id.as_str()));
        let running = some_of(Vec::from_iter(running.map(|it| quoted(&it.0))));
        let mut results = groups::write(&mut self.admin, plans.values().map(|it| (&it.0, &it.1)));
        for (id, result) in &results {
            if let Err(cause) = result {
                print_warning(format!(
                    "The group {} has not got its offsets. {}",
                    quoted(id),
                    cause.message
                ));
            }
        }
        results.retain(|_, it| it.is_ok());
        let done = some_of(results.keys().map(|it| quoted(it)));
        let lines = [
            (!done.is_empty()).then(|| format!("These groups go on where they stood: {done}.")),
            (!running.is_empty()).then(|| {
                format!("These groups are running, and follow their auto.offset.reset: {running}.")
            }),
        ];
        Ok(lines.into_iter().flatten().collect())
    }

    fn fill(&mut self, topic_id: Uuid, read: ChunkReader<'_>) -> ToolResult {
        let (topic, next_index, copied_bytes) =
            (self.topic, AtomicUsize::new(0), AtomicUsize::new(0));
        let work = |mut admin: Admin| {
            admin.set_timeout(LEADER_WAIT);
            let mut filler = Filler { admin, topic_id, copied_bytes: &copied_bytes, leader: None };
            let indexes = std::iter::repeat_with(|| next_index.fetch_add(1, Relaxed));
            let mut indexes = indexes.take_while(|it| *it < topic.offsets.len());
            let result = indexes.try_for_each(|index| filler.fill(topic, index, read));
            result.map_err(|error| error.to_string())
        };
        let admins = (0..WORKERS_MAX.min(topic.offsets.len())).map(|_| self.admin.duplicate());
        scope(|threads| {
            let workers = Vec::from_iter(admins.map(|admin| threads.spawn(|| work(admin))));
            let mut next_report = Instant::now() + REPORT_INTERVAL;
            while !workers.iter().all(|it| it.is_finished()) {
                sleep(POLL_PAUSE);
                if next_report <= Instant::now() {
                    next_report += REPORT_INTERVAL;
                    crate::output::warn(format!(
                        "{} MiB are back",
                        copied_bytes.load(Relaxed) >> 20
                    ));
                }
            }
            let mut results = workers.into_iter().map(|it| it.join().expect("no worker panics"));
            results.try_for_each(|it| it.map_err(ToolError::message))
        })
    }
}

/// Appends to one partition after the other.
struct Filler<'a> {
    admin: Admin,
    topic_id: Uuid,
    copied_bytes: &'a AtomicUsize,
    /// That of the present partition, while it answers.
    leader: Option<i32>,
}

impl Filler<'_> {
    fn fill(&mut self, topic: &PastTopic, index: usize, read: ChunkReader<'_>) -> ToolResult {
        let (name, offsets) =
            (TopicPartition::new(&*topic.name, index as i32), &topic.offsets[index]);
        let (mut position, mut chunk) = (MirrorResult::default(), Bytes::new());
        let mut deadline = Instant::now() + LEADER_WAIT;
        self.leader = None;
        while position.high_watermark < offsets.end {
            let MirrorResult { end_offset, last_epoch, .. } = position;
            let mut append = MirrorAppend {
                topic_id: self.topic_id,
                index: name.partition,
                end_offset,
                last_epoch,
                source_start: offsets.start,
                source_end: offsets.end,
                ..MirrorAppend::default()
            };
            if (0..offsets.start).contains(&end_offset) {
                append.restart_offset = offsets.start;
            } else if offsets.contains(&end_offset) {
                chunk = batches_from(&chunk, end_offset);
                if chunk.is_empty() {
                    chunk = batches_from(&read(index, end_offset)?, end_offset);
                }
                append.batches = first_batches(&chunk);
                append.epoch_starts = EpochStart::list_of(&topic.epoch_starts[index]);
            }
            let size_bytes = append.batches.len();
            position = self.append(&name, append)?;
            // A new leader may have less.
            if position.end_offset < end_offset {
                chunk.clear();
            }
            if position.end_offset == end_offset {
                ensure(Instant::now() < deadline, format!("{name}: The copy makes no progress."))?;
                sleep(POLL_PAUSE);
            } else {
                self.copied_bytes.fetch_add(size_bytes, Relaxed);
                deadline = Instant::now() + LEADER_WAIT;
            }
        }
        Ok(())
    }

    /// Repeating it does no harm, because it names the end that it expects.
    fn append(&mut self, name: &TopicPartition, append: MirrorAppend) -> ToolResult<MirrorResult> {
        let request = MirrorOperation::Append.request().with_appends(vec![append]);
        let known_leader = &mut self.leader;
        let result = self.admin.retry("OttlaMirror", |admin| {
            let leader = match known_leader.take() {
                Some(id) => id,
                None => {
                    partition_of(&admin.query_topics(Some(&[&name.topic]), false)?, name)?
                        .leader_id
                        .0
                }
            };
            let response = target::send(admin, RequestTarget::Node(leader), &request)?;
            let result = single_result(response.results)?;
            let check = Exception::check(result.error_code, result.error_message.as_deref());
            check.map_err(|cause| match cause.is(ErrorCode::CorruptMessage) {
                true => AttemptError::Fatal(cause),
                false => AttemptError::by_code(cause),
            })?;
            *known_leader = Some(leader);
            Ok(result)
        });
        let hint = match request.appends[0].batches.len() {
            ..=APPEND_BYTES => String::new(),
            bytes => format!(
                " Does a batch of {bytes} bytes fit into the memory ceiling and socket.request.max.bytes?"
            ),
        };
        result.map_err(|cause| ToolError::message(format!("{name}: {}{hint}", cause.message)))
    }
}

/// The batches of `chunk` that end after `offset`.
fn batches_from(chunk: &Bytes, offset: Offset) -> Bytes {
    let earlier = batches(chunk).flatten().take_while(|it| it.0.next_offset() <= offset);
    chunk.slice(earlier.map(|it| it.1.len()).sum::<usize>()..)
}

/// As many as fit into one append, and at least one.
fn first_batches(chunk: &Bytes) -> Bytes {
    let mut size_bytes = 0;
    for (_, batch) in batches(chunk).flatten() {
        if size_bytes > 0 && size_bytes + batch.len() > APPEND_BYTES {
            break;
        }
        size_bytes += batch.len();
    }
    chunk.slice(..size_bytes)
}
