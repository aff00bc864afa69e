//! Reads request fields and writes response frames.

use std::rc::Rc;

use rustix::fd::OwnedFd;

/// A part of a response.
pub enum Piece {
    Bytes { bytes: Vec<u8>, sent: usize },
    File { file: Rc<OwnedFd>, position: u64, remaining_bytes: usize },
}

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

/// A response under construction. `finish` fills in its size prefix.
pub struct Frame {
    pieces: Vec<Piece>,
    /// The bytes written since the last piece.
    bytes: Vec<u8>,
    file_bytes: usize,
}

impl Frame {
    pub fn new(correlation_id: i32) -> Self {
        let mut frame = Self { pieces: Vec::new(), bytes: Vec::with_capacity(128), file_bytes: 0 };
        frame.i32(0);
        frame.i32(correlation_id);
        frame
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

    pub fn file(&mut self, file: &Rc<OwnedFd>, position: u64, size: usize) {
        if size > 0 {
            let bytes = std::mem::take(&mut self.bytes);
            self.pieces.push(Piece::Bytes { bytes, sent: 0 });
            self.pieces.push(Piece::File { file: file.clone(), position, remaining_bytes: size });
            self.file_bytes += size;
        }
    }

    pub fn finish(mut self) -> Vec<Piece> {
        let bytes = std::mem::take(&mut self.bytes);
        if !bytes.is_empty() {
            self.pieces.push(Piece::Bytes { bytes, sent: 0 });
        }
        let in_memory = self.pieces.iter().map(|piece| match piece {
            Piece::Bytes { bytes, .. } => bytes.len(),
            Piece::File { .. } => 0,
        });
        let size = (in_memory.sum::<usize>() + self.file_bytes - 4) as u32;
        if let Some(Piece::Bytes { bytes, .. }) = self.pieces.first_mut() {
            bytes[..4].copy_from_slice(&size.to_be_bytes());
        }
        self.pieces
    }
}

/// Copies the request's topic structure to the response and calls `handle` for each partition.
pub fn for_each_partition<'a>(
    body: &mut Reader<'a>,
    out: &mut Frame,
    mut handle: impl FnMut(&'a [u8], &mut Reader<'a>, &mut Frame) -> Option<()>,
) -> Option<()> {
    let topics = body.i32()?;
    out.i32(topics);
    for _ in 0..topics {
        let name = body.string()?;
        let partitions = body.i32()?;
        out.string(name);
        out.i32(partitions);
        for _ in 0..partitions {
            handle(name, body, out)?;
        }
    }
    Some(())
}
