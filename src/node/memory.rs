//! How a memory ceiling is shared out. Lasting state may take half of it. The other half is for what
//! requests, answers and the cleaner hold for a while, whose limits shrink to fit.

use crate::config::{BrokerConfig, CleanerKeys, MEMORY_BYTES_MIN};
use crate::env::{Env, Files, Headroom, container};
use crate::net::RequestMemory;

/// The size of the account of frames where `queued.max.request.bytes` is not set.
const FRAMES_BYTES_MAX: u64 = 256 << 20;
const DECODED_BYTES_MAX: u64 = 128 << 20;
const ANSWERS_BYTES_MAX: u64 = 64 << 20;
const COPIES_BYTES_MAX: u64 = 16 << 20;
/// A connection may hold half of this outside the accounts.
const BYTES_PER_CONNECTION: u64 = 128 << 10;

/// The limits that follow from the memory ceiling, or from there being none.
#[derive(Debug, Clone, Copy)]
pub struct MemoryBudget {
    pub ceiling_bytes: Option<u64>,
}

impl MemoryBudget {
    /// Takes the lower of `ottla.memory.max.bytes` and the limit of the container or service.
    pub fn of(config: &BrokerConfig, files: &Files) -> Self {
        let Ok(setting) = config.ottla.memory_max_bytes.map(u64::try_from).transpose() else {
            return Self { ceiling_bytes: None };
        };
        let lowest = setting.into_iter().chain(container::memory_limit(files)).min();
        Self { ceiling_bytes: lowest.map(|bytes| bytes.max(MEMORY_BYTES_MIN as u64)) }
    }

    /// One of `parts` equal parts of the ceiling, and at most `most`.
    fn share(self, parts: u64, most: u64) -> u64 {
        self.ceiling_bytes.map_or(most, |ceiling| most.min(ceiling / parts))
    }

    /// The size of the largest request.
    pub(super) fn frame_bytes(self, config: &BrokerConfig) -> i32 {
        self.share(8, config.network.socket_request_max_bytes as u64) as i32
    }

    /// What one request may take once it is decoded.
    pub(super) fn decoded_request_bytes(self) -> usize {
        self.share(16, usize::MAX as u64) as usize
    }

    /// The account of frames that arrive or are served.
    pub(super) fn frames(self, config: &BrokerConfig) -> RequestMemory {
        let setting = u64::try_from(config.network.queued_max_request_bytes).ok();
        self.account(8, setting.filter(|bytes| *bytes > 0).unwrap_or(FRAMES_BYTES_MAX))
    }

    /// The account of decoded requests.
    pub(super) fn decoded(self) -> RequestMemory {
        self.account(16, DECODED_BYTES_MAX)
    }

    /// The account of answers that their clients have not taken yet.
    pub(super) fn answers(self) -> RequestMemory {
        self.account(32, ANSWERS_BYTES_MAX)
    }

    fn account(self, parts: u64, most: u64) -> RequestMemory {
        RequestMemory::new(self.share(parts, most) as usize)
    }

    /// What the records that are copied into answers may take together.
    pub(super) fn copies_bytes(self) -> usize {
        self.share(32, COPIES_BYTES_MAX) as usize
    }

    pub(super) fn connections(self) -> usize {
        self.share(BYTES_PER_CONNECTION, usize::MAX as u64) as usize
    }

    /// The cleaner's settings with a map of keys that fits. A smaller map only costs more passes.
    pub(super) fn cleaner(self, config: &BrokerConfig) -> CleanerKeys {
        let dedupe_buffer_size = self.share(16, config.cleaner.dedupe_buffer_size as u64) as i64;
        CleanerKeys { dedupe_buffer_size, ..config.cleaner.clone() }
    }

    pub(super) fn headroom(self, env: &Env, frames: &RequestMemory) -> Headroom {
        let frames = frames.clone();
        self.ceiling_bytes.map_or_else(Headroom::default, |ceiling| {
            Headroom::new(env.clone(), ceiling / 2, move || frames.used_bytes())
        })
    }

    /// Logs the limits that clients can meet, unless the ceiling is so high that they will not.
    pub(super) fn log(self, config: &BrokerConfig) {
        let (request_bytes, connections) = (self.frame_bytes(config), self.connections());
        if request_bytes < config.network.socket_request_max_bytes {
            let bytes = self.ceiling_bytes;
            tracing::info!(bytes, request_bytes, connections, "the memory ceiling lowers limits");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::{Sources, load};
    use crate::controller::NewTopic;
    use crate::node::Node;
    use crate::node::testing::Lab;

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
            let (config, _) = load(&Sources { variables, ..Sources::default() }).unwrap();
            let kernel = [("/proc/self/cgroup", "0::/"), ("/sys/fs/cgroup/memory.max", limit)];
            let budget = MemoryBudget::of(&config, &Files::holding(&kernel));
            assert_eq!((budget.ceiling_bytes, budget.frame_bytes(&config)), (ceiling, request));
        }
    }

    #[test]
    fn new_partitions_are_refused_while_state_takes_half_of_the_ceiling() {
        let live = async |node: &Node| {
            node.env.files.create_dir_all("/proc/self".as_ref()).unwrap();
            #[rustfmt::skip]
            let table = [
                // MiB used, topic, partitions, fits, producers are refused
                (4,  "new", 100,   true,  false),
                (4,  "new", 9_000, false, false),
                (33, "new", 1,     false, false),
                (33, "t",   4,     true,  false),
                (41, "new", 1,     false, true),
                (30, "new", 1,     true,  false),
            ];
            for (used_mib, name, partitions, fits, is_critical) in table {
                let status = format!("RssAnon:\t{} kB\n", used_mib << 10);
                node.env.files.write("/proc/self/status".as_ref(), status.as_bytes()).unwrap();
                node.env.clock.sleep(Duration::from_secs(1)).await;
                let topics = [NewTopic { partitions, ..NewTopic::named(name) }];
                assert_eq!(node.broker.reserve_topics(&topics).is_ok(), fits, "{used_mib} {name}");
                assert_eq!(node.broker.headroom.is_critical(), is_critical, "{used_mib}");
            }
        };
        let settings = [("log.dirs", "/a"), ("ottla.memory.max.bytes", "67108864")];
        Lab::new().start(&settings, live, false).unwrap();
    }
}
