//! `rpk topic consume`, on the console consumer.

use std::time::Duration;

use clap::{ArgAction, Parser, ValueEnum};
use jiff::{SignedDuration, Timestamp};
use ottla_base::common::{IntoBTree, TopicPartition};
use regex::Regex;

use super::connection::Connection;
use super::format::{JsonFormat, OutputFormat, PlacedRecord};
use super::offsets::OffsetRange;
use super::topic;
use crate::admin::{Admin, partitions_in};
use crate::client::properties::ClientProperties;
use crate::console::Client;
use crate::console::consumer::{
    self, ConsumerOptions, ConsumerSettings, ConsumerSource, Formatter, PrintOptions, Start,
};
use crate::{Output, ToolError, ToolResult, ensure, java};

/// Print the records of topics.
#[derive(Parser)]
#[command(name = "rpk topic consume")]
pub struct ConsumeOptions {
    #[arg(required = true)]
    topics: Vec<String>,
    /// json, or text with %t (topic), %k (key), %v (value), their lengths %T, %K and %V,
    /// %h{FORMAT} (each header), %H (their number), %p (partition), %o (offset), %e (leader epoch),
    /// %d (timestamp) and %i (count). %t, %k and %v may be followed by {hex}, {base64} or
    /// {base64raw}, and %d by {strftime[%F %T]}.
    #[arg(short, long, default_value = "json")]
    format: String,
    /// start, end, +N after the start, -N before the end, FROM, FROM:TO, :TO or :end. After an @,
    /// FROM and TO are times: Unix seconds or milliseconds, 2026-02-14, 2026-02-14T10:00:00Z or -1h.
    #[arg(short, long, default_value = "start", value_parser = parse_range)]
    offset: OffsetRange,
    /// End after this many records. Default: no limit.
    #[arg(short, long)]
    num: Option<u32>,
    /// Read only these partitions.
    #[arg(short, long, value_delimiter = ',', conflicts_with = "group")]
    partitions: Vec<i32>,
    /// Take the topics as regular expressions.
    #[arg(short, long)]
    regex: bool,
    /// The group to join and to commit for.
    #[arg(short, long)]
    group: Option<String>,
    #[arg(short, long, default_value = "cooperative-sticky")]
    balancer: Balancer,
    /// Skip aborted transactions, and wait for open ones.
    #[arg(long)]
    read_committed: bool,
    /// Print JSON on several lines.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "true", default_missing_value = "true")]
    pretty_print: bool,
    /// Print JSON with the size of the value in its place.
    #[arg(long)]
    meta_only: bool,
    #[arg(long, default_value_t = 1 << 20)]
    fetch_max_bytes: u32,
    #[arg(long, default_value = "100ms")]
    fetch_max_wait: SignedDuration,
    /// Read from the replicas in this rack.
    #[arg(long)]
    rack: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Balancer {
    Range,
    Roundrobin,
    CooperativeSticky,
}

fn parse_range(text: &str) -> Result<OffsetRange, &'static str> {
    OffsetRange::parse(text, Timestamp::now().as_millisecond())
        .ok_or("it is no offset, time or range")
}

impl ConsumeOptions {
    fn properties(&self, connection: &Connection) -> ToolResult<ClientProperties> {
        let mut properties = connection.properties()?;
        let assignor = match self.balancer {
            Balancer::Range => "org.apache.kafka.clients.consumer.RangeAssignor",
            Balancer::Roundrobin => "org.apache.kafka.clients.consumer.RoundRobinAssignor",
            Balancer::CooperativeSticky => {
                "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"
            }
        };
        properties.set("partition.assignment.strategy", assignor);
        properties.set("group.id", self.group.as_deref().unwrap_or_default());
        properties.set("enable.auto.commit", self.group.is_some().to_string());
        properties.set("auto.offset.reset", "earliest");
        properties.set("allow.auto.create.topics", "false");
        properties.set("client.rack", self.rack.as_deref().unwrap_or_default());
        properties.set("fetch.max.bytes", self.fetch_max_bytes.to_string());
        properties.set("fetch.max.wait.ms", self.fetch_max_wait.as_millis().to_string());
        if self.read_committed {
            properties.set("isolation.level", "read_committed");
        }
        Ok(properties)
    }

    fn printing(&self) -> ToolResult<PrintOptions> {
        let json = JsonFormat { is_pretty: self.pretty_print, omits_value: self.meta_only };
        let text =
            (self.format != "json").then(|| OutputFormat::parse(&self.format)).transpose()?;
        let mut ordinal = 0;
        let formatter = Formatter::Function(Box::new(move |it| {
            ordinal += 1;
            let placed = &PlacedRecord {
                topic: &it.topic,
                partition: it.partition,
                leader_epoch: it.position().leader_epoch,
                ordinal,
                record: &it.record,
            };
            text.as_ref().map_or_else(|| json.render(placed), |text| text.render(placed))
        }));
        Ok(PrintOptions {
            formatter,
            max_messages: self.num.filter(|count| *count > 0).map_or(i64::MAX, i64::from),
            end_offsets: None,
            timeout: Duration::MAX,
            skips_errors: false,
            prints_events: false,
        })
    }

    fn pattern(&self) -> ToolResult<Regex> {
        let choices = java::join(self.topics.iter().map(|it| format!("(?:{it})")), "|");
        Regex::new(&choices).map_err(ToolError::message)
    }

    fn subscription(&self, admin: &mut Admin) -> ToolResult<ConsumerSource> {
        if self.regex {
            return self.pattern().map(ConsumerSource::Pattern);
        }
        Ok(ConsumerSource::Topics(topic::find(admin, &self.topics)?.into_keys().collect()))
    }

    fn find_partitions(&self, admin: &mut Admin) -> ToolResult<Vec<TopicPartition>> {
        let topics = if self.regex {
            let pattern = self.pattern()?;
            let mut topics = admin.list_topics()?;
            topics.retain(|name, topic| !topic.is_internal && pattern.is_match(name));
            ensure(!topics.is_empty(), "No topic matches. To wait for one, use --group.")?;
            topics
        } else {
            topic::find(admin, &self.topics)?
        };
        let mut partitions = Vec::from_iter(partitions_in(&topics).map(|(partition, _)| partition));
        for index in &self.partitions {
            let exists = partitions.iter().any(|it| it.partition == *index);
            ensure(exists, format!("There is no partition {index}."))?;
        }
        partitions
            .retain(|it| self.partitions.is_empty() || self.partitions.contains(&it.partition));
        Ok(partitions)
    }
}

pub fn consume(options: &ConsumeOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    let result = prepare(options, connection).and_then(|it| consumer::print_until_stopped(it, out));
    result.map_err(|error| topic::failure("unable to consume", error))
}

fn prepare(options: &ConsumeOptions, connection: &Connection) -> ToolResult<ConsumerOptions> {
    let mut printing = options.printing()?;
    let properties = options.properties(connection)?;
    let mut settings = ConsumerSettings::new(&properties)?;
    let OffsetRange { start, end } = options.offset;
    let admin = &mut connection.admin()?;
    let source = if options.group.is_some() {
        settings.reset_timestamp = start.timestamp();
        let is_supported = settings.reset_timestamp.is_some() && end.is_none();
        ensure(is_supported, "With --group, --offset takes only start, end or @TIME.")?;
        options.subscription(admin)?
    } else {
        let partitions = options.find_partitions(admin)?;
        let mut starts = start.look_up(admin, &partitions)?;
        if let Some(end) = end {
            let mut ends = end.look_up(admin, &partitions)?;
            ends.retain(|partition, end| starts[partition] < *end);
            starts.retain(|partition, _| ends.contains_key(partition));
            printing.end_offsets = Some(ends);
        }
        let starts = starts.into_iter().map(|(it, offset)| (it, Start::Position(offset.into())));
        ConsumerSource::Partitions(starts.into_btree_map())
    };
    let client = Client::new(&connection.bootstrap(), &properties, settings.request_timeout)?;
    Ok(ConsumerOptions { source, settings, client, printing })
}
