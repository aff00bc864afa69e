//! The accept loop of one listener, and the signal that shuts it and its connections down.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::advertising::{AdvertisedHost, choose_host};
use super::connection::{Connection, NetworkContext};
use super::events::{AcceptFailed, ConnectionAccepted, ConnectionRejected};
use super::limits::ConnectionQuotas;
use super::{ListenerInfo, Service};
use crate::env::{Env, Files, Listener, Stream};
use crate::telemetry::Event as _;

/// The pause after a failed accept. `EMFILE` clears when a connection closes.
const ACCEPT_RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// Signals connections to close, and tracks how many are still open.
#[derive(Clone)]
pub struct ShutdownSignal {
    is_triggered: watch::Sender<bool>,
    open_connections: watch::Sender<usize>,
}

impl Default for ShutdownSignal {
    fn default() -> Self {
        Self { is_triggered: watch::Sender::new(false), open_connections: watch::Sender::new(0) }
    }
}

impl ShutdownSignal {
    /// Creates a separate signal for one listener, which shares this signal's connection count.
    #[must_use]
    pub fn for_listener(&self) -> Self {
        Self {
            is_triggered: watch::Sender::new(false),
            open_connections: self.open_connections.clone(),
        }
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
        let _ = self.open_connections.subscribe().wait_for(|open| *open == 0).await;
    }

    pub fn connection_count(&self) -> usize {
        *self.open_connections.borrow()
    }

    fn track_connection(&self) -> OpenConnectionGuard {
        self.open_connections.send_modify(|open| *open += 1);
        OpenConnectionGuard(self.open_connections.clone())
    }
}

struct OpenConnectionGuard(watch::Sender<usize>);

impl Drop for OpenConnectionGuard {
    fn drop(&mut self) {
        self.0.send_modify(|open| *open -= 1);
    }
}

/// Accepts connections until shutdown. Those of a controller listener run on the control runtime.
pub async fn serve<S: Service>(
    listener: Listener,
    info: Arc<ListenerInfo>,
    service: Arc<S>,
    context: Arc<NetworkContext>,
    quotas: Arc<ConnectionQuotas>,
) {
    let shutdown = context.shutdown.clone();
    let mut shutdown = std::pin::pin!(shutdown.triggered());
    loop {
        let accepted = async {
            let (stream, peer) = listener.accept().await?;
            let is_local = stream.local_ip() == Some(peer.ip());
            // As in Kafka, accept before acquiring, so that an idle listener holds no slot.
            let slot = quotas.acquire(&info, peer.ip(), is_local, &context.env.clock).await;
            Ok((stream, peer, slot))
        };
        let accepted: io::Result<_> = tokio::select! {
            biased;
            () = &mut shutdown => return,
            accepted = accepted => accepted,
        };
        let (stream, peer, slot) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                let listener = &info.name;
                let limits = &context.warn_limits;
                let now = context.env.clock.now();
                AcceptFailed { listener, error: &error, limits, now }.emit(&context.metrics);
                context.env.clock.sleep(ACCEPT_RETRY_BACKOFF).await;
                continue;
            }
        };
        let slot = match slot {
            Ok(slot) => slot,
            Err(limit) => {
                let listener = &info.name;
                let limits = &context.warn_limits;
                let now = context.env.clock.now();
                ConnectionRejected { limit, listener, peer, limits, now }.emit(&context.metrics);
                continue;
            }
        };
        ConnectionAccepted { listener: &info.name, peer }.emit(&context.metrics);
        let client_info = listener_info_for_client(&info, &stream, peer.ip(), &context.env.files);
        let connection =
            Connection::new(stream, peer, client_info, service.clone(), context.clone())
                .with_slot(slot);
        let open = context.shutdown.track_connection();
        spawn(&context.env, info.is_controller, async move {
            connection.run().await;
            drop(open);
        });
    }
}

/// Fills in the advertised host for this client, if the listener chooses it per client.
fn listener_info_for_client(
    info: &Arc<ListenerInfo>,
    stream: &Stream,
    peer: IpAddr,
    files: &Files,
) -> Arc<ListenerInfo> {
    if info.host == AdvertisedHost::PerClient
        && let Some(local) = stream.local_ip()
    {
        let host = AdvertisedHost::Chosen(choose_host(peer, local, files));
        return Arc::new(ListenerInfo { host, ..ListenerInfo::clone(info) });
    }
    info.clone()
}

fn spawn(env: &Env, control: bool, work: impl Future<Output = ()> + Send + 'static) {
    if control {
        env.tasks.spawn_control(work);
    } else {
        env.tasks.spawn_data(work);
    }
}
