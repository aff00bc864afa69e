//! The console of one broker. It runs pages, and answers the queries of other brokers' pages.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::page::{PageResult, Route};
use crate::visit::Visit;
use crate::{Frame, PageError, Params, Reply};
use crate::{clients, cluster, groups, records, survey, transactions, visit};
use ottla_broker::{Broker, Dispatcher};
use ottla_cluster::BrokerPeers;
use ottla_security::{Authorizer, ClientIdentity, Principal};

/// How many pages run at once, and how many queries.
const TURNS: usize = 8;

const QUERIES: [&[QueryRoute]; 7] = [
    visit::QUERIES,
    clients::QUERIES,
    cluster::QUERIES,
    groups::QUERIES,
    records::QUERIES,
    survey::QUERIES,
    transactions::QUERIES,
];

/// Returns the days that each TLS listener's certificate has left.
type CertificateSource = Box<dyn Fn() -> Vec<(String, f64)> + Send + Sync>;

pub struct ConsoleNode {
    pub broker: Arc<Broker>,
    pub certificates: OnceLock<CertificateSource>,
    pub(crate) authorizer: Option<Arc<dyn Authorizer>>,
    pub(crate) dispatcher: Dispatcher,
    pub(crate) peers: BrokerPeers,
    pub(crate) survey: survey::Surveyor,
    pub(crate) records: records::RecordsState,
    /// Pages wait for queries, so the two must not wait for the same turns.
    page_turns: Arc<Semaphore>,
    query_turns: Arc<Semaphore>,
}

pub struct PageRequest {
    pub is_post: bool,
    pub params: Params,
    pub client: ClientIdentity,
    pub frame: Frame,
}

/// A question that a page can put to any broker, which answers it with the user's rights and asks
/// nobody else. List it in its screen's `QUERIES`.
pub(crate) trait Query: Serialize + DeserializeOwned {
    const NAME: &'static str;
    type Answer: Serialize + DeserializeOwned;

    fn answer(&self, visit: &Visit) -> PageResult<Self::Answer>;
}

pub(crate) struct QueryRoute(&'static str, fn(&Visit, &str) -> Option<Vec<u8>>);

impl QueryRoute {
    pub const fn of<Q: Query>() -> Self {
        Self(Q::NAME, |visit, json| {
            serde_json::to_vec(&serde_json::from_str::<Q>(json).ok()?.answer(visit)).ok()
        })
    }
}

/// The message of an OttlaConsole request.
#[derive(Serialize, Deserialize)]
pub(crate) struct QueryMessage {
    pub user: Option<(String, IpAddr)>,
    pub name: String,
    pub json: String,
}

impl ConsoleNode {
    pub fn start(
        broker: &Arc<Broker>,
        authorizer: Option<Arc<dyn Authorizer>>,
        peers: BrokerPeers,
    ) -> Arc<Self> {
        let node = Arc::new(Self {
            broker: broker.clone(),
            dispatcher: Dispatcher::new(broker.clone(), authorizer.clone()),
            authorizer,
            peers,
            certificates: OnceLock::new(),
            survey: Default::default(),
            records: Default::default(),
            page_turns: Arc::new(Semaphore::new(TURNS)),
            query_turns: Arc::new(Semaphore::new(TURNS)),
        });
        survey::register_gauges(&node);
        let weak = Arc::downgrade(&node);
        broker.console_queries.get_or_init(|| {
            Box::new(move |message| {
                let node = weak.upgrade();
                Box::pin(async move { node?.answer_query(message).await })
            })
        });
        node
    }

    /// Returns `None` if the node stops. A caller that goes away leaves the line for a turn.
    pub async fn serve(self: Arc<Self>, request: PageRequest) -> Option<Reply> {
        let PageRequest { is_post, params, client, mut frame } = request;
        let found = Route::find(&params.path, is_post);
        frame.section = Some(found.map_or("", |(section, _)| section));
        let turns = self.page_turns.clone();
        let visit = Visit { client: Some(client), params, frame, ..Visit::of_node(self) };
        let serving = run_blocking(visit, turns, move |visit| {
            let result = match found {
                None => Err(PageError::not_found("There is no page at this address.")),
                Some((_, route)) if route.is_change && visit.frame.is_read_only => {
                    Err(PageError::denied("This console is read-only, because of ottla.console."))
                }
                Some((_, route)) => (route.handler)(visit),
            };
            Some(result.unwrap_or_else(|error| visit.frame.error_page(&error)))
        });
        serving.await
    }

    async fn answer_query(self: Arc<Self>, message: Bytes) -> Option<Bytes> {
        let QueryMessage { user, name, json } = serde_json::from_slice(&message).ok()?;
        // The metrics of lag need this one query even where the pages are off.
        if name != survey::LogsQuery::NAME && !self.broker.config.load().console_access().is_on() {
            return None;
        }
        let route = QUERIES.into_iter().flatten().find(|route| route.0 == name)?;
        let client =
            user.map(|(name, host)| ClientIdentity { principal: Principal::user(name), host });
        let turns = self.query_turns.clone();
        let visit = Visit { client, ..Visit::of_node(self) };
        run_blocking(visit, turns, move |visit| route.1(visit, &json).map(Bytes::from)).await
    }
}

async fn run_blocking<T: Send + 'static>(
    visit: Visit,
    turns: Arc<Semaphore>,
    work: impl FnOnce(&Visit) -> Option<T> + Send + 'static,
) -> Option<T> {
    let turn = turns.acquire_owned().await;
    let task = visit.broker().env.tasks.clone().spawn_blocking(move || {
        let _turn = turn;
        work(&visit)
    });
    task.await.ok()?
}
