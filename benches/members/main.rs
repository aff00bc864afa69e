//! Members of groups and producers of transactions, each with a connection of its own, in one thread:
//! `members PORT WHAT NUMBER...`
//! - `heartbeats GROUPS MEMBERS SECONDS`: classic groups of so many members, a heartbeat of each every 3 s.
//! - `rebalance MEMBERS TIMES`: one classic group, from its leader's JoinGroup to its last SyncGroup answer.
//! - `commits CONNECTIONS DEPTH SECONDS`: OffsetCommit of 10 partitions, so many in flight on each connection.
//! - `consumers MEMBERS PARTITIONS SECONDS`: one consumer group (KIP-848) until each has its own, then heartbeats.
//! - `empty GROUPS`: groups with one offset that never had a member. `left GROUPS`: one that had one.
//! - `transactions PRODUCERS RECORDS RATE SECONDS`: each commits transactions of so many records; RATE of all
//!   together per second, 0 for as many as there can be. The window ends with p50 and p99 of EndTxn in seconds.
//! - `ids COUNT`: transactional ids, each of one committed record.
//! - `read TRANSACTIONS RECORDS READINGS`: a topic full of transactions, each with so many records in each
//!   partition, is read uncommitted, then committed. Counts bytes.
//!
//! What is measured stands between a line `begin` and a line `end SECONDS COUNT`. After each of them the
//! program waits for a line, so that who started it can read what the broker has used by then.
//! May not live here: brokers, what a figure means (`benches/versus/groups.py`, `transactions.py`).

mod classic;
mod client;
mod commits;
mod consumer;
mod readers;
mod transactions;

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use client::{BenchResult, error_text};
use ottla::internals::env::{Clock, Instant};
use tokio::task::JoinSet;

/// The topic that members subscribe to and commit offsets of, and producers write to; it is there already.
const TOPIC: &str = "measured";

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = match runtime {
        Ok(runtime) => runtime.block_on(run(&words)),
        Err(error) => Err(error_text(error)),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {why}");
            ExitCode::FAILURE
        }
    }
}

async fn run(words: &[String]) -> BenchResult<()> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let [port, what, numbers @ ..] = &words[..] else {
        return Err("usage: members PORT WHAT NUMBER...".to_owned());
    };
    let port = port.parse().map_err(error_text)?;
    let numbers: Vec<usize> =
        numbers.iter().map(|word| word.parse()).collect::<Result<_, _>>().map_err(error_text)?;
    let transactional = ["transactions", "ids", "read"].contains(what);
    client::wait_for_coordinator(port, transactional).await?;
    let seconds = |count: usize| Duration::from_secs(count as u64);
    match (*what, &numbers[..]) {
        ("heartbeats", [groups, members, time]) => {
            classic::measure_heartbeats(port, *groups, *members, seconds(*time)).await
        }
        ("rebalance", [members, times]) => {
            classic::measure_rebalances(port, *members, *times).await
        }
        ("commits", [connections, depth, time]) => {
            commits::run(port, *connections, *depth, seconds(*time)).await
        }
        ("consumers", [members, partitions, time]) => {
            consumer::run(port, *members, *partitions, seconds(*time)).await
        }
        ("empty", [groups]) => commits::create_empty_groups(port, *groups).await,
        ("left", [groups]) => classic::create_abandoned_groups(port, *groups).await,
        ("transactions", [producers, records, rate, time]) => {
            transactions::run(port, *producers, *records, *rate, seconds(*time)).await
        }
        ("ids", [count]) => transactions::create_unused_ids(port, *count).await,
        ("read", [transactions, records, readings]) => {
            readers::run(port, *transactions, *records, *readings).await
        }
        _ => Err(format!("unknown, or not as many numbers: {what}")),
    }
}

/// What is measured now.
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

    /// With more that was measured.
    fn end_with(self, count: u64, more: &[f64]) -> BenchResult<()> {
        let seconds = (self.clock.now() - self.start).as_secs_f64();
        let more: String = more.iter().map(|figure| format!(" {figure:.6}")).collect();
        notify_and_wait(&format!("end {seconds:.6} {count}{more}"))
    }
}

fn notify_and_wait(line: &str) -> BenchResult<()> {
    println!("{line}");
    std::io::stdout().flush().map_err(error_text)?;
    std::io::stdin().read_line(&mut String::new()).map_err(error_text)?;
    Ok(())
}

/// Does `work` with each of `items` at once; what it gives comes back in any order.
async fn run_concurrently<T, R, F: Future<Output = BenchResult<R>> + Send + 'static>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> F,
) -> BenchResult<Vec<R>>
where
    R: Send + 'static,
{
    let mut tasks: JoinSet<BenchResult<R>> = items.into_iter().map(work).collect();
    let mut done = Vec::with_capacity(tasks.len());
    while let Some(finished) = tasks.join_next().await {
        done.push(finished.map_err(error_text)??);
    }
    Ok(done)
}

/// Lets tasks that never end run for `time`; the first of them that fails ends it.
async fn run_for(tasks: &mut JoinSet<BenchResult<()>>, time: Duration) -> BenchResult<()> {
    let clock = Clock::real();
    match clock.timeout_at(clock.deadline_in(time), tasks.join_next()).await {
        None => Ok(()),
        Some(failed) => failed.unwrap_or(Ok(Ok(()))).map_err(error_text)?,
    }
}
