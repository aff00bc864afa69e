//! Reads request fields and writes response frames.

use std::collections::VecDeque;

use crate::log::{Log, Slice};

/// Smaller slices are copied, which is cheaper than another packet from a file.
const SENDFILE_BYTES_MIN: usize = 16 << 10;

pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(head)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub fn i16(&mut self) -> Option<i16> {
        self.array().map(i16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Option<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Option<i64> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads an `i32` that may not be negative.
    pub fn usize(&mut self) -> Option<usize> {
        self.i32()?.try_into().ok()
    }

    /// Reads a string, treating null as empty.
    pub fn string(&mut self) -> Option<&'a [u8]> {
        let size = self.i16()?;
        self.take(size.max(0) as usize)
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let size = self.i32()?;
        self.take(size.max(0) as usize)
    }
}

/// The frames that a connection has yet to send.
#[derive(Default)]
pub struct Outbound {
    pub bytes: Vec<u8>,
    pub sent_bytes: usize,
    pub slices: VecDeque<QueuedSlice>,
    holds: VecDeque<Hold>,
    /// Where the last frame begins in `bytes`, and how much of it is in `slices`.
    frame_index: usize,
    frame_slice_bytes: usize,
}

/// A slice that is sent before the byte at `index`.
pub struct QueuedSlice {
    pub index: usize,
    pub slice: Slice,
}

/// The bytes from `index` on wait until the followers have so many appends.
struct Hold {
    index: usize,
    append_count: usize,
}

impl Outbound {
    pub fn begin_frame(&mut self) {
        (self.frame_index, self.frame_slice_bytes) = (self.bytes.len(), 0);
        self.i32(0);
    }

    pub fn end_frame(&mut self) {
        let frame = &mut self.bytes[self.frame_index..];
        let size = (frame.len() - 4 + self.frame_slice_bytes) as u32;
        frame[..4].copy_from_slice(&size.to_be_bytes());
    }

    /// Takes back a frame without records.
    pub fn cancel_frame(&mut self) {
        self.bytes.truncate(self.frame_index);
    }

    pub fn hold_frame(&mut self, append_count: usize) {
        self.holds.push_back(Hold { index: self.frame_index, append_count });
    }

    /// Returns the number of bytes that wait for no follower.
    pub fn release(&mut self, replicated_count: usize) -> usize {
        while self.holds.front().is_some_and(|hold| hold.append_count <= replicated_count) {
            self.holds.pop_front();
        }
        self.holds.front().map_or(self.bytes.len(), |hold| hold.index)
    }

    pub fn clear_if_sent(&mut self) {
        if self.sent_bytes == self.bytes.len() {
            self.bytes.clear();
            self.sent_bytes = 0;
        }
    }

    pub fn bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub fn i16(&mut self, value: i16) {
        self.bytes(&value.to_be_bytes());
    }

    pub fn i32(&mut self, value: i32) {
        self.bytes(&value.to_be_bytes());
    }

    pub fn i64(&mut self, value: i64) {
        self.bytes(&value.to_be_bytes());
    }

    pub fn string(&mut self, text: &[u8]) {
        self.i16(text.len() as i16);
        self.bytes(text);
    }

    pub fn records(&mut self, logs: &[Log], slice: Slice) -> Option<()> {
        self.i32(slice.size as i32);
        let index = self.bytes.len();
        if slice.size >= SENDFILE_BYTES_MIN {
            self.slices.push_back(QueuedSlice { index, slice });
            self.frame_slice_bytes += slice.size;
        } else if slice.size > 0 {
            self.bytes.resize(index + slice.size, 0);
            rustix::io::pread(
                &logs[slice.partition].file,
                &mut self.bytes[index..],
                slice.position,
            )
            .ok()?;
        }
        Some(())
    }
}

/// Copies the request's topic structure to the response and calls `handle` for each partition.
pub fn for_each_partition<'a>(
    body: &mut Reader<'a>,
    out: &mut Outbound,
    mut handle: impl FnMut(usize, &mut Reader<'a>, &mut Outbound) -> Option<()>,
) -> Option<()> {
    let topics = body.i32()?;
    out.i32(topics);
    for _ in 0..topics {
        let name = body.string()?;
        let partitions = body.i32()?;
        out.string(name);
        out.i32(partitions);
        for _ in 0..partitions {
            let index = body.usize()?;
            out.i32(index as i32);
            handle(index, body, out)?;
        }
    }
    Some(())
}
