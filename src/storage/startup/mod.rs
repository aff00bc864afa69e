//! Opening the logs at startup. `load_dir` takes each log through `startup_cleanup`, `load` and,
//! after a crash, `recovery`. These use `reindex`, `producer_replay` and `foreign_records`. `damage`
//! stores what they have found.

pub(crate) mod damage;
pub(crate) mod foreign_records;
pub(crate) mod load;
pub(crate) mod load_dir;
pub(crate) mod producer_replay;
pub(crate) mod recovery;
pub(crate) mod reindex;
pub(crate) mod startup_cleanup;
