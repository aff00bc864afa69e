//! The table of all faults, and those of processes, links and the store. These pick their victims by
//! their present role, and may be left in place while the next one begins.

use std::time::Duration;

use super::super::scenarios::SECOND;
use super::super::topology::{NodeId, ip};
use super::super::{operator, pick};
use super::plan::{Feature, LOG_DIRS, Plan, listed_enum};
use super::run::Run;
use ottla_base::env::LinkState;
use ottla_remote::StoreFaults;

listed_enum!(Fault {
    Kill,
    OrderlyStop,
    Pause,
    PowerLoss,
    /// A kill or a power loss just after a node has taken a rare branch.
    Ambush,
    Links,
    /// A leader takes a burst that its followers never get, and dies.
    Divergence,
    ClockStep,
    MetadataSnapshot,
    SlowDisk,
    HungDisk,
    /// Only syncs hang, so the page cache still serves.
    HungSyncs,
    ReadErrors,
    CrowdedDisk,
    StoreOutage,
    StoreErrors,
    /// A node is away for long, and the others must serve.
    MinorityOutage,
    /// A replica that has fallen behind is elected.
    UncleanElection,
    FullDisk,
    Wipe,
    /// An older copy of a disk is put back.
    OldDisk,
    /// A start on an empty directory, and then on the real one again.
    Unmount,
    FlippedByte,
    /// A flipped byte that the file system notices, so that its block cannot be read.
    BadBlock,
    RemovedFiles,
    /// A log loses its end in the middle of a segment.
    ShortenedLog,
    /// All nodes are killed or lose power, so that they lose different amounts.
    Blackout,
    /// All disks are lost, and the bucket is restored.
    ClusterLoss,
    /// All nodes get older copies of their disks, of different times.
    OldDisks,
    /// All disks but one controller's are wiped.
    WipeOfMost,
    UnmountOfAll,
    SlowSyncs,
    SlowLookups,
    SlowLinks,
});

/// The branches after which a node is in the middle of something.
pub const AMBUSHES: [&[&str]; 3] = [
    &[
        "cut",
        "restart at the leader's start",
        "skip of evicted records",
        "move between directories",
    ],
    &["swap of a cleaned segment"],
    &["pass", "eviction", "deletion of segments", "upload of a whole compacted log"],
];
const STORE_LATENESS_MAX: Duration = Duration::from_secs(3);

impl Fault {
    pub fn usual_weight(self) -> u64 {
        match self {
            Self::Divergence | Self::UncleanElection => 8,
            Self::RemovedFiles
            | Self::ShortenedLog
            | Self::Ambush
            | Self::StoreOutage
            | Self::ClusterLoss => 4,
            Self::Links | Self::PowerLoss | Self::HungDisk => 3,
            _ => 1,
        }
    }

    pub fn is_permitted(self, plan: &Plan) -> bool {
        let is_replicated = plan.topology.replication.factor > 1;
        // The nodes of a test are one process with one directory, whose snapshots must stay.
        let keeps_disks = plan.has(Feature::TestCalls);
        match self {
            Self::Links | Self::MinorityOutage | Self::SlowLinks | Self::SlowLookups => {
                plan.topology.nodes().len() > 1
            }
            Self::Divergence
            | Self::UncleanElection
            | Self::OldDisk
            | Self::FlippedByte
            | Self::BadBlock => is_replicated,
            Self::StoreOutage | Self::StoreErrors | Self::CrowdedDisk => plan.has_bucket(),
            Self::ClusterLoss => plan.has_bucket() && !keeps_disks,
            // A cluster that has a bucket comes back from these by a restore.
            Self::OldDisks | Self::WipeOfMost | Self::UnmountOfAll => {
                is_replicated && !plan.has_bucket() && !keeps_disks
            }
            _ => true,
        }
    }

    /// Whether it comes between two rounds, because the clients cannot work through it.
    pub fn is_interlude(self) -> bool {
        self >= Self::ClusterLoss
    }
}

impl Run<'_> {
    /// Returns `None` if the cluster has no victim for the fault.
    pub async fn inject(&mut self, fault: Fault) -> Option<()> {
        match fault {
            Fault::Ambush => {
                let branches = pick(&self.random, &AMBUSHES);
                self.ambush(branches).await?;
                while self.random.below(4) > 0 && self.ambush(branches).await.is_some() {}
            }
            Fault::Divergence => {
                for _ in 0..=self.random.below(14) {
                    self.diverge().await;
                }
            }
            Fault::MetadataSnapshot => self
                .cluster
                .topology
                .controllers
                .iter()
                .for_each(|it| self.cluster.compact_metadata_log(*it)),
            Fault::StoreOutage | Fault::StoreErrors => self.disturb_store(fault),
            Fault::MinorityOutage => self.lose_minority().await?,
            Fault::UncleanElection => self.elect_uncleanly().await?,
            Fault::FullDisk => self.fill_disks().await,
            Fault::Wipe => self.wipe().await?,
            Fault::OldDisk => self.put_old_disk_back().await?,
            Fault::Unmount => self.unmount_one().await?,
            Fault::FlippedByte => self.flip_bytes().await?,
            Fault::BadBlock => self.spoil_block().await?,
            Fault::RemovedFiles => self.remove_files().await?,
            Fault::ShortenedLog => self.shorten_log().await?,
            Fault::Blackout => self.black_out().await,
            Fault::ClusterLoss => self.lose_cluster().await,
            Fault::OldDisks => self.put_old_disks_back().await,
            Fault::WipeOfMost => self.wipe_most().await,
            Fault::UnmountOfAll => self.unmount_all().await,
            Fault::SlowSyncs | Fault::SlowLookups | Fault::SlowLinks => self.slow_down(fault).await,
            _ => self.disturb_nodes(fault).await,
        }
        Some(())
    }

    async fn disturb_nodes(&mut self, fault: Fault) {
        self.expect_failovers();
        self.burst().await;
        let victims = self.pick_victims();
        tracing::info!(?victims);
        let random = self.random.clone();
        let disks = Vec::from_iter(victims.iter().map(|node| self.cluster.disk(*node).clone()));
        match fault {
            Fault::Kill => self.cluster.kill(&victims).await,
            Fault::OrderlyStop => self.cluster.request_stop(&victims).await,
            Fault::Pause => self.cluster.set_paused(&victims, true),
            Fault::PowerLoss => {
                disks.iter().for_each(|disk| disk.lose_power_after(random.below(30)));
                self.pause(&[0, 500]).await;
                self.cluster.cut_power(&victims).await;
            }
            Fault::Links => victims.iter().for_each(|node| self.disturb_links(*node)),
            Fault::ClockStep => {
                let step_ms = pick(&random, &[-300_000, -5_000, 5_000, 3_600_000]);
                victims.iter().for_each(|node| self.cluster.step_wall_clock(*node, step_ms));
            }
            Fault::SlowDisk => disks
                .iter()
                .for_each(|it| it.set_call_duration(Duration::from_millis(1 + random.below(20)))),
            Fault::CrowdedDisk => disks.iter().for_each(|disk| disk.set_free_bytes(40 << 20)),
            Fault::HungDisk | Fault::HungSyncs => {
                let duration = Duration::from_millis(random.below(8_000));
                disks.iter().for_each(|disk| match fault {
                    Fault::HungDisk => disk.hang_for(duration),
                    _ => disk.hang_syncs_for(duration),
                });
                self.burst().await;
                let end = self.cluster.clock.deadline_in(duration);
                self.cluster.observer().hang_ends.extend(victims.iter().map(|node| (*node, end)));
                // The next fault may begin while the disk still hangs.
                self.cluster.clock.sleep(duration.saturating_sub(SECOND)).await;
            }
            Fault::ReadErrors => self.fail_reads(&victims).await,
            _ => unreachable!("{fault:?} has a course of its own"),
        }
        // A duration falls within a lease, around an election, or beyond a session.
        let session_ms = self.cluster.topology.session_timeout.as_millis() as u64;
        self.cluster
            .clock
            .sleep(Duration::from_millis(pick(&random, &[0, 0, 800, 800, session_ms])))
            .await;
        self.pause(&[1_200]).await;
        if random.below(3) > 0 {
            self.cluster.heal().await;
        }
    }

    /// Reads of more than a few headers fail for a second.
    async fn fail_reads(&mut self, victims: &[NodeId]) {
        for node in victims {
            self.cluster.excuse_exit(*node);
            self.cluster.disk(*node).fail_reads_above(80);
        }
        self.cluster.clock.sleep(SECOND).await;
        victims.iter().for_each(|node| _ = self.cluster.disk(*node).fail_reads_above(usize::MAX));
        self.cluster.clock.sleep(SECOND).await;
        self.end_nodes_with_failed_dirs(victims).await;
        for node in victims {
            self.cluster.observer().excused_exits.remove(node);
        }
    }

    /// Kills the next node that takes one of the `branches`, within its next few calls to the disk.
    pub async fn ambush(&mut self, branches: &'static [&'static str]) -> Option<()> {
        let victim = self.cluster.observer().await_branch(branches);
        let clock = self.cluster.clock.clone();
        self.cluster.heal().await;
        let node = clock.timeout_at(clock.deadline_in(4 * SECOND), victim).await?.ok()?;
        tracing::info!(node, ?branches, "ambush");
        self.expect_failovers();
        self.cluster
            .disk(node)
            .lose_power_after(self.random.below(pick(&self.random, &[10, 100, 1_000])));
        self.burst().await;
        self.pause(&[0, 30, 300]).await;
        match self.random.below(3) {
            0 => self.cluster.kill(&[node]).await,
            _ => self.cluster.cut_power(&[node]).await,
        }
        self.cluster.start(node).await;
        Some(())
    }

    async fn diverge(&mut self) {
        self.recover().await;
        self.expect_failovers();
        // The producers find the new leaders.
        self.cluster.clock.sleep(SECOND / 4).await;
        let [leader, _] = self.pick_leader_and_follower(false);
        tracing::info!(leader);
        let network = &self.cluster.network;
        for follower in &self.cluster.topology.brokers {
            // One follower may get more than the other.
            if self.random.below(8) > 0 {
                network.set_link(ip(leader), ip(*follower), LinkState::Cut);
            }
        }
        self.burst().await;
        self.pause(&[30, 200]).await;
        if self.plan.has(Feature::Directories) {
            let topic =
                self.plan.topics[self.random.below(self.plan.topics.len() as u64) as usize].name;
            operator::move_to_directory(
                &mut self.cluster.client(),
                leader,
                topic,
                pick(&self.random, &LOG_DIRS),
            )
            .await;
        }
        self.cluster.kill(&[leader]).await;
        self.cluster.network.open_all_links();
        self.pause(&[0, 600]).await;
        self.cluster.start(leader).await;
    }

    /// The store recovers by itself, so that other faults meet this one.
    pub fn disturb_store(&mut self, fault: Fault) {
        let store = self.cluster.store.clone().expect("a bucket");
        let percent = || pick(&self.random, &[0, 10, 30]);
        let faults = StoreFaults {
            is_down: fault == Fault::StoreOutage,
            latency_max: Duration::from_millis(pick(&self.random, &[5, 50, 400])),
            failure_percent: percent(),
            lost_reply_percent: percent(),
            late_percent: percent(),
            lateness_max: STORE_LATENESS_MAX,
            broken_body_percent: percent(),
            ..StoreFaults::default()
        };
        let clock = self.cluster.clock.clone();
        let end = clock.deadline_in(3 * SECOND + Duration::from_millis(self.random.below(7_000)));
        tracing::info!(?faults, ?end);
        store.set_faults(faults);
        self.store_calm_at = self.store_calm_at.max(end + STORE_LATENESS_MAX);
        self.cluster.client_env.tasks.spawn_data(async move {
            clock.sleep_until(end).await;
            store.set_faults(StoreFaults { latency_max: SECOND / 200, ..StoreFaults::default() });
        });
    }

    fn disturb_links(&self, node: NodeId) {
        let Self { cluster, random, .. } = self;
        let slow = LinkState::Slow(Duration::from_millis(random.below(1_000)));
        let link = pick(random, &[slow, LinkState::Held, LinkState::Cut, LinkState::Refusing]);
        let mut others = cluster.topology.nodes();
        match random.below(4) {
            0 => others = vec![pick(random, &others)],
            1 => others.retain(|it| Some(*it) != cluster.observer().active_controller()),
            _ => {}
        }
        for other in others {
            let directions = [[node, other], [other, node]];
            for [from, to] in pick(random, &[&directions[..], &directions[..1], &directions[1..]]) {
                tracing::info!(from, to, ?link);
                cluster.network.set_link(ip(*from), ip(*to), link);
            }
        }
    }

    fn pick_victims(&self) -> Vec<NodeId> {
        let Self { cluster, random, .. } = self;
        let any_controller = pick(random, &cluster.topology.controllers);
        let active = cluster.observer().active_controller().unwrap_or(any_controller);
        let [leader, follower] = self.pick_leader_and_follower(false);
        let [coordinator, standby] = self.pick_leader_and_follower(true);
        let mut victims = match random.below(16) {
            0..3 => vec![active],
            3 => vec![any_controller],
            4..7 => vec![leader],
            7 | 8 => vec![follower],
            9 => vec![coordinator],
            10 => vec![leader, follower],
            11 => vec![coordinator, pick(random, &[leader, standby])],
            12 | 13 => vec![active, pick(random, &[leader, coordinator, any_controller])],
            14 => cluster.topology.controllers.clone(),
            _ => cluster.topology.nodes(),
        };
        victims.dedup();
        victims
    }

    /// Picks a partition of the coordinators or of the clients. Any broker fills a role that it lacks.
    fn pick_leader_and_follower(&self, is_internal: bool) -> [NodeId; 2] {
        let image = self.cluster.image();
        let any = pick(&self.random, &self.cluster.topology.brokers);
        let partitions = image.topics().partitions().filter(|it| it.0.is_internal() == is_internal);
        let Some((_, _, partition)) = self.pick_any(partitions.collect()) else {
            return [any, any];
        };
        let follower = partition.replicas.iter().copied().find(|id| Some(*id) != partition.leader);
        [partition.leader, follower].map(|id| id.map_or(any, |id| id.0))
    }
}
