//! Whether a replica has a log, and why not.

use ottla_base::common::Offset;
use ottla_storage::Log;

/// An open log knows its damage. Without one, the slot remembers that records are missing.
pub(super) enum LogSlot {
    /// The log could not be created yet, or may be in a directory that is away.
    Wanted {
        is_damaged: bool,
    },
    Online(Box<Log>),
    /// A test's snapshot is about to replace the log, which fetches nothing and has no checkpoint.
    Frozen(Box<Log>),
    /// The log's directory has failed since the startup.
    DirFailed {
        is_damaged: bool,
    },
    /// The broker is shutting down.
    Closed,
    /// The topic was deleted, or the replica was reassigned to another broker.
    Removed,
}

impl LogSlot {
    pub fn new(log: Option<Box<Log>>, damaged_from: Option<Offset>) -> Self {
        let mut slot = log.map_or(Self::Wanted { is_damaged: false }, Self::Online);
        slot.set_damaged_from(damaged_from);
        slot
    }

    #[inline]
    pub fn log(&self) -> Option<&Log> {
        match self {
            Self::Online(log) | Self::Frozen(log) => Some(log),
            _ => None,
        }
    }

    #[inline]
    pub fn log_mut(&mut self) -> Option<&mut Log> {
        match self {
            Self::Online(log) | Self::Frozen(log) => Some(log),
            _ => None,
        }
    }

    /// Returns the log that this slot has had.
    pub fn replace(&mut self, next: Self) -> Option<Box<Log>> {
        match std::mem::replace(self, next) {
            Self::Online(log) | Self::Frozen(log) => Some(log),
            _ => None,
        }
    }

    /// No event leads out of these states.
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Closed | Self::Removed)
    }

    /// From this offset on, records that the replica once had are missing or corrupt.
    #[inline]
    pub fn damaged_from(&self) -> Option<Offset> {
        match self {
            Self::Online(log) | Self::Frozen(log) => log.damaged_from(),
            Self::Wanted { is_damaged } | Self::DirFailed { is_damaged } => is_damaged.then_some(0),
            Self::Closed | Self::Removed => None,
        }
    }

    pub fn set_damaged_from(&mut self, offset: Option<Offset>) {
        match self {
            Self::Online(log) | Self::Frozen(log) => log.set_damaged_from(offset),
            Self::Wanted { is_damaged } | Self::DirFailed { is_damaged } => {
                *is_damaged = offset.is_some();
            }
            Self::Closed | Self::Removed => {}
        }
    }

    /// Ends the damage of a replica that no other copy is going to mend.
    pub fn give_up_damage(&mut self) {
        match self.log_mut() {
            Some(log) => log.give_up_damage(),
            None => self.set_damaged_from(None),
        }
    }
}
