//! What several suites share. Nothing here knows a suite.

pub mod client;
pub mod commands;
pub mod disk;
pub mod history;
pub mod kafka_tools;
pub mod ledger;
pub mod load;
pub mod mirror;
pub mod mutations;
