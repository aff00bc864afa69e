//! Groups under members that do anything, at random, in both protocols: they vanish, come back
//! late, drop answers and speak for generations that are over, while the journals are slow and
//! coordinators crash or lose their leadership. One seed replays decision for decision.

mod classic;
mod consumer;
mod member;
mod model;
mod seeds;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::super::*;
use super::bench::default_config;
use super::cluster::CoordinatorFixture;
use crate::common::Offset;
use crate::env::{Env, Random, Tasks, TraceHash};
use crate::machine::testing::{MemoryJournal, on_virtual_time, simulated_env};
use crate::machine::{Journal, Machine, Record, ReplayEntry};
use member::{ProtocolMix, SimMember};
use model::GroupModel;

/// Partitions of topic `t`, which all members read.
const PARTITIONS: usize = 5;
/// Kafka's least for classic members; the same for those of consumer groups.
const SESSION_TIMEOUT_MS: i32 = 6_000;
const REBALANCE_TIMEOUT_MS: i32 = 10_000;
/// A day: no group goes while it is looked at.
const EXPIRY_INTERVAL_MS: i64 = 86_400_000;
/// By then whoever is gone is out of the group.
const QUIET_PERIOD: Duration = Duration::from_secs(120);

/// What the parts of one run share.
struct GroupSim {
    env: Env,
    cluster: Mutex<CoordinatorFixture>,
    model: Mutex<GroupModel>,
    /// All members have lived their lives; leadership stays.
    is_quiet: AtomicBool,
    is_over: AtomicBool,
    /// `OTTLA_SIM_TRACE`: what happens is printed.
    prints_trace: bool,
}

impl GroupSim {
    fn coordinator(&self) -> GroupCoordinator {
        self.cluster().coordinator.clone()
    }

    fn cluster(&self) -> MutexGuard<'_, CoordinatorFixture> {
        self.cluster.lock().expect("no member has panicked")
    }

    fn model(&self) -> MutexGuard<'_, GroupModel> {
        self.model.lock().expect("no member has panicked")
    }

    /// Something has happened.
    fn trace(&self, what: &str) {
        let now_us = self.env.clock.now().0.as_micros();
        let trace = &mut self.model().stats.trace;
        trace.update(&now_us.to_be_bytes());
        trace.update(what.as_bytes());
        if self.prints_trace {
            println!("{:>8} ms  {what}", now_us / 1_000);
        }
    }

    async fn sleep_ms(&self, ms: u64) {
        self.env.clock.sleep(Duration::from_millis(ms)).await;
    }
}

/// What a run came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct GroupSimStats {
    /// Assignments that members took up.
    assignments: u64,
    commits: u64,
    failovers: u64,
    /// Of all answers and failovers.
    trace: TraceHash,
}

/// Runs one seed; panics where the coordinator broke a promise.
fn run_seed(seed: u64) -> GroupSimStats {
    on_virtual_time(async {
        let random = Random::seeded(seed);
        let env = Env {
            tasks: Tasks::simulated(Random::seeded(random.next_u64())),
            ..simulated_env(random.next_u64())
        };
        let cluster =
            CoordinatorFixture::start_with(env.clone(), random_config(&random), PARTITIONS).await;
        let groups = [cluster.group_id_for_partition(0), cluster.group_id_for_partition(1)];
        let lab = Arc::new(GroupSim {
            env: env.clone(),
            cluster: Mutex::new(cluster),
            model: Mutex::default(),
            is_quiet: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            prints_trace: std::env::var_os("OTTLA_SIM_TRACE").is_some(),
        });
        let hands = (0..2).map(|partition| {
            let (lab, random) = (lab.clone(), Random::seeded(random.next_u64()));
            env.tasks.spawn_data(async move {
                JournalDriver::new(&lab, partition, random).run(&lab).await
            })
        });
        let hands: Vec<_> = hands.collect();
        let plans = groups.map(|group_id| (group_id, ProtocolMix::choose(&random)));
        let members = (0..2 + random.below(7)).map(|id| {
            let group = plans[random.below(2) as usize].clone();
            let member = SimMember::new(lab.clone(), id, group, Random::seeded(random.next_u64()));
            env.tasks.spawn_data(member.run())
        });
        for member in members.collect::<Vec<_>>() {
            member.await.expect("no promise is broken");
        }
        lab.is_quiet.store(true, Ordering::Relaxed);
        env.clock.sleep(QUIET_PERIOD).await;
        lab.is_over.store(true, Ordering::Relaxed);
        for hand in hands {
            hand.await.expect("no promise is broken");
        }
        assert_groups_are_empty(&lab).await;
        lab.coordinator().stop();
        assert_eq!(env.tasks.panicked_count(), 0, "a task panicked");
        lab.model().stats
    })
}

fn random_config(random: &Random) -> GroupConfig {
    GroupConfig {
        initial_rebalance_delay_ms: [0, 3_000][random.below(2) as usize],
        consumer_assignment_interval_ms: [0, 1_000][random.below(2) as usize],
        consumer_session_timeout_ms: SESSION_TIMEOUT_MS,
        consumer_min_session_timeout_ms: SESSION_TIMEOUT_MS,
        offsets_retention_check_interval_ms: EXPIRY_INTERVAL_MS,
        ..default_config()
    }
}

/// All members are gone, so all groups are empty.
async fn assert_groups_are_empty(lab: &GroupSim) {
    let listed = lab.coordinator().list_groups(&ListGroupsParams::default()).await;
    for group in listed.expect("the groups") {
        assert_eq!(group.state, "Empty", "{}: its members are long gone", group.group_id);
    }
}

/// Moves one journal: commits late, in steps; loses what is not committed when leadership moves.
struct JournalDriver {
    partition: i32,
    journal: Arc<MemoryJournal>,
    random: Random,
    epoch: i32,
    /// Ends that the log has had: whole decisions. Ascending, none below what is committed.
    batch_ends: Vec<Offset>,
}

impl JournalDriver {
    fn new(lab: &GroupSim, partition: i32, random: Random) -> Self {
        let journal = lab.cluster().journal(partition);
        journal.hold_commits();
        Self { partition, journal, random, epoch: 1, batch_ends: Vec::new() }
    }

    async fn run(mut self, lab: &GroupSim) {
        while !lab.is_over.load(Ordering::Relaxed) {
            let pause_ms = if self.random.below(30) == 0 { 1_500 } else { 60 };
            lab.sleep_ms(self.random.below(pause_ms)).await;
            self.batch_ends.push(self.journal.end_offset());
            if self.random.below(200) == 0 && !lab.is_quiet.load(Ordering::Relaxed) {
                self.fail_over(lab).await;
            } else if self.random.below(400) == 0 {
                self.assert_state_matches_journal(lab).await;
            }
            self.commit_to(self.random.below(self.batch_ends.len() as u64) as usize);
        }
        self.journal.commit_to(self.journal.end_offset());
        self.assert_state_matches_journal(lab).await;
    }

    fn commit_to(&mut self, at: usize) {
        self.journal.commit_to(self.batch_ends[at]);
        self.batch_ends.drain(..at);
    }

    /// Another leader has what was committed, and perhaps more; then this broker leads again.
    async fn fail_over(&mut self, lab: &GroupSim) {
        lab.model().stats.failovers += 1;
        lab.trace(&format!("partition {} loses its leader", self.partition));
        let crashes = self.random.below(2) == 0;
        self.epoch += 1;
        self.journal.resign(self.epoch);
        if !crashes {
            lab.sleep_ms(self.random.below(3_000)).await;
        }
        let committed = *self.journal.committed().borrow();
        let kept =
            self.batch_ends.get(self.random.below(self.batch_ends.len() as u64 + 1) as usize);
        let kept = kept.copied().unwrap_or(committed);
        self.journal.truncate_to(kept);
        self.batch_ends = vec![kept];
        self.epoch += 1;
        self.journal.become_leader(self.epoch);
        if crashes {
            lab.cluster().restart();
        }
    }

    /// What the coordinator has is what its journal says, committed or not.
    async fn assert_state_matches_journal(&self, lab: &GroupSim) {
        let coordinator = lab.coordinator();
        let group_id = lab.cluster().group_id_for_partition(self.partition);
        let shard = coordinator.shard_for_group(&group_id).expect("a machine");
        let look = shard.read(|groups| {
            let replayed = format!("{:?}", replay_journal(&self.journal));
            assert_eq!(format!("{groups:?}"), replayed, "state and journal have parted");
        });
        // It looks at once; what this hand has yet to commit is not waited for.
        tokio::select! { biased; _ = look => {}, () = std::future::ready(()) => {} }
    }
}

fn replay_journal(journal: &MemoryJournal) -> GroupMachine {
    let mut groups = GroupMachine::default();
    for entry in journal.entries() {
        let decode = |record| GroupRecord::decode(record).expect("a record").expect("a known one");
        let record = entry.record.as_ref().map(decode);
        groups.replay(ReplayEntry { kind: entry.kind, record: record.as_ref() }, entry.position);
    }
    groups
}
