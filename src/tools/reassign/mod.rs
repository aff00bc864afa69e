//! `kafka-reassign-partitions`: moves replicas between brokers and between log directories.
//!
//! This file has the options, and `actions` what they do. `files`, `directories` and `throttles`
//! also serve `rebalance`, whose planner makes the proposals of `--generate`.

mod actions;
pub mod directories;
mod files;
pub mod throttles;

use std::collections::BTreeMap;

use kafka_protocol::messages::BrokerId;

pub use files::{command_failure, duplicates, operation_failure};

use super::admin::{Admin, Node, Replica, Topics, partitions_in};
use super::options::{COMMAND_CONFIG, OptionSpec, Options, flag, optional, value};
use super::rebalance::plan::Racks;
use super::{Output, ToolError, ToolResult};
use ottla_base::common::{IntoBTree, TopicPartition};

/// The replicas of each partition. The first is the preferred leader.
pub type Assignment = BTreeMap<TopicPartition, Vec<i32>>;
/// The path of each replica's log directory.
pub type Directories = BTreeMap<Replica, String>;

pub const DISABLE_RACK_AWARE: OptionSpec =
    flag("disable-rack-aware", "Place replicas without regard to racks.");

const PLAN_FILE: &str = "reassignment-json-file";
const ABOUT: &str = "Moves replicas between brokers and between log directories.";
const OPTIONS: &[OptionSpec] = &[
    optional("bootstrap-server", "HOST:PORT,...", "The brokers to connect to."),
    optional("bootstrap-controller", "HOST:PORT,...", "The controllers, for --list and --cancel."),
    COMMAND_CONFIG,
    flag("generate", "Print a proposal for --topics-to-move-json-file and --broker-list."),
    flag("execute", "Start the reassignment in --reassignment-json-file."),
    flag(
        "verify",
        "Print the state of that reassignment, and remove the throttles once it is complete.",
    ),
    flag("cancel", "Cancel that reassignment."),
    flag("list", "Print the reassignments in progress."),
    value(
        PLAN_FILE,
        "FILE",
        r#"As in {"partitions": [{"topic": "orders", "partition": 0, "replicas": [1, 2], "log_dirs": ["any", "/data"]}]}."#,
    ),
    value("topics-to-move-json-file", "FILE", r#"As in {"topics": [{"topic": "orders"}]}."#),
    value("broker-list", "ID,...", "The brokers that the proposal may use."),
    DISABLE_RACK_AWARE,
    value("throttle", "BYTES", "The limit per second for moves between brokers."),
    value(
        "replica-alter-log-dirs-throttle",
        "BYTES",
        "The limit per second for moves between directories.",
    ),
    value(
        "timeout",
        "MS",
        "How long to wait for moves between directories to start; 10000 by default.",
    ),
    flag("additional", "Execute although a reassignment is in progress, or change its throttle."),
    flag("preserve-throttles", "Do not remove the throttles."),
    flag("disallow-replication-factor-change", "Reject a change of the number of replicas."),
];

struct Action {
    name: &'static str,
    required: &'static [&'static str],
    permitted: &'static [&'static str],
    run: fn(&Options, &mut Admin, &mut Output) -> ToolResult,
}

const ACTIONS: &[Action] = &[
    Action {
        name: "generate",
        required: &["topics-to-move-json-file", "broker-list"],
        permitted: &["disable-rack-aware"],
        run: actions::generate,
    },
    Action {
        name: "execute",
        required: &[PLAN_FILE],
        permitted: &[
            "additional",
            "throttle",
            "replica-alter-log-dirs-throttle",
            "timeout",
            "disallow-replication-factor-change",
        ],
        run: actions::execute,
    },
    Action {
        name: "verify",
        required: &[PLAN_FILE],
        permitted: &["preserve-throttles"],
        run: actions::verify,
    },
    Action {
        name: "cancel",
        required: &[PLAN_FILE],
        permitted: &["bootstrap-controller", "preserve-throttles", "timeout"],
        run: actions::cancel,
    },
    Action {
        name: "list",
        required: &[],
        permitted: &["bootstrap-controller"],
        run: actions::list,
    },
];

/// As with Kafka's tool, only errors of usage go to stderr.
pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    let action = select_action(&options)?;
    let result =
        Admin::from_options(&options).and_then(|mut admin| (action.run)(&options, &mut admin, out));
    match result {
        Err(ToolError::Message(message)) => writeln!(out, "{message}")?,
        Err(ToolError::Exception(error)) => {
            let error = if error.code.is_some() { error.into_execution_exception() } else { error };
            writeln!(out, "Error: {}\n{error}", error.message)?;
        }
        other => return other,
    }
    Err(ToolError::Exit(1))
}

fn select_action(options: &Options) -> ToolResult<&'static Action> {
    let mut actions = ACTIONS.iter().filter(|action| options.has(action.name));
    let (Some(action), None) = (actions.next(), actions.next()) else {
        return Err(options.usage_error(
            "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list",
        ));
    };
    let count = options.count(&["bootstrap-server", "bootstrap-controller"]);
    options
        .ensure(count > 0, "Please specify either --bootstrap-server or --bootstrap-controller")?;
    options.ensure(
        count < 2,
        "Please don't specify both --bootstrap-server and --bootstrap-controller",
    )?;
    action.required.iter().try_for_each(|name| options.require(name))?;
    let common = [action.name, "bootstrap-server", "command-config"];
    let allowed = [&common[..], action.required, action.permitted].concat();
    match options.occurrences().iter().find(|it| !allowed.contains(&it.name)) {
        Some(other) => Err(options.usage_error(format!(
            "Option \"[{}]\" can't be used with action \"[{}]\"",
            other.name, action.name
        ))),
        None => Ok(action),
    }
}

pub fn assignment_of(topics: &Topics) -> Assignment {
    partitions_in(topics)
        .map(|(partition, it)| (partition, broker_ids(&it.replica_nodes)))
        .into_btree_map()
}

/// The racks of `nodes`, which must all have one or all have none.
pub fn racks_of(nodes: &[Node], options: &Options) -> ToolResult<Racks> {
    let is_rack_aware = !options.has("disable-rack-aware");
    let racks: Racks = nodes
        .iter()
        .map(|node| (node.id, node.rack.clone().filter(|_| is_rack_aware)))
        .into_btree_map();
    check_racks(racks.values().map(Option::as_deref))?;
    Ok(racks)
}

pub fn check_racks<'a>(mut racks: impl Iterator<Item = Option<&'a str>>) -> ToolResult {
    let first = racks.next().flatten();
    if racks.any(|rack| rack.is_some() != first.is_some()) {
        return Err(operation_failure(
            "Not all brokers have rack information. Add --disable-rack-aware in command line to \
             make replica assignment without rack information.",
        ));
    }
    Ok(())
}

fn broker_ids(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
