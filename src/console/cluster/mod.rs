//! The cluster's page, and what is wrong with its nodes and partitions.
//!
//! - `nodes.rs`: each node's roles and state. `quorum.rs`: the controllers' progress.
//! - `report.rs`: what only a broker itself knows, such as its disks and certificates.
//! - `health.rs`: partitions that lack a leader or replicas.

mod health;
mod mirrors;
mod nodes;
mod quorum;
mod report;

use askama::Template;

use crate::Frame;
use crate::page::{PageResult, Route};
use crate::parts::{Finding, FindingKind, Severity};
use crate::query::QueryRoute;
use crate::text::NumberText;
use crate::visit::Visit;
use nodes::Node;
use ottla_base::common::CompactSort;
use ottla_security::{AclOperation, Resource};
use quorum::Quorum;

pub use health::{PartitionHealth, partition_problems};

pub const ROUTES: &[Route] = &[Route::get("cluster", show)];
pub const QUERIES: &[QueryRoute] = &[QueryRoute::of::<report::ReportQuery>()];

#[derive(Template)]
#[template(path = "cluster/page.html")]
struct ClusterPage<'a> {
    frame: &'a Frame,
    cluster_id: &'a str,
    own_id: i32,
    findings: Vec<Finding>,
    has_certificates: bool,
    nodes: Vec<Node<'a>>,
    quorum: Quorum,
}

fn show(visit: &Visit) -> PageResult {
    visit.require(AclOperation::Describe, Resource::Cluster)?;
    let quorum = Quorum::describe(visit);
    let mut nodes = nodes::list(visit, &quorum);
    nodes::count_replicas(&mut nodes, &visit.image());
    let mut findings = Vec::from_iter(node_problems(&quorum, &nodes).chain(other_problems(visit)));
    findings.compact_sort_by_key(|it| it.severity);
    let page = ClusterPage {
        frame: &visit.frame,
        cluster_id: &visit.broker().cluster_id,
        own_id: visit.broker().id.0,
        findings,
        has_certificates: nodes.iter().any(|it| !it.report.certificates.is_empty()),
        nodes,
        quorum,
    };
    visit.live_page("Cluster", &page)
}

/// What the front page says of this.
pub fn problems(visit: &Visit) -> Vec<Finding> {
    if !visit.allows(AclOperation::Describe, Resource::Cluster) {
        return other_problems(visit);
    }
    let quorum = Quorum::describe(visit);
    let nodes = nodes::list(visit, &quorum);
    node_problems(&quorum, &nodes).map(|it| it.at("cluster")).chain(other_problems(visit)).collect()
}

fn node_problems(quorum: &Quorum, nodes: &[Node<'_>]) -> impl Iterator<Item = Finding> {
    let reported = nodes.iter().flat_map(|it| it.report.findings.iter().cloned());
    quorum.problem().into_iter().chain(nodes.iter().filter_map(Node::problem)).chain(reported)
}

/// The findings that other pages say more of.
fn other_problems(visit: &Visit) -> Vec<Finding> {
    let mut findings = partition_problems(visit, visit.image().topics().iter());
    let fault_count = visit.broker().test_hooks.as_ref().map_or(0, |it| it.faults().len());
    if fault_count > 0 && visit.allows(AclOperation::Alter, Resource::Cluster) {
        let fact = format!("A test has set {}.", fault_count.count_of("fault"));
        let advice = "Requests fail or wait on purpose. Clear the faults when the test is over.";
        findings.push(
            Severity::Warning.finding(FindingKind::InjectedFault, fact, advice).at("testing"),
        );
    }
    findings
}
