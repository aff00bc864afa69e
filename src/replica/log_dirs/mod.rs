//! The broker's log directories (JBOD): which log is stored where, and what happens when a disk
//! fails.
//!
//! - `directory.rs`: one directory, with its log count and the files that await removal.
//! - `directories.rs`: [`LogDirectories`], the set of all directories and its failure policy.
//! - `load.rs`: loads all logs at startup.
//! - `creation.rs`: places and creates new logs.
//! - `unclaimed.rs`: matches the loaded logs with the replicas in the image, or creates new logs.
//! - `moves.rs`: [`ReplicaMover`], which moves replicas and reports directories to the controller.
//! - `flusher.rs`: the background flusher of each directory.
//! - `flushed_topics.rs`: the stored list of the topics that a crash cannot shorten.
//! - `watchdog.rs`: notices a disk that hangs or cannot be read.
//! - `shutdown.rs`: the clean shutdown.
//!
//! A directory is identified by its index (`dir_index`) within the process, and by its id in the
//! metadata. The files inside a directory are the concern of `storage`.
//!
//! # Failures
//! A failed directory goes offline on its own, and stays offline until the next startup. Requests
//! for its partitions are rejected, and the controller revokes their leadership. A transient error
//! (a full disk, or a shortage of descriptors or memory) takes nothing offline.

mod creation;
mod directories;
mod directory;
mod flushed_topics;
mod flusher;
mod load;
#[cfg(test)]
mod loss_tests;
mod moves;
mod shutdown;
#[cfg(test)]
mod sweep_tests;
#[cfg(test)]
mod tests;
mod unclaimed;
mod watchdog;

pub(super) use creation::NewLog;
pub(super) use directories::{DirFailureCallback, LogDirectories};
pub use directories::{DirectorySettings, LogDirDescription, OnlineDirDescription};
pub(super) use directory::DeletedFiles;
pub use directory::is_assigned_directory;
pub(super) use flushed_topics::FlushedTopics;
#[cfg(test)]
pub(super) use flusher::Flusher;
pub(super) use load::{load_directories, to_log_config};
pub(super) use moves::ReplicaMover;
pub use moves::{AssignDirsCallback, ReportFailedDirsCallback};
pub(super) use shutdown::CleanShutdown;
pub(super) use unclaimed::{LogClaim, UnclaimedLogs};
pub use watchdog::DirectoryState;
