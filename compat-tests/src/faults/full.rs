//! Full disks: nothing is acknowledged that is not stored, no directory goes offline for it, the log says
//! so, and service returns by itself when space does.

use super::disk::LoopDisk;
use super::wire::{self, KAFKA_STORAGE_ERROR, Ledger};
use super::{ActivityCounts, FaultScenario, report_activity};
use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::restart::state::Client;
use crate::verdict::TestResult;
use std::time::{Duration, Instant};

const RESERVE_TEST: &str = "full disk: below the reserve produce is refused, the rest goes on";
const NO_RESERVE_TEST: &str = "full disk: without a reserve, to the last block";
pub const NAMES: [&str; 2] = [RESERVE_TEST, NO_RESERVE_TEST];

const MIB: u64 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(20);
/// The broker's words for it.
const DISK_FULL_MESSAGE: &str = "log directory is full";
const TOPICS: [(&str, &str); 2] = [("eager", "1"), ("lazy", "9223372036854775807")];

pub fn run(scene: &FaultScenario) -> Vec<TestResult> {
    vec![
        report_activity(RESERVE_TEST, fill_to_reserve(scene)),
        report_activity(NO_RESERVE_TEST, fill_to_last_block(scene)),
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
        scene: &'a FaultScenario,
        name: &str,
        reserve: u64,
    ) -> Result<SmallDiskFixture<'a>, String> {
        let data = scene.context.scratch_dir(&format!("{name}-ottla"))?.join("data");
        let disk = LoopDisk::create(data, 96, "commit=5")?;
        let mut settings = scene.suite_dir.settings()?;
        let mut set = |key: &str, value: String| settings.properties.insert(key.into(), value);
        set("ottla.disk.reserve.bytes", reserve.to_string());
        set("replica.high.watermark.checkpoint.interval.ms", "500".into());
        let broker = Broker::start(BrokerKind::Ottla, scene.context, name, &settings)?;
        let small = SmallDiskFixture { scenario: scene, broker, disk, ledger: Ledger::default() };
        let mut client = small.connect()?;
        for (topic, flush) in TOPICS {
            let configs = [("flush.messages", flush), ("segment.bytes", "1048576")];
            wire::ensure_topic(&mut client, topic, 2, &configs)?;
        }
        Ok(small)
    }

    fn connect(&self) -> Result<Client, String> {
        wire::open(self.scenario.context, &self.broker.bootstrap())
    }

    /// One batch to each partition; the codes.
    fn produce_round(&mut self, client: &mut Client) -> Result<Vec<i64>, String> {
        let mut codes = Vec::new();
        for (topic, _) in TOPICS {
            for partition in 0..2 {
                codes.push(self.ledger.produce(client, (topic, partition), 8, 4_000)?);
            }
        }
        Ok(codes)
    }

    /// Writes until everything is refused; the only refusal is that of a disk.
    fn write_until_full(&mut self, client: &mut Client) -> Result<usize, String> {
        let deadline = Instant::now() + TIMEOUT * 3;
        let mut rounds = 0;
        while Instant::now() < deadline {
            rounds += 1;
            let codes = self.produce_round(client)?;
            if let Some(code) =
                codes.iter().find(|code| ![0, KAFKA_STORAGE_ERROR, 7].contains(code))
            {
                return Err(format!("refused with {code}"));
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
                return Err(format!("still refused with space again: {codes:?}"));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn check_records(&self, client: &mut Client) -> Result<(), String> {
        for place in self.ledger.partitions() {
            let found = wire::read_partition(client, &place, true)?;
            if found.error_code != 0 {
                return Err(format!("{place:?} answers {}", found.error_code));
            }
            self.ledger.check(&place, &found, true)?;
        }
        Ok(())
    }

    fn check_log_contains(&self, words: &str, wanted: bool) -> Result<(), String> {
        match self.broker.log().contains(words) == wanted {
            true => Ok(()),
            false => Err(format!("`{words}` in the log: {}", !wanted)),
        }
    }

    fn rejected_batches(&self) -> usize {
        self.ledger.rejections_by_code.values().sum::<u64>() as usize
    }
}

fn fill_to_reserve(scene: &FaultScenario) -> Result<ActivityCounts, String> {
    let mut small = SmallDiskFixture::start(scene, "faults-reserve", 16 * MIB)?;
    let mut client = small.connect()?;
    commit(&mut client)?;
    small.disk.fill(24 * MIB)?;
    small.write_until_full(&mut client)?;
    small.check_log_contains(DISK_FULL_MESSAGE, true)?;
    // Nothing else is refused: reading, topics, offsets of groups.
    small.check_records(&mut client)?;
    wire::ensure_topic(&mut client, "made-when-short", 2, &[])?;
    commit(&mut client)?;
    let refused = small.rejected_batches();
    small.disk.remove_ballast()?;
    small.write_until_accepted(&mut client)?;
    small.check_log_contains("has room again", true)?;
    small.check_log_contains("log directory offline", false)?;
    small.check_records(&mut client)?;
    small.broker.restart(StopSignal::Kill)?;
    small.check_records(&mut small.connect()?)?;
    Ok(vec![("records acknowledged", small.ledger.acked_count()), ("batches refused", refused)])
}

fn commit(client: &mut Client) -> Result<(), String> {
    let found = |answer: &serde_json::Value| answer["errorCode"] == 0;
    let asked = serde_json::json!({ "key": "full", "keyType": 0 });
    client.call_until("FindCoordinator", 3, asked, found)?;
    let offset = serde_json::json!({ "partitionIndex": 0, "committedOffset": 1 });
    let topics = serde_json::json!([{ "name": "lazy", "partitions": [offset] }]);
    let asked = serde_json::json!({ "groupId": "full", "topics": topics });
    let taken = |answer: &serde_json::Value| answer["topics"][0]["partitions"][0]["errorCode"] == 0;
    client.call_until("OffsetCommit", 8, asked, taken).map(|_| ())
}

fn fill_to_last_block(scene: &FaultScenario) -> Result<ActivityCounts, String> {
    let mut small = SmallDiskFixture::start(scene, "faults-full", 0)?;
    let mut client = small.connect()?;
    small.disk.fill(8 * MIB)?;
    small.write_until_full(&mut client)?;
    small.disk.fill(0)?;
    small.write_until_full(&mut client)?;
    small.check_log_contains(DISK_FULL_MESSAGE, true)?;
    // A topic is made or refused; if it is made, it is there and served once space is back.
    let mut made = Vec::new();
    for number in 0..4 {
        let name = format!("at-the-end-{number}");
        if let Ok(0) = wire::create_topic(&mut small.connect()?, &name, 3, &[]) {
            made.push(name);
        }
    }
    small.check_records(&mut client)?;
    let refused = small.rejected_batches();
    // A kill while the disk is full: the next start may refuse, but with a sentence.
    small.broker.stop(StopSignal::Kill)?;
    let again = small.broker.start_again();
    if let Err(why) = &again
        && !why.contains("No space left")
    {
        return Err(format!("start on a full disk: {why}"));
    }
    small.disk.remove_ballast()?;
    if again.is_err() {
        small.broker.start_again()?;
    }
    let mut client = small.connect()?;
    small.write_until_accepted(&mut client)?;
    let missing = wire::find_missing_topics(&mut client, &made)?;
    if !missing.is_empty() {
        return Err(format!("acknowledged topics are lost: {missing:?}"));
    }
    for name in &made {
        let deadline = Instant::now() + TIMEOUT;
        while small.ledger.produce(&mut client, (name, 2), 1, 100)? != 0 {
            if Instant::now() > deadline {
                return Err(format!("{name} is not served with space again"));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
    small.check_log_contains("log directory offline", false)?;
    small.check_records(&mut client)?;
    Ok(vec![("records acknowledged", small.ledger.acked_count()), ("batches refused", refused)])
}
