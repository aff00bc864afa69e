//! The node's interfaces to the outside world: clock, randomness, files, network and tasks.
//!
//! Every side effect of the broker goes through this module. The interfaces in [`Env`] have a real
//! and a simulated implementation, so that a test can run a whole node deterministically.
//! `clippy.toml` forbids the underlying std and tokio calls elsewhere.
//!
//! - Time and randomness: `clock`, `random`.
//! - Files: `files`, `files_case`, `files_dir`, `files_links`, `xfs`, `lock`, `file_cache` and `uncached` (the page cache), `shortage` (retriable
//!   errors), `syncer` (many files at once).
//! - Disks that are slow or hang: `disk`, `workers`, `call_timer`.
//! - Network: `net`, `dialer`, `net_tls`, `net_wakeups`.
//! - Tasks and threads: `tasks`, `task_handle`, `parallel`, `job_thread`, `standby_thread`.
//! - Memory: `heap` (the allocator), `headroom` (the memory ceiling).
//! - The process: `process`, `signals`, `signal_source`, `descriptors`, `container`, and `background_writer` for
//!   stdout and stderr.
//! - What differs between Linux and other systems: `platform`.
//! - What differs between Unix and Windows: `os` (`unix.rs` or `windows/`), and `open_files`.
//! - Simulation: `files_sim`, `faults`, `fault_sweep`, `net_sim`, `seeds`, `trace_hash`, and for several nodes
//!   `net_links`, `scheduler`, `lock_hold` and `branches`.
//! - Documentation tests: `generated_docs`.
//!
//! Code that interprets the contents of a file or a connection does not belong here.

#![expect(clippy::disallowed_methods, reason = "this module wraps the forbidden calls")]

mod background_writer;
mod branches;
mod call_timer;
mod clock;
pub mod container;
#[cfg_attr(windows, path = "windows/descriptors.rs")]
pub mod descriptors;
mod dialer;
mod disk;
#[cfg(any(test, feature = "testing"))]
pub mod fault_sweep;
mod faults;
mod file_cache;
mod files;
mod files_case;
mod files_dir;
mod files_links;
mod files_sim;
#[cfg(any(test, feature = "testing"))]
pub mod generated_docs;
mod headroom;
pub mod heap;
mod job_thread;
mod lock;
#[cfg(any(test, feature = "testing"))]
mod lock_hold;
mod net;
#[cfg(any(test, feature = "testing"))]
mod net_links;
mod net_sim;
mod net_tls;
mod net_wakeups;
mod open_files;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows/mod.rs")]
#[expect(unsafe_code, reason = "some system calls have no safe wrapper")]
mod os;
mod parallel;
mod pause;
pub mod platform;
#[cfg_attr(windows, path = "windows/process.rs")]
pub mod process;
mod random;
#[cfg(any(test, feature = "testing"))]
mod scheduler;
#[cfg(any(test, feature = "testing"))]
pub mod seeds;
mod shortage;
#[cfg_attr(windows, path = "windows/signal_source.rs")]
mod signal_source;
mod signals;
mod standby_thread;
mod syncer;
mod task_handle;
mod tasks;
mod trace_hash;
mod uncached;
mod workers;
mod xfs;

pub use background_writer::BackgroundWriter;
#[cfg(any(test, feature = "testing"))]
pub use branches::Branch;
pub use call_timer::{CallTimer, DelayWatch, TimedCall};
pub use clock::{Clock, Instant, real_deadline_in};
pub use dialer::{Dialer, Route};
pub use disk::Disk;
#[cfg(any(test, feature = "testing"))]
pub use faults::FileOp;
pub use file_cache::{DiskReaders, FileSlice, SliceSource};
pub use files::{DirEntry, DiskSpace, File, Files, OpenMode, if_found};
pub use files_case::LetterCase;
pub use files_dir::Dir;
pub use files_sim::SimFiles;
pub use headroom::{Headroom, Reservation, Shortage};
pub use job_thread::{JobThread, PoolThread};
pub use lock::FileLock;
#[cfg(any(test, feature = "testing"))]
pub use lock_hold::LockHold;
pub use net::{BoundSocket, Listener, Net, Stream};
#[cfg(any(test, feature = "testing"))]
pub use net_links::{LinkState, SimNetwork, Traffic};
#[cfg(any(test, feature = "testing"))]
pub use net_sim::SimNet;
pub use net_tls::TlsStream;
pub use parallel::try_map_parallel;
pub use pause::PauseSwitch;
pub use random::Random;
#[cfg(any(test, feature = "testing"))]
pub use scheduler::{Scheduler, SimProcess};
pub use shortage::{is_resource_shortage, is_unreadable, too_many_open_files};
pub use signals::{Signals, TerminationSignal};
pub use syncer::{SyncedVolume, Syncer};
pub use task_handle::{AbortOnDropHandle, JoinHandle};
pub use tasks::{Tasks, spawn_from_library};
#[cfg(any(test, feature = "testing"))]
pub use trace_hash::TraceHash;
pub use uncached::BLOCK_BYTES;
pub use workers::{SocketId, Workers, lock_isolated, note_partition, release_woken_task, try_lock};

/// The interfaces of one node. Clones share the same state.
#[derive(Clone)]
pub struct Env {
    pub clock: Clock,
    pub random: Random,
    pub files: Files,
    pub net: Net,
    pub tasks: Tasks,
}

impl Env {
    /// The operating system's clock, randomness and files.
    pub fn real(net: Net, tasks: Tasks) -> Self {
        Self { clock: Clock::real(), random: Random::Os, files: Files::Real, net, tasks }
    }

    /// An empty disk, a network of its own, seeded randomness and a clock that starts at `wall_ms`.
    /// Tasks run on the current runtime.
    #[cfg(any(test, feature = "testing"))]
    pub fn simulated(wall_ms: i64) -> Self {
        Self {
            clock: Clock::simulated(wall_ms),
            random: Random::seeded(1),
            files: Files::Sim(SimFiles::default()),
            net: Net::Sim(SimNet::default()),
            tasks: Tasks::current(),
        }
    }
}
