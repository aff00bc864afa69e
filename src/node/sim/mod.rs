//! A whole broker in one thread: simulated disk, network, clock and random, clients that do
//! anything, and power that goes at any call. Each life ends in a stop, a kill or a power loss;
//! the next one is looked at against a simple model of what must be there. One seed replays byte
//! for byte.
//! `OTTLA_SIM_SEEDS=FIRST..END cargo test --release -p ottla simulation_of_many -- --ignored`
//! runs as many as wanted and prints how many, and what they did.

mod client;
mod groups;
mod look;
mod model;
mod seeds;
mod topics;
mod txns;
mod wire;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::Node;
use crate::cli::NodeOptions;
use crate::config::{self, StartupSources};
use crate::env::{Clock, Env, FileOp, Files, Net, Random, SimFiles, SimNet, Tasks, TraceHash};
use client::SimClient;
use model::{BrokerModel, SurvivingData};
use txns::{PRODUCER_COUNT, SimTxnProducer};

const ADDRESS: &str = "127.0.0.1:9092";
const DATA_DIR: &str = "/data";
/// One topic a client.
const TOPIC_NAMES: [&str; 3] = ["base", "left", "right"];
const START_MS: i64 = 1_700_000_000_000;
const EIO: i32 = 5;
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// Codes that a client may see once the disk has failed or was full: the storage, the leadership
/// and the coordinators that went with it, and a deadline that passed meanwhile.
const ERRORS_ALLOWED_AFTER_FAULT: [i16; 9] = [-1, 5, 6, 7, 14, 15, 16, 41, 56];

/// What the parts of one life share.
#[derive(Clone)]
struct SimContext {
    env: Env,
    disk: SimFiles,
    model: Arc<Mutex<BrokerModel>>,
    /// Of all answers.
    response_trace: Arc<Mutex<TraceHash>>,
    /// A power loss has taken something away in an earlier life.
    had_power_loss: bool,
}

impl SimContext {
    fn env(&self) -> &Env {
        &self.env
    }

    fn model(&self) -> MutexGuard<'_, BrokerModel> {
        self.model.lock().expect("no client has panicked")
    }

    /// Whether the node is gone, whatever it still seems to do.
    fn is_down(&self) -> bool {
        !self.disk.has_power() || self.env.tasks.is_aborted()
    }

    fn had_power_loss(&self) -> bool {
        self.had_power_loss
    }

    fn trace_response(&self, bytes: &[u8]) {
        let mut answers = self.response_trace.lock().expect("no client has panicked");
        answers.update(&self.env.clock.now().0.as_micros().to_be_bytes());
        answers.update(bytes);
    }

    /// An error is no answer on a sound disk.
    fn assert_error_allowed(&self, what: &str, code: i16) {
        assert!(self.disk.faults_hit() > 0, "{what}: error {code} on a sound disk");
        assert!(ERRORS_ALLOWED_AFTER_FAULT.contains(&code), "{what}: error {code} after a fault");
    }
}

/// How a life ends, or what happens in it.
#[derive(Debug, Clone, Copy)]
enum FaultPlan {
    /// In order.
    CleanShutdown,
    /// After all clients are done.
    Kill,
    /// At a call that changes the disk; the page cache stays.
    KillAt(u64),
    /// At a call that changes the disk; what was not synced is torn or lost.
    PowerLossAt(u64),
    /// One call fails with EIO.
    IoError { on: FileOp, after_calls: u64, loses_power: bool },
    /// The disk is full for a while.
    DiskFull { start_ms: u64, duration_ms: u64 },
    /// The process is short of descriptors or memory: calls in a row fail, and nothing else.
    Shortage { on: FileOp, after_calls: u64, failures: u64, errno: i32 },
}

/// What befalls the lives of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FaultMix {
    /// All but shortages.
    Standard,
    /// Those too, in every other life.
    WithShortages,
}

/// What a run came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct NodeSimResult {
    /// Of all answers, and of all that the disk was asked.
    trace: (u64, u64),
    boots: u64,
    acknowledged_batches: u64,
    /// Transactions whose commit was acknowledged.
    committed_txns: u64,
}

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

/// Runs one seed; panics where the broker broke a promise.
fn run_seed(seed: u64, fates: FaultMix) -> NodeSimResult {
    let random = Random::seeded(seed);
    let disk = SimFiles::default();
    let files = Files::Sim(disk.clone());
    files.create_dir_all(DATA_DIR.as_ref()).expect("made");
    files.sync_dir("/".as_ref()).expect("synced");
    let flushes_by_default = random.below(3) == 0;
    let mut world = NodeSimulation {
        fault_mix: fates,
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
    for _ in 0..=world.random.below(3) {
        let fate = world.pick_fault_plan();
        world.run_boot(fate);
    }
    // Whatever happened: it starts by itself, serves, stops in order, and has all of it then.
    world.run_boot(FaultPlan::CleanShutdown);
    world.steps = 0;
    world.run_boot(FaultPlan::CleanShutdown);
    let trace = (world.response_trace.lock().expect("free").value(), world.disk.trace());
    let model = world.model.lock().expect("free");
    let (acknowledged, committed) = (model.acknowledged_batches, model.txns.committed_count);
    NodeSimResult {
        trace,
        boots: world.boots,
        acknowledged_batches: acknowledged,
        committed_txns: committed,
    }
}

impl NodeSimulation {
    fn pick_fault_plan(&self) -> FaultPlan {
        let random = &self.random;
        if self.fault_mix == FaultMix::WithShortages && random.below(2) == 0 {
            return self.pick_shortage();
        }
        // Starts are short and worth as much as all the rest.
        let call = || match random.below(3) {
            0 => random.below(40),
            _ => random.below(600),
        };
        match random.below(10) {
            0 => FaultPlan::CleanShutdown,
            1 => FaultPlan::Kill,
            2..=3 => FaultPlan::KillAt(call()),
            4..=6 => FaultPlan::PowerLossAt(call()),
            7 | 8 => {
                let on = [FileOp::Write, FileOp::Sync, FileOp::DirChange][random.below(3) as usize];
                let spare = random.below(if on == FileOp::Write { 300 } else { 60 });
                // A directory that cannot be synced ends a file system until the next boot.
                let on = match on {
                    FileOp::Sync if random.below(2) == 0 => FileOp::SyncData,
                    on => on,
                };
                let power = on == FileOp::Sync || random.below(2) == 0;
                FaultPlan::IoError { on, after_calls: spare, loses_power: power }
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

    fn run_boot(&mut self, fate: FaultPlan) {
        self.boots += 1;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().expect("a runtime");
        let tasks = runtime.block_on(async {
            let lab = self.new_context();
            match fate {
                FaultPlan::KillAt(calls) | FaultPlan::PowerLossAt(calls) => {
                    self.disk.lose_power_after(calls)
                }
                FaultPlan::IoError { on, after_calls: spare, .. } => {
                    self.disk.inject_fault(on, spare, EIO)
                }
                FaultPlan::Shortage { on, after_calls: spare, failures: in_a_row, errno } => {
                    (0..in_a_row).for_each(|_| self.disk.inject_fault(on, spare, errno));
                }
                FaultPlan::CleanShutdown | FaultPlan::Kill | FaultPlan::DiskFull { .. } => {}
            }
            let tasks = lab.env.tasks.clone();
            let down = async {
                tokio::select! {
                    biased;
                    () = lab.disk.power_lost() => {}
                    () = tasks.wait_for_abort() => {}
                }
            };
            let (disk, steps) = (lab.disk.clone(), self.steps);
            let clients = (&mut self.clients, &mut self.producers);
            tokio::select! {
                biased;
                () = down => {}
                () = run_node(&lab, clients, steps, fate) => {}
            }
            self.virtual_ms = lab.env.clock.wall_ms() + 1;
            disk.set_full(false);
            lab.env.tasks.clone()
        });
        drop(runtime);
        assert_eq!(tasks.panicked_count(), 0, "a task panicked");
        let is_short = matches!(fate, FaultPlan::Shortage { .. });
        assert!(!is_short || !tasks.is_aborted(), "a shortage ended the process");
        let power = matches!(
            fate,
            FaultPlan::PowerLossAt(_) | FaultPlan::IoError { loses_power: true, .. }
        );
        if power {
            self.had_power_loss = true;
            self.disk.crash(self.random.next_u64());
        } else {
            self.disk.kill();
        }
        let kept = if power { SurvivingData::Synced } else { SurvivingData::Written };
        self.model.lock().expect("free").record_termination(kept);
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
    lab: &SimContext,
    (clients, writers): (&mut [SimClient; 3], &mut [SimTxnProducer; PRODUCER_COUNT]),
    steps: u64,
    fate: FaultPlan,
) {
    let flushes = lab.model().flushes_by_default;
    let node = match Node::start(node_settings(flushes), lab.env.clone()).await {
        Ok(node) => node,
        Err(error) => {
            assert!(lab.is_down() || lab.disk.faults_hit() > 0, "it does not start: {error}");
            return;
        }
    };
    if look::verify_after_startup(lab).await.is_none() {
        return;
    }
    // In the last life all has ended; in others what is open goes on, or not.
    let looked = match steps == 0 || writers[0].should_end_transactions() {
        true => txns::end_all_and_verify(lab, writers).await,
        false => txns::verify_committed(lab).await,
    };
    if looked.is_none() {
        return;
    }
    let ([first, second, third], [one, other]) = (clients, writers);
    let filling = async {
        if let FaultPlan::DiskFull { start_ms: from_ms, duration_ms: for_ms } = fate {
            lab.env.clock.sleep(Duration::from_millis(from_ms)).await;
            lab.disk.set_full(true);
            lab.env.clock.sleep(Duration::from_millis(for_ms)).await;
            lab.disk.set_full(false);
        }
    };
    tokio::join!(
        first.run(lab, steps),
        second.run(lab, steps),
        third.run(lab, steps),
        one.run(lab, 2 * steps),
        other.run(lab, 2 * steps),
        filling
    );
    if matches!(fate, FaultPlan::CleanShutdown) {
        let stopped = node.shut_down(SHUTDOWN_GRACE).await;
        if !lab.is_down() {
            stopped.expect("stopped in order");
            lab.model().record_clean_shutdown();
        }
    }
}

fn node_settings(flushes_by_default: bool) -> NodeOptions {
    let flush = if flushes_by_default { "1" } else { "9223372036854775807" };
    let keys = [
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
    ];
    let argument = |(key, value): (&str, &str)| (key.to_owned(), key.to_owned(), value.to_owned());
    let arguments = keys.into_iter().map(argument).collect();
    let (config, notices) =
        config::load(&StartupSources { arguments, ..StartupSources::default() })
            .expect("a configuration");
    NodeOptions { config, notices, topics: Vec::new(), is_ephemeral: false, is_image: false }
}
