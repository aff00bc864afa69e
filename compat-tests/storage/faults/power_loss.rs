//! Power loss: the broker's disk stops accepting writes, including those of the ext4 journal. The
//! broker is then killed and the disk remounted. This checks the guarantees for a topic that
//! flushes every record, for an unflushed topic, and for topic creation.

use super::{ActivityCounts, FaultScenario, report_activity};
use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::support::client::Client;
use crate::support::disk::{LoopDisk, POWER_OFF_SCRIPT};
use crate::support::ledger::{self, Ledger, TopicPartition};
use crate::support::load::Load;
use crate::verdict::TestResult;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const FLUSHED_TEST: &str = "power loss: flush.messages=1 loses nothing acknowledged";
const UNFLUSHED_TEST: &str = "power loss: an unflushed log comes back as a valid prefix";
const TOPICS_TEST: &str = "power loss: no acknowledged topic is lost";
const NAMES: [&str; 3] = [FLUSHED_TEST, UNFLUSHED_TEST, TOPICS_TEST];

/// Used alternately. The second set lets file sizes reach the disk before the data does.
const MOUNT_OPTIONS: [&str; 2] = ["commit=1", "commit=1,data=writeback,nodelalloc"];
const PARTITIONS: i32 = 3;

/// The writes that run concurrently with the main load.
#[derive(Default)]
struct BackgroundWrites {
    unflushed: Ledger,
    /// The topics whose creation was acknowledged.
    topics: Vec<String>,
    topics_requested: usize,
}

struct Outages {
    disk: LoopDisk,
    losses: usize,
    /// This count and the next refer to the unflushed topic.
    records_lost: usize,
    records_retained: usize,
    unflushed_result: Result<(), String>,
    topics_result: Result<(), String>,
}

pub fn run(scenario: &FaultScenario) -> Vec<TestResult> {
    let mut outages = None;
    let background = Arc::new(Mutex::new(BackgroundWrites::default()));
    let flushed = run_under_load(scenario, &mut outages, &background);
    let Some(outages) = outages else {
        let reason = flushed.err().unwrap_or_default();
        return NAMES.iter().map(|name| TestResult::fail(*name, reason.clone())).collect();
    };
    let topics = background.lock().map_or(0, |background| background.topics.len());
    let losses = outages.losses;
    let lost = outages.records_lost;
    let retained = outages.records_retained;
    let unflushed_counts =
        |()| vec![("power losses", losses), ("records retained", retained), ("records lost", lost)];
    let topic_counts = |()| vec![("power losses", losses), ("topics acknowledged", topics)];
    vec![
        report_activity(FLUSHED_TEST, flushed),
        report_activity(UNFLUSHED_TEST, outages.unflushed_result.map(unflushed_counts)),
        report_activity(TOPICS_TEST, outages.topics_result.map(topic_counts)),
    ]
}

fn run_under_load(
    scenario: &FaultScenario,
    outages: &mut Option<Outages>,
    background: &Arc<Mutex<BackgroundWrites>>,
) -> Result<ActivityCounts, String> {
    let data = scenario.context.scratch_dir("faults-power-ottla")?.join("data");
    let disk = LoopDisk::create(data, 512, MOUNT_OPTIONS[0])?;
    let mut broker = Broker::start(
        BrokerKind::Ottla,
        scenario.context,
        "faults-power",
        &scenario.suite_dir.settings()?,
    )?;
    let mut client = Client::open(scenario.context, &broker.bootstrap())?;
    let small_segments = ("segment.bytes", "1048576");
    ledger::ensure_topic(&mut client, "flushed", 4, &[("flush.messages", "1"), small_segments])?;
    ledger::ensure_topic(&mut client, "plain", PARTITIONS, &[small_segments])?;
    let unflushed = Ok(());
    let topics = Ok(());
    let outages = outages.insert(Outages {
        disk,
        losses: 0,
        records_lost: 0,
        records_retained: 0,
        unflushed_result: unflushed,
        topics_result: topics,
    });
    let (rounds, records) = if scenario.is_long() { (20, 2_000) } else { (10, 300) };
    let load = Load {
        name: "flushed",
        outages: rounds,
        records_between_outages: records,
        records_per_second: 4000,
    };
    let script = scenario.context.root_dir.join(POWER_OFF_SCRIPT);
    let mut random = scenario.random(1);
    let mut writer = BackgroundWriter::start(scenario, &broker, background)?;
    let acked = load.run(scenario.context, &mut broker, |broker, round| {
        std::thread::sleep(Duration::from_millis(random(1_200)));
        // Imitate the kernel's writeback by syncing some of the unflushed partitions. Older writes
        // go first, so the topic id is synced along with the data.
        for partition in (0..PARTITIONS).filter(|_| random(3) > 0) {
            write_back(&broker.data_dir().join(format!("plain-{partition}")))?;
        }
        std::thread::sleep(Duration::from_millis(random(100)));
        outages.lose_power(broker, &script, &mut writer, MOUNT_OPTIONS[(round + 1) % 2])?;
        outages.check_recovery(scenario, broker, background)?;
        writer = BackgroundWriter::start(scenario, broker, background)?;
        Ok(())
    });
    writer.stop();
    // The broker must exit before its disk is unmounted.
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
        // Freeze first: an fsync interrupted by ext4's shutdown can report success for data that
        // never reaches the disk.
        broker.freeze()?;
        self.disk.lose_power(script)?;
        broker.stop(StopSignal::Kill)?;
        writer.stop();
        self.disk.unmount()?;
        self.disk.mount(mount)?;
        self.losses += 1;
        broker.start_again().map_err(|reason| format!("after power loss {}: {reason}", self.losses))
    }

    fn check_recovery(
        &mut self,
        scenario: &FaultScenario,
        broker: &Broker,
        background: &Mutex<BackgroundWrites>,
    ) -> Result<(), String> {
        let mut client = Client::open(scenario.context, &broker.bootstrap())?;
        let mut background = background.lock().map_err(|_| "the writer panicked")?;
        let missing = ledger::find_missing_topics(&mut client, &background.topics)?;
        if !missing.is_empty() && self.topics_result.is_ok() {
            self.topics_result = Err(format!("after power loss {}: {missing:?}", self.losses));
        }
        for partition in 0..PARTITIONS {
            let topic_partition = TopicPartition::new("plain", partition);
            let before = background.unflushed.acked_count();
            let result =
                ledger::read_partition(&mut client, &topic_partition).and_then(|contents| {
                    if contents.error_code != 0 {
                        return Err(format!(
                            "{topic_partition} returned error {}",
                            contents.error_code
                        ));
                    }
                    background.unflushed.check(&topic_partition, &contents, false)?;
                    background.unflushed.truncate_to(&topic_partition, &contents);
                    self.records_retained += contents.values.len();
                    Ok(())
                });
            self.records_lost += before - background.unflushed.acked_count();
            if let (Err(reason), Ok(())) = (result, &self.unflushed_result) {
                self.unflushed_result = Err(format!("after power loss {}: {reason}", self.losses));
            }
        }
        Ok(())
    }
}

/// A thread that produces to the unflushed topic and creates topics until the broker goes down.
struct BackgroundWriter {
    stop_requested: Arc<AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl BackgroundWriter {
    fn start(
        scenario: &FaultScenario,
        broker: &Broker,
        background: &Arc<Mutex<BackgroundWrites>>,
    ) -> Result<BackgroundWriter, String> {
        let stop_requested = Arc::new(AtomicBool::new(false));
        let mut client = Client::open(scenario.context, &broker.bootstrap())?;
        let stop_flag = stop_requested.clone();
        let background = background.clone();
        let thread = std::thread::spawn(move || {
            let mut round = 0;
            while !stop_flag.load(Ordering::Relaxed) {
                let Ok(mut background) = background.lock() else { return };
                if background.write_next(&mut client, round).is_err() {
                    return;
                }
                round += 1;
            }
        });
        Ok(BackgroundWriter { stop_requested, thread: Some(thread) })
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
    fn write_next(&mut self, client: &mut Client, round: usize) -> Result<(), String> {
        self.unflushed.produce(client, "plain", round as i32 % PARTITIONS, 5, 300)?;
        if round.is_multiple_of(40) {
            self.topics_requested += 1;
            let name = format!("topic-{}", self.topics_requested);
            if ledger::create_topic(client, &name, 1, &[])? == 0 {
                self.topics.push(name);
            }
        }
        std::thread::sleep(Duration::from_millis(2));
        Ok(())
    }
}
