//! The queries that a node takes from the consoles of other nodes, and the rules for taking them.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::audit::{AuditEntry, Target};
use crate::page::PageResult;
use crate::visit::{Purpose, Visit};
use crate::{ConsoleNode, PageError};
use crate::{
    broker_settings, clients, cluster, groups, records, schemas, survey, topics, transactions,
};
use ottla_broker::QueryMessage;
use ottla_security::{ClientIdentity, Principal};

const QUERIES: &[&[QueryRoute]] = &[
    broker_settings::QUERIES,
    clients::QUERIES,
    cluster::QUERIES,
    groups::QUERIES,
    records::QUERIES,
    schemas::QUERIES,
    survey::QUERIES,
    topics::QUERIES,
    transactions::QUERIES,
];

/// A question that a page can put to any broker, which answers it with the user's rights and asks
/// nobody else. List it in its screen's `QUERIES`.
///
/// Other releases ignore the fields that they do not know, so a new meaning needs a new name.
pub(crate) trait Query: Serialize + DeserializeOwned {
    const NAME: &'static str;
    type Answer: Serialize + DeserializeOwned;

    fn answer(&self, visit: &Visit) -> PageResult<Self::Answer>;
}

/// A query that changes something. It fails with an error, because any answer is logged as a success.
pub(crate) trait Change: Query {
    fn target(&self) -> Target;
}

pub(crate) struct QueryRoute {
    name: &'static str,
    purpose: Purpose,
    /// Takes and returns JSON.
    answer: fn(&Visit, &str) -> PageResult<Vec<u8>>,
}

impl QueryRoute {
    /// A query that reads for a user's page.
    pub const fn of<Q: Query>() -> Self {
        Self { name: Q::NAME, purpose: Purpose::View, answer: answer_read::<Q> }
    }

    /// A query that the background sampling needs too, which has no user.
    pub const fn for_sampling<Q: Query>() -> Self {
        Self { purpose: Purpose::Sampling, ..Self::of::<Q>() }
    }

    pub const fn change<Q: Change>() -> Self {
        Self { name: Q::NAME, purpose: Purpose::Change, answer: answer_change::<Q> }
    }

    pub const fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    fn find(name: &str) -> Option<&'static Self> {
        QUERIES.iter().copied().flatten().find(|route| route.name == name)
    }

    pub fn is_change(name: &str) -> bool {
        Self::find(name).is_some_and(|route| route.purpose == Purpose::Change)
    }
}

fn answer_read<Q: Query>(visit: &Visit, json: &str) -> PageResult<Vec<u8>> {
    let query: Q = serde_json::from_str(json).map_err(|_| visit.node.unknown_query())?;
    encode_answer(query.answer(visit)?)
}

fn answer_change<Q: Change>(visit: &Visit, json: &str) -> PageResult<Vec<u8>> {
    let query: Q = serde_json::from_str(json).map_err(|_| visit.node.unknown_query())?;
    let entry = AuditEntry { client: visit.user()?, action: Q::NAME, target: query.target() };
    let answer = visit.node.refuse_if_read_only().and_then(|()| query.answer(visit));
    entry.log_answer(answer.as_ref().err());
    encode_answer(answer?)
}

fn encode_answer(answer: impl Serialize) -> PageResult<Vec<u8>> {
    serde_json::to_vec(&PageResult::Ok(answer)).map_err(PageError::unavailable)
}

impl ConsoleNode {
    /// Answers another broker with a result in JSON. It blocks.
    pub fn answer_query(self: Arc<Self>, message: QueryMessage) -> Option<Vec<u8>> {
        let encode_error = |error| serde_json::to_vec(&PageResult::<()>::Err(error));
        self.route_query(message).or_else(encode_error).ok()
    }

    fn route_query(self: Arc<Self>, message: QueryMessage) -> PageResult<Vec<u8>> {
        let QueryMessage { user, name, json } = message;
        if !self.broker.config.load().console_access().is_on() {
            return Err(PageError::unavailable(format!(
                "This needs node {}, whose console is off. Turn it on with ottla.console.",
                self.broker.id
            )));
        }
        let route = QueryRoute::find(&name).ok_or_else(|| self.unknown_query())?;
        let client =
            user.map(|(name, host)| ClientIdentity { principal: Principal::user(name), host });
        let visit = Visit { client, purpose: route.purpose, ..Visit::of_node(self) };
        if route.purpose != Purpose::Sampling {
            visit.user()?;
        }
        (route.answer)(&visit, &json)
    }

    fn unknown_query(&self) -> PageError {
        PageError::unavailable(format!(
            "Node {} cannot do this for a node of another release. Use its own console, or finish the upgrade.",
            self.broker.id
        ))
    }
}
