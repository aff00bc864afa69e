//! Parses and handles the few requests that the null broker supports.

use crate::log::{Log, Slice};
use crate::replication::{self, FOLLOWER_FETCH, Journal, LEADER_RECORDS};
use crate::wire::{Outbound, Reader, for_each_partition};

const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const FIND_COORDINATOR: i16 = 10;
const API_VERSIONS: i16 = 18;
const INIT_PRODUCER_ID: i16 = 22;
const UNSUPPORTED_VERSION: i16 = 35;
/// API key, minimum and maximum version. These are the oldest, simplest versions that librdkafka
/// and the Java producer accept. librdkafka uses lz4 only if the broker advertises FindCoordinator.
const API_VERSION_RANGES: [(i16, i16, i16); 7] = [
    (PRODUCE, 3, 7),
    (FETCH, 4, 4),
    (LIST_OFFSETS, 1, 1),
    (METADATA, 4, 4),
    (FIND_COORDINATOR, 0, 0),
    (API_VERSIONS, 0, 0),
    (INIT_PRODUCER_ID, 0, 0),
];

pub struct Broker {
    /// This node's index in `ports`. The nodes lead the partitions in turn.
    pub node: usize,
    pub ports: Vec<u16>,
    pub tls_ports: Vec<u16>,
    pub logs: Vec<Log>,
    pub journal: Journal,
}

/// What the broker knows of the other end of a connection.
#[derive(Default)]
pub struct Peer {
    pub has_tls: bool,
    pub out: Outbound,
    pub fetch: Option<OpenFetch>,
}

pub enum OpenFetch {
    Consumer { correlation_id: i32, body: Vec<u8> },
    Follower { index: usize },
}

impl Broker {
    /// Returns `None` to close.
    pub fn handle_frame(&mut self, frame: &[u8], peer: &mut Peer) -> Option<()> {
        let mut body = Reader(frame);
        match body.i16()? {
            FOLLOWER_FETCH => {
                let index = self.journal.acknowledge(body.usize()?)?;
                peer.fetch = Some(OpenFetch::Follower { index });
            }
            LEADER_RECORDS => {
                replication::copy_records(&mut body, &mut self.logs)?;
                replication::write_fetch(self.node, &mut peer.out);
            }
            key => self.handle_request(key, &mut body, peer)?,
        }
        Some(())
    }

    fn handle_request(&mut self, key: i16, body: &mut Reader<'_>, peer: &mut Peer) -> Option<()> {
        let version = body.i16()?;
        let correlation_id = body.i32()?;
        body.string()?; // client id
        let is_supported = API_VERSION_RANGES
            .iter()
            .any(|(k, min, max)| *k == key && (*min..=*max).contains(&version));
        if key == FETCH && is_supported {
            peer.fetch = Some(OpenFetch::Consumer { correlation_id, body: body.0.to_vec() });
            return Some(());
        }
        let out = &mut peer.out;
        out.begin_frame();
        out.i32(correlation_id);
        match key {
            API_VERSIONS => api_versions(is_supported, out),
            _ if !is_supported => return None,
            PRODUCE => self.produce(version, body, out)?,
            LIST_OFFSETS => self.list_offsets(body, out)?,
            METADATA => self.metadata(peer.has_tls, body, out)?,
            // Sequences are not checked, so every producer gets the id 0 and the epoch 0.
            INIT_PRODUCER_ID => out.bytes(&[0; 4 + 2 + 8 + 2]),
            _ => return None,
        }
        out.end_frame();
        Some(())
    }

    /// Answers the peer's fetch if there are records for it, and returns whether it did.
    pub fn complete_fetch(&mut self, peer: &mut Peer, has_timed_out: bool) -> bool {
        let out = &mut peer.out;
        let answer = |fetch: &mut OpenFetch| match fetch {
            OpenFetch::Follower { index } => {
                self.journal.write_records(*index, &self.logs, out).is_some()
            }
            OpenFetch::Consumer { correlation_id, body } => {
                out.begin_frame();
                out.i32(*correlation_id);
                let is_due = self.fetch(&mut Reader(body), out) != Some(0) || has_timed_out;
                if is_due {
                    out.end_frame()
                } else {
                    out.cancel_frame()
                }
                is_due
            }
        };
        peer.fetch.take_if(answer).is_some()
    }

    /// Treats every request as one with acks=all.
    fn produce(&mut self, version: i16, body: &mut Reader<'_>, out: &mut Outbound) -> Option<()> {
        body.string()?; // transactional id
        body.take(2 + 4)?; // acks, timeout
        for_each_partition(body, out, |partition, body, out| {
            let (log, batch) = (self.logs.get_mut(partition)?, body.bytes()?);
            let position = log.size;
            out.i16(0);
            out.i64(log.append(batch)?);
            out.i64(-1); // log append time
            if version >= 5 {
                out.i64(0); // log start offset
            }
            self.journal.push(Slice { partition, position, size: batch.len() });
            Some(())
        })?;
        out.i32(0); // throttle
        out.hold_frame(self.journal.append_count());
        Some(())
    }

    /// Returns the number of record bytes in the response.
    fn fetch(&self, body: &mut Reader<'_>, out: &mut Outbound) -> Option<usize> {
        body.take(4 + 4 + 4)?; // replica id, max wait, min bytes
        let budget = body.usize()?;
        body.take(1)?; // isolation level
        let mut record_bytes = 0;
        out.i32(0); // throttle
        for_each_partition(body, out, |partition, body, out| {
            let offset = body.i64()?;
            let bytes_max = body.usize()?.min(budget.saturating_sub(record_bytes));
            let log = self.logs.get(partition)?;
            let (position, size) = log.find(offset, bytes_max, record_bytes == 0);
            out.i16(0);
            out.i64(log.end_offset()); // high watermark
            out.i64(log.end_offset()); // last stable offset
            out.i32(-1); // no aborted transactions
            record_bytes += size;
            out.records(&self.logs, Slice { partition, position, size })
        })?;
        Some(record_bytes)
    }

    fn list_offsets(&self, body: &mut Reader<'_>, out: &mut Outbound) -> Option<()> {
        const EARLIEST: i64 = -2;
        body.i32()?; // replica id
        for_each_partition(body, out, |partition, body, out| {
            let end = self.logs.get(partition)?.end_offset();
            out.i16(0);
            out.i64(-1); // timestamp
            out.i64(if body.i64()? == EARLIEST { 0 } else { end });
            Some(())
        })
    }

    fn metadata(&self, has_tls: bool, body: &mut Reader<'_>, out: &mut Outbound) -> Option<()> {
        let ports = if has_tls { &self.tls_ports } else { &self.ports };
        let nodes = ports.len() as i32;
        out.i32(0); // throttle
        out.i32(nodes);
        for (id, port) in (1..).zip(ports) {
            out.i32(id);
            out.string(b"127.0.0.1");
            out.i32((*port).into());
            out.i16(-1); // rack
        }
        out.string(b"null");
        out.i32(1); // controller
        let topics = body.i32()?.max(0);
        out.i32(topics);
        for _ in 0..topics {
            out.i16(0);
            out.string(body.string()?);
            out.bytes(&[0]); // not internal
            out.i32(self.logs.len() as i32);
            for index in 0..self.logs.len() as i32 {
                out.i16(0);
                out.i32(index);
                out.i32(index % nodes + 1); // leader
                for _list in ["replicas", "in sync"] {
                    out.i32(nodes);
                    (1..=nodes).for_each(|id| out.i32(id));
                }
            }
        }
        Some(())
    }
}

/// A client that began with a later version asks again.
fn api_versions(is_supported: bool, out: &mut Outbound) {
    out.i16(if is_supported { 0 } else { UNSUPPORTED_VERSION });
    out.i32(API_VERSION_RANGES.len() as i32);
    for (key, min, max) in API_VERSION_RANGES {
        [key, min, max].iter().for_each(|field| out.i16(*field));
    }
}
