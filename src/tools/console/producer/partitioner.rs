//! Java's partitioners: by the hash of the key, sticky, and round-robin.

use crate::ToolResult;
use crate::client::properties::ClientProperties;
use crate::console::unknown_class;
use ottla_base::common::key_partition;

const ROUND_ROBIN: &str = "org.apache.kafka.clients.producer.RoundRobinPartitioner";

/// Without a key it stays with a partition for a batch's worth of bytes, so a few lines keep their
/// order however slowly they are typed.
pub struct Partitioner {
    ignores_keys: bool,
    bytes_per_partition: usize,
    bytes: usize,
    cursor: usize,
}

impl Partitioner {
    pub fn new(properties: &ClientProperties, batch_bytes: usize) -> ToolResult<Self> {
        match properties.get("partitioner.class") {
            None | Some("") => Ok(Self {
                ignores_keys: properties.flag("partitioner.ignore.keys").unwrap_or(false),
                bytes_per_partition: batch_bytes,
                bytes: 0,
                cursor: rand::random::<u16>().into(),
            }),
            Some(ROUND_ROBIN) => {
                Ok(Self { ignores_keys: true, bytes_per_partition: 0, bytes: 0, cursor: 0 })
            }
            Some(class) => Err(unknown_class(class, ROUND_ROBIN)),
        }
    }

    /// A key chooses among all `count` partitions. Other records go to the `available` ones, of
    /// which there must be one.
    pub fn choose(
        &mut self,
        key: Option<&[u8]>,
        bytes: usize,
        count: usize,
        available: &[usize],
    ) -> usize {
        if let Some(key) = key.filter(|_| !self.ignores_keys) {
            return key_partition(key, count);
        }
        let partition = available[self.cursor % available.len()];
        self.bytes += bytes;
        if self.bytes >= self.bytes_per_partition {
            self.bytes = 0;
            self.cursor += 1;
        }
        partition
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_without_a_key_fill_a_batch_before_they_move_on() {
        let mut sticky =
            Partitioner { ignores_keys: false, bytes_per_partition: 20, bytes: 0, cursor: 0 };
        let keys = [None, Some(&b""[..]), None, None, None, None];
        assert_eq!(keys.map(|key| sticky.choose(key, 10, 7, &[3, 5])), [3, 2, 3, 5, 5, 3]);
    }
}
