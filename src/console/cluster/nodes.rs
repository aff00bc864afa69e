//! Each node's roles and state, from the metadata, the quorum, its own answer and `--brokers`.

use super::quorum::Quorum;
use super::report::{Report, ReportQuery};
use crate::LocalNode;
use crate::parts::{Finding, FindingKind, Severity};
use crate::visit::Visit;
use ottla_base::common::{BrokerId, IntoBTree};
use ottla_metadata::{Endpoint, Image};

pub struct Node<'a> {
    pub id: i32,
    pub roles: String,
    pub rack: Option<String>,
    pub endpoints: Vec<Endpoint>,
    pub state: NodeState<'a>,
    pub local: Option<&'a LocalNode>,
    /// Empty unless its broker has answered.
    pub report: Report,
    pub leader_count: usize,
    pub replica_count: usize,
}

#[derive(Clone, Copy)]
pub enum NodeState<'a> {
    Running,
    /// It is known to be starting, stopping or stopped.
    Phase(&'a str),
    Down,
    /// The metadata counts it as alive, but it did not answer.
    Silent,
    /// A controller of which the quorum says nothing.
    Unknown,
}

impl<'a> NodeState<'a> {
    pub fn name(self) -> &'a str {
        match self {
            Self::Running => "running",
            Self::Phase(name) => name,
            Self::Down => "down",
            Self::Silent => "silent",
            Self::Unknown => "unknown",
        }
    }

    pub fn tone(self) -> &'static str {
        match self {
            Self::Running => "ok",
            Self::Down | Self::Phase("stopped") => "fault",
            Self::Phase(_) | Self::Silent => "warning",
            Self::Unknown => "",
        }
    }
}

/// All nodes by ascending id.
pub fn list<'a>(visit: &'a Visit, quorum: &Quorum) -> Vec<Node<'a>> {
    let (image, own, locals) = (visit.image(), visit.broker(), &visit.frame.local_nodes);
    let mut reports = visit.ask_all(&ReportQuery).by_node.into_btree_map();
    let mut controllers = image.controllers().map(|it| it.id).into_btree_set();
    controllers.extend(quorum.members.iter().filter(|it| it.is_voter).map(|it| BrokerId(it.id)));
    controllers.extend(own.local_controller.as_ref().map(|it| it.id));
    let mut ids = controllers.clone();
    ids.extend(image.brokers().map(|it| it.id).chain(locals.iter().map(|it| BrokerId(it.node_id))));
    Vec::from_iter(ids.into_iter().map(|id| {
        let (broker, report) = (image.broker(id), reports.remove(&id));
        let local = locals.iter().find(|it| it.node_id == id.0);
        let member = quorum.members.iter().find(|it| it.id == id.0);
        let state = match (local, broker, member) {
            (Some(local), ..) if local.state != "running" => NodeState::Phase(&local.state),
            (_, Some(broker), _) if broker.is_fenced => NodeState::Down,
            (_, Some(broker), _) if broker.in_controlled_shutdown => NodeState::Phase("stopping"),
            (_, Some(_), _) if report.is_none() => NodeState::Silent,
            (_, None, Some(member)) if !member.is_heard() => NodeState::Down,
            (_, None, None) => NodeState::Unknown,
            _ => NodeState::Running,
        };
        let controller =
            if quorum.leader == Some(id.0) { "active controller" } else { "controller" };
        let roles = [broker.map(|_| "broker"), controllers.contains(&id).then_some(controller)];
        let endpoints =
            [broker.map(|it| &it.endpoints), image.controller(id).map(|it| &it.endpoints)];
        Node {
            id: id.0,
            roles: Vec::from_iter(roles.into_iter().flatten()).join(", "),
            rack: broker.and_then(|it| it.rack.as_deref()).map(str::to_owned),
            endpoints: endpoints.into_iter().flatten().flatten().cloned().collect(),
            state,
            local,
            report: report.unwrap_or_default(),
            leader_count: 0,
            replica_count: 0,
        }
    }))
}

pub fn count_replicas(nodes: &mut [Node<'_>], image: &Image) {
    for (_, _, partition) in image.topics().partitions() {
        for id in &partition.replicas {
            if let Ok(at) = nodes.binary_search_by_key(&id.0, |it| it.id) {
                nodes[at].replica_count += 1;
                nodes[at].leader_count += usize::from(partition.leader == Some(*id));
            }
        }
    }
}

impl Node<'_> {
    pub fn problem(&self) -> Option<Finding> {
        let (severity, advice) = match self.state {
            NodeState::Running | NodeState::Unknown => return None,
            NodeState::Phase("stopped") => {
                let error = self.local.and_then(|it| it.error.as_deref());
                (Severity::Fault, error.unwrap_or("Start it in the cluster's list of nodes."))
            }
            NodeState::Phase(_) => {
                (Severity::Note, "If this lasts, its log says what it waits for.")
            }
            NodeState::Down => (
                Severity::Fault,
                "Start it, or read in its log what it waits for. If it is gone for good, replace it \
                 or remove it from the cluster.",
            ),
            NodeState::Silent => (
                Severity::Warning,
                "It did not answer this page. Check that it runs, that the other brokers reach its \
                 advertised address, and that its console is on.",
            ),
        };
        Some(severity.finding(
            FindingKind::Node,
            format!("Node {} is {}.", self.id, self.state.name()),
            advice,
        ))
    }
}
