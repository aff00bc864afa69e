//! A fixture's closed and opened mirrors, which format 8 brought.

use super::create::{create_topic, with_far_future_timestamp};
use super::snapshot::{Snapshot, capture_topic_metadata, fetch_batches};
use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind};
use crate::context::RunContext;
use crate::suites::from_kafka::{idempotent_batch_spec, produce, produce_request};
use crate::support::client::Client;
use crate::support::commands::capture_stdout;
use crate::support::mirror;
use serde_json::json;

const CLOSED_TOPIC: &str = "mirror-closed";
const OPENED_TOPIC: &str = "mirror-opened";
/// The fixture's cluster has given out the first id itself, so the opening forgets it.
const PRODUCER_IDS: [i64; 2] = [0, 5_000];
const UNKNOWN_TOPIC: i64 = 3;

pub fn populate(context: &RunContext, target: &Broker, name: &str) -> Result<(), String> {
    let source =
        Broker::start(BrokerKind::Ottla, context, &format!("{name}-source"), &Settings::base())?;
    let mut client = Client::open(context, &source.bootstrap())?;
    let configs =
        [("retention.ms", "-1"), ("message.timestamp.after.max.ms", "9223372036854775807")];
    for topic in [CLOSED_TOPIC, OPENED_TOPIC] {
        create_topic(&mut client, topic, 1, &configs)?;
        for id in PRODUCER_IDS {
            produce(&mut client, topic, &with_far_future_timestamp(idempotent_batch_spec(id, 0)))?;
        }
    }
    mirror::catch_up(context, &source, target)?;
    let mut cut_over = mirror::command(context, &source, target);
    cut_over.args(["--cut-over", "--topics", OPENED_TOPIC]);
    capture_stdout(cut_over).map(drop)
}

/// Earlier formats have no mirrors, and get no entries.
pub fn capture(client: &mut Client, snapshot: &mut Snapshot) -> Result<(), String> {
    let request = json!({ "topics": [{ "name": CLOSED_TOPIC }], "allowAutoTopicCreation": false });
    if client.call("Metadata", 12, request)?["topics"][0]["errorCode"] == UNKNOWN_TOPIC {
        return Ok(());
    }
    for topic in [CLOSED_TOPIC, OPENED_TOPIC] {
        capture_topic_metadata(client, topic, snapshot)?;
        snapshot.insert(format!("{topic}, batches"), fetch_batches(client, topic, 0, 0)?);
        // The closed topic refuses this, and the opened one takes it for a repeat.
        let retry = produce_request(topic, &idempotent_batch_spec(PRODUCER_IDS[1], 0))?;
        snapshot.insert(
            format!("{topic}, a retry"),
            client.call("Produce", 7, retry)?["responses"].clone(),
        );
        let request = json!({ "topics": [{ "name": topic, "partitionIndexes": [0] }] });
        snapshot.insert(
            format!("{topic}, producers"),
            client.call("DescribeProducers", 0, request)?["topics"].clone(),
        );
    }
    Ok(())
}
