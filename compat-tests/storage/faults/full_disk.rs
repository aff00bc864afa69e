//! Full disks: the broker must acknowledge only what it has stored, keep the directory online, log
//! the condition, and recover on its own once space is freed.

use super::{ActivityCounts, FaultScenario, report_activity};
use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::support::client::Client;
use crate::support::disk::LoopDisk;
use crate::support::ledger::{self, KAFKA_STORAGE_ERROR, Ledger};
use crate::verdict::TestResult;
use std::time::{Duration, Instant};

const RESERVE_TEST: &str = "full disk: below the reserve produce is refused, the rest goes on";
const NO_RESERVE_TEST: &str = "full disk: without a reserve, to the last block";

const MIB: u64 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(20);
const DISK_FULL_MESSAGE: &str = "log directory is full";
const TOPICS: [(&str, &str); 2] = [("eager", "1"), ("lazy", "9223372036854775807")];

pub fn run(scenario: &FaultScenario) -> Vec<TestResult> {
    vec![
        report_activity(RESERVE_TEST, fill_to_reserve(scenario)),
        report_activity(NO_RESERVE_TEST, fill_to_last_block(scenario)),
    ]
}

struct SmallDiskFixture<'a> {
    scenario: &'a FaultScenario<'a>,
    broker: Broker,
    disk: LoopDisk,
    ledger: Ledger,
}

impl<'a> SmallDiskFixture<'a> {
    fn start(
        scenario: &'a FaultScenario,
        name: &str,
        reserve: u64,
    ) -> Result<SmallDiskFixture<'a>, String> {
        let data = scenario.context.scratch_dir(&format!("{name}-ottla"))?.join("data");
        let disk = LoopDisk::create(data, 96, "commit=5")?;
        let mut settings = scenario.suite_dir.settings()?;
        let mut set = |key: &str, value: String| settings.properties.insert(key.into(), value);
        set("ottla.disk.reserve.bytes", reserve.to_string());
        set("replica.high.watermark.checkpoint.interval.ms", "500".into());
        let broker = Broker::start(BrokerKind::Ottla, scenario.context, name, &settings)?;
        let fixture = SmallDiskFixture { scenario, broker, disk, ledger: Ledger::default() };
        let mut client = fixture.connect()?;
        for (topic, flush) in TOPICS {
            let configs = [("flush.messages", flush), ("segment.bytes", "1048576")];
            ledger::ensure_topic(&mut client, topic, 2, &configs)?;
        }
        Ok(fixture)
    }

    fn connect(&self) -> Result<Client, String> {
        Client::open(self.scenario.context, &self.broker.bootstrap())
    }

    /// Produces one batch to each partition and returns the error codes.
    fn produce_round(&mut self, client: &mut Client) -> Result<Vec<i64>, String> {
        let mut codes = Vec::new();
        for (topic, _) in TOPICS {
            for partition in 0..2 {
                codes.push(self.ledger.produce(client, topic, partition, 8, 4_000)?);
            }
        }
        Ok(codes)
    }

    /// Produces until every partition rejects writes. Only KAFKA_STORAGE_ERROR and
    /// REQUEST_TIMED_OUT are acceptable errors.
    fn write_until_full(&mut self, client: &mut Client) -> Result<usize, String> {
        let deadline = Instant::now() + TIMEOUT * 3;
        let mut rounds = 0;
        while Instant::now() < deadline {
            rounds += 1;
            let codes = self.produce_round(client)?;
            if let Some(code) =
                codes.iter().find(|code| ![0, KAFKA_STORAGE_ERROR, 7].contains(code))
            {
                return Err(format!("Produce returned unexpected error {code}"));
            }
            if codes.iter().all(|code| *code != 0) {
                return Ok(rounds);
            }
        }
        Err(format!("not full after {rounds} rounds"))
    }

    fn write_until_accepted(&mut self, client: &mut Client) -> Result<(), String> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let codes = self.produce_round(client)?;
            if codes.iter().all(|code| *code == 0) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("Produce still fails after freeing space: {codes:?}"));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn check_records(&self, client: &mut Client) -> Result<(), String> {
        for topic_partition in self.ledger.partitions() {
            let contents = ledger::read_partition(client, &topic_partition)?;
            if contents.error_code != 0 {
                return Err(format!("{topic_partition} returned error {}", contents.error_code));
            }
            self.ledger.check(&topic_partition, &contents, true)?;
        }
        Ok(())
    }

    fn check_log_contains(&self, message: &str, expected: bool) -> Result<(), String> {
        match self.broker.log().contains(message) == expected {
            true => Ok(()),
            false => Err(format!("`{message}` in the log: {}", !expected)),
        }
    }

    fn rejected_batches(&self) -> usize {
        self.ledger.rejections_by_code.values().sum::<u64>() as usize
    }
}

fn fill_to_reserve(scenario: &FaultScenario) -> Result<ActivityCounts, String> {
    let mut fixture = SmallDiskFixture::start(scenario, "faults-reserve", 16 * MIB)?;
    let mut client = fixture.connect()?;
    commit(&mut client)?;
    fixture.disk.fill(24 * MIB)?;
    fixture.write_until_full(&mut client)?;
    fixture.check_log_contains(DISK_FULL_MESSAGE, true)?;
    // Fetching, creating topics and committing offsets must still work.
    fixture.check_records(&mut client)?;
    ledger::ensure_topic(&mut client, "made-when-short", 2, &[])?;
    commit(&mut client)?;
    let rejected = fixture.rejected_batches();
    fixture.disk.remove_ballast()?;
    fixture.write_until_accepted(&mut client)?;
    fixture.check_log_contains("has room again", true)?;
    fixture.check_log_contains("log directory offline", false)?;
    fixture.check_records(&mut client)?;
    fixture.broker.restart(StopSignal::Kill)?;
    fixture.check_records(&mut fixture.connect()?)?;
    Ok(vec![("records acknowledged", fixture.ledger.acked_count()), ("batches rejected", rejected)])
}

fn commit(client: &mut Client) -> Result<(), String> {
    let has_coordinator = |response: &serde_json::Value| response["errorCode"] == 0;
    let request = serde_json::json!({ "key": "full", "keyType": 0 });
    client.call_until("FindCoordinator", 3, request, has_coordinator)?;
    let offset = serde_json::json!({ "partitionIndex": 0, "committedOffset": 1 });
    let topics = serde_json::json!([{ "name": "lazy", "partitions": [offset] }]);
    let request = serde_json::json!({ "groupId": "full", "topics": topics });
    let is_accepted =
        |response: &serde_json::Value| response["topics"][0]["partitions"][0]["errorCode"] == 0;
    client.call_until("OffsetCommit", 8, request, is_accepted).map(|_| ())
}

fn fill_to_last_block(scenario: &FaultScenario) -> Result<ActivityCounts, String> {
    let mut fixture = SmallDiskFixture::start(scenario, "faults-full", 0)?;
    let mut client = fixture.connect()?;
    fixture.disk.fill(8 * MIB)?;
    fixture.write_until_full(&mut client)?;
    fixture.disk.fill(0)?;
    fixture.write_until_full(&mut client)?;
    fixture.check_log_contains(DISK_FULL_MESSAGE, true)?;
    // Topic creation may fail, but an acknowledged topic must be usable once space is freed.
    let mut created_topics = Vec::new();
    for number in 0..4 {
        let name = format!("at-the-end-{number}");
        if let Ok(0) = ledger::create_topic(&mut fixture.connect()?, &name, 3, &[]) {
            created_topics.push(name);
        }
    }
    fixture.check_records(&mut client)?;
    let rejected = fixture.rejected_batches();
    // After a kill on a full disk, startup may fail as long as it reports the cause.
    fixture.broker.stop(StopSignal::Kill)?;
    let restart_result = fixture.broker.start_again();
    if let Err(reason) = &restart_result
        && !reason.contains("No space left")
    {
        return Err(format!("start on a full disk: {reason}"));
    }
    fixture.disk.remove_ballast()?;
    if restart_result.is_err() {
        fixture.broker.start_again()?;
    }
    let mut client = fixture.connect()?;
    fixture.write_until_accepted(&mut client)?;
    let missing = ledger::find_missing_topics(&mut client, &created_topics)?;
    if !missing.is_empty() {
        return Err(format!("acknowledged topics are lost: {missing:?}"));
    }
    for name in &created_topics {
        let deadline = Instant::now() + TIMEOUT;
        while fixture.ledger.produce(&mut client, name, 2, 1, 100)? != 0 {
            if Instant::now() > deadline {
                return Err(format!("{name} is unavailable after freeing space"));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
    fixture.check_log_contains("log directory offline", false)?;
    fixture.check_records(&mut client)?;
    Ok(vec![("records acknowledged", fixture.ledger.acked_count()), ("batches rejected", rejected)])
}
