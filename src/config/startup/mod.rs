//! The static configuration. `load` merges the file, the `variables` and the arguments, resolves
//! `providers` and expands the security `switches`. `legacy` keeps a node on its data, and
//! `local_cluster` derives the settings of each node of `--brokers`.

pub(crate) mod legacy;
pub(crate) mod load;
pub(crate) mod local_cluster;
pub(crate) mod providers;
pub(crate) mod switches;
pub(crate) mod variables;
