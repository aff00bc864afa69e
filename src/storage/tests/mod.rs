//! Tests that exercise several files of the storage layer together, on a simulated disk.

mod checkpoints;
mod corruption;
mod flushed;
mod gap_epochs;
mod history;
mod log;
mod log_dir;
mod long_indexes;
mod mirror;
mod model;
mod producer_state;
mod recovery;
mod recovery_mark;
mod segment_list;
mod set_aside;
mod shortage;
mod state;
mod sweep;
mod windows_rules;
