//! Changing a log. `log` appends and rolls, with `producer_state`, `leader_epochs` and
//! `preallocation`, and `copy` appends another log's batches, for `mirror` too, with the leader
//! epochs of `gap_epochs`. `flush` makes them durable, and `durability` knows what is left to sync.
//! `segment_list` tells the next startup which segments to expect.
//! `cut` is the way to take records from a log's end. `truncation` does that and deletes at the start.
//! `set_aside` keeps what is cut, and `cut_reader` reads it again. `state` stores
//! what the segments do not show. `history` evicts segments that the bucket has, and `local_base` lets a
//! new replica begin after them.
//!
//! `load` opens a log, with `producer_replay` and, after a crash, `recovery` and `recovery_mark`.
//! `findings` has what they have noticed. `takeover` gives a log the state of another log or of a test's snapshot.
//!
//! Only this folder sees the fields of a log. The others read them through `parts`, and change the
//! list of segments through `splice`. `invariants` checks each change of that list.

pub(crate) mod copy;
pub(crate) mod cut;
mod cut_reader;
mod durability;
mod findings;
pub(crate) mod flush;
mod gap_epochs;
pub(crate) mod history;
mod invariants;
pub(crate) mod leader_epochs;
pub(crate) mod load;
pub(crate) mod local_base;
pub(crate) mod log;
mod mirror;
mod parts;
pub(crate) mod preallocation;
mod producer_replay;
pub(crate) mod producer_state;
mod recovery;
mod recovery_mark;
mod segment_list;
pub(crate) mod set_aside;
mod splice;
pub(crate) mod state;
mod takeover;
pub(crate) mod truncation;
