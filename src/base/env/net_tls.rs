//! The records of a TLS connection whose handshake is complete.
//!
//! rustls asks for 4 KB at a time. This reads up to 64 KB with one system call into the stack, and
//! decrypts it at once, so a connection holds at most one record in each form between reads.

use std::io::{self, BufRead, IoSlice, Read, Write};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Stream;
use super::net_wakeups::ReadThreshold;

const READ_BYTES_MAX: usize = 64 << 10;
/// What rustls takes in one call. Smaller reads gain nothing by the detour through the stack.
const DIRECT_READ_BYTES: usize = 4 << 10;
/// A peer whose bytes come in smaller pieces than this is worth a [`ReadThreshold`].
const SMALL_READ_BYTES: usize = 8 << 10;
/// The most that one write encrypts, and so the most that a peer which does not read leaves here.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// An encrypted stream. What is written may stay in its buffer until it is flushed.
pub struct TlsStream {
    transport: Stream,
    session: rustls::Connection,
    write_bytes_max: usize,
    threshold: ReadThreshold,
    /// See [`Self::expect`].
    expected_bytes: usize,
    last_read_bytes: usize,
    /// The most that rustls can be holding of an incomplete record.
    undecrypted_bytes_max: usize,
}

impl TlsStream {
    pub(super) fn new(transport: Stream, mut session: rustls::Connection) -> Self {
        // The limit is `write_bytes_max`, since nothing is encrypted before the buffer is empty.
        session.set_buffer_limit(None);
        Self {
            transport,
            session,
            write_bytes_max: WRITE_BYTES_MAX,
            threshold: ReadThreshold::default(),
            expected_bytes: 0,
            last_read_bytes: 0,
            undecrypted_bytes_max: 0,
        }
    }

    pub(super) fn transport(&self) -> &Stream {
        &self.transport
    }

    /// How much to pass to [`Self::encrypt`] between two flushes.
    pub fn write_bytes_max(&self) -> usize {
        self.write_bytes_max
    }

    pub fn limit_writes(&mut self, bytes: usize) {
        self.write_bytes_max = bytes.min(WRITE_BYTES_MAX);
    }

    /// Tells the next read that fewer than `bytes` are of no use to the caller.
    pub fn expect(&mut self, bytes: usize) {
        self.expected_bytes = bytes;
    }

    /// Encrypts all of `slices` into the buffer.
    pub fn encrypt(&mut self, slices: &[IoSlice<'_>]) -> io::Result<()> {
        let size_bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        match self.session.writer().write_vectored(slices)? == size_bytes {
            true => Ok(()),
            // TLS 1.2 has used up its keys.
            false => Err(io::ErrorKind::WriteZero.into()),
        }
    }

    /// Writes the buffer to the transport.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.session.wants_write() {
            let mut transport = Polled { stream: &mut self.transport, cx };
            if ready!(to_poll(self.session.write_tls(&mut transport)))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_flush(cx))?;
        let count = bytes.len().min(self.write_bytes_max);
        self.encrypt(&[IoSlice::new(&bytes[..count])])?;
        let _ = self.poll_flush(cx)?;
        Poll::Ready(Ok(count))
    }

    pub(super) fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.session.send_close_notify();
        ready!(self.poll_flush(cx))?;
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }

    /// An end without `close_notify` is an ordinary end, because many clients send none and Kafka's
    /// frames show by themselves whether they are complete.
    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let expected_bytes = std::mem::take(&mut self.expected_bytes);
        if let Some(socket) = self.transport.socket() {
            ready!(self.threshold.poll_lower(socket, cx))?;
        }
        let space = out.remaining();
        let mut is_open = self.take_plaintext(out);
        while is_open && out.remaining() == space && space > 0 {
            let received = match space <= DIRECT_READ_BYTES {
                true => self.poll_receive_directly(cx, out),
                false => self.poll_receive(cx, out),
            };
            if received.is_pending()
                && self.last_read_bytes < SMALL_READ_BYTES
                && let Some(socket) = self.transport.socket()
            {
                let missing_bytes = expected_bytes.saturating_sub(self.undecrypted_bytes_max);
                self.threshold.raise(socket, missing_bytes, cx);
            }
            is_open = ready!(received)?;
        }
        Poll::Ready(Ok(()))
    }

    /// Moves what is decrypted to `out`. Returns false after the peer's `close_notify`.
    fn take_plaintext(&mut self, out: &mut ReadBuf<'_>) -> bool {
        let mut reader = self.session.reader();
        while out.remaining() > 0 {
            let chunk = match reader.fill_buf() {
                Ok([]) => return false,
                Ok(chunk) => chunk,
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            };
            let count = chunk.len().min(out.remaining());
            out.put_slice(&chunk[..count]);
            reader.consume(count);
        }
        true
    }

    /// Reads once, and returns whether more can follow. It reads no more than fits in `out`, so what
    /// is left over is at most the one record that rustls is willing to hold.
    #[inline(never)]
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<bool>> {
        let mut space = [MaybeUninit::uninit(); READ_BYTES_MAX];
        let mut received = ReadBuf::uninit(&mut space[..out.remaining().min(READ_BYTES_MAX)]);
        if Pin::new(&mut self.transport).poll_read(cx, &mut received)?.is_pending() {
            // Between records, an attempt to read makes rustls shrink its buffer to 4 KB.
            let _ = self.session.read_tls(&mut NothingYet);
            return Poll::Pending;
        }
        let mut rest = received.filled();
        self.last_read_bytes = rest.len();
        let mut is_open = !rest.is_empty();
        while is_open && !rest.is_empty() {
            let count = self.session.read_tls(&mut rest)?;
            is_open = count > 0 && self.decrypt(count, out)?;
        }
        Poll::Ready(Ok(is_open))
    }

    fn poll_receive_directly(
        &mut self,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<bool>> {
        let mut transport = Polled { stream: &mut self.transport, cx };
        let count = ready!(to_poll(self.session.read_tls(&mut transport)))?;
        self.last_read_bytes = count;
        Poll::Ready(Ok(count > 0 && self.decrypt(count, out)?))
    }

    fn decrypt(&mut self, added_bytes: usize, out: &mut ReadBuf<'_>) -> io::Result<bool> {
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        let state = self.session.process_new_packets().map_err(invalid)?;
        self.undecrypted_bytes_max = match state.plaintext_bytes_to_read() {
            0 => self.undecrypted_bytes_max + added_bytes,
            // A record has ended in the added bytes.
            _ => added_bytes,
        };
        Ok(self.take_plaintext(out))
    }
}

impl Drop for TlsStream {
    /// Sends `close_notify` or a pending alert if the socket takes it at once. OpenSSL's users log an
    /// error for an end without one.
    fn drop(&mut self) {
        self.session.send_close_notify();
        let _ = self.poll_flush(&mut Context::from_waker(Waker::noop()));
    }
}

fn to_poll<T>(result: io::Result<T>) -> Poll<io::Result<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}

fn from_poll<T>(poll: Poll<io::Result<T>>) -> io::Result<T> {
    match poll {
        Poll::Ready(result) => result,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

/// A stream under the blocking traits that rustls wants. `WouldBlock` stands for `Pending`.
struct Polled<'a, 'b> {
    stream: &'a mut Stream,
    cx: &'a mut Context<'b>,
}

impl Read for Polled<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut buffer = ReadBuf::new(buffer);
        from_poll(Pin::new(&mut *self.stream).poll_read(self.cx, &mut buffer))?;
        Ok(buffer.filled().len())
    }
}

impl Write for Polled<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        from_poll(Pin::new(&mut *self.stream).poll_write(self.cx, bytes))
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match slices {
            // This uses `send`, which is cheaper in the kernel than `writev`.
            [only] => self.write(only),
            _ => from_poll(Pin::new(&mut *self.stream).poll_write_vectored(self.cx, slices)),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct NothingYet;

impl Read for NothingYet {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }
}
