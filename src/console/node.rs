//! The console of one broker. It runs pages, and answers the queries of other brokers' pages.

use std::sync::{Arc, OnceLock};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use crate::page::{PageResult, Route};
use crate::visit::Visit;
use crate::{Frame, PageError, Params, Reply};
use crate::{clients, cluster, groups, records, survey, transactions, visit};
use ottla_broker::{Broker, Dispatcher, QueryMessage};
use ottla_cluster::BrokerPeers;
use ottla_security::{Authorizer, ClientIdentity, Principal};

/// How many pages run at once.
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
    pub(crate) peers: Arc<BrokerPeers>,
    pub(crate) survey: survey::Surveyor,
    pub(crate) records: records::RecordsState,
    page_turns: Arc<Semaphore>,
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

impl ConsoleNode {
    pub fn start(
        broker: &Arc<Broker>,
        authorizer: Option<Arc<dyn Authorizer>>,
        peers: Arc<BrokerPeers>,
    ) -> Arc<Self> {
        Arc::new(Self {
            broker: broker.clone(),
            dispatcher: Dispatcher::new(broker.clone(), authorizer.clone()),
            authorizer,
            peers,
            certificates: OnceLock::new(),
            survey: Default::default(),
            records: Default::default(),
            page_turns: Arc::new(Semaphore::new(TURNS)),
        })
    }

    /// Returns `None` if the node stops. A caller that goes away leaves the line for a turn.
    pub async fn serve(self: Arc<Self>, request: PageRequest) -> Option<Reply> {
        let PageRequest { is_post, params, client, mut frame } = request;
        let found = Route::find(&params.path, is_post);
        frame.section = Some(found.map_or("", |(section, _)| section));
        let turn = self.page_turns.clone().acquire_owned().await;
        let tasks = self.broker.env.tasks.clone();
        let visit = Visit { client: Some(client), params, frame, ..Visit::of_node(self) };
        let serving = tasks.spawn_blocking(move || {
            let _turn = turn;
            let result = match found {
                None => Err(PageError::not_found("There is no page at this address.")),
                Some((_, route)) if route.is_change && visit.frame.is_read_only => {
                    Err(PageError::denied("This console is read-only, because of ottla.console."))
                }
                Some((_, route)) => (route.handler)(&visit),
            };
            result.unwrap_or_else(|error| visit.frame.error_page(&error))
        });
        serving.await.ok()
    }

    /// Answers the query of another broker's page, unless the console is off. It blocks.
    pub fn answer_query(self: Arc<Self>, message: QueryMessage) -> Option<Vec<u8>> {
        let QueryMessage { user, name, json } = message;
        if !self.broker.config.load().console_access().is_on() {
            return None;
        }
        let route = QUERIES.into_iter().flatten().find(|route| route.0 == name)?;
        let client =
            user.map(|(name, host)| ClientIdentity { principal: Principal::user(name), host });
        route.1(&Visit { client, ..Visit::of_node(self) }, &json)
    }
}
