//! A blocking connection to a broker, with TLS and SASL as configured.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{ApiVersionsRequest, RequestHeader};
use kafka_protocol::protocol::{Encodable, Request};
use openssl::ssl::SslStream;

use super::properties::ClientProperties;
use super::security::SecuritySettings;
use super::{ClientError, response};

/// The version of the connection setup requests and their header, supported since Kafka 2.2.
const VERSION: i16 = 1;
const RESPONSE_BYTES_MAX: usize = 512 << 10;
/// Socket timeouts must be positive, because the OS treats zero as no timeout.
const TIMEOUT_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub enum Transport {
    Plain(TcpStream),
    Tls(Box<SslStream<TcpStream>>),
}

/// Connects to `host:port`. The timeout applies to connecting and to each later read and write.
pub fn connect(
    address: &str,
    properties: &ClientProperties,
    timeout: Duration,
) -> Result<Transport, ClientError> {
    let security = SecuritySettings::from_properties(properties)?;
    let socket = open_socket(address, timeout)?;
    socket.set_nodelay(true)?;
    set_socket_timeout(&socket, timeout)?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let mut transport = match &security.tls {
        Some(tls) => Transport::Tls(Box::new(tls.handshake(host, socket)?)),
        None => Transport::Plain(socket),
    };
    if security.tls.is_some() {
        confirm_handshake(&mut transport)?;
    }
    if let Some(login) = &security.login {
        login.authenticate(&mut transport)?;
    }
    Ok(transport)
}

/// In TLS 1.3 a client only learns on its first read that its certificate was rejected.
fn confirm_handshake(transport: &mut Transport) -> Result<(), ClientError> {
    match call(transport, &ApiVersionsRequest::default()) {
        Ok(_) => Ok(()),
        Err(error) if error.to_string().contains(" alert ") => {
            Err(ClientError::Tls(error.to_string()))
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) fn open_socket(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let mut candidates: Vec<SocketAddr> = address.to_socket_addrs()?.collect();
    // Java prefers IPv4, so that is where brokers are known to be reachable.
    candidates.sort_by_key(SocketAddr::is_ipv6);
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

/// Sends the request and returns the response body.
pub(super) fn call<R: Request>(transport: &mut Transport, request: &R) -> io::Result<Bytes> {
    let header =
        RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(VERSION);
    let mut frame: Vec<u8> = Vec::new();
    header.encode(&mut frame, VERSION).map_err(io::Error::other)?;
    request.encode(&mut frame, VERSION).map_err(io::Error::other)?;
    transport.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame[..]].concat())?;
    let mut length = [0; 4];
    transport.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if !(4..=RESPONSE_BYTES_MAX).contains(&length) {
        return Err(not_kafka_error());
    }
    let mut response = vec![0; length];
    transport.read_exact(&mut response)?;
    Ok(Bytes::from(response).slice(4..))
}

pub(super) fn decode<R: Request>(body: &mut Bytes) -> io::Result<R::Response> {
    response::decode(body, VERSION).map_err(|_| not_kafka_error())
}

pub fn not_kafka_error() -> io::Error {
    io::Error::other("the answer is not Kafka's; does security.protocol fit the listener?")
}
