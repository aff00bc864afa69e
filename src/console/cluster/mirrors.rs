//! The lag and the failures of the closed mirrors that a broker leads, and the topics that it refuses.

use crate::parts::{Finding, FindingKind, Severity};
use crate::text::NumberText;
use crate::visit::Visit;
use ottla_base::common::TopicPartition;
use ottla_replica::MirrorStatus;
use ottla_security::{AclOperation, Resource};

pub fn findings(visit: &Visit) -> Vec<Finding> {
    let id = visit.broker().id;
    let mut copies = closed_partitions(visit);
    let failed = Vec::from_iter(copies.extract_if(.., |it| it.1.failure.is_some()));
    let silent = Vec::from_iter(copies.extract_if(.., |it| it.1.lag.is_none()));
    let mut findings = Vec::from_iter(refusal_finding(visit));
    if let Some((name, MirrorStatus { failure: Some(reason), .. })) = failed.first() {
        findings.push(Severity::Fault.finding(
            FindingKind::Mirror,
            format!(
                "The mirror of {} on node {id} has failed.",
                failed.len().count_of("partition")
            ),
            format!("{name}: {reason} “ottla tools mirror --describe” lists them all."),
        ));
    }
    if let Some((name, _)) = silent.first() {
        findings.push(Severity::Warning.finding(
            FindingKind::Mirror,
            format!("Nothing feeds {} on node {id}.", silent.len().count_of("mirrored partition")),
            format!("The lag of {name} is unknown. Check that “ottla tools mirror --follow” runs and reaches the source."),
        ));
    }
    if !copies.is_empty() {
        let lag = copies.iter().filter_map(|it| it.1.lag).fold(0, i64::saturating_add);
        findings.push(Severity::Note.finding(
            FindingKind::Mirror,
            format!(
                "Node {id} mirrors {}, with a lag of {}.",
                copies.len().count_of("partition"),
                lag.count_of("record")
            ),
            "Producers are refused there until “ottla tools mirror --cut-over” opens the topics.",
        ));
    }
    findings
}

fn refusal_finding(visit: &Visit) -> Option<Finding> {
    let broker = visit.broker();
    let mut reasons = broker.replicas.refused_mirrors.reasons(broker.env.clock.now());
    reasons.retain(|name, _| visit.allows(AclOperation::Describe, Resource::Topic(name)));
    let (name, reason) = reasons.first_key_value()?;
    Some(Severity::Fault.finding(
        FindingKind::Mirror,
        format!("Node {} refuses to mirror {}.", broker.id, reasons.len().count_of("topic")),
        format!("{name}: {reason} The warnings of “ottla tools mirror” name them all."),
    ))
}

fn closed_partitions(visit: &Visit) -> Vec<(TopicPartition, MirrorStatus)> {
    let (broker, image) = (visit.broker(), visit.image());
    let closed = image.topics().iter().filter(|topic| topic.is_closed());
    let visible =
        closed.filter(|it| visit.allows(AclOperation::Describe, Resource::Topic(&it.name)));
    let replicas = visible.flat_map(|topic| {
        topic
            .partitions
            .keys()
            .filter_map(|index| broker.replicas.topics.partition(&topic.name, *index))
    });
    let now = broker.env.clock.now();
    replicas.filter_map(|it| Some((it.name(), it.mirror_status(now)?))).collect()
}
