//! Derives limits from the memory ceiling (D12). Long-lived state may use half of the ceiling. The
//! other half is for requests, responses and the cleaner, whose limits shrink to fit.

use std::sync::Arc;

use super::NodeError;
use ottla_base::env::{Env, Files, Headroom, container, heap};
use ottla_broker::{FetchMemoryLimit, PartitionMemoryLimit};
use ottla_config::{BrokerConfig, CleanerKeys, MEMORY_BYTES_MIN};
use ottla_metadata::Publisher;
use ottla_net::MemoryPool;
use ottla_replica::ReplicaMemoryLimits;

/// The size of the frame pool unless `queued.max.request.bytes` is set.
const FRAMES_BYTES_MAX: u64 = 256 << 20;
const CONTROLLER_FRAMES_BYTES_MAX: u64 = 64 << 20;
const DECODED_BYTES_MAX: u64 = 128 << 20;
const LOGINS_BYTES_MAX: u64 = 16 << 20;
const HTTP_BODY_BYTES_MAX: u64 = 8 << 20;
const RESPONSES_BYTES_MAX: u64 = 64 << 20;
/// The memory of one partition in a fetch session and in the Fetch that waits on it.
const SESSION_PARTITION_BYTES: u64 = 640;
/// Each thread that serves clients keeps some megabytes for the codecs.
const BYTES_PER_THREAD: u64 = 16 << 20;
const BYTES_PER_HEAVY_CHECK: u64 = 128 << 20;
/// While connections are few, each may hold an eighth of this outside the pools.
const BYTES_PER_UNCROWDED_CONNECTION: u64 = 2 << 20;
/// Above the crowding threshold, a connection may hold a quarter of this outside the pools.
const BYTES_PER_CONNECTION: u64 = 128 << 10;
/// A socket's send buffer grows to a quarter of this.
const BYTES_PER_SENDFILE_CONNECTION: u64 = 16 << 20;

/// A node's part of the memory ceiling, if there is one, and the limits that follow from it.
#[derive(Debug, Clone, Copy)]
pub struct MemoryBudget {
    pub ceiling_bytes: Option<u64>,
    /// How many nodes have such a part.
    node_count: u64,
}

impl MemoryBudget {
    /// Takes the lower of `ottla.memory.max.bytes` and the limit of the container or service.
    pub fn from_config(config: &BrokerConfig, files: &Files) -> Self {
        let node_count = config.process_node_count() as u64;
        let Ok(setting) = config.ottla.memory_max_bytes.map(u64::try_from).transpose() else {
            return Self { ceiling_bytes: None, node_count };
        };
        let lowest = setting.into_iter().chain(container::memory_limit(files)).min();
        let ceiling_bytes = lowest.map(|bytes| bytes.max(MEMORY_BYTES_MIN as u64) / node_count);
        Self { ceiling_bytes, node_count }
    }

    /// The ceiling of all nodes in the process together.
    pub fn process_ceiling_bytes(self) -> Option<u64> {
        self.ceiling_bytes.map(|bytes| bytes * self.node_count)
    }

    /// Fails if a node's part does not even allow it one thread.
    pub(super) fn check_share(self) -> Result<(), NodeError> {
        if self.ceiling_bytes.is_some_and(|bytes| bytes < BYTES_PER_THREAD) {
            let required_mib = (self.node_count * BYTES_PER_THREAD) >> 20;
            return Err(NodeError::MemoryCeiling { node_count: self.node_count, required_mib });
        }
        Ok(())
    }

    /// The ceiling divided by `divisor`, capped at `max`.
    fn share(self, divisor: u64, max: u64) -> u64 {
        self.ceiling_bytes.map_or(max, |ceiling| max.min(ceiling / divisor))
    }

    /// How many threads may serve clients, if that is fewer than `cores`.
    pub fn thread_limit(self, cores: usize) -> Option<usize> {
        let threads = self.share(BYTES_PER_THREAD, cores as u64).max(1);
        Some(threads as usize).filter(|threads| *threads < cores)
    }

    /// The size of the largest request.
    pub(super) fn frame_bytes(self, config: &BrokerConfig) -> i32 {
        self.share(8, config.network.socket_request_max_bytes as u64) as i32
    }

    /// The most memory that one decoded request may use.
    pub(super) fn decoded_request_bytes(self) -> usize {
        self.share(16, usize::MAX as u64) as usize
    }

    /// The limit on each part of the metadata log that is kept in memory.
    pub(super) fn metadata_log_bytes(self) -> usize {
        self.share(16, usize::MAX as u64) as usize
    }

    /// The pool for request frames that are being received or handled.
    pub(super) fn frame_pool(self, config: &BrokerConfig) -> MemoryPool {
        let setting = u64::try_from(config.network.queued_max_request_bytes).ok();
        self.pool(8, setting.filter(|bytes| *bytes > 0).unwrap_or(FRAMES_BYTES_MAX))
    }

    /// The pool for the request frames of the controller listeners.
    pub(super) fn controller_frame_pool(self) -> MemoryPool {
        self.pool(16, CONTROLLER_FRAMES_BYTES_MAX)
    }

    pub(super) fn decoded_request_pool(self) -> MemoryPool {
        self.pool(16, DECODED_BYTES_MAX)
    }

    /// The pool for responses that clients have not read yet.
    pub(super) fn response_pool(self) -> MemoryPool {
        self.pool(32, RESPONSES_BYTES_MAX)
    }

    /// The budget for the large buffers of connections that have not logged in.
    pub(super) fn login_bytes(self) -> usize {
        self.share(32, LOGINS_BYTES_MAX) as usize
    }

    /// The size of the largest body of an HTTP request.
    pub(super) fn http_body_bytes(self) -> usize {
        self.share(32, HTTP_BODY_BYTES_MAX) as usize
    }

    pub(super) fn registry_limits(
        self,
        headroom: &Headroom,
        metadata: Arc<Publisher>,
        cluster_id: &str,
    ) -> ottla_registry::Limits {
        ottla_registry::Limits {
            cluster_id: cluster_id.into(),
            list_bytes_max: self.share(32, RESPONSES_BYTES_MAX) as usize,
            state_bytes_max: self.share(4, usize::MAX as u64) as usize,
            headroom: headroom.clone(),
            node_count: self.node_count as usize,
            saved_highest_id: Arc::new(move |context| metadata.image().highest_schema_id(context)),
        }
    }

    /// The budget for the registry's large requests and responses.
    pub(super) fn registry_body_bytes(self) -> usize {
        self.share(12, 2 * RESPONSES_BYTES_MAX) as usize
    }

    fn pool(self, divisor: u64, max: u64) -> MemoryPool {
        MemoryPool::new(self.share(divisor, max) as usize)
    }

    /// The memory for the uploads and downloads of tiered storage.
    pub(super) fn remote_bytes(self) -> usize {
        self.share(8, 64 << 20) as usize
    }

    pub(super) fn replica_limits(self) -> ReplicaMemoryLimits {
        let defaults = ReplicaMemoryLimits::default();
        let Some(ceiling) = self.ceiling_bytes else { return defaults };
        ReplicaMemoryLimits {
            copied_bytes: self.share(32, defaults.copied_bytes as u64) as usize,
            session_partitions: Some((ceiling / 16 / SESSION_PARTITION_BYTES) as usize),
            heavy_checks: self.share(BYTES_PER_HEAVY_CHECK, defaults.heavy_checks as u64).max(1)
                as usize,
            // However small the batch, an encoder takes up to 4, 16, 90 and 800 MB at these levels.
            zstd_level: match ceiling >> 20 {
                0..512 => 3,
                512..4096 => 9,
                4096..32_768 => 19,
                _ => defaults.zstd_level,
            },
            journal_read_bytes: (ceiling / 4096) as usize,
            replicated_bytes: Some((ceiling / 8) as usize),
        }
    }

    /// Partitions get only a third of the ceiling, so that a node full of topics still has memory
    /// for groups and producers.
    pub(super) fn partition_memory(self) -> PartitionMemoryLimit {
        PartitionMemoryLimit::new(self.ceiling_bytes.map(|ceiling| ceiling / 3))
    }

    pub(super) fn fetch_memory(self) -> Option<FetchMemoryLimit> {
        self.ceiling_bytes.map(|ceiling| FetchMemoryLimit::new(ceiling / 16))
    }

    pub(super) fn crowding_threshold(self) -> Option<usize> {
        self.ceiling_bytes.map(|ceiling| (ceiling / BYTES_PER_UNCROWDED_CONNECTION) as usize)
    }

    pub(super) fn sendfile_connections(self) -> Option<usize> {
        let low_ceiling = self.ceiling_bytes.filter(|ceiling| *ceiling <= heap::LOW_CEILING_BYTES);
        low_ceiling.map(|ceiling| (ceiling / BYTES_PER_SENDFILE_CONNECTION) as usize)
    }

    pub(super) fn connections_max(self) -> usize {
        self.share(BYTES_PER_CONNECTION, usize::MAX as u64) as usize
    }

    /// Shrinks the cleaner's offset map to fit. A smaller map only costs more passes.
    pub(super) fn cleaner_config(self, config: &BrokerConfig) -> CleanerKeys {
        let dedupe_buffer_size = self.share(16, config.cleaner.dedupe_buffer_size as u64) as i64;
        CleanerKeys { dedupe_buffer_size, ..config.cleaner.clone() }
    }

    pub(super) fn headroom(self, env: &Env, frames: &MemoryPool) -> Headroom {
        let frames = frames.clone();
        // The meter sees the state of all nodes in the process.
        self.process_ceiling_bytes().map_or_else(Headroom::default, |ceiling| {
            Headroom::new(env.clone(), ceiling / 2, move || frames.used_bytes())
        })
    }

    /// Logs the lowered limits, unless the ceiling is too high for clients to notice them.
    pub(super) fn log_limits(self, config: &BrokerConfig) {
        let request_bytes = self.frame_bytes(config);
        let connections = self.connections_max();
        if request_bytes < config.network.socket_request_max_bytes {
            let bytes = self.ceiling_bytes;
            tracing::info!(bytes, request_bytes, connections, "the memory ceiling lowers limits");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::{StartupSources, load};

    #[test]
    fn a_low_ceiling_on_a_large_machine_has_fewer_threads_than_cores() {
        let limit = |ceiling_bytes, cores| {
            MemoryBudget { ceiling_bytes, node_count: 1 }.thread_limit(cores)
        };
        assert_eq!(limit(Some(64 << 20), 32), Some(4));
        assert_eq!((limit(Some(64 << 20), 4), limit(None, 32)), (None, None));
    }

    #[test]
    fn the_nodes_of_a_local_cluster_divide_the_ceiling() {
        let budget = |brokers: &str| {
            let variables = [("OTTLA_MEMORY_MAX_BYTES", "60000000"), ("OTTLA_BROKERS", brokers)];
            let variables = variables.map(|(name, value)| (name.into(), value.into())).into();
            let (config, _) =
                load(&StartupSources { variables, ..StartupSources::default() }).unwrap();
            MemoryBudget::from_config(&config, &Files::with_contents(&[]))
        };
        assert_eq!(budget("3").ceiling_bytes, Some(20_000_000));
        assert_eq!(budget("3").process_ceiling_bytes(), Some(60_000_000));
        assert!(budget("3").check_share().is_ok() && budget("4").check_share().is_err());
    }

    #[test]
    fn the_ceiling_is_the_lower_of_the_setting_and_the_containers_limit() {
        #[rustfmt::skip]
        let table = [
            // setting    container    ceiling            largest request
            ("",          "max",       None,              100 << 20),
            ("",          "80000000",  Some(80_000_000),  10_000_000),
            ("",          "1000",      Some(32 << 20),    4 << 20),
            ("40000000",  "80000000",  Some(40_000_000),  5_000_000),
            ("160000000", "80000000",  Some(80_000_000),  10_000_000),
            ("900000000", "max",       Some(900_000_000), 100 << 20),
            ("-1",        "80000000",  None,              100 << 20),
        ];
        for (setting, limit, ceiling, request) in table {
            let variables = vec![("OTTLA_MEMORY_MAX_BYTES".into(), setting.into())];
            let (config, _) =
                load(&StartupSources { variables, ..StartupSources::default() }).unwrap();
            let kernel = [("/proc/self/cgroup", "0::/"), ("/sys/fs/cgroup/memory.max", limit)];
            let budget = MemoryBudget::from_config(&config, &Files::with_contents(&kernel));
            assert_eq!((budget.ceiling_bytes, budget.frame_bytes(&config)), (ceiling, request));
        }
    }
}
