//! A single-threaded load generator for groups and transactions, with one connection per member or
//! producer. Usage: `members PORT WORKLOAD NUMBER...`
//!
//! - `heartbeats GROUPS MEMBERS SECONDS`: classic groups whose members heartbeat every 3 s.
//! - `rebalance MEMBERS TIMES`: rebalances of one classic group, from the leader's JoinGroup to the
//!   last SyncGroup response.
//! - `commits CONNECTIONS DEPTH SECONDS`: commits of 10 partitions, `DEPTH` in flight per
//!   connection.
//! - `consumers MEMBERS PARTITIONS SECONDS`: one consumer group (KIP-848) until it is stable, then
//!   its heartbeats.
//! - `shares CONSUMERS FETCH PARTITIONS RECORDS`: a share group that accepts `RECORDS` of each
//!   partition, `FETCH` at a time.
//! - `empty GROUPS`: groups with one offset that never had a member.
//! - `left GROUPS`: groups with one offset whose only member has left.
//! - `transactions PRODUCERS RECORDS RATE SECONDS`: transactions of `RECORDS` records, at a total
//!   of `RATE` per second (0 is unlimited). Also reports EndTxn's p50 and p99 in seconds.
//! - `ids COUNT`: transactional ids that each commit one record.
//! - `read TRANSACTIONS RECORDS READINGS`: reads transactions of `RECORDS` records per partition,
//!   as `read_uncommitted` and then `read_committed`. Counts bytes.
//!
//! The program prints `begin` before each measurement and `end SECONDS COUNT` after it. After both
//! it waits for a line on stdin, so that the caller can sample the broker's resource usage.
//! Starting brokers and interpreting results is left to `benches/versus/`.

mod classic;
mod client;
mod commits;
mod consumer;
mod readers;
mod shares;
mod transactions;

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use client::{BenchResult, error_text};
use ottla_base::env::{Clock, Instant};
use tokio::task::JoinSet;

/// The topic that all workloads use. The caller creates it.
const TOPIC: &str = "measured";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match runtime {
        Ok(runtime) => runtime.block_on(run(&args)),
        Err(error) => Err(error_text(error)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("error: {reason}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: &[String]) -> BenchResult<()> {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let [port, workload, numbers @ ..] = &args[..] else {
        return Err("usage: members PORT WORKLOAD NUMBER...".to_owned());
    };
    let port = port.parse().map_err(error_text)?;
    let numbers: Vec<usize> =
        numbers.iter().map(|arg| arg.parse()).collect::<Result<_, _>>().map_err(error_text)?;
    let transactional = ["transactions", "ids", "read"].contains(workload);
    client::wait_for_coordinator(port, transactional).await?;
    let seconds = |count: usize| Duration::from_secs(count as u64);
    match (*workload, &numbers[..]) {
        ("heartbeats", [groups, members, duration]) => {
            classic::measure_heartbeats(port, *groups, *members, seconds(*duration)).await
        }
        ("rebalance", [members, times]) => {
            classic::measure_rebalances(port, *members, *times).await
        }
        ("commits", [connections, depth, duration]) => {
            commits::run(port, *connections, *depth, seconds(*duration)).await
        }
        ("consumers", [members, partitions, duration]) => {
            consumer::run(port, *members, *partitions, seconds(*duration)).await
        }
        ("shares", [consumers, fetch_records, partitions, records]) => {
            shares::run(port, *consumers, *fetch_records, *partitions, *records).await
        }
        ("empty", [groups]) => commits::create_empty_groups(port, *groups).await,
        ("left", [groups]) => classic::create_abandoned_groups(port, *groups).await,
        ("transactions", [producers, records, rate, duration]) => {
            transactions::run(port, *producers, *records, *rate, seconds(*duration)).await
        }
        ("ids", [count]) => transactions::create_unused_ids(port, *count).await,
        ("read", [transactions, records, readings]) => {
            readers::run(port, *transactions, *records, *readings).await
        }
        _ => Err(format!("unknown workload or wrong number of arguments: {workload}")),
    }
}

/// The interval between a `begin` line and its `end` line.
struct MeasurementWindow {
    clock: Clock,
    start: Instant,
}

impl MeasurementWindow {
    fn begin() -> BenchResult<Self> {
        notify_and_wait("begin")?;
        let clock = Clock::real();
        Ok(Self { start: clock.now(), clock })
    }

    fn end(self, count: u64) -> BenchResult<()> {
        self.end_with(count, &[])
    }

    /// Ends the window and appends `extra` figures to the `end` line.
    fn end_with(self, count: u64, extra: &[f64]) -> BenchResult<()> {
        let seconds = (self.clock.now() - self.start).as_secs_f64();
        let extra: String = extra.iter().map(|figure| format!(" {figure:.6}")).collect();
        notify_and_wait(&format!("end {seconds:.6} {count}{extra}"))
    }
}

fn notify_and_wait(line: &str) -> BenchResult<()> {
    println!("{line}");
    std::io::stdout().flush().map_err(error_text)?;
    std::io::stdin().read_line(&mut String::new()).map_err(error_text)?;
    Ok(())
}

/// Runs `work` on all items concurrently and returns the results in completion order.
async fn run_concurrently<T, R, F: Future<Output = BenchResult<R>> + Send + 'static>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> F,
) -> BenchResult<Vec<R>>
where
    R: Send + 'static,
{
    let mut tasks: JoinSet<BenchResult<R>> = items.into_iter().map(work).collect();
    let mut results = Vec::with_capacity(tasks.len());
    while let Some(finished) = tasks.join_next().await {
        results.push(finished.map_err(error_text)??);
    }
    Ok(results)
}

/// Lets endless tasks run for `duration`. Returns early if one of them fails.
async fn run_for(tasks: &mut JoinSet<BenchResult<()>>, duration: Duration) -> BenchResult<()> {
    let clock = Clock::real();
    match clock.timeout_at(clock.deadline_in(duration), tasks.join_next()).await {
        None => Ok(()),
        Some(failed) => failed.unwrap_or(Ok(Ok(()))).map_err(error_text)?,
    }
}
