//! What the settings and the formatting of its disk say about a node's place in the quorum.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::import::{ImportedMetadata, InitialVoters};
use ottla_base::common::{HostAndPort, is_loopback_host};
use ottla_config::{BrokerConfig, Voter};
use ottla_metadata::{Endpoint, Image, MetadataDelta};
use ottla_quorum::{Contact, Founding, QuorumTimeouts, VoterSource};

/// Kafka's defaults do not apply, because they would slow a failover down.
pub fn quorum_timeouts(config: &BrokerConfig) -> QuorumTimeouts {
    let node = &config.node;
    let if_set = |key, timeout| if config.is_explicit(key) { timeout } else { Duration::ZERO };
    QuorumTimeouts {
        election: if_set(
            "controller.quorum.election.timeout.ms",
            node.controller_quorum_election_timeout,
        ),
        fetch: if_set("controller.quorum.fetch.timeout.ms", node.controller_quorum_fetch_timeout),
        request: if_set(
            "controller.quorum.request.timeout.ms",
            node.controller_quorum_request_timeout,
        ),
    }
}

/// As in Kafka, `controller.quorum.voters` takes precedence over the bootstrap servers.
/// The initial controllers are contacts too, whatever the bootstrap servers are.
pub fn voter_source(config: &BrokerConfig, imported: Option<&ImportedMetadata>) -> VoterSource {
    let node = &config.node;
    let voters = node.voters();
    if voters.is_empty() {
        let mut addresses = node.controller_quorum_bootstrap_servers.clone();
        if let InitialVoters::Listed(listed) = initial_voters(config, imported) {
            let others = listed.into_iter().filter(|voter| voter.node_id != Some(node.node_id));
            let others = others.map(|voter| voter.address).filter(|it| !addresses.contains(it));
            addresses.extend(others.collect::<Vec<_>>());
        }
        let contacts =
            addresses.into_iter().map(|address| Contact { node_id: None, address }).collect();
        return VoterSource::Bootstrap {
            contacts,
            auto_join: node.controller_quorum_auto_join_enable,
        };
    }
    VoterSource::Static(to_contacts(voters))
}

fn to_contacts(voters: Vec<Voter>) -> Vec<Contact> {
    voters.into_iter().map(|it| Contact { node_id: Some(it.id), address: it.address }).collect()
}

/// The first voters of a quorum without static ones. What was formatted outranks the setting.
fn initial_voters(config: &BrokerConfig, imported: Option<&ImportedMetadata>) -> InitialVoters {
    let configured = config.node.initial_voters();
    match imported {
        _ if !config.node.controller_quorum_voters.is_empty() => InitialVoters::Unspecified,
        Some(ImportedMetadata::Formatted { voters, .. })
            if *voters != InitialVoters::Unspecified =>
        {
            voters.clone()
        }
        _ if configured.is_empty() => InitialVoters::Unspecified,
        _ => InitialVoters::Listed(to_contacts(configured)),
    }
}

/// The configured addresses of controllers, leaving out those that are plainly this node's.
pub fn other_controllers(config: &BrokerConfig) -> Vec<String> {
    let (VoterSource::Static(contacts) | VoterSource::Bootstrap { contacts, .. }) =
        voter_source(config, None);
    let is_own = |contact: &Contact| match contact.node_id {
        Some(id) => id == config.node.node_id,
        None => is_own_address(config, &contact.address),
    };
    contacts.into_iter().filter(|it| !is_own(it)).map(|contact| contact.address).collect()
}

/// A node with a name of its own that is not in its settings finds that out by its first message.
fn is_own_address(config: &BrokerConfig, address: &str) -> bool {
    let listeners = &config.listeners;
    if listeners.controller.is_empty() {
        // Nobody could reach this node's controller, so it can only be a single node.
        return config.node.has_controller_role();
    }
    let Some(HostAndPort { host, port }) = HostAndPort::parse(address) else { return false };
    listeners.controller.iter().chain(&listeners.controller_advertised).any(|own| {
        let is_everywhere = matches!(own.host.as_str(), "" | "0.0.0.0" | "::");
        let is_local = is_everywhere || (own.host == "localhost" && host == "127.0.0.1");
        own.port == port && (own.host == host || (is_local && is_loopback_host(host)))
    })
}

/// With whom a controller that has no metadata log may found a cluster. One that `has_history`
/// was part of a cluster before, and must find that again.
pub fn founding(
    config: &BrokerConfig,
    imported: Option<&ImportedMetadata>,
    has_history: bool,
) -> Founding {
    let is_alone = other_controllers(config).is_empty();
    let is_own = |voter: &Contact| voter.node_id == Some(config.node.node_id);
    let founding = match initial_voters(config, imported) {
        InitialVoters::Unspecified if is_alone => Founding::Alone,
        InitialVoters::Unspecified => Founding::WithContacts,
        InitialVoters::None => Founding::Never,
        InitialVoters::Listed(voters) if voters.iter().all(is_own) => Founding::Alone,
        InitialVoters::Listed(voters) => Founding::Among(voters),
    };
    // A single node has nobody to wait for. Its startup fails if it has logs but no metadata.
    let is_single = is_alone && founding == Founding::Alone;
    if has_history && !is_single { Founding::Never } else { founding }
}

/// Describes why other nodes will not reach this one at `own`, the address that it registers for
/// them, if the settings or the `image` give that away.
pub fn unreachable_reason(config: &BrokerConfig, own: &Endpoint, image: &Image) -> Option<String> {
    let others = || image.alive_brokers().filter(|broker| broker.id.0 != config.node.node_id);
    let address = own.address();
    let is_twin = |endpoint: &Endpoint| endpoint.address() == address;
    if let Some(twin) = others().find(|broker| broker.endpoints.iter().any(is_twin)) {
        return Some(format!("broker {} advertises {address} too", twin.id));
    }
    let is_remote =
        |other: &String| HostAndPort::parse(other).is_some_and(|it| !is_loopback_host(it.host));
    let peers = others().flat_map(|broker| &broker.endpoints).filter(|it| it.name == own.name);
    let remote = other_controllers(config)
        .into_iter()
        .chain(peers.map(Endpoint::address))
        .find(is_remote)?;
    is_loopback_host(&own.host).then(|| format!("{address} is local to this host, unlike {remote}"))
}

/// Warns if [`unreachable_reason`] finds one, and returns whether it did.
pub fn warn_if_unreachable(config: &BrokerConfig, own: &Endpoint, image: &Image) -> bool {
    let Some(reason) = unreachable_reason(config, own, image) else { return false };
    tracing::warn!(
        listener = &*own.name,
        reason,
        "other nodes may not reach this one; set `advertised.listeners` to an address that they can"
    );
    true
}

/// A subscriber that warns once if `own` is unreachable. It checks again whenever a broker is
/// unfenced, because brokers that start together do not see each other at first.
pub fn watch_reachability(
    config: Arc<BrokerConfig>,
    own: Endpoint,
) -> impl Fn(&MetadataDelta) + Send + Sync {
    let has_warned = AtomicBool::new(false);
    move |delta| {
        let was_fenced = |id| delta.before.broker(id).is_none_or(|broker| broker.is_fenced);
        let is_due =
            delta.is_initial() || delta.after.alive_brokers().any(|broker| was_fenced(broker.id));
        if is_due && !has_warned.load(Ordering::Relaxed) {
            has_warned.store(warn_if_unreachable(&config, &own, &delta.after), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
#[path = "membership_tests.rs"]
mod tests;
