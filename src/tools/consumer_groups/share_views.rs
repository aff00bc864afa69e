//! `kafka-share-groups --describe`: the offsets, members and state views.

use std::collections::BTreeSet;

use super::describe::assignment_text;
use super::group::partitions_of;
use super::{WIDTH, or_dash, share_offsets, unchecked_call};
use crate::admin::{Admin, Node, RequestTarget, single_result};
use crate::columns::Columns;
use crate::options::Options;
use crate::{Exception, Output, ToolResult};
use ottla_base::common::CompactSort;
use ottla_protocol::messages::share_group_describe::{
    DescribedGroup, Member, ShareGroupDescribeRequest,
};

pub fn describe(admin: &mut Admin, id: &str) -> Result<DescribedGroup, Exception> {
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![id.into()]);
    let response =
        admin.ask_coordinator(id, &request, |it| it.groups.first().map(|it| it.error_code))?;
    let group = single_result(response.groups)?;
    Exception::check(group.error_code, group.error_message.as_deref()).map(|()| group)
}

pub fn run(admin: &mut Admin, ids: &[String], options: &Options, out: &mut Output) -> ToolResult {
    let groups = ids.iter().map(|id| describe(admin, id)).collect::<Result<Vec<_>, _>>();
    let mut groups = groups.map_err(Exception::into_execution_exception)?;
    groups.compact_sort_by(|a, b| a.group_id.encode_utf16().cmp(b.group_id.encode_utf16()));
    let is_verbose = options.has("verbose");
    for group in groups {
        let id = &group.group_id;
        if options.count(&["members", "state"]) == 0 {
            print_offsets(admin, id, is_verbose, out)?;
            continue;
        }
        if group.members.is_empty() {
            out.warn(format!("\nShare group '{id}' has no active members."));
        }
        if options.has("state") {
            print_state(
                &group,
                &admin.node(RequestTarget::GroupCoordinator(id))?,
                is_verbose,
                out,
            )?;
        } else if !group.members.is_empty() {
            print_members(group, is_verbose, out)?;
        }
    }
    Ok(())
}

fn print_offsets(admin: &mut Admin, id: &str, is_verbose: bool, out: &mut Output) -> ToolResult {
    let rows = Vec::from_iter(share_offsets::fetch(admin, id).map_err(unchecked_call)?);
    if rows.is_empty() {
        return writeln!(out, "\nShare group '{id}' has no offset information.");
    }
    let cell = |number: Option<i64>| or_dash(number.filter(|number| *number >= 0));
    let mut columns = Columns::new(&rows);
    columns.add_growing("GROUP", WIDTH, |_| id);
    columns.add_growing("TOPIC", WIDTH, |(it, _)| &it.topic);
    columns.add_fixed("PARTITION", 10, |(it, _)| it.partition);
    if is_verbose {
        columns.add_fixed("LEADER-EPOCH", 13, |(_, it)| {
            cell(it.as_ref().map(|it| it.leader_epoch.into()))
        });
    }
    columns.add_fixed("START-OFFSET", 13, |(_, it)| cell(it.as_ref().map(|it| it.start_offset)));
    columns.add_fixed("LAG", 0, |(_, it)| cell(it.as_ref().map(|it| it.lag)));
    writeln!(out)?;
    columns.print(out)
}

fn print_members(mut group: DescribedGroup, is_verbose: bool, out: &mut Output) -> ToolResult {
    group.members.compact_sort_by(|a, b| a.member_id.cmp(&b.member_id));
    let partitions = |member: &Member| {
        let topics = member.assignment.topic_partitions.iter();
        BTreeSet::from_iter(topics.flat_map(|it| partitions_of(&it.topic_name, &it.partitions)))
    };
    let mut columns = Columns::new(&group.members);
    columns.add_growing("GROUP", WIDTH, |_| &group.group_id);
    columns.add_growing("CONSUMER-ID", WIDTH, |it| &it.member_id);
    columns.add_growing("HOST", WIDTH, |it| &it.client_host);
    columns.add_growing("CLIENT-ID", WIDTH, |it| &it.client_id);
    columns.add_fixed("#PARTITIONS", 12, |it| partitions(it).len());
    if is_verbose {
        columns.add_fixed("MEMBER-EPOCH", 13, |it| it.member_epoch);
    }
    columns.add_fixed("ASSIGNMENT", 0, |it| assignment_text(&partitions(it)).unwrap_or_default());
    writeln!(out)?;
    columns.print(out)
}

fn print_state(
    group: &DescribedGroup,
    coordinator: &Node,
    is_verbose: bool,
    out: &mut Output,
) -> ToolResult {
    let Node { id, host, port, .. } = coordinator;
    let mut columns = Columns::new(std::slice::from_ref(group));
    columns.add_growing("GROUP", WIDTH, |it| &it.group_id);
    columns.add_growing("COORDINATOR (ID)", 25, |_| format!("{host}:{port}  ({id})"));
    columns.add_fixed("STATE", WIDTH, |it| &it.group_state);
    if is_verbose {
        columns.add_fixed("GROUP-EPOCH", 12, |it| it.group_epoch);
        columns.add_fixed("ASSIGNMENT-EPOCH", 17, |it| it.assignment_epoch);
    }
    columns.add_fixed("#MEMBERS", 0, |it| it.members.len());
    writeln!(out)?;
    columns.print(out)
}
