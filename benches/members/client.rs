//! A broker connection that sends `kafka-protocol` requests, one at a time or pipelined.

use std::fmt::Display;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{FindCoordinatorRequest, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use ottla_base::env::{Clock, Dialer, Env, Net, Stream, Tasks};
use ottla_protocol::error::ErrorCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};

pub type BenchResult<T> = Result<T, String>;

pub fn error_text(error: impl Display) -> String {
    error.to_string()
}

pub struct Client {
    stream: BufReader<Stream>,
}

impl Client {
    pub async fn connect(port: u16) -> BenchResult<Self> {
        let dialer = Dialer::new(&Env::real(Net::default(), Tasks::current()));
        let stream = dialer.connect(&format!("127.0.0.1:{port}")).await.map_err(error_text)?;
        Ok(Self { stream: BufReader::with_capacity(1024, stream) })
    }

    pub async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> BenchResult<R::Response> {
        self.send(&encode_frame(version, request)?).await?;
        let mut response = self.receive().await?;
        let header_version = R::Response::header_version(version);
        ResponseHeader::decode(&mut response, header_version).map_err(error_text)?;
        R::Response::decode(&mut response, version).map_err(error_text)
    }

    pub async fn send(&mut self, frame: &[u8]) -> BenchResult<()> {
        self.stream.get_mut().write_all(frame).await.map_err(error_text)
    }

    /// Reads the next response frame, without its size prefix.
    pub async fn receive(&mut self) -> BenchResult<Bytes> {
        let size = self.stream.read_i32().await.map_err(error_text)?;
        let mut response = vec![0; usize::try_from(size).map_err(error_text)?];
        self.stream.read_exact(&mut response).await.map_err(error_text)?;
        Ok(response.into())
    }
}

/// Encodes a request with its size prefix and header.
pub fn encode_frame<R: Request>(version: i16, request: &R) -> BenchResult<Bytes> {
    let mut out = BytesMut::new();
    out.put_i32(0);
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str("members")));
    header.encode(&mut out, R::header_version(version)).map_err(error_text)?;
    request.encode(&mut out, version).map_err(error_text)?;
    let size = (out.len() - 4) as i32;
    out[..4].copy_from_slice(&size.to_be_bytes());
    Ok(out.freeze())
}

/// Whether `code` means that the coordinator is not ready and the request should be retried.
pub fn is_coordinator_unavailable(code: i16) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    [CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator]
        .iter()
        .any(|retriable| *retriable as i16 == code)
}

/// Sleeps before a retry.
pub async fn back_off() {
    Clock::real().sleep(Duration::from_millis(20)).await;
}

/// Waits until the group or transaction coordinator exists. The first FindCoordinator creates its
/// internal topic.
pub async fn wait_for_coordinator(port: u16, transactional: bool) -> BenchResult<()> {
    let mut client = Client::connect(port).await?;
    let request = FindCoordinatorRequest::default()
        .with_key_type(i8::from(transactional))
        .with_coordinator_keys(vec!["any".to_owned().into()]);
    loop {
        let response = client.call(4, &request).await?;
        match response.coordinators.first().map(|coordinator| coordinator.error_code) {
            Some(0) => return Ok(()),
            Some(code) if is_coordinator_unavailable(code) => back_off().await,
            code => return Err(format!("FindCoordinator: error {code:?}")),
        }
    }
}
