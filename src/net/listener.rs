//! The accept loop of one listener, and the signal that shuts it and its connections down.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio_util::task::TaskTracker;

use super::advertising::{AdvertisedHost, choose_host};
use super::connection::{Connection, DisconnectReason, NetworkContext};
use super::limits::{ConnectionQuotas, LimitKind};
use super::{ConnectionFailure, ListenerInfo, Service};
use ottla_base::env::{Files, Listener, Stream};
use ottla_security::quota::ConnectionRates;

/// The pause after a failed accept. `EMFILE` clears when a connection closes.
const ACCEPT_RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// While a connection waits at a limit, its observer hears of that so often.
const WAIT_NOTICE_INTERVAL: Duration = Duration::from_secs(2);
/// How many connections over their address's rate are held open. Further ones are closed at once.
const HELD_CONNECTIONS_MAX: usize = 16;

/// Signals connections to close, and tracks how many are still open.
#[derive(Clone, Default)]
pub struct ShutdownSignal {
    is_triggered: watch::Sender<bool>,
    open_connections: TaskTracker,
}

impl ShutdownSignal {
    /// Creates a separate signal for one listener, which shares this signal's connection count.
    #[must_use]
    pub fn for_listener(&self) -> Self {
        Self { open_connections: self.open_connections.clone(), ..Self::default() }
    }

    /// Stops accepting connections and new requests. Produces in flight still get their responses.
    pub fn trigger(&self) {
        self.is_triggered.send_replace(true);
    }

    /// Completes once [`ShutdownSignal::trigger`] has been called.
    pub async fn triggered(&self) {
        // The sender lives in `self`, so waiting cannot fail.
        let _ = self.is_triggered.subscribe().wait_for(|is_triggered| *is_triggered).await;
    }

    /// Completes once no connection is open.
    pub async fn drained(&self) {
        self.open_connections.close();
        self.open_connections.wait().await;
    }

    pub fn connection_count(&self) -> usize {
        self.open_connections.len()
    }
}

/// Accepts connections until shutdown.
pub async fn serve<S: Service>(acceptor: Acceptor, service: Arc<S>) {
    let Acceptor { info, context, .. } = &acceptor;
    let mut shutdown = std::pin::pin!(context.shutdown.triggered());
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut shutdown => return,
            accepted = acceptor.accept(&service) => accepted,
        };
        match accepted {
            Ok(Some(connection)) => connection.spawn(context.shutdown.open_connections.token()),
            Ok(None) => {}
            Err(error) => {
                context.accept_failed(&info.name, &error);
                context.env.clock.sleep(ACCEPT_RETRY_BACKOFF).await;
            }
        }
    }
}

/// A listening socket, with the limits on the connections that it admits.
pub struct Acceptor {
    listener: Listener,
    info: Arc<ListenerInfo>,
    context: Arc<NetworkContext>,
    quotas: Arc<ConnectionQuotas>,
    rates: Arc<ConnectionRates>,
    /// Has a permit for each connection that may be held by [`Acceptor::close_after`].
    held: Arc<Semaphore>,
}

impl Acceptor {
    pub fn new(
        listener: Listener,
        info: Arc<ListenerInfo>,
        context: Arc<NetworkContext>,
        quotas: Arc<ConnectionQuotas>,
        rates: Arc<ConnectionRates>,
    ) -> Self {
        if context.security.is_some() {
            context.create_login_series(&info.name);
        }
        let held = Arc::new(Semaphore::new(HELD_CONNECTIONS_MAX));
        Self { listener, info, context, quotas, rates, held }
    }

    /// Returns the next connection, or `None` if a limit has rejected it.
    async fn accept<S: Service>(&self, service: &Arc<S>) -> io::Result<Option<Connection<S>>> {
        let Self { info, context, quotas, .. } = self;
        let clock = &context.env.clock;
        // As in Kafka, accept before acquiring, so that an idle listener holds no slot.
        let (stream, peer) = self.listener.accept().await?;
        let note_limit = |stream: &Stream, limit| {
            if let Some(mut observer) = service.observer(info, peer, stream) {
                let reason = DisconnectReason::OverLimit(limit).to_string();
                observer.note_failure(ConnectionFailure::Limit, &reason);
            }
        };
        let reject = |stream: &Stream, limit| {
            context.connection_rejected(&info.name, peer, limit);
            note_limit(stream, limit);
        };
        // A quota for all addresses must not slow down the quorum.
        if !info.is_controller
            && let Err(delay) = self.rates.admit(peer.ip(), clock.now())
        {
            reject(&stream, LimitKind::RatePerIp);
            self.close_after(stream, delay);
            return Ok(None);
        }
        let is_local = stream.local_ip() == Some(peer.ip());
        let mut acquisition = std::pin::pin!(quotas.acquire(info, peer.ip(), is_local, clock));
        let slot = loop {
            match clock.timeout_at(clock.deadline_in(WAIT_NOTICE_INTERVAL), &mut acquisition).await
            {
                Some(Ok(slot)) => break slot,
                Some(Err(limit)) => {
                    reject(&stream, limit);
                    return Ok(None);
                }
                None => {
                    if let Some(limit) = quotas.limit_reached(info, peer.ip(), is_local) {
                        note_limit(&stream, limit);
                    }
                }
            }
        };
        let login = match context.security {
            Some(_) => Some(quotas.logins.register(&info.name, clock).await),
            None => None,
        };
        context.connection_accepted(&info.name, peer);
        let info = listener_info_for_client(info, &stream, peer.ip(), &context.env.files);
        let connection = Connection::new(stream, peer, info, service.clone(), context.clone());
        Ok(Some(connection.with_slot(slot).with_login(login)))
    }

    /// Holding a connection slows down a client that reconnects at once. It takes no slot, so that
    /// such a client keeps nobody out.
    fn close_after(&self, stream: Stream, delay: Duration) {
        let Ok(permit) = self.held.clone().try_acquire_owned() else { return };
        let context = self.context.clone();
        self.context.env.tasks.spawn_data(async move {
            let clock = &context.env.clock;
            clock.timeout_at(clock.deadline_in(delay), context.shutdown.triggered()).await;
            drop((stream, permit));
        });
    }
}

/// Fills in the advertised host for this client, if the listener chooses it per client. Each
/// connection has its own copy, because every request counts a reference to it.
fn listener_info_for_client(
    info: &ListenerInfo,
    stream: &Stream,
    peer: IpAddr,
    files: &Files,
) -> Arc<ListenerInfo> {
    let mut info = info.clone();
    if info.host == AdvertisedHost::PerClient
        && let Some(local) = stream.local_ip()
    {
        info.host = AdvertisedHost::Chosen(choose_host(peer, local, files));
    }
    Arc::new(info)
}
