//! I/O errors: strace makes selected system calls of a running broker fail with EIO. The affected
//! directory must go offline, or the process must exit if it depends on that directory. The broker
//! must log the error and neither acknowledge nor retry the operation. All acknowledged data must
//! be present after a restart.

use super::{ActivityCounts, FaultScenario, report_activity};
use crate::broker::{Broker, BrokerKind};
use crate::support::client::Client;
use crate::support::ledger::{self, KAFKA_STORAGE_ERROR, Ledger, TopicPartition};
use crate::verdict::TestResult;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(20);
const TOPIC: &str = "eio";

/// The system calls that fail, the files they fail on, and the expected log message.
struct IoErrorCase {
    name: &'static str,
    /// A comma-separated list, as strace takes it.
    syscalls: &'static str,
    /// The paths within the data directory.
    files: &'static [&'static str],
    /// The topic's `flush.messages`.
    flush_messages: &'static str,
    operation: Operation,
    log_message: &'static str,
}

/// The client operation that runs into the fault.
#[derive(Clone, Copy)]
enum Operation {
    Produce,
    /// Produces several segments, so that a background flush hits the fault.
    ProduceSegments,
    Fetch,
    CreateTopics,
}

const SEGMENT_FILE: &str = "eio-0/00000000000000000000.log";
const QUORUM_LOG_FILE: &str = "__ottla_metadata/quorum.log";
const NEVER_FLUSH: &str = "9223372036854775807";
const DIR_OFFLINE_MESSAGE: &str = "log directory offline";
const QUORUM_FAILED_MESSAGE: &str = "metadata quorum failed";

const CASES: [IoErrorCase; 7] = [
    IoErrorCase {
        name: "EIO of an append",
        syscalls: "pwritev,pwrite64",
        files: &[SEGMENT_FILE],
        flush_messages: NEVER_FLUSH,
        operation: Operation::Produce,
        log_message: DIR_OFFLINE_MESSAGE,
    },
    IoErrorCase {
        name: "EIO of a flushed append",
        syscalls: "pwritev,pwrite64",
        files: &[SEGMENT_FILE],
        flush_messages: "1",
        operation: Operation::Produce,
        log_message: DIR_OFFLINE_MESSAGE,
    },
    IoErrorCase {
        name: "a failed fsync before an acknowledgement",
        syscalls: "fdatasync,fsync",
        files: &[SEGMENT_FILE],
        flush_messages: "1",
        operation: Operation::Produce,
        log_message: DIR_OFFLINE_MESSAGE,
    },
    IoErrorCase {
        name: "a failed fsync in the background",
        syscalls: "fdatasync,fsync",
        files: &[SEGMENT_FILE],
        flush_messages: NEVER_FLUSH,
        operation: Operation::ProduceSegments,
        log_message: DIR_OFFLINE_MESSAGE,
    },
    IoErrorCase {
        name: "EIO of a read",
        syscalls: "pread64,preadv,sendfile",
        // While its neighbour can be read, a segment counts as damaged and the disk as sound.
        files: &[SEGMENT_FILE, "eio-0/partition.metadata"],
        flush_messages: NEVER_FLUSH,
        operation: Operation::Fetch,
        log_message: DIR_OFFLINE_MESSAGE,
    },
    IoErrorCase {
        name: "EIO of a metadata write",
        syscalls: "pwritev,pwrite64",
        files: &[QUORUM_LOG_FILE],
        flush_messages: NEVER_FLUSH,
        operation: Operation::CreateTopics,
        log_message: QUORUM_FAILED_MESSAGE,
    },
    IoErrorCase {
        name: "a failed fsync of metadata",
        syscalls: "fdatasync,fsync",
        files: &[QUORUM_LOG_FILE],
        flush_messages: NEVER_FLUSH,
        operation: Operation::CreateTopics,
        log_message: QUORUM_FAILED_MESSAGE,
    },
];
const ONE_OF_TWO_TEST: &str = "EIO in one of two directories";

pub fn run(scenario: &FaultScenario) -> Vec<TestResult> {
    let mut tests = run_cases(scenario, |_| true);
    tests.push(report_activity(ONE_OF_TWO_TEST, fail_one_of_two_directories(scenario)));
    tests
}

pub fn run_cases(scenario: &FaultScenario, is_wanted: impl Fn(&str) -> bool) -> Vec<TestResult> {
    let cases = CASES.iter().filter(|case| is_wanted(case.name));
    cases.map(|case| report_activity(case.name, fail_only_directory(scenario, case))).collect()
}

/// When the only log directory or the metadata directory fails, the process must exit and log why.
fn fail_only_directory(
    scenario: &FaultScenario,
    case: &IoErrorCase,
) -> Result<ActivityCounts, String> {
    let name = format!("faults-{}", case.name.replace(' ', "-"));
    let mut broker =
        Broker::start(BrokerKind::Ottla, scenario.context, &name, &scenario.suite_dir.settings()?)?;
    let mut client = Client::open(scenario.context, &broker.bootstrap())?;
    let configs = [("flush.messages", case.flush_messages), ("segment.bytes", "1048576")];
    ledger::ensure_topic(&mut client, TOPIC, 1, &configs)?;
    let mut ledger = Ledger::default();
    // Write little enough that Fetch copies the records instead of using `sendfile`.
    for _ in 0..10 {
        expect_code(ledger.produce(&mut client, TOPIC, 0, 5, 200)?, 0)?;
    }
    let files = Vec::from_iter(case.files.iter().map(|file| broker.data_dir().join(file)));
    let injection = EioInjection::start(&broker, case.syscalls, &files)?;
    run_operation(case, &mut client, &mut ledger)?;
    let code = broker.wait_for_exit(TIMEOUT)?;
    let injected = injection.count()?;
    if code == "0" {
        return Err("the broker exited with code 0 after an I/O error".into());
    }
    if !broker.log().contains(case.log_message) || !broker.log().contains("Input/output error") {
        return Err(format!("the log lacks `{}` or the I/O error", case.log_message));
    }
    broker.start_again()?;
    let mut client = Client::open(scenario.context, &broker.bootstrap())?;
    let topic_partition = TopicPartition::new(TOPIC, 0);
    let contents = ledger::read_partition(&mut client, &topic_partition)?;
    expect_code(contents.error_code, 0)?;
    ledger.check(&topic_partition, &contents, true)?;
    expect_code(ledger.produce(&mut client, TOPIC, 0, 5, 200)?, 0)?;
    Ok(vec![("faults injected", injected), ("records acknowledged", ledger.acked_count())])
}

/// # Errors
/// The broker reported success for an operation that must have failed.
fn run_operation(
    case: &IoErrorCase,
    client: &mut Client,
    ledger: &mut Ledger,
) -> Result<(), String> {
    match case.operation {
        Operation::Produce => match ledger.produce(client, TOPIC, 0, 5, 200) {
            Ok(KAFKA_STORAGE_ERROR) | Err(_) => Ok(()),
            Ok(code) => Err(format!("Produce returned error code {code}")),
        },
        Operation::ProduceSegments => {
            for _ in 0..2_000 {
                match ledger.produce(client, TOPIC, 0, 10, 400) {
                    Ok(0) => {}
                    Ok(KAFKA_STORAGE_ERROR) | Err(_) => return Ok(()),
                    Ok(code) => return Err(format!("Produce returned error code {code}")),
                }
            }
            Err("nothing was flushed".into())
        }
        Operation::Fetch => match ledger::read_partition(client, &TopicPartition::new(TOPIC, 0)) {
            Ok(contents) if contents.error_code == 0 => {
                Err("Fetch succeeded despite the fault".into())
            }
            Ok(_) | Err(_) => Ok(()),
        },
        Operation::CreateTopics => match ledger::create_topic(client, "created", 1, &[]) {
            Ok(0) => Err("a topic was acknowledged despite the fault".into()),
            Ok(_) | Err(_) => Ok(()),
        },
    }
}

fn expect_code(code: i64, expected: i64) -> Result<(), String> {
    if code == expected { Ok(()) } else { Err(format!("got error {code}, expected {expected}")) }
}

/// When one of two directories fails, only its partitions are rejected, and only until a restart.
fn fail_one_of_two_directories(scenario: &FaultScenario) -> Result<ActivityCounts, String> {
    let work_dir = scenario.context.scratch_dir("faults-two-ottla")?;
    let dirs = ["a", "b"].map(|name| work_dir.join(name));
    let mut settings = scenario.suite_dir.settings()?;
    let list = dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(",");
    settings.properties.insert("log.dirs".into(), list);
    let metadata = work_dir.join("metadata").display().to_string();
    settings.properties.insert("metadata.log.dir".into(), metadata);
    let mut broker = Broker::start(BrokerKind::Ottla, scenario.context, "faults-two", &settings)?;
    let mut client = Client::open(scenario.context, &broker.bootstrap())?;
    let topics: Vec<String> = (0..4).map(|number| format!("{TOPIC}{number}")).collect();
    let mut ledger = Ledger::default();
    for topic in &topics {
        ledger::ensure_topic(&mut client, topic, 1, &[("flush.messages", "1")])?;
        expect_code(ledger.produce(&mut client, topic, 0, 5, 200)?, 0)?;
    }
    let is_in_a = |topic: &&String| dirs[0].join(format!("{topic}-0")).exists();
    let affected_topic = topics.iter().find(is_in_a).ok_or("directory `a` has no partition")?;
    let file = dirs[0].join(format!("{affected_topic}-0/00000000000000000000.log"));
    let injection = EioInjection::start(&broker, "fdatasync,fsync", &[file])?;
    match ledger.produce(&mut client, affected_topic, 0, 5, 200) {
        Ok(KAFKA_STORAGE_ERROR) => {}
        other => return Err(format!("the append in the failing directory: {other:?}")),
    }
    let mut accepted = 0;
    let mut rejected = 1;
    for topic in &topics {
        let expected = if is_in_a(&topic) { KAFKA_STORAGE_ERROR } else { 0 };
        expect_code(ledger.produce(&mut client, topic, 0, 5, 200)?, expected)?;
        if expected == 0 { accepted += 1 } else { rejected += 1 }
    }
    if !broker.is_running() || !broker.log().contains(DIR_OFFLINE_MESSAGE) {
        return Err(format!(
            "the broker must stay up (running: {}) and log `{DIR_OFFLINE_MESSAGE}`",
            broker.is_running()
        ));
    }
    let injected = injection.count()?;
    drop(injection);
    broker.restart(crate::broker::StopSignal::Kill)?;
    let mut client = Client::open(scenario.context, &broker.bootstrap())?;
    for topic_partition in ledger.partitions() {
        let contents = ledger::read_partition(&mut client, &topic_partition)?;
        ledger.check(&topic_partition, &contents, true)?;
        expect_code(ledger.produce(&mut client, &topic_partition.topic, 0, 5, 200)?, 0)?;
    }
    Ok(vec![
        ("faults injected", injected),
        ("appends served", accepted),
        ("appends rejected", rejected),
    ])
}

/// An attached strace that fails selected system calls on some files with EIO.
struct EioInjection {
    strace: Child,
    trace: PathBuf,
}

impl EioInjection {
    fn start(broker: &Broker, syscalls: &str, files: &[PathBuf]) -> Result<EioInjection, String> {
        let trace = broker.work_dir.join("injected");
        let pid = broker.pid().to_string();
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-p", &pid, "-o"]).arg(&trace);
        for file in files {
            strace.arg("-P").arg(file);
        }
        strace.args([
            "-e",
            &format!("trace={syscalls}"),
            "-e",
            &format!("inject={syscalls}:error=EIO"),
        ]);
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

    /// The number of calls that have been failed so far.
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
