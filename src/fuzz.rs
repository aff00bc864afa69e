//! The table of fuzz targets, which cover every decoder of bytes from a peer or from disk. A target
//! accepts arbitrary input; it must not panic, and whatever it encodes must decode unchanged.
//!
//! The targets are defined in their own modules, and the fuzzing engine is in `compat-tests/fuzz`.
//! The tests below replay past findings and try random input without that engine.

/// The name and entry point of a target.
pub type FuzzTarget = (&'static str, fn(&[u8]));

/// All fuzz targets.
pub const TARGETS: &[FuzzTarget] = &[
    ("requests", crate::protocol::fuzz::requests),
    ("batches", crate::protocol::fuzz::batches),
    ("group_records", crate::protocol::fuzz::group_records),
    ("txn_records", crate::protocol::fuzz::txn_records),
    ("metadata_records", crate::protocol::fuzz::metadata_records),
    ("patterns", crate::coordinator::fuzz_patterns),
    ("properties", crate::config::fuzz_properties),
    ("jaas", crate::security::sasl::fuzz::jaas),
    ("sasl_plain", crate::security::sasl::fuzz::plain),
    ("sasl_scram", crate::security::sasl::fuzz::scram),
    ("sasl_oauth", crate::security::sasl::fuzz::oauth),
    ("tls_stores", crate::security::tls::fuzz::stores),
    ("offset_index", crate::storage::fuzz::offset_index),
    ("time_index", crate::storage::fuzz::time_index),
    ("txn_index", crate::storage::fuzz::txn_index),
    ("producer_snapshot", crate::storage::fuzz::producer_snapshot),
    ("checkpoint", crate::storage::fuzz::checkpoint),
    ("leader_epochs", crate::storage::fuzz::leader_epochs),
    ("small_files", crate::storage::fuzz::small_files),
    ("quorum_log", crate::quorum::fuzz::log),
    ("quorum_checkpoint", crate::quorum::fuzz::checkpoint),
    ("quorum_message", crate::quorum::fuzz::message),
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::TARGETS;
    use crate::env::{Files, Random};

    /// Replays the inputs in `compat-tests/fuzz/findings/<target>/`.
    #[test]
    fn past_findings_no_longer_panic() {
        let findings = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat-tests/fuzz/findings");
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
}
