//! The names (`file_names`) and formats of the files beside the records, a module for each kind.
//! All are Kafka's, except for `recovery_mark`, `registration` and `segment_list`.

pub(crate) mod checkpoint;
pub(crate) mod clean_shutdown;
pub(crate) mod file_names;
pub(crate) mod index;
pub(crate) mod meta_properties;
pub(crate) mod partition_metadata;
pub(crate) mod producer_snapshot;
pub(crate) mod recovery_mark;
pub(crate) mod registration;
pub(crate) mod segment_list;
pub(crate) mod txn_index;
