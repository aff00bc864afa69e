//! Queues a connection's responses and writes them with as few system calls as possible.

use std::collections::VecDeque;
use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::AsyncWrite;

use crate::sendfile_seats::{SeatClaim, SendfileSeats};
use ottla_base::env::{FileSlice, Stream};
use ottla_protocol::wire::ResponseChunk;

/// The number of slices per vectored write, well below the system's limit of 1 024.
const SLICES_MAX: usize = 64;

/// The file bytes that are prefetched at a time, which bounds the page cache that a slow peer
/// occupies. It matches a consumer's default fetch size, so one call usually sends it all.
const PREFETCH_BYTES: usize = 1 << 20;
/// The number of file slices that are prefetched at a time.
const PREFETCH_SLICES: usize = 64;
/// Replaces [`PREFETCH_BYTES`] when `sendfile` is disabled to save memory.
const COPY_PREFETCH_BYTES: usize = 256 << 10;
/// Kafka's default for `socket.send.buffer.bytes`.
const SEND_BUFFER_BYTES: usize = 100 << 10;

type PageCacheLoad = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// The unsent response frames, in order. Records in files are sent from the page cache. Reader
/// threads prefetch those that may be on disk only, just before they are sent.
#[derive(Default)]
pub struct ResponseQueue {
    chunks: VecDeque<ResponseChunk>,
    unsent_bytes: usize,
    /// How many of the next file bytes are known to be in the page cache.
    cached_bytes: usize,
    /// Whether a send has blocked on the peer, which can take arbitrarily long.
    has_waited: bool,
    /// Whether a send has blocked since the last prefetch, whose pages may have been evicted.
    is_stale: bool,
    /// The running prefetch of `cached_bytes`.
    loading: Option<PageCacheLoad>,
    copies_files: bool,
    seat: Option<SeatClaim>,
    /// How many of the first bytes are in the buffer of the TLS stream.
    encrypted_bytes: usize,
}

impl ResponseQueue {
    /// Call this before records are pushed. Without a seat, they are copied into the socket from now on.
    pub fn claim_seat(&mut self, stream: &Stream, seats: &SendfileSeats, count_max: usize) {
        if self.seat.is_some() || self.copies_files {
            return;
        }
        self.seat = stream.socket_id().and_then(|socket| seats.claim(socket, count_max));
        if self.seat.is_none() {
            self.copies_files = true;
            stream.limit_send_buffer(SEND_BUFFER_BYTES);
        }
    }

    pub fn push(&mut self, chunk: ResponseChunk) {
        self.unsent_bytes += chunk.size_bytes();
        self.chunks.push_back(chunk);
    }

    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub fn unsent_bytes(&self) -> usize {
        self.unsent_bytes
    }

    /// Writes as much as the socket accepts. Returns `Ready` after any progress, or if the queue is
    /// empty.
    ///
    /// # Errors
    /// The socket's error, `WriteZero` if it accepts no more bytes, or `UnexpectedEof` if a file is
    /// shorter than the response announced.
    pub fn poll_write(
        &mut self,
        stream: &mut Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let written = match self.chunks.front() {
            None => return Poll::Ready(Ok(())),
            Some(_) if matches!(stream, Stream::Tls(_)) => ready!(self.poll_write_tls(stream, cx))?,
            Some(ResponseChunk::File(_)) => ready!(self.poll_send_file(stream, cx))?,
            Some(ResponseChunk::Bytes(_)) => ready!(self.poll_write_bytes(stream, cx))?,
        };
        if written == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        self.advance(written);
        Poll::Ready(Ok(()))
    }

    /// Encrypts the next chunks together, and counts them as written once the socket has all of
    /// that. So an empty queue means that nothing is left to flush, and no byte is read twice.
    #[inline(never)]
    fn poll_write_tls(
        &mut self,
        stream: &mut Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let mut front_bytes = 0;
        if self.encrypted_bytes == 0 {
            // Nothing is held in memory for a peer that is not reading.
            if stream.poll_writable(cx)?.is_pending() {
                (self.has_waited, self.is_stale) = (true, true);
                return Poll::Pending;
            }
            front_bytes = ready!(self.poll_prefetch(stream, cx))?;
        }
        let Stream::Tls(tls) = stream else { return Poll::Ready(Ok(0)) };
        if self.encrypted_bytes == 0 {
            let parts = self.gather(front_bytes, tls.write_bytes_max())?;
            tls.encrypt(&parts.iter().map(|part| IoSlice::new(part)).collect::<Vec<_>>())?;
            self.encrypted_bytes = parts.iter().map(Bytes::len).sum();
        }
        if tls.poll_flush(cx)?.is_pending() {
            (self.has_waited, self.is_stale) = (true, true);
            return Poll::Pending;
        }
        Poll::Ready(Ok(std::mem::take(&mut self.encrypted_bytes)))
    }

    /// The next bytes, up to `room`, as far as they can be had without disk I/O. If the first chunk
    /// is in a file, that holds for `front_bytes` of it.
    fn gather(&mut self, front_bytes: usize, mut room: usize) -> io::Result<Vec<Bytes>> {
        let mut parts = Vec::new();
        for chunk in self.chunks.iter().take(SLICES_MAX) {
            let part = match chunk {
                ResponseChunk::Bytes(bytes) => bytes.slice(..bytes.len().min(room)),
                ResponseChunk::File(slice) => {
                    let may_be_cold = slice.readers.is_some() && (slice.is_cold || self.has_waited);
                    let cached_bytes = match (parts.is_empty(), may_be_cold) {
                        (true, _) => front_bytes,
                        (false, true) if self.is_stale => 0,
                        (false, true) => slice.size_bytes.min(self.cached_bytes),
                        (false, false) => slice.size_bytes,
                    };
                    let bytes = slice.read_prefix(cached_bytes.min(room))?;
                    self.cached_bytes = self.cached_bytes.saturating_sub(bytes.len());
                    bytes.into()
                }
            };
            room -= part.len();
            let is_last = room == 0 || part.len() < chunk.size_bytes();
            parts.push(part);
            if is_last {
                break;
            }
        }
        Ok(parts)
    }

    /// Writes the in-memory chunks that precede the next file chunk.
    fn poll_write_bytes(
        &self,
        stream: &mut Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if let (1, Some(ResponseChunk::Bytes(only))) = (self.chunks.len(), self.chunks.front()) {
            // This uses `send`, which is cheaper in the kernel than `writev`.
            return Pin::new(stream).poll_write(cx, only);
        }
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let mut count = 0;
        let mut file_follows = false;
        for (slice, chunk) in slices.iter_mut().zip(&self.chunks) {
            let ResponseChunk::Bytes(bytes) = chunk else {
                file_follows = true;
                break;
            };
            *slice = IoSlice::new(bytes);
            count += 1;
        }
        match file_follows {
            // Announcing more data saves a packet and a wake-up of the peer.
            true => stream.poll_write_more(cx, &slices[..count]),
            false => Pin::new(stream).poll_write_vectored(cx, &slices[..count]),
        }
    }

    /// Sends bytes of the file chunk at the front.
    fn poll_send_file(
        &mut self,
        stream: &mut Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let count = ready!(self.poll_prefetch(stream, cx))?;
        let Some(ResponseChunk::File(slice)) = self.chunks.front() else {
            return Poll::Ready(Ok(0));
        };
        let sent = match self.copies_files {
            true => stream.poll_copy_file(cx, slice, count),
            false => stream.poll_send_file(cx, slice, count),
        };
        match &sent {
            Poll::Ready(Ok(sent)) => self.cached_bytes = self.cached_bytes.saturating_sub(*sent),
            Poll::Ready(Err(_)) => {}
            Poll::Pending => (self.has_waited, self.is_stale) = (true, true),
        }
        sent
    }

    /// Waits until part of the first file chunk can be sent without disk I/O, and returns its size.
    fn poll_prefetch(&mut self, stream: &Stream, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if let Some(loading) = &mut self.loading {
            let loaded = ready!(loading.as_mut().poll(cx));
            self.loading = None;
            loaded?;
        }
        let Some(ResponseChunk::File(front)) = self.chunks.front() else {
            return Poll::Ready(Ok(0));
        };
        let Some(readers) = front.readers.as_ref().filter(|_| front.is_cold || self.has_waited)
        else {
            return Poll::Ready(Ok(front.size_bytes));
        };
        let was_cached = self.cached_bytes > 0;
        if was_cached && !self.is_stale {
            return Poll::Ready(Ok(front.size_bytes.min(self.cached_bytes)));
        }
        // Do not read from disk for a peer that is not reading.
        ready!(stream.poll_writable(cx))?;
        let step_bytes = if self.copies_files { COPY_PREFETCH_BYTES } else { PREFETCH_BYTES };
        let slices = self.next_slices(if was_cached { self.cached_bytes } else { step_bytes });
        // If the file system cannot report what is cached, assume that earlier reads still are.
        let is_cached =
            |slice: &FileSlice| slice.is_cached().unwrap_or(was_cached || !slice.is_cold);
        let loading = (!slices.iter().all(is_cached)).then(|| readers.clone());
        self.cached_bytes = slices.iter().map(|slice| slice.size_bytes).sum();
        self.is_stale = false;
        self.loading = loading.map(|readers| Box::pin(readers.prefetch(slices)) as PageCacheLoad);
        self.poll_prefetch(stream, cx)
    }

    /// The next file slices in the queue that share a disk, up to `bytes_max` in total.
    fn next_slices(&self, bytes_max: usize) -> Vec<FileSlice> {
        let mut remaining_bytes = bytes_max;
        let slices = self.chunks.iter().filter_map(|chunk| match chunk {
            ResponseChunk::File(slice) => Some(slice),
            ResponseChunk::Bytes(_) => None,
        });
        let disk_of = |slice: &FileSlice| slice.disk().map(Arc::as_ptr);
        let disk = slices.clone().next().and_then(disk_of);
        let next = slices.take_while(|slice| disk_of(slice) == disk).map_while(|slice| {
            let size_bytes = slice.size_bytes.min(remaining_bytes);
            remaining_bytes -= size_bytes;
            (size_bytes > 0).then(|| FileSlice { size_bytes, ..slice.clone() })
        });
        next.take(PREFETCH_SLICES).collect()
    }

    fn advance(&mut self, mut written: usize) {
        self.unsent_bytes -= written;
        while let Some(front) = self.chunks.front_mut() {
            if written < front.size_bytes() {
                match front {
                    ResponseChunk::Bytes(bytes) => bytes.advance(written),
                    ResponseChunk::File(slice) => slice.advance(written),
                }
                return;
            }
            written -= front.size_bytes();
            self.chunks.pop_front();
        }
        (self.cached_bytes, self.has_waited) = (0, false);
        self.seat = None;
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tokio::io::AsyncReadExt;

    use super::*;
    use ottla_base::env::{DiskReaders, File, Files, OpenMode, Tasks};

    /// Drains the queue. Returns the bytes that the peer read and the result of the last write.
    async fn send(mut queue: ResponseQueue, pipe_bytes: usize) -> (Vec<u8>, io::Result<()>) {
        let (mut server, mut client) = Stream::pair(pipe_bytes);
        let write = async {
            let mut result = Ok(());
            while result.is_ok() && !queue.is_empty() {
                result = std::future::poll_fn(|cx| queue.poll_write(&mut server, cx)).await;
            }
            assert!(result.is_err() || queue.unsent_bytes() == 0);
            drop(server);
            result
        };
        let mut received = Vec::new();
        let (result, read) = tokio::join!(write, client.read_to_end(&mut received));
        assert_eq!(read.expect("closed pipe"), received.len());
        (received, result)
    }

    fn open(files: &Files, path: &str) -> Arc<File> {
        Arc::new(files.open(Path::new(path), OpenMode::Read).unwrap())
    }

    fn cold_chunk(file: &Arc<File>, position: u64, size_bytes: usize) -> ResponseChunk {
        let readers = Some(DiskReaders::new(Tasks::current(), 16 << 20));
        let slice = FileSlice::new(file.clone(), position, size_bytes);
        ResponseChunk::File(FileSlice { is_cold: true, readers, ..slice })
    }

    #[tokio::test]
    async fn partial_writes_deliver_all_chunks_in_order() {
        let files = Files::Sim(Default::default());
        let stored: Vec<u8> = (0..=255).collect();
        files.write(Path::new("/stored"), &stored).unwrap();
        let file = open(&files, "/stored");
        let mut queue = ResponseQueue::default();
        let mut expected = Vec::new();
        for n in 0..200u8 {
            let position = u64::from(n);
            let size_bytes = n as usize % 7 + 1;
            match n % 3 {
                0 => queue.push(ResponseChunk::File(FileSlice::new(
                    file.clone(),
                    position,
                    size_bytes,
                ))),
                1 => queue.push(cold_chunk(&file, position, size_bytes)),
                _ => queue.push(ResponseChunk::Bytes(Bytes::from(vec![n; size_bytes]))),
            }
            match n % 3 {
                2 => expected.extend(vec![n; size_bytes]),
                _ => expected.extend_from_slice(&stored[n as usize..][..size_bytes]),
            }
        }
        let (received, result) = send(queue, 5).await;
        assert!(result.is_ok());
        assert_eq!(received, expected);
    }

    /// A socket that held the file's own pages would deliver what is written into them later.
    #[tokio::test]
    async fn copied_records_leave_no_pages_of_their_file_in_the_socket() {
        let net = ottla_base::env::Net::default();
        let bound = net.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = bound.local_addr().unwrap().to_string();
        let listener = bound.listen().unwrap();
        let mut client = net.connect(&address).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        let file = Arc::new(File::Real(tempfile::tempfile().unwrap()));
        file.write_all_at(&[b"a"], 0).unwrap();
        let mut queue = ResponseQueue::default();
        queue.claim_seat(&server, &SendfileSeats::default(), 0);
        queue.push(ResponseChunk::File(FileSlice::new(file.clone(), 0, 1)));
        std::future::poll_fn(|cx| queue.poll_write(&mut server, cx)).await.unwrap();
        file.write_all_at(&[b"b"], 0).unwrap();
        assert_eq!(client.read_u8().await.unwrap(), b'a');
    }

    /// Uses `/proc`, whose file system cannot report what is cached.
    #[cfg(target_os = "linux")]
    #[test]
    fn cold_records_are_prefetched_off_the_runtime_thread() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().max_blocking_threads(1).build().unwrap();
        let _entered = runtime.enter();
        // With the pool's only thread held up, no prefetch can end before it is first polled.
        let (gate, waiter) = std::sync::mpsc::channel::<()>();
        runtime.spawn_blocking(move || waiter.recv());
        let stored = Files::Real.read(Path::new("/proc/version")).unwrap();
        let file = open(&Files::Real, "/proc/version");
        let mut queue = ResponseQueue::default();
        for _ in 0..3 * PREFETCH_SLICES {
            queue.push(cold_chunk(&file, 0, stored.len()));
            queue.push(ResponseChunk::Bytes(Bytes::from_static(b"|")));
        }
        let (mut server, _client) = Stream::pair(1 << 20);
        let mut once = std::pin::pin!(std::future::poll_fn(|cx| queue.poll_write(&mut server, cx)));
        let mut context = Context::from_waker(std::task::Waker::noop());
        assert!(
            once.as_mut().poll(&mut context).is_pending(),
            "the runtime's thread does not wait"
        );
        drop(gate);
        let (received, result) = runtime.block_on(send(queue, 1000));
        assert!(result.is_ok());
        assert_eq!(received, [&stored[..], b"|"].concat().repeat(3 * PREFETCH_SLICES));
    }

    #[tokio::test]
    async fn a_deleted_file_is_still_sent_and_a_truncated_one_ends_the_connection() {
        for is_cold in [false, true] {
            let files = Files::Sim(Default::default());
            let stored: Vec<u8> = (0..200_000).map(|index| (index % 251) as u8).collect();
            for truncate_to in [None, Some(90_000)] {
                let path = Path::new("/stored");
                files.write(path, &stored).unwrap();
                let file = Arc::new(files.open(path, OpenMode::ReadWrite).unwrap());
                let mut queue = ResponseQueue::default();
                queue.push(match is_cold {
                    true => cold_chunk(&file, 0, stored.len()),
                    false => ResponseChunk::File(FileSlice::new(file.clone(), 0, stored.len())),
                });
                // Part of the file is sent before it is deleted or truncated.
                let (mut server, client) = Stream::pair(70_000);
                std::future::poll_fn(|cx| queue.poll_write(&mut server, cx)).await.unwrap();
                let sent = stored.len() - queue.unsent_bytes();
                assert!(sent > 0 && sent <= 70_000);
                drop(client);
                match truncate_to {
                    Some(size_bytes) => file.set_len(size_bytes).unwrap(),
                    None => files.remove_file(path).unwrap(),
                }
                let (received, result) = send(queue, 1000).await;
                let end = truncate_to.map_or(stored.len(), |size_bytes| size_bytes as usize);
                assert!(stored[sent..end].starts_with(&received), "nothing else is sent");
                match truncate_to {
                    None => {
                        assert_eq!((received.len(), result.is_ok()), (stored.len() - sent, true))
                    }
                    Some(_) => assert_eq!(result.unwrap_err().kind(), io::ErrorKind::UnexpectedEof),
                }
            }
        }
    }
}
