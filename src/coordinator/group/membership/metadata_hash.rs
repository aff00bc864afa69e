//! The metadata hash of a group's subscribed topics (KIP-1101). It changes when a topic is created,
//! deleted or recreated, gains partitions, or moves to other racks. The hashed bytes are the same
//! as in Kafka, so taking over a group does not trigger a rebalance.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::Xxh3;

use ottla_base::common::TopicName;
use ottla_metadata::{Image, TopicImage};

/// Hashes those of `topics` that exist in `image`. Returns 0 if none does.
pub fn hash_topics(topics: &BTreeSet<TopicName>, image: &Image) -> i64 {
    let mut hasher = Xxh3::new();
    let mut is_empty = true;
    for topic in topics.iter().filter_map(|name| image.topic(name)) {
        hasher.update(&hash_topic(topic, image).to_le_bytes());
        is_empty = false;
    }
    if is_empty { 0 } else { hasher.digest() as i64 }
}

fn hash_topic(topic: &TopicImage, image: &Image) -> u64 {
    const MAGIC: u8 = 0;
    let mut hasher = Xxh3::new();
    let (high, low) = topic.id.0.as_u64_pair();
    hasher.update(&[MAGIC]);
    hasher.update(&high.to_le_bytes());
    hasher.update(&low.to_le_bytes());
    hash_string(&mut hasher, &topic.name);
    hasher.update(&topic.partition_count().to_le_bytes());
    for (index, partition) in &topic.partitions {
        hasher.update(&index.to_le_bytes());
        let brokers = partition.replicas.iter().filter_map(|id| image.broker(*id));
        let racks: BTreeSet<_> = brokers.filter_map(|broker| broker.rack.clone()).collect();
        for rack in racks {
            hasher.update(&(rack.encode_utf16().count() as i32).to_le_bytes());
            hash_string(&mut hasher, &rack);
        }
    }
    hasher.digest()
}

/// Hashes the UTF-16 code units of `text`, followed by their count.
fn hash_string(hasher: &mut Xxh3, text: &str) {
    let mut count = 0i32;
    for unit in text.encode_utf16() {
        hasher.update(&unit.to_le_bytes());
        count += 1;
    }
    hasher.update(&count.to_le_bytes());
}
