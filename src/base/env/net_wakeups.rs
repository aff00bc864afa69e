//! Lets a reader sleep until the rest of a frame has arrived, instead of waking it for each packet.
//!
//! Over TLS, librdkafka sends two packets for every record of a batch. Being woken for each of
//! them costs the broker several times as much as everything else that it does with the batch.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use super::os::set_low_watermark;
use super::platform::IS_PORTABLE;

/// For fewer bytes, the two system calls cost as much as they save.
const THRESHOLD_BYTES_MIN: usize = 2 << 10;
/// A higher threshold would make the kernel enlarge the receive buffer.
const THRESHOLD_BYTES_MAX: usize = 32 << 10;
/// The kernel may delay its acknowledgement of unread bytes by 40 ms, and a sender with Nagle's
/// algorithm waits for that.
const DELAY_MAX: Duration = Duration::from_millis(3);
/// After a sender has missed the deadline, this many waits have no threshold.
const PLAIN_WAITS: u16 = 256;
/// That is, unless it has met this many deadlines in a row. It has then only lost its core for a while.
const TRUSTED_STREAK: u16 = 16;

/// The number of bytes below which a socket does not count as readable (`SO_RCVLOWAT`).
#[derive(Default)]
pub struct ReadThreshold {
    /// Set while the threshold is raised.
    deadline: Option<Pin<Box<Sleep>>>,
    plain_waits_left: u16,
    punctual_streak: u16,
}

impl ReadThreshold {
    /// Follows a read that is pending, when the peer has to send at least `missing_bytes` more.
    pub fn raise(&mut self, socket: &TcpStream, missing_bytes: usize, cx: &mut Context<'_>) {
        // Only Linux wakes the reader when the threshold is lowered again.
        if IS_PORTABLE || missing_bytes < THRESHOLD_BYTES_MIN {
            return;
        }
        if self.plain_waits_left > 0 {
            self.plain_waits_left -= 1;
        } else if set_low_watermark(socket, missing_bytes.min(THRESHOLD_BYTES_MAX)).is_ok() {
            let deadline = self.deadline.insert(Box::pin(sleep(DELAY_MAX)));
            if deadline.as_mut().poll(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
        }
    }

    /// Precedes every read. It is pending until the bytes are there or the deadline has passed.
    pub fn poll_lower(&mut self, socket: &TcpStream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(deadline) = &mut self.deadline else { return Poll::Ready(Ok(())) };
        if socket.poll_read_ready(cx).is_pending() {
            ready!(deadline.as_mut().poll(cx));
            if std::mem::take(&mut self.punctual_streak) < TRUSTED_STREAK {
                self.plain_waits_left = PLAIN_WAITS;
            }
        } else {
            self.punctual_streak = self.punctual_streak.saturating_add(1);
        }
        self.deadline = None;
        Poll::Ready(set_low_watermark(socket, 1))
    }
}

#[cfg(all(test, target_os = "linux", not(feature = "portable")))]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// A sender, and a receiver whose threshold is raised to 4000 bytes.
    async fn raised_pair() -> (TcpStream, TcpStream, ReadThreshold) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let sender = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (receiver, _) = listener.accept().await.unwrap();
        // tokio takes a new connection for readable until a read says otherwise.
        receiver.try_read(&mut [0]).unwrap_err();
        let mut threshold = ReadThreshold::default();
        threshold.raise(&receiver, 4000, &mut Context::from_waker(Waker::noop()));
        (sender, receiver, threshold)
    }

    fn is_readable(socket: &TcpStream) -> bool {
        poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&Timespec::default())).unwrap() == 1
    }

    #[tokio::test]
    async fn the_reader_wakes_when_the_missing_bytes_are_there_and_then_for_any_byte() {
        let (mut sender, mut receiver, mut threshold) = raised_pair().await;
        sender.write_all(&[7; 3999]).await.unwrap();
        assert!(!is_readable(&receiver));
        sender.write_all(&[7]).await.unwrap();
        receiver.readable().await.unwrap();
        poll_fn(|cx| threshold.poll_lower(&receiver, cx)).await.unwrap();
        receiver.read_exact(&mut [0; 4000]).await.unwrap();
        assert_eq!((threshold.plain_waits_left, threshold.punctual_streak), (0, 1));

        sender.write_all(&[8]).await.unwrap();
        assert_eq!(receiver.read_u8().await.unwrap(), 8);
    }

    #[tokio::test]
    async fn a_punctual_sender_may_miss_one_deadline_but_not_two() {
        let (_sender, receiver, mut threshold) = raised_pair().await;
        threshold.punctual_streak = TRUSTED_STREAK;
        for is_raised_again in [true, false] {
            poll_fn(|cx| threshold.poll_lower(&receiver, cx)).await.unwrap();
            threshold.raise(&receiver, 4000, &mut Context::from_waker(Waker::noop()));
            assert_eq!(threshold.deadline.is_some(), is_raised_again);
        }
    }

    #[tokio::test]
    async fn a_sender_that_pauses_is_read_at_the_deadline_and_not_delayed_again_soon() {
        let (mut sender, mut receiver, mut threshold) = raised_pair().await;
        sender.write_all(&[7; 100]).await.unwrap();
        poll_fn(|cx| threshold.poll_lower(&receiver, cx)).await.unwrap();
        receiver.read_exact(&mut [0; 100]).await.unwrap();

        threshold.raise(&receiver, 3900, &mut Context::from_waker(Waker::noop()));
        assert!(threshold.deadline.is_none());
    }
}
