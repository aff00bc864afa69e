//! The `torture` suite: three real clients copy a topic in transactions while the broker is killed,
//! the clients are fenced, killed and paused, and requests are delayed or replayed. Every record
//! must be copied exactly once and in order, and no reader may see uncommitted data.
//!
//! `copier` supervises the clients, `delay` injects the network faults, `offsets` samples committed
//! offsets and `history` checks the result.

mod copier;
mod delay;
mod history;
mod offsets;

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, StopSignal, ports};
use crate::context::RunContext;
use crate::proxy::Proxy;
use crate::suite_dir::SuiteDir;
use crate::suites::faults::{ActivityCounts, FaultScenario, report_activity};
use crate::support::commands::{capture_stdout, find_python, script_command};
use crate::support::load::{Load, READER_SCRIPT};
use crate::support::{client, history as source_history};
use crate::verdict::TestResult;
use copier::Copier;
use delay::DelayingRelay;
use history::{CopiedRecord, History};
use offsets::{OffsetHistory, OffsetWatcher};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The partition count of the source topic and of each output topic.
const PARTITIONS: i32 = 4;
const FAULT_COUNT: usize = 32;
const RECORDS_PER_SECOND: usize = 200;
/// Spaces the faults three seconds apart.
const RECORDS_BETWEEN_FAULTS: usize = 3 * RECORDS_PER_SECOND;
/// How long the copiers may take to finish after the last fault.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(90);

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let scenario = FaultScenario { context, suite_dir };
    println!("    seed {}", context.seed);
    let self_check_result =
        TestResult::new("the checker names planted anomalies", history::self_check());
    let result = run_workload(&scenario, kind)?;
    let copies = result.histories.iter().map(|(name, history)| {
        let committed = history.txns.values().filter(|txn| txn.committed).count();
        let counts = vec![("transactions committed", committed), ("records", history.copies.len())];
        report_activity(format!("{name} copies exactly once"), history.check().map(|()| counts))
    });
    let copies: Vec<TestResult> = copies.collect();
    let faults = report_activity("faults were injected", Ok(result.faults));
    Ok([vec![self_check_result], copies, vec![faults]].concat())
}

/// Verifies that the history checker detects injected anomalies.
pub fn self_check() -> Result<(), String> {
    history::self_check()
}

struct TortureResult {
    histories: BTreeMap<&'static str, History>,
    faults: ActivityCounts,
}

fn run_workload(scenario: &FaultScenario<'_>, kind: BrokerKind) -> Result<TortureResult, String> {
    let context = scenario.context;
    let work_dir =
        context.scratch_dir(&format!("torture-{}-clients", kind.to_string().to_lowercase()))?;
    let port = ports::find_free()?;
    let relay = DelayingRelay::new(port, context.seed);
    let shared_relay = relay.clone();
    let proxy = Proxy::serve(port, move |client, broker| shared_relay.start(client, broker))?;
    let mut broker =
        Broker::start(kind, context, "torture", &settings(scenario, port, proxy.port)?)?;
    let mut copiers = Copier::all(context, &format!("127.0.0.1:{}", proxy.port), work_dir.clone())?;
    client::create_topic(context, &broker.bootstrap(), "in", PARTITIONS)?;
    for copier in &mut copiers {
        client::create_topic(context, &broker.bootstrap(), &output_topic(copier), PARTITIONS)?;
        copier.ensure_running()?;
    }
    let groups = copiers.iter().map(group_id).collect();
    let offsets = OffsetWatcher::start(context, broker.bootstrap(), groups)?;
    let live_reads = work_dir.join("seen");
    let live_reader = start_live_reader(context, proxy.port, &live_reads, &copiers)?;

    let mut faults = FaultInjector {
        random: Box::new(scenario.random(1)),
        deck: Vec::new(),
        counts: BTreeMap::new(),
    };
    let load = Load {
        name: "in",
        outages: FAULT_COUNT,
        records_between_outages: RECORDS_BETWEEN_FAULTS,
        records_per_second: RECORDS_PER_SECOND,
    };
    load.run(context, &mut broker, |broker, _| faults.inject(broker, &mut copiers))?;
    relay.disable();
    // Restart the copiers as a supervisor would, in case an outage left one hanging.
    copiers.iter_mut().try_for_each(Copier::kill_and_restart)?;
    let originals = source_history::parse(&read_all(context, &broker, "in")?)?;
    catch_up(context, &broker, &mut copiers, &originals)?;
    copiers.iter_mut().try_for_each(Copier::stop)?;
    drop(live_reader);

    let offsets = offsets.stop()?;
    let histories = copiers.iter().map(|copier| {
        Ok((
            copier.name,
            collect_history(context, &broker, copier, &originals, &live_reads, &offsets)?,
        ))
    });
    let histories: BTreeMap<_, _> = histories.collect::<Result<_, String>>()?;
    let fenced = copiers.iter().map(|copier| count_fenced(&copier.read_logs())).sum();
    let mut counts: ActivityCounts = faults.counts.into_iter().collect();
    counts.push(("producers fenced", fenced));
    counts.push(("EndTxn requests delayed", relay.delayed_count.load(Ordering::Relaxed)));
    counts.push(("requests replayed", relay.replayed_count.load(Ordering::Relaxed)));
    Ok(TortureResult { histories, faults: counts })
}

/// Returns settings that advertise the proxy's port instead of the broker's.
fn settings(scenario: &FaultScenario<'_>, port: u16, proxy_port: u16) -> Result<Settings, String> {
    let mut settings = scenario.suite_dir.settings()?;
    for (key, port) in [("listeners", port), ("advertised.listeners", proxy_port)] {
        settings.properties.insert(key.into(), format!("PLAINTEXT://127.0.0.1:{port}"));
    }
    Ok(settings)
}

fn output_topic(copier: &Copier) -> String {
    format!("out-{}", copier.name)
}

fn group_id(copier: &Copier) -> String {
    format!("copy-{}", copier.name)
}

/// A `read_committed` consumer that logs records as they arrive. It stops when dropped.
struct LiveReader(Child);

impl Drop for LiveReader {
    fn drop(&mut self) {
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let _ = self.0.wait();
    }
}

fn start_live_reader(
    context: &RunContext,
    port: u16,
    live_reads: &Path,
    copiers: &[Copier],
) -> Result<LiveReader, String> {
    let script = context.root_dir.join("storage/torture/watch.py");
    let log =
        std::fs::File::create(live_reads.with_extension("stderr")).map_err(|e| e.to_string())?;
    let mut command = Command::new(find_python(context)?);
    command.stderr(log).arg(script).arg(format!("127.0.0.1:{port}")).arg(live_reads);
    command
        .args(copiers.iter().map(output_topic))
        .spawn()
        .map(LiveReader)
        .map_err(|e| e.to_string())
}

struct FaultInjector {
    random: Box<dyn FnMut(u64) -> u64>,
    /// The faults left of the current eight. Dealing them gives even a short run every kind.
    deck: Vec<u8>,
    counts: BTreeMap<&'static str, usize>,
}

impl FaultInjector {
    /// Resumes the copiers that an earlier fault paused or fenced, then injects one random fault.
    fn inject(&mut self, broker: &mut Broker, copiers: &mut [Copier]) -> Result<(), String> {
        for copier in &mut *copiers {
            copier.signal("-CONT");
            copier.ensure_running()?;
        }
        let index = (self.random)(copiers.len() as u64) as usize;
        let copier = &mut copiers[index];
        if self.deck.is_empty() {
            self.deck.extend(0..8);
        }
        let drawn = (self.random)(self.deck.len() as u64) as usize;
        let label = match self.deck.swap_remove(drawn) {
            0 | 1 => {
                copier.replace()?;
                "clients replaced"
            }
            2 => {
                copier.kill_and_restart()?;
                "clients killed"
            }
            3 => {
                copier.signal("-STOP");
                "clients paused"
            }
            _ => {
                broker.restart(StopSignal::Kill)?;
                "brokers killed"
            }
        };
        *self.counts.entry(label).or_default() += 1;
        Ok(())
    }
}

/// Waits until every copier's group has committed the end offsets of the source topic.
fn catch_up(
    context: &RunContext,
    broker: &Broker,
    copiers: &mut [Copier],
    originals: &[source_history::HistoryEntry],
) -> Result<(), String> {
    let end_offsets: BTreeMap<i32, i64> =
        originals.iter().map(|(partition, offset, _)| (*partition, offset + 1)).collect();
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        for copier in &mut *copiers {
            copier.signal("-CONT");
            copier.ensure_running()?;
        }
        std::thread::sleep(Duration::from_millis(500));
        let groups: Vec<String> = copiers.iter().map(group_id).collect();
        let committed = offsets::fetch_current(context, &broker.bootstrap(), &groups)?;
        let is_done = |group: &String| {
            let last: BTreeMap<i32, i64> =
                committed.get(group).into_iter().flatten().copied().collect();
            last == end_offsets
        };
        if groups.iter().all(is_done) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("the copiers stalled at {committed:?}, before {end_offsets:?}"));
        }
    }
}

fn read_all(context: &RunContext, broker: &Broker, topic: &str) -> Result<String, String> {
    let output_path = context.scratch_dir("torture-read")?.join(topic);
    let path = output_path.display().to_string();
    capture_stdout(script_command(context, READER_SCRIPT, &[&broker.bootstrap(), topic, &path])?)?;
    std::fs::read_to_string(&output_path).map_err(|e| format!("{path}: {e}"))
}

fn collect_history(
    context: &RunContext,
    broker: &Broker,
    copier: &Copier,
    originals: &[source_history::HistoryEntry],
    live_reads: &Path,
    offsets: &OffsetHistory,
) -> Result<History, String> {
    let mut history = History {
        source: originals.to_vec(),
        committed: offsets.get(&group_id(copier)).cloned().unwrap_or_default(),
        ..History::default()
    };
    history.add_log(&copier.read_logs());
    let copies = read_all(context, broker, &output_topic(copier))?;
    history.copies = copies.lines().map(CopiedRecord::parse).collect::<Result<_, _>>()?;
    let live_reads =
        std::fs::read_to_string(live_reads).map_err(|e| format!("{live_reads:?}: {e}"))?;
    let name = output_topic(copier);
    for line in live_reads.lines() {
        let (time, rest) = line.split_once(' ').ok_or("a line without a time")?;
        if let Some(copy) = rest.strip_prefix(&name).and_then(|rest| rest.strip_prefix(' ')) {
            let time = time.parse().map_err(|e| format!("`{line}`: {e}"))?;
            history.live_reads.push((time, CopiedRecord::parse(copy)?));
        }
    }
    Ok(history)
}

/// Counts the workers that exited because another instance took over their transactional id.
fn count_fenced(log: &str) -> usize {
    let exits = log.lines().filter(|line| line.starts_with("ended "));
    exits.filter(|line| line.to_lowercase().contains("fence")).count()
}
