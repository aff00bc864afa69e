//! The command line of `kafka-console-consumer`, and the part that the share consumer has too.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::common::{Offset, TopicPartition};
use ottla_schema::SchemaType;
use regex::Regex;

use super::assignment::Start;
use super::formatter::Formatter;
use super::settings::ConsumerSettings;
use crate::admin::{EARLIEST, LATEST};
use crate::client::properties::ClientProperties;
use crate::console::client::Client;
use crate::console::{add_pairs, choose_option_name, deprecation_notice, properties_file, schemas};
use crate::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use crate::{Output, ToolError, ToolResult, java};

const ABOUT: &str = "Prints the records of topics to standard output.";
const SCHEMA_ABOUT: &str = "\
Prints the records of topics as JSON, by their schemas. --property also takes schema.registry.url
(http://localhost:8081), basic.auth.user.info, schema.registry.ssl.*, print.schema.ids,
schema.id.separator and preserve.json.field.name. Keys without a schema need key.deserializer.";

#[rustfmt::skip]
pub const COMMON_OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    value("topic", "TOPIC", "The topic to read."),
    value("max-messages", "COUNT", "End after this many records."),
    value("timeout-ms", "MS", "End when no record has come for this long."),
    COMMAND_CONFIG,
    value("command-property", "KEY=VALUE", "A property of the consumer; it wins over the file."),
    value("formatter", "CLASS", "One of Kafka's or Confluent's message formatters."),
    value("formatter-property", "KEY=VALUE", "What is printed: print.timestamp, print.partition, print.offset, print.epoch, print.headers,\n        print.delivery, print.key, print.value, key.separator, line.separator, headers.separator, null.literal,\n        key.deserializer, value.deserializer, headers.deserializer."),
    value("formatter-config", "FILE", "A file of such properties."),
    value("key-deserializer", "CLASS", "One of Kafka's own deserializers, for keys."),
    value("value-deserializer", "CLASS", "One of Kafka's own deserializers, for values."),
    flag("enable-systest-events", "Print shutdown_complete at the end."),
    value("consumer-property", "KEY=VALUE", "The old name of --command-property."),
    value("property", "KEY=VALUE", "The old name of --formatter-property."),
];

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    value("include", "REGEX", "Read all topics whose whole name matches."),
    value("partition", "NUMBER", "Read only this partition, without joining a group."),
    value("offset", "OFFSET", "Where to start in that partition: a number, earliest or latest (the default)."),
    value("group", "GROUP", "The group to join and to commit for. Without one, nothing is committed."),
    flag("from-beginning", "Start at the oldest record where the group has no offset."),
    value("isolation-level", "LEVEL", "read_uncommitted (the default) or read_committed."),
    flag("skip-message-on-error", "Go on after a record that cannot be formatted."),
    value("consumer.config", "FILE", "The old name of --command-config."),
    value("whitelist", "REGEX", "The old name of --include."),
];

/// The topics or the partitions to consume.
pub enum ConsumerSource {
    Topics(Vec<String>),
    Pattern(Regex),
    /// These are read without joining a group.
    Partitions(BTreeMap<TopicPartition, Start>),
}

pub struct ConsumerOptions {
    pub source: ConsumerSource,
    pub settings: ConsumerSettings,
    pub client: Client,
    pub printing: PrintOptions,
}

pub struct PrintOptions {
    pub formatter: Formatter,
    pub max_messages: i64,
    /// Where each unfinished partition ends. Printing is over when none is left.
    pub end_offsets: Option<BTreeMap<TopicPartition, Offset>>,
    pub timeout: Duration,
    pub skips_errors: bool,
    pub prints_events: bool,
}

impl PrintOptions {
    pub fn parse(options: &Options, out: &mut Output) -> ToolResult<Self> {
        let formatter = create_formatter(options, out)?;
        out.flush()?;
        let timeout = options.number::<i64>("timeout-ms")?.and_then(|it| u64::try_from(it).ok());
        Ok(Self {
            formatter,
            max_messages: options
                .number("max-messages")?
                .filter(|it| *it != -1)
                .unwrap_or(i64::MAX),
            end_offsets: None,
            timeout: timeout.map_or(Duration::MAX, Duration::from_millis),
            skips_errors: options.count(&["skip-message-on-error", "reject-message-on-error"]) > 0,
            prints_events: options.has("enable-systest-events"),
        })
    }
}

impl ConsumerOptions {
    pub fn parse(
        schema_type: Option<SchemaType>,
        arguments: &[String],
        out: &mut Output,
    ) -> ToolResult<Self> {
        let about = schema_type.map_or(ABOUT, |_| SCHEMA_ABOUT);
        let mut options =
            Options::parse(about, &[COMMON_OPTIONS, OPTIONS].concat(), arguments, out)?;
        if let Some(schema_type) = schema_type {
            schemas::accept_old_names(&mut options, "consumer", "formatter-property");
            options.set_default("formatter", schemas::class_name(schema_type, "Formatter"));
        }
        let source = parse_source(&options)?;
        let bootstrap = options.required("bootstrap-server")?;
        let properties = client_properties(&options, out)?;
        let printing = PrintOptions::parse(&options, out)?;
        let mut settings = ConsumerSettings::new(&properties)?;
        // As in Java, a topic that only matched a pattern stays deleted.
        settings.creates_topics &= !matches!(source, ConsumerSource::Pattern(_));
        let client = Client::new(bootstrap, &properties, settings.request_timeout)?;
        Ok(Self { source, settings, client, printing })
    }
}

pub fn parse_source(options: &Options) -> ToolResult<ConsumerSource> {
    let reject = |message: &str| Err(options.usage_error(message));
    let pattern = options.value("include")?.or(options.value("whitelist")?);
    match (options.value("topic")?, pattern, options.number::<i32>("partition")?) {
        (None, None, _) | (Some(_), Some(_), _) => {
            reject("Exactly one of the following arguments is required: [topic], [include]")
        }
        (None, _, Some(_)) => reject("The topic is required when partition is specified."),
        (_, _, None) if options.has("offset") => {
            reject("The partition is required when offset is specified.")
        }
        (Some(topic), ..) if topic.trim().is_empty() => Err(ToolError::illegal_argument(
            "Topic collection to subscribe to cannot contain null or empty topic",
        )),
        (_, _, Some(..0)) => reject("The partition cannot be negative."),
        (Some(topic), _, Some(partition)) => {
            let partition = TopicPartition::new(topic, partition);
            Ok(ConsumerSource::Partitions([(partition, parse_offset(options)?)].into()))
        }
        (Some(topic), _, None) => Ok(ConsumerSource::Topics(vec![topic.to_owned()])),
        (_, Some(""), _) => {
            Err(ToolError::illegal_argument("Topic pattern to subscribe to cannot be empty"))
        }
        (None, Some(pattern), None) => Regex::new(pattern)
            .and_then(|_| Regex::new(&format!("^(?:{pattern})$")))
            .map(ConsumerSource::Pattern)
            .map_err(|error| ToolError::exception("java.util.regex.PatternSyntaxException", error)),
    }
}

fn parse_offset(options: &Options) -> ToolResult<Start> {
    let Some(text) = options.value("offset")? else {
        return Ok(Start::Lookup(if options.has("from-beginning") { EARLIEST } else { LATEST }));
    };
    let message = "Options from-beginning and offset cannot be specified together.";
    options.ensure(!options.has("from-beginning"), message)?;
    match (text.to_ascii_lowercase().as_str(), text.parse::<i64>()) {
        ("earliest", _) => Ok(Start::Lookup(EARLIEST)),
        ("latest", _) => Ok(Start::Lookup(LATEST)),
        (_, Ok(offset @ 0..)) => Ok(Start::Position(offset.into())),
        _ => Err(options.usage_error(format!(
            "The provided offset value '{text}' is incorrect. \
             Valid values are 'earliest', 'latest', or a non-negative long."
        ))),
    }
}

/// Returns the name under which an option was given. Like Kafka, prints a deprecation notice to
/// stdout for the old name.
fn given_name<'a>(
    options: &Options,
    old: &'a str,
    new: &'a str,
    out: &mut Output,
) -> ToolResult<&'a str> {
    let name = choose_option_name(options, old, new)?;
    if options.has(old) {
        writeln!(out, "Option {}", deprecation_notice(old, new))?;
    }
    Ok(name)
}

/// The properties from the file and the command line, including `--group`.
pub fn given_properties(
    options: &Options,
    old_file_option: &str,
    out: &mut Output,
) -> ToolResult<ClientProperties> {
    let pairs = given_name(options, "consumer-property", "command-property", out)?;
    let file = given_name(options, old_file_option, "command-config", out)?;
    let file = properties_file(options, file)?;
    let mut properties = file.clone();
    add_pairs(&mut properties, &options.values(pairs));
    let groups = [options.value("group")?, file.get("group.id"), properties.get("group.id")];
    if let Some(group) = resolve_group_id(options, groups.into_iter().flatten().collect())? {
        properties.set("group.id", group);
    }
    Ok(properties)
}

fn client_properties(options: &Options, out: &mut Output) -> ToolResult<ClientProperties> {
    let mut properties = given_properties(options, "consumer.config", out)?;
    if properties.get("group.id").is_none() {
        properties.set("group.id", format!("console-consumer-{}", rand::random::<u32>() % 100_000));
        properties.set_default("enable.auto.commit", "false");
    }
    if options.has("from-beginning") {
        if let Some(other) = properties.get("auto.offset.reset").filter(|it| *it != "earliest") {
            return Err(ToolError::message(format!(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset={other}', \
                 please remove one option"
            )));
        }
        properties.set("auto.offset.reset", "earliest");
    }
    if let Some(level) = options.value("isolation-level")? {
        properties.set("isolation.level", level);
    }
    properties.set_default("client.id", "console-consumer");
    Ok(properties)
}

fn resolve_group_id(options: &Options, mut groups: Vec<&str>) -> ToolResult<Option<String>> {
    groups.sort_unstable();
    groups.dedup();
    match groups[..] {
        [] => Ok(None),
        [_] if options.has("partition") => {
            Err(options.usage_error("Options group and partition cannot be specified together."))
        }
        [group] if group.trim().is_empty() => Err(ToolError::exception(
            "org.apache.kafka.common.errors.InvalidGroupIdException",
            "The configured group.id should not be an empty string or whitespace.",
        )),
        [group] => Ok(Some(group.to_owned())),
        _ => Err(options.usage_error(format!(
            "The group ids provided in different places (directly using '--group', via \
             '--consumer-property', or via '--consumer.config') do not match. \
             Detected group ids: '{}'",
            java::join(groups, "', '")
        ))),
    }
}

fn create_formatter(options: &Options, out: &mut Output) -> ToolResult<Formatter> {
    let pairs = given_name(options, "property", "formatter-property", out)?;
    let mut properties = properties_file(options, "formatter-config")?;
    for option in ["key-deserializer", "value-deserializer"] {
        if let Some(class) = options.value(option)?.filter(|class| !class.is_empty()) {
            properties.set(option.replace('-', "."), class);
        }
    }
    add_pairs(&mut properties, &options.values(pairs));
    Formatter::new(options.value("formatter")?, properties)
}
