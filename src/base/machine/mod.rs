//! Replicated state machines: the framework under the controller and the coordinators.
//!
//! A [`Runtime`] runs one [`Machine`] over one [`Journal`]. The controller's journal is the
//! metadata quorum; a coordinator's is a partition of its internal topic. Every request takes the
//! same path:
//!
//! 1. [`RequestHandler::decide`] reads the state and returns a [`Decision`]: records, responses, effects.
//! 2. The runtime appends the records as one batch. The [`AppendMode`] says whether it is a plain
//!    batch, part of a producer's transaction, or a transaction marker.
//! 3. [`Machine::replay`] applies the records, so the next decision sees them.
//! 4. Once the journal has committed them, the runtime releases the responses and effects.
//!
//! If the journal rejects the producer of a batch ([`JournalProducerError`]), nothing has changed
//! and only that request fails. Any other append failure rebuilds the machine from the journal.
//!
//! # Files
//! - `request.rs`, `decision.rs`: the input and the output of a decision.
//! - `journal.rs`: the [`Journal`] trait with its records and errors.
//! - `runtime.rs`: the runtime's API. `inner.rs`: the state behind its lock, and steps 2 to 4.
//! - `driver.rs`: the runtime's background task.
//! - `committed.rs`: reads of the committed state while nothing more can be committed.
//! - `testing/`: test doubles, and the contract of every journal. `tests.rs`: the runtime's.
//!
//! # Invariants
//! - Replicated state changes only in [`Machine::replay`], in journal order.
//! - No response, not even an error, is released before the state it was based on is committed.
//!
//! The rules of a particular machine and the storage of a journal do not belong here.

mod committed;
mod decision;
mod driver;
mod inner;
mod journal;
mod request;
mod runtime;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::fmt::Debug;

pub use decision::Decision;
pub use journal::{
    AppendMode, CommitSink, EntryKind, Journal, JournalBatch, JournalEntry, JournalError,
    JournalProducerError, JournalRecord, Leadership, NotReadyError, Position, ReplayEntry,
};
pub use request::{RequestHandler, Ticket};
pub use runtime::{Runtime, RuntimeState, SubmitError};

use crate::env::Instant;

/// A deterministic replicated state machine; `self` is the replicated state.
///
/// A machine performs no I/O. Time and randomness come from the [`Context`]. Its requests are the
/// types for which it implements [`RequestHandler`].
pub trait Machine: Clone + Send + Sync + 'static {
    /// Read-only inputs of a decision other than the state, such as configs or the metadata image.
    type Inputs: Send + Sync + 'static;
    type Record: Record;
    /// Work to start after a decision commits; see [`runtime::EffectHandler`].
    type Effect: Debug + Send + 'static;
    /// Unreplicated state that a failover may lose: sessions, parked requests, timers and effects
    /// in flight.
    type SoftState: Send + 'static;
    /// Identifies an expired timer.
    type Timer;

    /// Called when this node has become leader and replayed the journal. Arms the timers and
    /// reissues every effect that the previous leader may not have completed.
    fn on_elected(&self, cx: &Context<'_, Self::Inputs>) -> (Self::SoftState, Decision<Self>);

    /// Applies one appended entry. This is the only place where the replicated state changes.
    fn replay(&mut self, entry: ReplayEntry<&Self::Record>, position: Position);

    /// Returns a bounded number of expired timers. The runtime passes each to
    /// [`Machine::on_timer`].
    fn expired_timers(
        &self,
        soft: &mut Self::SoftState,
        cx: &Context<'_, Self::Inputs>,
    ) -> Vec<Self::Timer>;

    /// Handles one expired timer. The decision may respond to parked requests.
    fn on_timer(
        &self,
        soft: &mut Self::SoftState,
        timer: Self::Timer,
        cx: &Context<'_, Self::Inputs>,
    ) -> Decision<Self>;

    /// When the next timer expires, or `None` if no timer is armed.
    fn next_deadline(&self, soft: &Self::SoftState) -> Option<Instant>;
}

/// Conversion between a machine's record type and the bytes in its journal.
pub trait Record: Clone + Debug + Send + Sync + 'static {
    /// Encodes the key and value in their on-disk format.
    fn encode(&self) -> JournalRecord;

    /// Decodes a record. Returns `Ok(None)` for an unknown record type that is safe to skip.
    ///
    /// # Errors
    /// Describes the malformed bytes, or the unknown record type that must not be skipped.
    fn decode(record: &JournalRecord) -> Result<Option<Self>, String>;

    /// Tells a decoded record when it was written.
    fn set_timestamp(&mut self, _timestamp_ms: i64) {}
}

/// Everything other than the machine's state that a decision may depend on.
#[derive(Debug)]
pub struct Context<'a, I> {
    /// Wall-clock time in milliseconds since the Unix epoch, for timestamps in records.
    pub now_ms: i64,
    /// Monotonic time, for deadlines.
    pub now: Instant,
    /// The journal's current leader epoch.
    pub epoch: i32,
    /// The offset that this decision's first record will get.
    pub position: Position,
    /// A random seed, drawn anew for each decision.
    pub seed: u64,
    /// The size of the largest batch that the journal accepts.
    pub batch_bytes_max: usize,
    pub inputs: &'a I,
}
