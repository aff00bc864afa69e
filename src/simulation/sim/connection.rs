//! A client connection with one request in flight. It uses kafka-protocol's codec, as an
//! independent check of the broker's own.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::SimContext;
use ottla_base::env::Stream;

/// This exceeds the timeout of every request, so a broker that stays silent for longer is stuck.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

pub struct SimConnection {
    stream: Stream,
    context: SimContext,
    correlation_id: i32,
    /// Set after an `acks=0` Produce, whose failure the broker signals by closing the connection.
    may_be_closed: bool,
}

impl SimConnection {
    /// Connects to the broker. Returns `None` if the node is down.
    pub async fn open(context: &SimContext) -> Option<Self> {
        let stream = context.env.net.connect(super::ADDRESS).await.ok()?;
        Some(Self { stream, context: context.clone(), correlation_id: 0, may_be_closed: false })
    }

    /// Sends `request` and waits for the response. Returns `None` if the connection is lost, in
    /// which case the request may or may not have taken effect.
    pub async fn call<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        self.send(request, version).await?;
        let frame = self.read_response(R::KEY).await?;
        Some(decode_response::<R>(frame, version, self.correlation_id))
    }

    /// Sends a Produce request with `acks=0`.
    pub async fn send_without_response<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Option<()> {
        self.may_be_closed = true;
        self.send(request, version).await
    }

    async fn send<R: Request>(&mut self, request: &R, version: i16) -> Option<()> {
        self.correlation_id += 1;
        write_request(&mut self.stream, request, version, self.correlation_id).await
    }

    async fn read_response(&mut self, key: i16) -> Option<Bytes> {
        let clock = self.context.env.clock.clone();
        let read = read_frame(&mut self.stream);
        let read = clock.timeout_at(clock.deadline_in(RESPONSE_TIMEOUT), read).await;
        // Discard a response that arrives after the simulated crash.
        if self.context.is_down() {
            return None;
        }
        let Some(frame) = read else {
            panic!("key {key}: no response within {RESPONSE_TIMEOUT:?}")
        };
        assert!(
            frame.is_some() || self.may_be_closed,
            "key {key}: the broker closed the connection"
        );
        let frame = frame?;
        self.context.trace_response(&frame);
        Some(frame)
    }
}

pub async fn write_request<R: Request>(
    stream: &mut Stream,
    request: &R,
    version: i16,
    correlation_id: i32,
) -> Option<()> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_static_str("client")));
    let mut body = BytesMut::new();
    header.encode(&mut body, R::header_version(version)).expect("encoded");
    request.encode(&mut body, version).expect("encoded");
    stream.write_all(&(body.len() as u32).to_be_bytes()).await.ok()?;
    stream.write_all(&body).await.ok()
}

pub async fn read_frame(stream: &mut Stream) -> Option<Bytes> {
    let size = stream.read_u32().await.ok()?;
    let mut frame = vec![0; size as usize];
    stream.read_exact(&mut frame).await.ok()?;
    Some(Bytes::from(frame))
}

pub fn decode_response<R: Request>(
    mut frame: Bytes,
    version: i16,
    correlation_id: i32,
) -> R::Response {
    let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
    assert_eq!(header.expect("a header").correlation_id, correlation_id);
    let response = R::Response::decode(&mut frame, version);
    assert!(frame.is_empty(), "key {}: bytes after the response", R::KEY);
    response.expect("a valid response")
}
