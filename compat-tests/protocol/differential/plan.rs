//! Builds the ordered test plan: generated requests first, while the brokers are still empty, then
//! the scripted cases.

use super::play::{ApiVersions, Player, RecordedResponse};
use super::sample;
use super::scenario::Case;
use crate::wire::codec::encode;
use crate::wire::connection::Connection;
use crate::wire::schema::{Schemas, Versions};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

pub enum PlanItem<'a> {
    /// An already encoded request body, sent on a connection of its own.
    Body { api: String, version: i16, name: String, bytes: Vec<u8> },
    /// A scripted case at one version.
    Case { case: &'a Case, version: Option<i16>, name_prefix: String },
}

impl PlanItem<'_> {
    /// The prefix of the topic and group names that this item uses.
    pub fn name_prefix(&self) -> &str {
        match self {
            PlanItem::Body { .. } => "sample/",
            PlanItem::Case { name_prefix, .. } => name_prefix,
        }
    }

    pub fn name(&self) -> String {
        match self {
            PlanItem::Body { api, version, name, .. } => format!("{api} v{version} {name}"),
            PlanItem::Case { case, version: Some(version), .. } => {
                format!("{} v{version}", case.title)
            }
            PlanItem::Case { case, .. } => case.title.clone(),
        }
    }
}

pub fn build<'a>(
    schemas: &Schemas,
    cases: &'a [Case],
    api_versions: &ApiVersions,
) -> Result<Vec<PlanItem<'a>>, String> {
    let mut items = Vec::new();
    for (api, range) in api_versions {
        add_generated_requests(schemas, api, *range, &mut items)?;
    }
    // Both brokers serve these without advertising them.
    let mut api_versions = api_versions.clone();
    for api in ["GetTelemetrySubscriptions", "PushTelemetry"] {
        api_versions.insert(api.into(), schemas.request(api)?.valid);
    }
    for (index, case) in cases.iter().enumerate() {
        // Skip APIs that only Kafka serves. Advertised versions are checked separately.
        if !case.apis().all(|api| api_versions.contains_key(api)) {
            continue;
        }
        let Some(subject) = case.api_under_test() else {
            items.push(PlanItem::Case { case, version: None, name_prefix: format!("case{index}") });
            continue;
        };
        let Versions { min, max } =
            api_versions[subject].intersect(schemas.request(subject)?.valid);
        let (first, last) = case.versions.unwrap_or((min, max));
        for version in min.max(first)..=max.min(last) {
            let name_prefix = format!("case{index}-v{version}");
            items.push(PlanItem::Case { case, version: Some(version), name_prefix });
        }
    }
    Ok(items)
}

fn add_generated_requests(
    schemas: &Schemas,
    api: &str,
    advertised: Versions,
    items: &mut Vec<PlanItem<'_>>,
) -> Result<(), String> {
    let message = schemas.request(api)?;
    // Produce is advertised from version 0 for old clients, but its schema starts later.
    let Versions { min, max } = advertised.intersect(message.valid);
    let mut add = |version: i16, name: &str, bytes: Vec<u8>| {
        items.push(PlanItem::Body { api: api.into(), version, name: name.into(), bytes });
    };
    for version in min..=max {
        // Use an invalid topic name, because old Metadata versions would auto-create a valid one.
        let resource_name = format!("sample/{}/{version}", api.to_lowercase());
        let body = sample::body(message, version, &resource_name);
        let encoded = encode(message, version, &body)?;
        add(version, "sample", encoded.bytes.clone());
        add(version, "defaults", encode(message, version, &sample::empty_body(message))?.bytes);
        if [min, max, message.flexible.min].contains(&version) {
            let latin1 = sample::body(message, version, &format!("{resource_name}/caf\u{f7e9}"));
            add(version, "not UTF-8", encode(message, version, &latin1)?.bytes);
            let malformed = sample::malformed_bodies(&encoded).into_iter();
            for (name, bytes) in malformed.filter(|(name, _)| {
                !is_accepted_only_by_kafka(name) && !is_timing_dependent(api, name)
            }) {
                add(version, &name, bytes);
            }
        }
    }
    let newest = encode(message, max, &json!({}))?.bytes;
    for version in BTreeSet::from([-1, i16::MIN, advertised.min - 1, max + 1, i16::MAX]) {
        if version < advertised.min || version > max {
            add(version, "is not served", newest.clone());
        }
    }
    Ok(())
}

/// Whether Kafka tolerates this malformed body while Ottla closes the connection. No client sends
/// these, and the `hostile` suite covers them. Kafka reads any negative length as null, while
/// some of Ottla's decoders accept only -1. Kafka also lets a tagged field be longer than its
/// value, which happens when the length of Fetch's `clusterId` is overwritten.
fn is_accepted_only_by_kafka(name: &str) -> bool {
    let suffixes = [" -2 long", " -2^31 long", " 2^32-1 long"];
    suffixes.iter().any(|suffix| name.ends_with(suffix)) || name == "clusterId null"
}

/// Whether the response is a race: after a null `assignments` array, the leftover bytes are read as
/// a CreatePartitions timeout of one millisecond.
fn is_timing_dependent(api: &str, name: &str) -> bool {
    api == "CreatePartitions" && name.ends_with("assignments null")
}

/// Generous, since no generated request asks the broker to wait.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

pub fn play(player: &Player<'_>, item: &PlanItem<'_>) -> Result<Vec<RecordedResponse>, String> {
    match item {
        PlanItem::Case { case, version, name_prefix } => {
            player.play(case, version.unwrap_or(0), name_prefix)
        }
        PlanItem::Body { api, version, bytes, .. } => {
            let mut connection = Connection::open(&player.address, RESPONSE_TIMEOUT)?;
            connection.send_body(player.schemas, api, *version, bytes)?;
            let response = connection.receive(player.schemas)?.to_value();
            let response = normalize_port(response, &player.address);
            Ok(vec![RecordedResponse { step: 0, api: api.clone(), version: *version, response }])
        }
    }
}

/// Replaces the broker's own port with a placeholder, so that correct ports compare equal.
pub fn normalize_port(value: Value, address: &str) -> Value {
    let port = address.rsplit(':').next().and_then(|p| p.parse::<u16>().ok());
    match value {
        Value::Object(fields) => Value::Object(
            fields
                .into_iter()
                .map(|(key, value)| {
                    let is_own_port = key == "port" && value.as_u64() == port.map(u64::from);
                    let value = if is_own_port {
                        json!("own port")
                    } else {
                        normalize_port(value, address)
                    };
                    (key, value)
                })
                .collect(),
        ),
        Value::Array(elements) => {
            Value::Array(elements.into_iter().map(|v| normalize_port(v, address)).collect())
        }
        other => other,
    }
}
