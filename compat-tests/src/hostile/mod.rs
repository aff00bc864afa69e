//! The hostile suite: what no client sends, to the real process. After each attack the broker is up, its
//! resident peak stays near idle, and a neighbour that asks during the attack is answered before the
//! attack is over. May not live here: which code an attack gets (the differential suite compares that).

mod attacks;
mod batches;
mod ceiling;
mod consumers;
mod member;
mod members;

use crate::broker::{Broker, BrokerKind};
use crate::differential;
use crate::folder::SuiteDir;
use crate::places::RunContext;
use crate::verdict::{TestResult, Verdict};
use crate::wire::connection::{Connection, Response};
use crate::wire::schema::Schemas;
use attacks::Attack;
use serde_json::json;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

/// How far the resident peak may rise above idle.
const PEAK_ABOVE_IDLE_KIB: u64 = 32 * 1024;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

pub fn run(
    places: &RunContext,
    folder: &SuiteDir,
    kind: BrokerKind,
) -> Result<Vec<TestResult>, String> {
    let schemas = Schemas::load(&places.schemas_dir())?;
    let settings = folder.settings()?;
    let mut tests = Vec::new();
    let broker = Broker::start(kind, places, "hostile", &settings)?;
    let mut siege = HostileFixture::new(&schemas, broker)?;
    let served = differential::fetch_tested_versions(places, &schemas, &siege.broker.bootstrap())?;
    for (name, attacks) in attacks::all(&schemas, &served)? {
        let outcome = attacks.iter().try_for_each(|attack| siege.send_attack(attack));
        tests.push(TestResult::from_result(name, outcome));
        siege.replace_dead_broker(places, folder)?;
    }
    tests.push(TestResult::from_result(
        "record batches",
        batches::check_malformed_batches(&mut siege),
    ));
    for codec in ["gzip", "snappy", "xerial", "lz4", "zstd"] {
        tests.push(TestResult::from_result(
            format!("compression bomb {codec}"),
            batches::check_compression_bomb(&mut siege, codec),
        ));
        siege.replace_dead_broker(places, folder)?;
    }
    // Kafka answers with gigabytes.
    tests.push(run_on_ottla_only(kind, "one thing described 20 000 times", || {
        siege.send_attack(&attacks::repeated_describe_configs(&schemas)?)
    }));
    tests.push(run_on_ottla_only(kind, "half frames that never end", || {
        siege.send_partial_frames()
    }));
    tests.push(run_on_ottla_only(kind, "resident peak", || {
        siege.check_peak_memory(PEAK_ABOVE_IDLE_KIB)
    }));
    drop(siege);
    tests.extend(members::run(places, folder, kind, &schemas)?);
    tests.push(run_on_ottla_only(kind, "one warning line says why", || {
        check_single_warning(places, folder, &schemas)
    }));
    tests.push(run_on_ottla_only(
        kind,
        "what clients held goes back to the system when they have gone",
        || check_memory_is_released(places, folder),
    ));
    tests.push(run_on_ottla_only(kind, "the memory ceiling is kept", || {
        ceiling::check_memory_ceiling(places, folder, &schemas)
    }));
    Ok(tests)
}

/// A test of what is promised of Ottla alone.
fn run_on_ottla_only(
    kind: BrokerKind,
    name: &str,
    test: impl FnOnce() -> Result<(), String>,
) -> TestResult {
    match kind {
        BrokerKind::Ottla => TestResult::from_result(name, test()),
        BrokerKind::Kafka => {
            let detail = "not asked of Kafka".into();
            TestResult { name: name.into(), verdict: Verdict::Skip, detail }
        }
    }
}

/// A broker under attack, with a neighbour that uses it properly.
pub struct HostileFixture<'a> {
    pub schemas: &'a Schemas,
    pub broker: Broker,
    bystander: Connection,
    idle_kib: u64,
    /// The highest peak of brokers that were replaced.
    worst_kib: u64,
}

impl<'a> HostileFixture<'a> {
    fn new(schemas: &'a Schemas, broker: Broker) -> Result<HostileFixture<'a>, String> {
        let neighbour = Connection::open(&broker.bootstrap(), RESPONSE_TIMEOUT)?;
        let mut siege =
            HostileFixture { schemas, broker, bystander: neighbour, idle_kib: 0, worst_kib: 0 };
        let topic =
            json!({ "topics": [{ "name": TOPIC, "numPartitions": 1, "replicationFactor": 1 }] });
        siege.bystander.call(schemas, "CreateTopics", 5, &topic)?;
        siege.check_bystander()?;
        siege.idle_kib = siege.broker.memory_kib("VmRSS")?;
        Ok(siege)
    }

    /// Starts another broker if an attack has ended this one, so that later tests speak for themselves.
    fn replace_dead_broker(
        &mut self,
        places: &RunContext,
        folder: &SuiteDir,
    ) -> Result<(), String> {
        if self.broker.is_running() {
            return Ok(());
        }
        let name = format!("hostile-after-{}", self.broker.port);
        let broker = Broker::start(self.broker.kind, places, &name, &folder.settings()?)?;
        *self = HostileFixture {
            worst_kib: self.worst_kib,
            ..HostileFixture::new(self.schemas, broker)?
        };
        Ok(())
    }

    pub fn check_bystander(&mut self) -> Result<(), String> {
        let asked = json!({ "topics": [{ "name": TOPIC }], "allowAutoTopicCreation": false });
        match self.bystander.call(self.schemas, "Metadata", 9, &asked)? {
            Response::Body(_) => Ok(()),
            other => Err(format!("a neighbour got {other:?}")),
        }
    }

    /// Sends the attack in two parts; between them the neighbour must be answered.
    fn send_attack(&mut self, attack: &Attack) -> Result<(), String> {
        let told = |why: String| format!("{}: {why}", attack.name);
        let mut stream =
            TcpStream::connect(self.broker.bootstrap()).map_err(|e| told(e.to_string()))?;
        let set = stream.set_read_timeout(Some(RESPONSE_TIMEOUT));
        set.map_err(|e| told(e.to_string()))?;
        let (first, second) = attack.bytes.split_at(attack.bytes.len() / 2);
        let _ = stream.write_all(first);
        self.check_bystander().map_err(told)?;
        let _ = stream.write_all(second);
        let _ = stream.shutdown(Shutdown::Write);
        let mut answer = Vec::new();
        // A reset is as good an end as a proper one.
        let end = stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut answer);
        if end.is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock) {
            return Err(told(format!("the connection was still open after {RESPONSE_TIMEOUT:?}")));
        }
        self.check_bystander().map_err(told)?;
        if self.broker.is_running() { Ok(()) } else { Err(told("the broker is gone".into())) }
    }

    /// Many connections that promise much, send little and never go on.
    fn send_partial_frames(&mut self) -> Result<(), String> {
        let mut held = Vec::new();
        for _ in 0..PARTIAL_FRAMES {
            let mut stream =
                TcpStream::connect(self.broker.bootstrap()).map_err(|e| e.to_string())?;
            let promised = 100_000_000i32.to_be_bytes();
            let _ =
                stream.write_all(&[&promised[..], &[0, 3, 0, 9, 0, 0, 0, 1], &[0; 1000]].concat());
            held.push(stream);
        }
        for _ in 0..20 {
            self.check_bystander()?;
        }
        drop(held);
        self.check_bystander()
    }

    fn check_peak_memory(&self, above_idle_kib: u64) -> Result<(), String> {
        let peak = self.broker.memory_kib("VmHWM")?.max(self.worst_kib);
        if peak <= self.idle_kib + above_idle_kib {
            return Ok(());
        }
        Err(format!("{} MiB at idle, {} MiB at the peak", self.idle_kib / 1024, peak / 1024))
    }
}

/// Made before the first attack.
pub const TOPIC: &str = "neighbour";
const PARTIAL_FRAMES: usize = 200;
/// No answer to an attack is longer.
const RESPONSE_BYTES_MAX: u64 = 4 << 20;

/// Each holds most of a small frame, which no account counts.
const STALLED_CONNECTIONS: usize = 800;
const STALLED_FRAME_BYTES: usize = 60_000;

fn check_memory_is_released(places: &RunContext, folder: &SuiteDir) -> Result<(), String> {
    let broker = Broker::start(BrokerKind::Ottla, places, "hostile-memory", &folder.settings()?)?;
    let idle_kib = broker.memory_kib("VmRSS")?;
    let wait = |what: &str, is_so: &dyn Fn(u64) -> bool| {
        let until = Instant::now() + 3 * RESPONSE_TIMEOUT;
        loop {
            let now_kib = broker.memory_kib("VmRSS")?;
            if is_so(now_kib) {
                return Ok(());
            }
            if Instant::now() > until {
                return Err(format!("{what}: {idle_kib} KiB at idle, {now_kib} KiB now"));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    };
    let mut held = Vec::new();
    for _ in 0..STALLED_CONNECTIONS {
        let mut stream = TcpStream::connect(broker.bootstrap()).map_err(|e| e.to_string())?;
        let frame = [&65_000_i32.to_be_bytes()[..], &[0; STALLED_FRAME_BYTES]].concat();
        stream.write_all(&frame).map_err(|e| e.to_string())?;
        held.push(stream);
    }
    let all_kib = (STALLED_CONNECTIONS * STALLED_FRAME_BYTES / 1024) as u64;
    wait("clients hold memory", &|now_kib| now_kib > idle_kib + all_kib / 2)?;
    drop(held);
    wait("all have gone", &|now_kib| now_kib < idle_kib + all_kib / 2)
}

/// One attack on a fresh broker: exactly one warning, which tells who sent what and why it was refused.
fn check_single_warning(
    places: &RunContext,
    folder: &SuiteDir,
    schemas: &Schemas,
) -> Result<(), String> {
    let broker = Broker::start(BrokerKind::Ottla, places, "hostile-warning", &folder.settings()?)?;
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
    // The API by its number or its name; the reason names the field.
    let tells = |line: &str| {
        let api = line.contains("api_key=3 ") || line.contains("Metadata");
        api && line.contains(&address.to_string()) && line.contains("topics")
    };
    match warnings.as_slice() {
        [line] if tells(line) => Ok(()),
        lines => {
            Err(format!("wanted one that names {address}, Metadata and topics, got {lines:?}"))
        }
    }
}
