//! The `hostile` suite: sends invalid and abusive input to a real broker process. The broker must
//! stay up, keep its peak memory near idle, and serve a bystander client during each attack.
//!
//! `attacks` and `batches` build the input. `members` and `consumers` misbehave in groups, using
//! the client in `member`. `ceiling` tests the memory ceiling. Comparing the responses to malformed
//! requests belongs in the `differential` suite.

mod attacks;
mod batches;
mod ceiling;
mod consumers;
mod member;
mod members;

use crate::broker::{Broker, BrokerKind};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::suites::differential;
use crate::verdict::TestResult;
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::Schemas;
use attacks::Attack;
use serde_json::json;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

/// The allowed growth of resident memory.
const PEAK_ABOVE_IDLE_KIB: u64 = 32 * 1024;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
const CEILING_TEST: &str = "the memory ceiling is kept";

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let schemas = Schemas::load(&context.schemas_dir())?;
    let settings = suite_dir.settings()?;
    let mut tests = Vec::new();
    let broker = Broker::start(kind, context, "hostile", &settings)?;
    let mut fixture = HostileFixture::new(&schemas, broker)?;
    let api_versions =
        differential::fetch_tested_versions(context, &schemas, &fixture.broker.bootstrap())?;
    for (name, attacks) in attacks::all(&schemas, &api_versions)? {
        let result = attacks.iter().try_for_each(|attack| fixture.send_attack(attack));
        tests.push(TestResult::new(name, result));
        fixture.replace_dead_broker(context, suite_dir)?;
    }
    tests.push(TestResult::new("record batches", batches::check_malformed_batches(&mut fixture)));
    for codec in ["gzip", "snappy", "xerial", "lz4", "zstd"] {
        tests.push(TestResult::new(
            format!("compression bomb {codec}"),
            batches::check_compression_bomb(&mut fixture, codec),
        ));
        fixture.replace_dead_broker(context, suite_dir)?;
    }
    // Kafka would respond with gigabytes.
    tests.push(run_on_ottla_only(kind, "one thing described 20 000 times", || {
        fixture.send_attack(&attacks::repeated_describe_configs(&schemas)?)
    }));
    tests.push(run_on_ottla_only(kind, "half frames that never end", || {
        fixture.send_partial_frames()
    }));
    tests.push(run_on_ottla_only(kind, "resident peak", || {
        fixture.check_peak_memory(PEAK_ABOVE_IDLE_KIB)
    }));
    drop(fixture);
    tests.extend(members::run(context, suite_dir, kind, &schemas)?);
    tests.push(run_on_ottla_only(kind, "one warning line says why", || {
        check_single_warning(context, suite_dir, &schemas)
    }));
    tests.push(run_on_ottla_only(
        kind,
        "what clients held goes back to the system when they have gone",
        || check_memory_is_released(context, suite_dir),
    ));
    tests.push(run_on_ottla_only(kind, CEILING_TEST, || {
        ceiling::check_memory_ceiling(context, suite_dir, &schemas)
    }));
    Ok(tests)
}

/// Runs only the test of `ceiling`.
pub fn run_ceiling(context: &RunContext, suite_dir: &SuiteDir) -> Result<Vec<TestResult>, String> {
    let schemas = Schemas::load(&context.schemas_dir())?;
    let result = ceiling::check_memory_ceiling(context, suite_dir, &schemas);
    Ok(vec![TestResult::new(CEILING_TEST, result)])
}

/// Runs a test of a guarantee that only Ottla gives, and skips it on Kafka.
fn run_on_ottla_only(
    kind: BrokerKind,
    name: &str,
    test: impl FnOnce() -> Result<(), String>,
) -> TestResult {
    match kind {
        BrokerKind::Ottla => TestResult::new(name, test()),
        BrokerKind::Kafka => TestResult::skipped_on_kafka(name),
    }
}

/// A broker under attack, and a bystander connection that uses it normally.
pub struct HostileFixture<'a> {
    pub schemas: &'a Schemas,
    pub broker: Broker,
    bystander: Connection,
    idle_kib: u64,
    idle_code_kib: u64,
}

impl<'a> HostileFixture<'a> {
    fn new(schemas: &'a Schemas, broker: Broker) -> Result<HostileFixture<'a>, String> {
        let bystander = Connection::open(&broker.bootstrap(), RESPONSE_TIMEOUT)?;
        let mut fixture =
            HostileFixture { schemas, broker, bystander, idle_kib: 0, idle_code_kib: 0 };
        let topic =
            json!({ "topics": [{ "name": TOPIC, "numPartitions": 1, "replicationFactor": 1 }] });
        fixture.bystander.call(schemas, "CreateTopics", 5, &topic)?;
        fixture.check_bystander()?;
        fixture.idle_kib = fixture.broker.memory_kib("VmRSS")?;
        fixture.idle_code_kib = fixture.broker.memory_kib("RssFile")?;
        Ok(fixture)
    }

    /// Starts a new broker if an attack crashed this one, so that later tests stay independent.
    fn replace_dead_broker(
        &mut self,
        context: &RunContext,
        suite_dir: &SuiteDir,
    ) -> Result<(), String> {
        if self.broker.is_running() {
            return Ok(());
        }
        let name = format!("hostile-after-{}", self.broker.port);
        let broker = Broker::start(self.broker.kind, context, &name, &suite_dir.settings()?)?;
        *self = HostileFixture::new(self.schemas, broker)?;
        Ok(())
    }

    pub fn check_bystander(&mut self) -> Result<(), String> {
        let request = json!({ "topics": [{ "name": TOPIC }], "allowAutoTopicCreation": false });
        match self.bystander.call(self.schemas, "Metadata", 9, &request)? {
            Response::Body(_) => Ok(()),
            other => Err(format!("the bystander got {other:?}")),
        }
    }

    /// Sends the attack in two halves. The bystander must be served between them and afterwards.
    fn send_attack(&mut self, attack: &Attack) -> Result<(), String> {
        let with_name = |reason: String| format!("{}: {reason}", attack.name);
        let mut stream =
            TcpStream::connect(self.broker.bootstrap()).map_err(|e| with_name(e.to_string()))?;
        let result = stream.set_read_timeout(Some(RESPONSE_TIMEOUT));
        result.map_err(|e| with_name(e.to_string()))?;
        let (first, second) = attack.bytes.split_at(attack.bytes.len() / 2);
        let _ = stream.write_all(first);
        self.check_bystander().map_err(with_name)?;
        let _ = stream.write_all(second);
        let _ = stream.shutdown(Shutdown::Write);
        let mut response = Vec::new();
        // A connection reset is as acceptable as an orderly close.
        let end = stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response);
        if end.is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock) {
            return Err(with_name(format!(
                "the connection was still open after {RESPONSE_TIMEOUT:?}"
            )));
        }
        self.check_bystander().map_err(with_name)?;
        if self.broker.is_running() { Ok(()) } else { Err(with_name("the broker exited".into())) }
    }

    /// Opens many connections that announce a huge frame, send a little of it and stall.
    fn send_partial_frames(&mut self) -> Result<(), String> {
        let mut streams = Vec::new();
        for _ in 0..PARTIAL_FRAMES {
            let mut stream =
                TcpStream::connect(self.broker.bootstrap()).map_err(|e| e.to_string())?;
            let declared_size = 100_000_000i32.to_be_bytes();
            let _ = stream
                .write_all(&[&declared_size[..], &[0, 3, 0, 9, 0, 0, 0, 1], &[0; 1000]].concat());
            streams.push(stream);
        }
        for _ in 0..20 {
            self.check_bystander()?;
        }
        drop(streams);
        self.check_bystander()
    }

    fn check_peak_memory(&self, above_idle_kib: u64) -> Result<(), String> {
        // The tuned binary pages in most of its code only when the attacks reach it.
        let new_code_kib = self.broker.memory_kib("RssFile")?.saturating_sub(self.idle_code_kib);
        let peak = self.broker.memory_kib("VmHWM")? - new_code_kib;
        if peak <= self.idle_kib + above_idle_kib {
            return Ok(());
        }
        Err(format!("{} MiB at idle, {} MiB at the peak", self.idle_kib / 1024, peak / 1024))
    }
}

/// The bystander's topic, created before the first attack.
pub const TOPIC: &str = "neighbour";
const PARTIAL_FRAMES: usize = 200;
const RESPONSE_BYTES_MAX: u64 = 4 << 20;

/// Each connection sends most of a frame that is too small to count against the broker's memory
/// pools.
const STALLED_CONNECTIONS: usize = 800;
const STALLED_FRAME_BYTES: usize = 60_000;

fn check_memory_is_released(context: &RunContext, suite_dir: &SuiteDir) -> Result<(), String> {
    let broker =
        Broker::start(BrokerKind::Ottla, context, "hostile-memory", &suite_dir.settings()?)?;
    let idle_kib = broker.memory_kib("VmRSS")?;
    let wait = |label: &str, condition: &dyn Fn(u64) -> bool| {
        let deadline = Instant::now() + 3 * RESPONSE_TIMEOUT;
        loop {
            let now_kib = broker.memory_kib("VmRSS")?;
            if condition(now_kib) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("{label}: {idle_kib} KiB at idle, {now_kib} KiB now"));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    };
    let mut streams = Vec::new();
    for _ in 0..STALLED_CONNECTIONS {
        let mut stream = TcpStream::connect(broker.bootstrap()).map_err(|e| e.to_string())?;
        let frame = [&65_000_i32.to_be_bytes()[..], &[0; STALLED_FRAME_BYTES]].concat();
        stream.write_all(&frame).map_err(|e| e.to_string())?;
        streams.push(stream);
    }
    let total_kib = (STALLED_CONNECTIONS * STALLED_FRAME_BYTES / 1024) as u64;
    wait("memory did not grow", &|now_kib| now_kib > idle_kib + total_kib / 2)?;
    drop(streams);
    wait("memory was not released", &|now_kib| now_kib < idle_kib + total_kib / 2)
}

/// One malformed request to a fresh broker must log exactly one warning, naming the peer, the API
/// and the reason.
fn check_single_warning(
    context: &RunContext,
    suite_dir: &SuiteDir,
    schemas: &Schemas,
) -> Result<(), String> {
    let broker =
        Broker::start(BrokerKind::Ottla, context, "hostile-warning", &suite_dir.settings()?)?;
    let before = broker.log().len();
    let mut connection = Connection::open(&broker.bootstrap(), RESPONSE_TIMEOUT)?;
    let address = connection.stream().local_addr().map_err(|e| e.to_string())?;
    connection.send_body(schemas, "Metadata", 1, &i32::MAX.to_be_bytes())?;
    if connection.receive(schemas)? != Response::Closed {
        return Err("the 4-byte Metadata body did not close the connection".into());
    }
    std::thread::sleep(Duration::from_millis(200));
    let log = broker.log();
    let warnings: Vec<&str> = log[before..].lines().filter(|l| l.contains("WARN")).collect();
    // The API may appear by key or by name. The reason must name the field.
    let is_informative = |line: &str| {
        let api = line.contains("api_key=3 ") || line.contains("Metadata");
        api && line.contains(&address.to_string()) && line.contains("topics")
    };
    match warnings.as_slice() {
        [line] if is_informative(line) => Ok(()),
        lines => Err(format!(
            "expected one warning naming {address}, Metadata and topics, got {lines:?}"
        )),
    }
}
