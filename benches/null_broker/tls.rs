//! TLS with Ottla's library and ciphers, through the interface of rustls that copies least.
//!
//! Writes block, which is safe because only clients use TLS, and they always read.

use std::error::Error;
use std::sync::Arc;

use rustix::fd::{AsRawFd, OwnedFd};
use rustix::io::{self, Errno};
use rustix::net::{self, SendFlags};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::ConnectionState;

use crate::connection::{READ_BYTES, receive};
use crate::log::Slice;

/// So much is encrypted at a time, because it stays in the processor's cache.
const CHUNK_BYTES: usize = 128 << 10;
/// For fewer bytes, setting the threshold costs as much as it saves.
const THRESHOLD_BYTES_MIN: usize = 2 << 10;

pub fn config(key_store: &str) -> Result<Arc<ServerConfig>, Box<dyn Error>> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let chain = vec![CertificateDer::from_pem_file(key_store)?];
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(key_store)?)?;
    config.ignore_client_order = true;
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

pub struct Tls {
    session: UnbufferedServerConnection,
    inbound: Vec<u8>,
    inbound_bytes: usize,
    outbound: Vec<u8>,
    file_chunk: Vec<u8>,
    threshold_bytes: usize,
}

impl Tls {
    pub fn new(config: Arc<ServerConfig>) -> Result<Self, rustls::Error> {
        Ok(Self {
            session: UnbufferedServerConnection::new(config)?,
            inbound: vec![0; READ_BYTES],
            inbound_bytes: 0,
            outbound: vec![0; 2 * CHUNK_BYTES],
            file_chunk: vec![0; CHUNK_BYTES],
            threshold_bytes: 1,
        })
    }

    /// Reads once, and returns the number of bytes that it decrypted into `room`.
    pub fn receive(&mut self, socket: &OwnedFd, room: &mut [u8]) -> Option<usize> {
        self.inbound_bytes += receive(socket, &mut self.inbound[self.inbound_bytes..])?;
        let (mut used_bytes, mut plain_bytes) = (0, 0);
        loop {
            let status =
                self.session.process_tls_records(&mut self.inbound[used_bytes..self.inbound_bytes]);
            used_bytes += status.discard;
            match status.state.ok()? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record() {
                        let record = record.ok()?;
                        let end = plain_bytes + record.payload.len();
                        room.get_mut(plain_bytes..end)?.copy_from_slice(record.payload);
                        (used_bytes, plain_bytes) = (used_bytes + record.discard, end);
                    }
                }
                ConnectionState::EncodeTlsData(mut handshake) => {
                    let size = handshake.encode(&mut self.outbound).ok()?;
                    send_all(socket, &self.outbound[..size], SendFlags::empty()).ok()?;
                }
                ConnectionState::TransmitTlsData(handshake) => handshake.done(),
                ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => break,
                _ => return None,
            }
        }
        self.inbound.copy_within(used_bytes..self.inbound_bytes, 0);
        self.inbound_bytes -= used_bytes;
        Some(plain_bytes)
    }

    /// Keeps the socket from waking the loop before the rest of a frame is there, as Ottla does.
    /// librdkafka sends two packets for each record.
    pub fn sleep_until(&mut self, socket: &OwnedFd, missing_bytes: usize) -> Option<()> {
        let threshold_bytes = match missing_bytes.saturating_sub(self.inbound_bytes) {
            ..THRESHOLD_BYTES_MIN => 1,
            bytes => bytes.min(CHUNK_BYTES),
        };
        if std::mem::replace(&mut self.threshold_bytes, threshold_bytes) == threshold_bytes {
            return Some(());
        }
        let value = threshold_bytes as libc::c_int;
        let (pointer, size) = ((&raw const value).cast(), size_of_val(&value) as libc::socklen_t);
        // SAFETY: The descriptor is open, and the kernel only reads `size` bytes at `pointer`.
        let result = unsafe {
            libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, pointer, size)
        };
        (result == 0).then_some(())
    }

    /// Sends the first chunk of `bytes`, and returns its size.
    pub fn send(&mut self, socket: &OwnedFd, bytes: &[u8], flags: SendFlags) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let Ok(ConnectionState::WriteTraffic(mut traffic)) =
            self.session.process_tls_records(&mut []).state
        else {
            return Err(Errno::PROTO);
        };
        let size = traffic.encrypt(chunk, &mut self.outbound).or(Err(Errno::PROTO))?;
        send_all(socket, &self.outbound[..size], flags).map(|()| chunk.len())
    }

    pub fn send_file(
        &mut self,
        socket: &OwnedFd,
        file: &OwnedFd,
        slice: &Slice,
    ) -> io::Result<usize> {
        let mut chunk = std::mem::take(&mut self.file_chunk);
        let size = io::pread(file, &mut chunk[..slice.size.min(CHUNK_BYTES)], slice.position)?;
        let flags = if size < slice.size { SendFlags::MORE } else { SendFlags::empty() };
        let result = self.send(socket, &chunk[..size], flags);
        self.file_chunk = chunk;
        result
    }
}

fn send_all(socket: &OwnedFd, mut bytes: &[u8], flags: SendFlags) -> io::Result<()> {
    while !bytes.is_empty() {
        bytes = &bytes[net::send(socket, bytes, flags)?..];
    }
    Ok(())
}
