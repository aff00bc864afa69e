//! Opens blocking sockets to brokers, with TLS if `security.protocol` asks for it.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use ottla_base::common::CompactSort;
use ottla_security::tls::server_name;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::metrics::ClientMetrics;
use super::properties::ClientProperties;
use super::sasl::SaslLogin;
use super::{ClientError, keys, tls};

/// Socket timeouts must be positive, because the OS treats zero as no timeout.
const TIMEOUT_MIN: Duration = Duration::from_millis(1);

/// What all connections of a tool have in common. The stores and the login are loaded once.
pub struct Connector {
    pub client_id: String,
    pub login: Option<SaslLogin>,
    pub tuning: ConnectionTuning,
    tls: Option<Arc<ClientConfig>>,
}

pub struct ConnectionTuning {
    /// Limits connection setup, so that an unresponsive address leaves time to try the next one.
    pub setup_timeout: Duration,
    pub idle_max: Duration,
    pub send_buffer_bytes: Option<usize>,
    pub receive_buffer_bytes: Option<usize>,
    pub address_filter: fn(&SocketAddr) -> bool,
    pub logs_requests: bool,
    pub metrics: ClientMetrics,
}

impl Default for ConnectionTuning {
    fn default() -> Self {
        Self {
            setup_timeout: Duration::from_secs(10),
            idle_max: Duration::from_secs(540),
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
            address_filter: |_| true,
            logs_requests: false,
            metrics: ClientMetrics::default(),
        }
    }
}

pub struct Transport {
    /// A second handle to the socket of `stream`, for its options and its readiness.
    pub socket: TcpStream,
    pub stream: Box<dyn Stream>,
}

pub trait Stream: Read + Write + Send {
    /// Whether it has taken bytes from the socket that have not been read yet.
    fn has_unread_bytes(&self) -> bool {
        false
    }
}

impl Stream for TcpStream {}

impl Stream for StreamOwned<ClientConnection, TcpStream> {
    fn has_unread_bytes(&self) -> bool {
        !self.conn.wants_read()
    }
}

impl Connector {
    pub fn new(
        properties: &ClientProperties,
        tuning: ConnectionTuning,
    ) -> Result<Self, ClientError> {
        if let Some(value) = properties.non_empty("config.providers") {
            let reason = "the tools have no config providers; put the values into the file";
            return Err(ClientError::invalid_value("config.providers", value, reason));
        }
        let protocols = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
        let protocol = properties.choice("security.protocol", &protocols)?;
        keys::reject_librdkafka_security(properties, protocol)?;
        keys::warn_of_unused(properties, protocol);
        let (has_tls, has_sasl) = (protocol.ends_with("SSL"), protocol.starts_with("SASL"));
        Ok(Self {
            client_id: properties.get("client.id").unwrap_or("adminclient-1").to_owned(),
            tls: has_tls.then(|| tls::client_config(properties)).transpose()?,
            login: has_sasl.then(|| SaslLogin::from_properties(properties)).transpose()?,
            tuning,
        })
    }

    /// Connects to `host:port`. The timeout applies to connecting and to each later read and write.
    /// The TLS handshake happens with the first request.
    pub fn connect(&self, address: &str, timeout: Duration) -> io::Result<Transport> {
        let socket = self.open_socket(address, timeout)?;
        socket.set_nodelay(true)?;
        if let Some(bytes) = self.tuning.send_buffer_bytes {
            sockopt::set_socket_send_buffer_size(&socket, bytes)?;
        }
        if let Some(bytes) = self.tuning.receive_buffer_bytes {
            sockopt::set_socket_recv_buffer_size(&socket, bytes)?;
        }
        let stream: Box<dyn Stream> = match self.tls.clone() {
            Some(config) => {
                let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                let name = server_name(host).map_err(io::Error::other)?;
                let session = ClientConnection::new(config, name).map_err(io::Error::other)?;
                Box::new(StreamOwned::new(session, socket.try_clone()?))
            }
            None => Box::new(socket.try_clone()?),
        };
        let transport = Transport { socket, stream };
        transport.set_timeout(timeout).map(|()| transport)
    }

    fn open_socket(&self, address: &str, timeout: Duration) -> io::Result<TcpStream> {
        let candidates = address.to_socket_addrs()?.filter(self.tuning.address_filter);
        let mut candidates: Vec<SocketAddr> = candidates.collect();
        // Java prefers IPv4, so that is where brokers are known to be reachable.
        candidates.compact_sort_by_key(SocketAddr::is_ipv6);
        let attempt_timeout = (timeout / candidates.len().max(1) as u32).max(TIMEOUT_MIN);
        let mut first_error = None;
        for candidate in &candidates {
            match TcpStream::connect_timeout(candidate, attempt_timeout) {
                Ok(socket) => return Ok(socket),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| io::Error::other(format!("{address} has no address"))))
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }
}

impl Transport {
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket.set_read_timeout(Some(timeout.max(TIMEOUT_MIN)))?;
        self.socket.set_write_timeout(Some(timeout.max(TIMEOUT_MIN)))
    }
}

/// Waits up to `timeout` until a read of `source` would not block.
pub fn is_readable(source: &TcpStream, timeout: Duration) -> bool {
    is_any_readable(&mut [PollFd::new(source, PollFlags::IN)], timeout)
}

pub fn is_any_readable(sources: &mut [PollFd<'_>], timeout: Duration) -> bool {
    let timeout = Timespec::try_from(timeout).unwrap_or_default();
    poll(sources, Some(&timeout)).is_ok_and(|ready| ready > 0)
}
