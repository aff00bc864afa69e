//! `kafka-broker-api-versions`: the APIs that each broker serves. Many health checks call it, so it
//! fails at once where no broker listens, as Kafka's does.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kafka_protocol::messages::api_versions_response::ApiVersion;

use super::admin::{Admin, Bootstrap, Node, RequestTarget};
use super::client::properties::ClientProperties;
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, Options};
use super::{Output, ToolError, ToolResult, java};
use ottla_base::common::IntoBTree;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;

const ABOUT: &str = "Prints the versions of each API that each broker serves.";

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, &[BOOTSTRAP_SERVER, COMMAND_CONFIG], arguments, out)?;
    let brokers = options.required("bootstrap-server")?;
    let file = options.value("command-config")?.map(ClientProperties::from_file);
    let mut properties = file.transpose()?.unwrap_or_default();
    if properties.get("request.timeout.ms").is_none() {
        properties.set("request.timeout.ms", "5000");
    }
    let mut admin = Admin::new(Bootstrap::Brokers(brokers), properties)?.without_reconnecting();
    let mut cluster = admin.cluster().map_err(|error| match error.code {
        Some(ErrorCode::NetworkException) => ToolError::runtime(format!(
            "Request METADATA failed on brokers [{brokers}]: {}",
            error.message
        )),
        _ => error.into(),
    })?;
    java::sort_in_hash_order(&mut cluster.nodes, node_hash);
    print(&mut admin, cluster.nodes, out)
}

pub(super) fn print(admin: &mut Admin, nodes: Vec<Node>, out: &mut Output) -> ToolResult {
    for Node { id, host, port, rack } in nodes {
        let rack = rack.as_deref().unwrap_or("null");
        write!(out, "{host}:{port} (id: {id} rack: {rack} isFenced: false) -> ")?;
        match admin.api_versions(RequestTarget::Node(id)) {
            Ok(response) => writeln!(out, "(\n\t{}\n)", format_apis(&response.api_keys))?,
            Err(error) => writeln!(out, "ERROR: {error}")?,
        }
    }
    Ok(())
}

/// `Node.hashCode()` of a broker that is not fenced.
fn node_hash(node: &Node) -> i32 {
    const HASH_OF_FALSE: i32 = 1237;
    let rack = node.rack.as_deref().map_or(0, java::string_hash);
    let fields = [java::string_hash(&node.host), node.id, node.port, rack, HASH_OF_FALSE];
    fields.into_iter().fold(1, |hash, field| hash.wrapping_mul(31).wrapping_add(field))
}

fn format_apis(apis: &[ApiVersion]) -> String {
    let client_apis = ApiKey::ALL.iter().filter(|key| client_versions(**key).is_some());
    let mut lines: BTreeMap<i16, String> = client_apis
        .map(|&key| (key as i16, format!("{}({}): UNSUPPORTED", key.name(), key as i16)))
        .into_btree_map();
    lines.extend(apis.iter().map(|api| (api.api_key, format_api(api))));
    java::join(lines.values(), ",\n\t")
}

fn format_api(api: &ApiVersion) -> String {
    let number = api.api_key;
    let min = api.min_version;
    let max = api.max_version;
    let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
    let Ok(key) = ApiKey::try_from(number) else { return format!("UNKNOWN({number}): {range}") };
    let usability = match client_versions(key).or_else(|| controller_versions(key)) {
        Some(supported) if max < *supported.start() => "unusable: node too old".to_owned(),
        Some(supported) if min <= *supported.end() => {
            format!("usable: {}", max.min(*supported.end()))
        }
        _ => "unusable: node too new".to_owned(),
    };
    format!("{}({number}): {range} [{usability}]", key.name())
}

/// The versions that Kafka 4.4's Java client supports, or `None` for a non-client API. For APIs
/// that Ottla serves in full, they come from [`ApiKey::spec`].
fn client_versions(key: ApiKey) -> Option<RangeInclusive<i16>> {
    match key {
        ApiKey::InitProducerId => Some(0..=6),
        _ => {
            let spec = key.spec().filter(|spec| spec.scope.has_broker())?;
            Some(spec.min_version..=spec.max_version)
        }
    }
}

/// The versions of controller-only APIs, which `kafka-cluster api-versions` shows.
fn controller_versions(key: ApiKey) -> Option<RangeInclusive<i16>> {
    match key {
        ApiKey::BeginQuorumEpoch | ApiKey::EndQuorumEpoch => Some(0..=1),
        ApiKey::Vote => Some(0..=2),
        _ if !ApiKey::ALL.contains(&key) => None,
        _ => key.spec().map(|spec| spec.min_version..=spec.max_version),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usability_depends_on_the_versions_that_the_client_supports() {
        for (key, min, max, expected) in [
            (1, 0, 3, "Fetch(1): 0 to 3 [unusable: node too old]"),
            (1, 4, 99, "Fetch(1): 4 to 99 [usable: 18]"),
            (1, 99, 99, "Fetch(1): 99 [unusable: node too new]"),
            (52, 0, 2, "Vote(52): 0 to 2 [usable: 2]"),
            (10_000, 0, 1, "UNKNOWN(10000): 0 to 1"),
        ] {
            let api = ApiVersion::default().with_api_key(key);
            assert_eq!(format_api(&api.with_min_version(min).with_max_version(max)), expected);
        }
    }
}
