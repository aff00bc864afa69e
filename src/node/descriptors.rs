//! Divides the process's file descriptors between connections and log segments.
//!
//! A connection needs one descriptor, as does each open segment; an index needs one only while it
//! is being mapped. Storage closes idle segments, so any number of partitions works with few
//! descriptors, only more slowly.
//!
//! A reserve is set aside first: [`RESERVED_PER_NODE`] for the runtimes, listeners and metadata
//! log, and [`RESERVED_PER_DIR`] for checkpoints, flushes and new files. Connections get three
//! quarters of the rest, because a closed segment can be reopened while a client without a
//! descriptor is locked out. The nodes of a local cluster each get an equal part of the limit.

use ottla_base::env::descriptors;
use ottla_config::BrokerConfig;

/// An idle node has about thirty descriptors open. The rest are for HTTP and short-lived files.
const RESERVED_PER_NODE: usize = 64;
/// A flush syncs 32 files at once; the cleaner, a move, the checkpoints and the volume need one or two each.
const RESERVED_PER_DIR: usize = 40;
/// [`RESERVED_PER_NODE`] covers this many listeners. Further ones reduce the connections' share.
const LISTENERS_RESERVED: usize = 4;
/// A listener has a socket per address family, each with one connection awaiting admission.
const DESCRIPTORS_PER_LISTENER: usize = 4;
const REGISTRY_CONNECTIONS_MAX: usize = 2048;
/// With fewer descriptors for connections and segments, the node would mostly wait for one.
const SHARED_MIN: usize = 24;
/// An embedded node assumes that this many share its process, as they do in parallel tests.
const EMBEDDED_NODES: usize = 16;

/// Logs an error if the limit is too low. Call it before the node waits for others, which it may
/// be unable to reach for that very reason.
pub fn log_shortage(config: &BrokerConfig) {
    if let Some(reason) = shortage_reason(config) {
        tracing::error!(reason, "too few file descriptors, the node may fail; raise the limit");
    }
}

/// Segments that may be open at once in each log directory.
pub fn segments_max(config: &BrokerConfig, is_embedded: bool) -> usize {
    segments_within(node_shared_count(config), config.log.directories().len(), is_embedded)
}

/// The threads that open the logs of each directory. Each holds the partition's directory and two
/// files, which it borrows from the connections' three quarters.
pub fn recovery_threads(config: &BrokerConfig) -> usize {
    usize::try_from(config.log.recovery_threads).unwrap_or(1).min(segments_max(config, false))
}

fn segments_within(shared: usize, dirs: usize, is_embedded: bool) -> usize {
    let nodes = if is_embedded { EMBEDDED_NODES } else { 1 };
    ((shared / nodes).max(SHARED_MIN) / 4 / dirs.max(1)).max(1)
}

/// Connections that fit beside the configured log directories and listeners.
pub fn connections_max(config: &BrokerConfig) -> usize {
    let listeners = config.listeners.client.len() + config.listeners.controller.len();
    connections_within(node_shared_count(config), listeners) - registry_connections_max(config)
}

/// The part of those that the schema registry gets. Serializers leave theirs idle, and those yield.
pub fn registry_connections_max(config: &BrokerConfig) -> usize {
    usize::from(config.ottla.registry)
        * (node_shared_count(config) / 8).min(REGISTRY_CONNECTIONS_MAX)
}

/// The number of open listeners at which no further one is added.
pub fn listeners_max(config: &BrokerConfig) -> usize {
    listeners_within(node_shared_count(config))
}

fn connections_within(shared: usize, listeners: usize) -> usize {
    let extra_listeners =
        listeners.min(listeners_within(shared)).saturating_sub(LISTENERS_RESERVED);
    shared - shared / 4 - extra_listeners * DESCRIPTORS_PER_LISTENER
}

fn listeners_within(shared: usize) -> usize {
    LISTENERS_RESERVED + shared / 8 / DESCRIPTORS_PER_LISTENER
}

/// Returns a message for the operator if the descriptor limit is too low to run.
fn shortage_reason(config: &BrokerConfig) -> Option<String> {
    let limit = limit();
    let per_node = reserved_count(config.log.directories().len()) + SHARED_MIN;
    let required = per_node * config.process_node_count();
    (limit < required).then(|| {
        format!("the limit on open files (`ulimit -Hn`) is {limit}, at least {required} are needed")
    })
}

fn limit() -> usize {
    usize::try_from(descriptors::limit()).unwrap_or(usize::MAX)
}

fn reserved_count(dirs: usize) -> usize {
    RESERVED_PER_NODE + RESERVED_PER_DIR * dirs.max(1)
}

fn node_shared_count(config: &BrokerConfig) -> usize {
    shared_count(limit() / config.process_node_count(), config.log.directories().len())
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
                let segments = segments_within(shared, dirs, false) * dirs;
                let connections = connections_within(shared, 2);
                assert!(segments + connections + reserved_count(dirs) <= limit, "{limit}, {dirs}");
                assert!(segments >= dirs.min(6) && connections >= 18, "{limit}, {dirs}");
            }
        }
    }

    #[test]
    fn the_segments_of_thirty_embedded_nodes_take_less_than_half_of_the_usual_limit() {
        assert!(30 * segments_within(shared_count(1_024, 1), 1, true) < 512);
    }

    #[test]
    fn any_number_of_listeners_leaves_most_descriptors_to_connections() {
        for shared in [SHARED_MIN, 152, 920, 20_000] {
            let usual = connections_within(shared, 2);
            let remaining = connections_within(shared, 5_000);
            let listener_descriptors =
                (listeners_within(shared) - LISTENERS_RESERVED) * DESCRIPTORS_PER_LISTENER;
            assert!(
                remaining + listener_descriptors <= usual && remaining > usual * 3 / 4,
                "{shared}"
            );
        }
    }
}
