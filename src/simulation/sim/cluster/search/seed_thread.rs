//! Runs a seed on a thread of its own, so that no failure of it ends the search.
//!
//! A failure unwinds through the nodes, and one of their drops may fail another check. Rust then aborts
//! the process, but calls the panic hook first. That hook reports the failures and never returns.
//! After a failed test, the test harness would wait for that hook forever, so [`fail`] ends the process.
#![expect(clippy::disallowed_methods, reason = "this is around a simulation, not in one")]

use std::cell::RefCell;
use std::panic::{self, PanicHookInfo};
use std::sync::Once;
use std::sync::mpsc::channel;
use std::thread;

/// What Rust says before it aborts.
const ABORT_MESSAGE: &str = "panic in a destructor during cleanup";

struct Watch {
    failures: Vec<String>,
    report: Box<dyn Fn(String)>,
}

thread_local! {
    /// Present on a seed's thread.
    static WATCH: RefCell<Option<Watch>> = const { RefCell::new(None) };
}

/// Prints nothing, since the search prints each kind of failure once.
fn note_panic(watch: &mut Watch, panic: &PanicHookInfo<'_>) {
    let message = panic.payload_as_str().unwrap_or_default();
    if message != ABORT_MESSAGE {
        return watch.failures.push(message.to_owned());
    }
    (watch.report)(watch.failures.join("\nand then, in a drop: "));
    loop {
        thread::park();
    }
}

fn install_hook() {
    let usual_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        WATCH.with_borrow_mut(|watch| match watch {
            Some(watch) => note_panic(watch, panic),
            None => usual_hook(panic),
        });
    }));
}

/// `work` must catch its panics. If one cannot be caught, this returns all messages, and leaks the thread.
pub fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);
    let (results, result) = channel();
    thread::spawn(move || {
        let aborts = results.clone();
        let report = Box::new(move |failures| drop(aborts.send(Err(failures))));
        WATCH.set(Some(Watch { failures: Vec::new(), report }));
        drop(results.send(Ok(work())));
    });
    result.recv().expect("the work has caught its panics")
}

pub fn fail(message: &str) -> ! {
    eprintln!("{message}");
    std::process::exit(101)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHILD_VARIABLE: &str = "OTTLA_TEST_CHILD";

    struct FailsInDrop;

    impl Drop for FailsInDrop {
        fn drop(&mut self) {
            panic!("second");
        }
    }

    #[test]
    fn a_failure_in_a_drop_is_reported_with_the_one_that_has_caused_it() {
        // The thread that this leaves behind must not meet another test's failure.
        if std::env::var_os(CHILD_VARIABLE).is_none() {
            let mut child = std::process::Command::new(std::env::current_exe().unwrap());
            let output = child.arg("seed_thread::").env(CHILD_VARIABLE, "1").output().unwrap();
            return assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"));
        }
        let failure = run(|| {
            let _ = panic::catch_unwind(|| {
                let _node = FailsInDrop;
                panic!("first");
            });
        });
        if failure != Err("first\nand then, in a drop: second".to_owned()) {
            fail(&format!("{failure:?}"));
        }
        assert_eq!(run(|| 1), Ok(1));
    }
}
