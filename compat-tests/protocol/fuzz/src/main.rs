//! libFuzzer around one of the targets of `src/simulation/fuzz_targets.rs`: the one that OTTLA_FUZZ_TARGET names.
//! Without that variable it lists the targets.

#![no_main]

#[path = "../../../../src/simulation/fuzz_targets.rs"]
mod fuzz_targets;

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;

static TARGET: OnceLock<fn(&[u8])> = OnceLock::new();

fn chosen() -> fn(&[u8]) {
    let Ok(name) = std::env::var("OTTLA_FUZZ_TARGET") else {
        fuzz_targets::TARGETS.iter().for_each(|(name, _)| println!("{name}"));
        std::process::exit(0);
    };
    let found = fuzz_targets::TARGETS.iter().find(|(target, _)| *target == name);
    found.map(|(_, run)| *run).expect("OTTLA_FUZZ_TARGET names a target")
}

fuzz_target!(|data: &[u8]| TARGET.get_or_init(chosen)(data));
