//! Java's string hash, the order of its hash tables, and its producer's hash of keys. Clients see
//! that order in Kafka's responses and in the output of its tools.

use super::CompactSort;

/// Java's `String.hashCode()`, computed over UTF-16 units with wrapping arithmetic.
pub fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Sorts `items`, given in the order of their insertion, as a `new HashMap<>()` iterates over them.
pub fn sort_in_hash_order<T>(items: &mut [T], hash: impl Fn(&T) -> i32) {
    sort_in_sized_hash_order(items, 16, hash);
}

/// Like [`sort_in_hash_order`], for a `new HashMap<>(capacity)`.
pub fn sort_in_sized_hash_order<T>(items: &mut [T], capacity: usize, hash: impl Fn(&T) -> i32) {
    let buckets = capacity.max((items.len() * 4).div_ceil(3)).next_power_of_two();
    items.compact_sort_by_key(|item| java_bucket(hash(item), buckets));
}

/// The bucket of `hash` in a `HashMap` with that many `buckets`, which is a power of two.
pub fn java_bucket(hash: i32, buckets: usize) -> usize {
    let hash = hash as u32;
    (hash ^ (hash >> 16)) as usize & (buckets - 1)
}

/// The one of `count` partitions to which Java's producer sends a record with this key.
pub fn key_partition(key: &[u8], count: usize) -> usize {
    (murmur2(key) & 0x7fff_ffff) as usize % count
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(data: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, tail) = data.as_chunks::<4>();
    let mut hash = 0x9747_b28c ^ data.len() as u32;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR);
    }
    if !tail.is_empty() {
        let word = tail.iter().rev().fold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_order_matches_java_hash_map_iteration() {
        let mut names = ["roundrobin", "range", "cooperative-sticky", "sticky"];
        sort_in_hash_order(&mut names, |name| java_hash(name));
        assert_eq!(names, ["sticky", "range", "roundrobin", "cooperative-sticky"]);
    }
}
