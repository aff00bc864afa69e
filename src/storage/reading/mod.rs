//! Reading a log from a `view`, a snapshot of its segments: by offset (`read`, with `aborted_txns` and `undecided_txns`)
//! or by time (`timestamp_search`). `crc_check` verifies batches on their first read.

pub(crate) mod aborted_txns;
pub(crate) mod chunks;
pub(crate) mod crc_check;
pub(crate) mod read;
pub(crate) mod timestamp_search;
mod undecided_txns;
pub(crate) mod view;
