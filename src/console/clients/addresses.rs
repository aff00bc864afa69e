//! Finds the clients that were told an address and never came there.
//!
//! Nothing is dialled, because what a broker can reach says nothing about a client. A tool that only
//! lists topics never comes either, so an alarm needs a client that waits or keeps asking, and an
//! address that is not known to be right.

use super::census::{Census, Client, Sighting};
use crate::parts::{Finding, FindingKind, Severity};
use ottla_base::common::BrokerId;
use ottla_broker::activity::{Address, Subject};
use ottla_protocol::api::ApiKey;

/// A client that can reach its broker is there within this time.
const WAIT_MS: i64 = 4000;
/// A client that keeps asking connects three times within this time. Unlike a health check, it
/// keeps its connections open for at least [`RETRY_STAY_MS`].
const RETRIES_MS: i64 = 8000;
const RETRY_STAY_MS: i64 = 400;
/// Replaces [`RETRIES_MS`] for a client that may sit out the timeout of a connection in between.
const SLOW_RETRIES_MS: i64 = 100_000;

/// What a client may send to the address that it was started with.
const BOOTSTRAP_KEYS: [ApiKey; 6] = [
    ApiKey::ApiVersions,
    ApiKey::Metadata,
    ApiKey::FindCoordinator,
    ApiKey::InitProducerId,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
];

pub fn address_text(address: &Address) -> String {
    let Address { host, port, .. } = address;
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// A note means that the client may have had no reason to come.
pub fn finding(census: &Census, client: &Client) -> Option<Finding> {
    let doubtful =
        Vec::from_iter(client.addresses.iter().filter(|it| is_doubtful(census, client, it)));
    let first = *doubtful.first()?;
    let needed = doubtful.iter().copied().find(|it| needs_node(census, client, it.node_id));
    let mut keys = client.sightings.iter().flat_map(|it| &it.report.api_keys);
    let has_only_asked = keys.all(|key| BOOTSTRAP_KEYS.iter().any(|it| *it as i16 == *key));
    let is_cut_off = has_only_asked && doubtful.len() == client.addresses.len();
    let is_waiting = client.sightings.iter().any(has_waited);
    let has_goal = client.subjects.iter().any(|subject| match subject {
        Subject::Topic(name) => census.image.topic(name).is_some(),
        Subject::Group(_) | Subject::TransactionalId(_) => true,
    });
    let is_at_work = client.open_connections > 0 && !client.roles().is_empty();
    let severity = match () {
        // An error is the better explanation of why it has not gone on.
        () if client.errors.iter().any(|it| !it.is_routine) => Severity::Note,
        () if is_cut_off && keeps_asking(client, has_goal) => Severity::Fault,
        () if is_cut_off && is_waiting && has_goal && !drops_bootstrap(&client.key.software) => {
            Severity::Warning
        }
        () if needed.is_some() && is_waiting && (is_at_work || has_only_asked && !is_cut_off) => {
            Severity::Warning
        }
        () => Severity::Note,
    };
    let address = needed.unwrap_or(first);
    let fact = format!(
        "{} was told that node {} is at {}, and never came there.",
        client.title(),
        address.node_id,
        address_text(address)
    );
    let condition = match severity {
        Severity::Fault | Severity::Warning => "Unless it has nothing to send or read,",
        Severity::Note => "It may have had no need to. If it hangs or times out,",
    };
    Some(severity.finding(
        FindingKind::Address,
        fact,
        format!("{condition} {}", advice(census, client, address)),
    ))
}

fn advice(census: &Census, client: &Client, address: &Address) -> String {
    let (listener, host) = (&client.key.listener, client.key.host);
    let own_port = census.nodes.get(&address.node_id).and_then(|it| it.mapped_ports.get(listener));
    let is_local = matches!(address.host.as_str(), "localhost" | "127.0.0.1" | "::1");
    let hint = match own_port {
        _ if is_local && !host.is_loopback() => {
            format!(" In another container or machine, {} is the client itself.", address.host)
        }
        Some(port @ 1..) => format!(" The node itself listens on port {port}."),
        _ => String::new(),
    };
    format!(
        "it probably cannot reach that address from {host}. In advertised.listeners of node {}, give {listener} a host and port that the client can reach.{hint}",
        address.node_id
    )
}

/// Whether the address is not known to work for this client, and its
/// node would know if the client had come.
fn is_doubtful(census: &Census, client: &Client, address: &Address) -> bool {
    let Some(node) = census.nodes.get(&address.node_id) else { return false };
    let is_reached = census.routes.get(&client.key.host).is_some_and(|it| it.contains(address));
    let is_unknown =
        node.report.is_partial && census.nodes.len() > 1 || node.report.now_ms < client.age_ms;
    let is_own_host = match address.host.parse() {
        Ok(ip) => client.sightings.iter().any(|it| it.report.local_ip == Some(ip)),
        Err(_) => {
            client.key.host.is_loopback()
                && (address.host == "localhost" || address.host == node.host_name)
        }
    };
    let is_direct = is_own_host && !node.mapped_ports.contains_key(&client.key.listener);
    !(is_reached || is_unknown || is_direct)
}

/// Whether the node leads all of one of the client's topics. Of other topics, a client may want
/// only some partitions.
fn needs_node(census: &Census, client: &Client, node_id: i32) -> bool {
    client.subjects.iter().any(|subject| {
        let Subject::Topic(name) = subject else { return false };
        census.image.topic(name).is_some_and(|topic| {
            topic.partitions.iter().all(|it| it.1.leader == Some(BrokerId(node_id)))
        })
    })
}

fn has_waited(sighting: &Sighting) -> bool {
    let Sighting { now_ms, report, .. } = sighting;
    // The oldest open connection is at least as old as this.
    let since_ms = report.lookups_ms.iter().rev().take(report.open_lookups as usize).min();
    since_ms.is_some_and(|ms| now_ms - ms >= WAIT_MS)
        || report.stays_ms.iter().any(|ms| *ms >= WAIT_MS)
}

fn keeps_asking(client: &Client, has_goal: bool) -> bool {
    let drops_bootstrap = drops_bootstrap(&client.key.software);
    let span_ms = if drops_bootstrap && has_goal { SLOW_RETRIES_MS } else { RETRIES_MS };
    let span_ms = span_ms * client.sightings.len() as i64;
    client.sightings.iter().any(|sighting| {
        let report = &sighting.report;
        let lingers = report.stays_ms.iter().all(|ms| *ms >= RETRY_STAY_MS);
        report.lookups_ms.windows(3).any(|times| times[2] - times[0] <= span_ms)
            && (sighting.has_used(&[ApiKey::FindCoordinator])
                || lingers && (drops_bootstrap || has_goal))
    })
}

/// From 2.10 on, librdkafka closes its first connection once it has addresses, so a lasting one is
/// no sign of waiting. Its bindings end with its version, or have the same.
fn drops_bootstrap(software: &str) -> bool {
    let version = software.rsplit([' ', '-']).find(|it| it.contains('.')).unwrap_or_default();
    let numbers = version.split('.').map(|it| it.parse().unwrap_or(0_u32));
    (software.contains("rdkafka") || software.starts_with("confluent-kafka"))
        && numbers.ge([2_u32, 10])
}
