//! Finds the fields of a message, which a payload may have in any order and in parts.
//!
//! Neighbouring values of one field form a run, so a usual message needs one entry for each field,
//! however long its lists are. The runs of the messages that are open lie on one stack.

use std::collections::BTreeMap;
use std::ops::Range;

use super::layout::MessageType;
use crate::protobuf::wire::{Item, next_item};
use crate::protobuf::{Result, invalid};

/// Stands for the index of a slot where the schema lacks the field.
pub const UNKNOWN: usize = usize::MAX - 1;
/// The same where a later field of its oneof has cleared it.
const CLEARED: usize = usize::MAX;

struct Run<'a> {
    slot: usize,
    bytes: &'a [u8],
}

#[derive(Default)]
pub struct Runs<'a>(Vec<Run<'a>>);

/// The values of one field that are still to be read.
#[derive(Clone, Default)]
pub struct Values<'a> {
    runs: Range<usize>,
    rest: &'a [u8],
}

impl<'a> Runs<'a> {
    pub fn height(&self) -> usize {
        self.0.len()
    }

    pub fn size_bytes(&self) -> usize {
        self.0.capacity() * size_of::<Run>()
    }

    /// Takes the first run off `rest`.
    pub fn push(&mut self, message: &MessageType, rest: &mut &'a [u8]) -> Result<()> {
        let start = *rest;
        let (number, _) = next_item(rest).map_err(invalid)?;
        let continues = |mut rest: &[u8]| {
            !rest.is_empty()
                && prost::encoding::decode_key(&mut rest).is_ok_and(|it| it.0 == number)
        };
        while continues(rest) {
            next_item(rest).map_err(invalid)?;
        }
        let slot = message.index_of_number(number).unwrap_or(UNKNOWN);
        self.0.push(Run { slot, bytes: &start[..start.len() - rest.len()] });
        Ok(())
    }

    /// Orders the runs from `base` on, which are those of one message, by their fields.
    pub fn arrange(&mut self, message: &MessageType, base: usize) {
        let runs = &mut self.0[base..];
        let mut winners = BTreeMap::new();
        for run in runs.iter_mut().rev() {
            let Some(oneof) = message.slots.get(run.slot).and_then(|it| it.oneof) else { continue };
            let winner = winners.entry(oneof).or_insert(run.slot);
            if *winner != run.slot {
                // This one has in turn cleared the earlier parts of the winner.
                *winner = CLEARED;
                run.slot = CLEARED;
            }
        }
        // All lie in one payload, so addresses keep their order. A stable sort would allocate.
        runs.sort_unstable_by_key(|run| (run.slot, run.bytes.as_ptr()));
    }

    /// The values of a field of the topmost message, which begins at `base`.
    pub fn values(&self, base: usize, slot: usize) -> Values<'a> {
        let start = base + self.0[base..].partition_point(|run| run.slot < slot);
        let count = self.0[start..].iter().take_while(|run| run.slot == slot).count();
        Values { runs: start..start + count, rest: &[] }
    }

    /// The fields with their keys, as the payload has them.
    pub fn bytes(&self, values: Values) -> impl Iterator<Item = &'a [u8]> {
        self.0[values.runs].iter().map(|run| run.bytes)
    }

    pub fn next(&self, values: &mut Values<'a>) -> Option<Item<'a>> {
        if values.rest.is_empty() {
            values.rest = self.0[values.runs.next()?].bytes;
        }
        // `push` has read it before.
        next_item(&mut values.rest).ok().map(|(_, item)| item)
    }

    pub fn items(&self, mut values: Values<'a>) -> impl Iterator<Item = Item<'a>> {
        std::iter::from_fn(move || self.next(&mut values))
    }

    pub fn close(&mut self, base: usize) {
        self.0.truncate(base);
    }
}

impl<'a> Values<'a> {
    /// Those of well-formed fields that are not on the stack.
    pub fn of(bytes: &'a [u8]) -> Self {
        Self { runs: 0..0, rest: bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.rest.is_empty()
    }
}
