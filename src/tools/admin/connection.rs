//! One connection to one node: the versions that it speaks, and a request at a time.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

use super::{Failure, text};
use crate::protocol::api::ApiKey;
use crate::protocol::error::ErrorCode;
use crate::tools::Exception;
use crate::tools::client::properties::ClientProperties;
use crate::tools::client::response;
use crate::tools::client::transport::{Transport, connect};

/// Less than what the first bytes of a TLS alert or of an HTTP response give as a length.
const RESPONSE_BYTES_MAX: u32 = 256 << 20;

pub(super) struct Connection {
    transport: Transport,
    address: String,
    client_id: StrBytes,
    correlation_id: i32,
    pub versions: ApiVersionsResponse,
}

impl Connection {
    pub fn open(
        address: &str,
        properties: &ClientProperties,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let transport = connect(address, properties, timeout).map_err(|error| {
            if error.is_retriable() {
                Failure::Network(format!("Cannot connect to {address}: {error}"))
            } else {
                Failure::Final(error.into())
            }
        })?;
        let mut connection = Self {
            transport,
            address: address.to_owned(),
            client_id: text(properties.get("client.id").unwrap_or("adminclient-1")),
            correlation_id: 0,
            versions: ApiVersionsResponse::default(),
        };
        connection.versions = connection.ask_for_versions()?;
        Ok(connection)
    }

    pub fn set_timeout(&self, timeout: Duration) -> Result<(), Failure> {
        self.transport.set_timeout(timeout).map_err(|error| self.loss(&error))
    }

    fn ask_for_versions(&mut self) -> Result<ApiVersionsResponse, Failure> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("ottla-tools"))
            .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
        let refusal = (ErrorCode::UnsupportedVersion as i16).to_be_bytes();
        for version in (0..=newest_version::<ApiVersionsRequest>()).rev() {
            let mut body = self.exchange(&request, version)?;
            // A refusal comes in version 0, whichever version was asked for.
            if !body.starts_with(&refusal) {
                let response: ApiVersionsResponse = self.decode(&mut body, version)?;
                Exception::check(response.error_code, None)?;
                return Ok(response);
            }
        }
        Err(Exception::of(ErrorCode::UnsupportedVersion, None).into())
    }

    /// The newest version of a request that both sides know.
    pub fn version<R: Request>(&self) -> Result<i16, Exception> {
        let (address, api) = (&self.address, api_name::<R>());
        let Some(theirs) = self.versions.api_keys.iter().find(|it| it.api_key == R::KEY) else {
            return Err(unsupported(&format!(
                "The node at {address} does not support the {api} API."
            )));
        };
        let (min, max) = (theirs.min_version, theirs.max_version);
        let version = max.min(newest_version::<R>());
        if version < min.max(R::VERSIONS.min) {
            return Err(unsupported(&format!(
                "The node at {address} supports only versions {min} to {max} of the {api} API."
            )));
        }
        Ok(version)
    }

    pub fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, Failure> {
        let mut body = self.exchange(request, version)?;
        Ok(self.decode(&mut body, version.min(R::VERSIONS.max))?)
    }

    /// Returns the body of the response.
    fn exchange<R: Request>(&mut self, request: &R, version: i16) -> Result<Bytes, Failure> {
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
        self.transport.write_all(&frame).map_err(|error| self.loss(&error))?;

        let mut response = self.read_frame()?;
        if !response.starts_with(&self.correlation_id.to_be_bytes()) {
            return Err(self.foreign_response("it answers another request").into());
        }
        self.decode::<ResponseHeader>(&mut response, R::Response::header_version(version))?;
        Ok(response)
    }

    fn read_frame(&mut self) -> Result<Bytes, Failure> {
        let mut length = [0; 4];
        self.transport.read_exact(&mut length).map_err(|error| self.loss(&error))?;
        let length = u32::from_be_bytes(length);
        if length > RESPONSE_BYTES_MAX {
            return Err(self.foreign_response("check the port and security.protocol").into());
        }
        let mut frame = vec![0; length as usize];
        self.transport.read_exact(&mut frame).map_err(|error| self.loss(&error))?;
        Ok(frame.into())
    }

    fn decode<T: Decodable>(&self, bytes: &mut Bytes, version: i16) -> Result<T, Exception> {
        response::decode(bytes, version).map_err(|error| self.foreign_response(&error.to_string()))
    }

    fn loss(&self, error: &io::Error) -> Failure {
        let address = &self.address;
        Failure::Network(match error.kind() {
            io::ErrorKind::UnexpectedEof => format!("{address} closed the connection"),
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                format!("{address} did not answer in time")
            }
            _ => format!("The connection to {address} failed: {error}"),
        })
    }

    fn foreign_response(&self, detail: &str) -> Exception {
        let message = format!("{} does not answer in Kafka's protocol: {detail}", self.address);
        Exception::new("org.apache.kafka.common.KafkaException", message)
    }
}

/// Version 11 of ListOffsets has the layout of version 10 and only allows one more timestamp, so it
/// can be spoken whether or not the codec knows it.
fn newest_version<R: Request>() -> i16 {
    if R::KEY == ApiKey::ListOffsets as i16 { R::VERSIONS.max.max(11) } else { R::VERSIONS.max }
}

pub(super) fn api_name<R: Request>() -> &'static str {
    ApiKey::try_from(R::KEY).map_or("unknown", ApiKey::name)
}

pub(super) fn unsupported(message: &str) -> Exception {
    Exception::of(ErrorCode::UnsupportedVersion, Some(message))
}
