//! A connection to a client or another node: splits input into frames and writes what is due.

use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::fd::OwnedFd;
use rustix::io::{Errno, Result};
use rustix::net::{self, RecvFlags, SendFlags};

use crate::requests::{Broker, Peer};
use crate::tls::Tls;

/// Only the pages that frames reach are touched: `calloc` maps so large a block afresh, whereas it
/// would clear a smaller one for each connection.
const INBOUND_BYTES: usize = 40 << 20;
pub const READ_BYTES: usize = 256 << 10;

pub struct Connection {
    id: u64,
    socket: OwnedFd,
    tls: Option<Box<Tls>>,
    inbound: Vec<u8>,
    inbound_bytes: usize,
    /// The size of the incomplete frame at the start of `inbound`, or 0.
    frame_bytes: usize,
    pub peer: Peer,
    /// The socket buffer is full. Reading pauses until it has room.
    is_blocked: bool,
    is_writable: bool,
}

impl Connection {
    pub fn new(socket: OwnedFd, tls: Option<Tls>, poll: &OwnedFd, id: u64) -> Result<Self> {
        net::sockopt::set_tcp_nodelay(&socket, true)?;
        rustix::io::ioctl_fionbio(&socket, tls.is_none())?;
        epoll::add(poll, &socket, EventData::new_u64(id), EventFlags::IN)?;
        Ok(Self {
            id,
            socket,
            peer: Peer { has_tls: tls.is_some(), ..Peer::default() },
            tls: tls.map(Box::new),
            inbound: vec![0; INBOUND_BYTES],
            inbound_bytes: 0,
            frame_bytes: 0,
            is_blocked: false,
            is_writable: true,
        })
    }

    /// Follows an event of the socket, and handles the complete frames. Returns `None` to close.
    pub fn read(&mut self, broker: &mut Broker) -> Option<()> {
        if self.is_blocked {
            self.is_writable = true;
            return Some(());
        }
        self.inbound_bytes += match &mut self.tls {
            Some(tls) => tls.receive(&self.socket, &mut self.inbound[self.inbound_bytes..])?,
            None => {
                // A read ends with a large frame, so that little of the next has to be moved.
                let room =
                    self.inbound.get_mut(self.inbound_bytes..self.frame_bytes.max(READ_BYTES))?;
                receive(&self.socket, room)?
            }
        };
        let mut rest = &self.inbound[..self.inbound_bytes];
        loop {
            self.frame_bytes =
                rest.first_chunk().map_or(0, |size| 4 + u32::from_be_bytes(*size) as usize);
            if !(1..=rest.len()).contains(&self.frame_bytes) {
                break;
            }
            let frame;
            (frame, rest) = rest.split_at(self.frame_bytes);
            broker.handle_frame(&frame[4..], &mut self.peer)?;
        }
        let rest_bytes = rest.len();
        if rest_bytes < self.inbound_bytes {
            self.inbound.copy_within(self.inbound_bytes - rest_bytes..self.inbound_bytes, 0);
            self.inbound_bytes = rest_bytes;
        }
        match &mut self.tls {
            Some(tls) => tls.sleep_until(&self.socket, self.frame_bytes.saturating_sub(rest_bytes)),
            None => Some(()),
        }
    }

    /// Writes until the socket would block. Returns `None` if the peer is gone.
    pub fn write(&mut self, broker: &Broker, poll: &OwnedFd) -> Option<()> {
        if !self.is_writable || self.peer.out.bytes.is_empty() {
            return Some(());
        }
        let is_blocked = match self.write_due(broker) {
            Ok(()) => false,
            Err(Errno::AGAIN) => true,
            Err(_) => return None,
        };
        if is_blocked != self.is_blocked {
            let flags = if is_blocked { EventFlags::OUT } else { EventFlags::IN };
            epoll::modify(poll, &self.socket, EventData::new_u64(self.id), flags).ok()?;
        }
        (self.is_blocked, self.is_writable) = (is_blocked, !is_blocked);
        Some(())
    }

    fn write_due(&mut self, broker: &Broker) -> Result<()> {
        let out = &mut self.peer.out;
        let due_bytes = out.release(broker.journal.replicated_count());
        loop {
            let next = out.slices.front_mut().filter(|next| next.index <= due_bytes);
            let bytes = &out.bytes[out.sent_bytes..next.as_ref().map_or(due_bytes, |it| it.index)];
            if !bytes.is_empty() {
                let flags = if next.is_some() { SendFlags::MORE } else { SendFlags::empty() };
                out.sent_bytes += match &mut self.tls {
                    Some(tls) => tls.send(&self.socket, bytes, flags)?,
                    None => net::send(&self.socket, bytes, flags)?,
                };
            } else if let Some(slice) = next.map(|next| &mut next.slice) {
                let file = &broker.logs[slice.partition].file;
                let mut position = slice.position;
                let sent_bytes = match &mut self.tls {
                    Some(tls) => tls.send_file(&self.socket, file, slice)?,
                    None => {
                        rustix::fs::sendfile(&self.socket, file, Some(&mut position), slice.size)?
                    }
                };
                slice.position += sent_bytes as u64;
                slice.size -= sent_bytes;
                if slice.size == 0 {
                    out.slices.pop_front();
                }
            } else {
                out.clear_if_sent();
                return Ok(());
            }
        }
    }
}

/// Returns the number of bytes, which may be 0, or `None` if the peer is gone.
pub fn receive(socket: &OwnedFd, room: &mut [u8]) -> Option<usize> {
    match net::recv(socket, room, RecvFlags::DONTWAIT) {
        Ok((size @ 1.., _)) => Some(size),
        Err(Errno::AGAIN | Errno::INTR) => Some(0),
        _ => None,
    }
}
