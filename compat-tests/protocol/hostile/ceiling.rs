//! Checks the memory ceiling with enough well-behaved clients to need several times that much
//! memory.

use super::member::{NONE, error_code, expect_body, expect_eq};
use super::{HostileFixture, RESPONSE_TIMEOUT, TOPIC};
use crate::broker::{Broker, BrokerKind};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::wire::batch;
use crate::wire::codec::to_hex;
use crate::wire::connection::Connection;
use crate::wire::schema::Schemas;
use serde_json::{Value, json};

const CEILING_KIB: u64 = 32 << 10;
const CLIENTS: usize = 200;
const PARTITIONS: usize = 500;

pub fn check_memory_ceiling(
    context: &RunContext,
    suite_dir: &SuiteDir,
    schemas: &Schemas,
) -> Result<(), String> {
    let mut settings = suite_dir.settings()?;
    settings.properties.insert("ottla.memory.max.bytes".into(), (CEILING_KIB << 10).to_string());
    let broker = Broker::start(BrokerKind::Ottla, context, "hostile-ceiling", &settings)?;
    let mut fixture = HostileFixture::new(schemas, broker)?;
    let configs = json!([
        { "name": "compression.type", "value": "zstd" },
        { "name": "compression.zstd.level", "value": "19" },
    ]);
    let topic = json!({
        "name": "wide", "numPartitions": PARTITIONS, "replicationFactor": 1, "configs": configs
    });
    fixture.bystander.call(schemas, "CreateTopics", 5, &json!({ "topics": [topic] }))?;
    let clients =
        (0..CLIENTS).map(|_| Connection::open(&fixture.broker.bootstrap(), RESPONSE_TIMEOUT));
    let mut clients = clients.collect::<Result<Vec<_>, _>>()?;

    let partitions: Vec<_> = (0..PARTITIONS).map(|index| json!({ "partition": index })).collect();
    let topics = json!([{ "topic": "wide", "partitions": partitions }]);
    let fetch = json!({ "maxWaitMs": 2000, "minBytes": 1, "sessionEpoch": 0, "topics": topics });
    clients.iter_mut().try_for_each(|client| client.send(schemas, "Fetch", 12, &fetch))?;
    for client in &mut clients {
        expect_eq("a fetch", error_code(&expect_body(client.receive(schemas)?)?), NONE)?;
    }
    produce(schemas, &mut clients, TOPIC)?;
    produce(schemas, &mut clients[..2], "wide")?;

    // The peak includes the executable's file-backed pages, which the ceiling excludes.
    let peak_kib = fixture.broker.memory_kib("VmHWM")? - fixture.broker.memory_kib("RssFile")?;
    if peak_kib <= CEILING_KIB { Ok(()) } else { Err(format!("{peak_kib} KiB at the peak")) }
}

fn produce(schemas: &Schemas, clients: &mut [Connection], topic: &str) -> Result<(), String> {
    let records = batch::build(&json!({ "records": [{ "value": "v".repeat(20_000) }] }))?;
    let topic =
        json!({ "name": topic, "partitionData": [{ "index": 0, "records": to_hex(&records) }] });
    let request: Value = json!({ "acks": -1, "timeoutMs": 20_000, "topicData": [topic] });
    clients.iter_mut().try_for_each(|client| client.send(schemas, "Produce", 9, &request))?;
    clients.iter_mut().try_for_each(|client| {
        let response = expect_body(client.receive(schemas)?)?;
        expect_eq("a batch", error_code(&response["responses"][0]["partitionResponses"][0]), NONE)
    })
}
