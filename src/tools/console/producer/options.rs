//! The command line of `kafka-console-producer`.

use super::reader::LineParser;
use crate::admin::Bootstrap;
use crate::client::properties::ClientProperties;
use crate::console::{
    add_pairs, choose_option_name, complete_properties, deprecation_notice, properties_file,
    unknown_class,
};
use crate::options::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, optional, value,
};
use crate::{Output, ToolResult};

const ABOUT: &str = "Sends each line of standard input to a topic as a record.";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    value("topic", "TOPIC", "The topic to write to."),
    COMMAND_CONFIG,
    value("command-property", "KEY=VALUE", "A property of the producer; it wins over the file."),
    value("reader-property", "KEY=VALUE", "How a line is split: parse.key, key.separator (tab), parse.headers, headers.delimiter (tab),\n        headers.separator (,), headers.key.separator (:), null.marker, ignore.error."),
    value("reader-config", "FILE", "A file of such properties."),
    value("line-reader", "CLASS", "Only Kafka's LineMessageReader is built in."),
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

/// Options that stand for a numeric property: the option, the property and its default.
const SHORTHANDS: &[[&str; 3]] = &[
    ["batch-size", "batch.size", "16384"],
    ["max-partition-memory-bytes", "batch.size", "16384"],
    ["max-block-ms", "max.block.ms", "60000"],
    ["max-memory-bytes", "buffer.memory", "33554432"],
    ["message-send-max-retries", "retries", "3"],
    ["metadata-expiry-ms", "metadata.max.age.ms", "300000"],
    ["request-timeout-ms", "request.timeout.ms", "1500"],
    ["retry-backoff-ms", "retry.backoff.ms", "100"],
    ["socket-buffer-size", "send.buffer.bytes", "102400"],
    // Kafka's tool lingers for a second. The rdkafka crate's flush does not reliably cut that short.
    ["timeout", "linger.ms", "5"],
];

const READERS: &[&str] =
    &["org.apache.kafka.tools.LineMessageReader", "kafka.tools.ConsoleProducer$LineMessageReader"];

pub struct ProducerOptions {
    pub topic: String,
    pub is_sync: bool,
    pub parser: LineParser,
    pub properties: ClientProperties,
}

impl ProducerOptions {
    pub fn parse(arguments: &[String], out: &mut Output) -> ToolResult<Self> {
        let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
        let topic = options.required("topic")?;
        let file = choose_option_name(&options, "command-config", "producer.config")?;
        let pairs = choose_option_name(&options, "command-property", "producer-property")?;
        let reader_pairs = choose_option_name(&options, "reader-property", "property")?;
        print_deprecations(&options, out)?;
        let bootstrap = bootstrap(&options)?;

        if let Some(class) = options.value("line-reader")?.filter(|it| !READERS.contains(it)) {
            return Err(unknown_class(class, READERS[0]));
        }
        let mut reader = properties_file(&options, "reader-config")?;
        reader.set("topic", topic);
        add_pairs(&mut reader, &options.values(reader_pairs));
        let topic = reader.verbatim("topic").unwrap_or(topic).to_owned();
        let parser = LineParser::new(reader)?;

        let mut properties = properties_file(&options, file)?;
        add_pairs(&mut properties, &options.values(pairs));
        add_shorthands(&options, &mut properties, out)?;
        complete_properties(&mut properties, bootstrap)?;
        Ok(Self { topic, is_sync: options.has("sync"), parser, properties })
    }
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
    properties.set_default("max.request.size", "1048576");
    if options.has("sync") {
        properties.set_default("linger.ms", "0");
    }
    for [option, key, default] in SHORTHANDS {
        match options.number::<i64>(option)? {
            Some(number) => properties.set(*key, number.to_string()),
            None => properties.set_default(key, default),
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
