//! One log directory. `locked_dir` locks and inspects it, and `log_dir` creates and deletes its logs
//! and shuts it down. `dir_checkpoints` keeps its checkpoint files and `disk_reserve` its free space.
//! `future_log` moves a log to another directory, and `log_snapshot` saves and restores one for a test.
//! `cut_records` keeps committed records that were cut from its logs.

pub(crate) mod cut_records;
pub(crate) mod dir_checkpoints;
pub(crate) mod disk_reserve;
pub(crate) mod future_log;
pub(crate) mod locked_dir;
pub(crate) mod log_dir;
pub(crate) mod log_snapshot;
