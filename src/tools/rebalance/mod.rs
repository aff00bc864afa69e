//! The tools that change a cluster's shape, which Kafka does not have: `rebalance` in this file,
//! `replication-factor`, `retire` and `maintenance`. None keeps any state, so each can be repeated.
//!
//! `layout.rs` reads the cluster, `plan.rs` and `fit.rs` ask the controller's planner, and `moves.rs` carries a plan out.

pub mod factor;
mod fit;
mod layout;
pub mod maintenance;
mod moves;
pub mod plan;
pub mod retire;

use std::collections::BTreeSet;
use std::time::Duration;

use self::layout::Layout;
use self::moves::Plan;
use super::admin::Admin;
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::reassign::{Assignment, DISABLE_RACK_AWARE, throttles};
use super::{Output, ToolError, ToolResult, ensure, java};
use ottla_controller::PlanScope;

const ABOUT: &str =
    "Spreads replicas and preferred leaders evenly over the brokers and their disks.";
const EXECUTE: OptionSpec =
    flag("execute", "Carry out the plan and wait for it. Without this, the plan is only printed.");
const THROTTLE: OptionSpec =
    value("throttle", "BYTES", "The limit per second and broker for copying replicas.");
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    EXECUTE,
    value("drain", "ID,...", "Move all replicas off these brokers."),
    THROTTLE,
    DISABLE_RACK_AWARE,
];

const POLL_PAUSE: Duration = Duration::from_millis(500);
const NOT_EXECUTED: &str = "Nothing was changed. Add --execute to carry out this plan.";

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse_own(ABOUT, OPTIONS, arguments, out)?;
    let rate = throttle_rate(&options)?;
    let admin = &mut connect(&options)?;
    let message = "A reassignment is in progress. With --execute, this tool waits for it.";
    let ongoing = admin.reassignments()?;
    ensure(options.has("execute") || ongoing.is_empty(), message)?;
    if let Some(rate) = rate {
        let moves = throttles::moves(&ongoing, &Assignment::new(), &Assignment::new());
        throttles::limit_replication(admin, &moves, rate)?;
    }
    count_down("Earlier moves in progress", out, |_| Ok(admin.reassignments()?.len()))?;
    let layout = Layout::fetch(admin, &options)?;
    let drained = drained_brokers(&options, &layout)?;
    let plan = Plan::new(&layout, &drained, |_| None, PlanScope::Even)?;
    plan.print(admin, out)?;
    if !options.has("execute") {
        return writeln!(out, "{NOT_EXECUTED}");
    }
    plan.execute(admin, rate, out)?;
    plan.verify_moves(admin)?;
    plan.verify_new_partitions(admin, |_, ids| ids.iter().any(|id| drained.contains(id)))?;
    let failed_count = plan.failed_replicas().count();
    ensure(
        failed_count == 0,
        format!("{failed_count} replica(s) stay offline, because no other broker can take them."),
    )?;
    writeln!(out, "The cluster is balanced.")
}

/// These tools run for long, and their first broker may stop meanwhile.
fn connect(options: &Options) -> ToolResult<Admin> {
    let mut admin = Admin::from_options(options)?;
    admin.bind_to_cluster()?;
    Ok(admin)
}

fn throttle_rate(options: &Options) -> ToolResult<Option<i64>> {
    let rate = options.number::<i64>("throttle")?;
    options.ensure(rate.is_none_or(|rate| rate > 0), "--throttle must be above 0.")?;
    Ok(rate)
}

/// An option may be repeated, and each value may be a list.
fn list_of<'a>(options: &'a Options, name: &str) -> Vec<&'a str> {
    options.values(name).into_iter().flat_map(|list| list.split(',')).map(str::trim).collect()
}

fn node_ids(options: &Options, name: &str) -> ToolResult<BTreeSet<i32>> {
    Ok(list_of(options, name).into_iter().map(java::parse_number).collect::<Result<_, _>>()?)
}

/// Prints the result of `count` whenever it changes, until that is 0.
fn count_down(
    label: &str,
    out: &mut Output,
    mut count: impl FnMut(&mut Output) -> ToolResult<usize>,
) -> ToolResult {
    let mut reported = 0;
    while let remaining @ 1.. = count(out)? {
        if remaining != reported {
            writeln!(out, "{label}: {remaining}")?;
            out.flush()?;
            reported = remaining;
        }
        std::thread::sleep(POLL_PAUSE);
    }
    Ok(())
}

/// Reads `--drain`, and adds the retired and the cordoned brokers. A broker that is down must be among them,
/// so that a mere restart does not make the cluster copy all its replicas.
fn drained_brokers(options: &Options, layout: &Layout) -> ToolResult<BTreeSet<i32>> {
    let (mut drained, live, used) = (node_ids(options, "drain")?, layout.live(), layout.used());
    if let Some(id) = drained.difference(&live).find(|id| !used.contains(*id)) {
        return Err(ToolError::message(format!("Broker {id} is not up and has no replicas.")));
    }
    drained.extend(&layout.marks.retired);
    drained.extend(layout.disks.iter().filter(|(_, it)| it.paths.is_empty()).map(|(id, _)| id));
    if let Some(id) = used.difference(&live).find(|id| !drained.contains(*id)) {
        return Err(ToolError::message(format!(
            "Broker {id} has replicas but is not up. Start it, or move them with --drain {id}."
        )));
    }
    Ok(drained)
}
