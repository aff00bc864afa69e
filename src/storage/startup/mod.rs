//! Opening the logs at startup. `load_dir` takes each log through `writing/load.rs`, which uses
//! `startup_cleanup`, `losses`, `reindex` and `foreign_records`. `damage` stores what they have found.

pub(crate) mod damage;
pub(crate) mod foreign_records;
pub(crate) mod load_dir;
pub(crate) mod losses;
pub(crate) mod reindex;
pub(crate) mod startup_cleanup;
