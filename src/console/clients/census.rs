//! The clients of the whole cluster, joined from what each broker has seen.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::errors::ClientError;
use crate::page::PageResult;
use crate::query::Query;
use crate::text::link;
use crate::visit::Visit;
use ottla_base::common::{BrokerId, CompactSort, IntoBTree, quoted};
use ottla_broker::activity::{
    ActivityReport, Address, Cause, ClientKey, ClientReport, Failure, Subject,
};
use ottla_metadata::Image;
use ottla_protocol::api::ApiKey;
use ottla_security::{AclOperation, Resource};

/// Clients send these only to an address that the cluster has told them.
const WORK_KEYS: &[ApiKey] =
    &[ApiKey::Produce, ApiKey::ListOffsets, ApiKey::OffsetFetch, ApiKey::EndTxn];
pub const CONSUMER_KEYS: &[ApiKey] = &[
    ApiKey::Fetch,
    ApiKey::ShareFetch,
    ApiKey::JoinGroup,
    ApiKey::Heartbeat,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::StreamsGroupHeartbeat,
];

#[derive(Serialize, Deserialize)]
pub struct ActivityQuery {
    watched_id: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct NodeActivity {
    pub report: ActivityReport,
    pub host_name: String,
    /// The listeners that advertise another port than their own, with that own port or 0.
    pub mapped_ports: BTreeMap<String, u16>,
}

impl Query for ActivityQuery {
    const NAME: &'static str = "activity";
    type Answer = NodeActivity;

    fn answer(&self, visit: &Visit) -> PageResult<NodeActivity> {
        visit.require(AclOperation::Describe, Resource::Cluster)?;
        let broker = visit.broker();
        let mut report = broker
            .activity
            .as_ref()
            .map(|it| it.report(self.watched_id.as_deref()))
            .unwrap_or_default();
        let is_visible =
            |subject: &Subject| visit.allows(AclOperation::Describe, subject.resource());
        for (_, client) in &mut report.clients {
            client.subjects.retain(is_visible);
            for error in &mut client.errors {
                if !error.failure.subject.as_ref().is_none_or(is_visible) {
                    conceal(&mut error.failure);
                }
            }
            client.requests.retain(|it| it.subjects.iter().all(is_visible));
        }
        let config = broker.config.load();
        let mapped = config.listeners.client.iter().filter(|own| {
            config
                .listeners
                .advertised_for(&own.name, own.port, "")
                .is_some_and(|it| it.1 != own.port)
        });
        let mapped_ports = mapped.map(|own| (own.name.clone(), own.port)).into_btree_map();
        Ok(NodeActivity { report, host_name: broker.env.net.host_name(), mapped_ports })
    }
}

/// Takes out all that tells of its subject. The rest stays, because the viewer must not read that
/// nothing has failed.
fn conceal(failure: &mut Failure) {
    if let Some(Subject::Topic(name) | Subject::Group(name) | Subject::TransactionalId(name)) =
        &mut failure.subject
    {
        name.clear();
    }
    failure.partition = None;
    if !matches!(failure.cause, Cause::Denial { .. }) {
        failure.cause = Cause::Unknown;
    }
}

/// Tells the clients whose connections have failed of the later ones that got through.
fn note_connections(clients: &mut [Client]) {
    let mut ages_ms = BTreeMap::new();
    for Client { key, sightings, .. } in &*clients {
        let lookups =
            sightings.iter().filter_map(|it| Some(it.now_ms - it.report.lookups_ms.last()?));
        let Some(age_ms) = lookups.min() else { continue };
        // A connection may fail before it has named its client.
        for id in [key.id.clone(), String::new()] {
            let youngest = ages_ms.entry((key.host, key.listener.clone(), id)).or_insert(age_ms);
            *youngest = age_ms.min(*youngest);
        }
    }
    for Client { key, errors, .. } in clients {
        if let Some(age_ms) = ages_ms.get(&(key.host, key.listener.clone(), key.id.clone())) {
            errors.iter_mut().for_each(|it| it.note_connection(*age_ms));
        }
    }
}

pub struct Census {
    pub image: Arc<Image>,
    /// The latest come first.
    pub clients: Vec<Client>,
    /// Their clients have moved to `clients`.
    pub nodes: BTreeMap<i32, NodeActivity>,
    pub silent_nodes: Vec<BrokerId>,
    /// The addresses at which some client of a host has worked.
    pub routes: BTreeMap<IpAddr, BTreeSet<Address>>,
}

/// What one node has seen of a client.
pub struct Sighting {
    pub node_id: i32,
    pub now_ms: i64,
    pub report: ClientReport,
}

pub struct Client {
    pub key: ClientKey,
    pub sightings: Vec<Sighting>,
    pub open_connections: u64,
    pub total_connections: u64,
    pub age_ms: i64,
    pub subjects: BTreeSet<Subject>,
    pub addresses: Vec<Address>,
    /// The latest come first.
    pub errors: Vec<ClientError>,
}

impl Census {
    /// The brokers begin to record the requests of `watched_id`.
    pub fn take(visit: &Visit, watched_id: Option<&str>) -> PageResult<Self> {
        visit.require(AclOperation::Describe, Resource::Cluster)?;
        let answers = visit.ask_all(&ActivityQuery { watched_id: watched_id.map(str::to_owned) });
        let mut nodes = answers.by_node.into_iter().map(|(id, node)| (id.0, node)).into_btree_map();
        let mut sightings = BTreeMap::<_, Vec<_>>::new();
        for (&node_id, node) in &mut nodes {
            let now_ms = node.report.now_ms;
            for (key, report) in node.report.clients.drain(..) {
                sightings.entry(key).or_default().push(Sighting { node_id, now_ms, report });
            }
        }
        let mut clients =
            Vec::from_iter(sightings.into_iter().map(|(key, all)| Client::join(visit, key, all)));
        note_connections(&mut clients);
        clients.compact_sort_by_key(|it| if it.open_connections > 0 { -1 } else { it.age_ms });
        let mut routes = BTreeMap::<_, BTreeSet<_>>::new();
        for client in &clients {
            let reached = client.addresses.iter().filter(|it| client.has_worked_at(it.node_id));
            routes.entry(client.key.host).or_default().extend(reached.cloned());
        }
        Ok(Self {
            image: visit.image(),
            clients,
            nodes,
            silent_nodes: answers.silent_nodes,
            routes,
        })
    }
}

impl Sighting {
    pub fn has_used(&self, keys: &[ApiKey]) -> bool {
        keys.iter().any(|key| self.report.api_keys.contains(&(*key as i16)))
    }
}

impl Client {
    fn join(visit: &Visit, key: ClientKey, mut sightings: Vec<Sighting>) -> Self {
        let age_ms = |it: &Sighting| it.now_ms - it.report.last_ms;
        sightings.compact_sort_by_key(age_ms);
        let reports = || sightings.iter().map(|it| &it.report);
        Self {
            open_connections: reports().map(|it| u64::from(it.open_connections)).sum(),
            total_connections: reports().map(|it| it.total_connections).sum(),
            age_ms: sightings.first().map_or(0, age_ms),
            subjects: reports().flat_map(|it| &it.subjects).cloned().into_btree_set(),
            addresses: reports()
                .map(|it| &it.addresses)
                .find(|it| !it.is_empty())
                .cloned()
                .unwrap_or_default(),
            errors: ClientError::all_of(visit, &key, &sightings),
            key,
            sightings,
        }
    }

    pub fn has_used(&self, keys: &[ApiKey]) -> bool {
        self.sightings.iter().any(|it| it.has_used(keys))
    }

    pub fn has_worked_at(&self, node_id: i32) -> bool {
        self.sightings.iter().any(|it| {
            it.node_id == node_id && (it.has_used(WORK_KEYS) || it.has_used(CONSUMER_KEYS))
        })
    }

    pub fn roles(&self) -> Vec<&'static str> {
        let roles = [("producer", &[ApiKey::Produce][..]), ("consumer", CONSUMER_KEYS)];
        roles.into_iter().filter(|it| self.has_used(it.1)).map(|it| it.0).collect()
    }

    /// How a sentence about it begins.
    pub fn title(&self) -> String {
        match self.key.id.as_str() {
            "" => format!("A client at {}", self.key.host),
            id => format!("Client {}", quoted(id)),
        }
    }

    pub fn link(&self) -> String {
        link("client", &[("id", &self.key.id)])
    }
}
