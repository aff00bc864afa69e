//! What a test can put in the way of clients' requests, under `--test`.

/// All nodes of a process share one, which outlasts their restarts.
#[derive(Default)]
pub struct TestHooks {}
