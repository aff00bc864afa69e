//! The console of one broker. It runs the pages.

use std::sync::{Arc, OnceLock};

use tokio::sync::Semaphore;

use crate::page::{PageResult, Route, RouteKind};
use crate::throttles::Throttles;
use crate::visit::{Purpose, Visit};
use crate::{AuditEntry, Frame, PageError, PageMemory, Params, Reply, Target};
use crate::{records, survey};
use ottla_base::env::Reservation;
use ottla_broker::{Broker, Dispatcher};
use ottla_cluster::BrokerPeers;
use ottla_lag::LagMeter;
use ottla_security::{Authorizer, ClientIdentity};

/// How many pages run at once.
const TURNS: usize = 8;

/// Returns the days that each TLS listener's certificate has left.
type CertificateSource = Box<dyn Fn() -> Vec<(String, f64)> + Send + Sync>;

pub struct ConsoleNode {
    pub broker: Arc<Broker>,
    pub certificates: OnceLock<CertificateSource>,
    pub(crate) authorizer: Option<Arc<dyn Authorizer>>,
    pub(crate) dispatcher: Dispatcher,
    pub(crate) peers: Arc<BrokerPeers>,
    pub(crate) lag: Arc<LagMeter>,
    pub(crate) survey: survey::Surveyor,
    pub(crate) records: records::RecordsState,
    pub(crate) throttles: Throttles,
    page_turns: Arc<Semaphore>,
}

pub struct PageRequest {
    pub is_post: bool,
    pub params: Params,
    /// The memory of `params`. A page goes on when its tab is closed, so it takes this along.
    pub reservation: Reservation,
    pub client: ClientIdentity,
    pub frame: Frame,
}

impl ConsoleNode {
    pub fn start(
        broker: &Arc<Broker>,
        authorizer: Option<Arc<dyn Authorizer>>,
        peers: Arc<BrokerPeers>,
        lag: Arc<LagMeter>,
    ) -> Arc<Self> {
        Arc::new(Self {
            broker: broker.clone(),
            dispatcher: Dispatcher::new(broker.clone(), authorizer.clone()),
            authorizer,
            peers,
            lag,
            certificates: OnceLock::new(),
            survey: Default::default(),
            records: Default::default(),
            throttles: Throttles::default(),
            page_turns: Arc::new(Semaphore::new(TURNS)),
        })
    }

    /// Returns `None` if the node stops. A caller that goes away leaves the line for a turn.
    pub async fn serve(self: Arc<Self>, request: PageRequest) -> Option<Reply> {
        let PageRequest { is_post, params, reservation, client, mut frame } = request;
        let found = Route::find(&params.path, is_post);
        frame.section = Some(found.map_or("", |(section, _)| section));
        let turn = self.page_turns.clone().acquire_owned().await;
        let tasks = self.broker.env.tasks.clone();
        let mut visit = Visit { client: Some(client), params, frame, ..Visit::of_node(self) };
        let serving = tasks.spawn_blocking(move || {
            let _turn = turn;
            let _reservation = reservation;
            let result = match found {
                None => Err(PageError::not_found("There is no page at this address.")),
                Some((_, route)) => run_route(route, &mut visit),
            };
            result.unwrap_or_else(|error| visit.frame.error_page(&error))
        });
        serving.await.ok()
    }

    pub fn memory(&self) -> PageMemory {
        let node_count = self.broker.config.load().process_node_count();
        PageMemory { headroom: self.broker.headroom.clone(), node_count }
    }

    pub(crate) fn refuse_if_read_only(&self) -> PageResult<()> {
        if self.broker.config.load().is_console_read_only() {
            return Err(PageError::denied(format!(
                "The console is read-only on node {}, because of ottla.console or --open.",
                self.broker.id
            )));
        }
        Ok(())
    }
}

fn run_route(route: &Route, visit: &mut Visit) -> PageResult {
    let run_unless_read_only =
        |visit: &Visit| visit.node.refuse_if_read_only().and_then(|()| (route.handler)(visit));
    visit.purpose = Purpose::View;
    match route.kind {
        RouteKind::Page | RouteKind::ReadByPost => (route.handler)(visit),
        RouteKind::Form => run_unless_read_only(visit),
        RouteKind::Change { target_fields } => {
            visit.purpose = Purpose::Change;
            let target = Target::of_form(&visit.params, target_fields);
            let entry = AuditEntry { client: visit.user()?, action: route.path, target };
            let reply = run_unless_read_only(visit);
            entry.log_reply(&reply);
            reply
        }
    }
}
