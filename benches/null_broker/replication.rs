//! Every node follows every other. A follower asks for whatever is new, checks and writes it, and
//! acknowledges it by asking again. The leader knows how far each is, so a fetch names no offsets.

use crate::log::{Log, Slice};
use crate::wire::{Outbound, Reader};

/// These stand in the place of the API key.
pub const FOLLOWER_FETCH: i16 = -1;
pub const LEADER_RECORDS: i16 = -2;
/// A response ends with the append that takes it beyond this size.
const RESPONSE_BYTES: usize = 512 << 10;

/// A leader's appends in their order, and how many of them each follower has.
pub struct Journal {
    appends: Vec<Slice>,
    followers: Vec<Follower>,
    /// The slices of one response, kept for their memory.
    slices: Vec<Slice>,
}

struct Follower {
    node: usize,
    sent_count: usize,
    acknowledged_count: usize,
}

impl Journal {
    pub fn new(leader: usize, node_count: usize) -> Self {
        let others = (0..node_count).filter(|node| *node != leader);
        let followers = others.map(|node| Follower { node, sent_count: 0, acknowledged_count: 0 });
        Self { appends: Vec::new(), followers: followers.collect(), slices: Vec::new() }
    }

    pub fn push(&mut self, append: Slice) {
        if !self.followers.is_empty() {
            self.appends.push(append);
        }
    }

    pub fn append_count(&self) -> usize {
        self.appends.len()
    }

    pub fn replicated_count(&self) -> usize {
        self.followers.iter().map(|follower| follower.acknowledged_count).min().unwrap_or(0)
    }

    /// Takes a node's fetch, and returns its index among the followers.
    pub fn acknowledge(&mut self, node: usize) -> Option<usize> {
        let index = self.followers.iter().position(|follower| follower.node == node)?;
        self.followers[index].acknowledged_count = self.followers[index].sent_count;
        Some(index)
    }

    /// Responds with one slice for each partition that has grown, or returns `None` if none has.
    pub fn write_records(&mut self, index: usize, logs: &[Log], out: &mut Outbound) -> Option<()> {
        let follower = &mut self.followers[index];
        self.appends.get(follower.sent_count)?;
        let mut size = 0;
        while let Some(append) =
            self.appends.get(follower.sent_count).filter(|_| size < RESPONSE_BYTES)
        {
            match self.slices.iter_mut().find(|slice| slice.partition == append.partition) {
                Some(slice) => slice.size += append.size,
                None => self.slices.push(*append),
            }
            size += append.size;
            follower.sent_count += 1;
        }
        out.begin_frame();
        out.i16(LEADER_RECORDS);
        for slice in self.slices.drain(..) {
            out.i32(slice.partition as i32);
            out.records(logs, slice)?;
        }
        out.end_frame();
        Some(())
    }
}

pub fn write_fetch(node: usize, out: &mut Outbound) {
    out.begin_frame();
    out.i16(FOLLOWER_FETCH);
    out.i32(node as i32);
    out.end_frame();
}

pub fn copy_records(body: &mut Reader<'_>, logs: &mut [Log]) -> Option<()> {
    while !body.0.is_empty() {
        logs.get_mut(body.usize()?)?.copy(body.bytes()?)?;
    }
    Some(())
}
