//! The options of the tools for groups, and their valid combinations.

use super::GroupKind;
use crate::options::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, optional, value,
};
use crate::{Output, ToolResult, java};

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    value("timeout", "MS", "How long to wait for each answer of the cluster (default: 30000)."),
    flag("list", "List the groups."),
    flag("describe", "Show the offsets, the members or the state of groups."),
    flag("delete", "Delete groups that have no members, with their offsets."),
    flag("delete-offsets", "Delete the offsets that one group has for the given topics."),
    flag("reset-offsets", "Set the offsets of groups that have no members. Needs --execute to take effect."),
    value("group", "GROUP", "The group. May be repeated."),
    flag("all-groups", "Every group of this kind."),
    flag("offsets", "With --describe: the offset and lag of each partition (the default)."),
    flag("members", "With --describe: the members."),
    optional("state", "STATE,...", "With --describe: the state. With --list: show states, or list only these."),
    flag("verbose", "With --describe: show epochs and assignments too."),
    flag("dry-run", "With --reset-offsets: only show the new offsets."),
    flag("execute", "With --reset-offsets: commit the new offsets."),
    flag("export", "With --reset-offsets: print CSV that --from-file reads."),
    flag("to-earliest", "Reset to the start of each partition."),
    flag("to-latest", "Reset to the end of each partition."),
    flag("to-current", "Reset to the committed offset, or to the end where there is none."),
    value("to-offset", "OFFSET", "Reset to this offset."),
    value("to-datetime", "YYYY-MM-DDThh:mm:ss.sss", "Reset to the first record from this time on (UTC, unless a zone follows)."),
    value("from-file", "FILE", "Reset to the offsets in a file with lines of [group,]topic,partition,offset."),
];

#[rustfmt::skip]
const CONSUMER_OPTIONS: &[OptionSpec] = &[
    optional("type", "TYPE,...", "With --list: show types, or list only these (classic, consumer)."),
    value("validate-regex", "REGEX", "Check a subscription pattern against the syntax of RE2. Needs no broker."),
];

#[rustfmt::skip]
const TOPIC_OPTIONS: &[OptionSpec] = &[
    value("topic", "TOPIC[:0,1,...]", "A topic, or some of its partitions. May be repeated."),
    flag("all-topics", "With --reset-offsets: every partition for which the group has an offset."),
];

#[rustfmt::skip]
const RELATIVE_OPTIONS: &[OptionSpec] = &[
    value("shift-by", "NUMBER", "Add this number, which may be negative, to the committed offset."),
    value("by-duration", "PnDTnHnMnS", "Reset to the first record that is at most this old."),
];

#[rustfmt::skip]
const STREAMS_OPTIONS: &[OptionSpec] = &[
    value("input-topic", "TOPIC[:0,1,...]", "An input topic, or some of its partitions. May be repeated."),
    flag("all-input-topics", "Every partition of an input topic for which the group has an offset."),
    flag("topology", "With --describe: the processors of the application."),
    value("delete-internal-topic", "TOPIC", "With --reset-offsets --execute: delete this topic. May be repeated."),
    flag("delete-all-internal-topics", "With --delete or --reset-offsets --execute: delete the changelog and repartition topics."),
];

const ACTIONS: &[&str] =
    &["list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"];
const VIEWS: &[&str] = &["members", "offsets", "state", "topology"];
const GROUP_SCOPES: &[&str] = &["group", "all-groups"];
#[rustfmt::skip]
pub const SCENARIOS: &[&str] = &[
    "to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file",
];

pub fn parse(kind: GroupKind, arguments: &[String], out: &mut Output) -> ToolResult<Options> {
    let specs = match kind {
        GroupKind::Consumer => {
            [OPTIONS, RELATIVE_OPTIONS, TOPIC_OPTIONS, CONSUMER_OPTIONS].concat()
        }
        GroupKind::Share => [OPTIONS, TOPIC_OPTIONS].concat(),
        GroupKind::Streams => [OPTIONS, RELATIVE_OPTIONS, STREAMS_OPTIONS].concat(),
    };
    let about =
        format!("Lists, describes and deletes {} groups, and changes their offsets.", kind.name());
    let options = Options::parse(&about, &specs, arguments, out)?;
    if !options.has("validate-regex") {
        options.required("bootstrap-server")?;
    }
    if let Some(error) = unavailable_option(&options).or_else(|| action_usage_error(kind, &options))
    {
        return Err(options.usage_error(error));
    }
    for (index, scenario) in SCENARIOS.iter().enumerate() {
        options.exclude(scenario, &SCENARIOS[index + 1..])?;
    }
    options.exclude("group", &["all-groups", "list"])?;
    options.exclude(kind.topic_option(), &["list", "describe"])?;
    if options.count(ACTIONS) != 1 {
        let actions = options.known(ACTIONS).join(", --");
        let message = format!("Command must include exactly one action: --{actions}");
        return Err(options.usage_error(message));
    }
    match kind {
        GroupKind::Consumer => {}
        GroupKind::Share => check_share_options(&options)?,
        GroupKind::Streams => check_streams_options(&options)?,
    }
    if !options.has("reset-offsets") {
        // Kafka's tool silently ignores these, so existing scripts may pass them.
        let reset_options = SCENARIOS.iter().chain(&["dry-run", "execute", "export", "all-topics"]);
        for name in reset_options.filter(|name| options.has(name)) {
            out.warn(format!("Warning: --{name} has no effect without --reset-offsets."));
        }
    } else if options.count(&["dry-run", "execute"]) == 0 {
        out.warn(
            "WARN: No action will be performed as the --execute option is missing. \
             Add --dry-run to say that this is meant.",
        );
    }
    Ok(options)
}

fn unavailable_option(options: &Options) -> Option<String> {
    let is_available = |name: &str| match name {
        "members" | "offsets" | "topology" | "verbose" => options.has("describe"),
        "state" => options.has("describe") || options.has("list"),
        "type" => options.has("list"),
        _ => true,
    };
    let name = options.occurrences().iter().find(|it| !is_available(it.name))?.name;
    Some(format!("Option(s) [{name}] are unavailable given other options on the command line"))
}

fn action_usage_error(kind: GroupKind, options: &Options) -> Option<String> {
    let action = *ACTIONS.iter().find(|action| options.has(action))?;
    let rule = match action {
        "describe" | "delete" | "reset-offsets" if options.count(GROUP_SCOPES) == 0 => {
            format!("takes one of these options: {}", in_brackets(GROUP_SCOPES))
        }
        "describe" if options.count(VIEWS) > 1 => {
            format!("takes at most one of these options: {}", in_brackets(&options.known(VIEWS)))
        }
        "describe" if !options.values("state").is_empty() => {
            "does not take a value for [state]".into()
        }
        "delete" if kind == GroupKind::Consumer && options.has("topic") => {
            let operation = "topic-specific offset deletion from a consumer group";
            return Some(format!("The consumer does not support {operation}."));
        }
        "delete-offsets"
            if kind != GroupKind::Streams && options.count(&["group", "topic"]) < 2 =>
        {
            "takes the following options: [group], [topic]".into()
        }
        "reset-offsets" if options.count(&["dry-run", "execute"]) > 1 => {
            "only accepts one of [execute] and [dry-run]".into()
        }
        "reset-offsets"
            if kind != GroupKind::Consumer && options.count(&["dry-run", "execute"]) == 0 =>
        {
            "takes the option: [execute] or [dry-run]".into()
        }
        _ => return None,
    };
    Some(format!("Option [{action}] {rule}"))
}

fn check_share_options(options: &Options) -> ToolResult {
    options.exclude("delete", &["topic", "all-topics"])?;
    options.exclude("topic", &["all-topics", "from-file"])?;
    options.exclude("all-topics", &["from-file"])?;
    options.ensure(
        !options.has("reset-offsets") || options.value("group")?.is_some(),
        "Option [reset-offsets] takes the option: [group]",
    )
}

fn check_streams_options(options: &Options) -> ToolResult {
    let has_topics = options.count(&["input-topic", "all-input-topics"]) > 0;
    options.ensure(
        !options.has("delete") || !has_topics,
        "Kafka Streams does not support topic-specific offset deletion from a streams group.",
    )?;
    options.ensure(
        !options.has("delete-offsets") || has_topics && options.value("group")?.is_some(),
        "Option [delete-offsets] takes the [group] and one of these options: [all-input-topics], \
         [input-topic]",
    )?;
    options.ensure(
        options.has("reset-offsets") || options.count(&["dry-run", "execute"]) == 0,
        "Only Option [reset-offsets] accepts [execute] or [dry-run]",
    )?;
    options.ensure(
        !options.has("delete-all-internal-topics") || options.count(&["delete", "execute"]) > 0,
        "Option [delete-all-internal-topics] takes [delete], or [reset-offsets] with [execute].",
    )?;
    options.ensure(
        !options.has("delete-internal-topic") || options.has("execute"),
        "Option [delete-internal-topic] takes [reset-offsets] with [execute].",
    )
}

pub fn in_brackets(names: &[&str]) -> String {
    java::join(names.iter().map(|name| format!("[{name}]")), ", ")
}
