//! `ottla tools retire`: marks nodes, moves their replicas away, takes their votes, and unregisters them.

use std::collections::BTreeSet;

use super::layout::{Layout, Marks, check_visibility};
use super::moves::Plan;
use super::{
    EXECUTE, NOT_EXECUTED, POLL_PAUSE, THROTTLE, connect, count_down, node_ids, throttle_rate,
};
use crate::admin::{Admin, RequestTarget};
use crate::metadata_quorum::{QuorumReport, leader_id, remove_voter};
use crate::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use crate::reassign::DISABLE_RACK_AWARE;
use crate::{Exception, Output, ToolError, ToolResult, ensure, java};
use ottla_base::common::CompactSort;
use ottla_controller::{ConfigOperation, PlanScope};
use ottla_metadata::{MAINTENANCE_KEY, RETIRED_KEY};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::DescribeLogDirsRequest;

const ABOUT: &str = "Takes brokers or controllers out of the cluster for good.";
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    value("node", "ID,...", "The nodes to retire. They may be up or down."),
    EXECUTE,
    THROTTLE,
    flag("ignore-set-aside", "Go on although their disks have records that no log serves."),
    flag("cancel", "Let nodes with these ids serve again."),
    DISABLE_RACK_AWARE,
];
/// A topic may be created between the plan and the mark, and somebody may cancel a move.
const ROUNDS_MAX: usize = 5;

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse_own(ABOUT, OPTIONS, arguments, out)?;
    options.require("node")?;
    let (nodes, rate) = (node_ids(&options, "node")?, throttle_rate(&options)?);
    let mut retirement = Retirement { admin: connect(&options)?, options: &options, nodes, rate };
    if options.has("cancel") { retirement.cancel(out) } else { retirement.run(out) }
}

struct Retirement<'a> {
    admin: Admin,
    options: &'a Options,
    nodes: BTreeSet<i32>,
    rate: Option<i64>,
}

impl Retirement<'_> {
    fn cancel(&mut self, out: &mut Output) -> ToolResult {
        let retired = &Marks::fetch(&mut self.admin)?.retired & &self.nodes;
        let names = java::join(&retired, ", ");
        if retired.is_empty() {
            return writeln!(out, "None of these nodes is retired.");
        }
        if !self.options.has("execute") {
            return writeln!(out, "To serve again: {names}.\n{NOT_EXECUTED}");
        }
        Marks::change(&mut self.admin, RETIRED_KEY, ConfigOperation::Subtract, &retired)?;
        writeln!(
            out,
            "No longer retired: {names}. Moves under way go on, and throttles stay. Restart a node that was unregistered."
        )
    }

    fn run(&mut self, out: &mut Output) -> ToolResult {
        let layout = Layout::fetch(&mut self.admin, self.options)?;
        let quorum = QuorumReport::describe(&mut self.admin)?;
        check_nodes(&self.nodes, &layout, &quorum)?;
        let plan = plan_moves(&self.nodes, &layout)?;
        self.check_brokers(layout.live())?;
        plan.print(&mut self.admin, out)?;
        self.print_warnings(&layout, &quorum, out)?;
        if !self.options.has("execute") {
            return writeln!(out, "{NOT_EXECUTED}");
        }
        layout.marks.add(&mut self.admin, RETIRED_KEY, &self.nodes, |admin, _| {
            let layout = Layout::fetch(admin, self.options)?;
            check_nodes(&self.nodes, &layout, &QuorumReport::describe(admin)?)?;
            plan_moves(&(&self.nodes | &layout.marks.retired), &layout).map(drop)
        })?;
        writeln!(
            out,
            "These nodes now get no replica, even if this command fails. Undo that with --cancel."
        )?;
        let result = plan.execute(&mut self.admin, self.rate, out);
        self.excuse_if_contested(result, &layout.marks)?;
        let layout = self.move_the_rest(&layout.marks, out)?;
        self.check_brokers(&layout.live() & &self.nodes)?;
        check_visibility(&layout.topics, &layout.locations, &self.nodes)?;
        self.remove_votes(&layout, out)?;
        // A leader without a vote stays active for a moment, and cannot be unregistered then.
        count_down("Active controllers to be replaced", out, |_| {
            Ok(self.nodes.contains(&leader_id(&mut self.admin)?).into())
        })?;
        self.unregister(&layout)?;
        writeln!(out, "Retired: {}. Stop these nodes now.", java::join(&self.nodes, ", "))
    }

    fn print_warnings(
        &self,
        layout: &Layout,
        quorum: &QuorumReport,
        out: &mut Output,
    ) -> ToolResult {
        let voters = quorum.voter_ids();
        if !voters.is_disjoint(&self.nodes) {
            let rest = &voters - &self.nodes;
            let (old, new, spare) =
                (java::join(&voters, ","), java::join(&rest, ","), (rest.len() - 1) / 2);
            writeln!(
                out,
                "Voters: {old} -> {new}. The quorum then survives the failure of {spare} of them."
            )?;
        }
        for id in self
            .nodes
            .iter()
            .filter(|id| layout.racks.contains_key(id) && !layout.disks.contains_key(id))
        {
            writeln!(
                out,
                "Broker {id} is down, so its disks cannot be checked for records that were set aside."
            )?;
        }
        out.flush()
    }

    /// Each must know of retirements, and one that leaves must have no records that were set aside.
    fn check_brokers(&mut self, ids: BTreeSet<i32>) -> ToolResult {
        for id in ids {
            let matters = self.nodes.contains(&id) && !self.options.has("ignore-set-aside");
            let request = DescribeLogDirsRequest {
                topics: Some(Vec::new()),
                wants_set_aside: true,
                wants_evictable: false,
            };
            let response = self
                .admin
                .retry("DescribeLogDirs", |it| it.ask(RequestTarget::Node(id), &request, 3..=5))?;
            Exception::check(response.error_code, None)?;
            ensure(
                response.knows_set_aside,
                format!("Broker {id} is too old for this tool. Upgrade all nodes first."),
            )?;
            let paths = java::join(&response.set_aside_paths, "\n");
            ensure(
                paths.is_empty() || !matters,
                format!(
                    "Broker {id} has records that were set aside, or a directory that it cannot read:\n{paths}\n\
                 No other broker may have them. Save what you need, and add --ignore-set-aside."
                ),
            )?;
        }
        Ok(())
    }

    /// Another command's marks may spoil a plan, and may be gone again soon. The next round deals with both.
    fn excuse_if_contested(&mut self, result: ToolResult, first_marks: &Marks) -> ToolResult {
        let Err(error) = result else { return Ok(()) };
        let others = |marks: &Marks| &(&marks.retired | &marks.maintenance) - &self.nodes;
        if others(&Marks::fetch(&mut self.admin)?) == others(first_marks) {
            Err(error)
        } else {
            Ok(())
        }
    }

    /// Returns a layout in which the nodes have no replica.
    fn move_the_rest(&mut self, first_marks: &Marks, out: &mut Output) -> ToolResult<Layout> {
        for round in 1..=ROUNDS_MAX {
            std::thread::sleep(POLL_PAUSE);
            let layout = Layout::fetch(&mut self.admin, self.options)?;
            ensure(
                self.nodes.is_subset(&layout.marks.retired),
                "The retirement was cancelled meanwhile.",
            )?;
            if layout.used().is_disjoint(&self.nodes) {
                return Ok(layout);
            }
            let plan = plan_moves(&self.nodes, &layout);
            let result = plan.and_then(|it| it.execute(&mut self.admin, self.rate, out));
            if round == ROUNDS_MAX {
                result
            } else {
                self.excuse_if_contested(result, first_marks)
            }?;
        }
        Err(ToolError::message(
            "Something keeps assigning replicas to these nodes. Run this again.",
        ))
    }

    /// The silent voters go first, so that each step leaves a majority.
    fn remove_votes(&mut self, layout: &Layout, out: &mut Output) -> ToolResult {
        let quorum = QuorumReport::describe(&mut self.admin)?;
        // A voter may have gone into maintenance while the replicas moved.
        check_nodes(&self.nodes, layout, &quorum)?;
        let mut voters = Vec::from_iter(quorum.voters().filter(|(id, _)| self.nodes.contains(id)));
        voters.compact_sort_by_key(|(id, _)| quorum.live_voter_ids().contains(id));
        for (id, directory_id) in voters {
            let result = remove_voter(&mut self.admin, id, directory_id);
            // A leader that removes itself may not get to respond.
            if result.is_err() && QuorumReport::describe(&mut self.admin)?.voter_ids().contains(&id)
            {
                return Ok(result?);
            }
            writeln!(
                out,
                "Node {id} is no longer a voter. Take it out of the other nodes' controller.quorum settings before their next restart."
            )?;
        }
        Ok(())
    }

    fn unregister(&mut self, layout: &Layout) -> ToolResult {
        if !layout.marks.maintenance.is_disjoint(&self.nodes) {
            Marks::change(
                &mut self.admin,
                MAINTENANCE_KEY,
                ConfigOperation::Subtract,
                &self.nodes,
            )?;
        }
        let is_needless = |it: &Exception| {
            matches!(
                it.code,
                Some(
                    ErrorCode::BrokerIdNotRegistered
                        | ErrorCode::ControllerIdNotRegistered
                        | ErrorCode::UnsupportedVersion
                )
            )
        };
        for id in &self.nodes {
            for unregister in [Admin::unregister_controller, Admin::unregister_broker] {
                unregister(&mut self.admin, *id)
                    .or_else(|it| if is_needless(&it) { Ok(()) } else { Err(it) })?;
            }
        }
        Ok(())
    }
}

fn plan_moves<'a>(nodes: &BTreeSet<i32>, layout: &'a Layout) -> ToolResult<Plan<'a>> {
    let plan = Plan::new(layout, nodes, |_| None, PlanScope::Necessary)?;
    plan.check()?;
    Ok(plan)
}

fn check_nodes(nodes: &BTreeSet<i32>, layout: &Layout, quorum: &QuorumReport) -> ToolResult {
    let mut known = &layout.used() | &layout.marks.retired;
    known.extend(layout.racks.keys().copied().chain(quorum.member_ids()));
    if let Some(id) = nodes.difference(&known).next() {
        return Err(ToolError::message(format!("The cluster has no node {id}.")));
    }
    let leaving = nodes | &layout.marks.retired;
    ensure(!layout.live().is_subset(&leaving), "No running broker would be left.")?;
    let (voters, mut live) = (&quorum.voter_ids() - &leaving, &quorum.live_voter_ids() - &leaving);
    if voters != quorum.voter_ids() {
        live = &live - &layout.marks.maintenance;
    }
    let (count, live_count) = (voters.len(), live.len());
    ensure(
        2 * live_count > count,
        format!(
            "The quorum would be lost: {count} voter(s) would be left, of which {live_count} answer and are not in maintenance. Start or add another first."
        ),
    )
}
