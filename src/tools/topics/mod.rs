//! `kafka-topics`: lists, describes, creates, enlarges and deletes topics.

mod changes;
mod describe;

use super::admin::{Admin, Topics};
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::topic_filter::TopicFilter;
use super::{Output, ToolError, ToolResult, java};
pub use changes::await_metadata;

const ABOUT: &str = "Lists, describes, creates, enlarges and deletes topics.";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("list", "Print the names of topics."),
    flag("describe", "Print the settings and partitions of topics."),
    flag("create", "Create a topic."),
    flag("alter", "Add partitions to topics. Settings are changed with kafka-configs."),
    flag("delete", "Delete topics."),
    value("topic", "NAME", "The topic. Except with --create, it is a regular expression."),
    value("topic-id", "ID", "Describe the topic that has this id."),
    value("partitions", "COUNT", "How many partitions the topic is to have. Default: the broker's."),
    value("replication-factor", "COUNT", "How many replicas a partition has. Default: the broker's."),
    value("replica-assignment", "ID:ID,ID:ID,...", "The brokers of each partition, from partition 0 on."),
    value("config", "KEY=VALUE", "A setting of the new topic. May be repeated."),
    value("delete-config", "KEY", "Has no effect since Kafka 4.0; use kafka-configs."),
    flag("if-exists", "Do not fail if no topic matches."),
    flag("if-not-exists", "Do not fail if the topic to create is there already."),
    flag("exclude-internal", "Leave out Kafka's own topics, such as __consumer_offsets."),
    flag("topics-with-overrides", "Describe only topics with settings that are not defaults."),
    flag("under-replicated-partitions", "Describe only partitions with replicas that are not in sync."),
    flag("under-min-isr-partitions", "Describe only partitions with fewer than min.insync.replicas in sync."),
    flag("at-min-isr-partitions", "Describe only partitions with exactly min.insync.replicas in sync."),
    flag("unavailable-partitions", "Describe only partitions without a live leader."),
    value("partition-size-limit-per-response", "COUNT", "How many partitions to ask for at a time. Default: 2000."),
];

const ACTIONS: &[&str] = &["list", "describe", "create", "alter", "delete"];

/// The options that pick partitions by their health.
const HEALTH_FILTERS: &[&str] = &[
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    check_required(&options, out)?;
    check_combinations(&options)?;
    let mut admin = Admin::from_options(&options)?;
    let result = run_action(&options, &mut admin, out);
    if let Err(ToolError::Exception(exception)) = &result {
        writeln!(out, "Error while executing topic command : {}", exception.message)?;
    }
    result
}

fn run_action(options: &Options, admin: &mut Admin, out: &mut Output) -> ToolResult {
    if options.has("create") {
        changes::create(options, admin, out)
    } else if options.has("alter") {
        changes::add_partitions(options, admin)
    } else if options.has("delete") {
        changes::delete(options, admin)
    } else if options.has("describe") {
        describe::describe(options, admin, out)
    } else {
        writeln!(out, "{}", java::join(matching_topics(options, admin)?.keys(), "\n"))
    }
}

fn check_required(options: &Options, out: &mut Output) -> ToolResult {
    let message = "Command must include exactly one action: --list, --describe, --create, --alter or --delete";
    options.ensure(options.count(ACTIONS) == 1, message)?;
    if options.has("delete-config") {
        out.warn("delete-config option is no longer supported; use kafka-configs.");
    }
    for name in ["topic-id", "partition-size-limit-per-response"] {
        if options.has(name) && !options.has("describe") {
            out.warn(format!("Warning: --{name} has no effect without --describe."));
        }
    }
    if !options.has("bootstrap-server") {
        return Err(ToolError::illegal_argument("--bootstrap-server must be specified"));
    }
    if options.has("describe") && options.has("if-exists") {
        match options.count(&["topic", "topic-id"]) {
            0 => {
                return Err(
                    options.usage_error("--topic or --topic-id is required to describe a topic")
                );
            }
            1 => {}
            _ => writeln!(
                out,
                "Only topic id will be used when both --topic and --topic-id are specified and \
                 topicId is not Uuid.ZERO_UUID"
            )?,
        }
    }
    if options.count(&["list", "describe"]) == 0 {
        options.require("topic")?;
    }
    if options.has("alter") {
        if options.has("config") {
            return Err(options.usage_error(
                "Option combination \"[[bootstrap-server], [config]]\" can't be used with option \
                 \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)",
            ));
        }
        options.require("partitions")?;
    }
    Ok(())
}

fn check_combinations(options: &Options) -> ToolResult {
    let only_with = |name: &str, actions: &[&str]| {
        let mut others = ACTIONS.iter().filter(|action| !actions.contains(action));
        others.try_for_each(|other| options.exclude(name, &[other]))
    };
    only_with("config", &["create"])?;
    only_with("partitions", &["create", "alter"])?;
    only_with("replication-factor", &["create"])?;
    only_with("replica-assignment", &["create", "alter"])?;
    if options.has("create") {
        options.exclude("replica-assignment", &["partitions", "replication-factor"])?;
    }
    for report in HEALTH_FILTERS {
        only_with(report, &["describe"])?;
        options.exclude(report, &["topics-with-overrides"])?;
    }
    only_with("topics-with-overrides", &["describe"])?;
    only_with("if-exists", &["alter", "delete", "describe"])?;
    only_with("if-not-exists", &["create"])?;
    only_with("exclude-internal", &["list", "describe"])
}

fn visible_topics(options: &Options, admin: &mut Admin) -> ToolResult<Topics> {
    let mut topics = admin.list_topics()?;
    topics.retain(|_, topic| !(topic.is_internal && options.has("exclude-internal")));
    Ok(topics)
}

fn matching_topics(options: &Options, admin: &mut Admin) -> ToolResult<Topics> {
    let filter = TopicFilter::new(options.value("topic")?)?;
    let mut topics = visible_topics(options, admin)?;
    topics.retain(|name, _| filter.matches(name));
    Ok(topics)
}

/// As [`matching_topics`], but a `--topic` that matches nothing is an error without `--if-exists`.
fn existing_topics(options: &Options, admin: &mut Admin) -> ToolResult<Topics> {
    let topics = matching_topics(options, admin)?;
    match options.value("topic")? {
        Some(name) if !name.is_empty() && topics.is_empty() && !options.has("if-exists") => {
            Err(ToolError::illegal_argument(format!("Topic '{name}' does not exist as expected")))
        }
        _ => Ok(topics),
    }
}
