//! `kafka-console-producer`: sends the lines of standard input.
//!
//! As with Kafka's tool, a record that cannot be sent is reported on stderr, and changes the exit
//! code only with `--sync`.

use std::io::{self, BufReader, ErrorKind, IsTerminal, Read};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Message, OwnedHeaders};
use rdkafka::producer::{
    BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext, PurgeConfig,
};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::monitor::{Monitor, exception, timeout_exception};
use super::partitioner::Partitioner;
use super::producer_options::ProducerOptions;
use super::reader::{LineParser, Lines, Record};
use super::shutdown::Shutdown;
use super::{BUSY_TICK, IDLE_TICK, log, metadata, spawn};
use crate::protocol::error::ErrorCode;
use crate::tools::client::librdkafka;
use crate::tools::{Exception, Output, ToolError, ToolResult};

const EVENTS_PER_TICK: usize = 16;
const READ_BYTES: usize = 64 << 10;
/// What Java's producer adds to a record's fields before it compares them with its limits: the
/// header of a batch, and the most that a record's own header can take.
const OVERHEAD_BYTES: usize = 61 + 21;

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let mut options = ProducerOptions::parse(arguments, out)?;
    let shutdown = Shutdown::watch()?;
    let mut sender = Sender::new(&options, &shutdown)?;
    let result = send_lines(&mut sender, &mut options.parser, out);
    sender.flush();
    result.and(shutdown.check())
}

fn send_lines(sender: &mut Sender<'_>, parser: &mut LineParser, out: &mut Output) -> ToolResult {
    let has_prompt = io::stdin().is_terminal() && io::stdout().is_terminal();
    let input = BufReader::with_capacity(READ_BYTES, Input(sender.shutdown));
    let mut lines = Lines::new(input, sender.record_bytes_max().saturating_add(READ_BYTES));
    loop {
        if has_prompt {
            out.write_all(b">")?;
            out.flush()?;
        }
        let line = loop {
            sender.shutdown.check()?;
            sender.producer.poll(Duration::ZERO);
            match lines.read() {
                Ok(Some(line)) => break line,
                Ok(None) => return Ok(()),
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Err(error) => return Err(ToolError::exception("java.io.IOException", error)),
            }
        };
        sender.send(&parser.parse(&String::from_utf8_lossy(&line.bytes))?, line.excess)?;
    }
}

/// Standard input that does not block for long, so that signals and reports are seen meanwhile.
struct Input<'a>(&'a Shutdown);

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let stdin = io::stdin();
        let tick = Timespec::try_from(IDLE_TICK).map_err(io::Error::other)?;
        let ready = poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&tick))?;
        if ready == 0 || self.0.check().is_err() {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(rustix::io::read(&stdin, buffer)?)
    }
}

/// Where records go, and how their failures are told.
struct Destination {
    topic: String,
    is_sync: bool,
    /// Those with a leader; empty until the topic is known.
    partitions: Mutex<Vec<i32>>,
}

impl Monitor<Destination> {
    fn partitions(&self) -> MutexGuard<'_, Vec<i32>> {
        self.role.partitions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn report(&self, key_bytes: Option<usize>, value_bytes: Option<usize>, cause: Exception) {
        if self.role.is_sync {
            return self.fail(cause);
        }
        let size = |bytes: Option<usize>| bytes.map_or("null".into(), |it| format!("{it} bytes"));
        let record = format!("key: {}, value: {}", size(key_bytes), size(value_bytes));
        let topic = &self.role.topic;
        log(
            "ERROR",
            format!(
                "Error when sending message to topic {topic} with {record} with error:\n{cause}"
            ),
        );
    }
}

impl ProducerContext for Monitor<Destination> {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, _: Self::DeliveryOpaque) {
        if let Err((error, record)) = result {
            let cause = self.check().err().unwrap_or_else(|| exception(error));
            self.report(record.key().map(<[u8]>::len), record.payload().map(<[u8]>::len), cause);
        }
    }
}

struct Sender<'a> {
    producer: &'static BaseProducer<Monitor<Destination>>,
    shutdown: &'a Shutdown,
    partitioner: Partitioner,
    max_block: Duration,
    max_request_size: usize,
    buffer_memory: usize,
    metadata_max_age: Duration,
    watches_topic: bool,
}

impl<'a> Sender<'a> {
    fn new(options: &ProducerOptions, shutdown: &'a Shutdown) -> ToolResult<Self> {
        let properties = &options.properties;
        let monitor = Monitor::new(Destination {
            topic: options.topic.clone(),
            is_sync: options.is_sync,
            partitions: Mutex::default(),
        });
        let producer = librdkafka::producer_config(properties)?.create_with_context(monitor);
        Ok(Self {
            producer: Box::leak(Box::new(producer.map_err(|error| exception(&error))?)),
            shutdown,
            partitioner: Partitioner::new(properties)?,
            max_block: Duration::from_millis(
                properties.number("max.block.ms")?.unwrap_or_default(),
            ),
            max_request_size: properties.number("max.request.size")?.unwrap_or_default(),
            buffer_memory: properties.number("buffer.memory")?.unwrap_or_default(),
            metadata_max_age: metadata::max_age(properties)?,
            watches_topic: false,
        })
    }

    fn record_bytes_max(&self) -> usize {
        self.max_request_size.min(self.buffer_memory)
    }

    /// `excess` bytes are missing from the end of the value.
    fn send(&mut self, record: &Record<'_>, excess: usize) -> ToolResult {
        let monitor = self.producer.context();
        match self.enqueue(record, excess) {
            Err(ToolError::Exception(cause)) => {
                monitor.report(
                    record.key.map(str::len),
                    record.value.map(|it| it.len() + excess),
                    cause,
                );
            }
            other => other?,
        }
        if monitor.role.is_sync {
            self.flush();
            monitor.check().map_err(Exception::in_execution)?;
        }
        Ok(())
    }

    fn enqueue(&mut self, record: &Record<'_>, excess: usize) -> ToolResult {
        let monitor = self.producer.context();
        let start = Instant::now();
        self.await_topic(start)?;
        let bytes = field_bytes(record, excess);
        if excess > 0 || OVERHEAD_BYTES + bytes > self.record_bytes_max() {
            return Err(self.too_large(OVERHEAD_BYTES + bytes).into());
        }
        let headers =
            || record.headers.iter().cloned().fold(OwnedHeaders::new(), OwnedHeaders::insert);
        let mut message = BaseRecord {
            partition: self.partitioner.choose(record.key.is_some(), bytes, &monitor.partitions()),
            key: record.key,
            payload: record.value,
            headers: (!record.headers.is_empty()).then(headers),
            ..BaseRecord::to(&monitor.role.topic)
        };
        while let Err((error, again)) = self.producer.send(message) {
            if error != KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) {
                return Err(exception(&error).into());
            }
            if start.elapsed() > self.max_block {
                let class = "org.apache.kafka.clients.producer.BufferExhaustedException";
                let text = format!("Failed to allocate {bytes} bytes within max.block.ms.");
                return Err(ToolError::exception(class, text));
            }
            self.pause()?;
            message = again;
        }
        Ok(())
    }

    /// Asking for the topic may create it, so that waits for the first record.
    fn await_topic(&mut self, start: Instant) -> ToolResult {
        let (producer, max_age) = (self.producer, self.metadata_max_age);
        let monitor = producer.context();
        if !std::mem::replace(&mut self.watches_topic, true) {
            spawn(move || watch_topic(producer, max_age))?;
        }
        while monitor.partitions().is_empty() {
            self.pause()?;
            if start.elapsed() > self.max_block {
                let (topic, millis) = (&monitor.role.topic, self.max_block.as_millis());
                let text = format!("Topic {topic} not present in metadata after {millis} ms.");
                return Err(timeout_exception(&text).into());
            }
        }
        Ok(())
    }

    fn too_large(&self, bytes: usize) -> Exception {
        let limit = match self.max_request_size {
            size if bytes > size => format!("{size}, which is the value of the max.request.size"),
            _ => "the total memory buffer you have configured with the buffer.memory".to_owned(),
        };
        let text = format!(
            "The message is {bytes} bytes when serialized which is larger than {limit} configuration."
        );
        Exception::of(ErrorCode::MessageTooLarge, Some(&text))
    }

    fn pause(&self) -> ToolResult {
        self.serve_events();
        self.producer.context().check()?;
        sleep(BUSY_TICK);
        self.shutdown.check()
    }

    /// Returns when each record is acknowledged or reported, within `delivery.timeout.ms`.
    fn flush(&self) {
        // With a timeout the crate's flush would wait for all of it, even after the last answer.
        while self.producer.flush(Duration::ZERO).is_err() {
            if self.producer.context().check().is_err() {
                self.producer.purge(PurgeConfig::default().queue());
            }
            sleep(BUSY_TICK);
            self.serve_events();
        }
    }

    /// A poll takes one event, and does not say whether there was any.
    fn serve_events(&self) {
        (0..EVENTS_PER_TICK).for_each(|_| self.producer.poll(Duration::ZERO));
    }
}

/// Asks often at first: librdkafka tries for its producer id at each answer, and otherwise only
/// twice a second.
fn watch_topic(producer: &BaseProducer<Monitor<Destination>>, max_age: Duration) {
    let monitor = producer.context();
    let mut interval = BUSY_TICK;
    loop {
        match metadata::await_partitions(producer.client(), &monitor.role.topic) {
            Ok(partitions) => *monitor.partitions() = partitions,
            Err(exception) => return monitor.fail(exception),
        }
        sleep(interval);
        interval = (interval * 2).min(max_age);
    }
}

/// The bytes of key, value and headers on the wire.
fn field_bytes(record: &Record<'_>, excess: usize) -> usize {
    let varint = |number: usize| (number * 2 + 1).ilog2() as usize / 7 + 1;
    let field = |length: usize| varint(length) + length;
    let length = |text: Option<&str>| text.map_or(0, str::len);
    let headers = record.headers.iter().map(|it| field(it.key.len()) + field(length(it.value)));
    field(length(record.key))
        + field(length(record.value) + excess)
        + varint(record.headers.len())
        + headers.sum::<usize>()
}
