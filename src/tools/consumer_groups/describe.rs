//! `kafka-consumer-groups --describe`: the offsets, members and state views.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::group::{self, GroupDetails, MemberDetails};
use super::partitions::{fetch_leaders, offsets_at};
use super::{WIDTH, or_dash, print_error, unchecked_call};
use crate::admin::{Admin, LATEST, Node, RequestTarget, by_topic};
use crate::columns::Columns;
use crate::options::Options;
use crate::{Exception, Output, ToolResult, java};
use ottla_base::common::{CompactSort, IntoBTree, Offset, TopicPartition};

pub fn run(admin: &mut Admin, ids: &[String], options: &Options, out: &mut Output) -> ToolResult {
    let groups = ids
        .iter()
        .map(|id| group::describe(admin, id).map_err(Exception::into_execution_exception));
    let mut groups = groups.collect::<Result<Vec<GroupDetails>, _>>()?;
    groups.compact_sort_by(|a, b| a.id.encode_utf16().cmp(b.id.encode_utf16()));
    let is_verbose = options.has("verbose");
    for group in &groups {
        let id = &group.id;
        match group.state.as_str() {
            "Stable" => {}
            "Empty" => out.warn(format!("\nConsumer group '{id}' has no active members.")),
            // Brokers before Kafka 4.0 report an unknown group as dead instead of returning an
            // error.
            "Dead" => {
                print_error(format!("Consumer group '{id}' does not exist."), out)?;
                continue;
            }
            _ => out.warn(format!("\nWarning: Consumer group '{id}' is rebalancing.")),
        }
        if options.has("members") {
            print_members(group, is_verbose, out)?;
        } else if options.has("state") {
            print_state(group, &admin.node(RequestTarget::GroupCoordinator(id))?, is_verbose, out)?;
        } else {
            print_positions(id, &fetch_positions(admin, group)?, is_verbose, out)?;
        }
    }
    Ok(())
}

/// A group's progress in one partition.
struct PartitionPosition<'a> {
    partition: TopicPartition,
    owner: Option<&'a MemberDetails>,
    offset: Option<Offset>,
    leader_epoch: Option<i32>,
    log_end: Option<Offset>,
}

/// Lists assigned partitions, largest assignment first, then those that only have a committed
/// offset.
fn fetch_positions<'a>(
    admin: &mut Admin,
    group: &'a GroupDetails,
) -> Result<Vec<PartitionPosition<'a>>, Exception> {
    let commits = admin.fetch_commits(&group.id).map_err(unchecked_call)?;
    let position = |partition: &TopicPartition, owner| PartitionPosition {
        partition: partition.clone(),
        owner,
        offset: commits.get(partition).map(|commit| commit.offset),
        leader_epoch: commits.get(partition).map(|it| it.leader_epoch).filter(|epoch| *epoch >= 0),
        log_end: None,
    };
    let mut members: Vec<&MemberDetails> = group.members.iter().collect();
    members.compact_sort_by_key(|member| Reverse(member.assignment.len()));
    let mut positions = Vec::new();
    for &member in &members {
        positions.extend(member.assignment.iter().map(|it| position(it, Some(member))));
    }
    let with_owner: BTreeSet<_> = members.iter().flat_map(|member| &member.assignment).collect();
    let without_owner = commits.keys().filter(|it| !with_owner.contains(it));
    positions.extend(without_owner.map(|it| position(it, None)));

    let partitions = positions.iter().map(|it| &it.partition);
    let leaders =
        fetch_leaders(admin, partitions.clone().map(|it| &*it.topic)).map_err(unchecked_call)?;
    let with_leader = partitions.filter(|it| leaders.get(it).is_some_and(Option::is_some));
    let ends = offsets_at(admin, &with_leader.cloned().collect::<Vec<_>>(), LATEST)?;
    positions.iter_mut().for_each(|it| it.log_end = ends.get(&it.partition).copied());
    Ok(positions)
}

fn print_positions(
    id: &str,
    positions: &[PartitionPosition<'_>],
    is_verbose: bool,
    out: &mut Output,
) -> ToolResult {
    if positions.is_empty() {
        return Ok(());
    }
    let lag = |it: &PartitionPosition<'_>| it.log_end?.checked_sub(it.offset?);
    let mut columns = Columns::new(positions);
    columns.add_growing("GROUP", WIDTH, |_| id);
    columns.add_growing("TOPIC", WIDTH, |it| &it.partition.topic);
    columns.add_fixed("PARTITION", 10, |it| it.partition.partition);
    if is_verbose {
        columns.add_fixed("LEADER-EPOCH", WIDTH, |it| or_dash(it.leader_epoch));
    }
    columns.add_fixed("CURRENT-OFFSET", WIDTH, |it| or_dash(it.offset));
    columns.add_fixed("LOG-END-OFFSET", WIDTH, |it| or_dash(it.log_end));
    columns.add_fixed("LAG", WIDTH, |it| or_dash(lag(it)));
    columns.add_growing("CONSUMER-ID", WIDTH, |it| or_dash(it.owner.map(|owner| &owner.id)));
    columns.add_growing("HOST", WIDTH, |it| or_dash(it.owner.map(|owner| &owner.host)));
    columns.add_fixed("CLIENT-ID", 0, |it| or_dash(it.owner.map(|owner| &owner.client_id)));
    writeln!(out)?;
    columns.print(out)
}

fn print_members(group: &GroupDetails, is_verbose: bool, out: &mut Output) -> ToolResult {
    let mut columns = Columns::new(&group.members);
    columns.add_growing("GROUP", WIDTH, |_| &group.id);
    columns.add_growing("CONSUMER-ID", WIDTH, |it| &it.id);
    if group.members.iter().any(|it| !it.instance_id.is_empty()) {
        columns.add_fitted("GROUP-INSTANCE-ID", |it| &it.instance_id);
    }
    columns.add_growing("HOST", WIDTH, |it| &it.host);
    columns.add_growing("CLIENT-ID", WIDTH, |it| &it.client_id);
    // Kafka prints the space after this column even where it is the last.
    columns.add_fixed("#PARTITIONS", WIDTH + usize::from(!is_verbose), |it| it.assignment.len());
    if is_verbose {
        columns.add_fixed("CURRENT-EPOCH", WIDTH, |it| or_dash(it.epoch));
        columns
            .add_growing("CURRENT-ASSIGNMENT", 20, |it| or_dash(assignment_text(&it.assignment)));
        columns.add_fixed("TARGET-EPOCH", WIDTH, |_| or_dash(group.target_epoch));
        columns.add_growing("TARGET-ASSIGNMENT", 20, |it| or_dash(assignment_text(&it.target)));
        let protocols = group.members.iter().filter_map(|it| it.is_upgraded).into_btree_set();
        if protocols.len() > 1 {
            columns.add_fixed("UPGRADED", 0, |it| or_dash(it.is_upgraded));
        }
    }
    writeln!(out)?;
    columns.print(out)
}

/// Formats an assignment like `orders:0,1;payments:2`.
pub fn assignment_text(assignment: &BTreeSet<TopicPartition>) -> Option<String> {
    let topics = by_topic(assignment, |it| it.partition)
        .map(|(name, indexes)| format!("{}:{}", name.0, java::join(indexes, ",")));
    (!assignment.is_empty()).then(|| java::join(BTreeSet::from_iter(topics), ";"))
}

fn print_state(
    group: &GroupDetails,
    coordinator: &Node,
    is_verbose: bool,
    out: &mut Output,
) -> ToolResult {
    let Node { id, host, port, .. } = coordinator;
    let assignor = Some(&group.assignor).filter(|name| !name.is_empty());
    let mut columns = Columns::new(std::slice::from_ref(group));
    columns.add_growing("GROUP", WIDTH, |it| &it.id);
    columns.add_growing("COORDINATOR (ID)", 25, |_| format!("{host}:{port}  ({id})"));
    columns.add_fixed("ASSIGNMENT-STRATEGY", 20, |_| or_dash(assignor));
    columns.add_fixed("STATE", 20, |it| &it.state);
    if is_verbose {
        columns.add_fixed("GROUP-EPOCH", WIDTH, |it| or_dash(it.epoch));
        columns.add_fixed("TARGET-ASSIGNMENT-EPOCH", 25, |it| or_dash(it.target_epoch));
    }
    columns.add_fixed("#MEMBERS", 0, |it| it.members.len());
    writeln!(out)?;
    columns.print(out)
}
