//! Parses and handles the few requests that the null broker supports.

use crate::log::Topics;
use crate::wire::{Frame, Piece, Reader, for_each_partition};

pub const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const FIND_COORDINATOR: i16 = 10;
const API_VERSIONS: i16 = 18;
/// API key, minimum and maximum version. These are the oldest, simplest versions that librdkafka
/// accepts. It uses lz4 only if the broker advertises FindCoordinator.
const API_VERSION_RANGES: [(i16, i16, i16); 6] = [
    (PRODUCE, 3, 7),
    (FETCH, 4, 4),
    (LIST_OFFSETS, 1, 1),
    (METADATA, 4, 4),
    (FIND_COORDINATOR, 0, 0),
    (API_VERSIONS, 0, 3),
];

pub struct Request<'a> {
    pub key: i16,
    version: i16,
    correlation_id: i32,
    body: Reader<'a>,
}

impl<'a> Request<'a> {
    pub fn read(frame: &'a [u8]) -> Option<Self> {
        let mut body = Reader(frame);
        let key = body.i16()?;
        let version = body.i16()?;
        let correlation_id = body.i32()?;
        body.string()?; // client id
        let is_supported = API_VERSION_RANGES
            .iter()
            .any(|(k, min, max)| *k == key && (*min..=*max).contains(&version));
        is_supported.then_some(Self { key, version, correlation_id, body })
    }
}

pub struct Broker {
    port: u16,
    topics: Topics,
    delayed_fetches: Vec<DelayedFetch>,
}

/// A fetch that is waiting for records.
struct DelayedFetch {
    connection: u64,
    correlation_id: i32,
    body: Vec<u8>,
}

impl Broker {
    pub fn new(port: u16, topics: Topics) -> Self {
        Self { port, topics, delayed_fetches: Vec::new() }
    }

    /// Returns the response (empty for a delayed fetch or acks=0), or `None` to close.
    pub fn handle_request(&mut self, connection: u64, request: Request<'_>) -> Option<Vec<Piece>> {
        let mut out = Frame::new(request.correlation_id);
        let mut body = request.body;
        match request.key {
            PRODUCE => {
                if !self.produce(&mut body, &mut out)? {
                    return Some(Vec::new());
                }
            }
            FETCH => {
                let raw_body = body.0;
                if self.topics.fetch(&mut body, &mut out)? == 0 {
                    let correlation_id = request.correlation_id;
                    let body = raw_body.to_vec();
                    self.delayed_fetches.push(DelayedFetch { connection, correlation_id, body });
                    return Some(Vec::new());
                }
            }
            LIST_OFFSETS => self.topics.list_offsets(&mut body, &mut out)?,
            METADATA => self.metadata(&mut body, &mut out)?,
            API_VERSIONS => api_versions(request.version, &mut out),
            _ => return None,
        }
        Some(out.finish())
    }

    /// Completes the delayed fetches that now have records, or all of them if `timed_out`.
    pub fn complete_fetches(&mut self, timed_out: bool) -> Vec<(u64, Vec<Piece>)> {
        let mut ready = Vec::new();
        let topics = &mut self.topics;
        self.delayed_fetches.retain(|fetch| {
            let mut out = Frame::new(fetch.correlation_id);
            let record_bytes = topics.fetch(&mut Reader(&fetch.body), &mut out);
            let is_due = timed_out || record_bytes != Some(0);
            if is_due {
                ready.push((fetch.connection, out.finish()));
            }
            !is_due
        });
        ready
    }

    /// Returns whether a response is expected, which is false for acks=0.
    fn produce(&mut self, body: &mut Reader<'_>, out: &mut Frame) -> Option<bool> {
        body.string()?; // transactional id
        let acks = body.i16()?;
        body.i32()?; // timeout
        for_each_partition(body, out, |name, body, out| {
            let index = body.i32()?;
            let records = body.bytes()?;
            let base_offset = self.topics.log(name, index)?.append(records)?;
            out.i32(index);
            out.i16(0);
            out.i64(base_offset);
            out.i64(-1); // log append time
            out.i64(0); // log start offset
            Some(())
        })?;
        out.i32(0); // throttle
        Some(acks != 0)
    }

    /// Creates every requested topic.
    fn metadata(&mut self, body: &mut Reader<'_>, out: &mut Frame) -> Option<()> {
        out.i32(0); // throttle
        out.i32(1);
        out.i32(1); // node id
        out.string(b"127.0.0.1");
        out.i32(self.port.into());
        out.i16(-1); // rack
        out.string(b"null");
        out.i32(1); // controller
        let topics = body.i32()?.max(0);
        out.i32(topics);
        for _ in 0..topics {
            let name = body.string()?;
            let partitions = self.topics.open(name)?;
            out.i16(0);
            out.string(name);
            out.bytes(&[0]); // not internal
            out.i32(partitions);
            for index in 0..partitions {
                out.i16(0);
                // index, leader, one replica, one in sync
                [index, 1, 1, 1, 1, 1].iter().for_each(|field| out.i32(*field));
            }
        }
        Some(())
    }
}

fn api_versions(version: i16, out: &mut Frame) {
    let flexible = version >= 3;
    out.i16(0);
    match flexible {
        true => out.bytes(&[API_VERSION_RANGES.len() as u8 + 1]),
        false => out.i32(API_VERSION_RANGES.len() as i32),
    }
    for (key, min, max) in API_VERSION_RANGES {
        [key, min, max].iter().for_each(|field| out.i16(*field));
        out.bytes(if flexible { &[0] } else { &[] });
    }
    if version >= 1 {
        out.i32(0); // throttle
    }
    out.bytes(if flexible { &[0] } else { &[] });
}
