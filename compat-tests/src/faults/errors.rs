//! Disks that fail: single system calls of a running broker come back with EIO (strace injects it). What is
//! hit goes offline, or the process ends when it cannot do without; never an ok, never a second try, always a
//! line; and after a restart all that was acknowledged is there.

use super::wire::{self, KAFKA_STORAGE_ERROR, Ledger};
use super::{ActivityCounts, FaultScenario, report_activity};
use crate::broker::{Broker, BrokerKind};
use crate::restart::state::Client;
use crate::verdict::TestResult;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(20);
const TOPIC: &str = "eio";

/// What fails, where, and what the broker says of it.
struct IoErrorCase {
    name: &'static str,
    /// System calls.
    syscalls: &'static str,
    /// Below the data directory.
    file: &'static str,
    /// `flush.messages` of the topic.
    flush_messages: &'static str,
    operation: Operation,
    log_message: &'static str,
}

/// What is done while it fails.
#[derive(Clone, Copy)]
enum Operation {
    Produce,
    /// Enough for several segments; nobody waits for the disk.
    ProduceSegments,
    Fetch,
    CreateTopics,
}

const SEGMENT_FILE: &str = "eio-0/00000000000000000000.log";
const QUORUM_LOG_FILE: &str = "__ottla_metadata/quorum.log";
const NEVER_FLUSH: &str = "9223372036854775807";
const DIR_OFFLINE_MESSAGE: &str = "log directory offline";
const QUORUM_FAILED_MESSAGE: &str = "metadata quorum failed";

#[rustfmt::skip] // columns
const CASES: [IoErrorCase; 7] = [
    IoErrorCase { name: "EIO of an append", syscalls: "pwritev,pwrite64", file: SEGMENT_FILE, flush_messages: NEVER_FLUSH, operation: Operation::Produce, log_message: DIR_OFFLINE_MESSAGE },
    IoErrorCase { name: "EIO of a flushed append", syscalls: "pwritev,pwrite64", file: SEGMENT_FILE, flush_messages: "1", operation: Operation::Produce, log_message: DIR_OFFLINE_MESSAGE },
    IoErrorCase { name: "a failed fsync before an acknowledgement", syscalls: "fdatasync,fsync", file: SEGMENT_FILE, flush_messages: "1", operation: Operation::Produce, log_message: DIR_OFFLINE_MESSAGE },
    IoErrorCase { name: "a failed fsync in the background", syscalls: "fdatasync,fsync", file: SEGMENT_FILE, flush_messages: NEVER_FLUSH, operation: Operation::ProduceSegments, log_message: DIR_OFFLINE_MESSAGE },
    IoErrorCase { name: "EIO of a read", syscalls: "pread64,preadv,sendfile", file: SEGMENT_FILE, flush_messages: NEVER_FLUSH, operation: Operation::Fetch, log_message: DIR_OFFLINE_MESSAGE },
    IoErrorCase { name: "EIO of a metadata write", syscalls: "pwritev,pwrite64", file: QUORUM_LOG_FILE, flush_messages: NEVER_FLUSH, operation: Operation::CreateTopics, log_message: QUORUM_FAILED_MESSAGE },
    IoErrorCase { name: "a failed fsync of metadata", syscalls: "fdatasync,fsync", file: QUORUM_LOG_FILE, flush_messages: NEVER_FLUSH, operation: Operation::CreateTopics, log_message: QUORUM_FAILED_MESSAGE },
];
const ONE_OF_TWO_TEST: &str = "EIO in one of two directories";

pub fn names() -> impl Iterator<Item = &'static str> {
    CASES.iter().map(|case| case.name).chain([ONE_OF_TWO_TEST])
}

pub fn run(scene: &FaultScenario) -> Vec<TestResult> {
    let mut tests: Vec<TestResult> = CASES
        .iter()
        .map(|case| report_activity(case.name, fail_only_directory(scene, case)))
        .collect();
    tests.push(report_activity(ONE_OF_TWO_TEST, fail_one_of_two_directories(scene)));
    tests
}

/// The only directory, or that of the metadata, fails: the process ends, and says why.
fn fail_only_directory(
    scene: &FaultScenario,
    case: &IoErrorCase,
) -> Result<ActivityCounts, String> {
    let name = format!("faults-{}", case.name.replace(' ', "-"));
    let mut broker =
        Broker::start(BrokerKind::Ottla, scene.context, &name, &scene.suite_dir.settings()?)?;
    let mut client = wire::open(scene.context, &broker.bootstrap())?;
    let configs = [("flush.messages", case.flush_messages), ("segment.bytes", "1048576")];
    wire::ensure_topic(&mut client, TOPIC, 1, &configs)?;
    let mut account = Ledger::default();
    // Few enough to be read and not sent from the file.
    for _ in 0..10 {
        expect_code(account.produce(&mut client, (TOPIC, 0), 5, 200)?, 0)?;
    }
    let injection =
        EioInjection::start(&broker, case.syscalls, &broker.data_dir().join(case.file))?;
    let mut topics = Vec::new();
    run_operation(scene, case, &mut client, &mut account, &mut topics)?;
    let code = broker.wait_for_exit(TIMEOUT)?;
    let injected = injection.count()?;
    if code == "0" {
        return Err("the process ended as if all were well".into());
    }
    if !broker.log().contains(case.log_message) || !broker.log().contains("Input/output error") {
        return Err(format!("the log does not say `{}` and why", case.log_message));
    }
    broker.start_again()?;
    let mut client = wire::open(scene.context, &broker.bootstrap())?;
    let place = (TOPIC.to_string(), 0);
    let found = wire::read_partition(&mut client, &place, true)?;
    expect_code(found.error_code, 0)?;
    account.check(&place, &found, true)?;
    let missing = wire::find_missing_topics(&mut client, &topics)?;
    if !missing.is_empty() {
        return Err(format!("acknowledged topics are lost: {missing:?}"));
    }
    expect_code(account.produce(&mut client, (TOPIC, 0), 5, 200)?, 0)?;
    Ok(vec![("faults injected", injected), ("records acknowledged", account.acked_count())])
}

/// # Errors
/// An ok for what cannot have happened.
fn run_operation(
    scene: &FaultScenario,
    case: &IoErrorCase,
    client: &mut Client,
    account: &mut Ledger,
    topics: &mut Vec<String>,
) -> Result<(), String> {
    match case.operation {
        Operation::Produce => match account.produce(client, (TOPIC, 0), 5, 200) {
            Ok(KAFKA_STORAGE_ERROR) | Err(_) => Ok(()),
            Ok(code) => Err(format!("the append is answered with {code}")),
        },
        Operation::ProduceSegments => {
            for _ in 0..2_000 {
                match account.produce(client, (TOPIC, 0), 10, 400) {
                    Ok(0) => {}
                    Ok(KAFKA_STORAGE_ERROR) | Err(_) => return Ok(()),
                    Ok(code) => return Err(format!("an append is answered with {code}")),
                }
            }
            Err("nothing was flushed".into())
        }
        Operation::Fetch => match wire::read_partition(client, &(TOPIC.to_string(), 0), true) {
            Ok(found) if found.error_code == 0 => Err("the read is answered".into()),
            Ok(_) | Err(_) => Ok(()),
        },
        Operation::CreateTopics => {
            for number in 0..3 {
                let name = format!("created-{number}-{}", scene.seed);
                match wire::create_topic(client, &name, 1, &[]) {
                    Ok(0) => topics.push(name),
                    Ok(_) | Err(_) => return Ok(()),
                }
            }
            Err(format!("all of {topics:?} are acknowledged"))
        }
    }
}

fn expect_code(code: i64, wanted: i64) -> Result<(), String> {
    if code == wanted { Ok(()) } else { Err(format!("{code} is answered, not {wanted}")) }
}

/// One of two directories fails: its partitions are refused, the others served, until a restart.
fn fail_one_of_two_directories(scene: &FaultScenario) -> Result<ActivityCounts, String> {
    let room = scene.context.scratch_dir("faults-two-ottla")?;
    let dirs = ["a", "b"].map(|name| room.join(name));
    let mut settings = scene.suite_dir.settings()?;
    let list = dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(",");
    settings.properties.insert("log.dirs".into(), list);
    let metadata = room.join("metadata").display().to_string();
    settings.properties.insert("metadata.log.dir".into(), metadata);
    let mut broker = Broker::start(BrokerKind::Ottla, scene.context, "faults-two", &settings)?;
    let mut client = wire::open(scene.context, &broker.bootstrap())?;
    let topics: Vec<String> = (0..4).map(|number| format!("{TOPIC}{number}")).collect();
    let mut account = Ledger::default();
    for topic in &topics {
        wire::ensure_topic(&mut client, topic, 1, &[("flush.messages", "1")])?;
        expect_code(account.produce(&mut client, (topic, 0), 5, 200)?, 0)?;
    }
    let is_in_a = |topic: &&String| dirs[0].join(format!("{topic}-0")).exists();
    let hit = topics.iter().find(is_in_a).ok_or("no partition is in a")?;
    let file = dirs[0].join(format!("{hit}-0/00000000000000000000.log"));
    let injection = EioInjection::start(&broker, "fdatasync,fsync", &file)?;
    match account.produce(&mut client, (hit, 0), 5, 200) {
        Ok(KAFKA_STORAGE_ERROR) => {}
        other => return Err(format!("the append in the failing directory: {other:?}")),
    }
    let (mut served, mut refused) = (0, 1);
    for topic in &topics {
        let wanted = if is_in_a(&topic) { KAFKA_STORAGE_ERROR } else { 0 };
        expect_code(account.produce(&mut client, (topic, 0), 5, 200)?, wanted)?;
        if wanted == 0 { served += 1 } else { refused += 1 }
    }
    if !broker.is_running() || !broker.log().contains(DIR_OFFLINE_MESSAGE) {
        return Err(format!(
            "running: {}, and it has to say `{DIR_OFFLINE_MESSAGE}`",
            broker.is_running()
        ));
    }
    let injected = injection.count()?;
    drop(injection);
    broker.restart(crate::broker::StopSignal::Kill)?;
    let mut client = wire::open(scene.context, &broker.bootstrap())?;
    for place in account.partitions() {
        let found = wire::read_partition(&mut client, &place, true)?;
        account.check(&place, &found, true)?;
        expect_code(account.produce(&mut client, (&place.0, 0), 5, 200)?, 0)?;
    }
    Ok(vec![
        ("faults injected", injected),
        ("appends served", served),
        ("appends refused", refused),
    ])
}

/// strace, which gives EIO to some calls on one file.
struct EioInjection {
    strace: Child,
    trace: PathBuf,
}

impl EioInjection {
    fn start(broker: &Broker, calls: &str, file: &Path) -> Result<EioInjection, String> {
        let trace = broker.work_dir.join("injected");
        let (pid, path) = (broker.pid().to_string(), file.display().to_string());
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-p", &pid, "-P", &path, "-o"]).arg(&trace);
        strace.args(["-e", &format!("trace={calls}"), "-e", &format!("inject={calls}:error=EIO")]);
        strace.stdin(Stdio::null()).stderr(Stdio::null());
        let strace = strace.spawn().map_err(|e| format!("strace: {e}"))?;
        let injection = EioInjection { strace, trace };
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            if is_traced(&pid) {
                return Ok(injection);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Err("strace did not attach".into())
    }

    /// Calls that came back with the error.
    fn count(&self) -> Result<usize, String> {
        let text = std::fs::read_to_string(&self.trace).map_err(|e| format!("{e}"))?;
        Ok(text.lines().filter(|line| line.contains("INJECTED")).count())
    }
}

impl Drop for EioInjection {
    fn drop(&mut self) {
        let _ = Command::new("kill").arg(self.strace.id().to_string()).status();
        let _ = self.strace.wait();
    }
}

/// Whether every thread of the process is traced.
fn is_traced(pid: &str) -> bool {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task"));
    let threads: Vec<PathBuf> = tasks.into_iter().flatten().flatten().map(|e| e.path()).collect();
    let traced = |thread: &PathBuf| {
        let status = std::fs::read_to_string(thread.join("status")).unwrap_or_default();
        !status.contains("TracerPid:\t0\n")
    };
    !threads.is_empty() && threads.iter().all(traced)
}
