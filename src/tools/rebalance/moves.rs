//! A plan of moves: making it, printing it and carrying it out.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::AlterPartitionReassignmentsRequest;

use super::fit::plan_to_fit;
use super::layout::{Disks, Layout, all_topics, has_throttles, min_isrs};
use super::{POLL_PAUSE, count_down, plan};
use crate::admin::{Admin, ElectionType, Reassignments, Replica, RequestTarget};
use crate::columns::Columns;
use crate::reassign::directories::Locations;
use crate::reassign::{Assignment, Directories, assignment_of, check_racks, throttles};
use crate::{Output, ToolError, ToolResult, ensure, java};
use ottla_base::common::{BrokerId, IntoBTree, TopicPartition};
use ottla_controller::{PlanBroker, PlanPartition, PlanScope};
use ottla_protocol::error::ErrorCode;

/// A controller limits the number of changes in one request.
const PARTITIONS_PER_REQUEST: usize = 1000;
/// A broker may learn of the last move's end after the tool.
const CHECKS_MAX: usize = 20;

pub struct Plan<'a> {
    layout: &'a Layout,
    scope: PlanScope,
    planned: Assignment,
    /// The partitions whose replicas, or the order of them, change.
    changes: Assignment,
    /// Those, and the partitions that an earlier run may have begun to move.
    awaited: BTreeSet<TopicPartition>,
    /// The partitions without a leader. They stay, because a move of one could never end.
    offline: BTreeSet<TopicPartition>,
    /// The replicas that are to be created in, or moved to, a particular directory.
    directories: Directories,
}

impl<'a> Plan<'a> {
    /// Empties the `drained` brokers, and gives topics their `new_factor`.
    pub fn new(
        layout: &'a Layout,
        drained: &BTreeSet<i32>,
        new_factor: impl Fn(&str) -> Option<usize>,
        scope: PlanScope,
    ) -> ToolResult<Self> {
        let Layout { current, ongoing, .. } = layout;
        let mut brokers =
            Vec::from_iter((&layout.live() | &layout.used()).difference(drained).map(|id| {
                let disks = layout
                    .disks
                    .get(id)
                    .filter(|it| !it.paths.is_empty() && !layout.marks.contains(*id));
                let rack = layout.racks.get(id).and_then(Option::as_deref);
                PlanBroker { id: BrokerId(*id), rack, space: disks.map(Disks::space) }
            }));
        check_racks(brokers.iter().filter(|it| it.space.is_some()).map(|it| it.rack))?;
        let is_concerned = |name: &TopicPartition| {
            let leaving =
                ongoing.get(name).into_iter().flat_map(|it| &it.removing_replicas).map(|id| &id.0);
            scope == PlanScope::Even
                || new_factor(&name.topic).is_some()
                || current[name].iter().chain(leaving).any(|id| drained.contains(id))
        };
        let offline = BTreeSet::from_iter(layout.leaderless().into_iter().filter(is_concerned));
        let partitions = Vec::from_iter(current.iter().map(|(name, ids)| {
            let factor = new_factor(&name.topic).unwrap_or(ids.len());
            PlanPartition {
                factor,
                size_bytes: layout.size(name).kept_bytes(),
                is_pinned: offline.contains(name),
                offline: if is_concerned(name) { layout.failed_replicas(name) } else { Vec::new() },
                ..plan::to_plan_partition(name, &layout.without_laggards(name, factor))
            }
        }));
        let (planned, directories) = plan_to_fit(layout, &mut brokers, &partitions, scope)?;
        let mut changes = planned.clone();
        changes.retain(|partition, ids| current[partition] != *ids);
        let awaited =
            changes.keys().chain(ongoing.keys().filter(|it| is_concerned(it))).cloned().collect();
        Ok(Self { layout, scope, planned, changes, awaited, offline, directories })
    }

    /// The replicas in failed directories that the plan cannot replace.
    pub fn failed_replicas(&self) -> impl Iterator<Item = (&TopicPartition, BrokerId)> {
        self.planned.iter().flat_map(|(partition, ids)| {
            let failed = self.layout.failed_replicas(partition).into_iter();
            failed.filter(|id| ids.contains(&id.0)).map(move |id| (partition, id))
        })
    }

    /// Refuses what the controller would refuse, or could never complete.
    pub fn check(&self) -> ToolResult {
        let Layout { racks, disks, .. } = self.layout;
        let is_refused = |id: &&i32| {
            !racks.contains_key(id) || disks.get(id).is_some_and(|it| it.paths.is_empty())
        };
        if let Some(id) = self.changes.values().flatten().find(is_refused) {
            return Err(ToolError::message(format!(
                "Broker {id} has replicas of the same partitions, but is cordoned or not registered. Bring it back, or retire it."
            )));
        }
        let Some(first) = self.offline.first() else { return Ok(()) };
        Err(ToolError::message(format!(
            "{} partition(s) have no leader, such as {first}, so their records cannot be copied. Bring back a broker that has them. \
             To give them up, delete the topic, or run an unclean leader-election, if need be after starting an empty node with the lost id.",
            self.offline.len()
        )))
    }

    /// As in Kafka, the minimum is capped by the number of replicas, which a move raises.
    fn warn_of_pauses(&self, admin: &mut Admin, out: &mut Output) -> ToolResult {
        let factors = self
            .changes
            .keys()
            .map(|it| (&*it.topic, self.layout.current[it].len()))
            .into_btree_map();
        for (topic, min_isr) in min_isrs(admin, &Vec::from_iter(factors.keys().copied()))? {
            if factors[topic] < min_isr {
                writeln!(
                    out,
                    "{topic} has fewer replicas than min.insync.replicas, so consumers and acks=all wait while it is copied."
                )?;
            }
        }
        Ok(())
    }

    pub fn print(&self, admin: &mut Admin, out: &mut Output) -> ToolResult {
        for (partition, ids) in &self.changes {
            let old = java::join(&self.layout.current[partition], ",");
            writeln!(out, "{partition}: replicas {old} -> {}", java::join(ids, ","))?;
        }
        for (Replica { broker, partition }, path) in &self.directories {
            writeln!(out, "{partition}: on broker {broker} -> {path}")?;
        }
        for partition in &self.offline {
            writeln!(out, "{partition}: cannot be moved, because it has no leader")?;
        }
        for (partition, id) in self.failed_replicas() {
            writeln!(out, "{partition}: stays offline in a failed directory of broker {id}")?;
        }
        for partition in self.awaited.iter().filter(|it| !self.changes.contains_key(*it)) {
            writeln!(
                out,
                "{partition}: already moving to {}",
                java::join(&self.planned[partition], ",")
            )?;
        }
        if self.awaited.is_empty() && self.directories.is_empty() && self.offline.is_empty() {
            writeln!(out, "No replica needs to move.")?;
        }
        let mut brokers = self.layout.live();
        brokers.extend(self.layout.current.values().flatten());
        let brokers: Vec<i32> = brokers.into_iter().collect();
        let counts = |broker: i32, positions: usize| {
            let [before, after] = [&self.layout.current, &self.planned].map(|assignment| {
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
        self.warn_of_pauses(admin, out)?;
        out.flush()
    }

    pub fn execute(&self, admin: &mut Admin, rate: Option<i64>, out: &mut Output) -> ToolResult {
        let Layout { ongoing, current, marks, .. } = self.layout;
        if let Some(rate) = rate {
            throttles::limit_replication(
                admin,
                &throttles::moves(ongoing, current, &self.changes),
                rate,
            )?;
            throttles::limit_directory_moves(admin, &self.directories, rate)?;
        } else if has_throttles(admin)? {
            writeln!(
                out,
                "Brokers still have throttles from an earlier run. Run this with --throttle to remove them."
            )?;
        }
        let mut failures = self.move_replicas(admin, out)?;
        if rate.is_some() {
            self.clear_throttles(admin, out)?;
        }
        if self.scope == PlanScope::Even {
            let unmarked = self.planned.iter().filter(|(_, ids)| !marks.contains(ids[0]));
            failures.extend(elect_preferred(admin, unmarked.map(|(name, _)| name))?);
        } else {
            // A preferred leader that is away now gets its turn from the controller.
            elect_preferred(admin, &self.awaited)?;
        }
        ensure(
            failures.is_empty(),
            format!("{}\nThe plan was not completed. Run it again.", failures.join("\n")),
        )
    }

    /// This also cleans up after an earlier run that was interrupted.
    fn clear_throttles(&self, admin: &mut Admin, out: &mut Output) -> ToolResult {
        let moving = BTreeSet::from_iter(admin.reassignments()?.into_keys().map(|it| it.topic));
        for topic in admin.topic_names()?.iter().filter(|it| !moving.contains(it.as_str())) {
            throttles::clear_topic(admin, topic)?;
        }
        if !moving.is_empty() {
            return writeln!(
                out,
                "Other moves keep the throttle. Run this again after them, to remove it."
            );
        }
        throttles::clear_brokers(admin, &self.layout.live())?;
        writeln!(out, "Removed the throttles.")
    }

    /// Fails if a move has ended otherwise than planned.
    pub fn verify_moves(&self, admin: &mut Admin) -> ToolResult {
        let topics = BTreeSet::from_iter(self.awaited.iter().map(|it| &*it.topic));
        let topics = Vec::from_iter(topics);
        for _ in 0..CHECKS_MAX {
            let mut current = assignment_of(&admin.describe_topics(&topics)?);
            current.retain(|name, _| self.awaited.contains(name));
            if current.iter().all(|(name, ids)| self.planned[name] == *ids) {
                return Ok(());
            }
            std::thread::sleep(POLL_PAUSE);
        }
        Err(ToolError::message("Moves were cancelled or changed meanwhile. Run this again."))
    }

    /// Fails if a partition is newer than the plan, and `needs_move` by its topic and its replicas.
    pub fn verify_new_partitions(
        &self,
        admin: &mut Admin,
        needs_move: impl Fn(&str, &[i32]) -> bool,
    ) -> ToolResult {
        let mut added = assignment_of(&all_topics(admin)?);
        added.retain(|name, _| !self.planned.contains_key(name));
        match added.iter().find(|(name, ids)| needs_move(&name.topic, ids)) {
            Some((name, _)) => Err(ToolError::message(format!(
                "{name} was created meanwhile, and must move too. Run this again."
            ))),
            None => Ok(()),
        }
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
        // A broker that has yet to learn of a move's end lists too many replicas.
        let can_check_factor =
            admin.version::<AlterPartitionReassignmentsRequest>(RequestTarget::Controller)? >= 1;
        let may_change_factor = !can_check_factor
            || self.changes.iter().any(|(it, ids)| self.layout.current[it].len() != ids.len());
        for batch in rows.chunks(PARTITIONS_PER_REQUEST) {
            for (partition, error) in admin.reassign(batch, may_change_factor)? {
                failures.push(format!("{partition}: {}", error.message));
            }
        }
        let mut locations = Locations::default();
        let mut reported = BTreeSet::new();
        count_down("Moves in progress", out, |out| {
            let mut ongoing = admin.reassignments()?;
            ongoing.retain(|partition, _| self.awaited.contains(partition));
            for (id, partition) in absent_brokers(admin, &ongoing)? {
                if reported.insert(id) {
                    writeln!(
                        out,
                        "{partition} may have to wait for broker {id}, which is down. Start it, or retire it."
                    )?;
                    out.flush()?;
                }
            }
            locations = Locations::fetch_for(admin, &self.directories)?;
            let disk_moves =
                self.directories.keys().filter(|it| locations.future.contains_key(*it));
            Ok(ongoing.len() + disk_moves.count())
        })?;
        for (replica, path) in &self.directories {
            if locations.current.get(replica) != Some(path) {
                failures.push(locations.status(replica, path));
            }
        }
        Ok(failures)
    }
}

/// The brokers that are down but are to have a replica, each with one such partition.
fn absent_brokers<'a>(
    admin: &mut Admin,
    ongoing: &'a Reassignments,
) -> ToolResult<BTreeMap<i32, &'a TopicPartition>> {
    let mut brokers = BTreeMap::new();
    for (partition, it) in ongoing {
        brokers.extend(
            it.replicas
                .iter()
                .filter(|id| !it.removing_replicas.contains(id))
                .map(|id| (id.0, partition)),
        );
    }
    admin.cluster()?.nodes.iter().for_each(|node| _ = brokers.remove(&node.id));
    Ok(brokers)
}

/// Returns the elections that have failed.
pub fn elect_preferred<'a>(
    admin: &mut Admin,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> ToolResult<Vec<String>> {
    let mut failures = Vec::new();
    for batch in Vec::from_iter(partitions.into_iter().cloned()).chunks(PARTITIONS_PER_REQUEST) {
        for (partition, outcome) in admin.elect_leaders(ElectionType::Preferred, Some(batch))? {
            let error = outcome.err().filter(|it| !it.is(ErrorCode::ElectionNotNeeded));
            failures.extend(error.map(|it| format!("{partition}: {}", it.message)));
        }
    }
    Ok(failures)
}
