//! A deterministic simulation of a whole broker in one thread, with a simulated disk, network,
//! clock and random source.
//!
//! A run consists of several *boots* of the node on the same disk. In each boot, clients send
//! random requests while faults are injected, until a clean shutdown, a kill or a power loss ends
//! it. The next boot is checked against a model of what must have survived.
//!
//! - `client.rs`, `topics.rs`, `groups.rs`: the clients' actions. Add new actions here.
//! - `model.rs`: the guarantees that the responses imply.
//! - `verify.rs`: the check after each startup.
//! - `txns/`: transactional producers and their model.
//! - `connection.rs`: the client side of the wire protocol.
//! - `seeds.rs`: the tests.
//! - `cluster/`: the simulation of several nodes.
//!
//! A seed replays byte for byte, so nothing here may use real time, threads or randomness.
//! Functions that talk to the broker return an `Option`, which is `None` if the connection was
//! lost.
//!
//! To run any range of seeds:
//!
//! ```text
//! OTTLA_SIM_SEEDS=FIRST..END cargo test --release -p ottla-simulation -F sim sim::seeds::simulation_of_many -- --ignored
//! ```

mod client;
pub(super) mod cluster;
mod connection;
mod groups;
mod model;
mod seeds;
mod topics;
mod txns;
mod verify;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use client::SimClient;
use model::{BrokerModel, SurvivingData};
use ottla_base::env::{Clock, Env, FileOp, Files, Net, Random, SimFiles, SimNet, Tasks, TraceHash};
use ottla_config::{self as config, StartupSources};
use ottla_node::Node;
use ottla_node::NodeOptions;
use txns::{PRODUCER_COUNT, SimTxnProducer};

const ADDRESS: &str = "127.0.0.1:9092";
const DATA_DIR: &str = "/data";
/// Each client owns the topic at the index of its id.
const TOPIC_NAMES: [&str; 3] = ["base", "left", "right"];
const START_MS: i64 = 1_700_000_000_000;
const EIO: i32 = 5;
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// The error codes that a client may see once the disk has failed or filled up: storage errors, the
/// resulting loss of leaders and coordinators, and timeouts.
const ERRORS_ALLOWED_AFTER_FAULT: [i16; 9] = [-1, 5, 6, 7, 14, 15, 16, 41, 56];

/// The environment and model that all clients share during one boot.
#[derive(Clone)]
struct SimContext {
    env: Env,
    disk: SimFiles,
    model: Arc<Mutex<BrokerModel>>,
    /// A digest of all responses and their arrival times.
    response_trace: Arc<Mutex<TraceHash>>,
    /// Whether an earlier boot ended in a power loss, which may have dropped unsynced data.
    had_power_loss: bool,
}

impl SimContext {
    fn model(&self) -> MutexGuard<'_, BrokerModel> {
        self.model.lock().expect("no client has panicked")
    }

    /// Whether the node has crashed. Its tasks may still run briefly, but their output is ignored.
    fn is_down(&self) -> bool {
        !self.disk.has_power() || self.env.tasks.is_aborted()
    }

    fn trace_response(&self, bytes: &[u8]) {
        let mut trace = self.response_trace.lock().expect("no client has panicked");
        trace.update(&self.env.clock.now().0.as_micros().to_be_bytes());
        trace.update(bytes);
    }

    /// Panics unless an injected disk fault explains the error `code`.
    fn assert_error_allowed(&self, action: &str, code: i16) {
        assert!(self.disk.faults_hit() > 0, "{action}: error {code} without a disk fault");
        assert!(ERRORS_ALLOWED_AFTER_FAULT.contains(&code), "{action}: error {code} after a fault");
    }
}

/// The fault injected into one boot. Every plan but `CleanShutdown` ends the boot abruptly.
#[derive(Debug, Clone, Copy)]
enum FaultPlan {
    /// The node shuts down normally.
    CleanShutdown,
    /// The process is killed after all clients have finished.
    Kill,
    /// The process is killed after this many disk modifications. The page cache survives.
    KillAt(u64),
    /// The power fails after this many disk modifications. Unsynced data is torn or lost.
    PowerLossAt(u64),
    /// One call fails with EIO.
    IoError { on: FileOp, after_calls: u64, loses_power: bool },
    /// The disk is full for a while.
    DiskFull { start_ms: u64, duration_ms: u64 },
    /// Several consecutive calls fail for lack of file descriptors or memory.
    Shortage { on: FileOp, after_calls: u64, failures: u64, errno: i32 },
}

/// The set of fault plans that a run draws from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FaultMix {
    /// All plans except resource shortages.
    Standard,
    /// Resource shortages in about half of the boots, and the standard plans in the rest.
    WithShortages,
}

/// The statistics and digests of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct NodeSimResult {
    /// The digests of all responses and of all disk operations.
    trace: (u64, u64),
    boots: u64,
    acknowledged_batches: u64,
    /// Transactions whose commit was acknowledged.
    committed_txns: u64,
}

/// The state that persists across the boots of a run.
struct NodeSimulation {
    fault_mix: FaultMix,
    random: Random,
    disk: SimFiles,
    model: Arc<Mutex<BrokerModel>>,
    response_trace: Arc<Mutex<TraceHash>>,
    clients: [SimClient; 3],
    producers: [SimTxnProducer; PRODUCER_COUNT],
    had_power_loss: bool,
    virtual_ms: i64,
    boots: u64,
    steps: u64,
}

/// A disk with nothing but an empty data directory.
fn empty_disk() -> SimFiles {
    let disk = SimFiles::default();
    let files = Files::Sim(disk.clone());
    files.create_dir_all(DATA_DIR.as_ref()).expect("created");
    files.sync_dir("/".as_ref()).expect("synced");
    disk
}

/// Runs the simulation for one seed. Panics if the broker violates the model.
fn run_seed(seed: u64, fault_mix: FaultMix) -> NodeSimResult {
    let random = Random::seeded(seed);
    let disk = empty_disk();
    let flushes_by_default = random.below(3) == 0;
    let mut simulation = NodeSimulation {
        fault_mix,
        disk,
        model: Arc::new(Mutex::new(BrokerModel::new(&TOPIC_NAMES, flushes_by_default))),
        response_trace: Arc::default(),
        clients: [0, 1, 2].map(|id| SimClient::new(id, random.next_u64())),
        producers: txns::new_producers(&random),
        had_power_loss: false,
        virtual_ms: START_MS,
        boots: 0,
        steps: 4 + random.below(16),
        random,
    };
    for _ in 0..=simulation.random.below(3) {
        let plan = simulation.pick_fault_plan();
        simulation.run_boot(plan);
    }
    // After any faults the node must start unaided, serve, shut down cleanly and keep all data.
    simulation.run_boot(FaultPlan::CleanShutdown);
    simulation.steps = 0;
    simulation.run_boot(FaultPlan::CleanShutdown);
    let trace =
        (simulation.response_trace.lock().expect("not poisoned").value(), simulation.disk.trace());
    let model = simulation.model.lock().expect("not poisoned");
    let acknowledged_batches = model.acknowledged_batches;
    let committed_txns = model.txns.committed_count;
    NodeSimResult { trace, boots: simulation.boots, acknowledged_batches, committed_txns }
}

impl NodeSimulation {
    fn pick_fault_plan(&self) -> FaultPlan {
        let random = &self.random;
        if self.fault_mix == FaultMix::WithShortages && random.below(2) == 0 {
            return self.pick_shortage();
        }
        // Favour early calls: startup is short but deserves as much coverage as the rest.
        let pick_call = || match random.below(3) {
            0 => random.below(40),
            _ => random.below(600),
        };
        match random.below(10) {
            0 => FaultPlan::CleanShutdown,
            1 => FaultPlan::Kill,
            2..=3 => FaultPlan::KillAt(pick_call()),
            4..=6 => FaultPlan::PowerLossAt(pick_call()),
            7 | 8 => {
                let on = [FileOp::Write, FileOp::Sync, FileOp::DirChange][random.below(3) as usize];
                let after_calls = random.below(if on == FileOp::Write { 300 } else { 60 });
                // A failed directory sync leaves the file system unusable until the machine
                // reboots.
                let on = match on {
                    FileOp::Sync if random.below(2) == 0 => FileOp::SyncData,
                    on => on,
                };
                let loses_power = on == FileOp::Sync || random.below(2) == 0;
                FaultPlan::IoError { on, after_calls, loses_power }
            }
            _ => FaultPlan::DiskFull {
                start_ms: random.below(1_000),
                duration_ms: 1 + random.below(2_000),
            },
        }
    }

    fn pick_shortage(&self) -> FaultPlan {
        let random = &self.random;
        let on = [FileOp::Open, FileOp::Write][random.below(2) as usize];
        // EINTR, EAGAIN, ENOMEM, ENFILE, EMFILE.
        let errno = [4, 11, 12, 23, 24][random.below(5) as usize];
        FaultPlan::Shortage {
            on,
            after_calls: random.below(300),
            failures: 1 + random.below(5),
            errno,
        }
    }

    fn run_boot(&mut self, plan: FaultPlan) {
        self.boots += 1;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().expect("a runtime");
        let tasks = runtime.block_on(async {
            let context = self.new_context();
            match plan {
                FaultPlan::KillAt(calls) | FaultPlan::PowerLossAt(calls) => {
                    self.disk.lose_power_after(calls)
                }
                FaultPlan::IoError { on, after_calls, .. } => {
                    self.disk.inject_fault(on, after_calls, EIO)
                }
                FaultPlan::Shortage { on, after_calls, failures, errno } => {
                    (0..failures).for_each(|_| self.disk.inject_fault(on, after_calls, errno));
                }
                FaultPlan::CleanShutdown | FaultPlan::Kill | FaultPlan::DiskFull { .. } => {}
            }
            let tasks = context.env.tasks.clone();
            let crash = async {
                tokio::select! {
                    biased;
                    () = context.disk.power_lost() => {}
                    () = tasks.wait_for_abort() => {}
                }
            };
            let disk = context.disk.clone();
            let steps = self.steps;

            tokio::select! {
                biased;
                () = crash => {}
                () = run_node(&context, &mut self.clients, &mut self.producers, steps, plan) => {}
            }
            self.virtual_ms = context.env.clock.wall_ms() + 1;
            disk.set_full(false);
            context.env.tasks.clone()
        });
        drop(runtime);
        assert_eq!(tasks.panicked_count(), 0, "a task panicked");
        let is_shortage = matches!(plan, FaultPlan::Shortage { .. });
        assert!(!is_shortage || !tasks.is_aborted(), "a shortage ended the process");
        let loses_power = matches!(
            plan,
            FaultPlan::PowerLossAt(_) | FaultPlan::IoError { loses_power: true, .. }
        );
        if loses_power {
            self.had_power_loss = true;
            self.disk.crash(self.random.next_u64());
        } else {
            self.disk.kill();
        }
        let surviving = if loses_power { SurvivingData::Synced } else { SurvivingData::Written };
        self.model.lock().expect("not poisoned").record_termination(surviving);
    }

    fn new_context(&self) -> SimContext {
        SimContext {
            env: Env {
                clock: Clock::simulated(self.virtual_ms),
                random: Random::seeded(self.random.next_u64()),
                files: Files::Sim(self.disk.clone()),
                net: Net::Sim(SimNet::default()),
                tasks: Tasks::simulated(Random::seeded(self.random.next_u64())),
            },
            disk: self.disk.clone(),
            model: self.model.clone(),
            response_trace: self.response_trace.clone(),
            had_power_loss: self.had_power_loss,
        }
    }
}

async fn run_node(
    context: &SimContext,
    clients: &mut [SimClient; 3],
    producers: &mut [SimTxnProducer; PRODUCER_COUNT],
    steps: u64,
    plan: FaultPlan,
) {
    let flushes = context.model().flushes_by_default;
    let node = match Node::start(node_settings(flushes), context.env.clone()).await {
        Ok(node) => node,
        Err(error) => {
            assert!(
                context.is_down() || context.disk.faults_hit() > 0,
                "the node failed to start: {error}"
            );
            return;
        }
    };
    if verify::verify_after_startup(context).await.is_none() {
        return;
    }
    // The last boot always ends all transactions. Other boots may let open ones continue.
    let verification = match steps == 0 || producers[0].should_end_transactions() {
        true => txns::end_all_and_verify(context, producers).await,
        false => txns::verify_committed(context).await,
    };
    if verification.is_none() {
        return;
    }
    let [first, second, third] = clients;
    let [first_producer, second_producer] = producers;
    let fill_disk = async {
        if let FaultPlan::DiskFull { start_ms, duration_ms } = plan {
            context.env.clock.sleep(Duration::from_millis(start_ms)).await;
            context.disk.set_full(true);
            context.env.clock.sleep(Duration::from_millis(duration_ms)).await;
            context.disk.set_full(false);
        }
    };
    tokio::join!(
        first.run(context, steps),
        second.run(context, steps),
        third.run(context, steps),
        first_producer.run(context, 2 * steps),
        second_producer.run(context, 2 * steps),
        fill_disk
    );
    if matches!(plan, FaultPlan::CleanShutdown) {
        let result = node.shut_down(SHUTDOWN_GRACE).await;
        if !context.is_down() {
            result.expect("a clean shutdown");
            context.model().record_clean_shutdown();
        }
    }
}

fn node_settings(flushes_by_default: bool) -> NodeOptions {
    let flush = if flushes_by_default { "1" } else { "9223372036854775807" };
    node_options(&[
        ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"),
        ("log.dirs", DATA_DIR),
        ("ottla.http.port", "-1"),
        ("auto.create.topics.enable", "false"),
        ("offsets.topic.num.partitions", "2"),
        ("transaction.state.log.num.partitions", "2"),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("log.flush.interval.messages", flush),
        ("log.retention.check.interval.ms", "900"),
        ("replica.high.watermark.checkpoint.interval.ms", "700"),
    ])
}

fn node_options(keys: &[(&str, &str)]) -> NodeOptions {
    let argument = |(key, value): (&str, &str)| (key.to_owned(), key.to_owned(), value.to_owned());
    let arguments = keys.iter().copied().map(argument).collect();
    let (config, notices) =
        config::load(&StartupSources { arguments, ..StartupSources::default() })
            .expect("a configuration");
    NodeOptions::new(config, notices)
}
