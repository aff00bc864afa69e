//! A blocking connection to a broker, with read and write timeouts.

use super::codec::{encode, put_varint};
use super::decode::{decode, decode_prefix};
use super::schema::Schemas;
use serde_json::{Value, json};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// The outcome of a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    Body(Value),
    /// The broker closed the connection without responding.
    Closed,
    TimedOut,
    /// The response does not match its schema.
    Malformed(String),
}

impl Response {
    pub fn to_value(&self) -> Value {
        match self {
            Response::Body(value) => value.clone(),
            Response::Closed => json!("connection closed"),
            Response::TimedOut => json!("timed out"),
            Response::Malformed(reason) => json!(format!("unreadable: {reason}")),
        }
    }
}

pub struct Connection {
    stream: TcpStream,
    next_correlation_id: i32,
    /// The API, version and correlation id of each request that awaits a response, oldest first.
    in_flight: Vec<(String, i16, i32)>,
}

impl Connection {
    pub fn open(address: &str, timeout: Duration) -> Result<Connection, String> {
        let stream = TcpStream::connect(address).map_err(|e| format!("{address}: {e}"))?;
        let result = stream.set_read_timeout(Some(timeout)).and(stream.set_nodelay(true));
        result.and(stream.set_write_timeout(Some(timeout))).map_err(|e| e.to_string())?;
        Ok(Connection { stream, next_correlation_id: 1, in_flight: Vec::new() })
    }

    pub fn stream(&mut self) -> &mut TcpStream {
        &mut self.stream
    }

    pub fn call(
        &mut self,
        schemas: &Schemas,
        api: &str,
        version: i16,
        body: &Value,
    ) -> Result<Response, String> {
        self.send(schemas, api, version, body)?;
        self.receive(schemas)
    }

    /// Sends a request. Use [`Self::receive`] to read its response.
    pub fn send(
        &mut self,
        schemas: &Schemas,
        api: &str,
        version: i16,
        body: &Value,
    ) -> Result<(), String> {
        let bytes = encode(schemas.request(api)?, version, body)?.bytes;
        self.send_body(schemas, api, version, &bytes)
    }

    /// Sends a request with an already encoded body, which may be malformed.
    pub fn send_body(
        &mut self,
        schemas: &Schemas,
        api: &str,
        version: i16,
        body: &[u8],
    ) -> Result<(), String> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id += 1;
        let frame = encode_frame(schemas, api, version, correlation_id, body)?;
        self.in_flight.push((api.to_string(), version, correlation_id));
        // If the broker has closed the connection, the next read reports it.
        let _ = self.stream.write_all(&frame);
        Ok(())
    }

    /// Marks the last request as having no response, as for a Produce with acks=0.
    pub fn expect_no_response(&mut self) {
        self.in_flight.pop();
    }

    /// Reads the response to the oldest in-flight request.
    pub fn receive(&mut self, schemas: &Schemas) -> Result<Response, String> {
        if self.in_flight.is_empty() {
            return Err("no request is in flight".into());
        }
        let (api, version, correlation_id) = self.in_flight.remove(0);
        let bytes = match self.read_frame() {
            Ok(bytes) => bytes,
            Err(response) => return Ok(response),
        };
        Ok(decode_response(schemas, &api, version, correlation_id, &bytes))
    }

    fn read_frame(&mut self) -> Result<Vec<u8>, Response> {
        let mut size = [0; 4];
        self.read_exact(&mut size)?;
        let size = i32::from_be_bytes(size);
        if !(4..=200_000_000).contains(&size) {
            return Err(Response::Malformed(format!("a frame of {size} bytes")));
        }
        let mut bytes = vec![0; size as usize];
        self.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), Response> {
        self.stream.read_exact(buffer).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => Response::TimedOut,
            _ => Response::Closed,
        })
    }
}

/// Encodes the size prefix, the request header and `body`.
pub fn encode_frame(
    schemas: &Schemas,
    api: &str,
    version: i16,
    correlation_id: i32,
    body: &[u8],
) -> Result<Vec<u8>, String> {
    let request = schemas.request(api)?;
    let key = request.key.ok_or("a request without a key")?;
    let mut out = vec![0; 4];
    out.extend(key.to_be_bytes());
    out.extend(version.to_be_bytes());
    out.extend(correlation_id.to_be_bytes());
    let client_id = b"compat";
    out.extend((client_id.len() as i16).to_be_bytes());
    out.extend(client_id);
    // Versions above the known range use the newest known header format.
    if request.flexible.contains(version) {
        put_varint(&mut out, 0);
    }
    out.extend(body);
    let size = (out.len() - 4) as i32;
    out[..4].copy_from_slice(&size.to_be_bytes());
    Ok(out)
}

fn decode_response(
    schemas: &Schemas,
    api: &str,
    version: i16,
    correlation_id: i32,
    bytes: &[u8],
) -> Response {
    let parse = || -> Result<Value, String> {
        let response = schemas.response(api)?;
        let header = schemas.get("ResponseHeader").ok_or("no schema of ResponseHeader")?;
        // ApiVersions precedes version negotiation, so its response header is never flexible.
        let flexible = response.flexible.contains(version) && api != "ApiVersions";
        let (head, header_len) = decode_prefix(header, i16::from(flexible), bytes)?;
        if head["correlationId"] != json!(correlation_id) {
            return Err(format!("correlation id {}, not {correlation_id}", head["correlationId"]));
        }
        let body = &bytes[header_len..];
        match decode(response, version.min(response.valid.max), body) {
            // UNSUPPORTED_VERSION is always returned in version 0.
            Err(_) if api == "ApiVersions" => decode(response, 0, body),
            other => other,
        }
    };
    parse().map_or_else(Response::Malformed, Response::Body)
}
