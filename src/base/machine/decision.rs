//! The output of a request or timer: records to append, responses to send and effects to start.

use super::request::BoxedResponse;
use super::{AppendMode, Machine, Ticket};

/// The records are appended as one atomic batch. Responses and effects are released once that batch
/// and all earlier ones are committed.
#[derive(Debug)]
pub struct Decision<M: Machine> {
    pub mode: AppendMode,
    /// At most [`Decision::RECORDS_MAX`] records.
    pub records: Vec<M::Record>,
    /// Filled by [`Decision::respond`].
    pub responses: Vec<BoxedResponse>,
    pub effects: Vec<M::Effect>,
}

impl<M: Machine> Default for Decision<M> {
    fn default() -> Self {
        Self {
            mode: AppendMode::Plain,
            records: Vec::new(),
            responses: Vec::new(),
            effects: Vec::new(),
        }
    }
}

impl<M: Machine> Decision<M> {
    pub const RECORDS_MAX: usize = 10_000;

    /// A decision that appends `records` as a plain batch and responds to one request.
    pub fn new<R: Send + 'static>(records: Vec<M::Record>, ticket: Ticket<R>, response: R) -> Self {
        Self { records, responses: vec![ticket.box_response(response)], ..Self::default() }
    }

    /// Responds to the request being decided, or to one that an earlier decision parked.
    pub fn respond<R: Send + 'static>(&mut self, ticket: Ticket<R>, response: R) {
        self.responses.push(ticket.box_response(response));
    }
}
