//! The table of broken brokers. Each has a defect in one suite's subject, and otherwise works.
//! A test of that suite must fail on it and say what is wrong, so that neither a broker that does
//! not start nor a timeout counts.

use super::Outcome;
use super::stand_in::{self, Defect};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suite_dir::script::Script;
use crate::suites::{faults, hostile, jbod, retention};
use crate::verdict::{TestResult, Verdict};

pub struct BrokenBroker {
    pub suite: &'static str,
    symptom: &'static str,
    defect: Defect,
    test: &'static str,
    /// What the test's failure must contain.
    complaint: &'static str,
}

/// Prefer tests that fail at once. One that waits for the right answer must name the wrong one.
pub const BROKEN_BROKERS: &[BrokenBroker] = &[
    BrokenBroker {
        suite: "console",
        symptom: "the console shows an open transaction's record as committed",
        defect: Defect::WrongOutput { right: ">uncommitted<", wrong: ">           <" },
        test: "records.records_of_transactions_are_labelled.one",
        complaint: "['pending', 'aborted dropped', 'kept'] instead of",
    },
    BrokenBroker {
        suite: "faults",
        symptom: "records are acknowledged as flushed without a flush",
        defect: Defect::NoSync,
        test: "a failed fsync before an acknowledgement",
        complaint: "Produce returned error code 0",
    },
    BrokenBroker {
        suite: "hostile",
        symptom: "the memory ceiling is ignored",
        defect: Defect::WrongInput { right: "ottla.memory.max.bytes=", wrong: "#" },
        test: "the memory ceiling is kept",
        complaint: "KiB at the peak",
    },
    BrokenBroker {
        suite: "jbod",
        symptom: "a disk that returns loses its records",
        defect: Defect::LossAtStart("disk/logs/topic*/*.log"),
        test: "with the directory back all is there",
        complaint: "5 records lost",
    },
    BrokenBroker {
        suite: "kits-jvm",
        symptom: "a restore succeeds and restores nothing",
        defect: Defect::WrongInput { right: "POST /test/restore", wrong: "POST /test/snapshot" },
        test: "boot4.ControlTest.aSnapshotIsRestoredAndForked(Ottla)",
        complaint: "expected: <[tea]> but was: <[tea, milk]>",
    },
    BrokenBroker {
        suite: "kits",
        symptom: "advancing by 25 hours expires nothing",
        defect: Defect::WrongInput { right: "90000000", wrong: "0       " },
        test: "python: test_an_expired_record",
        complaint: "assert [b'old']",
    },
    BrokenBroker {
        suite: "registry",
        symptom: "the registry calls every schema compatible",
        defect: Defect::WrongOutput {
            right: r#"compatible":false"#,
            wrong: r#"compatible":true "#,
        },
        test: "all_recorded_pairs_get_their_verdicts",
        complaint: "11111111' instead of",
    },
    BrokenBroker {
        suite: "registry-tools",
        symptom: "the Avro consumer rounds a long to a double",
        defect: Defect::WrongOutput { right: "9007199254740993", wrong: "9007199254740992" },
        test: "the_consumers_print_what_python_writes",
        complaint: r#"{"id":9007199254740992,"#,
    },
    BrokenBroker {
        suite: "replication",
        symptom: "each replica drops a partition's segments when it starts",
        defect: Defect::LossAtStart("disk/data/kept-0/0*"),
        test: "the promise holds after a power loss on all",
        complaint: "records that are neither served nor set aside",
    },
    BrokenBroker {
        suite: "retention",
        symptom: "a retention of an hour deletes new records too",
        defect: Defect::WrongInput { right: "3600000", wrong: "0000001" },
        test: "segments whose newest record is too old go",
        complaint: "earliest: 8, latest: 8",
    },
    BrokenBroker {
        suite: "serializers",
        symptom: "the registry returns another schema than it was given",
        defect: Defect::WrongOutput { right: r#"\"item\""#, wrong: r#"\"meti\""# },
        test: "python.avro.registers_its_schema_once",
        complaint: "'meti': 'tea'",
    },
    BrokenBroker {
        suite: "test-faults",
        symptom: "a fault that is due after the append strikes before it",
        defect: Defect::WrongInput { right: r#""after":true,"#, wrong: "             " },
        test: "one-node/librdkafka/a_lost_acknowledgement_duplicates",
        complaint: "the topic: [0] instead of [0, 0]",
    },
    BrokenBroker {
        suite: "test-restore",
        symptom: "a restore succeeds and restores nothing",
        defect: Defect::WrongInput { right: "POST /test/restore", wrong: "POST /test/snapshot" },
        test: "forks_start_while_their_parent_writes_and_replaces_the_snapshot_and_outlive_it",
        complaint: "the records of `start`: ",
    },
    BrokenBroker {
        suite: "test-time",
        symptom: "advancing by eight days expires nothing",
        defect: Defect::WrongInput { right: "691200000", wrong: "0        " },
        test: "one-node/records_expire_and_later_ones_are_new",
        complaint: "segments deleted after eight days: 0 instead of 1",
    },
];

pub fn check(context: &RunContext, dir: &SuiteDir) -> Outcome {
    let mut checks = Vec::new();
    for broker in BROKEN_BROKERS.iter().filter(|broker| broker.suite == dir.name) {
        let folder = context.scratch_dir(&format!("{}-defect-{}", dir.name, checks.len()))?;
        let mut broken_context = context.clone();
        broken_context.binary = stand_in::build(context, &broker.defect, &folder)?;
        broken_context.work_dir = folder;
        let results = broker.run_test(&broken_context, dir)?;
        checks.push(TestResult::new(broker.symptom, broker.judge(&results)));
    }
    Ok(checks)
}

impl BrokenBroker {
    /// Runs the smallest part of the suite that has the test.
    fn run_test(&self, context: &RunContext, dir: &SuiteDir) -> Outcome {
        match self.suite {
            "faults" => faults::run_io_error(context, dir, self.test),
            "hostile" => hostile::run_ceiling(context, dir),
            "jbod" => jbod::run_disk_failure(context, dir),
            "retention" => retention::run_scenario(context, dir, self.test),
            _ => {
                // JUnit adds the types of a test's parameters only when it reports the test.
                let pattern = self.test.split_once('(').map_or(self.test, |(method, _)| method);
                let part = SuiteDir { arguments: vec![format!("^{pattern}$")], ..dir.clone() };
                let binary = context.binary.display().to_string();
                Script::new(context, &part, "broken", binary).run(|_| false)
            }
        }
    }

    fn judge(&self, results: &[TestResult]) -> Result<(), String> {
        let BrokenBroker { test, complaint, .. } = self;
        let result = results.iter().find(|result| result.name == *test);
        let result = result.ok_or_else(|| format!("`{test}` did not run: {results:?}"))?;
        match result.verdict {
            Verdict::Fail if result.detail.contains(complaint) => Ok(()),
            Verdict::Fail => {
                Err(format!("`{test}` fails without `{complaint}`: {}", result.detail))
            }
            Verdict::Pass => Err(format!("`{test}` passes")),
            Verdict::Skip => Err(format!("`{test}` is skipped: {}", result.detail)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_complaint_of_the_named_test_counts() {
        let broker = &BROKEN_BROKERS[0];
        assert_eq!(broker.judge(&[TestResult::fail(broker.test, broker.complaint)]), Ok(()));
        let misses = [
            TestResult::pass(broker.test),
            TestResult::skip(broker.test, broker.complaint),
            TestResult::fail(broker.test, "the broker did not start"),
            TestResult::fail("run.sh", broker.complaint),
        ];
        for miss in misses.chunks(1) {
            assert!(broker.judge(miss).is_err(), "{miss:?}");
        }
    }
}
