//! `ottla tools replication-factor`. The controller drops a replica only when all that stay are in sync.

use std::collections::BTreeSet;

use super::layout::{Layout, check_visibility, chosen_min_isrs};
use super::moves::Plan;
use super::{EXECUTE, NOT_EXECUTED, THROTTLE, connect, list_of, throttle_rate};
use crate::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use crate::reassign::DISABLE_RACK_AWARE;
use crate::{Output, ToolError, ToolResult, ensure};
use ottla_controller::PlanScope;

const ABOUT: &str = "Changes the replication factor of topics.";
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    value("topic", "NAME,...", "The topics to change."),
    flag("all-topics", "Change all topics but the internal ones."),
    value("factor", "NUMBER", "How many replicas each partition gets."),
    EXECUTE,
    THROTTLE,
    DISABLE_RACK_AWARE,
];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse_own(ABOUT, OPTIONS, arguments, out)?;
    options.ensure(
        options.has("topic") != options.has("all-topics"),
        "Give either --topic or --all-topics.",
    )?;
    let (factor, rate) =
        (options.number::<usize>("factor")?.unwrap_or(0), throttle_rate(&options)?);
    options.ensure(factor > 0, "Give a --factor of at least 1.")?;
    let admin = &mut connect(&options)?;
    let layout = Layout::fetch(admin, &options)?;
    let topics = chosen_topics(&options, &layout)?;
    let names = Vec::from_iter(topics.iter().copied());
    for (topic, min_isr) in chosen_min_isrs(admin, &names)? {
        let shrinks =
            layout.topics[topic].partitions.iter().any(|it| it.replica_nodes.len() > factor);
        ensure(
            !shrinks || min_isr <= factor,
            format!("The topic {topic} has min.insync.replicas={min_isr}. Lower that first."),
        )?;
    }
    let plan = Plan::new(
        &layout,
        &BTreeSet::new(),
        |it| topics.contains(it).then_some(factor),
        PlanScope::Necessary,
    )?;
    plan.check()?;
    plan.print(admin, out)?;
    if !options.has("execute") {
        return writeln!(out, "{NOT_EXECUTED}");
    }
    plan.execute(admin, rate, out)?;
    plan.verify_moves(admin)?;
    plan.verify_new_partitions(admin, |topic, ids| topics.contains(topic) && ids.len() != factor)?;
    writeln!(out, "The replication factor is {factor}.")
}

fn chosen_topics<'a>(options: &'a Options, layout: &'a Layout) -> ToolResult<BTreeSet<&'a str>> {
    if options.has("all-topics") {
        check_visibility(&layout.topics, &layout.locations, &layout.live())?;
        return Ok(layout
            .topics
            .iter()
            .filter(|(_, it)| !it.is_internal)
            .map(|(name, _)| &**name)
            .collect());
    }
    let topics = list_of(options, "topic");
    match topics.iter().find(|name| !layout.topics.contains_key(**name)) {
        Some(name) => Err(ToolError::message(format!("The topic '{name}' does not exist."))),
        None => Ok(BTreeSet::from_iter(topics)),
    }
}
