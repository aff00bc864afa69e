//! The memory of one page or query, which is reserved before it is used (D12). Nobody waits for
//! memory while holding some, so two pages cannot block each other.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use base64::display::Base64Display;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::PageError;
use crate::page::PageResult;
use crate::visit::Visit;
use ottla_base::env::{Headroom, Reservation, Shortage};

/// A reservation grows by so much at least, so that most charges take no lock.
const GROWTH_BYTES: usize = 256 << 10;
/// Below the time for which a page waits for another node.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// The status of a page that the ceiling has no room for.
pub const TOO_LARGE: u16 = 413;

/// Clones share one reservation, which is as large as their charges have ever been together.
#[derive(Clone)]
pub struct Memory(Rc<Account>);

struct Account {
    reservation: RefCell<Reservation>,
    used_bytes: Cell<usize>,
    /// The size that other pages have kept the reservation from reaching.
    contended_bytes: Cell<Option<usize>>,
}

/// A part of a [`Memory`] that is in use until this is dropped.
pub struct Charge {
    memory: Memory,
    bytes: usize,
}

impl Memory {
    pub fn new(reservation: Reservation) -> Self {
        Self(Rc::new(Account {
            reservation: RefCell::new(reservation),
            used_bytes: Cell::new(0),
            contended_bytes: Cell::new(None),
        }))
    }

    pub fn of(visit: &Visit) -> Self {
        let node = visit.node.memory();
        Self::new(node.headroom.reservation(node.node_count))
    }

    /// Runs `work`, and again from its start if other pages had the memory that it needed. So it
    /// must change nothing before its last charge.
    pub fn lend<T>(visit: &Visit, work: impl Fn(&Self) -> PageResult<T>) -> PageResult<T> {
        let clock = &visit.broker().env.clock;
        let deadline = clock.deadline_in(PATIENCE);
        let mut known_bytes = 0;
        loop {
            let memory = Self::of(visit);
            let result =
                memory.reserve(known_bytes).map_err(PageError::from).and_then(|()| work(&memory));
            match memory.0.contended_bytes.get() {
                Some(bytes) if result.is_err() && clock.now() < deadline => known_bytes = bytes,
                _ => return result,
            }
            drop(memory);
            visit.wait(|broker| async move { broker.env.clock.sleep(RETRY_PAUSE).await })?;
        }
    }

    pub fn charge(&self, bytes: usize) -> Result<Charge, Shortage> {
        let mut charge = Charge { memory: self.clone(), bytes: 0 };
        charge.resize(bytes)?;
        Ok(charge)
    }

    /// Whether a charge has failed only because of other pages.
    pub fn is_contended(&self) -> bool {
        self.0.contended_bytes.get().is_some()
    }

    /// Makes room for rendering, which has a reservation of its own.
    pub fn release_unused(&self) {
        self.0.reservation.borrow_mut().shrink_to(self.0.used_bytes.get());
    }

    /// Ends the work. Its result keeps `size_bytes` reserved until it has been sent.
    pub fn hand_over(&self, bytes: Bytes, size_bytes: usize) -> Bytes {
        let mut reservation = self.0.reservation.replace(Headroom::default().reservation(1));
        reservation.shrink_to(size_bytes);
        Bytes::from_owner(ReservedBytes { bytes, _reservation: reservation })
    }

    fn reserve(&self, bytes: usize) -> Result<(), Shortage> {
        let mut reservation = self.0.reservation.borrow_mut();
        if bytes <= reservation.bytes() {
            return Ok(());
        }
        let result = reservation.resize(bytes.saturating_add(GROWTH_BYTES));
        if result == Err(Shortage::Contention) {
            self.0.contended_bytes.set(Some(bytes));
        }
        result
    }
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn resize(&mut self, bytes: usize) -> Result<(), Shortage> {
        let used_bytes = &self.memory.0.used_bytes;
        let total_bytes = (used_bytes.get() - self.bytes).checked_add(bytes);
        let total_bytes = total_bytes.ok_or(Shortage::Ceiling)?;
        self.memory.reserve(total_bytes)?;
        used_bytes.set(total_bytes);
        self.bytes = bytes;
        Ok(())
    }

    /// Takes over another charge of the same memory.
    pub fn absorb(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
    }

    pub fn add(&mut self, bytes: usize) -> Result<(), Shortage> {
        self.resize(self.bytes.saturating_add(bytes))
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let used_bytes = &self.memory.0.used_bytes;
        used_bytes.set(used_bytes.get() - self.bytes);
    }
}

impl From<Shortage> for PageError {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::Contention => {
                Self::unavailable("Other pages use the memory that this needs. Try again.")
            }
            Shortage::Ceiling => Self {
                status: TOO_LARGE,
                message: "This is too large for the node's memory ceiling. Use a client, or raise ottla.memory.max.bytes.".to_owned(),
            },
        }
    }
}

struct ReservedBytes {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Bytes in a query or an answer. They go to and from base64 without a copy in between.
#[derive(Default)]
pub struct Blob(pub Bytes);

impl Blob {
    /// What each byte of an answer takes on either node: itself, and its base64 twice.
    pub const MEMORY_FACTOR: usize = 4;
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&Base64Display::new(&self.0, &BASE64_STANDARD))
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = BASE64_STANDARD.decode(<&str>::deserialize(deserializer)?);
        Ok(Self(bytes.map_err(serde::de::Error::custom)?.into()))
    }
}
