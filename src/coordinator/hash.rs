//! Java's string hash. Kafka uses it to map an id to a coordinator partition, and it determines how
//! Kafka breaks ties when a group votes on its protocol.

/// Java's `String.hashCode()`, computed over UTF-16 units with wrapping arithmetic.
pub fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// The partition of a coordinator's topic that stores the group id or transactional id.
/// `partitions` must be at least 1. As in Kafka, the absolute value of `i32::MIN` counts as 0.
pub fn partition_for(id: &str, partitions: i32) -> i32 {
    java_hash(id).checked_abs().unwrap_or(0) % partitions.max(1)
}

/// The bucket of `key` in a Java `HashMap` with 16 buckets, which determines the iteration order.
pub fn java_bucket(key: &str) -> i32 {
    let hash = java_hash(key);
    (hash ^ (hash as u32 >> 16) as i32) & 15
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_and_partition_match_java() {
        #[rustfmt::skip]
        let table = [
            ("",                   0,              0),
            ("g",                  103,            3),
            ("my-group",           -1_906_497_762, 12),
            ("polygenelubricants", i32::MIN,       0),
            ("é😀",                1_996_812,      12),
        ];
        for (text, hash, partition) in table {
            assert_eq!(java_hash(text), hash, "{text}");
            assert_eq!(partition_for(text, 50), partition, "{text}");
        }
    }

    #[test]
    fn bucket_order_matches_java_hash_map_iteration() {
        let mut names = ["roundrobin", "range", "cooperative-sticky", "sticky"];
        names.sort_by_key(|name| java_bucket(name));
        assert_eq!(names, ["sticky", "range", "roundrobin", "cooperative-sticky"]);
    }
}
