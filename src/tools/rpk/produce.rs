//! `rpk topic produce`, on the console producer.

use std::io::Read;

use clap::Parser;
use jiff::SignedDuration;
use ottla_protocol::batch::{RecordHeader, records};

use super::connection::Connection;
use super::format::{OutputFormat, PlacedRecord};
use super::input::{Input, InputFormat, InputRecord};
use super::topic;
use crate::client::properties::ClientProperties;
use crate::console::producer::{ParsedRecord, Producer};
use crate::console::stdin::PollingStdin;
use crate::console::{IDLE_TICK, ShutdownSignal};
use crate::{Output, ToolError, ToolResult, ensure};

const READ_BYTES: usize = 256 << 10;
/// Hex and indented JSON are longer than the records that they stand for.
const INPUT_BYTES_PER_RECORD_BYTE: usize = 4;

/// Send the records of standard input. Exits with 1 at the first that cannot be read or sent.
#[derive(Parser)]
#[command(name = "rpk topic produce")]
pub struct ProduceOptions {
    topic: String,
    /// The input: delimiters with %k (key), %v (value) and %p (partition). %k and %v may be
    /// followed by {hex}, {base64} or {json}.
    #[arg(short, long, default_value = r"%v\n")]
    format: String,
    /// What is printed for each record that was sent, as with `rpk topic consume --format`.
    #[arg(
        short,
        long,
        default_value = r"Produced to partition %p at offset %o with timestamp %d.\n"
    )]
    output_format: String,
    /// The key of the records whose input has none.
    #[arg(short, long)]
    key: Option<String>,
    /// A header of every record. May be repeated.
    #[arg(short = 'H', long, value_name = "KEY:VALUE", value_parser = parse_header)]
    header: Vec<RecordHeader>,
    /// The partition of the records whose input has none. Default: by the key.
    #[arg(short, long)]
    partition: Option<i32>,
    /// Send empty values as null.
    #[arg(short = 'Z', long)]
    tombstone: bool,
    #[arg(short = 'z', long, default_value = "snappy", value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: String,
    /// Wait for all replicas in sync (-1), the leader (1) or nobody (0).
    #[arg(long, default_value = "-1", value_parser = ["-1", "0", "1"])]
    acks: String,
    /// How long a record may take, such as 30s. Default: no limit.
    #[arg(long)]
    delivery_timeout: Option<SignedDuration>,
    /// The size of the largest record.
    #[arg(long, default_value_t = 1 << 20)]
    max_message_bytes: u32,
    /// Let the broker create the topic.
    #[arg(long)]
    allow_auto_topic_creation: bool,
}

fn parse_header(pair: &str) -> Result<RecordHeader, &'static str> {
    let (key, value) = pair.split_once([':', '=']).ok_or("expected KEY:VALUE")?;
    Ok(RecordHeader {
        key: key.trim().to_owned().into(),
        value: Some(value.trim().to_owned().into()),
    })
}

impl ProduceOptions {
    fn properties(&self, connection: &Connection) -> ToolResult<ClientProperties> {
        let mut properties = connection.properties()?;
        let timeout = self.delivery_timeout.unwrap_or_default();
        properties.set("acks", &self.acks);
        properties.set("compression.type", &self.compression);
        properties.set("delivery.timeout.ms", timeout.as_millis().to_string());
        properties.set("max.request.size", self.max_message_bytes.to_string());
        properties.set("buffer.memory", self.max_message_bytes.max(32 << 20).to_string());
        properties.set("request.timeout.ms", "5000");
        properties.set("retries", i32::MAX.to_string());
        Ok(properties)
    }

    fn enqueue(&self, input: &InputRecord, producer: &mut Producer<'_>) -> ToolResult {
        let fixed_key = self.key.as_deref().filter(|it| !it.is_empty()).map(str::as_bytes);
        let record = ParsedRecord {
            key: input.key.as_deref().or(fixed_key),
            value: input.value.as_deref().filter(|it| !(self.tombstone && it.is_empty())),
            headers: self.header.clone(),
        };
        let fixed_partition = self.partition.and_then(|it| usize::try_from(it).ok());
        producer.enqueue(&record, 0, input.partition.or(fixed_partition)).map(drop)
    }
}

pub fn produce(options: &ProduceOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    send_input(options, connection, out)
        .map_err(|it| topic::failure("unable to produce record", it))
}

fn send_input(options: &ProduceOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    let format = InputFormat::parse(&options.format)?;
    let mut report = Report {
        topic: &options.topic,
        format: OutputFormat::parse(&options.output_format)?,
        count: 0,
    };
    let properties = options.properties(connection)?;
    if !options.allow_auto_topic_creation {
        topic::find(&mut connection.admin()?, std::slice::from_ref(&options.topic))?;
    }
    let shutdown = &ShutdownSignal::watch()?;
    let mut producer =
        Producer::with_receipts(&connection.bootstrap(), &properties, &options.topic, shutdown)?;
    let (mut stdin, mut buffer) = (PollingStdin::start()?, Vec::new());
    loop {
        let has_ended = read_more(&mut stdin, &mut buffer, shutdown)? == 0;
        let mut input = Input { rest: &buffer, has_ended };
        let reading = std::iter::from_fn(|| format.read(&mut input).transpose())
            .try_for_each(|record| options.enqueue(&record?, &mut producer));
        // The records before a bad one are still sent and reported.
        let sending = producer.flush();
        report.print(&mut producer, out)?;
        sending.and(reading)?;
        if has_ended {
            return Ok(());
        }
        buffer = input.rest.to_vec();
        ensure(
            buffer.len() / INPUT_BYTES_PER_RECORD_BYTE <= options.max_message_bytes as usize,
            "record read error: a record is far larger than --max-message-bytes",
        )?;
    }
}

/// Waits for standard input, and returns the number of new bytes.
fn read_more(
    stdin: &mut PollingStdin,
    buffer: &mut Vec<u8>,
    shutdown: &ShutdownSignal,
) -> ToolResult<usize> {
    shutdown.check()?;
    while !stdin.is_readable(IDLE_TICK) {
        shutdown.check()?;
    }
    let start = buffer.len();
    buffer.resize(start + READ_BYTES, 0);
    let count = stdin
        .read(&mut buffer[start..])
        .map_err(|error| ToolError::message(format!("record read error: {error}")))?;
    buffer.truncate(start + count);
    Ok(count)
}

struct Report<'a> {
    topic: &'a str,
    format: OutputFormat,
    count: i64,
}

impl Report<'_> {
    fn print(&mut self, producer: &mut Producer<'_>, out: &mut Output) -> ToolResult {
        for receipt in producer.take_receipts() {
            for mut record in records(&receipt.batch).flatten() {
                self.count += 1;
                record.offset = receipt.base_offset.map_or(-1, |base| base + record.offset);
                out.write_all(&self.format.render(&PlacedRecord {
                    topic: self.topic,
                    partition: receipt.partition,
                    leader_epoch: -1,
                    ordinal: self.count,
                    record: &record,
                }))?;
            }
        }
        out.flush()
    }
}
