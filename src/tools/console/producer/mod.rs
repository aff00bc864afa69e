//! `kafka-console-producer`: sends the lines of standard input.
//!
//! `reader` makes records of the lines, `partitioner` chooses their `queue`, and `sender` takes the
//! queues' batches to the leaders. A record that cannot be sent is reported on stderr, and fails the
//! tool: at once with `--sync`, and otherwise at the end of the input.
//! `perf/` is `kafka-producer-perf-test`, which drives the same producer and adds a `transaction`.

mod options;
mod partitioner;
pub mod perf;
mod queue;
mod reader;
mod sender;
mod transaction;

use std::io::{self, BufReader, ErrorKind, IsTerminal, Read};
use std::time::{Duration, Instant};

use ottla_base::common::{EncodingError, decode_text};
use ottla_protocol::batch::{HEADER_BYTES, records};
use ottla_protocol::error::ErrorCode;
use ottla_schema::SchemaType;

use super::schemas::{RecordEncoder, Side};
use super::shutdown::ShutdownSignal;
use super::stdin::PollingStdin;
use super::telemetry::Telemetry;
use super::{IDLE_TICK, timeout_exception};
use crate::client::properties::ClientProperties;
use crate::output::log;
use crate::{Exception, Output, ToolError, ToolResult};
use options::ProducerOptions;
use partitioner::Partitioner;
use queue::Rejection;
pub use reader::ParsedRecord;
use reader::{Line, LineParser, LineReader};
use sender::{Receipt, Sender};

const READ_BYTES: usize = 64 << 10;
/// JSON may be this much longer than the record that a schema makes of it.
const JSON_MARGIN_BYTES: usize = 16 << 20;
/// Input that never pauses is sent whenever this much of it has been read.
const ROUND_BYTES: usize = 1 << 20;
/// What Java's producer adds to a record's fields before checking its size limits.
const RECORD_OVERHEAD_BYTES: usize = 21;
/// How often the tool looks whether a backoff or `linger.ms` has ended.
const BUSY_TICK: Duration = Duration::from_millis(2);

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    run(ProducerOptions::parse(None, arguments, out)?, out)
}

pub fn schema_main(schema_type: SchemaType, arguments: &[String], out: &mut Output) -> ToolResult {
    run(ProducerOptions::parse(Some(schema_type), arguments, out)?, out)
}

fn run(options: ProducerOptions, out: &mut Output) -> ToolResult {
    let ProducerOptions { mut parser, encoder, partitioner, sender, is_sync } = options;
    let shutdown = &ShutdownSignal::watch()?;
    let _telemetry = Telemetry::start(&sender.client, "producer")?;
    let mut producer = Producer {
        encoder,
        partitioner,
        sender,
        is_sync,
        shutdown,
        unsent_bytes: 0,
        failure_count: 0,
        step: Sender::send_ready,
    };
    let result = producer.send_lines(&mut parser, out);
    result.and(producer.flush()).and(shutdown.check())?;
    match producer.failure_count {
        0 => Ok(()),
        count => Err(ToolError::message(format!("{count} record(s) could not be sent."))),
    }
}

/// Standard input that pauses at a signal, which a line without an end would otherwise hide.
struct InterruptibleStdin<'a>(PollingStdin, &'a ShutdownSignal);

impl Read for InterruptibleStdin<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.check().map_err(|_| ErrorKind::WouldBlock)?;
        self.0.read(buffer)
    }
}

pub struct Producer<'a> {
    encoder: Option<RecordEncoder>,
    partitioner: Partitioner,
    sender: Sender,
    is_sync: bool,
    shutdown: &'a ShutdownSignal,
    /// What has been appended since the sender last ran.
    unsent_bytes: usize,
    /// The records that have been reported as failed.
    failure_count: u64,
    /// How the sender runs: [`Sender::send_ready`] or [`Sender::poll`].
    step: fn(&mut Sender, Duration),
}

impl<'a> Producer<'a> {
    /// A producer for another tool. It fails with the first record that cannot be sent.
    pub fn with_receipts(
        bootstrap: &str,
        properties: &ClientProperties,
        topic: &str,
        shutdown: &'a ShutdownSignal,
    ) -> ToolResult<Self> {
        let mut sender = options::create_sender(bootstrap, properties, topic.to_owned())?;
        sender.receipts = Some(Vec::new());
        let partitioner = Partitioner::new(properties, sender.settings.batch_bytes_max)?;
        Ok(Self {
            encoder: None,
            partitioner,
            sender,
            is_sync: true,
            shutdown,
            unsent_bytes: 0,
            failure_count: 0,
            step: Sender::send_ready,
        })
    }

    pub fn take_receipts(&mut self) -> Vec<Receipt> {
        self.sender.receipts.as_mut().map(std::mem::take).unwrap_or_default()
    }

    fn send_lines(&mut self, parser: &mut LineParser, out: &mut Output) -> ToolResult {
        let has_prompt = io::stdin().is_terminal() && io::stdout().is_terminal();
        let stdin = InterruptibleStdin(PollingStdin::start()?, self.shutdown);
        let input = BufReader::with_capacity(READ_BYTES, stdin);
        let margin = if self.encoder.is_some() { JSON_MARGIN_BYTES } else { READ_BYTES };
        let bytes_max = self.sender.settings.record_bytes_max().saturating_add(margin);
        let mut lines = LineReader::new(input, bytes_max);
        loop {
            if has_prompt {
                out.write_all(b">")?;
                out.flush()?;
            }
            let line = loop {
                self.shutdown.check()?;
                match lines.read() {
                    Ok(Some(line)) => break line,
                    Ok(None) => return Ok(()),
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {
                        self.await_input(&mut lines.input.get_mut().0)?
                    }
                    Err(error) => return Err(ToolError::exception("java.io.IOException", error)),
                }
            };
            self.send_line(&line, parser)?;
        }
    }

    fn send_line(&mut self, line: &Line, parser: &mut LineParser) -> ToolResult {
        // A truncated line is only reported.
        let Some(encoder) = self.encoder.as_mut().filter(|_| line.excess == 0) else {
            // Kafka's tool sends any line, with a replacement for what is not UTF-8.
            let text = String::from_utf8_lossy(&line.bytes);
            return self.send(&parser.parse(&text)?, line.excess);
        };
        let text = decode_text(&line.bytes).map_err(|_| {
            let error = EncodingError { line: parser.line_number as usize + 1 };
            ToolError::message(format!("Cannot send the input: {error}"))
        })?;
        let Some(mut record) = parser.parse_json(&text)? else { return Ok(()) };
        let number = parser.line_number;
        let at_line = |error| ToolError::message(format!("Cannot send line {number}: {error}"));
        let key = encoder.encode(Side::Key, record.key, &mut record.headers).map_err(at_line)?;
        let value =
            encoder.encode(Side::Value, record.value, &mut record.headers).map_err(at_line)?;
        self.send(&ParsedRecord { key: key.as_deref(), value: value.as_deref(), ..record }, 0)
    }

    /// A metadata request may create the topic, so the sender does not run before the first record.
    fn await_input(&mut self, stdin: &mut PollingStdin) -> ToolResult {
        let is_busy = self.sender.buffered_bytes > 0;
        if is_busy {
            self.run_sender(self.sender.settings.linger)?;
        }
        stdin.is_readable(if is_busy { BUSY_TICK } else { IDLE_TICK });
        Ok(())
    }

    /// `excess` is the number of bytes that were truncated from the end of the value.
    fn send(&mut self, record: &ParsedRecord<'_>, excess: usize) -> ToolResult {
        match self.enqueue(record, excess, None).map(drop) {
            Err(ToolError::Exception(cause)) => {
                let value_bytes = record.value.map(|it| it.len() + excess);
                self.report(record.key.map(<[u8]>::len), value_bytes, &cause)
            }
            Ok(()) if self.is_sync => self.flush(),
            Ok(()) if self.unsent_bytes >= ROUND_BYTES => {
                self.run_sender(self.sender.settings.linger)
            }
            other => other,
        }
    }

    /// Without a `partition`, the partitioner chooses one. Returns the partition.
    pub fn enqueue(
        &mut self,
        record: &ParsedRecord<'_>,
        excess: usize,
        partition: Option<usize>,
    ) -> ToolResult<usize> {
        // The metadata may have expired while there was nothing to send.
        if self.sender.buffered_bytes == 0 && !self.sender.available_partitions.is_empty() {
            self.run_sender(Duration::ZERO)?;
        }
        let mut deadline = None;
        if !self.wait_until(&mut deadline, |sender| !sender.available_partitions.is_empty())? {
            let (topic, ms) = (&self.sender.topic, self.sender.settings.max_block.as_millis());
            let text = format!("Topic {topic} not present in metadata after {ms} ms.");
            return Err(self.sender.refusal.clone().unwrap_or(timeout_exception(&text)).into());
        }
        let field_bytes = field_bytes(record, excess);
        let bytes = HEADER_BYTES + RECORD_OVERHEAD_BYTES + field_bytes;
        if excess > 0 || bytes > self.sender.settings.record_bytes_max() {
            return Err(self.too_large(bytes).into());
        }
        let sender = &self.sender;
        let count = sender.partition_count;
        let partition = match partition {
            None => self.partitioner.choose(
                record.key,
                field_bytes,
                count,
                &sender.available_partitions,
            ),
            Some(index) if index < count => index,
            Some(index) => {
                return Err(ToolError::message(format!("There is no partition {index}.")));
            }
        };
        let has_room = |it: &Sender| it.buffered_bytes + bytes <= it.settings.buffer_bytes_max;
        if !self.wait_until(&mut deadline, has_room)? {
            let class = "org.apache.kafka.clients.producer.BufferExhaustedException";
            let text = format!("Failed to allocate {bytes} bytes within max.block.ms.");
            return Err(ToolError::exception(class, text));
        }
        self.sender.append(partition, record, field_bytes);
        self.unsent_bytes += field_bytes;
        Ok(partition)
    }

    /// Runs the sender until `condition` holds, or returns false after `max.block.ms`. The first
    /// wait of a record sets its `deadline`.
    fn wait_until(
        &mut self,
        deadline: &mut Option<Instant>,
        condition: impl Fn(&Sender) -> bool,
    ) -> ToolResult<bool> {
        let mut pause = Duration::ZERO;
        while !condition(&self.sender) {
            self.shutdown.check()?;
            let end = *deadline.get_or_insert(Instant::now() + self.sender.settings.max_block);
            if !pause.is_zero() && Instant::now() >= end {
                return Ok(false);
            }
            self.sender.await_response(std::mem::replace(&mut pause, BUSY_TICK));
            // Before there is anything to deliver, a silent broker must not outlast the deadline.
            self.sender.client.admin.deadline = self.sender.queues.is_empty().then_some(end);
            let result = self.run_sender(Duration::ZERO);
            self.sender.client.admin.deadline = None;
            result?;
            if let Some(failure) = self.sender.take_failure() {
                return Err(failure.into());
            }
        }
        Ok(true)
    }

    fn too_large(&self, bytes: usize) -> Exception {
        let limit = match self.sender.settings.request_bytes_max {
            size if bytes > size => format!("{size}, which is the value of the max.request.size"),
            _ => "the total memory buffer you have configured with the buffer.memory".to_owned(),
        };
        let text = format!(
            "The message is {bytes} bytes when serialized which is larger than {limit} configuration."
        );
        Exception::from_code(ErrorCode::MessageTooLarge, Some(&text))
    }

    /// Returns when each record is acknowledged or reported, within `delivery.timeout.ms`.
    pub fn flush(&mut self) -> ToolResult {
        let mut pause = Duration::ZERO;
        while self.sender.buffered_bytes > 0 {
            self.sender.await_response(std::mem::replace(&mut pause, BUSY_TICK));
            self.run_sender(Duration::ZERO)?;
        }
        Ok(())
    }

    fn run_sender(&mut self, linger: Duration) -> ToolResult {
        self.unsent_bytes = 0;
        (self.step)(&mut self.sender, linger);
        for Rejection { batch, cause } in std::mem::take(&mut self.sender.rejections) {
            for record in records(&batch).flatten() {
                self.report(
                    record.key.map(|it| it.len()),
                    record.value.map(|it| it.len()),
                    &cause,
                )?;
            }
        }
        Ok(())
    }

    fn report(
        &mut self,
        key_bytes: Option<usize>,
        value_bytes: Option<usize>,
        cause: &Exception,
    ) -> ToolResult {
        if self.is_sync {
            return Err(cause.clone().into_execution_exception().into());
        }
        self.failure_count += 1;
        let size = |bytes: Option<usize>| bytes.map_or("null".into(), |it| format!("{it} bytes"));
        let record = format!("key: {}, value: {}", size(key_bytes), size(value_bytes));
        let text = format!("Error when sending message to topic {}", self.sender.topic);
        log("ERROR", format!("{text} with {record} with error:\n{cause}"));
        Ok(())
    }
}

/// The bytes of key, value and headers on the wire.
fn field_bytes(record: &ParsedRecord<'_>, excess: usize) -> usize {
    let varint = |number: usize| (number * 2 + 1).ilog2() as usize / 7 + 1;
    let field = |length: usize| varint(length) + length;
    let headers = record.headers.iter();
    let headers =
        headers.map(|it| field(it.key.len()) + field(it.value.as_deref().map_or(0, <[u8]>::len)));
    field(record.key.map_or(0, <[u8]>::len))
        + field(record.value.map_or(0, <[u8]>::len) + excess)
        + varint(record.headers.len())
        + headers.sum::<usize>()
}
