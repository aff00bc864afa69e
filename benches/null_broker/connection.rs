//! A non-blocking client connection: splits input into frames and queues the responses.

use std::collections::VecDeque;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::net::{self, SendFlags};

use crate::requests::{Broker, PRODUCE, Request};
use crate::wire::Piece;

const INBOUND_BYTES: usize = 256 << 10;

pub struct Connection {
    socket: OwnedFd,
    inbound: Vec<u8>,
    pub outbound: VecDeque<Piece>,
    /// The socket buffer is full. Reading pauses until `outbound` has drained.
    blocked: bool,
}

impl Connection {
    pub fn new(socket: OwnedFd) -> Self {
        let inbound = Vec::with_capacity(INBOUND_BYTES);
        let outbound = VecDeque::new();
        Self { socket, inbound, outbound, blocked: false }
    }

    /// Reads, handles and responds. Returns whether anything was appended, or `None` to close.
    pub fn handle_event(&mut self, id: u64, broker: &mut Broker, poll: &OwnedFd) -> Option<bool> {
        let appended = if self.blocked { false } else { self.read(id, broker)? };
        self.flush(poll, id)?;
        Some(appended)
    }

    fn read(&mut self, id: u64, broker: &mut Broker) -> Option<bool> {
        match rustix::io::read(&self.socket, spare_capacity(&mut self.inbound)) {
            Ok(0) => return None,
            Ok(_) => {}
            Err(Errno::AGAIN | Errno::INTR) => return Some(false),
            Err(_) => return None,
        }
        let mut used = 0;
        let mut appended = false;
        while let Some(size) = self.inbound[used..].first_chunk::<4>() {
            let size = usize::try_from(i32::from_be_bytes(*size)).ok()?;
            let Some(frame) = self.inbound.get(used + 4..used + 4 + size) else {
                self.inbound.reserve_exact((4 + size).saturating_sub(self.inbound.len() - used));
                break;
            };
            let request = Request::read(frame)?;
            appended |= request.key == PRODUCE;
            for piece in broker.handle_request(id, request)? {
                push(&mut self.outbound, piece);
            }
            used += 4 + size;
        }
        self.inbound.drain(..used);
        Some(appended)
    }

    /// Writes until the socket would block. Returns `None` if the peer is gone.
    pub fn flush(&mut self, poll: &OwnedFd, id: u64) -> Option<()> {
        let was_blocked = std::mem::take(&mut self.blocked);
        while let Some(front) = self.outbound.front_mut() {
            let (sent, is_done) = match front {
                Piece::Bytes { bytes, sent } => {
                    let result = net::send(&self.socket, &bytes[*sent..], SendFlags::NOSIGNAL);
                    *sent += *result.as_ref().unwrap_or(&0);
                    (result, *sent == bytes.len())
                }
                Piece::File { file, position, remaining_bytes } => {
                    let result = rustix::fs::sendfile(
                        &self.socket,
                        &**file,
                        Some(position),
                        *remaining_bytes,
                    );
                    *remaining_bytes -= *result.as_ref().unwrap_or(&0);
                    (result, *remaining_bytes == 0)
                }
            };
            match sent {
                Ok(0) => return None,
                Ok(_) if is_done => _ = self.outbound.pop_front(),
                Ok(_) | Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => {
                    self.blocked = true;
                    break;
                }
                Err(_) => return None,
            }
        }
        if self.blocked != was_blocked {
            let flags = if self.blocked { EventFlags::OUT } else { EventFlags::IN };
            epoll::modify(poll, &self.socket, EventData::new_u64(id), flags).ok()?;
        }
        Some(())
    }
}

/// Queues a piece, merging adjacent byte pieces to save system calls.
fn push(outbound: &mut VecDeque<Piece>, piece: Piece) {
    match (outbound.back_mut(), piece) {
        (Some(Piece::Bytes { bytes, .. }), Piece::Bytes { bytes: next, .. }) => bytes.extend(next),
        (_, piece) => outbound.push_back(piece),
    }
}
