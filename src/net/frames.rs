//! Framing: a buffer that grows with what has arrived, never with what a length field claims. A claim
//! is believed only as far as the connection has sent such a frame before.

use std::future::Future;
use std::io;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::memory::SMALL_BYTES;
use crate::env::heap;

/// Space asked for a first read, and for each step of a growing frame. A connection whose reads
/// fill it gets twice as much the next time, so that few calls fetch what a busy client sends;
/// at most as much as malloc still takes from its heap instead of mapping it anew each time.
const STEP_BYTES: usize = 16 << 10;
const STEP_BYTES_MAX: usize = 120 << 10;
/// So much more is not there for sure.
const CHECKED_ALLOCATION_BYTES: usize = 1 << 20;
/// The largest frame that gets its memory at once; producers send 1 MB unless told otherwise.
const TRUSTED_BYTES_MAX: usize = 2 << 20;
const SIZE_FIELD_BYTES: usize = 4;

/// A length field that no Kafka client would send.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameSizeError {
    #[error("frame size {0} is not positive")]
    NotPositive(i32),
    #[error(
        "frame size {size} is over socket.request.max.bytes or an eighth of the memory ceiling ({max})"
    )]
    TooLarge { size: i32, max: i32 },
}

/// Received bytes of one connection.
#[derive(Debug)]
pub struct FrameBuffer {
    bytes: BytesMut,
    step_bytes: usize,
    small_bytes: usize,
    /// Twice the largest frame so far. Growing a buffer step by step copies it and faults its pages in.
    trusted_bytes: usize,
}

impl Default for FrameBuffer {
    fn default() -> Self {
        Self {
            bytes: BytesMut::new(),
            step_bytes: STEP_BYTES,
            small_bytes: SMALL_BYTES,
            trusted_bytes: 0,
        }
    }
}

impl FrameBuffer {
    /// What may be held without an account. A larger buffer is given back once it is empty.
    pub fn small_bytes(&self) -> usize {
        self.small_bytes
    }

    /// In a crowd a connection reads little at a time. Every larger frame has been paid for, so it
    /// gets a buffer of its size at once.
    pub fn set_crowded(&mut self, is_crowded: bool) {
        self.small_bytes = if is_crowded { STEP_BYTES } else { SMALL_BYTES };
        if is_crowded {
            (self.step_bytes, self.trusted_bytes) = (STEP_BYTES, TRUSTED_BYTES_MAX);
        }
    }

    /// Reads once; `Ready(0)` when the peer has closed its side.
    ///
    /// # Errors
    /// What the system says.
    pub fn poll_read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        // A buffer that has doubled has room for much of the next frame, which is not paid for.
        let most = self.front_frame_bytes().saturating_sub(self.len()) + 2 * self.small_bytes;
        let space = self.reserve_space()?;
        let free = most.min(space.capacity() - space.len());
        let mut space = space.limit(most);
        let read = std::pin::pin!(stream.read_buf(&mut space));
        let read = ready!(read.poll(cx))?;
        self.adjust_step(free, read);
        Poll::Ready(Ok(read))
    }

    /// The next step, after `read` bytes of `free` space were filled.
    fn adjust_step(&mut self, free: usize, read: usize) {
        if read == free {
            self.step_bytes = (2 * self.step_bytes).min(STEP_BYTES_MAX);
        } else if read < self.step_bytes / 4 {
            self.step_bytes = (self.step_bytes / 2).max(STEP_BYTES);
        }
    }

    /// The size that the frame at the front claims, once its size field is there.
    pub fn claimed_bytes(&self) -> Option<i32> {
        let size = self.bytes.get(..SIZE_FIELD_BYTES)?;
        Some(i32::from_be_bytes([size[0], size[1], size[2], size[3]]))
    }

    /// Whether the frame at the front has arrived, or can be refused without waiting for it.
    pub fn has_frame(&self, max_bytes: i32) -> bool {
        self.front_frame_bytes() <= self.len()
            || self.claimed_bytes().is_some_and(|size| size > max_bytes)
    }

    /// Of the frame at the front with its size field, as far as that is known.
    fn front_frame_bytes(&self) -> usize {
        SIZE_FIELD_BYTES + self.claimed_bytes().map_or(0, |size| size.max(0) as usize)
    }

    /// Where the next read goes: at least a quarter of a step free, at most a step more than is
    /// there, or twice of that; a large frame gets no more than it needs to be whole.
    ///
    /// # Errors
    /// The system has no memory for it: this connection has to go, not the node.
    fn reserve_space(&mut self) -> io::Result<&mut BytesMut> {
        let (held, whole) = (self.bytes.len(), self.front_frame_bytes());
        let missing = whole.saturating_sub(held);
        if missing > 0 && whole > self.small_bytes && whole <= self.trusted_bytes {
            if self.bytes.capacity() < whole {
                // With the size of the next frame and no more of it, so that it is not copied either.
                let mut fitting = BytesMut::with_capacity(whole + SIZE_FIELD_BYTES);
                fitting.extend_from_slice(&self.bytes);
                self.bytes = fitting;
            }
        } else if self.bytes.capacity() - held < self.step_bytes / 4 {
            let more = held.min(missing).max(self.step_bytes);
            if more >= CHECKED_ALLOCATION_BYTES && !heap::can_allocate(held + more) {
                return Err(io::ErrorKind::OutOfMemory.into());
            }
            self.bytes.reserve(more);
        }
        Ok(&mut self.bytes)
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Gives memory back once nothing is buffered: an idle connection keeps no buffer.
    pub fn release(&mut self) {
        if self.is_empty() {
            self.bytes = BytesMut::new();
        }
    }

    /// The next complete frame without its size field, or `None` until more has arrived.
    ///
    /// # Errors
    /// [`FrameError`] as soon as the size field is there; nothing after it can be trusted.
    pub fn next_frame(&mut self, max_bytes: i32) -> Result<Option<Bytes>, FrameSizeError> {
        let Some(size) = self.claimed_bytes() else { return Ok(None) };
        if size <= 0 {
            return Err(FrameSizeError::NotPositive(size));
        }
        if size > max_bytes {
            return Err(FrameSizeError::TooLarge { size, max: max_bytes });
        }
        let whole = SIZE_FIELD_BYTES + size as usize;
        if self.bytes.len() < whole {
            return Ok(None);
        }
        self.bytes.advance(SIZE_FIELD_BYTES);
        let frame = self.bytes.split_to(size as usize).freeze();
        if whole > self.small_bytes {
            self.trusted_bytes = self.trusted_bytes.max(2 * whole).min(TRUSTED_BYTES_MAX);
            // The next one is likely to be large too, and its first step will be copied.
            self.step_bytes = STEP_BYTES;
            if self.bytes.len() < frame.len() {
                // What is left would keep the memory of this frame.
                self.bytes = BytesMut::from(&self.bytes[..]);
            }
        } else if self.bytes.is_empty() && self.bytes.capacity() > self.small_bytes {
            self.bytes = BytesMut::new();
        }
        Ok(Some(frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BufMut;

    fn buffer_of(bytes: &[u8]) -> FrameBuffer {
        let mut buffer = FrameBuffer::default();
        for chunk in bytes.chunks(3) {
            buffer.reserve_space().unwrap().put_slice(chunk);
        }
        buffer
    }

    #[test]
    fn frames_come_out_whole_and_in_order() {
        let mut buffer = buffer_of(&[0, 0, 0, 2, 7, 8, 0, 0, 0, 1, 9, 0, 0]);
        assert_eq!(buffer.next_frame(100), Ok(Some(Bytes::from_static(&[7, 8]))));
        assert_eq!(buffer.next_frame(100), Ok(Some(Bytes::from_static(&[9]))));
        assert_eq!(buffer.next_frame(100), Ok(None));
        assert_eq!(buffer.len(), 2);
    }

    #[test]
    fn invalid_sizes_are_rejected_before_the_body_arrives() {
        #[rustfmt::skip]
        let table = [
            (*b"GET ",    FrameSizeError::TooLarge { size: 0x4745_5420, max: 100 }),
            ([0; 4],      FrameSizeError::NotPositive(0)),
            ([0xff; 4],   FrameSizeError::NotPositive(-1)),
            ([0, 0, 0, 101], FrameSizeError::TooLarge { size: 101, max: 100 }),
        ];
        for (bytes, error) in table {
            assert_eq!(buffer_of(&bytes).next_frame(100), Err(error));
        }
    }

    #[test]
    fn the_read_size_grows_when_busy_and_shrinks_when_quiet() {
        let mut buffer = FrameBuffer::default();
        let full =
            |buffer: &mut FrameBuffer| buffer.adjust_step(buffer.step_bytes, buffer.step_bytes);
        (0..9).for_each(|_| full(&mut buffer));
        assert_eq!(buffer.step_bytes, STEP_BYTES_MAX);
        (0..9).for_each(|_| buffer.adjust_step(STEP_BYTES, 100));
        assert_eq!(buffer.step_bytes, STEP_BYTES);
    }

    #[test]
    fn a_partial_frame_does_not_retain_the_previous_frames_memory() {
        let large = [&(1_i32 << 20).to_be_bytes()[..], &[7; 1 << 20]].concat();
        let mut buffer = FrameBuffer::default();
        // Read as the last of it comes, with what follows.
        buffer.bytes.reserve(2 << 20);
        buffer.bytes.put_slice(&large);
        buffer.bytes.put_slice(&[0, 0, 0, 2, 8]);
        assert_eq!(
            buffer.next_frame(2 << 20).map(|frame| frame.map(|bytes| bytes.len())),
            Ok(Some(1 << 20))
        );
        assert!(buffer.bytes.capacity() <= SMALL_BYTES, "{}", buffer.bytes.capacity());
        buffer.reserve_space().unwrap().put_u8(9);
        assert_eq!(buffer.next_frame(100), Ok(Some(Bytes::from_static(&[8, 9]))));
    }

    fn frame_of(size: usize) -> Vec<u8> {
        [&(size as u32).to_be_bytes()[..], &vec![7; size]].concat()
    }

    /// Reads all of `sent`; returns the sizes of the frames that came out.
    fn receive(buffer: &mut FrameBuffer, mut sent: &[u8]) -> Vec<usize> {
        let (mut context, mut sizes) = (Context::from_waker(std::task::Waker::noop()), Vec::new());
        while !sent.is_empty() {
            assert!(matches!(buffer.poll_read(&mut sent, &mut context), Poll::Ready(Ok(1..))));
            while buffer.has_frame(i32::MAX) {
                sizes.push(buffer.next_frame(i32::MAX).unwrap().expect("it is whole").len());
            }
        }
        sizes
    }

    #[test]
    fn large_frames_after_the_first_are_allocated_once() {
        for size in [70_000, 131_072, 1_000_000] {
            let mut buffer = FrameBuffer::default();
            receive(&mut buffer, &frame_of(size));
            let sizes = [size, size + 999, 10, size - 999, size];
            let sent = sizes.map(frame_of).concat();
            let used =
                allocation_counter::measure(|| assert_eq!(receive(&mut buffer, &sent), sizes));
            let beside = used.bytes_total as usize - sent.len();
            assert!(beside < 3 * STEP_BYTES, "{beside} bytes beside frames of {size}");
        }
    }

    #[test]
    fn a_claimed_size_far_above_earlier_frames_allocates_nothing() {
        for (sent, claimed) in [(10, 100_000), (100_000, 300_000), (3 << 20, 3 << 20)] {
            let mut buffer = FrameBuffer::default();
            receive(&mut buffer, &frame_of(sent));
            receive(&mut buffer, &frame_of(claimed)[..9]);
            assert!(
                buffer.reserve_space().unwrap().capacity() <= STEP_BYTES,
                "{claimed} after {sent}"
            );
        }
    }

    #[test]
    fn a_claimed_size_takes_no_memory() {
        let mut buffer = buffer_of(&[0x05, 0, 0, 0, 1, 2, 3]);
        assert_eq!(buffer.next_frame(100 << 20), Ok(None));
        assert!(buffer.reserve_space().unwrap().capacity() <= STEP_BYTES);
    }

    #[test]
    fn read_ahead_beyond_the_reserved_frame_is_bounded() {
        let mut cx = Context::from_waker(std::task::Waker::noop());
        for (is_crowded, size, most) in [(false, 600_000, 128 << 10), (true, 60_000, 16 << 10)] {
            let sent = [&i32::to_be_bytes(size)[..], &vec![0; size as usize]].concat().repeat(9);
            let (mut stream, mut buffer) = (&sent[..], FrameBuffer::default());
            for _ in 0..9 {
                while buffer.next_frame(i32::MAX).unwrap().is_none() {
                    buffer.set_crowded(is_crowded);
                    assert!(matches!(buffer.poll_read(&mut stream, &mut cx), Poll::Ready(Ok(1..))));
                }
                assert!(buffer.len() <= most, "{} bytes after {size}", buffer.len());
            }
        }
    }
}
