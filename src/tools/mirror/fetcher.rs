//! A thread that copies the partitions which one broker leads at the source and one at the target.
//! When leaders move, another fetcher replaces it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;

use super::cursor::{Cursor, Divergence, PartitionCopy, Step};
use super::epochs::{EpochSearch, find_epoch_starts};
use super::link::{Link, Notices, Offsets, is_transient};
use super::progress::print_warning;
use super::reader::{LAST_FETCH_BY_NAME, bytes_of};
use super::{groups, now_ms, target};
use crate::Exception;
use crate::admin::{
    Admin, AttemptError, EARLIEST, LATEST, OffsetQuery, OffsetResults, RequestTarget, str_bytes,
    topic_name,
};
use ottla_base::common::{IntoBTree, Quota, TokenBucket, TopicId, TopicName, lock};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::fetch_session::{FetchSession, PartitionKey};
use ottla_protocol::messages::fetch::{
    EpochEndOffset, FetchPartition, FetchRequest, FetchResponse, PartitionData,
};
use ottla_protocol::messages::ottla_mirror::{MirrorAppend, MirrorOperation, MirrorResult};

const FETCH_VERSION: i16 = 17;
const FETCH_WAIT_MS: i32 = 250;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// More partitions than these are reported less often, but well before the target calls their lag unknown.
const REPORTS_PER_INTERVAL: usize = 2_000;
const REPORT_INTERVALS_MAX: usize = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const FAILURE_PAUSE: Duration = Duration::from_secs(5);
const APPENDS_PER_REQUEST: usize = 1_000;

/// What all fetchers share.
pub struct Traffic {
    pub divergence: Divergence,
    pub bytes_per_second: Option<u64>,
    pub fetch_bytes: AtomicUsize,
    pub copied_bytes: AtomicU64,
    pub needs_routes: AtomicBool,
    /// An address leads to another cluster now, which ends the tool.
    pub turned_address: OnceLock<Exception>,
    start: Instant,
    bucket: Mutex<TokenBucket>,
}

impl Traffic {
    pub fn new(divergence: Divergence, bytes_per_second: Option<u64>) -> Self {
        Self {
            divergence,
            bytes_per_second,
            fetch_bytes: AtomicUsize::default(),
            copied_bytes: AtomicU64::default(),
            needs_routes: AtomicBool::default(),
            turned_address: OnceLock::new(),
            start: Instant::now(),
            bucket: Mutex::default(),
        }
    }

    /// Returns how long the throttle holds the caller.
    fn record(&self, size_bytes: usize) -> Duration {
        self.copied_bytes.fetch_add(size_bytes as u64, Relaxed);
        let Some(rate) = self.bytes_per_second.filter(|_| size_bytes > 0) else {
            return Duration::ZERO;
        };
        let quota = Quota { per_second: rate as f64, burst: RETRY_PAUSE };
        lock(&self.bucket).record(size_bytes as f64, quota, self.start.elapsed())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// Without a leader to fetch from, the fetcher only reports failures.
    pub source: Option<i32>,
    pub target: i32,
    pub has_topic_ids: bool,
}

/// The partitions of a fetcher, with their leader epochs at the source. Dropping this ends the fetcher.
pub type Assignment = Vec<(Arc<PartitionCopy>, i32)>;

pub struct Fetcher {
    route: Route,
    assignment: Weak<Assignment>,
    source: Admin,
    target: Admin,
    traffic: Arc<Traffic>,
    notices: Notices,
    cursors: BTreeMap<PartitionKey, Cursor>,
    ids: BTreeMap<TopicName, TopicId>,
    names: BTreeMap<TopicId, TopicName>,
    session: FetchSession,
    /// The partitions that are out of the session, and when to ask the target about them again.
    paused: BTreeMap<PartitionKey, Instant>,
    appends: BTreeMap<PartitionKey, MirrorAppend>,
    next_report: Instant,
    /// The throttle holds only the fetches, so that the reports go on.
    next_fetch: Instant,
    fetch_ms: i64,
}

impl Fetcher {
    pub fn spawn(
        link: &Link,
        traffic: &Arc<Traffic>,
        route: Route,
        assignment: &Arc<Assignment>,
    ) -> Result<(), Exception> {
        let topics =
            || assignment.iter().map(|(it, _)| (TopicId(it.topic_id), it.name.topic.clone()));
        let cursors = assignment.iter().map(|(copy, epoch)| {
            ((TopicId(copy.topic_id), copy.name.partition), Cursor::new(copy.clone(), *epoch))
        });
        let fetcher = Self {
            route,
            assignment: Arc::downgrade(assignment),
            source: link.source.duplicate(),
            target: link.target.duplicate(),
            traffic: traffic.clone(),
            notices: link.notices.clone(),
            cursors: cursors.into_btree_map(),
            ids: topics().map(|(id, name)| (name, id)).into_btree_map(),
            names: topics().into_btree_map(),
            session: FetchSession::default(),
            paused: BTreeMap::new(),
            appends: BTreeMap::new(),
            next_report: Instant::now(),
            next_fetch: Instant::now(),
            fetch_ms: 0,
        };
        crate::console::spawn(move || fetcher.run())
    }

    fn is_replaced(&self) -> bool {
        self.assignment.strong_count() == 0
    }

    fn run(mut self) {
        while !self.is_replaced() {
            if let Err(error) = self.append().and_then(|()| self.fetch())
                && !self.is_replaced()
            {
                self.begin_anew(error);
            }
        }
        self.close_session();
    }

    /// A broker has few places for sessions, and would keep this one for minutes.
    fn close_session(&mut self) {
        let mut last = FetchRequest::default();
        self.session.complete_request(&mut last);
        if let Some(leader) = self.route.source.filter(|_| last.session_id != 0) {
            let _ =
                self.ask_source(leader, &FetchRequest::default().with_session_id(last.session_id));
        }
    }

    fn begin_anew(&mut self, error: AttemptError) {
        match error {
            AttemptError::Fatal(cause) if cause.is(ErrorCode::InconsistentClusterId) => {
                let _ = self.traffic.turned_address.set(cause);
            }
            AttemptError::Fatal(cause) => {
                self.cursors.values().for_each(|it| it.copy.fail(cause.message.clone()));
            }
            AttemptError::Retriable(Exception { message, .. }) | AttemptError::Network(message) => {
                self.notices.warn_once(format!("{message}; trying again."));
            }
        }
        for (key, cursor) in &mut self.cursors {
            cursor.forget_source();
            self.session.remove(*key);
        }
        self.appends.clear();
        self.next_report = Instant::now();
        self.source.forget_routes();
        self.target.forget_routes();
        self.traffic.needs_routes.store(true, Relaxed);
        sleep(5 * RETRY_PAUSE);
    }

    fn pause(&mut self, key: PartitionKey, duration: Duration) {
        self.cursors.entry(key).and_modify(Cursor::forget_source);
        self.session.remove(key);
        self.paused.insert(key, Instant::now() + duration);
    }

    fn take_step(&mut self, key: PartitionKey, step: Step) {
        let append = step.unwrap_or_else(|reason| {
            self.pause(key, FAILURE_PAUSE);
            self.cursors[&key].copy.fail(reason);
            self.cursors[&key].report()
        });
        self.appends.insert(key, append);
    }

    /// `side` begins a sentence.
    fn handle_error(&mut self, key: PartitionKey, side: &str, cause: &Exception) {
        use ErrorCode::*;
        let text = format!("{side}: {}.", cause.message.trim_end_matches('.'));
        match cause.code {
            Some(TopicAuthorizationFailed) => {
                self.take_step(key, Err(format!("{text} This user needs READ on the topic.")))
            }
            Some(NotEnoughReplicas | RequestTimedOut) => {
                self.notices.warn_once(format!("{}: {text}", self.cursors[&key].copy.name.topic));
                self.pause(key, REPORT_INTERVAL);
            }
            Some(KafkaStorageError) if self.cursors[&key].copy.progress().awaits_eviction() => {
                self.pause(key, 3 * RETRY_PAUSE)
            }
            Some(KafkaStorageError | CorruptMessage) => self.take_step(key, Err(text)),
            // The latter means that the topic has been opened.
            _ if is_transient(cause) || cause.is(PolicyViolation) => {
                self.traffic.needs_routes.store(true, Relaxed);
                self.pause(key, RETRY_PAUSE);
            }
            _ => self.take_step(key, Err(text)),
        }
    }
}

/// The target's side.
impl Fetcher {
    fn append(&mut self) -> Result<(), AttemptError> {
        let now = Instant::now();
        let mut due = Vec::from_iter(self.paused.iter().filter(|it| *it.1 <= now).map(|it| *it.0));
        self.paused.retain(|_, until| *until > now);
        if self.next_report <= now {
            let intervals = self.cursors.len().div_ceil(REPORTS_PER_INTERVAL);
            self.next_report = now + REPORT_INTERVAL * intervals.min(REPORT_INTERVALS_MAX) as u32;
            due = self.cursors.keys().copied().collect();
        }
        for key in due {
            self.appends.entry(key).or_insert_with(|| self.cursors[&key].report());
        }
        let appends = Vec::from_iter(take(&mut self.appends).into_values());
        appends.chunks(APPENDS_PER_REQUEST).try_for_each(|chunk| self.send_appends(chunk))?;
        let delay = self.traffic.record(appends.iter().map(|it| it.batches.len()).sum());
        self.next_fetch = self.next_fetch.max(Instant::now() + delay);
        Ok(())
    }

    fn send_appends(&mut self, appends: &[MirrorAppend]) -> Result<(), AttemptError> {
        let request = MirrorOperation::Append.request().with_appends(appends.to_vec());
        let response =
            target::send(&mut self.target, RequestTarget::Node(self.route.target), &request);
        if self.is_replaced() {
            return Ok(());
        }
        let response = response.inspect_err(|_| self.suspect_large_batch(appends))?;
        for (append, result) in appends.iter().zip(response.results) {
            let key = (TopicId(append.topic_id), append.index);
            match Exception::check(result.error_code, result.error_message.as_deref()) {
                _ if self.paused.contains_key(&key) => {}
                Ok(()) => self.advance(key, append, result),
                Err(cause) => self.handle_error(key, "The target refuses the records", &cause),
            }
        }
        Ok(())
    }

    /// A broker closes the connection on a request above its limit, which must not stop the other
    /// partitions. If it still answers an empty request, the size was the cause.
    fn suspect_large_batch(&mut self, appends: &[MirrorAppend]) {
        let bytes_max = self.traffic.fetch_bytes.load(Relaxed);
        let Some(large) = appends.iter().find(|it| it.batches.len() > bytes_max) else { return };
        let node = RequestTarget::Node(self.route.target);
        if target::send(&mut self.target, node, &MirrorOperation::Append.request()).is_ok() {
            let reason = format!(
                "The target does not take the {} bytes at offset {}. Check its socket.request.max.bytes and its memory ceiling.",
                large.batches.len(),
                large.end_offset
            );
            self.take_step((TopicId(large.topic_id), large.index), Err(reason));
        }
    }

    fn advance(&mut self, key: PartitionKey, append: &MirrorAppend, position: MirrorResult) {
        let Some(cursor) = self.cursors.get_mut(&key) else { return };
        let MirrorResult { end_offset, last_epoch, .. } = position;
        cursor.move_to(position, self.fetch_ms);
        let copy = &cursor.copy;
        if append.cut_offset >= 0 && end_offset < append.end_offset {
            print_warning(format!(
                "{}: The offsets {end_offset} to {} are cut from the copy and set aside.",
                copy.name,
                append.end_offset - 1
            ));
        }
        let is_cut = append.cut_offset >= 0 || append.restart_offset >= 0;
        if is_cut && end_offset == append.end_offset {
            let reason = "The target has put off a cut. Is its disk full, its controller away, or one of its nodes not upgraded?";
            self.take_step(key, Err(reason.to_owned()));
        } else if cursor.is_empty() && end_offset < copy.wanted.start {
            self.appends.insert(key, cursor.report().with_restart_offset(copy.wanted.start));
        } else if cursor.is_complete() {
            self.session.remove(key);
        } else {
            self.session.ask_anew(key);
            self.session.set(
                key,
                FetchPartition {
                    partition: key.1,
                    current_leader_epoch: cursor.source_epoch,
                    fetch_offset: end_offset,
                    last_fetched_epoch: last_epoch,
                    partition_max_bytes: self.traffic.fetch_bytes.load(Relaxed) as i32,
                    ..FetchPartition::default()
                },
            );
        }
    }
}

/// The source's side.
impl Fetcher {
    fn ask_source(
        &mut self,
        leader: i32,
        request: &FetchRequest,
    ) -> Result<FetchResponse, AttemptError> {
        let version = if self.route.has_topic_ids { FETCH_VERSION } else { LAST_FETCH_BY_NAME };
        // Earlier versions do not tell where two logs diverge.
        self.source.ask(RequestTarget::Node(leader), request, LAST_FETCH_BY_NAME..=version)
    }

    fn next_request(&mut self) -> FetchRequest {
        let mut request = FetchRequest::default()
            .with_max_wait_ms(FETCH_WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(self.traffic.fetch_bytes.load(Relaxed) as i32);
        self.session.complete_request(&mut request);
        let name = |id| str_bytes(&self.names[&TopicId(id)]);
        request.topics.iter_mut().for_each(|it| it.topic = name(it.topic_id));
        request.forgotten_topics_data.iter_mut().for_each(|it| it.topic = name(it.topic_id));
        request
    }

    fn fetch(&mut self) -> Result<(), AttemptError> {
        if !self.appends.is_empty() {
            return Ok(());
        }
        let Some(leader) = self.route.source.filter(|_| !self.session.is_empty()) else {
            sleep(RETRY_PAUSE);
            return Ok(());
        };
        if Instant::now() < self.next_fetch {
            self.await_throttle();
            return Ok(());
        }
        let (request, start_ms) = (self.next_request(), now_ms());
        let response = self.ask_source(leader, &request)?;
        Exception::check(response.error_code, None).map_err(AttemptError::by_code)?;
        self.session.on_response(&request, response.session_id);
        if self.is_replaced() {
            return Ok(());
        }
        if response.throttle_time_ms == 0 {
            self.fetch_ms = start_ms;
        }
        let names =
            response.responses.iter().filter(|it| it.topic_id.is_nil()).map(|it| &*it.topic);
        let unchanged = self.unchanged_topics(&names.collect())?;
        let mut astray = BTreeMap::new();
        for topic in &response.responses {
            let id = self.ids.get(&*topic.topic).copied().unwrap_or(TopicId(topic.topic_id));
            for data in &topic.partitions {
                let key = (id, data.partition_index);
                if !self.cursors.contains_key(&key) {
                    continue;
                }
                if topic.topic_id.is_nil() && !unchanged.contains(&id) {
                    self.traffic.needs_routes.store(true, Relaxed);
                    self.pause(key, REPORT_INTERVAL);
                } else if data.diverging_epoch.end_offset >= 0
                    || data.error_code == ErrorCode::OffsetOutOfRange as i16
                {
                    astray.insert(key, data.diverging_epoch.clone());
                } else {
                    self.take_records(key, data);
                }
            }
        }
        let searches = self.appends.iter_mut().filter_map(|(key, append)| {
            let cursor = &self.cursors[key];
            let search = EpochSearch::new(append, cursor.source_epoch)?;
            Some((cursor.copy.name.clone(), search))
        });
        find_epoch_starts(&mut self.source, leader, searches.into_btree_map());
        if astray.is_empty() { Ok(()) } else { self.find_positions(&astray) }
    }

    /// Returns early for a report, which needs the source's present ends.
    fn await_throttle(&mut self) {
        sleep(self.next_fetch.min(self.next_report).saturating_duration_since(Instant::now()));
        if self.next_fetch <= self.next_report || self.is_replaced() {
            return;
        }
        let keys = Vec::from_iter(self.cursors.keys().copied());
        let ends = self.source_offsets(keys.iter(), LATEST);
        for key in keys {
            let Some(Cursor { copy, source: Some(source), .. }) = self.cursors.get_mut(&key) else {
                continue;
            };
            match ends.get(&copy.name) {
                Some(Ok(end)) if *end >= source.end => source.end = *end,
                _ => self.pause(key, Duration::ZERO),
            }
        }
    }

    /// Asks only once, so the caller has to pause a partition without an answer.
    fn source_offsets<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a PartitionKey>,
        timestamp: i64,
    ) -> OffsetResults {
        let partitions = BTreeSet::from_iter(keys.map(|key| &self.cursors[key].copy.name));
        let mut offsets = OffsetResults::new();
        let query = OffsetQuery { timestamp, isolation_level: 0 };
        let _ = self.source.query_leaders(&partitions, query, &mut offsets);
        offsets
    }

    fn take_records(&mut self, key: PartitionKey, data: &PartitionData) {
        let Some(cursor) = self.cursors.get_mut(&key) else { return };
        if let Err(cause) = Exception::check(data.error_code, None) {
            return self.handle_error(key, "The source refuses to be read", &cause);
        }
        let (source, bytes) = (data.log_start_offset..data.high_watermark, bytes_of(data));
        // A source that grants no session names every partition each time.
        if !bytes.is_empty() || cursor.source.as_ref() != Some(&source) {
            let step = cursor.take_records(source, &bytes, now_ms());
            self.take_step(key, step);
        }
    }

    /// Handles the partitions whose copy the source's log does not continue.
    fn find_positions(
        &mut self,
        astray: &BTreeMap<PartitionKey, EpochEndOffset>,
    ) -> Result<(), AttemptError> {
        let names = Vec::from_iter(astray.keys().map(|key| self.cursors[key].copy.name.clone()));
        let [starts, ends] = [EARLIEST, LATEST].map(|it| self.source_offsets(astray.keys(), it));
        let unchanged = self.unchanged_topics(&names.iter().map(|it| &*it.topic).collect())?;
        for (key, diverging) in astray {
            self.pause(*key, Duration::ZERO);
            let (cursor, policy) = (&self.cursors[key], self.traffic.divergence);
            let name = &cursor.copy.name;
            let is_same = unchanged.contains(&key.0);
            let (true, Some(Ok(start)), Some(Ok(end))) =
                (is_same, starts.get(name), ends.get(name))
            else {
                self.traffic.needs_routes.store(true, Relaxed);
                self.pause(*key, REPORT_INTERVAL);
                continue;
            };
            let step = match diverging.end_offset {
                offset @ 0.. => cursor.diverge(diverging.epoch, offset, policy),
                _ => cursor.leave_range(*start..*end, policy),
            };
            // The source may have caught up in between.
            if step.as_ref().is_ok_and(|append| *append == cursor.report()) {
                self.pause(*key, REPORT_INTERVAL);
            }
            self.take_step(*key, step);
        }
        self.rewind_groups()
    }

    fn rewind_groups(&mut self) -> Result<(), AttemptError> {
        let mut cuts = Offsets::new();
        for (key, append) in self.appends.iter().filter(|it| it.1.cut_offset >= 0) {
            let name = &self.cursors[key].copy.name;
            let epoch_end =
                target::epoch_end(&mut self.target, self.route.target, name, append.cut_epoch)?;
            cuts.insert(
                name.clone(),
                epoch_end.map_or(append.cut_offset, |end| end.min(append.cut_offset)),
            );
        }
        if cuts.is_empty() {
            return Ok(());
        }
        groups::rewind(&mut self.target.duplicate(), &cuts).map_err(AttemptError::Retriable)
    }

    /// Which of `names` are still the topics that are being copied. Ask this after a request that went by name.
    fn unchanged_topics(
        &mut self,
        names: &BTreeSet<&str>,
    ) -> Result<BTreeSet<TopicId>, AttemptError> {
        if names.is_empty() || !self.route.has_topic_ids {
            return Ok(names.iter().filter_map(|name| self.ids.get(*name).copied()).collect());
        }
        let request = MetadataRequest::default().with_allow_auto_topic_creation(false);
        let topics =
            names.iter().map(|it| MetadataRequestTopic::default().with_name(Some(topic_name(it))));
        // Another broker may not know of the new topic yet.
        let leader = self.route.source.map_or(RequestTarget::Any, RequestTarget::Node);
        let response = self.source.send(leader, &request.with_topics(Some(topics.collect())))?;
        Ok(response.topics.iter().map(|it| TopicId(it.topic_id)).collect())
    }
}
