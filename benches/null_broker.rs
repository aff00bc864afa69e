//! The null broker does the minimum that a Kafka broker can, as a baseline for Ottla's overhead.
//! Usage: `null_broker PORT DIRECTORY PARTITIONS`.
//!
//! A single epoll loop parses frames, checks batch CRCs, assigns offsets, appends with `pwritev`
//! and serves with `sendfile`. It deliberately has no validation, recovery or error responses: an
//! unsupported or malformed request closes the connection.

use std::collections::{HashMap, VecDeque};
use std::io::IoSlice;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::fd::OwnedFd;
use rustix::fs::{Mode, OFlags, Timespec};
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, Ipv4Addr, SendFlags, SocketFlags, SocketType};

const PRODUCE: i16 = 0;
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

const LISTENER_TOKEN: u64 = u64::MAX;
const INBOUND_BYTES: usize = 256 << 10;
/// Delayed fetches complete after this long without events: the clients' `fetch.wait.max.ms`.
const IDLE_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 500_000_000 };

/// The header size of a v2 batch. Its first `PATCHED_BYTES` hold the offset and leader epoch.
const BATCH_HEADER_BYTES: usize = 61;
const PATCHED_BYTES: usize = 16;
const CRC_COVERAGE_START: usize = 21;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().collect();
    let number = |index: usize| args.get(index).and_then(|arg| arg.parse::<u16>().ok());
    let (Some(port), Some(dir), Some(partitions)) = (number(1), args.get(2), number(3)) else {
        eprintln!("usage: null_broker PORT DIRECTORY PARTITIONS");
        return ExitCode::from(2);
    };
    let topics = Topics { dir: dir.into(), partitions, by_name: HashMap::new() };
    match serve(port, topics) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(port: u16, topics: Topics) -> rustix::io::Result<()> {
    let listener = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
    net::sockopt::set_socket_reuseaddr(&listener, true)?;
    net::bind(&listener, &std::net::SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
    net::listen(&listener, 64)?;
    let poll = epoll::create(CreateFlags::CLOEXEC)?;
    epoll::add(&poll, &listener, EventData::new_u64(LISTENER_TOKEN), EventFlags::IN)?;
    let mut broker = Broker { port, topics, delayed_fetches: Vec::new() };
    let mut connections: HashMap<u64, Connection> = HashMap::new();
    let mut events: Vec<Event> = Vec::with_capacity(64);
    let mut next_id = 0;
    loop {
        events.clear();
        match epoll::wait(&poll, spare_capacity(&mut events), Some(&IDLE_TIMEOUT)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error),
        }
        let mut appended = false;
        for event in &events {
            let id = event.data.u64();
            if id == LISTENER_TOKEN {
                let socket = net::accept_with(&listener, SocketFlags::NONBLOCK)?;
                net::sockopt::set_tcp_nodelay(&socket, true)?;
                epoll::add(&poll, &socket, EventData::new_u64(next_id), EventFlags::IN)?;
                connections.insert(next_id, Connection::new(socket));
                next_id += 1;
            } else if let Some(connection) = connections.get_mut(&id) {
                match connection.handle_event(id, &mut broker, &poll) {
                    Some(has_appended) => appended |= has_appended,
                    None => _ = connections.remove(&id),
                }
            }
        }
        if appended || events.is_empty() {
            for (id, response) in broker.complete_fetches(events.is_empty()) {
                if let Some(connection) = connections.get_mut(&id) {
                    connection.outbound.extend(response);
                    if connection.flush(&poll, id).is_none() {
                        connections.remove(&id);
                    }
                }
            }
        }
    }
}

// --- connections ----------------------------------------------------------------------------------

struct Connection {
    socket: OwnedFd,
    inbound: Vec<u8>,
    outbound: VecDeque<Piece>,
    /// The socket buffer is full. Reading pauses until `outbound` has drained.
    blocked: bool,
}

/// A part of a response.
enum Piece {
    Bytes { bytes: Vec<u8>, sent: usize },
    File { file: Rc<OwnedFd>, position: u64, remaining_bytes: usize },
}

impl Connection {
    fn new(socket: OwnedFd) -> Self {
        let inbound = Vec::with_capacity(INBOUND_BYTES);
        let outbound = VecDeque::new();
        Self { socket, inbound, outbound, blocked: false }
    }

    /// Reads, handles and responds. Returns whether anything was appended, or `None` to close.
    fn handle_event(&mut self, id: u64, broker: &mut Broker, poll: &OwnedFd) -> Option<bool> {
        let appended = if self.blocked { false } else { self.read(id, broker)? };
        self.flush(poll, id)?;
        Some(appended)
    }

    fn read(&mut self, id: u64, broker: &mut Broker) -> Option<bool> {
        match rustix::io::read(&self.socket, spare_capacity(&mut self.inbound)) {
            Ok(0) => return None,
            Ok(_) => {}
            Err(Errno::AGAIN | Errno::INTR) => return Some(false),
            Err(_) => return None,
        }
        let mut used = 0;
        let mut appended = false;
        while let Some(size) = self.inbound[used..].first_chunk::<4>() {
            let size = usize::try_from(i32::from_be_bytes(*size)).ok()?;
            let Some(frame) = self.inbound.get(used + 4..used + 4 + size) else {
                self.inbound.reserve_exact((4 + size).saturating_sub(self.inbound.len() - used));
                break;
            };
            let request = Request::read(frame)?;
            appended |= request.key == PRODUCE;
            for piece in broker.handle_request(id, request)? {
                push(&mut self.outbound, piece);
            }
            used += 4 + size;
        }
        self.inbound.drain(..used);
        Some(appended)
    }

    /// Writes until the socket would block. Returns `None` if the peer is gone.
    fn flush(&mut self, poll: &OwnedFd, id: u64) -> Option<()> {
        let was_blocked = std::mem::take(&mut self.blocked);
        while let Some(front) = self.outbound.front_mut() {
            let (sent, is_done) = match front {
                Piece::Bytes { bytes, sent } => {
                    let result = net::send(&self.socket, &bytes[*sent..], SendFlags::NOSIGNAL);
                    *sent += *result.as_ref().unwrap_or(&0);
                    (result, *sent == bytes.len())
                }
                Piece::File { file, position, remaining_bytes } => {
                    let result = rustix::fs::sendfile(
                        &self.socket,
                        &**file,
                        Some(position),
                        *remaining_bytes,
                    );
                    *remaining_bytes -= *result.as_ref().unwrap_or(&0);
                    (result, *remaining_bytes == 0)
                }
            };
            match sent {
                Ok(0) => return None,
                Ok(_) if is_done => _ = self.outbound.pop_front(),
                Ok(_) | Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => {
                    self.blocked = true;
                    break;
                }
                Err(_) => return None,
            }
        }
        if self.blocked != was_blocked {
            let flags = if self.blocked { EventFlags::OUT } else { EventFlags::IN };
            epoll::modify(poll, &self.socket, EventData::new_u64(id), flags).ok()?;
        }
        Some(())
    }
}

/// Queues a piece, merging adjacent byte pieces to save system calls.
fn push(outbound: &mut VecDeque<Piece>, piece: Piece) {
    match (outbound.back_mut(), piece) {
        (Some(Piece::Bytes { bytes, .. }), Piece::Bytes { bytes: next, .. }) => bytes.extend(next),
        (_, piece) => outbound.push_back(piece),
    }
}

// --- requests -------------------------------------------------------------------------------------

struct Request<'a> {
    key: i16,
    version: i16,
    correlation_id: i32,
    body: Reader<'a>,
}

impl<'a> Request<'a> {
    fn read(frame: &'a [u8]) -> Option<Self> {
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

/// Copies the request's topic structure to the response and calls `handle` for each partition.
fn for_each_partition<'a>(
    body: &mut Reader<'a>,
    out: &mut Frame,
    mut handle: impl FnMut(&'a [u8], &mut Reader<'a>, &mut Frame) -> Option<()>,
) -> Option<()> {
    let topics = body.i32()?;
    out.i32(topics);
    for _ in 0..topics {
        let name = body.string()?;
        let partitions = body.i32()?;
        out.string(name);
        out.i32(partitions);
        for _ in 0..partitions {
            handle(name, body, out)?;
        }
    }
    Some(())
}

struct Broker {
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
    /// Returns the response (empty for a delayed fetch or acks=0), or `None` to close.
    fn handle_request(&mut self, connection: u64, request: Request<'_>) -> Option<Vec<Piece>> {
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
    fn complete_fetches(&mut self, timed_out: bool) -> Vec<(u64, Vec<Piece>)> {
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

// --- logs -----------------------------------------------------------------------------------------

struct Topics {
    dir: PathBuf,
    partitions: u16,
    by_name: HashMap<Vec<u8>, Vec<Log>>,
}

struct Log {
    file: Rc<OwnedFd>,
    /// The end offset and end position of every batch.
    batch_ends: Vec<(i64, u64)>,
}

impl Topics {
    /// Creates the topic if necessary and returns its partition count.
    fn open(&mut self, name: &[u8]) -> Option<i32> {
        if !self.by_name.contains_key(name) {
            let text = std::str::from_utf8(name).ok()?;
            let open = |index: u16| {
                let path = self.dir.join(format!("{text}-{index}"));
                let flags = OFlags::CREATE | OFlags::TRUNC | OFlags::RDWR | OFlags::CLOEXEC;
                let file = rustix::fs::open(path, flags, Mode::from(0o644)).ok()?;
                Some(Log { file: Rc::new(file), batch_ends: Vec::new() })
            };
            let logs = (0..self.partitions).map(open).collect::<Option<Vec<Log>>>()?;
            self.by_name.insert(name.to_vec(), logs);
        }
        Some(self.partitions.into())
    }

    fn log(&mut self, name: &[u8], index: i32) -> Option<&mut Log> {
        self.by_name.get_mut(name)?.get_mut(usize::try_from(index).ok()?)
    }

    /// Returns the number of record bytes in the response.
    fn fetch(&mut self, body: &mut Reader<'_>, out: &mut Frame) -> Option<usize> {
        body.take(4 + 4 + 4)?; // replica id, max wait, min bytes
        let mut budget = usize::try_from(body.i32()?).ok()?;
        body.take(1)?; // isolation level
        let mut record_bytes = 0;
        out.i32(0); // throttle
        for_each_partition(body, out, |name, body, out| {
            let index = body.i32()?;
            let offset = body.i64()?;
            let bytes_max = body.i32()?;
            let log = self.log(name, index)?;
            let bytes_max = usize::try_from(bytes_max).ok()?.min(budget);
            let (position, size) = log.find(offset, bytes_max, record_bytes == 0);
            out.i32(index);
            out.i16(0);
            out.i64(log.end_offset()); // high watermark
            out.i64(log.end_offset()); // last stable offset
            out.i32(-1); // no aborted transactions
            out.i32(size as i32);
            out.file(&log.file, position, size);
            budget = budget.saturating_sub(size);
            record_bytes += size;
            Some(())
        })?;
        Some(record_bytes)
    }

    fn list_offsets(&mut self, body: &mut Reader<'_>, out: &mut Frame) -> Option<()> {
        const EARLIEST: i64 = -2;
        body.i32()?; // replica id
        for_each_partition(body, out, |name, body, out| {
            let index = body.i32()?;
            let timestamp = body.i64()?;
            let end = self.log(name, index)?.end_offset();
            out.i32(index);
            out.i16(0);
            out.i64(-1); // timestamp
            out.i64(if timestamp == EARLIEST { 0 } else { end });
            Some(())
        })
    }
}

impl Log {
    fn end_offset(&self) -> i64 {
        self.batch_ends.last().map_or(0, |end| end.0)
    }

    /// Appends complete batches with valid CRCs and returns the first base offset.
    fn append(&mut self, mut records: &[u8]) -> Option<i64> {
        let base_offset = self.end_offset();
        while !records.is_empty() {
            let header = records.get(..BATCH_HEADER_BYTES)?;
            let number = |index: usize| Some(i32::from_be_bytes(*header[index..].first_chunk()?));
            let size = 12 + usize::try_from(number(8)?).ok()?;
            let (batch, rest) = records.split_at_checked(size.max(BATCH_HEADER_BYTES))?;
            if crc32c::crc32c(&batch[CRC_COVERAGE_START..]) != number(17)? as u32 {
                return None;
            }
            let (offset, position) = self.batch_ends.last().copied().unwrap_or_default();
            let mut patched = [0; PATCHED_BYTES];
            patched[..8].copy_from_slice(&offset.to_be_bytes());
            patched[8..12].copy_from_slice(&batch[8..12]);
            let slices = [IoSlice::new(&patched), IoSlice::new(&batch[PATCHED_BYTES..])];
            if rustix::io::pwritev(&*self.file, &slices, position).ok()? != size {
                return None;
            }
            self.batch_ends.push((offset + 1 + i64::from(number(23)?), position + size as u64));
            records = rest;
        }
        Some(base_offset)
    }

    /// Returns the position and size of the batches from `offset` on. With `min_one`, the first
    /// batch is included even if it exceeds `bytes_max`.
    fn find(&self, offset: i64, bytes_max: usize, min_one: bool) -> (u64, usize) {
        let first = self.batch_ends.partition_point(|end| end.0 <= offset);
        let position = first.checked_sub(1).map_or(0, |before| self.batch_ends[before].1);
        let last = self.batch_ends.partition_point(|end| end.1 <= position + bytes_max as u64);
        let last = last.max(first + usize::from(min_one)).min(self.batch_ends.len());
        let end = last.checked_sub(1).map_or(0, |last| self.batch_ends[last].1);
        (position, end.saturating_sub(position) as usize)
    }
}

// --- bytes ----------------------------------------------------------------------------------------

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(head)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn i16(&mut self) -> Option<i16> {
        self.array().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> Option<i32> {
        self.array().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Option<i64> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a string, treating null as empty.
    fn string(&mut self) -> Option<&'a [u8]> {
        let size = self.i16()?;
        self.take(size.max(0) as usize)
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let size = self.i32()?;
        self.take(size.max(0) as usize)
    }
}

/// A response under construction. `finish` fills in its size prefix.
struct Frame {
    pieces: Vec<Piece>,
    /// The bytes written since the last piece.
    bytes: Vec<u8>,
    file_bytes: usize,
}

impl Frame {
    fn new(correlation_id: i32) -> Self {
        let mut frame = Self { pieces: Vec::new(), bytes: Vec::with_capacity(128), file_bytes: 0 };
        frame.i32(0);
        frame.i32(correlation_id);
        frame
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    fn i16(&mut self, value: i16) {
        self.bytes(&value.to_be_bytes());
    }

    fn i32(&mut self, value: i32) {
        self.bytes(&value.to_be_bytes());
    }

    fn i64(&mut self, value: i64) {
        self.bytes(&value.to_be_bytes());
    }

    fn string(&mut self, text: &[u8]) {
        self.i16(text.len() as i16);
        self.bytes(text);
    }

    fn file(&mut self, file: &Rc<OwnedFd>, position: u64, size: usize) {
        if size > 0 {
            let bytes = std::mem::take(&mut self.bytes);
            self.pieces.push(Piece::Bytes { bytes, sent: 0 });
            self.pieces.push(Piece::File { file: file.clone(), position, remaining_bytes: size });
            self.file_bytes += size;
        }
    }

    fn finish(mut self) -> Vec<Piece> {
        let bytes = std::mem::take(&mut self.bytes);
        if !bytes.is_empty() {
            self.pieces.push(Piece::Bytes { bytes, sent: 0 });
        }
        let in_memory = self.pieces.iter().map(|piece| match piece {
            Piece::Bytes { bytes, .. } => bytes.len(),
            Piece::File { .. } => 0,
        });
        let size = (in_memory.sum::<usize>() + self.file_bytes - 4) as u32;
        if let Some(Piece::Bytes { bytes, .. }) = self.pieces.first_mut() {
            bytes[..4].copy_from_slice(&size.to_be_bytes());
        }
        self.pieces
    }
}
