//! Power loss: the broker's data is on a disk that stops taking writes, journal included; then the broker is
//! killed and the disk mounted again. Three kinds of promise are looked at: a topic that flushes each
//! record, one that does not, and topics themselves.

use super::disk::LoopDisk;
use super::wire::{self, Ledger, TopicPartition};
use super::{ActivityCounts, FaultScenario, report_activity};
use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::restart::load::Load;
use crate::verdict::TestResult;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const FLUSHED_TEST: &str = "power loss: flush.messages=1 loses nothing acknowledged";
const UNFLUSHED_TEST: &str = "power loss: an unflushed log comes back as a valid prefix";
const TOPICS_TEST: &str = "power loss: no acknowledged topic is lost";
pub const NAMES: [&str; 3] = [FLUSHED_TEST, UNFLUSHED_TEST, TOPICS_TEST];

/// The second lets file sizes reach the disk before their data.
const MOUNT_OPTIONS: [&str; 2] = ["commit=1", "commit=1,data=writeback,nodelalloc"];
const PARTITIONS: i32 = 3;

/// What is written beside the load.
#[derive(Default)]
struct BackgroundWrites {
    unflushed: Ledger,
    /// Acknowledged.
    topics: Vec<String>,
    topics_requested: usize,
}

struct Outages {
    disk: LoopDisk,
    losses: usize,
    /// Records of the unflushed topic that the losses took, and those that they left.
    records_lost: usize,
    records_retained: usize,
    unflushed_result: Result<(), String>,
    topics_result: Result<(), String>,
}

pub fn run(scene: &FaultScenario) -> Vec<TestResult> {
    let mut outages = None;
    let beside = Arc::new(Mutex::new(BackgroundWrites::default()));
    let flushed = run_under_load(scene, &mut outages, &beside);
    let Some(outages) = outages else {
        let why = flushed.err().unwrap_or_default();
        return NAMES.iter().map(|name| TestResult::fail(*name, why.clone())).collect();
    };
    let topics = beside.lock().map_or(0, |beside| beside.topics.len());
    let (losses, lost, kept) = (outages.losses, outages.records_lost, outages.records_retained);
    let of_plain =
        |()| vec![("power losses", losses), ("records kept", kept), ("records lost", lost)];
    let of_topics = |()| vec![("power losses", losses), ("topics acknowledged", topics)];
    vec![
        report_activity(FLUSHED_TEST, flushed),
        report_activity(UNFLUSHED_TEST, outages.unflushed_result.map(of_plain)),
        report_activity(TOPICS_TEST, outages.topics_result.map(of_topics)),
    ]
}

fn run_under_load(
    scene: &FaultScenario,
    outages: &mut Option<Outages>,
    beside: &Arc<Mutex<BackgroundWrites>>,
) -> Result<ActivityCounts, String> {
    let data = scene.context.scratch_dir("faults-power-ottla")?.join("data");
    let disk = LoopDisk::create(data, 512, MOUNT_OPTIONS[0])?;
    let mut broker = Broker::start(
        BrokerKind::Ottla,
        scene.context,
        "faults-power",
        &scene.suite_dir.settings()?,
    )?;
    let mut client = wire::open(scene.context, &broker.bootstrap())?;
    let small = ("segment.bytes", "1048576");
    wire::ensure_topic(&mut client, "flushed", 4, &[("flush.messages", "1"), small])?;
    wire::ensure_topic(&mut client, "plain", PARTITIONS, &[small])?;
    let (plain, topics) = (Ok(()), Ok(()));
    let outages = outages.insert(Outages {
        disk,
        losses: 0,
        records_lost: 0,
        records_retained: 0,
        unflushed_result: plain,
        topics_result: topics,
    });
    let (rounds, records) = if scene.is_long() { (200, 2_000) } else { (10, 300) };
    let load = Load {
        name: "flushed",
        outages: rounds,
        records_between_outages: records,
        records_per_second: 4000,
    };
    let script = scene.suite_dir.path.join("power_off.py");
    let mut random = scene.random(1);
    let mut writer = BackgroundWriter::start(scene, &broker, beside)?;
    let acked = load.run(scene.context, &mut broker, |broker, round| {
        std::thread::sleep(Duration::from_millis(random(1_200)));
        // Some of the unflushed topic reaches the disk, as the system writes back when it likes:
        // what was written first goes first, and so the topic's id with the data.
        for partition in (0..PARTITIONS).filter(|_| random(3) > 0) {
            write_back(&broker.data_dir().join(format!("plain-{partition}")))?;
        }
        std::thread::sleep(Duration::from_millis(random(100)));
        outages.lose_power(broker, &script, &mut writer, MOUNT_OPTIONS[(round + 1) % 2])?;
        outages.check_recovery(scene, broker, beside)?;
        writer = BackgroundWriter::start(scene, broker, beside)?;
        Ok(())
    });
    writer.stop();
    // The disk goes after its broker.
    drop(broker);
    Ok(vec![("power losses", outages.losses), ("records acknowledged", acked?)])
}

fn write_back(partition: &Path) -> Result<(), String> {
    let logs = std::fs::read_dir(partition).map_err(|e| format!("{partition:?}: {e}"))?;
    for path in logs.flatten().map(|entry| entry.path()) {
        let is_id = path.file_name().is_some_and(|name| name == "partition.metadata");
        if is_id || path.extension().is_some_and(|extension| extension == "log") {
            let synced = std::fs::File::open(&path).and_then(|file| file.sync_data());
            synced.map_err(|e| format!("{path:?}: {e}"))?;
        }
    }
    Ok(())
}

impl Outages {
    fn lose_power(
        &mut self,
        broker: &mut Broker,
        script: &Path,
        writer: &mut BackgroundWriter,
        mount: &str,
    ) -> Result<(), String> {
        // ext4's shutdown lets an fsync that it meets half-way say yes for what never reaches the disk.
        broker.freeze()?;
        self.disk.lose_power(script)?;
        broker.stop(StopSignal::Kill)?;
        writer.stop();
        self.disk.unmount()?;
        self.disk.mount(mount)?;
        self.losses += 1;
        broker.start_again().map_err(|why| format!("after power loss {}: {why}", self.losses))
    }

    fn check_recovery(
        &mut self,
        scene: &FaultScenario,
        broker: &Broker,
        beside: &Mutex<BackgroundWrites>,
    ) -> Result<(), String> {
        let mut client = wire::open(scene.context, &broker.bootstrap())?;
        let mut beside = beside.lock().map_err(|_| "the writer panicked")?;
        let missing = wire::find_missing_topics(&mut client, &beside.topics)?;
        if !missing.is_empty() && self.topics_result.is_ok() {
            self.topics_result = Err(format!("after power loss {}: {missing:?}", self.losses));
        }
        for partition in 0..PARTITIONS {
            let place: TopicPartition = ("plain".into(), partition);
            let before = beside.unflushed.acked_count();
            let outcome = wire::read_partition(&mut client, &place, true).and_then(|found| {
                if found.error_code != 0 {
                    return Err(format!("{place:?} answers {}", found.error_code));
                }
                beside.unflushed.check(&place, &found, false)?;
                beside.unflushed.truncate_to(&place, &found);
                self.records_retained += found.values.len();
                Ok(())
            });
            self.records_lost += before - beside.unflushed.acked_count();
            if let (Err(why), Ok(())) = (outcome, &self.unflushed_result) {
                self.unflushed_result = Err(format!("after power loss {}: {why}", self.losses));
            }
        }
        Ok(())
    }
}

/// Writes to the unflushed topic and creates topics, until the broker goes away.
struct BackgroundWriter {
    stop_requested: Arc<AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl BackgroundWriter {
    fn start(
        scene: &FaultScenario,
        broker: &Broker,
        beside: &Arc<Mutex<BackgroundWrites>>,
    ) -> Result<BackgroundWriter, String> {
        let over = Arc::new(AtomicBool::new(false));
        let mut client = wire::open(scene.context, &broker.bootstrap())?;
        let (flag, beside) = (over.clone(), beside.clone());
        let thread = std::thread::spawn(move || {
            let mut round = 0;
            while !flag.load(Ordering::Relaxed) {
                let Ok(mut beside) = beside.lock() else { return };
                if beside.write_next(&mut client, round).is_err() {
                    return;
                }
                round += 1;
            }
        });
        Ok(BackgroundWriter { stop_requested: over, thread: Some(thread) })
    }

    fn stop(&mut self) {
        self.stop_requested.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Drop for BackgroundWriter {
    fn drop(&mut self) {
        self.stop();
    }
}

impl BackgroundWrites {
    fn write_next(
        &mut self,
        client: &mut crate::restart::state::Client,
        round: usize,
    ) -> Result<(), String> {
        self.unflushed.produce(client, ("plain", round as i32 % PARTITIONS), 5, 300)?;
        if round.is_multiple_of(40) {
            self.topics_requested += 1;
            let name = format!("topic-{}", self.topics_requested);
            if wire::create_topic(client, &name, 1, &[])? == 0 {
                self.topics.push(name);
            }
        }
        std::thread::sleep(Duration::from_millis(2));
        Ok(())
    }
}
