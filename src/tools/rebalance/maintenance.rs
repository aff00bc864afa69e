//! `ottla tools maintenance`: marks nodes so that the controller takes their leaderships, and back.

use std::collections::BTreeSet;

use kafka_protocol::messages::metadata_response::MetadataResponsePartition;

use super::layout::{Marks, all_topics, check_visibility, min_isrs, registered_brokers};
use super::moves::elect_preferred;
use super::{EXECUTE, NOT_EXECUTED, connect, count_down, node_ids};
use crate::admin::{Admin, Topics, partitions_in};
use crate::metadata_quorum::QuorumReport;
use crate::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use crate::reassign::directories::Locations;
use crate::{Output, ToolError, ToolResult, ensure, java};
use ottla_base::common::TopicPartition;
use ottla_controller::ConfigOperation;
use ottla_metadata::MAINTENANCE_KEY;

const ABOUT: &str = "Takes nodes out of leadership for maintenance, and back.";
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    value(
        "node",
        "ID,...",
        "The nodes. Without this, those in maintenance and the retired ones are listed.",
    ),
    flag("end", "End the maintenance, and give the leaderships back."),
    EXECUTE,
    flag("force", "Go on although the quorum or a partition could not do without the nodes."),
];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse_own(ABOUT, OPTIONS, arguments, out)?;
    let nodes = node_ids(&options, "node")?;
    if options.has("end") || options.has("execute") {
        options.require("node")?;
    }
    let admin = &mut connect(&options)?;
    let marks = Marks::fetch(admin)?;
    if nodes.is_empty() {
        return writeln!(
            out,
            "In maintenance: {}\nRetired: {}",
            names(&marks.maintenance),
            names(&marks.retired)
        );
    }
    let quorum = QuorumReport::describe(admin)?;
    let mut known = marks.maintenance.clone();
    known.extend(registered_brokers(admin)?.into_keys().chain(quorum.member_ids()));
    if let Some(id) = nodes.difference(&known).next() {
        return Err(ToolError::message(format!("The cluster has no node {id}.")));
    }
    if options.has("end") {
        return end(admin, &options, &nodes, out);
    }
    let risks = check_risks(admin, &options, &quorum, &nodes, &marks)?;
    writeln!(out, "{risks}Leaderships to hand over: {}", count_movable(admin, &nodes)?)?;
    if !options.has("execute") {
        return writeln!(out, "{NOT_EXECUTED}");
    }
    let new_marks = marks.add(admin, MAINTENANCE_KEY, &nodes, |admin, marks| {
        check_risks(admin, &options, &quorum, &nodes, marks).map(drop)
    })?;
    count_down("Leaderships left", out, |_| count_movable(admin, &nodes))?;
    writeln!(out, "In maintenance: {}", names(&(&nodes | &new_marks.maintenance)))
}

/// Returns the risks that `--force` takes. All nodes in maintenance may be stopped at the same time.
fn check_risks(
    admin: &mut Admin,
    options: &Options,
    quorum: &QuorumReport,
    nodes: &BTreeSet<i32>,
    marks: &Marks,
) -> ToolResult<String> {
    // The logs come first, so that a topic which is created meanwhile does not look hidden.
    let locations =
        if options.has("force") { Locations::default() } else { Locations::fetch(admin, nodes)? };
    let topics = all_topics(admin)?;
    check_visibility(&topics, &locations, nodes)?;
    let resting = nodes | &marks.maintenance;
    let risks = find_risks(admin, quorum, &topics, &resting, &marks.retired)?;
    let risks =
        String::from_iter(risks.iter().map(|it| format!("Without {}, {it}.\n", names(&resting))));
    let others = names(&(&resting - nodes));
    ensure(
        risks.is_empty() || options.has("force"),
        format!(
            "{risks}Already in maintenance: {others}. Nothing was changed. Add --force to go on anyway."
        ),
    )?;
    Ok(risks)
}

fn names(ids: &BTreeSet<i32>) -> String {
    if ids.is_empty() {
        "none".to_owned()
    } else {
        java::join(ids.iter().map(|id| format!("node {id}")), ", ")
    }
}

fn partitions_where(
    admin: &mut Admin,
    matches: impl Fn(&MetadataResponsePartition) -> bool,
) -> ToolResult<Vec<TopicPartition>> {
    Ok(partitions_in(&all_topics(admin)?)
        .filter(|(_, it)| matches(it))
        .map(|(name, _)| name)
        .collect())
}

fn count_movable(admin: &mut Admin, nodes: &BTreeSet<i32>) -> ToolResult<usize> {
    let marks = Marks::fetch(admin)?;
    let is_free = |id: i32| !nodes.contains(&id) && !marks.contains(id);
    let movable = partitions_where(admin, |it| {
        nodes.contains(&it.leader_id.0) && it.isr_nodes.iter().any(|id| is_free(id.0))
    });
    Ok(movable?.len())
}

fn find_risks(
    admin: &mut Admin,
    quorum: &QuorumReport,
    topics: &Topics,
    resting: &BTreeSet<i32>,
    retired: &BTreeSet<i32>,
) -> ToolResult<Vec<String>> {
    let mut risks = Vec::new();
    // A retired voter loses its vote as soon as its replicas have moved.
    let (voters, live) = (&quorum.voter_ids() - retired, &quorum.live_voter_ids() - retired);
    if 2 * live.difference(resting).count() <= voters.len() {
        risks.push("the quorum has no majority".to_owned());
    }
    let minimums = min_isrs(admin, &Vec::from_iter(topics.keys().map(|it| &**it)))?;
    let mut dependent = partitions_in(topics).filter(|(name, it)| {
        let rest = it.isr_nodes.iter().filter(|id| !resting.contains(&id.0)).count();
        rest < it.isr_nodes.len() && rest < minimums.get(&*name.topic).copied().unwrap_or(1)
    });
    if let Some((first, _)) = dependent.next() {
        risks.push(format!(
            "{} partition(s) have too few replicas in sync, such as {first}",
            1 + dependent.count()
        ));
    }
    Ok(risks)
}

/// Waits until the nodes have caught up, so that the next one can follow at once.
fn end(
    admin: &mut Admin,
    options: &Options,
    nodes: &BTreeSet<i32>,
    out: &mut Output,
) -> ToolResult {
    let preferring = partitions_where(admin, |it| {
        it.replica_nodes.first().is_some_and(|id| nodes.contains(&id.0) && *id != it.leader_id)
    })?;
    writeln!(out, "Leaderships to give back: {}", preferring.len())?;
    if !options.has("execute") {
        return writeln!(out, "{NOT_EXECUTED}");
    }
    Marks::change(admin, MAINTENANCE_KEY, ConfigOperation::Subtract, nodes)?;
    let is_behind = |it: &MetadataResponsePartition| {
        it.leader_id.0 >= 0
            && it.replica_nodes.iter().any(|id| nodes.contains(&id.0) && !it.isr_nodes.contains(id))
    };
    count_down("Replicas that are offline or catching up", out, |_| {
        Ok(partitions_where(admin, is_behind)?.len())
    })?;
    let failures = elect_preferred(admin, &preferring)?;
    ensure(failures.is_empty(), failures.join("\n"))?;
    let rest = &Marks::fetch(admin)?.maintenance - nodes;
    writeln!(out, "Back in service: {}\nStill in maintenance: {}", names(nodes), names(&rest))
}
