//! The ports that the image opens in place of another vendor's program, and the relay of their
//! connections to a registry. It copies bytes, so logins and TLS remain the registry's.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::Semaphore;

use ottla_base::common::{Failure, HostAndPort, format_address, is_loopback_host};
use ottla_base::env::{Dialer, Env, JoinHandle, Listener, Stream};
use ottla_base::telemetry::RateLimit;

/// Further connections to a port wait in its backlog.
const CONNECTIONS_MAX: usize = 1024;
const CONNECT_WAIT_MAX: Duration = Duration::from_secs(2);
const SILENCE_MAX: Duration = Duration::from_secs(5);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    /// It is empty for every address of this host.
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn new(host: &str, port: u16) -> Option<Self> {
        let is_wildcard = host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
        let host = if is_wildcard { "" } else { host };
        let is_valid = host.is_empty() || HostAndPort { host, port }.has_valid_host();
        is_valid.then(|| Self { host: host.to_owned(), port })
    }

    /// Parses `[NAME://]HOST:PORT`.
    pub fn parse(text: &str) -> Option<Self> {
        HostAndPort::parse(text).and_then(|address| Self::new(address.host, address.port))
    }

    pub fn bind_host(&self) -> &str {
        if self.host.is_empty() { "0.0.0.0" } else { &self.host }
    }

    /// Where this host reaches a port that is bound to the address.
    pub fn local(&self) -> String {
        format_address(if self.host.is_empty() { "127.0.0.1" } else { &self.host }, self.port)
    }

    pub fn is_loopback(&self) -> bool {
        is_loopback_host(&self.host)
    }

    pub fn listen(&self, env: &Env) -> Result<Listener, Failure> {
        let bind = || {
            if self.host.is_empty()
                && let Ok(socket) = env.net.bind((Ipv6Addr::UNSPECIFIED, self.port).into())
            {
                return Ok(socket);
            }
            // IPv4 sorts first, and every client can reach that.
            let first = env.net.resolve(self.bind_host(), self.port)?.into_iter().min();
            env.net.bind(first.ok_or(io::ErrorKind::AddrNotAvailable)?)
        };
        bind().and_then(|socket| socket.listen()).map_err(|error| {
            let address = format_address(self.bind_host(), self.port);
            Failure::runtime(format!("cannot listen: {error}")).at(address)
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_address(&self.host, self.port))
    }
}

/// A port that accepts connections until it is dropped.
pub struct OpenPort(JoinHandle<()>);

impl OpenPort {
    pub(super) fn new<F: Future<Output: Send> + Send + 'static>(
        listener: Listener,
        env: &Env,
        serve: impl Fn(Stream, SocketAddr) -> F + Send + 'static,
    ) -> Self {
        let (tasks, clock) = (env.tasks.clone(), env.clock.clone());
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        Self(env.tasks.spawn_data(async move {
            while let Ok(place) = places.clone().acquire_owned().await {
                let Ok((stream, peer)) = listener.accept().await else {
                    clock.sleep(ACCEPT_BACKOFF).await;
                    continue;
                };
                let connection = serve(stream, peer);
                tasks.spawn_data(async move {
                    connection.await;
                    drop(place);
                });
            }
        }))
    }

    /// Passes each connection on to one of `targets`.
    pub(super) fn relay(listener: Listener, env: &Env, targets: Vec<String>) -> Self {
        let log_limit = RateLimit::once_per(LOG_INTERVAL);
        let relay =
            Arc::new(Relay { dialer: Dialer::new(env), targets, current: 0.into(), log_limit });
        Self::new(listener, env, move |client, _| relay.clone().serve(client))
    }
}

impl Drop for OpenPort {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct Relay {
    dialer: Dialer,
    targets: Vec<String>,
    /// The index of the target to try first, so that a dead one delays only one client.
    current: AtomicUsize,
    log_limit: RateLimit,
}

impl Relay {
    async fn serve(self: Arc<Self>, client: Stream) {
        let Some((index, server)) = self.connect().await else { return };
        let (mut from_client, mut to_client) = tokio::io::split(client);
        let (from_server, mut to_server) = tokio::io::split(server);
        let requests = async {
            let _ = tokio::io::copy(&mut from_client, &mut to_server).await;
            let _ = to_server.shutdown().await;
            std::future::pending().await
        };
        let responses = async {
            let (clock, mut from_server) = (&self.dialer.env().clock, BufReader::new(from_server));
            // A frozen broker still takes connections, so later ones try the next.
            let deadline = clock.deadline_in(SILENCE_MAX);
            if clock.timeout_at(deadline, from_server.fill_buf()).await.is_none() {
                self.current.store(index + 1, Ordering::Relaxed);
            }
            tokio::io::copy_buf(&mut from_server, &mut to_client).await
        };
        // The registry's end decides, so that its limits on idle connections hold here too.
        tokio::select! {
            biased;
            () = requests => {}
            _ = responses => {}
        }
    }

    async fn connect(&self) -> Option<(usize, Stream)> {
        let clock = &self.dialer.env().clock;
        let first = self.current.load(Ordering::Relaxed);
        for index in (first..self.targets.len()).chain(0..first) {
            let attempt = self.dialer.connect(&self.targets[index]);
            let deadline = clock.deadline_in(CONNECT_WAIT_MAX);
            if let Some(Ok(stream)) = clock.timeout_at(deadline, attempt).await {
                self.current.store(index, Ordering::Relaxed);
                return Some((index, stream));
            }
        }
        if let Some(suppressed) = self.log_limit.try_acquire(clock.now().0) {
            tracing::warn!(registries = self.targets.join(","), suppressed, "no registry answers");
        }
        None
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn the_relay_passes_over_a_dead_target_and_then_a_frozen_one() {
    use tokio::io::AsyncReadExt;

    let env = Env::simulated(0);
    let listen = |port| Address::new("127.0.0.1", port).unwrap().listen(&env).unwrap();
    let targets = [1, 2, 3].map(|port| format!("127.0.0.1:{port}")).to_vec();
    let _frozen = listen(2);
    let _serving = OpenPort::new(listen(3), &env, |mut it, _| async move { it.write_u8(7).await });
    let _relay = OpenPort::relay(listen(4), &env, targets);
    for expected in [None, Some(7)] {
        let mut client = env.net.connect("127.0.0.1:4").await.unwrap();
        let answer = env.clock.timeout_at(env.clock.deadline_in(2 * SILENCE_MAX), client.read_u8());
        assert_eq!(answer.await.map(Result::unwrap), expected);
    }
}
