//! Counts instructions per request, from the wire guard to the encoded response (`cargo run
//! --release -p benches`; needs valgrind).
//!
//! An in-process node serves the same request repeatedly under callgrind. The difference between a
//! short and a long run gives the cost of one request. The counts barely depend on the machine, so
//! CI checks them against `instructions.budget`. A commit that raises a budget must say why.
//!
//! With the argument `cores`, it runs `cores.rs` instead, which needs a node in the process too.

mod cores;
mod node;
mod rights;
mod support;
mod tail;

use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, ExitCode};
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::env::{Clock, Net};
use ottla_broker::Dispatcher;
use ottla_net::{IncomingRequest, ListenerInfo, Reply, RequestProgress, Service};
use ottla_protocol::batch::{Codec, Compression};
use ottla_security::Session;
use support::{PRODUCE_VERSION, batch, fetch_frame, parse_and_guard, produce_frame};

const BUDGET: &str = include_str!("instructions.budget");
/// A count this far below its budget prints a hint to lower the budget.
const SLACK_PERCENT: u64 = 5;
/// The requests of a short and of a long run.
const RUN_REQUESTS: [u64; 2] = [1_000, 3_000];
/// Storing 10 000 ACLs takes as many instructions as 100 000 checks, and varies with the hashes' random seeds.
const RUN_RIGHTS_CHECKS: [u64; 2] = [10_000, 110_000];
/// What these do is not counted. It depends on the layout of the heap, which the threads of the
/// startup and the length of a path change by up to 3 % of a request.
const ALLOCATOR_FUNCTIONS: [&str; 5] = ["malloc", "calloc", "realloc", "posix_memalign", "free"];

/// The number of 100-byte records in a Java producer's 16 KB batch.
const RECORDS: usize = 150;
const RECORD_BYTES: usize = 100;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().collect();
    let result = match args.iter().position(|arg| arg == "--case") {
        Some(index) => run_case(&args[index + 1..]),
        None if args.get(1).is_some_and(|arg| arg == "cores") => {
            cores::run(&args[2..]).map(|()| ExitCode::SUCCESS)
        }
        None => measure_all(),
    };
    result.unwrap_or_else(|reason| {
        eprintln!("error: {reason}");
        ExitCode::FAILURE
    })
}

/// Compares each case with its budget.
fn measure_all() -> Result<ExitCode, String> {
    let mut within_budget = true;
    for line in BUDGET.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
        let (case, budget) = line.split_once(' ').ok_or("a line of the budget is `case number`")?;
        let budget: u64 = budget.trim().parse().map_err(|error| format!("{case}: {error}"))?;
        let [short, long] =
            if case.starts_with("rights-") { RUN_RIGHTS_CHECKS } else { RUN_REQUESTS };
        let used =
            (count_instructions(case, long)? - count_instructions(case, short)?) / (long - short);
        let verdict = if used > budget {
            within_budget = false;
            "OVER THE BUDGET"
        } else if used * 100 < budget * (100 - SLACK_PERCENT) {
            "the budget may be lowered"
        } else {
            "ok"
        };
        println!("{case:14} {used:>8} instructions, budget {budget:>8}: {verdict}");
    }
    Ok(if within_budget { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Reruns this program under callgrind for `requests` requests and returns its instruction count.
fn count_instructions(case: &str, requests: u64) -> Result<u64, String> {
    let executable = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--callgrind-out-file=/dev/null"]);
    command.args(ALLOCATOR_FUNCTIONS.map(|name| format!("--toggle-collect={name}")));
    command.arg("--collect-atstart=yes").arg(executable);
    command.args(["--case", case, &requests.to_string()]);
    let output = command.output().map_err(|error| format!("valgrind: {error}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let collected = stderr.lines().find_map(|line| line.split_once("Collected : "));
    let count = collected.and_then(|(_, number)| number.trim().parse().ok());
    count
        .filter(|_| output.status.success())
        .ok_or_else(|| format!("{case} under valgrind: {stderr}"))
}

/// Serves the requests of one case. This runs in the child process that callgrind measures.
fn run_case(args: &[String]) -> Result<ExitCode, String> {
    let [case, requests] = args else { return Err("usage: --case NAME REQUESTS".to_owned()) };
    let requests: u64 = requests.parse().map_err(|error| format!("{requests}: {error}"))?;
    if let Some(shape) = case.strip_prefix("rights-") {
        return rights::run_case(shape, requests).map(|()| ExitCode::SUCCESS);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let dir = tempfile::tempdir().map_err(|error| error.to_string())?;
    let tail = tail::Tail::named(case);
    let partitions = tail.map_or(1, |it| it.partitions);
    runtime.block_on(async {
        // The node times more of its requests the slower they come, as they do on a busy machine.
        let node =
            node::start_node(dir.path(), partitions, Net::default(), Clock::stopped()).await?;
        let dispatch = Dispatcher::new(node.broker().clone(), None);
        if let Some(tail) = tail {
            return tail.run(&dispatch, requests).await.map(|()| ExitCode::SUCCESS);
        }
        let full = produce_frame(PRODUCE_VERSION, 0, &batch(RECORDS, RECORD_BYTES, Codec::NONE));
        let compressed = |codec| {
            produce_frame(
                PRODUCE_VERSION,
                0,
                &batch(RECORDS, RECORD_BYTES, Codec::with_default_level(codec)),
            )
        };
        let frame = match case.as_str() {
            "produce-16k" => full,
            "produce-gzip" => compressed(Compression::Gzip),
            "produce-snappy" => compressed(Compression::Snappy),
            "produce-lz4" => compressed(Compression::Lz4),
            "produce-zstd" => compressed(Compression::Zstd),
            "produce-1" => produce_frame(PRODUCE_VERSION, 0, &batch(1, RECORD_BYTES, Codec::NONE)),
            "fetch-16k" => {
                serve(&dispatch, full.clone()).await?;
                fetch_frame(0, 0, full.len() as i32)
            }
            other => return Err(format!("unknown case `{other}`")),
        };
        for _ in 0..requests {
            serve(&dispatch, frame.clone()).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Serves one request, which must not defer its response, and returns the start of that.
async fn serve(dispatch: &Dispatcher, frame: Bytes) -> Result<Bytes, String> {
    let (header, body) = parse_and_guard(frame);
    let name: Arc<str> = "PLAINTEXT".into();
    let incoming = IncomingRequest {
        channel: None,
        header,
        body,
        is_version_supported: true,
        peer: SocketAddr::from((Ipv4Addr::LOCALHOST, 1)),
        listener: Arc::new(ListenerInfo { name, is_controller: false, host: Default::default() }),
        session: Session::anonymous(),
    };
    match dispatch.call(incoming).await {
        RequestProgress::Done(Reply::Frame { head, .. }) => Ok(head),
        _ => Err("the request did not complete immediately".to_owned()),
    }
}
