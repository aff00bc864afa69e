//! What a seed draws: a topology, features, topics, clients, and the weights of the faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::super::topology::{ReplicationSettings, Topology};
use super::super::workload::ClientKind;
use super::super::{LEDGER_TOPIC, balancer, pick, registry, shares, tiering};
use super::faults::Fault;
use ottla_base::env::Random;

/// Declares an enum together with the list of its variants.
macro_rules! listed_enum {
    ($name:ident { $($(#[$doc:meta])* $variant:ident,)* }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$doc])* $variant,)* }

        impl $name {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];
        }
    };
}
pub(super) use listed_enum;

listed_enum!(Feature {
    Compaction,
    Retention,
    DeleteRecords,
    Tiering,
    /// An operator turns a topic's tiering off and on.
    TieringSwitch,
    Backup,
    Mirror,
    Balancer,
    Reassignments,
    /// Each node has two log directories, between which an operator moves replicas.
    Directories,
    Transactions,
    OverlappingTransactions,
    ShareGroup,
    Registry,
    TopicChurn,
    FetchSessions,
    TestCalls,
    Racks,
    /// Name look-ups, syncs and links take tens of milliseconds throughout.
    SlowWorld,
});

type Settings = Vec<(&'static str, &'static str)>;

pub struct TopicPlan {
    pub name: &'static str,
    pub partition_count: i32,
    pub configs: Settings,
}

pub struct Plan {
    pub topology: Topology,
    pub features: BTreeSet<Feature>,
    pub topics: Vec<TopicPlan>,
    pub clients: Vec<ClientKind>,
    /// A fault that is not here has the weight zero.
    pub faults: BTreeMap<Fault, u64>,
    pub round_count: u64,
}

pub const KEYS_TOPIC: &str = "keys";
pub const TIERED_TOPIC: &str = "tiered";
const LONG_POINTS: &str = "86400000";
pub const LOG_DIRS: [&str; 2] = ["/data", "/more"];

impl Plan {
    pub fn draw(seed: u64) -> Self {
        let random = &Random::seeded(seed);
        let mut features = BTreeSet::new();
        // Half of the runs have few features and kinds of faults, so that those meet each other often.
        let is_narrow = random.below(2) == 0;
        for &feature in Feature::ALL {
            let percent = match feature {
                Feature::Compaction | Feature::Backup | Feature::Transactions if is_narrow => 85,
                Feature::Compaction
                | Feature::Backup
                | Feature::Transactions
                | Feature::OverlappingTransactions => 45,
                _ if is_narrow => 2,
                _ => 25,
            };
            if random.below(100) < percent {
                features.insert(feature);
            }
        }
        if features.contains(&Feature::TieringSwitch) {
            features.insert(Feature::Tiering);
        }
        let topology = draw_topology(random, &features, is_narrow);
        let round_count = 1 + random.below(2);
        let mut plan = Self {
            topology,
            features,
            topics: Vec::new(),
            clients: Vec::new(),
            faults: BTreeMap::new(),
            round_count,
        };
        plan.draw_topics(random);
        plan.draw_clients(random);
        plan.draw_faults(random, is_narrow);
        plan.draw_settings(random);
        plan
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub fn has_long_points(&self) -> bool {
        self.topology.settings.contains(&(tiering::points::POINTS_KEY, LONG_POINTS))
    }

    pub fn has_bucket(&self) -> bool {
        self.has(Feature::Tiering) || self.has(Feature::Backup)
    }

    fn draw_topics(&mut self, random: &Random) {
        self.add_topic(random, LEDGER_TOPIC, Vec::new());
        if self.has(Feature::Compaction) {
            let configs = vec![
                ("cleanup.policy", "compact"),
                ("delete.retention.ms", pick(random, &["0", "500", "3000"])),
                ("min.cleanable.dirty.ratio", pick(random, &["0.01", "0.1", "0.3"])),
            ];
            self.add_topic(random, KEYS_TOPIC, configs);
        }
        if self.has(Feature::Tiering) {
            let configs = vec![
                (tiering::SWITCH, "true"),
                ("remote.log.delete.on.disable", "true"),
                ("local.retention.bytes", pick(random, &["1", "600", "1500"])),
                ("local.retention.ms", pick(random, &["-2", "1500"])),
            ];
            self.add_topic(random, TIERED_TOPIC, configs);
        }
    }

    fn add_topic(&mut self, random: &Random, name: &'static str, mut configs: Settings) {
        configs.push(("internal.segment.bytes", pick(random, &["400", "1000", "2500"])));
        configs.push(("index.interval.bytes", pick(random, &["100", "4096"])));
        if self.has(Feature::Retention) && name != KEYS_TOPIC {
            configs.push(pick(random, &[("retention.bytes", "3000"), ("retention.ms", "5000")]));
        }
        self.topics.push(TopicPlan { name, partition_count: pick(random, &[1, 2, 4]), configs });
    }

    fn draw_clients(&mut self, random: &Random) {
        use ClientKind::*;
        self.clients =
            vec![Idempotent, AtMostOnce { acks: pick(random, &[-1, 0, 1, 1]) }, Browser, Committer];
        // In a quiet log, the cleaner gets close to the latest markers.
        if self.has(Feature::Transactions) && random.below(3) == 0 {
            self.clients = vec![Browser];
        }
        for (feature, client) in [
            (Feature::Transactions, Processor),
            (Feature::OverlappingTransactions, Sink),
            (Feature::FetchSessions, Session),
            (Feature::TopicChurn, TopicOwner("churn")),
        ] {
            if self.has(feature) {
                self.clients.push(client);
            }
        }
    }

    fn draw_faults(&mut self, random: &Random, is_narrow: bool) {
        self.faults.insert(Fault::Kill, 1);
        for &fault in Fault::ALL {
            let factors = if is_narrow && fault.usual_weight() < 4 {
                [0, 0, 0, 0, 1]
            } else {
                [0, 1, 1, 1, 3]
            };
            let weight = fault.usual_weight() * pick(random, &factors);
            if weight > 0 && fault.is_permitted(self) {
                self.faults.insert(fault, weight);
            }
        }
    }

    fn draw_settings(&mut self, random: &Random) {
        let mut settings = vec![
            (
                "default.replication.factor",
                ["1", "2", "3"][self.topology.replication.factor as usize - 1],
            ),
            ("log.roll.ms", pick(random, &["1000", "5000"])),
            ("log.initial.task.delay.ms", "0"),
            ("log.retention.check.interval.ms", "2000"),
            ("log.segment.delete.delay.ms", "1000"),
            ("log.cleaner.backoff.ms", pick(random, &["200", "500", "1500"])),
            ("log.cleaner.io.buffer.size", "16384"),
            ("log.cleaner.dedupe.buffer.size", "1100000"),
            // The low factor makes room for 13 keys.
            ("log.cleaner.io.buffer.load.factor", pick(random, &["0.0003", "0.9", "0.9"])),
            ("log.cleaner.io.max.bytes.per.second", pick(random, &["20000", "1e30", "1e30"])),
            ("replica.fetch.max.bytes", pick(random, &["300", "1048576", "1048576"])),
            ("follower.fetch.last.tiered.offset.enable", pick(random, &["false", "true"])),
        ];
        let by_feature: [(Feature, &[_]); 5] = [
            (Feature::Backup, &[tiering::BACKUP]),
            (Feature::Balancer, &balancer::SETTINGS),
            (Feature::ShareGroup, &shares::SETTINGS),
            (Feature::Registry, &registry::SETTINGS),
            (Feature::Directories, &[("log.dirs", "/data,/more")]),
        ];
        settings.extend(by_feature.into_iter().filter(|it| self.has(it.0)).flat_map(|it| it.1));
        if self.has_bucket() {
            settings.extend(tiering::STORE_SETTINGS);
        }
        let has_fault = |fault| self.faults.contains_key(&fault);
        if (has_fault(Fault::HungDisk) || has_fault(Fault::HungSyncs))
            && !has_fault(Fault::SlowSyncs)
        {
            settings.push(("ottla.disk.stall.timeout.ms", "1000"));
        }
        if random.below(3) == 0 {
            // Then the id does not tell a cluster from one that empty disks have founded.
            settings.push(("ottla.cluster.id", "MkU3OEVBNTcwNTJENDM2Qk"));
        }
        if self.has_bucket() {
            // The points outlast the run, expire within it, or are off.
            let retention = pick(random, &[LONG_POINTS, LONG_POINTS, "15000", "15000", "0"]);
            settings.push((tiering::points::POINTS_KEY, retention));
        }
        self.topology.settings = settings;
        self.topology.uses_names =
            self.has(Feature::SlowWorld) || self.faults.contains_key(&Fault::SlowLookups);
    }
}

fn draw_topology(random: &Random, features: &BTreeSet<Feature>, is_narrow: bool) -> Topology {
    let mut topology = match random.below(if is_narrow { 6 } else { 20 }) {
        0..3 => Topology::new(&[1], &[1]),
        3..6 => Topology::new(&[1], &[2, 3]),
        6..12 => Topology::combined(),
        12 | 13 => Topology::new(&[1], &[2, 3, 4]),
        14 => Topology::separate(),
        15 => Topology::new(&[1, 2, 3, 4, 5], &[4, 5]),
        16 => Topology::new(&[1], &[2, 3, 4, 5]),
        17 => Topology::new(&[1, 2, 3], &[1, 2, 3, 4]),
        _ => Topology::new(&[1], &[1, 2, 3]),
    };
    // Every node of a test's cluster is a broker, and the balancer needs a broker to spare.
    if features.contains(&Feature::TestCalls) && topology.nodes() != topology.brokers
        || features.contains(&Feature::Balancer) && topology.brokers.len() < 4
    {
        return draw_topology(random, features, false);
    }
    topology.replication = ReplicationSettings::pick(random, topology.brokers.len());
    topology.uses_bootstrap_servers = random.below(4) == 0;
    topology.has_preallocation = random.below(2) == 0;
    if features.contains(&Feature::Racks) {
        topology.rack_count = Some(pick(random, &[2, 3]));
    }
    // A run costs in proportion to its virtual time.
    if random.below(8) > 0 {
        topology.session_timeout = Duration::from_secs(4);
    }
    topology
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let join = |settings: &Settings| {
            Vec::from_iter(settings.iter().map(|(key, value)| format!("{key}={value}"))).join(" ")
        };
        let Topology { controllers, brokers, replication, session_timeout, settings, .. } =
            &self.topology;
        writeln!(
            f,
            "  nodes     controllers {controllers:?}, brokers {brokers:?}, sessions of {session_timeout:?}"
        )?;
        writeln!(f, "  replicas  {replication:?}")?;
        writeln!(f, "  features  {:?}", self.features)?;
        writeln!(f, "  settings  {}", join(settings))?;
        for TopicPlan { name, partition_count, configs } in &self.topics {
            writeln!(f, "  topic     {name}:{partition_count} {}", join(configs))?;
        }
        writeln!(f, "  clients   {:?}", self.clients)?;
        write!(f, "  faults    {:?} in {} rounds", self.faults, self.round_count)
    }
}
