//! Three real clients copy a topic in transactions while their broker is killed, their transactional ids
//! are taken, they are killed and paused themselves, and ends of transactions come late or twice. Every
//! record is there once, in order; nobody was shown what was not committed.

mod clients;
mod history;
mod late;
mod offsets;

use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, StopSignal, ports};
use crate::faults::{ActivityCounts, FaultScenario, report_activity, seed};
use crate::folder::SuiteDir;
use crate::places::RunContext;
use crate::proxy::Proxy;
use crate::restart::load::{Load, script_command};
use crate::restart::{capture_stdout, history as source, state};
use crate::suite::Tier;
use crate::verdict::TestResult;
use clients::Copier;
use history::{CopiedRecord, History};
use late::DelayingRelay;
use offsets::{OffsetHistory, OffsetWatcher};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Partitions of the source and of each copy.
const PARTITIONS: i32 = 4;
const RECORDS_PER_SECOND: usize = 200;
/// Written to the source between two faults, so that they are three seconds apart.
const RECORDS_BETWEEN_FAULTS: usize = 3 * RECORDS_PER_SECOND;
/// Of a run in CI, three minutes; ten times as many in a long one.
const FAULTS: usize = 60;
/// Clients may take so long to copy what is left when all is well again.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(90);

pub fn run(
    places: &RunContext,
    folder: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let scene = FaultScenario { context: places, suite_dir: folder, seed: seed() };
    println!("    seed {}", scene.seed);
    let planted =
        TestResult::from_result("the checker names planted anomalies", history::self_check());
    let outcome = run_workload(&scene, kind)?;
    let copies = outcome.histories.iter().map(|(name, history)| {
        let committed = history.txns.values().filter(|txn| txn.committed).count();
        let counts = vec![("transactions committed", committed), ("records", history.copies.len())];
        report_activity(format!("{name} copies exactly once"), history.check().map(|()| counts))
    });
    let copies: Vec<TestResult> = copies.collect();
    let faults = report_activity("faults were injected", Ok(outcome.faults));
    Ok([vec![planted], copies, vec![faults]].concat())
}

/// For the self-check.
pub fn self_check() -> Result<(), String> {
    history::self_check()
}

struct TortureResult {
    histories: BTreeMap<&'static str, History>,
    faults: ActivityCounts,
}

fn run_workload(scene: &FaultScenario<'_>, kind: BrokerKind) -> Result<TortureResult, String> {
    let places = scene.context;
    let room =
        places.scratch_dir(&format!("torture-{}-clients", kind.to_string().to_lowercase()))?;
    let port = ports::find_free()?;
    let late = DelayingRelay::new(port, scene.seed);
    let joining = late.clone();
    let way = Proxy::serve(port, move |client, broker| joining.start(client, broker))?;
    let mut broker = Broker::start(kind, places, "torture", &settings(scene, port, way.port)?)?;
    let mut clients = Copier::all(places, &format!("127.0.0.1:{}", way.port), room.clone())?;
    state::create_topic(places, &broker.bootstrap(), "in", PARTITIONS)?;
    for client in &mut clients {
        state::create_topic(places, &broker.bootstrap(), &output_topic(client), PARTITIONS)?;
        client.ensure_running()?;
    }
    let groups = clients.iter().map(group_id).collect();
    let offsets = OffsetWatcher::start(places, broker.bootstrap(), groups)?;
    let seen = room.join("seen");
    let watch = start_live_reader(places, way.port, &seen, &clients)?;

    let mut faults = FaultInjector { random: Box::new(scene.random(1)), counts: BTreeMap::new() };
    let outages = if places.tier == Tier::Long { 10 * FAULTS } else { FAULTS };
    let load = Load {
        name: "in",
        outages,
        records_between_outages: RECORDS_BETWEEN_FAULTS,
        records_per_second: RECORDS_PER_SECOND,
    };
    load.run(places, &mut broker, |broker, _| faults.inject(broker, &mut clients))?;
    late.disable();
    // One that an outage has left hanging is started again, as its supervisor would.
    clients.iter_mut().try_for_each(Copier::kill_and_restart)?;
    let originals = source::parse(&read_all(places, &broker, "in")?)?;
    catch_up(places, &broker, &mut clients, &originals)?;
    clients.iter_mut().try_for_each(Copier::stop)?;
    drop(watch);

    let offsets = offsets.stop()?;
    let histories = clients.iter().map(|client| {
        Ok((client.name, collect_history(places, &broker, client, &originals, (&seen, &offsets))?))
    });
    let histories: BTreeMap<_, _> = histories.collect::<Result<_, String>>()?;
    let fenced = clients.iter().map(|client| count_fenced(&client.read_logs())).sum();
    let mut counts: ActivityCounts = faults.counts.into_iter().collect();
    counts.push(("producers fenced", fenced));
    counts.push(("ends held back", late.delayed_count.load(Ordering::Relaxed)));
    counts.push(("requests repeated late", late.replayed_count.load(Ordering::Relaxed)));
    Ok(TortureResult { histories, faults: counts })
}

/// Clients are told the address of the slow way.
fn settings(scene: &FaultScenario<'_>, port: u16, told: u16) -> Result<Settings, String> {
    let mut settings = scene.suite_dir.settings()?;
    for (key, port) in [("listeners", port), ("advertised.listeners", told)] {
        settings.properties.insert(key.into(), format!("PLAINTEXT://127.0.0.1:{port}"));
    }
    Ok(settings)
}

fn output_topic(client: &Copier) -> String {
    format!("out-{}", client.name)
}

fn group_id(client: &Copier) -> String {
    format!("copy-{}", client.name)
}

/// Reads what is committed, as it comes; ends when dropped.
struct LiveReader(Child);

impl Drop for LiveReader {
    fn drop(&mut self) {
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let _ = self.0.wait();
    }
}

fn start_live_reader(
    places: &RunContext,
    port: u16,
    seen: &Path,
    clients: &[Copier],
) -> Result<LiveReader, String> {
    let script = places.root_dir.join("torture/watch.py");
    let log = std::fs::File::create(seen.with_extension("stderr")).map_err(|e| e.to_string())?;
    let mut command = Command::new(crate::restart::find_python(places)?);
    command.stderr(log).arg(script).arg(format!("127.0.0.1:{port}")).arg(seen);
    command
        .args(clients.iter().map(output_topic))
        .spawn()
        .map(LiveReader)
        .map_err(|e| e.to_string())
}

struct FaultInjector {
    random: Box<dyn FnMut(u64) -> u64>,
    counts: BTreeMap<&'static str, usize>,
}

impl FaultInjector {
    /// One fault; what a former one stopped goes on.
    fn inject(&mut self, broker: &mut Broker, clients: &mut [Copier]) -> Result<(), String> {
        for client in &mut *clients {
            client.signal("-CONT");
            client.ensure_running()?;
        }
        let client = (self.random)(clients.len() as u64) as usize;
        let client = &mut clients[client];
        let what = match (self.random)(8) {
            0 | 1 => {
                client.replace()?;
                "clients replaced"
            }
            2 => {
                client.kill_and_restart()?;
                "clients killed"
            }
            3 => {
                client.signal("-STOP");
                "clients paused"
            }
            _ => {
                broker.restart(StopSignal::Kill)?;
                "brokers killed"
            }
        };
        *self.counts.entry(what).or_default() += 1;
        Ok(())
    }
}

/// Lets the clients finish: all that is in the source is committed by each group.
fn catch_up(
    places: &RunContext,
    broker: &Broker,
    clients: &mut [Copier],
    originals: &[source::HistoryEntry],
) -> Result<(), String> {
    let ends_of: BTreeMap<i32, i64> =
        originals.iter().map(|(partition, offset, _)| (*partition, offset + 1)).collect();
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        for client in &mut *clients {
            client.signal("-CONT");
            client.ensure_running()?;
        }
        std::thread::sleep(Duration::from_millis(500));
        let groups: Vec<String> = clients.iter().map(group_id).collect();
        let committed = offsets::fetch_current(places, &broker.bootstrap(), &groups)?;
        let is_done = |group: &String| {
            let last: BTreeMap<i32, i64> =
                committed.get(group).into_iter().flatten().copied().collect();
            last == ends_of
        };
        if groups.iter().all(is_done) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("the clients stand still: {committed:?}, ends {ends_of:?}"));
        }
    }
}

fn read_all(places: &RunContext, broker: &Broker, topic: &str) -> Result<String, String> {
    let found = places.scratch_dir("torture-read")?.join(topic);
    let path = found.display().to_string();
    capture_stdout(script_command(places, "read_all.py", &[&broker.bootstrap(), topic, &path])?)?;
    std::fs::read_to_string(&found).map_err(|e| format!("{path}: {e}"))
}

fn collect_history(
    places: &RunContext,
    broker: &Broker,
    client: &Copier,
    originals: &[source::HistoryEntry],
    (seen, offsets): (&Path, &OffsetHistory),
) -> Result<History, String> {
    let mut history = History {
        source: originals.to_vec(),
        committed: offsets.get(&group_id(client)).cloned().unwrap_or_default(),
        ..History::default()
    };
    history.add_log(&client.read_logs());
    let copies = read_all(places, broker, &output_topic(client))?;
    history.copies = copies.lines().map(CopiedRecord::parse).collect::<Result<_, _>>()?;
    let seen = std::fs::read_to_string(seen).map_err(|e| format!("{seen:?}: {e}"))?;
    let name = output_topic(client);
    for line in seen.lines() {
        let (time, rest) = line.split_once(' ').ok_or("a line without a time")?;
        if let Some(copy) = rest.strip_prefix(&name).and_then(|rest| rest.strip_prefix(' ')) {
            let time = time.parse().map_err(|e| format!("`{line}`: {e}"))?;
            history.live_reads.push((time, CopiedRecord::parse(copy)?));
        }
    }
    Ok(history)
}

/// Workers that ended because another one has their transactional id.
fn count_fenced(log: &str) -> usize {
    let ended = log.lines().filter(|line| line.starts_with("ended "));
    ended.filter(|line| line.to_lowercase().contains("fence")).count()
}
