//! The static configuration. `sources` merges the file, the `variables`, the arguments and the
//! `java_options`. `load` then resolves `providers`, expands the security `switches` and validates.
//! `existing_data` finds a node's data, and `local_cluster` derives the settings of each node of
//! `--brokers`. `test_mode` has the defaults of `--test`, and `throwaway` those of every broker for
//! tests. `fork` drops what is a parent's own.

pub(crate) mod existing_data;
pub(crate) mod fork;
pub(crate) mod java_options;
pub(crate) mod load;
pub(crate) mod local_cluster;
pub(crate) mod providers;
pub(crate) mod sources;
pub(crate) mod switches;
pub(crate) mod test_mode;
pub(crate) mod throwaway;
pub(crate) mod variables;
