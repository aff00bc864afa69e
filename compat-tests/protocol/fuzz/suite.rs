//! The `fuzz` and `fuzz-long` suites: build the libFuzzer binary and run every target.

use crate::context::RunContext;
use crate::verdict::TestResult;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// Coverage instrumentation for libFuzzer. These flags work on the stable toolchain; there is no
/// sanitizer.
const COVERAGE_FLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares \
    -Cllvm-args=-simplifycfg-branch-fold-threshold=0";
/// Passing `--target` keeps `RUSTFLAGS` from being applied to build scripts.
const TARGET_TRIPLE: &str = "x86_64-unknown-linux-gnu";
const SECONDS_PER_TARGET: u64 = 15;

/// Builds the binary that contains all targets and returns its path.
pub fn build_fuzzer(context: &RunContext) -> Result<PathBuf, String> {
    let crate_dir = context.root_dir.join("protocol/fuzz");
    let status = Command::new("cargo")
        .args(["build", "--release", "--quiet", "--target", TARGET_TRIPLE, "--target-dir"])
        .arg(context.cache_dir.join("fuzz"))
        .env("RUSTFLAGS", COVERAGE_FLAGS)
        .current_dir(&crate_dir)
        .status();
    if !status.map_err(|e| format!("cargo: {e}"))?.success() {
        return Err("cargo failed to build the fuzz targets".to_owned());
    }
    Ok(context.cache_dir.join("fuzz").join(TARGET_TRIPLE).join("release/ottla-fuzz"))
}

/// Returns one result per target.
pub fn run(context: &RunContext) -> Result<Vec<TestResult>, String> {
    let binary = &build_fuzzer(context)?;
    // libFuzzer takes the exit after the list for a crash, and would leave a file in the checkout.
    let listing = Command::new(binary)
        .arg("-exact_artifact_path=/dev/null")
        .env_remove("OTTLA_FUZZ_TARGET")
        .output();
    let listing = listing.map(|output| output.stdout).unwrap_or_default();
    let names: Vec<_> = str::from_utf8(&listing).unwrap_or_default().lines().collect();
    if names.is_empty() {
        return Err("the fuzzer lists no targets".to_owned());
    }
    let next = AtomicUsize::new(0);
    let results = Mutex::new(BTreeMap::new());
    let work = || {
        while let Some(name) = names.get(next.fetch_add(1, Ordering::Relaxed)) {
            let result = fuzz_target(context, binary, name);
            results.lock().unwrap_or_else(PoisonError::into_inner).insert(*name, result);
        }
    };
    std::thread::scope(|scope| {
        let workers = std::thread::available_parallelism().map_or(1, usize::from);
        (0..workers).for_each(|_| drop(scope.spawn(work)));
    });
    let mut executions = 0;
    let mut tests = Vec::new();
    for (name, result) in results.into_inner().unwrap_or_else(PoisonError::into_inner) {
        executions += result.as_ref().copied().unwrap_or(0);
        tests.push(TestResult::new(format!("fuzz {name}"), result.map(drop)));
    }
    println!("fuzz: {executions} executions of {} targets", tests.len());
    Ok(tests)
}

/// Returns the number of executions.
fn fuzz_target(context: &RunContext, binary: &Path, name: &str) -> Result<u64, String> {
    // The corpus is cached, so each run starts from the coverage of earlier runs.
    let corpus = context.cache_dir.join("fuzz-corpus").join(name);
    let artifact_dir = context.scratch_dir(&format!("fuzz-{name}"))?;
    std::fs::create_dir_all(&corpus).map_err(|e| format!("{corpus:?}: {e}"))?;
    let output = Command::new(binary)
        .args(["-max_len=4096", "-timeout=10", "-rss_limit_mb=2048"])
        .arg(format!("-max_total_time={SECONDS_PER_TARGET}"))
        // libFuzzer's seeds have 32 bits, and 0 means a random one.
        .arg(format!("-seed={}", context.seed % u64::from(u32::MAX) + 1))
        .arg("-print_final_stats=1")
        .arg(format!("-artifact_prefix={}/", artifact_dir.display()))
        .arg(&corpus)
        .env("OTTLA_FUZZ_TARGET", name)
        .output()
        .map_err(|e| format!("{binary:?}: {e}"))?;
    let printed = String::from_utf8_lossy(&output.stderr);
    let stat = "stat::number_of_executed_units:";
    let count = printed.lines().find_map(|line| line.strip_prefix(stat)?.trim().parse().ok());
    let count: u64 = count.unwrap_or(0);
    println!("fuzz {name}: {count} executions");
    match output.status.success() && count > 0 {
        true => Ok(count),
        false => {
            let artifact_dir = artifact_dir.display();
            Err(format!(
                "the target failed; copy the input from {artifact_dir} to protocol/fuzz/findings/{name}"
            ))
        }
    }
}
