//! A blocking connection to a broker, encrypted and authenticated as the properties say.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use openssl::ssl::SslStream;

use super::ClientError;
use super::properties::ClientProperties;
use super::security::Security;

/// The system takes a timeout of zero for none at all.
const TIMEOUT_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub enum Transport {
    Plain(TcpStream),
    Tls(Box<SslStream<TcpStream>>),
}

/// Connects to `host:port`. The timeout holds for connecting and for each read and write after it.
pub fn connect(
    address: &str,
    properties: &ClientProperties,
    timeout: Duration,
) -> Result<Transport, ClientError> {
    let security = Security::of(properties)?;
    let socket = open_socket(address, timeout)?;
    socket.set_nodelay(true)?;
    set_socket_timeout(&socket, timeout)?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let mut transport = match &security.tls {
        Some(tls) => Transport::Tls(Box::new(tls.handshake(host, socket)?)),
        None => Transport::Plain(socket),
    };
    if let Some(login) = &security.login {
        login.authenticate(&mut transport)?;
    }
    Ok(transport)
}

fn open_socket(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let mut candidates: Vec<SocketAddr> = address.to_socket_addrs()?.collect();
    // Java prefers IPv4, so that is where brokers are known to be reachable.
    candidates.sort_by_key(SocketAddr::is_ipv6);
    let share = (timeout / candidates.len().max(1) as u32).max(TIMEOUT_MIN);
    let mut first_error = None;
    for candidate in &candidates {
        match TcpStream::connect_timeout(candidate, share) {
            Ok(socket) => return Ok(socket),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| io::Error::other(format!("{address} has no address"))))
}

fn set_socket_timeout(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    socket.set_read_timeout(Some(timeout.max(TIMEOUT_MIN)))?;
    socket.set_write_timeout(Some(timeout.max(TIMEOUT_MIN)))
}

impl Transport {
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        set_socket_timeout(self.socket(), timeout)
    }

    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_ref(),
        }
    }
}

impl Read for Transport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}
