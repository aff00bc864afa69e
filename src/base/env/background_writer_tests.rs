//! Tests of [`BackgroundWriter`] over real pipes.

use std::io::{PipeReader, Read, pipe};
use std::sync::mpsc;

use super::*;

/// A timeout that only a hung test reaches.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

fn piped_writer() -> (BackgroundWriter, PipeReader) {
    let (reader, pipe_writer) = pipe().unwrap();
    (writer_to(pipe_writer), reader)
}

/// Creates a writer that reports dropped lines to its own stream, as the broker's logger does.
fn writer_to(stream: impl OutputStream + Send + 'static) -> BackgroundWriter {
    let (sender, receiver) = mpsc::channel::<BackgroundWriter>();
    let writer = BackgroundWriter::new("writer", stream, move |dropped| {
        let writer = receiver.recv().unwrap();
        writer.write_through(format!("lost {dropped}\n").as_bytes());
    });
    let writer = writer.unwrap();
    // Each report consumes one clone; nine are enough for every test here.
    (0..9).for_each(|_| sender.send(writer.clone()).unwrap());
    writer
}

fn line(number: usize) -> String {
    format!("line {number:06} {}\n", "x".repeat(200))
}

/// Reads until the latest complete line starts with `last`.
fn read_until(reader: &mut PipeReader, last: &str) -> Vec<String> {
    let mut text = String::new();
    let mut bytes = [0; 1 << 16];
    while !text.lines().next_back().is_some_and(|line| line.starts_with(last))
        || !text.ends_with('\n')
    {
        let count = reader.read(&mut bytes).unwrap();
        assert_ne!(count, 0, "`{last}` never arrived");
        text.push_str(std::str::from_utf8(&bytes[..count]).unwrap());
    }
    text.lines().map(str::to_owned).collect()
}

#[test]
fn a_reader_that_keeps_up_gets_every_line_whole_and_in_order() {
    let (writer, mut reader) = piped_writer();
    let reader = std::thread::Builder::new().spawn(move || read_until(&mut reader, "end"));
    // Write several times the capacity of the queue.
    let count = 5 * QUEUE_BYTES_MAX / line(0).len();
    (0..count).for_each(|number| writer.write(line(number).as_bytes()));
    writer.write_through(b"end\n");
    let lines = reader.unwrap().join().unwrap();
    assert_eq!(lines.len(), count + 1);
    assert!(
        lines.iter().zip(0..count).all(|(received, number)| *received == line(number).trim_end())
    );
}

#[test]
fn write_through_delivers_the_line_after_earlier_ones() {
    let (writer, mut reader) = piped_writer();
    writer.write(b"first\n");
    writer.write_through(b"last words\n");
    let mut bytes = [0; 64];
    let mut received = Vec::new();
    while received.len() < b"first\nlast words\n".len() {
        // Nothing else is ever written, so this would hang if the lines were missing.
        let count = reader.read(&mut bytes).unwrap();
        received.extend_from_slice(&bytes[..count]);
    }
    assert_eq!(received, b"first\nlast words\n");
}

#[test]
fn stalled_reader_does_not_block_callers_and_the_gap_is_reported_in_place() {
    let (writer, mut reader) = piped_writer();
    // Write far more than the pipe and the queue hold. The test would not finish if every call
    // waited.
    let count = 10 * QUEUE_BYTES_MAX / line(0).len();
    (0..count).for_each(|number| writer.write_through(line(number).as_bytes()));
    writer.flush(Duration::ZERO);
    let queued_bytes = lock(&writer.0.queue).size_bytes;
    assert!(queued_bytes <= QUEUE_BYTES_MAX, "{queued_bytes} bytes are queued");

    let lines = read_until(&mut reader, "lost");
    let (report, delivered) = lines.split_last().unwrap();
    assert_eq!(*report, format!("lost {}", count - delivered.len()));
    assert!(
        delivered.iter().enumerate().all(|(number, received)| *received == line(number).trim_end())
    );

    writer.flush(LONG_TIMEOUT);
    writer.write(b"after\n");
    assert_eq!(read_until(&mut reader, "after"), ["after"]);
}

#[cfg(target_os = "linux")]
#[test]
fn closed_pipe_or_full_disk_does_not_block_callers() {
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let (closed, pipe_writer) = pipe().unwrap();
    drop(closed);
    for writer in [writer_to(full), writer_to(pipe_writer)] {
        (0..1000).for_each(|number| writer.write(line(number).as_bytes()));
        writer.write_through(b"end\n");
        writer.flush(LONG_TIMEOUT);
        assert!(lock(&writer.0.queue).is_drained());
    }
}

#[cfg(unix)]
#[test]
fn nonblocking_stream_loses_no_lines() {
    use std::io::Write;
    let (mut reader, pipe_writer) = pipe().unwrap();
    let flags = rustix::fs::fcntl_getfl(&pipe_writer).unwrap();
    rustix::fs::fcntl_setfl(&pipe_writer, flags | rustix::fs::OFlags::NONBLOCK).unwrap();
    let mut full = pipe_writer.try_clone().unwrap();
    while full.write(&[b'x'; 1024]).is_ok() {}
    full.write_all(b"\n").unwrap_err();
    let writer = writer_to(pipe_writer);
    writer.write(b"\nend\n");
    let lines = read_until(&mut reader, "end");
    assert!(lines.len() == 2 && lines[0].bytes().all(|byte| byte == b'x'));
}
