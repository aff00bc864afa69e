//! A simulated network: the ports of a single host, connected by in-memory streams.
//!
//! Data is never lost or reordered. A node's streams close when the node dies. `net_links.rs`
//! joins several such hosts.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use tokio::sync::mpsc;

use super::net::Stream;
#[cfg(any(test, feature = "testing"))]
use super::net_links::Uplink;
use crate::common::lock;

/// The buffer size of a stream in each direction.
const STREAM_BUFFER_BYTES: usize = 1 << 16;
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

type AcceptQueue = mpsc::UnboundedSender<(Stream, SocketAddr)>;

/// A simulated host's ports. Clones share the same network.
#[derive(Clone, Default)]
pub struct SimNet {
    ports: Arc<Mutex<SimPorts>>,
    /// Without an uplink, every address is one of this host's.
    #[cfg(any(test, feature = "testing"))]
    uplink: Option<Uplink>,
}

#[derive(Default)]
struct SimPorts {
    /// The accept queue of each bound port, or `None` if the port is not listening yet.
    bound: BTreeMap<u16, Option<AcceptQueue>>,
    /// The source port of the most recent connection.
    last_client_port: u16,
}

impl SimNet {
    /// Parses `host` as an IP address. Any host name resolves to localhost.
    pub(super) fn address(host: &str, port: u16) -> SocketAddr {
        SocketAddr::new(host.parse().unwrap_or(Ipv4Addr::LOCALHOST.into()), port)
    }

    pub(super) fn bind(&self, mut address: SocketAddr) -> io::Result<SimBoundSocket> {
        let mut ports = lock(&self.ports);
        if address.port() == 0 {
            let free = (FIRST_EPHEMERAL_PORT..).find(|port| !ports.bound.contains_key(port));
            address.set_port(free.ok_or(io::ErrorKind::AddrInUse)?);
        }
        if ports.bound.contains_key(&address.port()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        ports.bound.insert(address.port(), None);
        Ok(SimBoundSocket { net: self.clone(), address })
    }

    pub(super) async fn look_up(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(uplink) = &self.uplink
            && let Some(answer) = uplink.look_up(host).await
        {
            return answer;
        }
        Ok(vec![Self::address(host, 0)])
    }

    pub(super) async fn connect(&self, address: SocketAddr) -> io::Result<Stream> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(uplink) = &self.uplink {
            return uplink.connect(address).await;
        }
        let (client, server) = Stream::pair(STREAM_BUFFER_BYTES);
        self.enqueue_connection(address.port(), server, Ipv4Addr::LOCALHOST.into())?;
        Ok(client)
    }

    /// Passes the accepting end of a new connection to the listener on `port`.
    pub(super) fn enqueue_connection(
        &self,
        port: u16,
        stream: Stream,
        peer_ip: IpAddr,
    ) -> io::Result<()> {
        let mut ports = lock(&self.ports);
        let peer = SocketAddr::new(peer_ip, ports.last_client_port.wrapping_add(1));
        let Some(Some(accept_queue)) = ports.bound.get(&port) else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        accept_queue.send((stream, peer)).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        ports.last_client_port = peer.port();
        Ok(())
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn with_uplink(self, uplink: Uplink) -> Self {
        Self { uplink: Some(uplink), ..self }
    }
}

/// A bound port, released on drop.
pub struct SimBoundSocket {
    net: SimNet,
    address: SocketAddr,
}

impl SimBoundSocket {
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn listen(self) -> SimListener {
        let (sender, incoming) = mpsc::unbounded_channel();
        lock(&self.net.ports).bound.insert(self.address.port(), Some(sender));
        SimListener { socket: self, incoming: tokio::sync::Mutex::new(incoming) }
    }
}

impl Drop for SimBoundSocket {
    fn drop(&mut self) {
        lock(&self.net.ports).bound.remove(&self.address.port());
    }
}

/// A listening port.
pub struct SimListener {
    socket: SimBoundSocket,
    incoming: tokio::sync::Mutex<mpsc::UnboundedReceiver<(Stream, SocketAddr)>>,
}

impl SimListener {
    pub(super) fn address(&self) -> SocketAddr {
        self.socket.address
    }

    pub(super) async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        let connection = self.incoming.lock().await.recv().await;
        // This cannot fail: the port table holds the sender for as long as the listener exists.
        connection.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use crate::env::{Net, SimNet};

    #[tokio::test]
    async fn port_is_bound_then_listening_then_released() {
        let net = Net::Sim(SimNet::default());
        let bound = net.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = bound.local_addr().unwrap();
        assert!(net.bind(address).is_err(), "taken");
        assert!(net.connect(&address.to_string()).await.is_err(), "not open");
        let listener = bound.listen().unwrap();
        let mut client = net.connect(&address.to_string()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        client.write_all(b"x").await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), b'x');
        drop(server);
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0, "closed by the peer");
        drop(listener);
        assert!(net.connect(&address.to_string()).await.is_err(), "closed");
        assert!(net.bind(address).is_ok(), "free");
    }
}
