//! Spreads blocking work over threads of its own.

use std::panic::resume_unwind;
use std::sync::Mutex;
use std::thread;

use crate::common::lock;

/// Maps `items` on up to `threads` threads, including the calling one, and returns the results in
/// input order. With one thread the items are processed sequentially.
///
/// # Errors
/// Returns an error of `work`. Items that have not started by then are skipped.
pub fn try_map_parallel<T: Send, R: Send, E: Send>(
    threads: usize,
    items: Vec<T>,
    work: impl Fn(T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    let threads = threads.min(items.len());
    let results = Mutex::new(Vec::from_iter((0..items.len()).map(|_| None)));
    let remaining = Mutex::new(items.into_iter().enumerate());
    let first_error = Mutex::new(None);
    let next_item = || match *lock(&first_error) {
        None => lock(&remaining).next(),
        Some(_) => None,
    };
    run_on_threads(threads, &|| {
        while let Some((index, item)) = next_item() {
            match work(item) {
                Ok(result) => lock(&results)[index] = Some(result),
                Err(error) => _ = lock(&first_error).get_or_insert(error),
            }
        }
    });
    match lock(&first_error).take() {
        Some(error) => Err(error),
        None => Ok(lock(&results).drain(..).flatten().collect()),
    }
}

/// It is not generic, so that all callers share one copy.
fn run_on_threads(count: usize, worker: &(dyn Fn() + Sync)) {
    let span = tracing::Span::current();
    let helper = || span.in_scope(worker);
    thread::scope(|scope| {
        // If a thread cannot be spawned, the others take over its share.
        let spawn = |_| thread::Builder::new().spawn_scoped(scope, helper).ok();
        let helpers = Vec::from_iter((1..count).filter_map(spawn));
        worker();
        for helper in helpers {
            helper.join().unwrap_or_else(|panic| resume_unwind(panic));
        }
    });
}

#[cfg(test)]
mod tests {
    use super::try_map_parallel;
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn each_item_is_mapped_once_and_results_keep_their_order() {
        for threads in [0, 1, 2, 7] {
            let results =
                try_map_parallel(threads, (0..100).collect(), |n: i32| Ok::<_, ()>(n * 2));
            assert_eq!(results, Ok((0..100).map(|n| n * 2).collect()), "{threads} threads");
            assert_eq!(try_map_parallel(threads, vec![], Ok::<i32, ()>), Ok(vec![]));
        }
    }

    #[test]
    fn the_requested_number_of_threads_run_concurrently() {
        // The barrier opens only if three threads run concurrently.
        let barrier = Barrier::new(3);
        let results =
            try_map_parallel(3, vec![(); 3], |()| Ok::<_, ()>(barrier.wait().is_leader()));
        assert_eq!(results.map(|all| all.iter().filter(|first| **first).count()), Ok(1));
    }

    #[test]
    fn the_first_error_stops_further_work() {
        for threads in [1, 2] {
            let started = AtomicUsize::new(0);
            let results = try_map_parallel(threads, (0..1000).collect(), |n: i32| {
                started.fetch_add(1, Ordering::Relaxed);
                if n == 0 { Err("no") } else { Ok(n) }
            });
            assert_eq!(results, Err("no"), "{threads} threads");
            assert!(threads > 1 || started.load(Ordering::Relaxed) == 1);
        }
    }
}
