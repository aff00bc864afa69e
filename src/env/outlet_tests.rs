//! What a reader gets, and what a writer waits for, over real pipes.

use std::io::{PipeReader, Read, Write, pipe};
use std::sync::mpsc;

use super::*;

/// Longer than any wait here takes, unless it lasts for ever.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

fn piped_writer() -> (BackgroundWriter, PipeReader) {
    let (reader, writer) = pipe().unwrap();
    (writer_to(writer), reader)
}

/// As in the process: the loss is told in a line of the same stream, as an error.
fn writer_to(stream: impl AsFd + Send + 'static) -> BackgroundWriter {
    let (tell, me) = mpsc::channel::<BackgroundWriter>();
    let outlet = BackgroundWriter::new("outlet", stream, move |lost| {
        let me = me.recv().unwrap();
        me.write_through(format!("lost {lost}\n").as_bytes());
    });
    let outlet = outlet.unwrap();
    // As many as any test here needs.
    (0..9).for_each(|_| tell.send(outlet.clone()).unwrap());
    outlet
}

fn line(number: usize) -> String {
    format!("line {number:06} {}\n", "x".repeat(200))
}

/// Reads until a line begins with `last`.
fn read_until(reader: &mut PipeReader, last: &str) -> Vec<String> {
    let (mut text, mut bytes) = (String::new(), [0; 1 << 16]);
    while !text.lines().next_back().is_some_and(|line| line.starts_with(last))
        || !text.ends_with('\n')
    {
        let count = reader.read(&mut bytes).unwrap();
        assert_ne!(count, 0, "`{last}` did not come");
        text.push_str(std::str::from_utf8(&bytes[..count]).unwrap());
    }
    text.lines().map(str::to_owned).collect()
}

#[test]
fn a_reader_that_keeps_up_gets_every_line_whole_and_in_order() {
    let (outlet, mut reader) = piped_writer();
    let reader = std::thread::Builder::new().spawn(move || read_until(&mut reader, "end"));
    // Several times what may wait.
    let count = 5 * QUEUE_BYTES_MAX / line(0).len();
    (0..count).for_each(|number| outlet.write(line(number).as_bytes()));
    outlet.write_through(b"end\n");
    let lines = reader.unwrap().join().unwrap();
    assert_eq!(lines.len(), count + 1);
    assert!(lines.iter().zip(0..count).all(|(got, number)| *got == line(number).trim_end()));
}

#[test]
fn write_through_delivers_the_line_after_earlier_ones() {
    let (outlet, mut reader) = piped_writer();
    outlet.write(b"first\n");
    outlet.write_through(b"last words\n");
    let mut bytes = [0; 64];
    let mut got = Vec::new();
    while got.len() < b"first\nlast words\n".len() {
        // It would wait for ever, were they not there: nothing else is ever written.
        let count = reader.read(&mut bytes).unwrap();
        got.extend_from_slice(&bytes[..count]);
    }
    assert_eq!(got, b"first\nlast words\n");
}

#[test]
fn stalled_reader_does_not_block_callers_and_the_gap_is_reported_in_place() {
    let (outlet, mut reader) = piped_writer();
    // Far more than the pipe and the queue hold; it would not come to an end if each one waited.
    let count = 10 * QUEUE_BYTES_MAX / line(0).len();
    (0..count).for_each(|number| outlet.write_through(line(number).as_bytes()));
    outlet.flush(Duration::ZERO);
    let held = outlet.0.lock().size_bytes;
    assert!(held <= QUEUE_BYTES_MAX, "{held} bytes wait");

    let lines = read_until(&mut reader, "lost");
    let (told, kept) = lines.split_last().unwrap();
    assert_eq!(*told, format!("lost {}", count - kept.len()));
    assert!(kept.iter().enumerate().all(|(number, got)| *got == line(number).trim_end()));

    outlet.flush(LONG_TIMEOUT);
    outlet.write(b"after\n");
    assert_eq!(read_until(&mut reader, "after"), ["after"]);
}

#[test]
fn closed_pipe_or_full_disk_does_not_block_callers() {
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let (closed, writer) = pipe().unwrap();
    drop(closed);
    for outlet in [writer_to(full), writer_to(writer)] {
        (0..1000).for_each(|number| outlet.write(line(number).as_bytes()));
        outlet.write_through(b"end\n");
        outlet.flush(LONG_TIMEOUT);
        assert!(outlet.0.lock().is_drained());
    }
}

#[test]
fn nonblocking_stream_loses_no_lines() {
    let (mut reader, writer) = pipe().unwrap();
    let flags = rustix::fs::fcntl_getfl(&writer).unwrap();
    rustix::fs::fcntl_setfl(&writer, flags | rustix::fs::OFlags::NONBLOCK).unwrap();
    let mut full = writer.try_clone().unwrap();
    while full.write(&[b'x'; 1024]).is_ok() {}
    full.write_all(b"\n").unwrap_err();
    let outlet = writer_to(writer);
    outlet.write(b"\nend\n");
    let lines = read_until(&mut reader, "end");
    assert!(lines.len() == 2 && lines[0].bytes().all(|byte| byte == b'x'));
}
