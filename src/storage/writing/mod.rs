//! Changing a log. `log` appends and rolls, with `producer_state`, `leader_epochs` and
//! `preallocation`, and `copy` appends another log's batches. `flush` makes them durable.
//! `truncation` shortens a log at either end, and `set_aside` keeps what is cut. `state` stores
//! what the segments do not show.

pub(crate) mod copy;
pub(crate) mod flush;
pub(crate) mod leader_epochs;
pub(crate) mod log;
pub(crate) mod preallocation;
pub(crate) mod producer_state;
pub(crate) mod set_aside;
pub(crate) mod state;
pub(crate) mod truncation;
