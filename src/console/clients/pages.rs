//! The list of clients, and the page of all clients with one id.

use std::collections::BTreeSet;

use askama::Template;

use super::addresses::{self, address_text};
use super::census::{Census, Client};
use super::errors::{ClientError, code_name};
use crate::Params;
use crate::page::PageResult;
use crate::params::Pager;
use crate::parts::{Finding, Severity};
use crate::text::{NumberText, link};
use crate::visit::Visit;
use ottla_base::common::{CompactSort, IntoBTree};
use ottla_broker::activity::{RequestEntry, Subject, shorten};
use ottla_protocol::api::ApiKey;

/// The most errors, and the most requests, on the page of a client.
const ROWS_MAX: usize = 100;

struct ClientRow<'a> {
    client: &'a Client,
    /// What is wrong in a few words, or nothing.
    trouble: &'static str,
    /// Whether it may be stuck at its addresses, though a tool that lists topics looks the same.
    is_unconfirmed: bool,
    error_count: u64,
}

impl<'a> ClientRow<'a> {
    fn new(census: &Census, client: &'a Client) -> Self {
        let errors = || client.errors.iter().filter(|it| !it.is_routine);
        let finding = addresses::finding(census, client);
        let is_unconfirmed = finding.is_some() && client.roles().is_empty();
        let trouble = match finding.as_ref().filter(|it| it.severity != Severity::Note) {
            Some(_) => "address not reached",
            None => errors().find(|it| !it.is_solved).map_or("", ClientError::name),
        };
        Self { client, trouble, is_unconfirmed, error_count: errors().map(|it| it.count).sum() }
    }
}

#[derive(Template)]
#[template(path = "clients/list.html")]
struct ListPage<'a> {
    params: &'a Params,
    census: &'a Census,
    findings: Vec<Finding>,
    rows: Vec<ClientRow<'a>>,
    pager: Pager,
    is_partial: bool,
}

pub fn list(visit: &Visit) -> PageResult {
    let (census, params) = (&Census::take(visit, None)?, &visit.params);
    let matches = params.name_filter();
    let clients = census.clients.iter().filter(|Client { key, subjects, .. }| {
        [&key.id, &key.software, &key.principal, &key.host.to_string()]
            .into_iter()
            .any(|it| matches(it.as_str()))
            || subjects.iter().any(|it| matches(it.resource().name()))
    });
    let mut rows = Vec::from_iter(clients.map(|client| ClientRow::new(census, client)));
    rows.compact_sort_by_key(|row| row.trouble.is_empty());
    let pager = params.paginate(&mut rows);
    let mut findings = super::problems_in(census);
    findings.retain(|it| it.severity != Severity::Note && !params.has("q"));
    let is_partial = census.nodes.values().any(|it| it.report.is_partial);
    visit.live_page("Clients", &ListPage { params, census, findings, rows, pager, is_partial })
}

struct RequestRow<'a> {
    node_id: i32,
    age_ms: i64,
    entry: &'a RequestEntry,
}

impl RequestRow<'_> {
    fn api(&self) -> &'static str {
        ApiKey::try_from(self.entry.api_key).map_or("Unknown", ApiKey::name)
    }

    fn error(&self) -> Option<&'static str> {
        (self.entry.error_code != 0).then(|| code_name(self.entry.error_code))
    }

    fn mean(&self) -> String {
        micros_text(self.entry.total_us / self.entry.count.max(1))
    }

    fn longest(&self) -> String {
        micros_text(self.entry.longest_us)
    }
}

fn micros_text(us: u64) -> String {
    if us < 10_000 { format!("{:.1} ms", us as f64 / 1e3) } else { (us / 1000).duration_text() }
}

#[derive(Template)]
#[template(path = "clients/client.html")]
struct ClientPage<'a> {
    name: &'a str,
    census: &'a Census,
    findings: Vec<Finding>,
    clients: Vec<&'a Client>,
    pager: Pager,
    subjects: BTreeSet<Subject>,
    errors: Vec<&'a ClientError>,
    routine_errors: Vec<&'a ClientError>,
    requests: Vec<RequestRow<'a>>,
}

impl ClientPage<'_> {
    fn link_to(&self, subject: &Subject) -> String {
        match subject {
            Subject::Topic(name) => link("records", &[("topic", name)]),
            Subject::Group(id) => link("group", &[("id", id)]),
            Subject::TransactionalId(id) => link("transactions", &[("q", id)]),
        }
    }

    fn kind_of(&self, subject: &Subject) -> &'static str {
        match subject {
            Subject::Topic(_) => "topic",
            Subject::Group(_) => "group",
            Subject::TransactionalId(_) => "transaction",
        }
    }
}

/// An id that nobody has used has a page too, so that a client can be watched from its start.
pub fn show(visit: &Visit) -> PageResult {
    let id = shorten(visit.params.get("id"));
    let census = &Census::take(visit, Some(&id))?;
    let mut clients = Vec::from_iter(census.clients.iter().filter(|it| it.key.id == id));
    let findings = super::summarize(
        clients.iter().filter_map(|it| super::address_finding(census, it)).collect(),
    );
    let mut errors = Vec::from_iter(clients.iter().copied().flat_map(|it| &it.errors));
    errors.compact_sort_by_key(|it| (it.is_routine, it.age_ms));
    let (routine_errors, errors) = errors.into_iter().take(ROWS_MAX).partition(|it| it.is_routine);
    let requests = clients.iter().copied().flat_map(|it| &it.sightings).flat_map(|it| {
        it.report.requests.iter().map(move |entry| RequestRow {
            node_id: it.node_id,
            age_ms: it.now_ms - entry.last_ms,
            entry,
        })
    });
    let mut requests = Vec::from_iter(requests);
    requests.compact_sort_by_key(|it| it.age_ms);
    requests.truncate(ROWS_MAX);
    let pager = visit.params.paginate(&mut clients);
    let subjects =
        clients.iter().flat_map(|it| &it.subjects).take(ROWS_MAX).cloned().into_btree_set();
    let name = if id.is_empty() { "(no client id)" } else { id.as_str() };
    visit.live_page(
        name,
        &ClientPage {
            name,
            census,
            findings,
            clients,
            pager,
            subjects,
            errors,
            routine_errors,
            requests,
        },
    )
}
