//! The bounded lists of clients, errors and requests. What matters least makes room first.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::{
    ActivityReport, Address, ClientKey, ClientReport, ErrorClass, ErrorEntry, Failure, RECENT_MS,
    RequestEntry, Streak, Subject,
};
use ottla_base::common::java_hash;

pub const CLIENTS_MAX: usize = 500;
pub const ERRORS_MAX: usize = 256;
pub const CLIENT_ERRORS_MAX: usize = 32;
pub const REQUESTS_MAX: usize = 256;
/// What the subjects of one client may take.
const SUBJECTS_BYTES_MAX: usize = 640;
const LOOKUPS_MAX: usize = 8;
const FOUND_TOPICS_MAX: usize = 16;
/// A request joins a like one among this many last ones, or an idle consumer would fill the ring.
const RUN_ENTRIES: usize = 8;
/// A client with an error is kept as if it had been here this much later.
const ERROR_BONUS_MS: i64 = 3_600_000;
/// Reading successes takes time, so they are awaited only so long after an error that clients retry.
const RETRY_MS: i64 = 3000;

#[derive(Default)]
pub struct Rings {
    clients: BTreeMap<Arc<ClientKey>, Box<ClientEntry>>,
    last_number: u64,
    /// Both have the number of the client, and end with the newest.
    errors: VecDeque<(u64, ErrorEntry)>,
    requests: VecDeque<(u64, RequestEntry)>,
    /// Most clients are told the same, and share it.
    last_addresses: Arc<[Address]>,
}

#[derive(Default)]
struct ClientEntry {
    number: u64,
    has_error: bool,
    /// The hashes of the last topics that existed when it named them.
    found_topics: Vec<u32>,
    addresses: Arc<[Address]>,
    report: ClientReport,
}

/// A connection's part in the entry of its client.
pub struct Membership {
    pub key: Arc<ClientKey>,
    /// The number of the entry that counts this connection, or 0.
    number: u64,
    /// Its own number among the connections of that entry.
    connection: u64,
    entry_ms: i64,
    has_lookup: bool,
}

impl Membership {
    pub fn new(key: ClientKey) -> Self {
        Self { key: Arc::new(key), number: 0, connection: 0, entry_ms: 0, has_lookup: false }
    }

    pub fn has_entered(&self) -> bool {
        self.number != 0
    }
}

impl Rings {
    /// Enters the connection if it is new, or if its client has had to make room.
    fn entry(&mut self, member: &mut Membership, now_ms: i64) -> &mut ClientEntry {
        match self.clients.get_key_value(&member.key) {
            Some((shared, _)) => member.key = shared.clone(),
            None if self.clients.len() >= CLIENTS_MAX => self.evict_client(now_ms),
            None => {}
        }
        let entry = self.clients.entry(member.key.clone()).or_insert_with(|| {
            self.last_number += 1;
            Box::new(ClientEntry { number: self.last_number, ..ClientEntry::default() })
        });
        if member.number != entry.number {
            (member.number, member.entry_ms, member.has_lookup) = (entry.number, now_ms, false);
            entry.report.open_connections += 1;
            entry.report.total_connections += 1;
            member.connection = entry.report.total_connections;
        }
        entry.report.last_ms = now_ms;
        entry
    }

    fn evict_client(&mut self, now_ms: i64) {
        let worth = |it: &ClientEntry| {
            let ClientReport { open_connections, last_ms, .. } = it.report;
            (
                open_connections > 0 || it.has_error && now_ms - last_ms < ERROR_BONUS_MS,
                last_ms + i64::from(it.has_error) * ERROR_BONUS_MS,
            )
        };
        let key = self.clients.iter().min_by_key(|it| worth(it.1)).map(|it| it.0.clone());
        if let Some(entry) = key.and_then(|key| self.clients.remove(&key)) {
            self.errors.retain(|it| it.0 != entry.number);
        }
    }

    pub fn add_use(
        &mut self,
        member: &mut Membership,
        api_key: i16,
        subjects: &[Subject],
        now_ms: i64,
    ) -> &mut ClientReport {
        let report = &mut self.entry(member, now_ms).report;
        if !report.api_keys.contains(&api_key) {
            report.api_keys.push(api_key);
        }
        let known = &mut report.subjects;
        let size_bytes = |it: &Subject| size_of::<Subject>() + it.resource().name().len();
        for subject in subjects {
            known.retain(|it| it != subject);
            known.push(subject.clone());
            while known.iter().map(size_bytes).sum::<usize>() > SUBJECTS_BYTES_MAX {
                // A consumer of many topics must not lose its group.
                let topic =
                    known[..known.len() - 1].iter().position(|it| matches!(it, Subject::Topic(_)));
                known.remove(topic.unwrap_or(0));
            }
        }
        report
    }

    pub fn add_found_topic(&mut self, member: &mut Membership, name: &str, now_ms: i64) {
        let hashes = &mut self.entry(member, now_ms).found_topics;
        let hash = java_hash(name) as u32;
        hashes.retain(|it| *it != hash);
        hashes.truncate(FOUND_TOPICS_MAX - 1);
        hashes.insert(0, hash);
    }

    pub fn add_lookup(&mut self, member: &mut Membership, now_ms: i64) {
        let report = &mut self.entry(member, now_ms).report;
        if !member.has_lookup {
            member.has_lookup = true;
            report.open_lookups += 1;
            if report.lookups_ms.len() >= LOOKUPS_MAX {
                report.lookups_ms.remove(0);
            }
            report.lookups_ms.push(now_ms);
        }
    }

    pub fn set_addresses(&mut self, member: &mut Membership, addresses: Vec<Address>, now_ms: i64) {
        if *self.last_addresses != *addresses {
            self.last_addresses = addresses.into();
        }
        self.entry(member, now_ms).addresses = self.last_addresses.clone();
    }

    pub fn leave(&mut self, member: &Membership, now_ms: i64) {
        let entry = self.clients.get_mut(&member.key).filter(|it| it.number == member.number);
        let Some(report) = entry.map(|it| &mut it.report) else { return };
        report.open_connections -= 1;
        report.last_ms = now_ms;
        if member.has_lookup {
            report.open_lookups -= 1;
            report.stays_ms = [report.stays_ms[1], now_ms - member.entry_ms];
        }
        for (_, error) in self.errors.iter_mut().filter(|it| it.0 == member.number) {
            error.connection.take_if(|it| *it == member.connection);
        }
    }

    pub fn add_error(
        &mut self,
        member: &mut Membership,
        api_key: Option<i16>,
        failure: Failure,
        now_ms: i64,
    ) {
        let client = self.entry(member, now_ms);
        let has_found_topic = matches!(
            &failure.subject,
            Some(Subject::Topic(name)) if client.found_topics.contains(&(java_hash(name) as u32))
        );
        let mut error = ErrorEntry {
            api_key,
            failure,
            count: 1,
            first_ms: now_ms,
            last_ms: now_ms,
            streak: Streak::new(now_ms),
            is_overcome: false,
            connection: Some(member.connection),
            has_found_topic,
        };
        client.has_error |= !error.is_routine();
        // Only their reasons tell the failures of connections apart.
        let is_like = |it: &ErrorEntry| {
            it.api_key == api_key
                && it.failure.is_like(&error.failure)
                && (api_key.is_some() || it.failure.reason().eq(error.failure.reason()))
        };
        let position = self.errors.iter().rposition(|it| it.0 == member.number && is_like(&it.1));
        match position.and_then(|at| self.errors.remove(at)) {
            Some((_, earlier)) => {
                error.count += earlier.count;
                error.first_ms = earlier.first_ms;
                error.has_found_topic |= earlier.has_found_topic;
                // Any other error does harm each time, also between successes.
                if !(earlier.is_overcome && earlier.is_routine()) {
                    error.streak = earlier.streak.with_error(now_ms);
                }
            }
            None => self.make_room_for_error(member.number, now_ms),
        }
        self.errors.push_back((member.number, error));
    }

    /// Notes the success of a request that names `subjects`. If they are unknown, it counts for all.
    /// Returns whether a recent error of that API still awaits a success for its own subject.
    pub fn add_success(
        &mut self,
        member: &Membership,
        api_key: i16,
        subjects: Option<&[Subject]>,
        now_ms: i64,
    ) -> bool {
        let mut is_awaited = false;
        for (number, error) in &mut self.errors {
            if *number == member.number && error.api_key == Some(api_key) {
                let names = subjects.zip(error.failure.subject.as_ref());
                error.is_overcome |= names.is_none_or(|(all, subject)| all.contains(subject));
                let wait_ms = if error.class() == ErrorClass::Final { RECENT_MS } else { RETRY_MS };
                is_awaited |= !error.is_overcome && now_ms - error.last_ms < wait_ms;
            }
        }
        is_awaited
    }

    fn make_room_for_error(&mut self, number: u64, now_ms: i64) {
        let has_share = self.errors.iter().filter(|it| it.0 == number).count() >= CLIENT_ERRORS_MAX;
        if has_share || self.errors.len() >= ERRORS_MAX {
            let candidates =
                self.errors.iter().enumerate().filter(|(_, it)| !has_share || it.0 == number);
            let matters =
                |it: &ErrorEntry| !it.is_routine() || it.streak.lasting_ms(now_ms).is_some();
            let position = candidates.min_by_key(|(_, it)| matters(&it.1)).map_or(0, |it| it.0);
            self.errors.remove(position);
        }
    }

    pub fn add_request(&mut self, member: &mut Membership, mut request: RequestEntry) {
        self.entry(member, request.last_ms);
        let shape =
            |it: &RequestEntry| (it.api_key, it.version, it.error_code, it.records_bytes > 0);
        let own = self.requests.iter().enumerate().rev().filter(|(_, it)| it.0 == member.number);
        let like = own
            .take(RUN_ENTRIES)
            .find(|(_, (_, it))| shape(it) == shape(&request) && it.subjects == request.subjects);
        if let Some((_, earlier)) = like.map(|it| it.0).and_then(|at| self.requests.remove(at)) {
            request.count += earlier.count;
            request.records_bytes += earlier.records_bytes;
            request.total_us += earlier.total_us;
            request.longest_us = request.longest_us.max(earlier.longest_us);
        } else if self.requests.len() >= REQUESTS_MAX {
            self.requests.pop_front();
        }
        self.requests.push_back((member.number, request));
    }

    pub fn report(&self, watched_id: Option<&str>, now_ms: i64) -> ActivityReport {
        fn entries_of<T: Clone>(ring: &VecDeque<(u64, T)>, number: u64) -> Vec<T> {
            ring.iter().rev().filter(|it| it.0 == number).map(|it| it.1.clone()).collect()
        }
        let clients = self.clients.iter().map(|(key, entry)| {
            let mut report = entry.report.clone();
            report.addresses = entry.addresses.to_vec();
            report.errors = entries_of(&self.errors, entry.number);
            if watched_id == Some(key.id.as_str()) {
                report.requests = entries_of(&self.requests, entry.number);
            }
            (ClientKey::clone(key), report)
        });
        ActivityReport {
            now_ms,
            clients: clients.collect(),
            is_partial: self.last_number > CLIENTS_MAX as u64,
        }
    }
}
