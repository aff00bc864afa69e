//! What clients do, and why they fail.
//!
//! - `census.rs` asks all brokers, and joins what they have seen of each client.
//! - `addresses.rs` finds the clients that never came to the address that they were told.
//! - `errors.rs` decides whether an error lasts, and puts it into sentences.
//! - `pages.rs` has the list and the page of a client.

mod addresses;
mod census;
mod errors;
mod pages;

use std::collections::{BTreeMap, BTreeSet};

use crate::page::Route;
use crate::parts::{Finding, FindingKind, Severity};
use crate::query::QueryRoute;
use crate::survey::{GroupSurvey, Survey};
use crate::text::NumberText;
use crate::visit::Visit;
use census::{ActivityQuery, Census, Client};
use ottla_base::common::CompactSort;
use ottla_broker::activity::{FailureKind, RECENT_MS, SecurityFault, Subject, shorten};

const FINDINGS_MAX: usize = 4;

pub const ROUTES: &[Route] =
    &[Route::get("clients", pages::list), Route::get("client", pages::show)];
pub const QUERIES: &[QueryRoute] = &[QueryRoute::of::<ActivityQuery>()];

/// The findings of clients that agree in this have the same remedy.
#[derive(PartialEq)]
enum Trouble<'a> {
    Address { listener: &'a str },
    Denial { principal: &'a str, subject: Option<&'a Subject> },
    Error(FailureKind, Option<SecurityFault>),
}

/// What the front page says of clients.
pub fn problems(visit: &Visit) -> Vec<Finding> {
    let Ok(mut census) = Census::take(visit, None) else { return Vec::new() };
    let survey = Survey::recent(visit);
    for client in &mut census.clients {
        for subject in &client.subjects {
            if let Subject::Group(id) = subject
                && let Some(group) = survey.group(id)
            {
                client.errors.retain(|it| !it.is_told_by(group));
            }
        }
    }
    problems_in(&census)
}

fn problems_in(census: &Census) -> Vec<Finding> {
    let findings =
        census.clients.iter().flat_map(|client| recent_findings(census, client, &|_| true));
    summarize(findings.collect())
}

/// What has lately gone wrong for the clients that consume, or try to, in a group.
pub fn findings_of_group(
    visit: &Visit,
    group_id: &str,
    survey: Option<&GroupSurvey>,
) -> Vec<Finding> {
    let Ok(census) = Census::take(visit, None) else { return Vec::new() };
    let group = Subject::Group(shorten(group_id));
    let clients = census.clients.iter().filter(|client| client.subjects.contains(&group));
    // Producers and other groups may have the same client id.
    let concerns = |error: &errors::ClientError| {
        error.concerns_consumer_in(&group) && !survey.is_some_and(|it| error.is_told_by(it))
    };
    summarize(clients.flat_map(|client| recent_findings(&census, client, &concerns)).collect())
}

/// A right that the consumers of each group lack, by the group's shortened id.
pub fn denials_by_group(visit: &Visit) -> BTreeMap<String, Finding> {
    let mut denials = BTreeMap::new();
    for client in Census::take(visit, None).map(|it| it.clients).unwrap_or_default() {
        for error in client.errors.iter().filter(|it| it.is_denial() && it.lasts()) {
            for subject in &client.subjects {
                if let Subject::Group(id) = subject
                    && error.concerns_consumer_in(subject)
                {
                    denials.entry(id.clone()).or_insert_with(|| {
                        Severity::Warning.finding(
                            FindingKind::ClientError,
                            &error.fact,
                            &error.advice,
                        )
                    });
                }
            }
        }
    }
    denials
}

fn address_finding<'a>(census: &Census, client: &'a Client) -> Option<(Trouble<'a>, Finding)> {
    Some((Trouble::Address { listener: &client.key.listener }, addresses::finding(census, client)?))
}

fn error_finding<'a>(client: &'a Client, error: &'a errors::ClientError) -> (Trouble<'a>, Finding) {
    let failure = &error.failure;
    let trouble = if error.is_denial() {
        Trouble::Denial { principal: &client.key.principal, subject: failure.subject.as_ref() }
    } else {
        Trouble::Error(failure.kind, failure.security_fault)
    };
    let time = match error.lasting_ms {
        Some(ms) => format!("for {} now", ms.duration_text()),
        None => error.age_ms.ago_text(),
    };
    let fact = format!("{}, {time}: {}", client.title(), error.fact);
    let hint = if error.command.is_some() { " The client's page has the command." } else { "" };
    (
        trouble,
        Severity::Warning.finding(FindingKind::ClientError, fact, error.advice.clone() + hint),
    )
}

fn recent_findings<'a>(
    census: &Census,
    client: &'a Client,
    concerns: &dyn Fn(&errors::ClientError) -> bool,
) -> Vec<(Trouble<'a>, Finding)> {
    let errors = client.errors.iter().filter(|it| it.lasts() && concerns(it));
    let errors = errors.map(|it| error_finding(client, it));
    let is_recent = client.open_connections > 0 || client.age_ms < RECENT_MS;
    let address = address_finding(census, client)
        .filter(|(_, it)| is_recent && it.severity != Severity::Note);
    address.into_iter().chain(errors).map(|(trouble, it)| (trouble, it.at(client.link()))).collect()
}

/// Keeps the gravest few, and one of those that have the same remedy.
fn summarize(mut findings: Vec<(Trouble<'_>, Finding)>) -> Vec<Finding> {
    findings.compact_sort_by_key(|(_, it)| it.severity);
    let mut troubles = Vec::new();
    let mut shown: Vec<Finding> = Vec::new();
    let mut other_links = BTreeSet::new();
    for (trouble, finding) in findings {
        if shown.len() < FINDINGS_MAX && !troubles.contains(&trouble) {
            troubles.push(trouble);
            shown.push(finding);
        } else {
            other_links.insert(finding.link);
        }
    }
    other_links.retain(|link| shown.iter().all(|it| it.link != *link));
    if !other_links.is_empty() {
        let fact = format!(
            "Something has also gone wrong for {}.",
            other_links.len().count_of("other client")
        );
        shown.push(
            Severity::Note
                .finding(
                    FindingKind::Remainder,
                    fact,
                    "The list of clients begins with those that fail.",
                )
                .at("clients"),
        );
    }
    shown
}
