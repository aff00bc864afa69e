//! The `invariant!` macro, which aborts the process on a bug before the bug can corrupt data.

/// Aborts the process if `condition` is false; in tests it panics instead.
///
/// Crash recovery is fast and tested, whereas running on with a broken invariant is not. Never use
/// this to validate client input.
#[macro_export]
macro_rules! invariant {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            $crate::common::broken_invariant(
                concat!(file!(), ":", line!()),
                stringify!($condition),
                &format!($($message)+),
            );
        }
    };
}

/// Logs the broken invariant and aborts. Prefer [`invariant!`](crate::invariant) to a direct call.
#[cold]
pub fn broken_invariant(at: &str, condition: &str, message: &str) -> ! {
    tracing::error!(at, condition, message, "invariant broken, stopping");
    if cfg!(any(test, feature = "testing")) {
        panic!("{at}: invariant `{condition}` broken: {message}");
    }
    std::process::abort()
}
