//! The `metrics-cluster` suite: three nodes go through the stages of `cluster/load.py`, and their
//! pages are compared with Kafka's after each.

use super::table::{self, Scrape};
use super::{DIFFERENCES_FILE, Exporter, Recording, compare, python, read};
use crate::broker::ottla::http_address;
use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, StopSignal, ottla, ports};
use crate::context::RunContext;
use crate::process_group::ProcessGroup;
use crate::verdict::{TestResult, Verdict};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::{Duration, Instant};

const FOLDER: &str = "operations/metrics/cluster";
const NODE_COUNT: usize = 3;
/// How long Ottla's pages may take to reach Kafka's values, such as those of a follower.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

struct Stage {
    name: &'static str,
    /// What happens to the last node before the stage's load.
    event: fn(&mut Broker) -> Result<(), String>,
    live_nodes: usize,
    /// Kafka updates its group metrics once a minute, so it gets longer where groups change.
    kafka_pause_seconds: u64,
}

const STAGES: [Stage; 4] = [
    Stage { name: "whole", event: |_| Ok(()), live_nodes: 3, kafka_pause_seconds: 65 },
    Stage {
        name: "stopped",
        event: |node| node.stop(StopSignal::Term).map(drop),
        live_nodes: 2,
        kafka_pause_seconds: 65,
    },
    Stage { name: "returned", event: Broker::start_again, live_nodes: 3, kafka_pause_seconds: 5 },
    Stage { name: "frozen", event: |node| node.freeze(), live_nodes: 2, kafka_pause_seconds: 5 },
];

pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let kafka = Recording::new(context, FOLDER)?.load()?;
    let shared = read(&context.root_dir.join(DIFFERENCES_FILE))?;
    let own = read(&context.root_dir.join(FOLDER).join("differences"))?;
    let compare = |ottla: &str, stage: &str| {
        let (kafka, ottla) = (table::to_page(&kafka, stage)?, table::to_page(ottla, stage)?);
        compare::compare_pages(&kafka, &ottla, &own, &shared)
    };
    let mut nodes = start_nodes(context, BrokerKind::Ottla, Default::default())?;
    let scrapes = run_stages(context, &mut nodes, |stage, nodes| {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            let addresses = nodes.iter().map(|node| http_address(&node.work_dir));
            let scrape = scrape(stage, &addresses.collect::<Result<Vec<_>, _>>()?)?;
            let table = table::tabulate(std::slice::from_ref(&scrape), |_| true)?;
            let is_settled = compare(&table, stage.name)?
                .iter()
                .all(|test| test.verdict == Verdict::Pass || test.name == compare::UNUSED_TEST);
            if is_settled || Instant::now() > deadline {
                return Ok(scrape);
            }
            std::thread::sleep(Duration::from_millis(250));
        }
    })?;
    let table = table::tabulate(&scrapes, |_| true)?;
    std::fs::write(nodes[0].work_dir.join("table"), &table).map_err(|e| e.to_string())?;
    compare(&table, "")
}

pub fn record(context: &RunContext, exporter: &Exporter) -> Result<(), String> {
    let recording = Recording::new(context, FOLDER)?;
    let agents = [exporter.attach()?, exporter.attach()?, exporter.attach()?];
    let addresses = agents.clone().map(|(address, _)| address);
    let mut nodes = start_nodes(context, BrokerKind::Kafka, agents.map(|(_, wrapper)| wrapper))?;
    let scrapes = run_stages(context, &mut nodes, |stage, nodes| {
        std::thread::sleep(Duration::from_secs(stage.kafka_pause_seconds));
        let mut scrape = scrape(stage, &addresses[..nodes.len()])?;
        for (page, node) in scrape.pages.iter_mut().zip(nodes) {
            *page = super::trim_kafka_page(page, node);
        }
        Ok(scrape)
    })?;
    let shared = read(&context.root_dir.join(DIFFERENCES_FILE))?;
    let compared = read(&context.root_dir.join(FOLDER).join("metrics-cluster.tests"))?;
    // Leaves out the families that Ottla lacks already on one node, and most quantiles.
    let keep = |name: &str| match name.split_once('{') {
        Some((_, labels)) if labels.contains("quantile=") && labels.contains("request=") => {
            labels.contains("\"Produce\"") || labels.contains("\"Fetch")
        }
        Some(_) => true,
        None => compared.lines().any(|line| line == name) || !compare::is_absent(&shared, name),
    };
    recording.save(exporter, &table::tabulate(&scrapes, keep)?)
}

/// Starts the nodes at once, because none is ready without a quorum.
fn start_nodes(
    context: &RunContext,
    kind: BrokerKind,
    wrappers: [Vec<String>; NODE_COUNT],
) -> Result<Vec<Broker>, String> {
    let mut common = Settings::from_dir(&context.root_dir.join(FOLDER))?;
    let ports = (1..=NODE_COUNT).map(|id| Ok((id, ports::find_free()?, ports::find_free()?)));
    let ports = ports.collect::<Result<Vec<_>, String>>()?;
    let voters = Vec::from_iter(ports.iter().map(|(id, _, port)| format!("{id}@127.0.0.1:{port}")));
    common.properties.insert("controller.quorum.voters".into(), voters.join(","));
    let start = |(id, port, controller): (usize, u16, u16), wrapper| {
        let mut settings = common.clone();
        let listeners = format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
        settings.properties.insert("node.id".into(), id.to_string());
        settings.properties.insert("listeners".into(), listeners);
        Broker::start_wrapped(kind, context, &format!("metrics-node-{id}"), &settings, wrapper)
    };
    std::thread::scope(|scope| {
        let spawn = |(ports, wrapper)| scope.spawn(move || start(ports, wrapper));
        let threads = Vec::from_iter(ports.into_iter().zip(wrappers).map(spawn));
        threads.into_iter().map(|thread| thread.join().expect("a start has panicked")).collect()
    })
}

/// Calls `observe` with the live nodes after each stage's load, while its clients are still there.
fn run_stages(
    context: &RunContext,
    nodes: &mut [Broker],
    observe: impl Fn(&Stage, &[Broker]) -> Result<Scrape, String>,
) -> Result<Vec<Scrape>, String> {
    let log = nodes[0].work_dir.join("load.log");
    let mut command = python(context)?;
    command.arg(context.root_dir.join(FOLDER).join("load.py"));
    command.args(nodes.iter().map(Broker::bootstrap)).stdin(Stdio::piped()).stdout(Stdio::piped());
    command.stderr(std::fs::File::create(&log).map_err(|e| format!("{log:?}: {e}"))?);
    let group = ProcessGroup::new()?;
    let mut load = group.spawn(&mut command).map_err(|e| format!("{command:?}: {e}"))?;
    let mut orders = load.stdin.take().ok_or("the load has no stdin")?;
    let mut reports = BufReader::new(load.stdout.take().ok_or("the load has no stdout")?).lines();
    let run_stage = |stage: &Stage| {
        (stage.event)(&mut nodes[NODE_COUNT - 1])?;
        if writeln!(orders, "{}", stage.name).is_err() || reports.next().is_none() {
            return Err(format!("the load `{}` failed: {}", stage.name, read(&log)?));
        }
        observe(stage, &nodes[..stage.live_nodes])
    };
    let scrapes = STAGES.iter().map(run_stage).collect();
    load.kill().and_then(|()| load.wait()).map_err(|e| format!("the load: {e}"))?;
    scrapes
}

fn scrape(stage: &Stage, addresses: &[String]) -> Result<Scrape, String> {
    let pages = addresses.iter().map(|address| ottla::http_get_from(address, "/metrics"));
    Ok(Scrape { stage: stage.name, pages: pages.collect::<Result<_, _>>()? })
}
