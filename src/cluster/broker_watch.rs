//! Fences a killed broker at once, instead of when its session expires (decision D18).
//!
//! Every controller holds a silent connection to every other broker. A process that ends closes it,
//! and its port then refuses a new one. A host that falls silent does neither, and is left to the
//! session timeout. So is an address that this controller has never reached, and one that accepts
//! a connection but not this node's login.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::RETRY_DELAY_MAX;
use super::client::LocalController;
use super::raft_transport::to_io_error;
use ottla_base::env::AbortOnDropHandle;
use ottla_base::machine::Journal;
use ottla_config::SecurityProtocol;
use ottla_controller::FenceBrokerParams;
use ottla_metadata::{BrokerRegistration, Publisher};
use ottla_net::{PeerConnector, PeerPool, PeerPurpose};
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_quorum::ProcessWatch;

/// Watches the unfenced brokers of `publisher` on their `listener`, until the future is dropped.
/// A node that is `draining` fences nobody, because the others may be stopping with it.
pub async fn watch_brokers(
    connector: PeerConnector,
    controller: LocalController,
    publisher: Arc<Publisher>,
    listener: String,
    draining: Arc<AtomicBool>,
) {
    let mut applied = publisher.applied_offset();
    let mut watches: BTreeMap<_, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        let image = publisher.image();
        // Without other replicas, nobody could take over, and clients are better off waiting.
        let others =
            image.alive_brokers().filter(|it| it.id != controller.id && image.has_replication());
        let mut previous = std::mem::take(&mut watches);
        for broker in others {
            let Some(route) = route_to(broker, &listener, &connector) else { continue };
            let target = FenceBrokerParams { id: broker.id, broker_epoch: broker.epoch };
            let tasks = &connector.env().tasks;
            let start =
                || tasks.spawn_control(watch(controller.clone(), target, route, draining.clone()));
            let key = (broker.id, broker.epoch);
            let task = previous.remove(&key).unwrap_or_else(|| AbortOnDropHandle::new(start()));
            watches.insert(key, task);
        }
        drop((previous, image));
        // The sender lives in `publisher`, so waiting cannot fail.
        let _ = applied.changed().await;
    }
}

pub(super) struct Route {
    pub address: String,
    pub connector: PeerConnector,
    pub can_log_in: bool,
}

/// A node that is only a controller need not know which listener the brokers use among themselves,
/// nor have a login for it. A bare socket shows just as well whether the port is open, but the broker
/// closes it when the time for a login is over.
pub(super) fn route_to(
    broker: &BrokerRegistration,
    listener: &str,
    own: &PeerConnector,
) -> Option<Route> {
    let named = broker.endpoints.iter().find(|endpoint| *endpoint.name == *listener);
    let endpoint = named.or(broker.endpoints.first())?;
    let has_login = named.is_some() && endpoint.security_protocol == own.protocol() as i16;
    // An address from before the registration may be another broker's by now, and the watch could
    // not tell. So it has a dialer of its own.
    let plaintext = PeerConnector::plaintext(own.env());
    Some(Route {
        address: endpoint.address(),
        connector: if has_login { own.clone().with_dialer_of(&plaintext) } else { plaintext },
        can_log_in: has_login || endpoint.security_protocol == SecurityProtocol::Plaintext as i16,
    })
}

async fn watch(
    controller: LocalController,
    target: FenceBrokerParams,
    route: Route,
    draining: Arc<AtomicBool>,
) {
    let Route { address, connector, can_log_in } = route;
    let clock = &connector.env().clock;
    let mut leadership = controller.quorum.leadership();
    let pool = PeerPool::new(&connector, PeerPurpose::Watch, 1);
    let greeting = can_log_in.then(ApiVersionsRequest::default);
    let hold = || async {
        let held = pool.hold(&address, greeting.as_ref(), 0).await;
        held.map(|(_, connection_end)| connection_end).map_err(to_io_error)
    };
    let mut process = ProcessWatch::default();
    loop {
        process.wait_for_refusal(clock, hold).await;
        let is_active =
            leadership.borrow_and_update().is_leader && !draining.load(Ordering::Relaxed);
        if is_active && controller.handle.submit(target).await.is_ok() {
            process = ProcessWatch::default();
        }
        // The broker may have been the active controller, whose successor is not known yet.
        let retry_at = clock.deadline_in(RETRY_DELAY_MAX);
        if let Some(Err(_)) = clock.timeout_at(retry_at, leadership.changed()).await {
            return;
        }
    }
}
