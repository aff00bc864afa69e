//! Standard input that does not block, so that batches are sent and signals handled while it pauses.
//!
//! A thread reads it, because Windows cannot poll a pipe, and macOS cannot poll a terminal.

use std::io::{self, ErrorKind, Read};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use bytes::{Buf, Bytes};

use crate::ToolResult;

const CHUNK_BYTES: usize = 256 << 10;
/// How long a read waits for the thread. Without that, input that never pauses would seem to.
const HANDOVER_TIME: Duration = Duration::from_millis(1);

pub struct PollingStdin {
    chunks: Receiver<io::Result<Bytes>>,
    /// What has been received and not read yet. No bytes stand for the end.
    next: Option<io::Result<Bytes>>,
}

impl PollingStdin {
    pub fn start() -> ToolResult<Self> {
        Self::reading(io::stdin())
    }

    fn reading(source: impl Read + Send + 'static) -> ToolResult<Self> {
        let (sender, chunks) = sync_channel(1);
        super::spawn(move || forward(source, &sender))?;
        Ok(Self { chunks, next: None })
    }

    /// Waits up to `timeout` until a read would not fail with `WouldBlock`.
    pub fn is_readable(&mut self, timeout: Duration) -> bool {
        if self.next.is_none() {
            self.next = match self.chunks.recv_timeout(timeout) {
                Ok(chunk) => Some(chunk),
                Err(RecvTimeoutError::Disconnected) => Some(Ok(Bytes::new())),
                Err(RecvTimeoutError::Timeout) => None,
            };
        }
        self.next.is_some()
    }
}

impl Read for PollingStdin {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.is_readable(HANDOVER_TIME);
        let mut chunk = self.next.take().ok_or(ErrorKind::WouldBlock)??;
        let count = chunk.len().min(buffer.len());
        chunk.copy_to_slice(&mut buffer[..count]);
        self.next = (!chunk.is_empty()).then_some(Ok(chunk));
        Ok(count)
    }
}

fn forward(mut source: impl Read, chunks: &SyncSender<io::Result<Bytes>>) {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let chunk = match source.read(&mut buffer) {
            Ok(0) => return,
            Ok(count) => Ok(Bytes::copy_from_slice(&buffer[..count])),
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            // Another process that shares the stream may have made it non-blocking.
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                std::thread::sleep(HANDOVER_TIME);
                continue;
            }
            Err(error) => Err(error),
        };
        let has_failed = chunk.is_err();
        if chunks.send(chunk).is_err() || has_failed {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// The source shows no descriptor, so nothing can have polled it.
    #[test]
    fn a_pause_is_told_from_input_and_from_the_end() {
        let (reader, mut writer) = io::pipe().unwrap();
        let mut stdin = PollingStdin::reading(Box::new(reader) as Box<dyn Read + Send>).unwrap();
        let mut buffer = [0; 2];
        assert_eq!(stdin.read(&mut buffer).unwrap_err().kind(), ErrorKind::WouldBlock);
        writer.write_all(b"ab\n").unwrap();
        assert!(stdin.is_readable(Duration::from_secs(60)));
        assert_eq!((stdin.read(&mut buffer).unwrap(), buffer), (2, *b"ab"));
        assert_eq!((stdin.read(&mut buffer).unwrap(), buffer[0]), (1, b'\n'));
        assert_eq!(stdin.read(&mut buffer).unwrap_err().kind(), ErrorKind::WouldBlock);
        drop(writer);
        assert!(stdin.is_readable(Duration::from_secs(60)));
        assert_eq!(stdin.read(&mut buffer).unwrap(), 0);
    }
}
