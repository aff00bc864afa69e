//! The retention and rolling scenarios, with the states that both brokers must reach.

use super::inspector::{Inspector, PartitionState};
use super::poll_until;
use RetentionStep::*;

/// The size of each record's value. A one-record batch is slightly larger.
const VALUE_BYTES: usize = 500;
pub const UNLIMITED_RETENTION: &[(&str, &str)] =
    &[("retention.ms", "-1"), ("retention.bytes", "-1")];
const HOUR_MS: i64 = 3_600_000;

/// An action on a scenario's topic, or an expectation about it.
enum RetentionStep {
    /// Produces a number of one-record batches, timestamped this many milliseconds from now.
    Produce(usize, i64),
    /// Produces one batch, timestamped this many milliseconds after a fixed time.
    ProduceAt(i64),
    ProduceWithoutTimestamp,
    /// Sets a topic config, or deletes it if the value is `-`.
    SetTopicConfig(&'static str, &'static str),
    /// Sets a cluster-wide broker default, or deletes it if the value is `-`.
    SetBrokerDefault(&'static str, &'static str),
    DeleteRecords(i64),
    /// Waits for `.deleted` segment files to appear and then disappear.
    ExpectDeletedFiles,
    /// Waits for a state: earliest offset, latest offset, segment base offsets, base offset of the
    /// first readable batch, and the log start checkpoint.
    Expect(i64, i64, &'static [i64], Option<i64>, Option<i64>),
    /// Checks earliest offset, latest offset and segments after several retention rounds.
    ExpectUnchanged(i64, i64, &'static [i64]),
}

pub struct RetentionScenario {
    pub name: &'static str,
    topic: &'static str,
    configs: &'static [(&'static str, &'static str)],
    steps: &'static [RetentionStep],
}

const TWO_BATCH_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "1200");

/// Each topic has unlimited retention unless its scenario configures otherwise.
pub const SCENARIOS: &[RetentionScenario] = &[
    RetentionScenario {
        name: "segments over retention.bytes go, whole ones only",
        topic: "by-size",
        configs: &[TWO_BATCH_SEGMENTS],
        steps: &[
            Produce(10, 0),
            Expect(0, 10, &[0, 2, 4, 6, 8], Some(0), None),
            SetTopicConfig("retention.bytes", "3000"),
            Expect(4, 10, &[4, 6, 8], Some(4), None),
            ExpectDeletedFiles,
            ExpectUnchanged(4, 10, &[4, 6, 8]),
        ],
    },
    RetentionScenario {
        name: "retention.bytes=0 empties the log",
        topic: "to-nothing",
        configs: &[TWO_BATCH_SEGMENTS],
        steps: &[
            Produce(3, 0),
            SetTopicConfig("retention.bytes", "0"),
            Expect(3, 3, &[3], None, None),
            Produce(1, 0),
            Expect(4, 4, &[4], None, None),
        ],
    },
    RetentionScenario {
        name: "segments whose newest record is too old go",
        topic: "by-time",
        configs: &[TWO_BATCH_SEGMENTS],
        steps: &[
            Produce(5, -3 * HOUR_MS),
            Produce(3, 0),
            SetTopicConfig("retention.ms", "3600000"),
            Expect(4, 8, &[4, 6], Some(4), None),
        ],
    },
    RetentionScenario {
        name: "a record of the future keeps its segment",
        topic: "by-future",
        configs: &[TWO_BATCH_SEGMENTS],
        steps: &[
            Produce(2, -3 * HOUR_MS),
            Produce(1, HOUR_MS / 2),
            Produce(3, -3 * HOUR_MS),
            SetTopicConfig("retention.ms", "3600000"),
            Expect(2, 6, &[2, 4], Some(2), None),
        ],
    },
    RetentionScenario {
        name: "a log that is all too old is empty, its active segment too",
        topic: "all-old",
        configs: &[TWO_BATCH_SEGMENTS],
        steps: &[
            Produce(3, -3 * HOUR_MS),
            SetTopicConfig("retention.ms", "3600000"),
            Expect(3, 3, &[3], None, None),
            ExpectDeletedFiles,
            Produce(1, 0),
            Expect(3, 4, &[3], Some(3), None),
        ],
    },
    RetentionScenario {
        name: "without timestamps the time of the file counts",
        topic: "unstamped",
        configs: &[TWO_BATCH_SEGMENTS],
        steps: &[
            ProduceWithoutTimestamp,
            ProduceWithoutTimestamp,
            ProduceWithoutTimestamp,
            SetTopicConfig("retention.ms", "3600000"),
            ExpectUnchanged(0, 3, &[0, 2]),
            SetTopicConfig("retention.ms", "1000"),
            Expect(3, 3, &[3], None, None),
        ],
    },
    RetentionScenario {
        name: "segments below the log start go",
        topic: "by-start",
        configs: &[TWO_BATCH_SEGMENTS],
        steps: &[
            Produce(8, 0),
            DeleteRecords(5),
            Expect(5, 8, &[4, 6], Some(5), Some(5)),
            DeleteRecords(-1),
            Expect(8, 8, &[6], None, Some(8)),
        ],
    },
    RetentionScenario {
        name: "an empty cleanup.policy keeps everything above the log start",
        topic: "no-policy",
        configs: &[
            TWO_BATCH_SEGMENTS,
            ("cleanup.policy", ""),
            ("retention.ms", "1"),
            ("retention.bytes", "1"),
        ],
        steps: &[
            Produce(6, -3 * HOUR_MS),
            ExpectUnchanged(0, 6, &[0, 2, 4]),
            DeleteRecords(3),
            Expect(3, 6, &[2, 4], Some(3), Some(3)),
            SetTopicConfig("cleanup.policy", "delete"),
            Expect(6, 6, &[6], None, None),
        ],
    },
    RetentionScenario {
        name: "a default of the broker reaches running logs",
        topic: "by-default",
        configs: &[TWO_BATCH_SEGMENTS],
        steps: &[
            Produce(8, -3 * HOUR_MS),
            SetTopicConfig("retention.ms", "-"),
            SetTopicConfig("retention.bytes", "-"),
            SetBrokerDefault("log.retention.bytes", "3000"),
            Expect(2, 8, &[2, 4, 6], Some(2), None),
            SetBrokerDefault("log.retention.bytes", "-"),
            SetBrokerDefault("log.retention.ms", "3600000"),
            Expect(8, 8, &[8], None, None),
            SetBrokerDefault("log.retention.ms", "-"),
        ],
    },
    RetentionScenario {
        name: "a segment rolls when its first record is segment.ms old",
        topic: "roll-time",
        configs: &[("segment.ms", "1000")],
        steps: &[
            ProduceAt(0),
            ProduceAt(1000),
            ProduceAt(1001),
            ProduceAt(500),
            ProduceAt(2002),
            Expect(0, 5, &[0, 2, 4], Some(0), None),
        ],
    },
    RetentionScenario {
        name: "a changed segment.ms reaches a running log",
        topic: "roll-changed",
        configs: &[],
        steps: &[
            ProduceAt(0),
            ProduceAt(5000),
            SetTopicConfig("segment.ms", "1000"),
            ProduceAt(5001),
            Expect(0, 3, &[0, 2], Some(0), None),
        ],
    },
    RetentionScenario {
        name: "a segment rolls when its indexes are full",
        topic: "roll-index",
        configs: &[("segment.index.bytes", "48"), ("index.interval.bytes", "1")],
        steps: &[
            ProduceAt(0),
            ProduceAt(1),
            ProduceAt(2),
            ProduceAt(3),
            ProduceAt(4),
            ProduceAt(5),
            ProduceAt(6),
            ProduceAt(7),
            ProduceAt(8),
            ProduceAt(9),
            Expect(0, 10, &[0, 4, 8], Some(0), None),
        ],
    },
    RetentionScenario {
        name: "a changed segment size reaches a running log",
        topic: "roll-size",
        configs: &[],
        steps: &[
            Produce(5, 0),
            Expect(0, 5, &[0], Some(0), None),
            SetTopicConfig("internal.segment.bytes", "1200"),
            Produce(3, 0),
            Expect(0, 8, &[0, 5, 7], Some(0), None),
        ],
    },
];

impl RetentionScenario {
    /// # Errors
    /// Names the first step that failed.
    pub fn play(&self, inspector: &mut Inspector) -> Result<(), String> {
        let mut configs = UNLIMITED_RETENTION.to_vec();
        configs.retain(|(key, _)| self.configs.iter().all(|(override_key, _)| override_key != key));
        configs.extend(self.configs);
        inspector.create_topic(self.topic, &configs)?;
        let value = "v".repeat(VALUE_BYTES);
        for (index, step) in self.steps.iter().enumerate() {
            self.run_step(inspector, step, &value)
                .map_err(|reason| format!("step {index}: {reason}"))?;
        }
        Ok(())
    }

    fn run_step(
        &self,
        inspector: &mut Inspector,
        step: &RetentionStep,
        value: &str,
    ) -> Result<(), String> {
        let topic = self.topic;
        match step {
            Produce(count, from_now) => {
                let timestamp = now_ms() + from_now;
                (0..*count).try_for_each(|_| {
                    inspector.produce(topic, &[value], Some(timestamp)).map(|_| ())
                })
            }
            ProduceAt(delta_ms) => {
                inspector.produce(topic, &[value], Some(1_700_000_000_000 + delta_ms)).map(|_| ())
            }
            ProduceWithoutTimestamp => inspector.produce(topic, &[value], Some(-1)).map(|_| ()),
            SetTopicConfig(key, new_value) => inspector.alter_config(2, topic, key, new_value),
            SetBrokerDefault(key, new_value) => inspector.alter_config(4, "", key, new_value),
            DeleteRecords(offset) => inspector.delete_records(topic, *offset),
            ExpectDeletedFiles => {
                let is_gone = |inspector: &mut Inspector| {
                    inspector.list_base_offsets(topic, ".log.deleted").is_empty()
                };
                let require = |condition: bool, reason: &str| {
                    if condition { Ok(()) } else { Err(reason.into()) }
                };
                poll_until(|| Ok(require(!is_gone(inspector), "no .deleted file appeared")))?;
                poll_until(|| Ok(require(is_gone(inspector), ".deleted files were not removed")))
            }
            Expect(earliest, latest, segments, first, checkpoint) => {
                let expected = PartitionState {
                    earliest: *earliest,
                    latest: *latest,
                    error_below_start: i64::from(*earliest > 0),
                    first_batch_offset: *first,
                    segments: segments.to_vec(),
                    checkpoint: *checkpoint,
                };
                poll_until(|| {
                    let state = inspector.read_state(topic)?;
                    let mismatch = || format!("{state:?}, expected {expected:?}");
                    Ok(if state == expected { Ok(()) } else { Err(mismatch()) })
                })
            }
            ExpectUnchanged(earliest, latest, segments) => {
                std::thread::sleep(std::time::Duration::from_millis(1500));
                let state = inspector.read_state(topic)?;
                let actual = (state.earliest, state.latest, &*state.segments);
                if actual == (*earliest, *latest, *segments) {
                    return Ok(());
                }
                Err(format!("{actual:?}, expected {:?}", (earliest, latest, segments)))
            }
        }
    }
}

fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as i64)
}
