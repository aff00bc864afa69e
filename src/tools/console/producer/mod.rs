//! `kafka-console-producer`: sends the lines of standard input.
//!
//! As with Kafka's tool, a record that cannot be sent is reported on stderr, and changes the exit
//! code only with `--sync`.

mod options;
mod partitioner;
mod reader;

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

use super::monitor::{ClientMonitor, exception, timeout_exception};
use super::shutdown::ShutdownSignal;
use super::{BUSY_TICK, IDLE_TICK, log, metadata, spawn};
use crate::client::librdkafka;
use crate::{Exception, Output, ToolError, ToolResult};
use options::ProducerOptions;
use ottla_protocol::error::ErrorCode;
use partitioner::Partitioner;
use reader::{LineParser, LineReader, ParsedRecord};

const EVENTS_PER_TICK: usize = 16;
const READ_BYTES: usize = 64 << 10;
/// The overhead that Java's producer adds before checking a record against its size limits: a batch
/// header plus the largest record header.
const OVERHEAD_BYTES: usize = 61 + 21;

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let mut options = ProducerOptions::parse(arguments, out)?;
    let shutdown = ShutdownSignal::watch()?;
    let mut sender = RecordSender::new(&options, &shutdown)?;
    let result = send_lines(&mut sender, &mut options.parser, out);
    sender.flush();
    result.and(shutdown.check())
}

fn send_lines(
    sender: &mut RecordSender<'_>,
    parser: &mut LineParser,
    out: &mut Output,
) -> ToolResult {
    let has_prompt = io::stdin().is_terminal() && io::stdout().is_terminal();
    let input = BufReader::with_capacity(READ_BYTES, PollingStdin(sender.shutdown));
    let mut lines = LineReader::new(input, sender.record_bytes_max().saturating_add(READ_BYTES));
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

/// Standard input with a short read timeout, so that signals and delivery reports are handled.
struct PollingStdin<'a>(&'a ShutdownSignal);

impl Read for PollingStdin<'_> {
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

/// The target topic, and how send failures are reported.
struct Destination {
    topic: String,
    is_sync: bool,
    /// The partitions that have a leader; empty until the topic's metadata arrives.
    partitions: Mutex<Vec<i32>>,
}

impl ClientMonitor<Destination> {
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

impl ProducerContext for ClientMonitor<Destination> {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, _: Self::DeliveryOpaque) {
        if let Err((error, record)) = result {
            let cause = self.check().err().unwrap_or_else(|| exception(error));
            self.report(record.key().map(<[u8]>::len), record.payload().map(<[u8]>::len), cause);
        }
    }
}

struct RecordSender<'a> {
    producer: &'static BaseProducer<ClientMonitor<Destination>>,
    shutdown: &'a ShutdownSignal,
    partitioner: Partitioner,
    max_block: Duration,
    max_request_size: usize,
    buffer_memory: usize,
    metadata_max_age: Duration,
    watches_topic: bool,
}

impl<'a> RecordSender<'a> {
    fn new(options: &ProducerOptions, shutdown: &'a ShutdownSignal) -> ToolResult<Self> {
        let properties = &options.properties;
        let destination = Destination {
            topic: options.topic.clone(),
            is_sync: options.is_sync,
            partitions: Mutex::default(),
        };
        let monitor = ClientMonitor::new(destination, properties);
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

    /// `excess` is the number of bytes that were truncated from the end of the value.
    fn send(&mut self, record: &ParsedRecord<'_>, excess: usize) -> ToolResult {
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
            monitor.check().map_err(Exception::into_execution_exception)?;
        }
        Ok(())
    }

    fn enqueue(&mut self, record: &ParsedRecord<'_>, excess: usize) -> ToolResult {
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
        while let Err((error, unsent)) = self.producer.send(message) {
            if error != KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) {
                return Err(exception(&error).into());
            }
            if start.elapsed() > self.max_block {
                let class = "org.apache.kafka.clients.producer.BufferExhaustedException";
                let text = format!("Failed to allocate {bytes} bytes within max.block.ms.");
                return Err(ToolError::exception(class, text));
            }
            self.pause()?;
            message = unsent;
        }
        Ok(())
    }

    /// A metadata request may auto-create the topic, so it is deferred until the first record.
    fn await_topic(&mut self, start: Instant) -> ToolResult {
        let producer = self.producer;
        let max_age = self.metadata_max_age;
        let monitor = producer.context();
        if !std::mem::replace(&mut self.watches_topic, true) {
            spawn(move || watch_topic(producer, max_age))?;
        }
        while monitor.partitions().is_empty() {
            self.pause()?;
            if start.elapsed() > self.max_block {
                let topic = &monitor.role.topic;
                let millis = self.max_block.as_millis();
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
        Exception::from_code(ErrorCode::MessageTooLarge, Some(&text))
    }

    fn pause(&self) -> ToolResult {
        self.poll_events();
        self.producer.context().check()?;
        sleep(BUSY_TICK);
        self.shutdown.check()
    }

    /// Returns when each record is acknowledged or reported, within `delivery.timeout.ms`.
    fn flush(&self) {
        // Given a timeout, rdkafka's flush would wait it out even after the last response.
        while self.producer.flush(Duration::ZERO).is_err() {
            if self.producer.context().check().is_err() {
                self.producer.purge(PurgeConfig::default().queue());
            }
            sleep(BUSY_TICK);
            self.poll_events();
        }
    }

    /// Polls a fixed number of times: a poll handles one event and does not report whether it found
    /// any.
    fn poll_events(&self) {
        (0..EVENTS_PER_TICK).for_each(|_| self.producer.poll(Duration::ZERO));
    }
}

/// Refreshes the topic's metadata, frequently at first: librdkafka retries for a producer id on
/// each response, and otherwise only twice a second.
fn watch_topic(producer: &BaseProducer<ClientMonitor<Destination>>, max_age: Duration) {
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
fn field_bytes(record: &ParsedRecord<'_>, excess: usize) -> usize {
    let varint = |number: usize| (number * 2 + 1).ilog2() as usize / 7 + 1;
    let field = |length: usize| varint(length) + length;
    let length = |text: Option<&str>| text.map_or(0, str::len);
    let headers = record.headers.iter().map(|it| field(it.key.len()) + field(length(it.value)));
    field(length(record.key))
        + field(length(record.value) + excess)
        + varint(record.headers.len())
        + headers.sum::<usize>()
}
