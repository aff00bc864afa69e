//! A simulated network: the ports of a single host, connected by in-memory streams.
//!
//! Data is never lost or reordered. A node's streams close when the node dies.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc;

use super::net::Stream;

/// The buffer size of a stream in each direction.
const STREAM_BUFFER_BYTES: usize = 1 << 16;
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

type AcceptQueue = mpsc::UnboundedSender<(Stream, SocketAddr)>;

/// A simulated host's ports. Clones share the same network.
#[derive(Clone, Default)]
pub struct SimNet(Arc<Mutex<SimPorts>>);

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
        let mut ports = self.ports();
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

    pub(super) fn connect(&self, address: &str) -> io::Result<Stream> {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let port: u16 = port.ok_or(io::ErrorKind::InvalidInput)?;
        let mut ports = self.ports();
        let client_port = ports.last_client_port.wrapping_add(1);
        let Some(Some(accept_queue)) = ports.bound.get(&port) else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let (client, server) = Stream::pair(STREAM_BUFFER_BYTES);
        let peer = Self::address("", client_port);
        accept_queue.send((server, peer)).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        ports.last_client_port = client_port;
        Ok(client)
    }

    fn ports(&self) -> MutexGuard<'_, SimPorts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
        self.net.ports().bound.insert(self.address.port(), Some(sender));
        SimListener { socket: self, incoming: tokio::sync::Mutex::new(incoming) }
    }
}

impl Drop for SimBoundSocket {
    fn drop(&mut self) {
        self.net.ports().bound.remove(&self.address.port());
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
