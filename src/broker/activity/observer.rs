//! Follows the requests and replies of one connection, and enters what is worth keeping.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::rings::Membership;
use super::{
    Activity, Address, Cause, ClientKey, Failure, FailureKind, REQUEST_ITEMS_MAX, RequestEntry,
    RequestId, Subject, shorten, watch_slot,
};
use crate::items::{Extent, Item, request_items, response_items};
use crate::test_hooks::is_from_node;
use crate::{Broker, Role};
use ottla_base::common::{CompactSort, lock};
use ottla_base::env::Instant;
use ottla_net::{ConnectionFailure, ConnectionObserver, ListenerInfo, Reply, ValidatedRequest};
use ottla_protocol::api::ApiKey;
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_protocol::wire::{ResponseChunk, WireRequest};
use ottla_security::Session;

/// So much of a request is read for its names, unless it is a Produce, whose records are skipped.
const BODY_BYTES_MAX: usize = 16 << 10;

pub(crate) struct ClientObserver {
    broker: Arc<Broker>,
    activity: Arc<Activity>,
    listener: Arc<ListenerInfo>,
    peer: SocketAddr,
    local_ip: Option<IpAddr>,
    member: Membership,
    is_node: bool,
    watch_slot: usize,
    /// Has the [`key_bit`] of each API whose further requests tell nothing new.
    known_keys: u128,
    /// Has the bit of each API that has succeeded, and not failed since.
    working_keys: u128,
    /// The header of the last request. Only Produces overlap, so it also fits every reply.
    header: RequestHeader,
    /// The body of the running request, in case its reply is an error that does not name the group.
    body: Option<Bytes>,
    /// How many requests await their reply. The last of them are in `watched`.
    open_requests: usize,
    watched: VecDeque<(Instant, RequestEntry)>,
}

impl ConnectionObserver for ClientObserver {
    fn note_request(&mut self, request: &ValidatedRequest, session: &Session) {
        if self.is_node {
            return;
        }
        let RequestHeader { key, version, correlation_id, .. } = request.header;
        (self.header.key, self.header.version, self.header.correlation_id) =
            (key, version, correlation_id);
        self.open_requests += 1;
        if !matches!(key, ApiKey::Produce | ApiKey::Fetch) && request.body.len() <= BODY_BYTES_MAX {
            self.body = Some(request.body.clone());
        }
        if self.known_keys & key_bit(key) == 0
            || !self.watched.is_empty()
            || self.activity.is_watched(self.watch_slot)
        {
            self.enter_request(request, session);
        }
    }

    fn note_reply(&mut self, reply: &Reply) {
        // The replies of a re-authentication, and those to nodes, have no request here.
        let Some(open_requests) = self.open_requests.checked_sub(1) else { return };
        self.open_requests = open_requests;
        let is_plain = matches!(
            reply,
            Reply::Frame { has_error: false, throttle: Duration::ZERO, .. } | Reply::NoResponse
        );
        if !is_plain
            || !self.watched.is_empty()
            || self.working_keys & key_bit(self.header.key) == 0
        {
            self.enter_reply(reply);
        }
        self.body = None;
    }

    fn note_failure(&mut self, failure: ConnectionFailure, reason: &str) {
        // A probe of the port is no client.
        let is_probe = failure == ConnectionFailure::Idleness && !self.member.has_entered();
        if self.is_node || is_probe {
            return;
        }
        // A Produce with acks=0 has its causes, but no response.
        let causes = self.take_explanation(self.header.correlation_id);
        match causes.is_empty() {
            true => self.enter_failures(None, &[Failure::of_connection(failure, reason)]),
            false => self.enter_failures(Some(self.header.key), &causes),
        }
    }
}

impl ClientObserver {
    pub fn new(
        broker: &Arc<Broker>,
        activity: Arc<Activity>,
        listener: &Arc<ListenerInfo>,
        peer: SocketAddr,
        local_ip: Option<IpAddr>,
    ) -> Self {
        let (id, principal, software) = Default::default();
        let host = peer.ip().to_canonical();
        let key = ClientKey { id, host, listener: listener.name.to_string(), principal, software };
        Self {
            broker: broker.clone(),
            activity,
            listener: listener.clone(),
            peer,
            local_ip,
            member: Membership::new(key),
            is_node: false,
            watch_slot: 0,
            known_keys: 0,
            working_keys: 0,
            header: RequestHeader {
                key: ApiKey::ApiVersions,
                version: 0,
                correlation_id: 0,
                client_id: None,
            },
            body: None,
            open_requests: 0,
            watched: VecDeque::new(),
        }
    }

    /// Returns whether this is a client that has now said who it is.
    fn identify(&mut self, request: &ValidatedRequest, session: &Session) -> bool {
        let (header, key) = (&request.header, Arc::make_mut(&mut self.member.key));
        key.id = shorten(header.client_id.as_deref().unwrap_or_default());
        (self.is_node, self.watch_slot) = (is_from_node(header), watch_slot(&key.id));
        if self.is_node || !request.is_version_supported {
            return false;
        }
        if header.key == ApiKey::ApiVersions
            && let Ok(versions) =
                ApiVersionsRequest::decode(&mut request.body.clone(), header.version)
        {
            let parts = [
                shorten(&versions.client_software_name),
                shorten(&versions.client_software_version),
            ];
            key.software = shorten(parts.join(" ").trim());
        }
        if !session.precedes_login() {
            key.principal = shorten(&session.principal().to_string());
        }
        !session.precedes_login()
    }

    #[cold]
    fn enter_request(&mut self, request: &ValidatedRequest, session: &Session) {
        if !self.member.has_entered() && !self.identify(request, session) {
            (self.open_requests, self.body) = (0, None);
            return;
        }
        let RequestHeader { key, version, .. } = self.header;
        let items = self.items_of_request(&request.body);
        let (subjects, now_ms) = (subjects_of(&items), self.activity.now_ms());
        let addresses = (key == ApiKey::Metadata).then(|| self.addresses());
        let image = self.broker.image();
        let mut rings = lock(&self.activity.rings);
        rings.add_use(&mut self.member, key as i16, &subjects, now_ms).local_ip = self.local_ip;
        for subject in &subjects {
            if let Subject::Topic(name) = subject
                && image.topic(name).is_some()
            {
                rings.add_found_topic(&mut self.member, name, now_ms);
            }
        }
        if let Some(addresses) = addresses {
            rings.set_addresses(&mut self.member, addresses, now_ms);
        }
        match key {
            ApiKey::Metadata | ApiKey::FindCoordinator => {
                rings.add_lookup(&mut self.member, now_ms)
            }
            _ => self.known_keys |= key_bit(key),
        }
        drop(rings);
        if self.activity.is_watched(self.watch_slot) {
            let (api_key, records_bytes) = (key as i16, records_bytes(&items));
            let entry = RequestEntry {
                api_key,
                version,
                subjects,
                records_bytes,
                count: 1,
                ..RequestEntry::default()
            };
            self.watched.push_back((self.activity.clock.now(), entry));
        } else {
            self.watched = VecDeque::new();
        }
    }

    fn items_of_request(&self, body: &[u8]) -> Vec<Item> {
        let body = match self.header.key {
            // It names nothing, and in an unknown version its body is unchecked.
            ApiKey::ApiVersions => return Vec::new(),
            ApiKey::Produce => body,
            _ => &body[..body.len().min(BODY_BYTES_MAX)],
        };
        request_items(&self.header, body, &self.broker.image(), Extent::Sample)
    }

    fn addresses(&self) -> Vec<Address> {
        let image = self.broker.image();
        let addresses = image.alive_brokers().filter_map(|node| {
            let endpoint = self.broker.endpoint_for(&self.listener, node.id, &node.endpoints)?;
            Some(Address { node_id: node.id.0, host: shorten(&endpoint.host), port: endpoint.port })
        });
        addresses.collect()
    }

    #[cold]
    fn enter_reply(&mut self, reply: &Reply) {
        let mut failures = match reply {
            Reply::Frame { has_error: true, head, rest, .. } => self.failures_in(head, rest),
            Reply::Close(_) => return self.watched.clear(),
            _ => Vec::new(),
        };
        if failures.is_empty() {
            self.enter_success(reply);
        } else {
            self.working_keys &= !key_bit(self.header.key);
        }
        if let Reply::Frame { throttle, .. } | Reply::Throttle(throttle) = reply
            && !throttle.is_zero()
        {
            let cause = Cause::Delay { delay_ms: throttle.as_millis() as u64 };
            failures.push(Failure::new(FailureKind::Throttle, cause));
        }
        self.enter_failures(Some(self.header.key), &failures);
        if self.watched.len() <= self.open_requests {
            return;
        }
        let Some((start, mut entry)) = self.watched.pop_front() else { return };
        // A fetch in a session need not name its topics.
        if let (ApiKey::Fetch | ApiKey::ShareFetch, Reply::Frame { head, rest, .. }) =
            (self.header.key, reply)
        {
            let mut items =
                response_items(&self.header, head, rest, &self.broker.image(), Extent::Sample);
            items.retain(|item| item.records_bytes > Some(0));
            if !items.is_empty() {
                (entry.subjects, entry.records_bytes) =
                    (subjects_of(&items), records_bytes(&items));
            }
        }
        entry.error_code = failures.iter().find_map(Failure::code).map_or(0, |code| code as i16);
        entry.total_us = (self.activity.clock.now() - start).as_micros() as u64;
        (entry.longest_us, entry.last_ms) = (entry.total_us, self.activity.now_ms());
        entry.subjects.compact_sort_by(Ord::cmp);
        lock(&self.activity.rings).add_request(&mut self.member, entry);
    }

    fn enter_success(&mut self, reply: &Reply) {
        let key = self.header.key;
        if self.working_keys & key_bit(key) != 0 {
            return;
        }
        let items = match reply {
            Reply::Frame { head, rest, .. } if key == ApiKey::Produce => {
                Some(response_items(&self.header, head, rest, &self.broker.image(), Extent::Sample))
            }
            _ => self.body.as_ref().map(|body| self.items_of_request(body)),
        };
        let subjects = items.as_deref().map(subjects_of).filter(|it| it.len() < REQUEST_ITEMS_MAX);
        let now_ms = self.activity.now_ms();
        if !lock(&self.activity.rings).add_success(
            &self.member,
            key as i16,
            subjects.as_deref(),
            now_ms,
        ) {
            // Lookups ask for other names each time, so each of them counts.
            self.working_keys |= self.known_keys & key_bit(key);
        }
    }

    fn failures_in(&self, head: &[u8], rest: &[ResponseChunk]) -> Vec<Failure> {
        let correlation_id =
            head.get(4..8).and_then(|it| it.try_into().ok()).map_or(0, i32::from_be_bytes);
        let mut failures = self.take_explanation(correlation_id);
        let explained = Vec::from_iter(failures.iter().map(|it| it.kind));
        let mut owners =
            subjects_of(&self.items_of_request(self.body.as_deref().unwrap_or_default()));
        owners.retain(|it| !matches!(it, Subject::Topic(_)));
        let owner = owners.first().filter(|_| owners.len() == 1);
        let items = response_items(&self.header, head, rest, &self.broker.image(), Extent::Errors);
        let others = items.iter().filter(|it| {
            it.error_code != 0 && !explained.contains(&FailureKind::Code(it.error_code))
        });
        failures.extend(others.map(|item| Failure::of_item(self.header.key, item, owner)));
        failures
    }

    fn take_explanation(&self, correlation_id: i32) -> Vec<Failure> {
        self.activity.take_explanation(RequestId { peer: self.peer, correlation_id })
    }

    /// A request counts once, however many partitions of a topic have failed.
    fn enter_failures(&mut self, key: Option<ApiKey>, failures: &[Failure]) {
        for failure in first_distinct(failures.iter().cloned(), Failure::is_like) {
            let (api_key, now_ms) = (key.map(|key| key as i16), self.activity.now_ms());
            lock(&self.activity.rings).add_error(&mut self.member, api_key, failure, now_ms);
        }
    }
}

impl Drop for ClientObserver {
    fn drop(&mut self) {
        if self.member.has_entered() {
            lock(&self.activity.rings).leave(&self.member, self.activity.now_ms());
        }
    }
}

/// Ottla's own APIs share the last bit.
fn key_bit(key: ApiKey) -> u128 {
    1 << (key as u32).min(u128::BITS - 1)
}

fn subjects_of(items: &[Item]) -> Vec<Subject> {
    first_distinct(items.iter().flat_map(Subject::all_of), Subject::eq)
}

fn first_distinct<T>(all: impl Iterator<Item = T>, is_like: fn(&T, &T) -> bool) -> Vec<T> {
    let mut distinct = Vec::new();
    for next in all {
        if distinct.len() == REQUEST_ITEMS_MAX {
            break;
        }
        if !distinct.iter().any(|known| is_like(known, &next)) {
            distinct.push(next);
        }
    }
    distinct
}

fn records_bytes(items: &[Item]) -> u64 {
    items.iter().filter_map(|item| item.records_bytes).sum::<usize>() as u64
}
