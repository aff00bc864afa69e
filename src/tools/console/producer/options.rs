//! The command line and the properties of `kafka-console-producer`.

use std::time::Duration;

use ottla_base::common::millis;
use ottla_protocol::batch::{Codec, Compression};
use ottla_schema::SchemaType;

use super::partitioner::Partitioner;
use super::reader::LineParser;
use super::sender::Sender;
use crate::admin::Bootstrap;
use crate::client::ClientError;
use crate::client::properties::ClientProperties;
use crate::client::registry::RegistryClient;
use crate::console::client::Client;
use crate::console::schemas::{self, RecordEncoder};
use crate::console::{
    add_pairs, choose_option_name, deprecation_notice, properties_file, unknown_class,
};
use crate::options::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, optional, value,
};
use crate::{Output, ToolResult};

const ABOUT: &str = "Sends each line of standard input to a topic as a record.";
const SCHEMA_ABOUT: &str = "\
Sends each line of JSON to a topic as a record with a schema. --property also takes
schema.registry.url (http://localhost:8081), basic.auth.user.info, schema.registry.ssl.*,
auto.register, use.latest.version, normalize.schemas, key.serializer, and after value. or key.:
schema, schema.file, schema.id, schema.full.name, refs, subject.name.strategy, schema.id.serializer.";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    value("topic", "TOPIC", "The topic to write to."),
    COMMAND_CONFIG,
    value("command-property", "KEY=VALUE", "A property of the producer; it wins over the file."),
    value("reader-property", "KEY=VALUE", "How a line is split: parse.key, key.separator (tab), parse.headers, headers.delimiter (tab),\n        headers.separator (,), headers.key.separator (:), null.marker, ignore.error."),
    value("reader-config", "FILE", "A file of such properties."),
    value("line-reader", "CLASS", "Kafka's LineMessageReader, or one of Confluent's message readers."),
    flag("sync", "Wait for each record's acknowledgement, and fail at the first error."),
    optional("compression-codec", "CODEC", "none, gzip, snappy, lz4 or zstd; gzip if no codec follows."),
    value("batch-size", "BYTES", "Sets batch.size (16384)."),
    value("max-block-ms", "MS", "How long a record may wait for its topic or for memory (60000)."),
    value("max-memory-bytes", "BYTES", "Sets buffer.memory (33554432)."),
    value("message-send-max-retries", "COUNT", "Sets retries (3)."),
    value("metadata-expiry-ms", "MS", "Sets metadata.max.age.ms (300000)."),
    value("request-required-acks", "ACKS", "Sets acks (-1)."),
    value("request-timeout-ms", "MS", "Sets request.timeout.ms (1500)."),
    value("retry-backoff-ms", "MS", "Sets retry.backoff.ms (100)."),
    value("socket-buffer-size", "BYTES", "Sets send.buffer.bytes (102400)."),
    value("timeout", "MS", "Sets linger.ms, the longest wait for a batch to fill (5)."),
    value("broker-list", "HOST:PORT,...", "The old name of --bootstrap-server."),
    value("max-partition-memory-bytes", "BYTES", "The old name of --batch-size."),
    value("producer-property", "KEY=VALUE", "The old name of --command-property."),
    value("producer.config", "FILE", "The old name of --command-config."),
    value("property", "KEY=VALUE", "The old name of --reader-property."),
];

/// Options that stand for a numeric property.
const SHORTHANDS: &[[&str; 2]] = &[
    ["batch-size", "batch.size"],
    ["max-partition-memory-bytes", "batch.size"],
    ["max-block-ms", "max.block.ms"],
    ["max-memory-bytes", "buffer.memory"],
    ["message-send-max-retries", "retries"],
    ["metadata-expiry-ms", "metadata.max.age.ms"],
    ["request-timeout-ms", "request.timeout.ms"],
    ["retry-backoff-ms", "retry.backoff.ms"],
    ["socket-buffer-size", "send.buffer.bytes"],
    ["timeout", "linger.ms"],
];

/// `request.timeout.ms` is only 1.5 seconds by default, so the tool waits this much longer for a
/// response than it lets the leader wait for its followers.
pub const RESPONSE_MARGIN: Duration = Duration::from_secs(15);

const READERS: &[&str] =
    &["org.apache.kafka.tools.LineMessageReader", "kafka.tools.ConsoleProducer$LineMessageReader"];

pub struct ProducerOptions {
    pub is_sync: bool,
    pub parser: LineParser,
    pub encoder: Option<RecordEncoder>,
    pub partitioner: Partitioner,
    pub sender: Sender,
}

impl ProducerOptions {
    pub fn parse(
        schema_type: Option<SchemaType>,
        arguments: &[String],
        out: &mut Output,
    ) -> ToolResult<Self> {
        let about = schema_type.map_or(ABOUT, |_| SCHEMA_ABOUT);
        let mut options = Options::parse(about, OPTIONS, arguments, out)?;
        if let Some(schema_type) = schema_type {
            schemas::accept_old_names(&mut options, "producer", "reader-property");
            options.set_default("line-reader", schemas::class_name(schema_type, "Reader"));
        }
        let topic = options.required("topic")?;
        let file = choose_option_name(&options, "command-config", "producer.config")?;
        let pairs = choose_option_name(&options, "command-property", "producer-property")?;
        let reader_pairs = choose_option_name(&options, "reader-property", "property")?;
        print_deprecations(&options, out)?;
        let bootstrap = bootstrap(&options)?;

        let class = options.value("line-reader")?.unwrap_or(READERS[0]);
        let schema_type = schemas::type_of_class(class, "Reader");
        if schema_type.is_none() && !READERS.contains(&class) {
            return Err(unknown_class(class, READERS[0]));
        }
        let mut reader = properties_file(&options, "reader-config")?;
        reader.set("topic", topic);
        add_pairs(&mut reader, &options.values(reader_pairs));
        let topic = reader.verbatim("topic").unwrap_or(topic).to_owned();
        let (parser, encoder) = match schema_type {
            None => (LineParser::new(reader, &[])?, None),
            Some(schema_type) => {
                let registry = RegistryClient::new(&mut reader)?;
                let parser = LineParser::new(reader.clone(), RecordEncoder::KEYS)?;
                (parser, Some(RecordEncoder::new(schema_type, &reader, registry)?))
            }
        };

        let mut properties = properties_file(&options, file)?;
        add_pairs(&mut properties, &options.values(pairs));
        add_shorthands(&options, &mut properties, out)?;
        let sender = create_sender(bootstrap, &properties, topic)?;
        let partitioner = Partitioner::new(&properties, sender.settings.batch_bytes_max)?;
        Ok(Self { is_sync: options.has("sync"), parser, encoder, partitioner, sender })
    }
}

pub fn create_sender(
    bootstrap: &str,
    properties: &ClientProperties,
    topic: String,
) -> ToolResult<Sender> {
    let settings = ProducerSettings::new(properties)?;
    let timeout = millis(settings.request_timeout_ms) + RESPONSE_MARGIN;
    Ok(Sender::new(Client::new(bootstrap, properties, timeout)?, settings, topic))
}

fn print_deprecations(options: &Options, out: &mut Output) -> ToolResult {
    let successors = [
        ["producer-property", "command-property"],
        ["producer.config", "command-config"],
        ["property", "reader-property"],
    ];
    for [old, new] in successors.into_iter().filter(|[old, _]| options.has(old)) {
        writeln!(out, "Warning: {}", deprecation_notice(old, new))?;
    }
    if options.has("max-partition-memory-bytes") {
        writeln!(
            out,
            "Warning: --max-partition-memory-bytes is deprecated and will be removed in \
             Apache Kafka 5.0. Use --batch-size instead."
        )?;
    }
    out.flush()
}

fn bootstrap(options: &Options) -> ToolResult<&str> {
    let list = options.value("bootstrap-server")?.or(options.value("broker-list")?);
    match list.filter(|list| !list.trim().is_empty()) {
        None => Err(options.usage_error("Error while validating the bootstrap address")),
        Some(list) if Bootstrap::Brokers(list).addresses().is_err() => {
            Err(options.usage_error("Please provide valid host:port like host1:9091,host2:9092"))
        }
        Some(list) => Ok(list),
    }
}

fn add_shorthands(
    options: &Options,
    properties: &mut ClientProperties,
    out: &mut Output,
) -> ToolResult {
    properties.set_default("client.id", "console-producer");
    properties.set_default("retry.backoff.ms", "100");
    properties.set_default("send.buffer.bytes", "102400");
    for [option, key] in SHORTHANDS {
        if let Some(number) = options.number::<i64>(option)? {
            properties.set(*key, number.to_string());
        }
    }
    if let Some(acks) = options.value("request-required-acks")? {
        properties.set("acks", acks);
    }
    let codec = options.value("compression-codec")?.filter(|codec| !codec.is_empty());
    let codec = codec.unwrap_or(if options.has("compression-codec") { "gzip" } else { "none" });
    if properties.get("compression.type").is_some_and(|other| other != codec) {
        out.warn(
            "Warning: compression.type has no effect, as in Kafka's tool. Use --compression-codec.",
        );
    }
    properties.set("compression.type", codec);
    Ok(())
}

/// A fraction is allowed, as in librdkafka.
fn linger(properties: &ClientProperties) -> Result<Duration, ClientError> {
    properties.millis("linger.ms", 5).or_else(|error| {
        let ms = properties.get("linger.ms").and_then(|text| text.parse::<f64>().ok());
        ms.and_then(|ms| Duration::try_from_secs_f64(ms / 1000.0).ok()).ok_or(error)
    })
}

/// The properties of Java's producer.
pub struct ProducerSettings {
    pub acks: i16,
    pub is_idempotent: bool,
    pub retries: i64,
    pub in_flight_max: usize,
    pub codec: Codec,
    pub linger: Duration,
    pub max_block: Duration,
    pub delivery_timeout: Duration,
    /// How long the leader waits for its followers.
    pub request_timeout_ms: i32,
    pub batch_bytes_max: usize,
    pub request_bytes_max: usize,
    pub buffer_bytes_max: usize,
}

impl ProducerSettings {
    pub fn new(properties: &ClientProperties) -> Result<Self, ClientError> {
        if let Some(id) = properties.get("transactional.id") {
            let reason = "the console producer begins no transactions";
            return Err(ClientError::invalid_value("transactional.id", id, reason));
        }
        let count = |key, default| properties.at_least(key, 0, default).map(|it| it as usize);
        let acks = properties.choice("acks", &["all", "-1", "0", "1"])?.parse().unwrap_or(-1);
        let retries = properties.at_least("retries", 0, 3)?;
        let in_flight_max = count("max.in.flight.requests.per.connection", 5)?.max(1);
        // Java disables idempotence on conflicting settings, unless it is explicitly enabled.
        let allows_idempotence = acks == -1 && retries > 0;
        let is_idempotent = properties.boolean("enable.idempotence", allows_idempotence)?;
        if is_idempotent && !(allows_idempotence && in_flight_max <= 5) {
            let text = "The idempotent producer needs acks=all, retries above 0, and \
                        max.in.flight.requests.per.connection of at most 5.";
            return Err(ClientError::Config(text.to_owned()));
        }
        let linger = linger(properties)?;
        let delivery_timeout = match properties.millis("delivery.timeout.ms", 120_000)? {
            Duration::ZERO => Duration::MAX,
            timeout => timeout,
        };
        if delivery_timeout <= linger {
            let text =
                "delivery.timeout.ms must be larger than linger.ms, or records expire unsent.";
            return Err(ClientError::Config(text.to_owned()));
        }
        let request_bytes_max = count("max.request.size", 1 << 20)?;
        Ok(Self {
            acks,
            is_idempotent,
            retries,
            in_flight_max,
            codec: codec(properties)?,
            linger,
            max_block: properties.millis("max.block.ms", 60_000)?,
            delivery_timeout,
            request_timeout_ms: properties.int("request.timeout.ms", 1500)?,
            batch_bytes_max: count("batch.size", 16384)?.min(request_bytes_max),
            request_bytes_max,
            buffer_bytes_max: count("buffer.memory", 32 << 20)?,
        })
    }

    pub fn record_bytes_max(&self) -> usize {
        self.request_bytes_max.min(self.buffer_bytes_max)
    }
}

fn codec(properties: &ClientProperties) -> Result<Codec, ClientError> {
    let names = ["none", "gzip", "snappy", "lz4", "zstd"];
    let name = properties.choice("compression.type", &names)?;
    // A topic's levels have the same names and ranges.
    for key in ["compression.gzip.level", "compression.lz4.level", "compression.zstd.level"] {
        if let Some(level) = properties.get(key) {
            ottla_config::topic::validate(key, level)
                .map_err(|error| ClientError::Config(error.to_string()))?;
        }
    }
    let id = names.iter().position(|it| *it == name).unwrap_or_default();
    let codec = Codec::with_default_level(Compression::ALL[id]);
    let level = properties.number(&format!("compression.{name}.level"))?;
    Ok(Codec { level: level.unwrap_or(codec.level), ..codec })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compression_level_must_be_in_the_range_of_its_codec() {
        for (name, valid, invalid) in [
            ("gzip", [1, 9], [-2, 10]),
            ("lz4", [1, 17], [0, 18]),
            ("zstd", [-131_072, 22], [-131_073, 23]),
        ] {
            let read = |level: i32| {
                let mut properties = ClientProperties::default();
                properties.set("compression.type", name);
                properties.set(format!("compression.{name}.level"), level.to_string());
                codec(&properties).map(|codec| codec.level).ok()
            };
            assert_eq!((valid.map(read), invalid.map(read)), (valid.map(Some), [None; 2]));
        }
    }

    #[test]
    fn settings_that_would_lose_or_repeat_records_by_mistake_are_refused() {
        for [key, value] in [["linger.ms", "120000"], ["enable.idempotence", "yes"]] {
            let mut properties = ClientProperties::default();
            properties.set(key, value);
            let error = ProducerSettings::new(&properties).err().unwrap();
            assert!(error.to_string().contains(key), "{error}");
        }
    }
}
