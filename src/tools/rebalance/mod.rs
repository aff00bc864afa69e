//! `ottla tools rebalance`: spreads replicas and preferred leaders evenly over brokers and disks.
//! Kafka has no such tool. This file reads the cluster and carries out what `plan` computes.

pub mod plan;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use super::admin::{Admin, ElectionType, Reassignments, Replica, ResourceType, partitions_in};
use super::columns::Columns;
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::reassign::directories::Locations;
use super::reassign::{
    Assignment, DISABLE_RACK_AWARE, Directories, assignment_of, racks_of, throttles,
};
use super::{Exception, Output, ToolError, ToolResult, ensure, java};
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;

const ABOUT: &str =
    "Spreads replicas and preferred leaders evenly over the brokers and their disks.";
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("execute", "Carry out the plan and wait for it. Without this, the plan is only printed."),
    value("drain", "ID,...", "Move all replicas off these brokers."),
    value("throttle", "BYTES", "The limit per second and broker for copying replicas."),
    DISABLE_RACK_AWARE,
];

const POLL_PAUSE: Duration = Duration::from_millis(500);
/// A controller limits the number of changes in one request.
const PARTITIONS_PER_REQUEST: usize = 1000;

struct Plan {
    /// The brokers that are up.
    live: BTreeSet<i32>,
    current: Assignment,
    planned: Assignment,
    /// The partitions whose replicas, or the order of them, change.
    changes: Assignment,
    /// The partitions without a leader. They stay, because a move of one could never end.
    offline: Vec<TopicPartition>,
    /// The replicas that are to be created in, or moved to, a particular directory.
    directories: Directories,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    let rate = options.number::<i64>("throttle")?;
    if rate.is_some_and(|rate| rate <= 0) {
        return Err(options.usage_error("--throttle must be above 0."));
    }
    let mut admin = Admin::from_options(&options)?;
    let message =
        "A reassignment is in progress. Try again once `reassign-partitions --list` shows none.";
    ensure(admin.reassignments()?.is_empty(), message)?;
    let plan = Plan::new(&options, &mut admin)?;
    plan.print(out)?;
    if options.has("execute") {
        plan.execute(&mut admin, rate, out)
    } else {
        writeln!(out, "Nothing was changed. Add --execute to carry out this plan.")
    }
}

impl Plan {
    fn new(options: &Options, admin: &mut Admin) -> ToolResult<Self> {
        let mut nodes = admin.cluster()?.nodes;
        let live: BTreeSet<i32> = nodes.iter().map(|node| node.id).collect();
        let topics = admin.list_topics()?;
        topics.values().try_for_each(|topic| Exception::check(topic.error_code, None))?;
        let current = assignment_of(&topics);
        let drained = drained_brokers(options, &live, &current)?;
        let mut locations = Locations::default();
        let mut disks = BTreeMap::new();
        for &broker in live.difference(&drained) {
            disks.insert(broker, usable_disks(admin, broker, &mut locations)?);
        }
        disks.retain(|_, paths| !paths.is_empty());
        nodes.retain(|node| disks.contains_key(&node.id));
        let mut planned = plan::spread_partitions(&current, &racks_of(&nodes, options)?)
            .map_err(|error| ToolError::Message(error.message))?;
        let leaderless = partitions_in(&topics).filter(|(_, it)| it.leader_id.0 < 0);
        let offline = Vec::from_iter(leaderless.map(|(partition, _)| partition));
        for partition in &offline {
            planned.insert(partition.clone(), current[partition].clone());
        }
        let mut directories = Directories::new();
        for (&broker, paths) in &disks {
            let replicas: Vec<Replica> = planned
                .iter()
                .filter(|(_, ids)| ids.contains(&broker))
                .map(|(partition, _)| Replica { broker, partition: partition.clone() })
                .collect();
            directories.extend(plan_directories(replicas, paths, &locations));
        }
        let mut changes = planned.clone();
        changes.retain(|partition, ids| current[partition] != *ids);
        Ok(Self { live, current, planned, changes, offline, directories })
    }

    fn print(&self, out: &mut Output) -> ToolResult {
        for (partition, ids) in &self.changes {
            let old = java::join(&self.current[partition], ",");
            writeln!(out, "{partition}: replicas {old} -> {}", java::join(ids, ","))?;
        }
        for (Replica { broker, partition }, path) in &self.directories {
            writeln!(out, "{partition}: on broker {broker} -> {path}")?;
        }
        for partition in &self.offline {
            writeln!(out, "{partition}: cannot be moved, because it has no leader")?;
        }
        if self.changes.is_empty() && self.directories.is_empty() && self.offline.is_empty() {
            writeln!(out, "No replica needs to move.")?;
        }
        let mut brokers = self.live.clone();
        brokers.extend(self.current.values().flatten());
        let brokers: Vec<i32> = brokers.into_iter().collect();
        let counts = |broker: i32, positions: usize| {
            let [before, after] = [&self.current, &self.planned].map(|assignment| {
                let ids = assignment.values().flat_map(|ids| ids.iter().take(positions));
                ids.filter(|id| **id == broker).count()
            });
            format!("{before} -> {after}")
        };
        let mut columns = Columns::new(&brokers);
        columns.add_fitted("BROKER", |broker| *broker);
        columns.add_fitted("REPLICAS", |broker| counts(*broker, usize::MAX));
        columns.add_fitted("PREFERRED-LEADERS", |broker| counts(*broker, 1));
        out.write_all(b"\n")?;
        columns.print(out)?;
        out.write_all(b"\n")?;
        out.flush()
    }

    fn execute(&self, admin: &mut Admin, rate: Option<i64>, out: &mut Output) -> ToolResult {
        if let Some(rate) = rate {
            let moves = throttles::moves(&Reassignments::new(), &self.current, &self.changes);
            throttles::limit_replication(admin, &moves, rate)?;
            throttles::limit_directory_moves(admin, &self.directories, rate)?;
        }
        let mut failures = self.move_replicas(admin, out)?;
        if rate.is_some() {
            // Clearing every topic also cleans up after an earlier run that was interrupted.
            throttles::clear_brokers(admin, &self.live)?;
            for topic in admin.topic_names()? {
                throttles::clear_topic(admin, &topic)?;
            }
            writeln!(out, "Removed the throttles.")?;
        }
        let partitions: Vec<TopicPartition> = self.planned.keys().cloned().collect();
        for batch in partitions.chunks(PARTITIONS_PER_REQUEST) {
            for (partition, outcome) in admin.elect_leaders(ElectionType::Preferred, Some(batch))? {
                if let Some(error) = outcome.err().filter(|it| !it.is(ErrorCode::ElectionNotNeeded))
                {
                    failures.push(format!("{partition}: {}", error.message));
                }
            }
        }
        if failures.is_empty() {
            return writeln!(out, "The cluster is balanced.");
        }
        let failures = failures.join("\n");
        Err(ToolError::message(format!("{failures}\nThe plan was not completed. Run it again.")))
    }

    /// Starts all moves and waits until none is in progress. Returns what went wrong, since one
    /// failure must not leave the other moves throttled and unattended.
    fn move_replicas(&self, admin: &mut Admin, out: &mut Output) -> ToolResult<Vec<String>> {
        let mut failures = Vec::new();
        // Directories come first, so that a new replica is created on its disk and copied only once.
        for (replica, path) in &self.directories {
            if let Err(error) = admin.move_replica(replica, path) {
                failures.push(format!("{replica}: {}", error.message));
            }
        }
        let rows: Vec<_> =
            self.changes.iter().map(|(it, ids)| (it.clone(), Some(ids.clone()))).collect();
        for batch in rows.chunks(PARTITIONS_PER_REQUEST) {
            for (partition, error) in admin.reassign(batch, true)? {
                failures.push(format!("{partition}: {}", error.message));
            }
        }
        let locations = self.await_moves(admin, out)?;
        for (replica, path) in &self.directories {
            if locations.current.get(replica) != Some(path) {
                failures.push(locations.status(replica, path));
            }
        }
        Ok(failures)
    }

    /// Returns where the replicas are in the end.
    fn await_moves(&self, admin: &mut Admin, out: &mut Output) -> ToolResult<Locations> {
        let mut reported = 0;
        loop {
            let ongoing = admin.reassignments()?;
            let locations = Locations::fetch_for(admin, &self.directories)?;
            let remaining = self.changes.keys().filter(|it| ongoing.contains_key(*it)).count()
                + self.directories.keys().filter(|it| locations.future.contains_key(*it)).count();
            if remaining == 0 {
                return Ok(locations);
            }
            if remaining != reported {
                writeln!(out, "Moves in progress: {remaining}")?;
                out.flush()?;
                reported = remaining;
            }
            std::thread::sleep(POLL_PAUSE);
        }
    }
}

/// Reads `--drain`. A broker that is down must be among them, so that a mere restart does not make
/// the cluster copy all its replicas.
fn drained_brokers(
    options: &Options,
    live: &BTreeSet<i32>,
    current: &Assignment,
) -> ToolResult<BTreeSet<i32>> {
    let words = options.values("drain").into_iter().flat_map(|list| list.split(','));
    let drained = words.map(java::parse_number).collect::<Result<BTreeSet<i32>, _>>()?;
    let used: BTreeSet<i32> = current.values().flatten().copied().collect();
    if let Some(id) = drained.difference(live).find(|id| !used.contains(*id)) {
        return Err(ToolError::message(format!("Broker {id} is not up and has no replicas.")));
    }
    if let Some(id) = used.difference(live).find(|id| !drained.contains(*id)) {
        return Err(ToolError::message(format!(
            "Broker {id} has replicas but is not up. Start it, or move them with --drain {id}."
        )));
    }
    Ok(drained)
}

/// The broker's log directories that are neither failed nor cordoned. Its replicas are added to
/// `locations`.
fn usable_disks(
    admin: &mut Admin,
    broker: i32,
    locations: &mut Locations,
) -> ToolResult<Vec<String>> {
    let name = broker.to_string();
    let configs = admin.describe_configs(ResourceType::Broker, &[name.as_str()])?.remove(0)?;
    let entry = configs.iter().find(|entry| entry.name.as_str() == "cordoned.log.dirs");
    let cordoned = entry.and_then(|entry| entry.value.as_deref()).unwrap_or_default();
    let directories = admin.log_dirs(broker)?;
    locations.add(broker, &directories);
    let healthy = directories.iter().filter(|directory| directory.error_code == 0);
    let mut paths: Vec<String> = healthy.map(|directory| directory.log_dir.to_string()).collect();
    // A cordoned directory may be given by a relative path, whereas the response has absolute ones.
    for entry in cordoned.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        paths.retain(|path| entry != "*" && !Path::new(path).ends_with(entry));
    }
    paths.sort();
    Ok(paths)
}

/// The directories for those of a broker's `replicas` that are not in the right one.
fn plan_directories(
    replicas: Vec<Replica>,
    paths: &[String],
    locations: &Locations,
) -> Directories {
    let disk_of = |replica: &Replica| {
        let path = locations.future.get(replica).or(locations.current.get(replica))?;
        paths.iter().position(|it| it == path)
    };
    let current: Vec<Option<usize>> = replicas.iter().map(disk_of).collect();
    let planned = plan::spread_over_disks(&current, paths.len());
    let mut directories = Directories::new();
    for (replica, disk) in replicas.into_iter().zip(planned) {
        let is_placed = match locations.current.get(&replica) {
            Some(path) => *path == paths[disk],
            None => paths.len() == 1,
        };
        if !is_placed {
            directories.insert(replica, paths[disk].clone());
        }
    }
    directories
}
