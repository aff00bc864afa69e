//! Splits received bytes into frames. The buffer grows with the bytes that have arrived, not with
//! the size that a frame claims. A claim of up to 2 MB is allocated at once only if the connection
//! has already sent a frame of half that size.

use std::future::Future;
use std::io;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::memory::SMALL_BYTES;
use ottla_base::env::heap;

/// The initial read size. It doubles while reads fill it, so that a busy client needs few system
/// calls. The maximum stays below the size at which malloc switches from its heap to `mmap`.
const STEP_BYTES: usize = 16 << 10;
const STEP_BYTES_MAX: usize = 120 << 10;
/// Before growing by this much, the buffer checks that the memory is available.
const CHECKED_ALLOCATION_BYTES: usize = 1 << 20;
/// The largest frame that is allocated in one piece. Producers send up to 1 MB by default.
const TRUSTED_BYTES_MAX: usize = 2 << 20;
const SIZE_FIELD_BYTES: usize = 4;

/// A length field that no Kafka client would send.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameSizeError {
    #[error("frame size {0} is not positive")]
    NotPositive(i32),
    #[error(
        "frame size {size} is over socket.request.max.bytes or an eighth of the memory \
         ceiling ({max})"
    )]
    TooLarge { size: i32, max: i32 },
}

/// The receive buffer of one connection.
#[derive(Debug)]
pub struct FrameBuffer {
    bytes: BytesMut,
    step_bytes: usize,
    small_bytes: usize,
    /// Frames up to this size, twice the largest so far, are allocated in one piece. Growing a
    /// buffer in steps would copy it and fault its pages in.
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
    /// The bytes that may be buffered without a reservation. A larger buffer is freed once empty.
    pub fn small_bytes(&self) -> usize {
        self.small_bytes
    }

    /// While the node has many connections, each reads little at a time. Memory for every larger
    /// frame is then reserved, so it is allocated in one piece.
    pub fn set_crowded(&mut self, is_crowded: bool) {
        self.small_bytes = if is_crowded { STEP_BYTES } else { SMALL_BYTES };
        if is_crowded {
            (self.step_bytes, self.trusted_bytes) = (STEP_BYTES, TRUSTED_BYTES_MAX);
        }
    }

    /// Reads once. Returns `Ready(Ok(0))` when the peer has closed its side.
    ///
    /// # Errors
    /// The read failed, or there is no memory for the buffer.
    pub fn poll_read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        // Limit the read: a doubled buffer could take much of the next, unreserved frame.
        let bytes_max = self.missing_bytes() + 2 * self.small_bytes;
        let space = self.reserve_space()?;
        let free = bytes_max.min(space.capacity() - space.len());
        let mut space = space.limit(bytes_max);
        let read = std::pin::pin!(stream.read_buf(&mut space));
        let read = ready!(read.poll(cx))?;
        self.adjust_step(free, read);
        Poll::Ready(Ok(read))
    }

    /// Adapts the read size after a read filled `read` of `free` bytes.
    fn adjust_step(&mut self, free: usize, read: usize) {
        if read == free {
            self.step_bytes = (2 * self.step_bytes).min(STEP_BYTES_MAX);
        } else if read < self.step_bytes / 4 {
            self.step_bytes = (self.step_bytes / 2).max(STEP_BYTES);
        }
    }

    /// The size that the first frame claims, once its size field has arrived.
    pub fn claimed_bytes(&self) -> Option<i32> {
        let size = self.bytes.get(..SIZE_FIELD_BYTES)?;
        Some(i32::from_be_bytes([size[0], size[1], size[2], size[3]]))
    }

    /// The API key that the first frame names, once it has arrived.
    pub fn claimed_key(&self) -> Option<i16> {
        Some(i16::from_be_bytes(*self.bytes.get(SIZE_FIELD_BYTES..)?.first_chunk()?))
    }

    /// Whether the first frame is complete, or can be rejected without waiting for the rest.
    pub fn has_frame(&self, max_bytes: i32) -> bool {
        self.front_frame_bytes() <= self.len()
            || self.claimed_bytes().is_some_and(|size| size > max_bytes)
    }

    /// How much of the first frame has not arrived, as far as that is known.
    pub fn missing_bytes(&self) -> usize {
        self.front_frame_bytes().saturating_sub(self.len())
    }

    /// The size of the first frame including its size field, as far as it is known.
    fn front_frame_bytes(&self) -> usize {
        SIZE_FIELD_BYTES + self.claimed_bytes().map_or(0, |size| size.max(0) as usize)
    }

    /// Makes space for the next read: at least a quarter of a step. The buffer grows by one step or
    /// doubles, and a large frame gets no more than it needs.
    ///
    /// # Errors
    /// The system is out of memory. That closes this connection instead of aborting the node.
    fn reserve_space(&mut self) -> io::Result<&mut BytesMut> {
        let buffered = self.bytes.len();
        let frame_bytes = self.front_frame_bytes();
        let missing = frame_bytes.saturating_sub(buffered);
        if missing > 0 && frame_bytes > self.small_bytes && frame_bytes <= self.trusted_bytes {
            if self.bytes.capacity() < frame_bytes {
                // Fit only the next frame's size field, so that its body is not copied either.
                let mut resized = BytesMut::with_capacity(frame_bytes + SIZE_FIELD_BYTES);
                resized.extend_from_slice(&self.bytes);
                self.bytes = resized;
            }
        } else if self.bytes.capacity() - buffered < self.step_bytes / 4 {
            let growth = buffered.min(missing).max(self.step_bytes);
            if growth >= CHECKED_ALLOCATION_BYTES && !heap::can_allocate(buffered + growth) {
                return Err(io::ErrorKind::OutOfMemory.into());
            }
            self.bytes.reserve(growth);
        }
        Ok(&mut self.bytes)
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Adds bytes of a login, and returns the memory that the buffer takes now.
    pub fn append(&mut self, received: &[u8]) -> usize {
        self.bytes.extend_from_slice(received);
        self.bytes.capacity()
    }

    /// Like [`Self::next_frame`], but what follows the frame does not keep its memory alive.
    pub fn next_login_frame(&mut self, max_bytes: i32) -> Result<Option<Bytes>, FrameSizeError> {
        let frame = self.next_frame(max_bytes)?;
        if frame.is_some() {
            self.bytes = BytesMut::from(&self.bytes[..]);
        }
        Ok(frame)
    }

    /// Frees the buffer if it is empty, so that an idle connection holds no memory.
    pub fn release(&mut self) {
        if self.is_empty() {
            self.bytes = BytesMut::new();
        }
    }

    /// The next complete frame without its size field, or `None` until more has arrived.
    ///
    /// # Errors
    /// [`FrameSizeError`] as soon as the size field arrives; nothing after it can be trusted.
    pub fn next_frame(&mut self, max_bytes: i32) -> Result<Option<Bytes>, FrameSizeError> {
        let Some(size) = self.claimed_bytes() else { return Ok(None) };
        if size <= 0 {
            return Err(FrameSizeError::NotPositive(size));
        }
        if size > max_bytes {
            return Err(FrameSizeError::TooLarge { size, max: max_bytes });
        }
        let frame_bytes = SIZE_FIELD_BYTES + size as usize;
        if self.bytes.len() < frame_bytes {
            return Ok(None);
        }
        self.bytes.advance(SIZE_FIELD_BYTES);
        let frame = self.bytes.split_to(size as usize).freeze();
        if frame_bytes > self.small_bytes {
            self.trusted_bytes = self.trusted_bytes.max(2 * frame_bytes).min(TRUSTED_BYTES_MAX);
            // The next frame is probably large too, and its first read will be copied.
            self.step_bytes = STEP_BYTES;
            if self.bytes.len() < frame.len() {
                // The remaining bytes would otherwise keep this frame's allocation alive.
                self.bytes = BytesMut::from(&self.bytes[..]);
            }
        } else {
            // The next frame is probably as large. One read should take it, with what TLS adds.
            self.step_bytes = self.step_bytes.max(frame_bytes + frame_bytes / 2);
            if self.bytes.is_empty() && self.bytes.capacity() > self.small_bytes {
                self.bytes = BytesMut::new();
            }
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
        // The read that completes the frame also brings the start of the next one.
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

    /// Reads all of `sent` and returns the sizes of the complete frames.
    fn receive(buffer: &mut FrameBuffer, mut sent: &[u8]) -> Vec<usize> {
        let mut context = Context::from_waker(std::task::Waker::noop());
        let mut sizes = Vec::new();
        while !sent.is_empty() {
            assert!(matches!(buffer.poll_read(&mut sent, &mut context), Poll::Ready(Ok(1..))));
            while buffer.has_frame(i32::MAX) {
                sizes.push(
                    buffer.next_frame(i32::MAX).unwrap().expect("the frame is complete").len(),
                );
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
            let overhead = used.bytes_total as usize - sent.len();
            assert!(overhead < 3 * STEP_BYTES, "{overhead} bytes beside frames of {size}");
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
        for (is_crowded, size, bytes_max) in [(false, 600_000, 128 << 10), (true, 60_000, 16 << 10)]
        {
            let sent = [&i32::to_be_bytes(size)[..], &vec![0; size as usize]].concat().repeat(9);
            let mut stream = &sent[..];
            let mut buffer = FrameBuffer::default();
            for _ in 0..9 {
                while buffer.next_frame(i32::MAX).unwrap().is_none() {
                    buffer.set_crowded(is_crowded);
                    assert!(matches!(buffer.poll_read(&mut stream, &mut cx), Poll::Ready(Ok(1..))));
                }
                assert!(buffer.len() <= bytes_max, "{} bytes after {size}", buffer.len());
            }
        }
    }
}
