//! Locking a mutex whose data stays usable after a panic.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks `mutex` and ignores poisoning. Use it only for data that a panic cannot leave
/// inconsistent.
#[cfg_attr(any(test, feature = "testing"), track_caller)]
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    #[cfg(any(test, feature = "testing"))]
    note_lock(mutex);
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(any(test, feature = "testing"))]
pub use trace::locks_of;
#[cfg(any(test, feature = "testing"))]
pub(crate) use trace::note_lock;

#[cfg(any(test, feature = "testing"))]
mod trace {
    use std::cell::RefCell;
    use std::collections::BTreeMap;
    use std::panic::Location;
    use std::sync::Mutex;

    /// The address of each mutex, and where it was locked.
    type Locks = BTreeMap<usize, &'static Location<'static>>;

    thread_local!(static LOCKS: RefCell<Option<Locks>> = const { RefCell::new(None) });

    #[track_caller]
    pub fn note_lock<T>(mutex: &Mutex<T>) {
        let (address, place) = (std::ptr::from_ref(mutex).addr(), Location::caller());
        // A thread that ends has no trace.
        let _ = LOCKS.try_with(|it| it.borrow_mut().as_mut().map(|it| it.insert(address, place)));
    }

    /// Runs `work`, and also returns the mutexes that it has locked on this thread.
    pub fn locks_of<R>(work: impl FnOnce() -> R) -> (R, Locks) {
        LOCKS.set(Some(Locks::new()));
        (work(), LOCKS.take().unwrap_or_default())
    }
}
