//! The smallest machine, for tests of the runtime and of journals.

use std::time::Duration;

use bytes::Bytes;

use crate::env::Instant;
use crate::machine::{
    Context, Decision, JournalRecord, Machine, Position, Record, ReplayEntry, RequestHandler,
    Ticket,
};

/// A minimal machine whose state is a sum. Its input is a factor for the added numbers.
#[derive(Clone, Default)]
pub struct Adder {
    pub sum: i64,
    pub markers: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct AddRecord(pub i64);

impl Record for AddRecord {
    fn encode(&self) -> JournalRecord {
        JournalRecord { key: None, value: Some(Bytes::from(self.0.to_string())) }
    }

    fn decode(record: &JournalRecord) -> Result<Option<Self>, String> {
        let text = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
        match &*text {
            "unknown record type" => Ok(None),
            text => {
                text.parse().map(|n| Some(Self(n))).map_err(|_| format!("`{text}` is not a number"))
            }
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub enum AdderRequest {
    Add(i64),
    /// Returns the sum without writing.
    Get,
    /// Waits for the next `Unpark`.
    Park,
    /// Adds one and sends the new sum to all parked requests.
    Unpark,
    /// Arms a timer that adds one and emits the new sum as an effect.
    IncrementAfterMs(u64),
    Panic,
}

#[derive(Default)]
pub struct AdderSoftState {
    parked: Vec<Ticket<i64>>,
    deadlines: Vec<Instant>,
}

impl RequestHandler<AdderRequest> for Adder {
    type Response = i64;

    fn decide(
        &self,
        request: AdderRequest,
        soft: &mut AdderSoftState,
        ticket: Ticket<i64>,
        cx: &Context<'_, i64>,
    ) -> Decision<Self> {
        match request {
            AdderRequest::Add(n) => {
                let n = n * *cx.inputs;
                Decision::new(vec![AddRecord(n)], ticket, self.sum + n)
            }
            AdderRequest::Get => Decision::new(Vec::new(), ticket, self.sum),
            AdderRequest::Park => {
                soft.parked.push(ticket);
                Decision::default()
            }
            AdderRequest::Unpark => {
                let mut decision = Decision::new(vec![AddRecord(1)], ticket, 0);
                for parked in soft.parked.drain(..) {
                    decision.respond(parked, self.sum + 1);
                }
                decision
            }
            AdderRequest::IncrementAfterMs(delay_ms) => {
                soft.deadlines.push(cx.now + Duration::from_millis(delay_ms));
                Decision::new(Vec::new(), ticket, 0)
            }
            AdderRequest::Panic => panic!("a simulated bug in decide"),
        }
    }
}

/// Returns the sum as text, so that the machine has a second response type.
pub struct FormatSum;

impl RequestHandler<FormatSum> for Adder {
    type Response = String;

    fn decide(
        &self,
        _: FormatSum,
        _: &mut AdderSoftState,
        ticket: Ticket<String>,
        _: &Context<'_, i64>,
    ) -> Decision<Self> {
        Decision::new(Vec::new(), ticket, self.sum.to_string())
    }
}

impl Machine for Adder {
    type Inputs = i64;
    type Record = AddRecord;
    type Effect = i64;
    type SoftState = AdderSoftState;
    type Timer = ();

    fn on_elected(&self, _: &Context<'_, i64>) -> (AdderSoftState, Decision<Self>) {
        let effects = vec![-self.sum];
        (AdderSoftState::default(), Decision { effects, ..Decision::default() })
    }

    fn replay(&mut self, entry: ReplayEntry<&AddRecord>, _: Position) {
        match entry.record {
            Some(added) => self.sum += added.0,
            None => self.markers += 1,
        }
    }

    fn expired_timers(&self, soft: &mut AdderSoftState, cx: &Context<'_, i64>) -> Vec<()> {
        let due = soft.deadlines.iter().filter(|deadline| **deadline <= cx.now).count();
        soft.deadlines.retain(|deadline| *deadline > cx.now);
        vec![(); due]
    }

    fn on_timer(&self, _: &mut AdderSoftState, _: (), _: &Context<'_, i64>) -> Decision<Self> {
        Decision { records: vec![AddRecord(1)], effects: vec![self.sum + 1], ..Decision::default() }
    }

    fn next_deadline(&self, soft: &AdderSoftState) -> Option<Instant> {
        soft.deadlines.iter().min().copied()
    }
}
