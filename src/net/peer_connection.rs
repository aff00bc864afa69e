//! One connection to another node: its requests and their responses.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use ottla_base::env::{Instant, Route, Stream};
use ottla_protocol::peer::{PeerRequest, read_response, write_request};
use ottla_protocol::wire::{DecodeError, EncodeError};

/// No response between nodes comes near this. A larger size is the text of another protocol.
const RESPONSE_BYTES_MAX: usize = 128 << 20;
const FIRST_READ_BYTES: usize = 1000;
/// Replaces [`FIRST_READ_BYTES`] after a larger response, as a busy follower gets one after another.
const LARGE_READ_BYTES: usize = 100 << 10;
/// A full buffer doubles or grows by this much, whatever size the frame claims.
const READ_STEP_BYTES: usize = 4 << 20;

/// Why a request to another node got no response.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The request was not sent.
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    /// The request was not processed. The port is open, so its node may well be alive.
    #[error("cannot log in: {0}")]
    Login(String),
    /// The request was not sent.
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
    /// The request may have taken effect, as with all variants below.
    #[error("the connection was lost: {0}")]
    Disconnected(#[source] io::Error),
    #[error("no response in time")]
    TimedOut,
    #[error("the response is malformed: {0}")]
    Decode(#[from] DecodeError),
    #[error("the response is not that of a Kafka listener with the expected security protocol")]
    ForeignProtocol,
}

/// What a long poll means for the earlier ones on its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Succession {
    /// Their responses are dropped.
    Replaces,
    /// Each of their responses is needed.
    Continues,
}

/// Appends a request with a given correlation id. With the request's type erased, all APIs share the
/// code that sends it.
pub(super) type RequestWriter<'a> =
    dyn Fn(i32, &mut BytesMut) -> Result<(), EncodeError> + Sync + 'a;

pub(super) fn request_writer<R: PeerRequest>(
    request: &R,
    version: i16,
    client_id: &str,
) -> impl Fn(i32, &mut BytesMut) -> Result<(), EncodeError> + Sync {
    move |correlation_id, out| write_request(request, version, correlation_id, client_id, out)
}

pub(super) struct PeerConnection {
    pub stream: Stream,
    pub route: Route,
    /// When the SASL session is too near its end for another request.
    pub retires_at: Option<Instant>,
    /// That of the latest request.
    correlation_id: i32,
    /// How many of the latest requests may yet get a response. The peer may skip all but the last.
    open_count: i32,
    /// How many of the latest requests have a caller for their responses.
    wanted_count: i32,
    /// The whole frames that have arrived.
    frames: Bytes,
    /// What has arrived after them.
    inbound: Vec<u8>,
    first_read_bytes: usize,
}

impl PeerConnection {
    pub fn new(stream: Stream) -> Self {
        Self {
            stream,
            route: Route::default(),
            retires_at: None,
            correlation_id: 0,
            open_count: 0,
            wanted_count: 0,
            frames: Bytes::new(),
            inbound: Vec::new(),
            first_read_bytes: FIRST_READ_BYTES,
        }
    }

    /// Unless a response may come, there is something to read only if the peer has closed it.
    pub fn is_open(&mut self) -> bool {
        match self.open_count {
            0 => self.stream.read(&mut [0]).now_or_never().is_none(),
            _ => self.read_some().now_or_never().is_none_or(|read| read.is_ok()),
        }
    }

    pub fn has_open_request(&self) -> bool {
        self.open_count > 0
    }

    pub fn is_within_frame(&self) -> bool {
        !self.inbound.is_empty()
    }

    pub async fn exchange<R: PeerRequest>(
        &mut self,
        request: &R,
        version: i16,
        client_id: &str,
    ) -> Result<R::Response, PeerError> {
        let frame = self.exchange_frames(&request_writer(request, version, client_id)).await?;
        Self::decode::<R>(frame, version)
    }

    /// Returns the frame of the response.
    pub async fn exchange_frames(&mut self, write: &RequestWriter<'_>) -> Result<Bytes, PeerError> {
        self.send(write, Succession::Replaces).await?;
        loop {
            self.read_some().await?;
            if let Some(frame) = self.take_response()? {
                // A peer sends nothing unasked.
                if !self.frames.is_empty() || self.is_within_frame() {
                    return Err(PeerError::ForeignProtocol);
                }
                self.open_count = 0;
                return Ok(frame);
            }
        }
    }

    pub async fn send(
        &mut self,
        write: &RequestWriter<'_>,
        succession: Succession,
    ) -> Result<(), PeerError> {
        self.wanted_count = match succession {
            Succession::Replaces => 1,
            Succession::Continues => self.wanted_count.min(self.open_count) + 1,
        };
        self.correlation_id = self.correlation_id.wrapping_add(1);
        self.open_count += 1;
        let mut frame = BytesMut::with_capacity(256);
        frame.put_u32(0); // The size is filled in below.
        write(self.correlation_id, &mut frame)?;
        let size = (frame.len() - 4) as u32;
        frame[..4].copy_from_slice(&size.to_be_bytes());
        if self.open_count > 1 {
            return self.write_while_reading(&frame).await;
        }
        self.stream.write_all(&frame).await.map_err(PeerError::Disconnected)?;
        drop(frame);
        self.stream.flush().await.map_err(PeerError::Disconnected)
    }

    /// The peer may read nothing before it has sent all of an earlier response.
    fn write_while_reading<'a>(
        &'a mut self,
        frame: &'a [u8],
    ) -> BoxFuture<'a, Result<(), PeerError>> {
        Box::pin(async move {
            let (reader, mut writer) = tokio::io::split(&mut self.stream);
            let mut reader = reader.take(RESPONSE_BYTES_MAX as u64);
            let writing = async {
                writer.write_all(frame).await?;
                writer.flush().await
            };
            let written = tokio::select! {
                biased;
                written = writing => written,
                read = reader.read_to_end(&mut self.inbound) => read.and(Err(io::ErrorKind::UnexpectedEof.into())),
            };
            written.map_err(PeerError::Disconnected)
        })
    }

    pub fn decode<R: PeerRequest>(frame: Bytes, version: i16) -> Result<R::Response, PeerError> {
        Ok(read_response::<R>(frame, version)?.1)
    }

    /// Reads once. Dropping the future loses nothing.
    pub async fn read_some(&mut self) -> Result<(), PeerError> {
        let length = self.inbound.len();
        if length == self.inbound.capacity() {
            // One read can take the size and a small response together.
            let end = frame_end(&self.inbound)?.filter(|end| *end > length);
            let missing_bytes = end.map_or(self.first_read_bytes, |end| end - length);
            self.inbound.reserve_exact(missing_bytes.min(length.max(READ_STEP_BYTES)));
        }
        match self.stream.read_buf(&mut self.inbound).await.map_err(PeerError::Disconnected)? {
            0 => Err(PeerError::Disconnected(io::ErrorKind::UnexpectedEof.into())),
            _ => Ok(()),
        }
    }

    /// The next wanted response that has arrived whole. Its request may get another one.
    pub fn take_response(&mut self) -> Result<Option<Bytes>, PeerError> {
        while let Some(frame) = self.take_frame()? {
            let id = frame.first_chunk().ok_or(PeerError::ForeignProtocol)?;
            let later_count = self.correlation_id.wrapping_sub(i32::from_be_bytes(*id));
            if !(0..self.open_count).contains(&later_count) {
                return Err(PeerError::ForeignProtocol);
            }
            self.open_count = later_count + 1;
            if later_count < self.wanted_count {
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    fn take_frame(&mut self) -> Result<Option<Bytes>, PeerError> {
        if self.frames.is_empty() {
            let mut whole_bytes = 0;
            while let Some(end) = frame_end(&self.inbound[whole_bytes..])?
                && whole_bytes + end <= self.inbound.len()
            {
                whole_bytes += end;
            }
            if whole_bytes == 0 {
                return Ok(None);
            }
            let rest = self.inbound.split_off(whole_bytes);
            self.frames = std::mem::replace(&mut self.inbound, rest).into();
            self.first_read_bytes =
                if whole_bytes > FIRST_READ_BYTES { LARGE_READ_BYTES } else { FIRST_READ_BYTES };
        }
        Ok(frame_end(&self.frames)?.map(|end| self.frames.split_to(end).slice(4..)))
    }
}

fn frame_end(bytes: &[u8]) -> Result<Option<usize>, PeerError> {
    let end = bytes.first_chunk().map(|size| 4 + u32::from_be_bytes(*size) as usize);
    if end > Some(RESPONSE_BYTES_MAX) { Err(PeerError::ForeignProtocol) } else { Ok(end) }
}
