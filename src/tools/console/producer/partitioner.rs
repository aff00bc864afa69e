//! Java's sticky and round-robin partitioning, for records that are not partitioned by key.

use crate::ToolResult;
use crate::client::properties::ClientProperties;

const ROUND_ROBIN: &str = "org.apache.kafka.clients.producer.RoundRobinPartitioner";

/// Stays with a partition for a batch's worth of bytes, so a few lines keep their order however
/// slowly they are typed. librdkafka would move on after some milliseconds.
pub struct Partitioner {
    ignores_keys: bool,
    bytes_per_partition: usize,
    bytes: usize,
    cursor: usize,
}

impl Partitioner {
    pub fn new(properties: &ClientProperties) -> ToolResult<Self> {
        match properties.get("partitioner.class") {
            None | Some("") => Ok(Self {
                ignores_keys: properties.flag("partitioner.ignore.keys").unwrap_or(false),
                bytes_per_partition: properties.number("batch.size")?.unwrap_or_default(),
                bytes: 0,
                cursor: rand::random::<u16>().into(),
            }),
            Some(ROUND_ROBIN) => {
                Ok(Self { ignores_keys: true, bytes_per_partition: 0, bytes: 0, cursor: 0 })
            }
            Some(class) => Err(crate::console::unknown_class(class, ROUND_ROBIN)),
        }
    }

    /// Returns `None` if the key's hash should select the partition.
    pub fn choose(&mut self, has_key: bool, bytes: usize, partitions: &[i32]) -> Option<i32> {
        if has_key && !self.ignores_keys {
            return None;
        }
        let partition = partitions[self.cursor.checked_rem(partitions.len())?];
        self.bytes += bytes;
        if self.bytes >= self.bytes_per_partition {
            self.bytes = 0;
            self.cursor += 1;
        }
        Some(partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_without_a_key_fill_a_batch_before_they_move_on() {
        let mut sticky =
            Partitioner { ignores_keys: false, bytes_per_partition: 20, bytes: 0, cursor: 0 };
        let keys = [false, true, false, false, false, false];
        let choices = keys.map(|has_key| sticky.choose(has_key, 10, &[3, 5]));
        assert_eq!(choices, [Some(3), None, Some(3), Some(5), Some(5), Some(3)]);
    }
}
