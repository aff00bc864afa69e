//! What only a broker itself knows: its disks, its certificates and its memory.

use std::collections::HashSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::page::PageResult;
use crate::parts::{Finding, FindingKind, Severity};
use crate::query::Query;
use crate::text::{DAY_MS, NumberText};
use crate::visit::Visit;
use ottla_base::common::BrokerId;
use ottla_broker::Broker;
use ottla_replica::LogDirDescription;
use ottla_security::{AclOperation, Resource};

/// The same as in the alert `OttlaCertificateExpires`.
const EXPIRY_WARNING_MS: i64 = 14 * DAY_MS;
/// Lower than in the alert, because the disk of a laptop is often nine tenths full.
const FREE_PERCENT_MIN: u64 = 5;
/// With the default interval, this makes the limit of the alert `OttlaUploadsLag`.
const UPLOAD_DELAY_MAX: Duration = Duration::from_secs(540);

#[derive(Serialize, Deserialize)]
pub struct ReportQuery;

#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    pub version: String,
    pub disks: Vec<Disk>,
    pub certificates: Vec<Certificate>,
    pub findings: Vec<Finding>,
}

impl Query for ReportQuery {
    const NAME: &'static str = "node-report";
    type Answer = Report;

    fn answer(&self, visit: &Visit) -> PageResult<Report> {
        visit.require(AclOperation::Describe, Resource::Cluster)?;
        let broker = visit.broker();
        let dirs = broker.replicas.log_dirs.describe(Some(&HashSet::new()));
        let disks = Vec::from_iter(dirs.into_iter().map(Disk::new));
        let listeners = visit.node.certificates.get().into_iter().flat_map(|list| list());
        let certificates = Vec::from_iter(listeners.map(|(listener, days)| {
            let left_ms = (days * DAY_MS as f64) as i64;
            Certificate { listener, left_ms, expiry_ms: visit.now_ms().saturating_add(left_ms) }
        }));
        let mut findings = broker_problems(broker);
        findings.extend(registry_problem(visit));
        findings.extend(bucket_problem(broker));
        findings.extend(super::mirrors::findings(visit));
        findings.extend(disks.iter().filter_map(|it| it.problem(broker.id)));
        findings.extend(certificates.iter().filter_map(|it| it.problem(broker.id)));
        Ok(Report { version: env!("CARGO_PKG_VERSION").to_owned(), disks, certificates, findings })
    }
}

fn registry_problem(visit: &Visit) -> Option<Finding> {
    let failure = visit.broker().registry_failure()?;
    let fact = format!("Node {} cannot serve all schemas.", visit.broker().id);
    Some(Severity::Fault.finding(FindingKind::Registry, fact, failure))
}

fn bucket_problem(broker: &Broker) -> Option<Finding> {
    let (id, remote) = (broker.id, broker.replicas.reader.remote.get()?);
    let lag_max = broker.config.load().remote.upload_interval.saturating_add(UPLOAD_DELAY_MAX);
    match remote.waiting_count() {
        0 => (remote.lag() > lag_max).then(|| {
            Severity::Warning.finding(
                FindingKind::Disk,
                format!("The uploads of node {id} to the bucket have fallen behind."),
                "Its disks fill up, and a restore would lack the newer records. Its log names any error.",
            )
        }),
        count => Some(Severity::Fault.finding(
            FindingKind::Replication,
            format!("Node {id} waits for the bucket before it serves {}.", count.count_of("partition")),
            "After a restore, this ends with the downloads. Otherwise its log names the cause.",
        )),
    }
}

fn broker_problems(broker: &Broker) -> Vec<Finding> {
    let (id, corrupt_count) = (broker.id, broker.metrics.corrupt_segments.get());
    let mut findings = Vec::new();
    if broker.headroom.is_exhausted() {
        findings.push(Severity::Fault.finding(
            FindingKind::Memory,
            format!("Node {id} has reached its memory ceiling."),
            "It has no room for new partitions, groups or producers. Delete some, or raise \
             ottla.memory.max.bytes or the limit of its container.",
        ));
    }
    if let Some(explanation) = broker.controller.stall().explanation() {
        findings.push(Severity::Fault.finding(
            FindingKind::Node,
            format!("The metadata of node {id} has stalled."),
            explanation,
        ));
    }
    if corrupt_count > 0 {
        findings.push(Severity::Fault.finding(
            FindingKind::Corruption,
            format!("Node {id} has {}.", corrupt_count.count_of("corrupt segment")),
            "Its log names the offsets. Start any other replica that has them, and it repairs itself.",
        ));
    }
    findings
}

#[derive(Default, Serialize, Deserialize)]
pub struct Disk {
    pub path: String,
    pub is_online: bool,
    pub is_cordoned: bool,
    pub total_bytes: u64,
    pub free_bytes: u64,
    reserve_bytes: u64,
}

impl Disk {
    fn new(dir: LogDirDescription) -> Self {
        let Some(online) = dir.online else { return Self { path: dir.path, ..Self::default() } };

        Self {
            path: dir.path,
            is_online: true,
            is_cordoned: online.is_cordoned,
            total_bytes: online.space.total_bytes,
            free_bytes: online.space.usable_bytes,
            reserve_bytes: online.reserve_bytes,
        }
    }

    pub(crate) fn used_percent(&self) -> u64 {
        100_u64.saturating_sub(self.free_bytes / (self.total_bytes / 100).max(1))
    }

    /// What is wrong with it, in a word.
    pub fn trouble(&self) -> Option<(Severity, &'static str)> {
        // Writes stop just above the reserve, where the next batch no longer fits.
        let room_bytes = self.free_bytes.saturating_sub(self.reserve_bytes);
        if !self.is_online {
            Some((Severity::Fault, "offline"))
        } else if room_bytes < 1 << 20 {
            Some((Severity::Fault, "full"))
        } else {
            (room_bytes < self.total_bytes / 100 * FREE_PERCENT_MIN)
                .then_some((Severity::Warning, "nearly full"))
        }
    }

    fn problem(&self, id: BrokerId) -> Option<Finding> {
        let (severity, state) = self.trouble()?;
        let advice = if self.is_online {
            format!(
                "It has {} free, and producers are refused at {} (ottla.disk.reserve.bytes). Free \
                 some space, delete topics or lower their retention.",
                self.free_bytes.bytes_text(),
                self.reserve_bytes.bytes_text()
            )
        } else {
            "It has failed, and the node's log says how. Repair or replace it, and restart the node.".to_owned()
        };
        Some(severity.finding(
            FindingKind::Disk,
            format!("The disk of {} on node {id} is {state}.", self.path),
            advice,
        ))
    }
}

#[derive(Serialize, Deserialize)]
pub struct Certificate {
    pub listener: String,
    left_ms: i64,
    expiry_ms: i64,
}

impl Certificate {
    pub fn severity(&self) -> Option<Severity> {
        match self.left_ms {
            ..0 => Some(Severity::Fault),
            0..EXPIRY_WARNING_MS => Some(Severity::Warning),
            _ => None,
        }
    }

    pub fn state(&self) -> String {
        let verb = if self.left_ms < 0 { "expired" } else { "expires" };
        format!("{verb} {}", self.left_ms.saturating_neg().ago_text())
    }

    pub(crate) fn last_day(&self) -> String {
        self.expiry_ms.time_text().chars().take_while(|it| *it != ' ').collect()
    }

    fn problem(&self, id: BrokerId) -> Option<Finding> {
        Some(self.severity()?.finding(
            FindingKind::Certificate,
            format!(
                "The certificate of the listener {} on node {id} {}.",
                self.listener,
                self.state()
            ),
            "Clients refuse an expired certificate. Replace the file of its key store; the node \
             takes it without a restart, or logs why not.",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_full_when_only_its_reserve_is_left() {
        let states = [0, 32, 60, 100].map(|free_mib| {
            let (free_bytes, reserve_bytes) = (free_mib << 20, 32 << 20);
            let disk = Disk {
                is_online: true,
                total_bytes: 1 << 30,
                free_bytes,
                reserve_bytes,
                ..Disk::default()
            };
            disk.trouble().map(|it| it.1)
        });
        assert_eq!(states, [Some("full"), Some("full"), Some("nearly full"), None]);
    }
}
