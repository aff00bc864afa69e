//! `kafka-get-offsets`: the offsets of partitions at their start, their end or a time.

use std::ops::RangeInclusive;

use super::admin::{Admin, Bootstrap, EARLIEST, LATEST, partitions_in};
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::topic_filter::TopicFilter;
use super::{Output, ToolError, ToolResult, ensure, java};
use ottla_base::common::{CompactSort, NO_OFFSET, TopicPartition};

const ABOUT: &str = "Prints TOPIC:PARTITION:OFFSET for the start or end of partitions, or a time.";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    value("broker-list", "HOST:PORT,...", "Kafka 3's name for --bootstrap-server."),
    COMMAND_CONFIG,
    value("topic", "REGEX", "The topics. Default: all."),
    value("partitions", "N,N,...", "The partitions of these topics. Default: all."),
    value("topic-partitions", "REGEX[:N|:FROM-TO],...", "Topics, each with its partitions. TO is not included; REGEX, FROM and TO may be left out."),
    value("time", "TIME", "Milliseconds since 1970, or latest (-1, the default), earliest (-2), max-timestamp (-3),\n        earliest-local (-4), latest-tiered (-5), earliest-pending-upload (-6)."),
    flag("exclude-internal-topics", "Leave out Kafka's own topics, such as __consumer_offsets."),
];

const SPECIAL_TIMESTAMPS: &[(&str, i64)] = &[
    ("latest", LATEST),
    ("earliest", EARLIEST),
    ("max-timestamp", -3),
    ("earliest-local", -4),
    ("latest-tiered", -5),
    ("earliest-pending-upload", -6),
];

struct PartitionFilter {
    topics: TopicFilter,
    /// Without a range every partition matches.
    partitions: Vec<RangeInclusive<i32>>,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    let brokers = match options.value("broker-list")? {
        Some(brokers) if !options.has("bootstrap-server") => brokers,
        _ => options.required("bootstrap-server")?,
    };
    print_offsets(&options, brokers, out).map_err(|error| match error {
        ToolError::Exit(_) => error,
        _ => ToolError::message(format!("Error occurred: {error}")),
    })
}

fn print_offsets(options: &Options, brokers: &str, out: &mut Output) -> ToolResult {
    let filters = parse_filters(options)?;
    let timestamp = options.value("time")?.map_or(Ok(LATEST), timestamp)?;
    let mut admin =
        Admin::from_config_file(Bootstrap::Brokers(brokers), options.value("command-config")?)?;
    let mut topics = admin.list_topics()?;
    topics.retain(|_, topic| !(topic.is_internal && options.has("exclude-internal-topics")));
    let mut partitions = Vec::from_iter(partitions_in(&topics).map(|(partition, _)| partition));
    partitions.retain(|partition| filters.iter().any(|filter| filter.matches(partition)));
    let message = "Could not match any topic-partitions with the specified filters";
    ensure(!partitions.is_empty(), message)?;
    // Kafka sorts by the text, so partition 10 comes before partition 2.
    partitions.compact_sort_by_key(TopicPartition::to_string);
    let offsets = admin.list_offsets(&partitions, timestamp);
    for partition in &partitions {
        match &offsets[partition] {
            Ok(NO_OFFSET) => {}
            Ok(offset) => writeln!(out, "{}:{}:{offset}", partition.topic, partition.partition)?,
            Err(error) => out.warn(format!(
                "Skip getting offsets for topic-partition {partition} due to error: {error}"
            )),
        }
    }
    Ok(())
}

fn timestamp(text: &str) -> ToolResult<i64> {
    let special =
        SPECIAL_TIMESTAMPS.iter().find(|(name, _)| *name == text).map(|(_, number)| *number);
    special.or_else(|| text.parse().ok()).ok_or_else(|| {
        let times = SPECIAL_TIMESTAMPS.iter().map(|(name, number)| format!("{number} or {name}"));
        ToolError::message(format!(
            "Malformed time argument {text}. Please use {}, or a specified long format timestamp",
            java::join(times, " / ")
        ))
    })
}

fn parse_filters(options: &Options) -> ToolResult<Vec<PartitionFilter>> {
    if let Some(list) = options.value("topic-partitions")? {
        if options.count(&["topic", "partitions"]) > 0 {
            let message = "--topic-partitions cannot be used with --topic or --partitions";
            return Err(ToolError::message(message));
        }
        return java::split(list, ',').into_iter().map(PartitionFilter::parse).collect();
    }
    let list = options.value("partitions")?.unwrap_or_default();
    let indexes = list.split_terminator(',').map(|index| index.parse().map(|index| index..=index));
    let partitions = indexes.collect::<Result<_, _>>().map_err(|_| {
        ToolError::message(format!(
            "--partitions expects a comma separated list of numeric partition ids, but received: {list}"
        ))
    })?;
    Ok(vec![PartitionFilter { topics: TopicFilter::new(options.value("topic")?)?, partitions }])
}

impl PartitionFilter {
    fn parse(text: &str) -> ToolResult<Self> {
        let (topics, range) = text.split_once(':').unwrap_or((text, ""));
        let bound = |digits: &str, default: i32| match digits {
            "" => Ok(default),
            _ if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                Ok(java::parse_number(digits)?)
            }
            _ => Err(ToolError::message(format!("Invalid rule specification: {text}"))),
        };
        let (first, last) = match range.split_once('-') {
            Some((from, to)) => (bound(from, 0)?, bound(to, i32::MAX)? - 1),
            None => (bound(range, 0)?, bound(range, i32::MAX)?),
        };
        let topics = TopicFilter::new(Some(topics).filter(|topics| !topics.is_empty()))?;
        let range = first..=last;
        Ok(Self { topics, partitions: vec![range] })
    }

    fn matches(&self, partition: &TopicPartition) -> bool {
        let is_in_range = self.partitions.iter().any(|range| range.contains(&partition.partition));
        (is_in_range || self.partitions.is_empty()) && self.topics.matches(&partition.topic)
    }
}
