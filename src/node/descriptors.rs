//! What the process's file descriptors are spent on. A connection costs one. A partition costs one
//! for each segment that is written, read or sent from, as long as it is open: the log engine closes
//! those that nobody uses, so that any number of partitions works with few of them, and slower. An
//! index costs one only while it is mapped.
//!
//! Something is kept in reserve that neither clients nor readers can use up: for the runtimes, the
//! listeners and the metadata log ([`ALWAYS`]), and in each log directory for what is written aside
//! or synced (checkpoints, new segments, indexes, [`OF_DIR`]). Of the rest connections get three
//! quarters and segments one: a segment can be opened again, a client can not come in.

use crate::env::descriptors;

/// A node without clients has some thirty open; the rest is for HTTP and for files open for a moment.
const RESERVED_PER_NODE: usize = 64;
/// A flush syncs 32 files at once; the cleaner, a move and the checkpoints need one or two each.
const RESERVED_PER_DIR: usize = 40;
/// So many listeners are part of [`ALWAYS`]; more are taken from the share of connections.
const LISTENERS_RESERVED: usize = 4;
/// A socket for each family of addresses, each with a connection that waits to be let in.
const DESCRIPTORS_PER_LISTENER: usize = 4;
/// With fewer to share between clients and segments the node would do little but wait.
const SHARED_MIN: usize = 24;

/// Segments that may be open at once in each of `dirs` log directories.
pub fn segments_max(dirs: usize) -> usize {
    if let Some(reason) = shortage_reason(dirs) {
        tracing::error!(reason, "the node may fail at any time");
    }
    (shared_count(limit(), dirs) / 4 / dirs.max(1)).max(1)
}

/// Connections that fit beside `dirs` log directories and the configured number of `listeners`.
pub fn connections_max(dirs: usize, listeners: usize) -> usize {
    connections_within(shared_count(limit(), dirs), listeners)
}

/// The number of open listeners at which no further one is added.
pub fn listeners_max(dirs: usize) -> usize {
    listeners_within(shared_count(limit(), dirs))
}

fn connections_within(shared: usize, listeners: usize) -> usize {
    let further = listeners.min(listeners_within(shared)).saturating_sub(LISTENERS_RESERVED);
    shared - shared / 4 - further * DESCRIPTORS_PER_LISTENER
}

fn listeners_within(shared: usize) -> usize {
    LISTENERS_RESERVED + shared / 8 / DESCRIPTORS_PER_LISTENER
}

/// Why the process cannot work with the descriptors that the system allows it, if that is so.
pub fn shortage_reason(dirs: usize) -> Option<String> {
    let (limit, least) = (limit(), reserved_count(dirs) + SHARED_MIN);
    (limit < least).then(|| {
        format!("the limit on open files (`ulimit -Hn`) is {limit}, at least {least} are needed")
    })
}

fn limit() -> usize {
    usize::try_from(descriptors::limit()).unwrap_or(usize::MAX)
}

fn reserved_count(dirs: usize) -> usize {
    RESERVED_PER_NODE + RESERVED_PER_DIR * dirs.max(1)
}

fn shared_count(limit: usize, dirs: usize) -> usize {
    limit.saturating_sub(reserved_count(dirs)).max(SHARED_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_and_segments_never_use_reserved_descriptors() {
        for limit in [128, 256, 1_024, 20_000, 1 << 20] {
            for dirs in [1, 2, 8] {
                if limit < reserved_count(dirs) + SHARED_MIN {
                    continue;
                }
                let shared = shared_count(limit, dirs);
                let (segments, connections) =
                    (shared / 4 / dirs * dirs, connections_within(shared, 2));
                assert!(segments + connections + reserved_count(dirs) <= limit, "{limit}, {dirs}");
                assert!(segments >= dirs.min(6) && connections >= 18, "{limit}, {dirs}");
            }
        }
    }

    #[test]
    fn any_number_of_listeners_leaves_most_descriptors_to_connections() {
        for shared in [SHARED_MIN, 152, 920, 20_000] {
            let (usual, left) = (connections_within(shared, 2), connections_within(shared, 5_000));
            let of_listeners =
                (listeners_within(shared) - LISTENERS_RESERVED) * DESCRIPTORS_PER_LISTENER;
            assert!(left + of_listeners <= usual && left > usual * 3 / 4, "{shared}");
        }
    }
}
