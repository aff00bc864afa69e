//! `kafka-streams-groups --describe`: the offsets, members, state and topology views.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::partitions_of;
use super::partitions::{fetch_leaders, offsets_at};
use super::streams_topics::{describe, subtopologies};
use super::{WIDTH, or_dash, print_error, unchecked_call};
use crate::admin::{Admin, EARLIEST, LATEST, Node, RequestTarget};
use crate::columns::Columns;
use crate::options::Options;
use crate::{Exception, Output, ToolError, ToolResult, java};
use ottla_protocol::messages::streams_group_describe::{
    Assignment, DescribedGroup, TopologyDescription, TopologyDescriptionNode,
};

pub fn run(admin: &mut Admin, ids: &[String], options: &Options, out: &mut Output) -> ToolResult {
    let (is_verbose, shows_topology) = (options.has("verbose"), options.has("topology"));
    // Unlike the other actions, this one keeps the order of the command line.
    let listed = ids.iter().map(String::as_str).filter(|_| options.has("all-groups"));
    let mut result = Ok(());
    for id in listed.chain(options.values("group")) {
        let group =
            describe(admin, id, shows_topology).map_err(Exception::into_execution_exception)?;
        if let Some(topology) = &group.topology_description {
            print_topology(topology, out)?;
        } else if shows_topology {
            print_error(missing_topology_text(&group), out)?;
            result = Err(ToolError::Exit(1));
        } else if options.has("state") {
            print_state(
                &group,
                &admin.node(RequestTarget::GroupCoordinator(id))?,
                is_verbose,
                out,
            )?;
        } else if group.members.is_empty() {
            out.warn(format!("Streams group '{id}' has no active members."));
        } else if options.has("members") {
            print_members(&group, is_verbose, out)?;
        } else {
            print_offsets(admin, &group, is_verbose, out)?;
        }
    }
    result
}

/// Shows the partitions that the active tasks read.
fn print_offsets(
    admin: &mut Admin,
    group: &DescribedGroup,
    is_verbose: bool,
    out: &mut Output,
) -> ToolResult {
    let mut partitions = BTreeSet::new();
    for tasks in group.members.iter().flat_map(|member| &member.assignment.active_tasks) {
        for part in subtopologies(group).filter(|it| it.subtopology_id == tasks.subtopology_id) {
            let repartitions = part.repartition_source_topics.iter().map(|topic| &topic.name);
            let topics = part.source_topics.iter().chain(repartitions);
            partitions.extend(topics.flat_map(|topic| partitions_of(topic, &tasks.partitions)));
        }
    }
    // A task has no partition of an input that is smaller than the other inputs.
    let existing = fetch_leaders(admin, partitions.iter().map(|it| &*it.topic))?;
    let mut rows = Vec::from_iter(partitions.into_iter().filter(|it| existing.contains_key(it)));
    java::sort_in_hash_order(&mut rows, java::partition_hash);
    let commits = admin.fetch_commits(&group.group_id).map_err(unchecked_call)?;
    let (starts, ends) = (offsets_at(admin, &rows, EARLIEST)?, offsets_at(admin, &rows, LATEST)?);
    let offset = |partition| commits.get(partition).map(|commit| commit.offset);
    let epoch = |partition| u32::try_from(commits.get(partition)?.leader_epoch).ok();
    let mut columns = Columns::new(&rows);
    columns.add_growing("GROUP", WIDTH, |_| &group.group_id);
    columns.add_growing("TOPIC", WIDTH, |it| &it.topic);
    columns.add_fixed("PARTITION", 10, |it| it.partition);
    if is_verbose {
        columns.add_fixed("CURRENT-OFFSET", WIDTH, |it| or_dash(offset(it)));
        columns.add_fixed("LEADER-EPOCH", WIDTH, |it| or_dash(epoch(it)));
        columns.add_fixed("LOG-END-OFFSET", WIDTH, |it| ends[it]);
    }
    columns.add_fixed("OFFSET-LAG", if is_verbose { WIDTH } else { 0 }, |it| {
        ends[it].saturating_sub(offset(it).unwrap_or(starts[it]))
    });
    columns.print(out)
}

fn print_members(group: &DescribedGroup, is_verbose: bool, out: &mut Output) -> ToolResult {
    let mut columns = Columns::new(&group.members);
    columns.add_growing("GROUP", WIDTH, |_| &group.group_id);
    if is_verbose {
        let topology_epoch = group.topology.as_ref().map(|topology| topology.epoch);
        columns.add_fixed("TARGET-ASSIGNMENT-EPOCH", 25, |_| group.assignment_epoch);
        columns.add_fitted("TOPOLOGY-EPOCH", |_| or_dash(topology_epoch));
    }
    columns.add_growing("MEMBER", WIDTH, |it| &it.member_id);
    if is_verbose {
        columns
            .add_fitted("MEMBER-PROTOCOL", |it| if it.is_classic { "classic" } else { "streams" });
        columns.add_fixed("MEMBER-EPOCH", WIDTH, |it| it.member_epoch);
    }
    columns.add_growing("PROCESS", WIDTH, |it| &it.process_id);
    columns.add_growing("CLIENT-ID", WIDTH, |it| &it.client_id);
    columns.add_fixed("ASSIGNMENTS", 0, |it| {
        let target = is_verbose.then(|| tasks_text("TARGET-", &it.target_assignment));
        tasks_text("", &it.assignment) + &target.unwrap_or_default()
    });
    columns.print(out)
}

/// Formats tasks like `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; `.
fn tasks_text(prefix: &str, assignment: &Assignment) -> String {
    let Assignment { active_tasks, standby_tasks, warmup_tasks } = assignment;
    let roles = [("ACTIVE", active_tasks), ("STANDBY", standby_tasks), ("WARMUP", warmup_tasks)];
    let mut text = String::new();
    for (role, tasks) in roles.into_iter().filter(|(_, tasks)| !tasks.is_empty()) {
        text += &format!("{prefix}{role}: ");
        for it in tasks {
            text += &format!("{}:[{}]; ", it.subtopology_id, java::join(&it.partitions, ","));
        }
    }
    text
}

fn print_state(
    group: &DescribedGroup,
    coordinator: &Node,
    is_verbose: bool,
    out: &mut Output,
) -> ToolResult {
    if group.members.is_empty() {
        print_error(format!("Streams group '{}' has no active members.", group.group_id), out)?;
    }
    let Node { id, host, port, .. } = coordinator;
    let mut columns = Columns::new(std::slice::from_ref(group));
    columns.add_growing("GROUP", WIDTH, |it| &it.group_id);
    columns.add_growing("COORDINATOR (ID)", 25, |_| format!("{host}:{port} ({id})"));
    columns.add_growing("ASSIGNOR", WIDTH, |it| it.assignor_name.as_deref().unwrap_or_default());
    columns.add_fixed("STATE", 25, |it| &it.group_state);
    if is_verbose {
        columns.add_fixed("GROUP-EPOCH", WIDTH, |it| it.group_epoch);
        columns.add_fixed("TARGET-ASSIGNMENT-EPOCH", 25, |it| it.assignment_epoch);
    }
    columns.add_fixed("#MEMBERS", 0, |it| it.members.len());
    columns.print(out)
}

fn missing_topology_text(group: &DescribedGroup) -> String {
    const FAILURE_STATUS: i8 = 2;
    let id = &group.group_id;
    match group.topology_description_status {
        FAILURE_STATUS => format!(
            "The broker failed to fetch the topology description for streams group '{id}'. See the \
             broker logs for details."
        ),
        _ => format!("No topology description is stored for streams group '{id}'."),
    }
}

fn print_topology(topology: &TopologyDescription, out: &mut Output) -> ToolResult {
    writeln!(out, "Topologies:")?;
    for subtopology in &topology.subtopologies {
        writeln!(out, "   Sub-topology: {}", subtopology.subtopology_id)?;
        print_nodes(&subtopology.nodes, out)?;
    }
    for (store, id) in topology.global_stores.iter().zip(topology.subtopologies.len()..) {
        writeln!(out, "   Sub-topology: {id} for global store (will not generate tasks)")?;
        print_nodes(&[store.source.clone(), store.processor.clone()], out)?;
    }
    writeln!(out)
}

fn print_nodes(nodes: &[TopologyDescriptionNode], out: &mut Output) -> ToolResult {
    const SOURCE: i8 = 1;
    const SINK: i8 = 3;
    let list = |names: &[Arc<str>]| java::join(BTreeSet::from_iter(names), ", ");
    let edges = |names: &[Arc<str>]| if names.is_empty() { "none".to_owned() } else { list(names) };
    for node in nodes {
        let (name, sink) = (&node.name, node.sink_topic.as_deref().unwrap_or("null"));
        match node.node_type {
            SOURCE => writeln!(out, "    Source: {name} (topics: [{}])", list(&node.source_topics)),
            SINK => writeln!(out, "    Sink: {name} (topic: {sink})"),
            _ => writeln!(out, "    Processor: {name} (stores: [{}])", list(&node.stores)),
        }?;
        if node.node_type != SINK {
            writeln!(out, "      --> {}", edges(&node.successors))?;
        }
        if node.node_type != SOURCE {
            let predecessors = nodes.iter().filter(|it| it.successors.contains(name));
            let names = Vec::from_iter(predecessors.map(|it| it.name.clone()));
            writeln!(out, "      <-- {}", edges(&names))?;
        }
    }
    writeln!(out)
}
