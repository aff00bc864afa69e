//! A client's request from its arrival until its entry in the journal.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::TestHooks;
use super::journal::FinishedCall;
use super::rules::Rule;
use super::selection::RequestSummary;
use crate::Broker;
use crate::items::{Extent, Item, request_items, response_items};
use ottla_base::common::TopicId;
use ottla_metadata::Image;
use ottla_net::{IncomingRequest, Reply};
use ottla_protocol::api::ApiKey;
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::{FetchRequest, OffsetCommitRequest, TxnOffsetCommitRequest};
use ottla_protocol::wire::WireRequest;

/// Writes its entry when it is dropped, so that an abandoned request has one too. It keeps no part
/// of the request's frame.
pub struct ObservedCall {
    hooks: Arc<TestHooks>,
    pub header: RequestHeader,
    /// Resolves topic ids as they were on arrival, since the request may delete its topic.
    pub image: Arc<Image>,
    pub request: RequestSummary,
    pub rule: Option<Arc<Rule>>,
    /// The session that an incremental Fetch continues.
    pub fetch_session_id: Option<i32>,
    time_ms: i64,
    /// How many resets came before it.
    reset_count: u64,
}

impl ObservedCall {
    pub fn new(hooks: &Arc<TestHooks>, broker: &Broker, incoming: &IncomingRequest) -> Self {
        let image = broker.image();
        let request = RequestSummary {
            node: broker.id.0,
            client_id: incoming.header.client_id.as_deref().unwrap_or_default().to_owned(),
            client_port: incoming.peer.port(),
            items: request_items(&incoming.header, &incoming.body, &image, Extent::All),
            committing_member: committing_member(incoming),
        };
        hooks.positions.note_arrival(incoming.header.key, &request);
        let header = RequestHeader { client_id: None, ..incoming.header };
        let (hooks, time_ms) = (hooks.clone(), broker.env.clock.wall_ms());
        let reset_count = hooks.rules.reset_count();
        let mut call = Self {
            hooks,
            header,
            image,
            request,
            rule: None,
            fetch_session_id: None,
            time_ms,
            reset_count,
        };
        if call.header.key == ApiKey::Produce {
            call.hooks.held_batches.mark_held(&mut call.request.items);
        }
        if call.header.key == ApiKey::ShareFetch {
            call.add_share_partitions(broker, incoming);
        }
        if call.header.key == ApiKey::Fetch
            && let Ok(fetch) = FetchRequest::decode(&mut incoming.body.clone(), call.header.version)
            && fetch.session_epoch > 0
        {
            call.add_session_partitions(broker, &fetch);
        }
        call
    }

    /// Whether the request belongs to an earlier test, so that this one must find no trace of it. A
    /// reset waits for no delay or acknowledgement. Other requests that outlast it serve the new test.
    pub fn is_from_before_reset(&self) -> bool {
        (self.rule.is_some() || self.header.key == ApiKey::Produce)
            && self.reset_count != self.hooks.rules.reset_count()
    }

    /// Streams names its producers and consumers after their threads.
    pub fn is_from_streams(&self) -> bool {
        self.request.client_id.contains("-StreamThread-")
    }

    /// An incremental Fetch is also for the partitions that only its session names.
    fn add_session_partitions(&mut self, broker: &Broker, fetch: &FetchRequest) {
        self.fetch_session_id = Some(fetch.session_id);
        let items = &self.request.items;
        let mut excluded: HashSet<(&str, i32)> =
            items.iter().filter_map(|item| item.topic.as_deref().zip(item.partition)).collect();
        for topic in &fetch.forgotten_topics_data {
            let known = self.image.topics().by_id(TopicId(topic.topic_id));
            let name = known.map_or(&*topic.topic, |known| &known.name);
            excluded.extend(topic.partitions.iter().map(|index| (name, *index)));
        }
        let cached = broker.replicas.fetch_sessions.partitions_of(fetch.session_id);
        let implied = cached.into_iter().filter_map(|cached| {
            let name = cached.topic.name();
            (!excluded.contains(&(name, cached.partition))).then(|| Item {
                topic: (!name.is_empty()).then(|| name.into()),
                partition: Some(cached.partition),
                offset: Some(cached.fetch_offset),
                ..Item::default()
            })
        });
        let implied: Vec<Item> = implied.collect();
        if !implied.is_empty() {
            self.request.items.retain(|item| item.partition.is_some());
            self.request.items.extend(implied);
        }
    }

    /// The items of `reply`, which are none unless it is a response.
    pub fn items_in(&self, reply: &Reply) -> Vec<Item> {
        let Reply::Frame { head, rest, .. } = reply else { return Vec::new() };
        response_items(&self.header, head, rest, &self.image, Extent::All)
    }

    /// Adds the results in `reply` to the request's items, and writes the entry.
    pub fn finish(mut self, reply: &Reply) {
        let results = self.items_in(reply);
        let mut by_place = HashMap::new();
        for result in &results {
            let first: &mut &Item = by_place.entry(Place::of(result)).or_insert(result);
            if first.error_code == 0 && result.error_code != 0 {
                *first = result;
            }
        }
        let find = |item: &Item| {
            // A response need not repeat the group, and may fail a group or everything at once.
            let place = Place::of(item);
            let owner = Place { owner: place.owner, ..Place::default() };
            let places = [place, Place { owner: None, ..place }, owner, Place::default()];
            let result = places.iter().find_map(|place| by_place.get(place))?;
            Some((result.error_code, result.offset, result.records_bytes))
        };
        let outcomes: Vec<_> = self.request.items.iter().map(find).collect();
        for (item, outcome) in self.request.items.iter_mut().zip(outcomes) {
            let Some((error_code, offset, records_bytes)) = outcome else { continue };
            item.error_code = error_code;
            item.offset = offset.or(item.offset);
            item.records_bytes = records_bytes.or(item.records_bytes);
        }
    }
}

fn committing_member(incoming: &IncomingRequest) -> Option<String> {
    let (body, version) = (|| incoming.body.clone(), incoming.header.version);
    let id = match incoming.header.key {
        ApiKey::OffsetCommit => OffsetCommitRequest::decode(&mut body(), version).ok()?.member_id,
        ApiKey::TxnOffsetCommit => {
            TxnOffsetCommitRequest::decode(&mut body(), version).ok()?.member_id
        }
        _ => return None,
    };
    (!id.is_empty()).then(|| id.to_string())
}

/// What an item of a response has in common with the item of the request that it answers.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Place<'a> {
    /// The group or the transactional id.
    owner: Option<&'a str>,
    topic: Option<&'a str>,
    partition: Option<i32>,
}

impl<'a> Place<'a> {
    fn of(item: &'a Item) -> Self {
        let owner = item.group.as_deref().or(item.transactional_id.as_deref());
        Self { owner, topic: item.topic.as_deref(), partition: item.partition }
    }
}

impl Drop for ObservedCall {
    fn drop(&mut self) {
        let RequestHeader { key, version, .. } = self.header;
        let mut request = std::mem::take(&mut self.request);
        self.hooks.positions.note(key, &request, self.time_ms);
        // Idle consumers would soon fill the ring.
        if matches!(
            key,
            ApiKey::Fetch
                | ApiKey::ShareFetch
                | ApiKey::Heartbeat
                | ApiKey::ConsumerGroupHeartbeat
                | ApiKey::ShareGroupHeartbeat
                | ApiKey::StreamsGroupHeartbeat
        ) {
            request.items.retain(|item| {
                item.error_code != 0
                    || item.has_acknowledgements
                    || item.records_bytes.is_some_and(|size_bytes| size_bytes > 0)
                    || self.rule.as_ref().is_some_and(|rule| rule.selection.covers(item))
            });
        }
        if !request.items.is_empty() && !self.is_from_before_reset() {
            let (time_ms, fault) = (self.time_ms, self.rule.as_ref().map(|rule| rule.id));
            self.hooks.journal.append(FinishedCall { time_ms, key, version, fault, request });
        }
    }
}
