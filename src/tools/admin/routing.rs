//! Routes requests to leaders, coordinators and controllers.

use kafka_protocol::messages::{DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest};

use super::bootstrap::address;
use super::{Admin, AttemptError, NodeConnection, check_attempt, str_bytes};
use crate::Exception;
use ottla_base::common::TopicPartition;
use ottla_protocol::error::ErrorCode;

const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;
const CONTROLLER_ENDPOINTS: i8 = 2;

#[derive(Debug, Clone, Copy)]
pub enum RequestTarget<'a> {
    /// The broker at a reachable bootstrap address, or the active controller when bootstrapping
    /// from controllers.
    Any,
    /// The broker with this id, or the controller if the bootstrap addresses are controllers'.
    Node(i32),
    /// The active controller, or a broker that forwards requests to it.
    Controller,
    Leader(&'a TopicPartition),
    GroupCoordinator(&'a str),
    TransactionCoordinator(&'a str),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

#[derive(Debug, Clone)]
pub struct Cluster {
    pub id: Option<String>,
    pub controller_id: i32,
    /// The live brokers, or the controllers, in the order of the response.
    pub nodes: Vec<Node>,
}

impl Admin {
    /// Fetches the cluster metadata, retrying until it lists a node.
    pub fn cluster(&mut self) -> Result<Cluster, Exception> {
        self.cluster = None;
        self.retry("listNodes", Self::cached_cluster)
    }

    /// Resolves a target to its node, for tools that print it.
    pub fn node(&mut self, target: RequestTarget<'_>) -> Result<Node, Exception> {
        self.retry("findNode", |admin| admin.find_node(target))
    }

    pub(super) fn address_of(&mut self, target: RequestTarget<'_>) -> Result<String, AttemptError> {
        let node_count = self.cached_cluster()?.nodes.len();
        // A single broker's advertised address is often unreachable from inside its container.
        let is_any_broker = match target {
            RequestTarget::Any => true,
            RequestTarget::Controller => node_count == 1,
            _ => false,
        };
        if is_any_broker && !self.is_for_controllers {
            return Ok(self.bootstrap[0].clone());
        }
        self.find_node(target).map(|node| address(&node.host, node.port))
    }

    fn find_node(&mut self, target: RequestTarget<'_>) -> Result<Node, AttemptError> {
        let cluster = self.cached_cluster()?;
        let id = match target {
            RequestTarget::Any | RequestTarget::Controller => cluster.controller_id,
            RequestTarget::Node(id) => id,
            RequestTarget::Leader(partition) => {
                let topics = self.query_topics(Some(&[&partition.topic]), false)?;
                super::partition_of(&topics, partition)?.leader_id.0
            }
            RequestTarget::GroupCoordinator(group) => {
                return self.find_coordinator(GROUP_KEY, group);
            }
            RequestTarget::TransactionCoordinator(id) => {
                return self.find_coordinator(TRANSACTION_KEY, id);
            }
        };
        let node = cluster.nodes.into_iter().find(|node| node.id == id);
        node.ok_or_else(|| {
            // The node that answered may be cut off from the others, so ask another one next.
            self.bootstrap.rotate_left(1);
            AttemptError::Network(match id {
                -1 => "The cluster has no active controller".to_owned(),
                _ => format!("The cluster has no live node {id}"),
            })
        })
    }

    fn find_coordinator(&mut self, key_type: i8, key: &str) -> Result<Node, AttemptError> {
        if let Some(node) = self.coordinators.get(&(key_type, key.to_owned())) {
            return Ok(node.clone());
        }
        self.find_coordinators(key_type, &[key])?.pop().expect("a result for each key")
    }

    /// Looks up the coordinators that are not known yet, and returns an error for each that stays so.
    pub(super) fn learn_group_coordinators<'a>(
        &mut self,
        groups: &[&'a str],
    ) -> Result<Vec<(&'a str, AttemptError)>, AttemptError> {
        let mut unknown = groups.to_vec();
        unknown.retain(|it| !self.coordinators.contains_key(&(GROUP_KEY, (*it).to_owned())));
        let results = self.find_coordinators(GROUP_KEY, &unknown)?;
        Ok(unknown
            .into_iter()
            .zip(results)
            .filter_map(|(it, node)| Some((it, node.err()?)))
            .collect())
    }

    pub(super) fn known_group_coordinator(&self, group: &str) -> Option<i32> {
        self.coordinators.get(&(GROUP_KEY, group.to_owned())).map(|node| node.id)
    }

    fn find_coordinators(
        &mut self,
        key_type: i8,
        keys: &[&str],
    ) -> Result<Vec<Result<Node, AttemptError>>, AttemptError> {
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        let requests = keys.iter().map(|key| request.clone().with_key(str_bytes(key)));
        // Later versions only add batches of keys.
        let responses = self.on_node(RequestTarget::Any, |it| it.send_all(requests, 3))?;
        Ok(Vec::from_iter(keys.iter().zip(responses).map(|(key, response)| {
            check_attempt(response.error_code, response.error_message.as_deref())?;
            let host = response.host.to_string();
            let node = Node { id: response.node_id.0, host, port: response.port, rack: None };
            self.coordinators.insert((key_type, (*key).to_owned()), node.clone());
            Ok(node)
        })))
    }

    pub fn cached_cluster(&mut self) -> Result<Cluster, AttemptError> {
        if let Some(cluster) = &self.cluster {
            return Ok(cluster.clone());
        }
        let describe =
            if self.is_for_controllers { describe_controllers } else { describe_brokers };
        let mut causes = Vec::new();
        for address in self.bootstrap.clone() {
            match self.on_connection(&address, describe) {
                Ok(cluster) if cluster.nodes.is_empty() => {
                    causes.push(format!("{address} knows no live node"));
                }
                Ok(cluster) => {
                    self.learn_addresses(&cluster);
                    return Ok(self.cluster.insert(cluster).clone());
                }
                Err(AttemptError::Network(cause)) => causes.push(cause),
                Err(failure) => return Err(failure),
            }
            self.ask_last(&address);
        }
        Err(AttemptError::Network(causes.join("; ")))
    }

    pub(super) fn check_cluster_id(
        &self,
        mut connection: NodeConnection,
    ) -> Result<NodeConnection, AttemptError> {
        let Some(expected) = &self.cluster_id else { return Ok(connection) };
        let id = describe_brokers(&mut connection)?.id.unwrap_or_default();
        if id != *expected {
            let message = format!(
                "{} now leads to the cluster id {id}, not to {expected}.",
                connection.address
            );
            return Err(
                Exception::from_code(ErrorCode::InconsistentClusterId, Some(&message)).into()
            );
        }
        Ok(connection)
    }

    fn learn_addresses(&mut self, cluster: &Cluster) {
        let Some(mut known) = self.seeds.clone() else { return };
        known.extend(cluster.nodes.iter().map(|node| address(&node.host, node.port)));
        self.bootstrap.retain(|address| known.contains(address));
        known.retain(|address| !self.bootstrap.contains(address));
        self.bootstrap.extend(known);
    }
}

fn describe_brokers(connection: &mut NodeConnection) -> Result<Cluster, AttemptError> {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let response = connection.send(&request, i16::MAX)?;
    let nodes = response.brokers.iter().map(|broker| Node {
        id: broker.node_id.0,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_deref().map(str::to_owned),
    });
    Ok(Cluster {
        id: response.cluster_id.as_deref().map(str::to_owned),
        controller_id: response.controller_id.0,
        nodes: nodes.collect(),
    })
}

fn describe_controllers(connection: &mut NodeConnection) -> Result<Cluster, AttemptError> {
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLER_ENDPOINTS);
    let response = connection.send(&request, i16::MAX)?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    let nodes = response.brokers.iter().map(|controller| Node {
        id: controller.broker_id.0,
        host: controller.host.to_string(),
        port: controller.port,
        rack: controller.rack.as_deref().map(str::to_owned),
    });
    Ok(Cluster {
        id: Some(response.cluster_id.to_string()),
        controller_id: response.controller_id.0,
        nodes: nodes.collect(),
    })
}
