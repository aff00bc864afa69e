//! A connection to one node. It negotiates API versions, logs in, and frames requests.
//!
//! [`NodeConnection::send`] takes kafka-protocol's messages. `write` and `read` take those with
//! Ottla's own codec, and let several requests be in flight.

use std::collections::VecDeque;
use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader,
    SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use ottla_base::common::millis;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::peer::{self, PeerRequest};
use ottla_security::sasl::ClientStep;
use rustix::event::{PollFd, PollFlags};

use super::{AttemptError, str_bytes};
use crate::client::transport::{Connector, Transport, is_any_readable, is_readable};
use crate::client::{ClientError, response};
use crate::output::log;
use crate::{Exception, java};

/// The limit is low enough to reject a TLS alert or an HTTP response misread as a frame length.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The sockets must hold these bytes of requests, because a node reads none while its response is unread.
const PIPELINE_BYTES: usize = 32 << 10;
/// How often a wait for a slow response asks whether to go on.
const PATIENCE_TICK: Duration = Duration::from_millis(25);

pub struct NodeConnection {
    connector: Arc<Connector>,
    transport: Transport,
    pub address: String,
    correlation_id: i32,
    /// The correlation id of the first request after ApiVersions.
    first_call_id: Option<i32>,
    in_flight: VecDeque<InFlightRequest>,
    last_use: Instant,
    /// When to log in again, if the node limits the session's lifetime (KIP-368).
    login_renewal: Option<Instant>,
    pub versions: ApiVersionsResponse,
}

struct InFlightRequest {
    correlation_id: i32,
    key: i16,
    version: i16,
    start: Instant,
}

impl NodeConnection {
    pub(super) fn open(
        address: &str,
        connector: Arc<Connector>,
        timeout: Duration,
    ) -> Result<Self, AttemptError> {
        let transport = connector
            .connect(address, timeout.min(connector.tuning.setup_timeout))
            .map_err(|it| AttemptError::Network(format!("Cannot connect to {address}: {it}")))?;
        connector.tuning.metrics.update(|it| it.new_connections += 1);
        let mut connection = Self {
            connector,
            transport,
            address: address.to_owned(),
            correlation_id: 0,
            first_call_id: None,
            in_flight: VecDeque::new(),
            last_use: Instant::now(),
            login_renewal: None,
            versions: ApiVersionsResponse::default(),
        };
        connection.versions = connection.fetch_api_versions("ottla-tools")?;
        connection.first_call_id = Some(connection.correlation_id + 1);
        connection.log_in()?;
        Ok(connection)
    }

    /// A connection that has something to read between two calls was closed by the node.
    pub(super) fn is_closed(&self) -> bool {
        is_readable(&self.transport.socket, Duration::ZERO)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.last_use.elapsed() >= self.connector.tuning.idle_max
    }

    pub fn is_login_due(&self) -> bool {
        self.login_renewal.is_some_and(|it| it <= Instant::now())
    }

    /// Waits up to `timeout` until a response has begun to arrive on one of `connections`.
    pub fn await_response(connections: &[&Self], timeout: Duration) -> bool {
        let sockets = connections.iter().map(|it| PollFd::new(&it.transport.socket, PollFlags::IN));
        connections.iter().any(|it| it.transport.stream.has_unread_bytes())
            || is_any_readable(&mut Vec::from_iter(sockets), timeout)
    }

    /// Renews the login if that is due. Returns `None` if a new connection is needed.
    pub(super) fn reuse(mut self) -> Option<Self> {
        let is_usable =
            !self.is_idle() && !self.is_closed() && (!self.is_login_due() || self.log_in().is_ok());
        is_usable.then_some(self)
    }

    pub fn set_timeout(&self, timeout: Duration) -> Result<(), AttemptError> {
        self.transport.set_timeout(timeout).map_err(|error| self.network_error(&error))
    }

    pub fn fetch_api_versions(
        &mut self,
        software_name: &str,
    ) -> Result<ApiVersionsResponse, AttemptError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(str_bytes(software_name))
            .with_client_software_version(str_bytes(env!("CARGO_PKG_VERSION")));
        let unsupported_code = (ErrorCode::UnsupportedVersion as i16).to_be_bytes();
        for version in (0..=newest_version::<ApiVersionsRequest>()).rev() {
            let body = self.exchange(&request, version, None)?;
            // An `UNSUPPORTED_VERSION` response is always encoded as version 0.
            if !body.starts_with(&unsupported_code) {
                let response = self.decode::<ApiVersionsRequest>(body, version)?;
                Exception::check(response.error_code, None)?;
                return Ok(response);
            }
        }
        Err(Exception::from_code(ErrorCode::UnsupportedVersion, None).into())
    }

    fn log_in(&mut self) -> Result<(), AttemptError> {
        let connector = self.connector.clone();
        let Some(login) = &connector.login else { return Ok(()) };
        self.choose_mechanism(login.mechanism)?;
        let start = Instant::now();
        let mut exchange = login.start(&self.address)?;
        let mut message = exchange.first_message();
        loop {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let response = self.send(&request, i16::MAX)?;
            if response.error_code != 0 {
                let text = response.error_message.as_deref().unwrap_or("Authentication failed");
                return Err(ClientError::Sasl(text.to_owned()).into());
            }
            match exchange.step(&response.auth_bytes).map_err(ClientError::from)? {
                ClientStep::Send(next) => message = next,
                ClientStep::Done => {
                    // Java's client renews a session after about as much of its lifetime.
                    let lifetime = millis(response.session_lifetime_ms);
                    self.login_renewal = (!lifetime.is_zero()).then(|| start + lifetime / 20 * 17);
                    return Ok(());
                }
            }
        }
    }

    fn choose_mechanism(&mut self, mechanism: &str) -> Result<(), AttemptError> {
        let request = SaslHandshakeRequest::default().with_mechanism(str_bytes(mechanism));
        let response = self.send(&request, i16::MAX)?;
        let offers = format!("enabled mechanisms are [{}]", java::join(&response.mechanisms, ", "));
        Err(AttemptError::from(match ErrorCode::try_from(response.error_code) {
            Ok(ErrorCode::None) => return Ok(()),
            Ok(ErrorCode::UnsupportedSaslMechanism) => ClientError::SaslMechanism(format!(
                "Client SASL mechanism '{mechanism}' not enabled in the server, {offers}"
            )),
            _ => ClientError::Sasl(format!(
                "Unexpected handshake request with client mechanism {mechanism}, {offers}"
            )),
        }))
    }

    /// Returns the newest version of `R` that both sides support.
    pub fn version<R: Request>(&self) -> Result<i16, Exception> {
        self.negotiate(R::KEY, R::VERSIONS.min..=newest_version::<R>())
    }

    fn negotiate(&self, key: i16, ours: RangeInclusive<i16>) -> Result<i16, Exception> {
        let (address, api) = (&self.address, api_name(key));
        let Some(theirs) = self.versions.api_keys.iter().find(|it| it.api_key == key) else {
            return Err(unsupported(&format!(
                "The node at {address} does not support the {api} API."
            )));
        };
        let (min, max) = (theirs.min_version, theirs.max_version);
        let version = max.min(*ours.end());
        if version < min.max(*ours.start()) {
            return Err(unsupported(&format!(
                "The node at {address} supports only versions {min} to {max} of the {api} API."
            )));
        }
        Ok(version)
    }

    /// Sends the newest version up to `max_version` that both sides support, and waits for the
    /// response.
    pub fn send<R: Request>(
        &mut self,
        request: &R,
        max_version: i16,
    ) -> Result<R::Response, AttemptError> {
        self.send_patiently(request, max_version, None)
    }

    /// Like [`Self::send`], but `keeps_waiting` replaces the timeout until the response begins.
    pub fn send_patiently<R: Request>(
        &mut self,
        request: &R,
        max_version: i16,
        keeps_waiting: Option<&dyn Fn() -> bool>,
    ) -> Result<R::Response, AttemptError> {
        let version = self.version::<R>()?.min(max_version);
        let body = self.exchange(request, version, keeps_waiting)?;
        Ok(self.decode::<R>(body, version)?)
    }

    /// Returns the body of the response.
    fn exchange<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        keeps_waiting: Option<&dyn Fn() -> bool>,
    ) -> Result<Bytes, AttemptError> {
        self.write_frame(self.encode(request, version)?, R::KEY, version)?;
        self.read_body(R::Response::header_version(version), keeps_waiting)
    }

    /// Like [`Self::send`] for each of `requests`, but many of them share a round trip.
    pub fn send_all<R: Request>(
        &mut self,
        requests: impl Iterator<Item = R>,
        max_version: i16,
    ) -> Result<Vec<R::Response>, AttemptError> {
        let version = self.version::<R>()?.min(max_version);
        let (mut requests, mut responses) = (requests.peekable(), Vec::new());
        while requests.peek().is_some() {
            let mut size_bytes = 0;
            while let Some(request) = requests.next_if(|_| size_bytes < PIPELINE_BYTES) {
                let frame = self.encode(&request, version)?;
                size_bytes += frame.len();
                self.write_frame(frame, R::KEY, version)?;
            }
            while !self.in_flight.is_empty() {
                let body = self.read_body(R::Response::header_version(version), None)?;
                responses.push(self.decode::<R>(body, version)?);
            }
        }
        Ok(responses)
    }

    /// The frame of the next request.
    fn encode<R: Request>(&self, request: &R, version: i16) -> Result<BytesMut, Exception> {
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id.wrapping_add(1))
            .with_client_id(Some(str_bytes(&self.connector.client_id)));
        let mut frame = BytesMut::zeroed(4);
        header
            .encode(&mut frame, R::header_version(version))
            .and_then(|()| request.encode(&mut frame, version))
            .map_err(|error| encode_error(R::KEY, version, &error))?;
        Ok(frame)
    }

    fn read_body(
        &mut self,
        header_version: i16,
        keeps_waiting: Option<&dyn Fn() -> bool>,
    ) -> Result<Bytes, AttemptError> {
        while let Some(keeps_waiting) = keeps_waiting
            && !is_readable(&self.transport.socket, PATIENCE_TICK)
        {
            if !keeps_waiting() {
                return Err(self.network_error(&ErrorKind::TimedOut.into()));
            }
        }
        let (mut response, _) = self.read_frame()?;
        ResponseHeader::decode(&mut response, header_version)
            .map_err(|error| self.protocol_error(&error))?;
        Ok(response)
    }

    /// Sends the newest of `versions` that the node supports, and does not wait for the response.
    pub fn write<R: PeerRequest>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<(), AttemptError> {
        let version = self.negotiate(R::KEY as i16, versions)?;
        let (mut frame, id) = (BytesMut::zeroed(4), self.correlation_id.wrapping_add(1));
        peer::write_request(request, version, id, &self.connector.client_id, &mut frame)
            .map_err(|error| encode_error(R::KEY as i16, version, &error))?;
        self.write_frame(frame, R::KEY as i16, version)
    }

    /// Reads the response to the oldest request in flight.
    pub fn read<R: PeerRequest>(&mut self) -> Result<R::Response, AttemptError> {
        let (frame, version) = self.read_frame()?;
        Ok(peer::read_response::<R>(frame, version).map_err(|it| self.protocol_error(&it))?.1)
    }

    /// Forgets the requests in flight, for a Produce with `acks=0`.
    pub fn expect_no_response(&mut self) {
        self.in_flight.clear();
    }

    /// `frame` begins with room for its length.
    fn write_frame(
        &mut self,
        mut frame: BytesMut,
        key: i16,
        version: i16,
    ) -> Result<(), AttemptError> {
        let length = (frame.len() - 4) as u32;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        if self.connector.tuning.logs_requests {
            let (api, address) = (api_name(key), &self.address);
            log("DEBUG", format!("Sending {api} v{version} of {length} bytes to {address}"));
        }
        self.correlation_id = self.correlation_id.wrapping_add(1);
        self.last_use = Instant::now();
        self.in_flight.push_back(InFlightRequest {
            correlation_id: self.correlation_id,
            key,
            version,
            start: self.last_use,
        });
        let stream = &mut self.transport.stream;
        stream.write_all(&frame).and_then(|()| stream.flush()).map_err(|it| self.network_error(&it))
    }

    /// Returns a response with its header, and its version.
    fn read_frame(&mut self) -> Result<(Bytes, i16), AttemptError> {
        let mut length = [0; 4];
        self.transport.stream.read_exact(&mut length).map_err(|it| self.network_error(&it))?;
        let length = u32::from_be_bytes(length) as usize;
        if length > RESPONSE_BYTES_MAX {
            return Err(self.protocol_error(&"check the port and security.protocol").into());
        }
        let mut frame = vec![0; length];
        self.transport.stream.read_exact(&mut frame).map_err(|it| self.network_error(&it))?;
        match self.in_flight.pop_front() {
            Some(request) if frame.starts_with(&request.correlation_id.to_be_bytes()) => {
                let metrics = &self.connector.tuning.metrics;
                metrics.record_request(request.key, &self.address, request.start.elapsed());
                Ok((frame.into(), request.version))
            }
            _ => Err(self.protocol_error(&"it answers another request").into()),
        }
    }

    fn decode<R: Request>(&self, body: Bytes, version: i16) -> Result<R::Response, Exception> {
        response::decode::<R>(body, version).map_err(|error| self.protocol_error(&error))
    }

    /// The TLS handshake lasts until the first response, because only then does a client of TLS 1.3
    /// learn that its certificate was rejected.
    fn network_error(&self, error: &io::Error) -> AttemptError {
        let address = &self.address;
        let is_handshake = self.connector.has_tls() && self.versions.api_keys.is_empty();
        AttemptError::Network(match error.kind() {
            ErrorKind::InvalidData if is_handshake => {
                return ClientError::from_handshake(error).into();
            }
            ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                format!("{address} did not answer in time")
            }
            _ if is_handshake => {
                format!("{address} closed during the TLS handshake; does the listener speak TLS?")
            }
            // Such a listener answers ApiVersions, and closes at the first request that needs a login.
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset if self.may_lack_login() => {
                format!(
                    "{address} closed the connection; does it need a SASL login? Give security.protocol and \
                 sasl.jaas.config in a client's config file"
                )
            }
            ErrorKind::UnexpectedEof => format!("{address} closed the connection"),
            _ => format!("The connection to {address} failed: {error}"),
        })
    }

    fn may_lack_login(&self) -> bool {
        self.connector.login.is_none() && self.first_call_id == Some(self.correlation_id)
    }

    fn protocol_error(&self, detail: &dyn Display) -> Exception {
        let message = format!("{} does not answer in Kafka's protocol: {detail}", self.address);
        Exception::new("org.apache.kafka.common.KafkaException", message)
    }
}

/// The newest version of `R` that the tools send.
fn newest_version<R: Request>() -> i16 {
    match ApiKey::try_from(R::KEY) {
        // Later versions have a topic's id in place of its name.
        Ok(ApiKey::OffsetCommit | ApiKey::OffsetFetch) => 9,
        // The next one adds nothing that tools use, and costs a round trip with brokers before Kafka 4.4.
        Ok(ApiKey::ApiVersions) => 4,
        _ => R::VERSIONS.max,
    }
}

pub(super) fn api_name(key: i16) -> &'static str {
    ApiKey::try_from(key).map_or("unknown", ApiKey::name)
}

fn encode_error(key: i16, version: i16, error: &dyn Display) -> Exception {
    let api = api_name(key);
    unsupported(&format!("Version {version} of {api} cannot carry the request: {error}"))
}

fn unsupported(message: &str) -> Exception {
    Exception::from_code(ErrorCode::UnsupportedVersion, Some(message))
}
