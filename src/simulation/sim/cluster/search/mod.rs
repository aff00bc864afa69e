//! The search: random runs with all features among all faults. `docs/internals/simulation.md` says how
//! to use it.
//!
//! - `plan.rs`: what a seed draws. `run.rs`: the driver. `administration.rs`: the operator's features.
//! - `faults.rs`: the table of faults. `outages.rs`, `disk_faults.rs`, `disasters.rs`: the longer ones.
//! - `recovery.rs`, `remains.rs`: what must hold after a fault.
//! - `coverage.rs`: the summary.

mod administration;
mod coverage;
mod disasters;
mod disk_faults;
mod faults;
mod outages;
mod plan;
mod recovery;
mod remains;
mod run;
mod seed_thread;
mod tests;

use std::panic::catch_unwind;
use std::sync::Mutex;
use std::time::Duration;

use regex::Regex;

use super::findings;
use coverage::Coverage;
use ottla_base::common::lock;
use ottla_base::env::{Clock, seeds, try_map_parallel};
use plan::Plan;
use run::RunResult;

const DEFAULT_MINUTES: f64 = 10.0;

/// Returns `None` if a known fault has ended the run, and the message of any other failure.
fn try_seed(seed: u64, plan: &Plan) -> Result<Option<RunResult>, String> {
    let panic = match catch_unwind(|| run::run_plan(seed, plan)) {
        Ok(result) => return Ok(Some(result)),
        Err(panic) => panic,
    };
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let failure = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    if findings::note_if_known(failure) { Ok(None) } else { Err(failure.to_owned()) }
}

/// Runs `seeds` on all cores until `time` is over, and goes on after a failure.
fn search(seeds: std::ops::Range<u64>, time: Duration) -> Coverage {
    let clock = Clock::real();
    let seeds = Mutex::new(seeds);
    let next_seed = || lock(&seeds).next();
    let coverage = Mutex::new(Coverage::default());
    let numbers = Regex::new(r"\d+").expect("a pattern");
    let work = |()| {
        while clock.now().0 < time
            && let Some(seed) = next_seed()
        {
            let plan = Plan::draw(seed);
            let outcome =
                seed_thread::run(move || (try_seed(seed, &Plan::draw(seed)), findings::take()));
            let (result, found) =
                outcome.unwrap_or_else(|failure| (Err(failure), Default::default()));
            let mut coverage = lock(&coverage);
            coverage.add(seed, found, clock.now().0);
            match result {
                Ok(result) => coverage
                    .pairs
                    .extend(result.iter().flat_map(|it| coverage::pairs(&plan, &it.injected))),
                Err(failure) => {
                    let kind = numbers.replace_all(failure.lines().next().unwrap_or_default(), "N");
                    if coverage::note(&mut coverage.failures, &kind, seed, clock.now().0) {
                        println!("seed {seed} fails: {failure}\n{plan}\n");
                    }
                }
            }
        }
        lock(&coverage).work_time += clock.now().0;
        Ok::<_, std::convert::Infallible>(())
    };
    let thread_count = std::thread::available_parallelism().map_or(1, usize::from);
    let Ok(_) = try_map_parallel(thread_count, vec![(); thread_count], work);
    coverage.into_inner().expect("no thread has panicked")
}

#[test]
#[ignore = "`cargo simulate` runs it"]
fn simulation_of_many_clusters() {
    let minutes = std::env::var("OTTLA_SIM_MINUTES").map_or(Ok(DEFAULT_MINUTES), |it| it.parse());
    let time = minutes.ok().and_then(|it| Duration::try_from_secs_f64(60.0 * it).ok());
    let time = time.expect("OTTLA_SIM_MINUTES must be a number of minutes");
    let seeds = match std::env::var_os("OTTLA_SIM_SEEDS") {
        Some(_) => seeds::from_env(),
        None => Clock::real().wall_ms() as u64..u64::MAX,
    };
    assert!(!seeds.is_empty(), "OTTLA_SIM_SEEDS=FIRST..END does not include END");
    if seeds.end - seeds.start == 1 {
        let plan = Plan::draw(seeds.start);
        println!("seed {}\n{plan}", seeds.start);
        try_seed(seeds.start, &plan).unwrap_or_else(|failure| panic!("{failure}"));
        return println!("known faults: {:?}", findings::take().known_faults);
    }
    println!("searching from seed {} for {time:?}", seeds.start);
    let coverage = search(seeds, time);
    println!("{coverage}");
    assert!(coverage.seed_count > 0, "no seed has run");
    if !coverage.failures.is_empty() {
        seed_thread::fail("replay a seed with OTTLA_SIM_SEEDS=SEED..SEED+1");
    }
}
