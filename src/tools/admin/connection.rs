//! A connection to one node. It negotiates API versions and sends one request at a time.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

use super::{AttemptError, str_bytes};
use crate::Exception;
use crate::client::properties::ClientProperties;
use crate::client::response;
use crate::client::transport::{Transport, connect};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;

/// The limit is low enough to reject a TLS alert or an HTTP response misread as a frame length.
const RESPONSE_BYTES_MAX: u32 = 256 << 20;

pub(super) struct NodeConnection {
    transport: Transport,
    address: String,
    client_id: StrBytes,
    correlation_id: i32,
    pub versions: ApiVersionsResponse,
}

impl NodeConnection {
    pub fn open(
        address: &str,
        properties: &ClientProperties,
        timeout: Duration,
    ) -> Result<Self, AttemptError> {
        let transport = connect(address, properties, timeout).map_err(|error| {
            if error.is_retriable() {
                AttemptError::Network(format!("Cannot connect to {address}: {error}"))
            } else {
                AttemptError::Fatal(error.into())
            }
        })?;
        let mut connection = Self {
            transport,
            address: address.to_owned(),
            client_id: str_bytes(properties.get("client.id").unwrap_or("adminclient-1")),
            correlation_id: 0,
            versions: ApiVersionsResponse::default(),
        };
        connection.versions = connection.fetch_api_versions()?;
        Ok(connection)
    }

    pub fn set_timeout(&self, timeout: Duration) -> Result<(), AttemptError> {
        self.transport.set_timeout(timeout).map_err(|error| self.network_error(&error))
    }

    fn fetch_api_versions(&mut self) -> Result<ApiVersionsResponse, AttemptError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(str_bytes("ottla-tools"))
            .with_client_software_version(str_bytes(env!("CARGO_PKG_VERSION")));
        let unsupported_code = (ErrorCode::UnsupportedVersion as i16).to_be_bytes();
        for version in (0..=newest_version::<ApiVersionsRequest>()).rev() {
            let mut body = self.exchange(&request, version)?;
            // An `UNSUPPORTED_VERSION` response is always encoded as version 0.
            if !body.starts_with(&unsupported_code) {
                let response: ApiVersionsResponse = self.decode(&mut body, version)?;
                Exception::check(response.error_code, None)?;
                return Ok(response);
            }
        }
        Err(Exception::from_code(ErrorCode::UnsupportedVersion, None).into())
    }

    /// Returns the newest version of `R` that both sides support.
    pub fn version<R: Request>(&self) -> Result<i16, Exception> {
        let address = &self.address;
        let api = api_name::<R>();
        let Some(supported) = self.versions.api_keys.iter().find(|it| it.api_key == R::KEY) else {
            return Err(unsupported(&format!(
                "The node at {address} does not support the {api} API."
            )));
        };
        let min = supported.min_version;
        let max = supported.max_version;
        let version = max.min(newest_version::<R>());
        if version < min.max(R::VERSIONS.min) {
            return Err(unsupported(&format!(
                "The node at {address} supports only versions {min} to {max} of the {api} API."
            )));
        }
        Ok(version)
    }

    pub fn send<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, AttemptError> {
        let mut body = self.exchange(request, version)?;
        Ok(self.decode(&mut body, version.min(R::VERSIONS.max))?)
    }

    /// Returns the body of the response.
    fn exchange<R: Request>(&mut self, request: &R, version: i16) -> Result<Bytes, AttemptError> {
        self.correlation_id += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(self.client_id.clone()));
        let mut frame = vec![0; 4];
        header
            .encode(&mut frame, R::header_version(version))
            .and_then(|()| request.encode(&mut frame, version.min(R::VERSIONS.max)))
            .map_err(|error| {
                let api = api_name::<R>();
                unsupported(&format!(
                    "Version {version} of {api} cannot carry the request: {error}"
                ))
            })?;
        let length = (frame.len() - 4) as u32;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        self.transport.write_all(&frame).map_err(|error| self.network_error(&error))?;

        let mut response = self.read_frame()?;
        if !response.starts_with(&self.correlation_id.to_be_bytes()) {
            return Err(self.protocol_error("it answers another request").into());
        }
        self.decode::<ResponseHeader>(&mut response, R::Response::header_version(version))?;
        Ok(response)
    }

    fn read_frame(&mut self) -> Result<Bytes, AttemptError> {
        let mut length = [0; 4];
        self.transport.read_exact(&mut length).map_err(|error| self.network_error(&error))?;
        let length = u32::from_be_bytes(length);
        if length > RESPONSE_BYTES_MAX {
            return Err(self.protocol_error("check the port and security.protocol").into());
        }
        let mut frame = vec![0; length as usize];
        self.transport.read_exact(&mut frame).map_err(|error| self.network_error(&error))?;
        Ok(frame.into())
    }

    fn decode<T: Decodable>(&self, bytes: &mut Bytes, version: i16) -> Result<T, Exception> {
        response::decode(bytes, version).map_err(|error| self.protocol_error(&error.to_string()))
    }

    fn network_error(&self, error: &io::Error) -> AttemptError {
        let address = &self.address;
        AttemptError::Network(match error.kind() {
            io::ErrorKind::UnexpectedEof => format!("{address} closed the connection"),
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                format!("{address} did not answer in time")
            }
            _ => format!("The connection to {address} failed: {error}"),
        })
    }

    fn protocol_error(&self, detail: &str) -> Exception {
        let message = format!("{} does not answer in Kafka's protocol: {detail}", self.address);
        Exception::new("org.apache.kafka.common.KafkaException", message)
    }
}

/// ListOffsets v11 has the layout of v10 and only adds a special timestamp, so it can be sent even
/// if the codec lacks it.
fn newest_version<R: Request>() -> i16 {
    if R::KEY == ApiKey::ListOffsets as i16 { R::VERSIONS.max.max(11) } else { R::VERSIONS.max }
}

pub(super) fn api_name<R: Request>() -> &'static str {
    ApiKey::try_from(R::KEY).map_or("unknown", ApiKey::name)
}

pub(super) fn unsupported(message: &str) -> Exception {
    Exception::from_code(ErrorCode::UnsupportedVersion, Some(message))
}
