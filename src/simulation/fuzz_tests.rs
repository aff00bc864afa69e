//! Replays the past findings of the fuzzer, and tries random input without it.

use crate::fuzz_targets::TARGETS;
use ottla_base::env::{Files, Random};

/// Replays the inputs in `compat-tests/protocol/fuzz/findings/<target>/`.
#[test]
fn past_findings_no_longer_panic() {
    let findings = ottla_base::repository_root().join("compat-tests/protocol/fuzz/findings");
    for (name, run) in TARGETS {
        let dir = findings.join(name);
        for entry in Files::Real.list(&dir).unwrap_or_default() {
            run(&Files::Real.read(&dir.join(entry.name)).expect("a finding"));
        }
    }
}

const MUTATIONS_PER_TARGET: usize = 1_000;

/// A short random run, so that a broken target is noticed without the fuzzing engine.
#[test]
fn nothing_panics_on_mutated_bytes() {
    for (name, run) in TARGETS {
        let random = Random::seeded(name.len() as u64);
        let mut bytes: Vec<u8> = Vec::new();
        for _ in 0..MUTATIONS_PER_TARGET {
            match random.below(8) {
                0 => bytes.truncate(random.below(bytes.len() as u64 + 1) as usize),
                1 => bytes.extend((0..random.below(40)).map(|_| random.next_u64() as u8)),
                2 => bytes.extend([0; 9]),
                _ if !bytes.is_empty() => {
                    let index = random.below(bytes.len() as u64) as usize;
                    bytes[index] = random.next_u64() as u8;
                }
                _ => {}
            }
            bytes.truncate(2_000);
            run(&bytes);
        }
    }
}
