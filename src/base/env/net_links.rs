//! A simulated network of several hosts, with a link for each direction between two of them.
//!
//! As with TCP, the bytes of a stream keep their order, while streams overtake each other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep};

use super::{Random, SimNet, Stream, TraceHash};
use crate::common::lock;

/// A writer waits while this many of its bytes are unread.
const STREAM_BUFFER_BYTES: usize = 256 << 10;

/// What happens to the traffic from one host to another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LinkState {
    #[default]
    Open,
    /// Each write takes a random time of up to this long.
    Slow(Duration),
    /// Nothing arrives, and connecting hangs in both directions. Afterwards all streams continue.
    Held,
    /// Like `Held`, but afterwards the streams that tried to use the link are reset.
    Cut,
    /// Connections from the first host are reset or refused. Those from the second still work.
    Refusing,
}

/// What connections have carried, in both directions.
#[derive(Debug, Clone, Copy, Default)]
pub struct Traffic {
    /// A message is all that one end writes before the other end writes again.
    pub messages: u64,
    pub bytes: u64,
}

/// The hosts and their links. Clones share the same network.
#[derive(Clone)]
pub struct SimNetwork {
    state: Arc<Mutex<NetworkState>>,
    link_changes: Arc<Notify>,
}

struct NetworkState {
    random: Random,
    /// The most that a write takes on an open link.
    delay_max: Duration,
    /// The distance between any two hosts, which comes on top of that.
    round_trip: Duration,
    hosts: BTreeMap<IpAddr, SimNet>,
    names: BTreeMap<String, Vec<IpAddr>>,
    lookup_count: u64,
    lookup_duration: Duration,
    /// The links that are not open, by sender and receiver.
    links: BTreeMap<(IpAddr, IpAddr), LinkState>,
    unplugged_hosts: BTreeSet<IpAddr>,
    connections: BTreeMap<u64, Connection>,
    connection_count: u64,
    started_at: Instant,
    trace: TraceHash,
    traffic_by_port: BTreeMap<u16, Traffic>,
}

struct Connection {
    /// The pipes that the connecting and the accepting end write to, in this order.
    pipes: [Pipe; 2],
    is_reset: bool,
    /// The port of the accepting end.
    port: u16,
    /// The index of the pipe with the latest write.
    last_side: Option<usize>,
}

/// One direction of a connection.
struct Pipe {
    from: IpAddr,
    to: IpAddr,
    /// The unread writes with their arrival times. An empty one is the end of the stream.
    writes: VecDeque<(Instant, Bytes)>,
    unread_bytes: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
    is_reader_dropped: bool,
}

impl Pipe {
    fn new(from: IpAddr, to: IpAddr) -> Self {
        let writes = VecDeque::new();
        Self {
            from,
            to,
            writes,
            unread_bytes: 0,
            reader: None,
            writer: None,
            is_reader_dropped: false,
        }
    }

    fn wake_both_ends(&mut self) {
        [self.reader.take(), self.writer.take()].into_iter().flatten().for_each(Waker::wake);
    }
}

impl SimNetwork {
    pub fn new(random: Random, delay_max: Duration) -> Self {
        let state = NetworkState {
            random,
            delay_max,
            hosts: BTreeMap::new(),
            names: BTreeMap::new(),
            lookup_count: 0,
            round_trip: Duration::ZERO,
            lookup_duration: Duration::ZERO,
            links: BTreeMap::new(),
            unplugged_hosts: BTreeSet::new(),
            connections: BTreeMap::new(),
            connection_count: 0,
            started_at: Instant::now(),
            trace: TraceHash::default(),
            traffic_by_port: BTreeMap::new(),
        };
        Self { state: Arc::new(Mutex::new(state)), link_changes: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, NetworkState> {
        lock(&self.state)
    }

    /// The network as the host with address `ip` sees it.
    pub fn host(&self, ip: IpAddr) -> SimNet {
        let ports = self.state().hosts.entry(ip).or_default().clone();
        ports.with_uplink(Uplink { network: self.clone(), ip })
    }

    /// Without `addresses`, the look-ups of `name` fail.
    pub fn set_name(&self, name: &str, addresses: &[IpAddr]) {
        self.state().names.insert(name.to_owned(), addresses.to_vec());
    }

    #[cfg(test)]
    pub(super) fn lookup_count(&self) -> u64 {
        self.state().lookup_count
    }

    /// The ids of the connections that `from` has opened to `to`.
    pub fn connections(&self, from: IpAddr, to: IpAddr) -> Vec<u64> {
        let is_between = |it: &Connection| it.pipes[0].from == from && it.pipes[0].to == to;
        self.state()
            .connections
            .iter()
            .filter(|(_, it)| is_between(it))
            .map(|(id, _)| *id)
            .collect()
    }

    pub fn set_round_trip(&self, round_trip: Duration) {
        self.state().round_trip = round_trip;
    }

    /// Sets how long the name server takes for each answer.
    pub fn set_lookup_duration(&self, duration: Duration) {
        self.state().lookup_duration = duration;
    }

    /// Sets the most that a write takes on an open link.
    pub fn set_delay_max(&self, delay_max: Duration) {
        self.state().delay_max = delay_max;
    }

    pub fn set_link(&self, from: IpAddr, to: IpAddr, link: LinkState) {
        self.change_links(|state| _ = state.links.insert((from, to), link));
    }

    /// Opens all links. Hosts that are unplugged stay so.
    pub fn open_all_links(&self) {
        self.change_links(|state| state.links.clear());
    }

    /// All links of an unplugged host are cut, so its peers do not learn that its streams closed.
    pub fn set_unplugged(&self, ip: IpAddr, is_unplugged: bool) {
        self.change_links(|state| match is_unplugged {
            true => _ = state.unplugged_hosts.insert(ip),
            false => _ = state.unplugged_hosts.remove(&ip),
        });
    }

    /// A hash of all writes so far, with their times.
    pub fn trace(&self) -> u64 {
        self.state().trace.value()
    }

    /// The traffic of the connections to `port` of any host, since the last call.
    pub fn take_traffic(&self, port: u16) -> Traffic {
        self.state().traffic_by_port.remove(&port).unwrap_or_default()
    }

    fn change_links(&self, change: impl FnOnce(&mut NetworkState)) {
        let mut state = self.state();
        let mut connections = std::mem::take(&mut state.connections);
        let has_lost_bytes = |state: &NetworkState, connection: &Connection| {
            let is_cut = |pipe: &Pipe| state.link(pipe.from, pipe.to) == LinkState::Cut;
            connection.pipes.iter().any(|pipe| is_cut(pipe) && !pipe.writes.is_empty())
        };
        let losses: Vec<_> = connections.values().map(|it| has_lost_bytes(&state, it)).collect();
        change(&mut state);
        for (connection, had_lost_bytes) in connections.values_mut().zip(losses) {
            let Pipe { from, to, .. } = connection.pipes[0];
            connection.is_reset |= state.link(from, to) == LinkState::Refusing
                || (had_lost_bytes && !has_lost_bytes(&state, connection));
            connection.pipes.iter_mut().for_each(Pipe::wake_both_ends);
        }
        state.connections = connections;
        self.link_changes.notify_waiters();
    }
}

impl NetworkState {
    fn link(&self, from: IpAddr, to: IpAddr) -> LinkState {
        if from == to {
            return LinkState::Open;
        }
        if self.unplugged_hosts.contains(&from) || self.unplugged_hosts.contains(&to) {
            return LinkState::Cut;
        }
        self.links.get(&(from, to)).copied().unwrap_or_default()
    }

    fn is_silent(&self, from: IpAddr, to: IpAddr) -> bool {
        matches!(self.link(from, to), LinkState::Held | LinkState::Cut)
    }

    fn pick_delay(&self, from: IpAddr, to: IpAddr) -> Duration {
        let delay_max = match self.link(from, to) {
            _ if from == to => Duration::ZERO,
            LinkState::Slow(delay_max) => delay_max,
            _ => self.delay_max,
        };
        let jitter = Duration::from_millis(self.random.below(delay_max.as_millis() as u64 + 1));
        self.distance(from, to) + jitter
    }

    fn distance(&self, from: IpAddr, to: IpAddr) -> Duration {
        if from == to { Duration::ZERO } else { self.round_trip / 2 }
    }

    fn connection(&mut self, id: u64) -> &mut Connection {
        self.connections.get_mut(&id).expect("a connection lasts as long as one of its ends")
    }

    fn count_write(&mut self, id: u64, side: usize, size_bytes: usize) {
        let connection = self.connection(id);
        let (port, last_side) = (connection.port, connection.last_side.replace(side));
        let traffic = self.traffic_by_port.entry(port).or_default();
        traffic.messages += u64::from(last_side != Some(side));
        traffic.bytes += size_bytes as u64;
    }

    fn send(&mut self, id: u64, side: usize, bytes: Bytes) {
        let Pipe { from, to, .. } = self.connection(id).pipes[side];
        let arrival = Instant::now() + self.pick_delay(from, to);
        self.trace.update(&(arrival - self.started_at).as_millis().to_be_bytes());
        self.trace.update(&bytes);
        let pipe = &mut self.connection(id).pipes[side];
        pipe.unread_bytes += bytes.len();
        pipe.writes.push_back((arrival, bytes));
        pipe.reader.take().into_iter().for_each(Waker::wake);
    }
}

/// A host's attachment to the network.
#[derive(Clone)]
pub(super) struct Uplink {
    network: SimNetwork,
    ip: IpAddr,
}

impl Uplink {
    /// Returns `None` at once if `host` is not the name of a host.
    pub async fn look_up(&self, host: &str) -> Option<io::Result<Vec<SocketAddr>>> {
        let ips = self.network.state().names.get(host)?.clone();
        self.network.state().lookup_count += 1;
        let duration = self.network.state().lookup_duration;
        tokio::time::sleep(duration).await;
        if ips.is_empty() {
            return Some(Err(ErrorKind::NotFound.into()));
        }
        Some(Ok(ips.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect()))
    }

    pub async fn connect(&self, address: SocketAddr) -> io::Result<Stream> {
        let Self { network, ip: from } = self;
        let from = *from;
        let to = if address.ip().is_loopback() { from } else { address.ip() };
        let delay = network.state().pick_delay(from, to);
        let way_back = network.state().distance(to, from);
        tokio::time::sleep(delay + way_back).await;
        loop {
            let link_change = network.link_changes.notified();
            let is_silent = {
                let state = network.state();
                state.is_silent(from, to) || state.is_silent(to, from)
            };
            if !is_silent {
                break;
            }
            link_change.await;
        }
        let mut state = network.state();
        let host = state.hosts.get(&to).filter(|_| state.link(from, to) != LinkState::Refusing);
        let host = host.cloned().ok_or(ErrorKind::ConnectionRefused)?;
        state.connection_count += 1;
        let id = state.connection_count;
        let pipes = [Pipe::new(from, to), Pipe::new(to, from)];
        let port = address.port();
        state.connections.insert(id, Connection { pipes, is_reset: false, port, last_side: None });
        drop(state);
        let [client, server] = [0, 1].map(|side| {
            let end = LinkStream { network: network.clone(), id, side, arrival: None };
            Stream::Simulated(Box::new(end))
        });
        host.enqueue_connection(port, server, from)?;
        Ok(client)
    }
}

/// One end of a connection.
struct LinkStream {
    network: SimNetwork,
    id: u64,
    /// The index of the pipe that this end writes to.
    side: usize,
    /// The timer for the write that this end waits for.
    arrival: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for LinkStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { network, id, side, arrival } = self.get_mut();
        let mut state = network.state();
        let Pipe { from, to, .. } = state.connection(*id).pipes[1 - *side];
        let is_silent = state.is_silent(from, to);
        let connection = state.connection(*id);
        if connection.is_reset {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        let pipe = &mut connection.pipes[1 - *side];
        pipe.reader = Some(cx.waker().clone());
        let Some((arrives_at, bytes)) = pipe.writes.front_mut().filter(|_| !is_silent) else {
            return Poll::Pending;
        };
        if *arrives_at > Instant::now() {
            let timer = arrival.insert(Box::pin(tokio::time::sleep_until(*arrives_at)));
            ready!(timer.as_mut().poll(cx));
        }
        let count = bytes.len().min(buffer.remaining());
        buffer.put_slice(&bytes.split_to(count));
        if count > 0 && bytes.is_empty() {
            pipe.writes.pop_front();
        }
        pipe.unread_bytes -= count;
        pipe.reader = None;
        pipe.writer.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for LinkStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.network.state();
        let Pipe { from, to, .. } = state.connection(self.id).pipes[self.side];
        let is_silent = state.is_silent(from, to) || state.is_silent(to, from);
        let connection = state.connection(self.id);
        let pipe = &mut connection.pipes[self.side];
        // As with TCP, the first write after the peer has closed still succeeds.
        if connection.is_reset || (pipe.is_reader_dropped && pipe.unread_bytes > 0 && !is_silent) {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if pipe.unread_bytes >= STREAM_BUFFER_BYTES {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = bytes.len().min(STREAM_BUFFER_BYTES - pipe.unread_bytes);
        if count > 0 {
            state.count_write(self.id, self.side, count);
            state.send(self.id, self.side, Bytes::copy_from_slice(&bytes[..count]));
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.network.state().send(self.id, self.side, Bytes::new());
        Poll::Ready(Ok(()))
    }
}

impl Drop for LinkStream {
    fn drop(&mut self) {
        let mut state = self.network.state();
        state.send(self.id, self.side, Bytes::new());
        let pipes = &mut state.connection(self.id).pipes;
        pipes[1 - self.side].is_reader_dropped = true;
        pipes[1 - self.side].wake_both_ends();
        if pipes.iter().all(|pipe| pipe.is_reader_dropped) {
            state.connections.remove(&self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::timeout;

    use super::*;
    use crate::env::{Listener, Net};

    const A: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const B: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));
    const MINUTE: Duration = Duration::from_secs(60);

    /// A connection from host `A` to host `B`.
    struct Fixture {
        network: SimNetwork,
        client: Stream,
        server: Stream,
        _listener: Listener,
    }

    async fn connect(network: &SimNetwork) -> io::Result<Stream> {
        Net::Sim(network.host(A)).connect("10.0.0.2:1").await
    }

    async fn connected() -> Fixture {
        let network = SimNetwork::new(Random::seeded(1), Duration::from_millis(5));
        let listener = Net::Sim(network.host(B)).bind((B, 1).into()).unwrap().listen().unwrap();
        let client = connect(&network).await.unwrap();
        let (server, peer) = listener.accept().await.unwrap();
        assert_eq!(peer.ip(), A);
        Fixture { network, client, server, _listener: listener }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_link_keeps_the_order_of_bytes_and_delivers_the_end() {
        let Fixture { network, mut client, mut server, .. } = connected().await;
        network.set_link(A, B, LinkState::Slow(MINUTE));
        for byte in 0..100 {
            client.write_u8(byte).await.unwrap();
        }
        drop(client);
        let (start, mut received) = (Instant::now(), Vec::new());
        server.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, Vec::from_iter(0..100));
        assert!(start.elapsed() > MINUTE / 2);
    }

    #[tokio::test(start_paused = true)]
    async fn after_silence_in_one_direction_a_held_stream_continues_and_a_cut_one_breaks() {
        for (link, expected) in [(LinkState::Held, Some(1)), (LinkState::Cut, None)] {
            let mut it = connected().await;
            it.network.set_link(A, B, link);
            it.client.write_u8(1).await.unwrap();
            it.server.write_u8(2).await.unwrap();
            assert_eq!(it.client.read_u8().await.unwrap(), 2);
            assert!(timeout(MINUTE, it.server.read_u8()).await.is_err());
            assert!(timeout(MINUTE, connect(&it.network)).await.is_err());
            it.network.open_all_links();
            assert_eq!(it.server.read_u8().await.ok(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusing_link_affects_only_the_connections_of_its_first_host() {
        let mut it = connected().await;
        it.network.set_link(B, A, LinkState::Refusing);
        it.server.write_u8(1).await.unwrap();
        assert_eq!(it.client.read_u8().await.unwrap(), 1);
        it.network.set_link(A, B, LinkState::Refusing);
        assert!(it.client.read_u8().await.is_err());
        assert!(connect(&it.network).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_learns_of_a_power_loss_only_when_the_host_returns() {
        let Fixture { network, mut client, server, .. } = connected().await;
        network.set_unplugged(B, true);
        drop(server);
        assert!(timeout(MINUTE, client.read_u8()).await.is_err());
        network.set_unplugged(B, false);
        assert!(client.read_u8().await.is_err());
    }
}
