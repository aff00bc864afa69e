//! Tests of the topic counters for valid and invalid requests. Expected values match Kafka 4.4.

use bytes::Bytes;

use crate::testing::*;

/// The broker's totals that are not zero.
fn totals(node: &TestNode) -> String {
    let text = node.metrics.render();
    let all = text.lines().filter_map(|line| line.strip_prefix("kafka_server_brokertopicmetrics_"));
    let counted = all.filter(|line| !line.contains('{') && !line.ends_with(" 0"));
    counted.collect::<Vec<_>>().join(", ").replace("_total", "")
}

/// A batch with one byte overwritten and a valid checksum.
fn batch_with_byte(position: usize, byte: u8) -> Bytes {
    let mut bytes = batch(&["a", "b"]).to_vec();
    bytes[position] = byte;
    let crc = ottla_protocol::batch::compute_crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

#[tokio::test(start_paused = true)]
async fn a_rejected_batch_is_counted_according_to_the_check_it_failed() {
    let failed = "totalproducerequests 1, failedproducerequests 1";
    let misnumbered = &*format!("{failed}, invalidoffsetorsequencerecords 1");
    #[rustfmt::skip]
    let table = [
        // name          partition  acks  records
        ("no partition", 7,         1,    batch(&["a"]),                 ""),
        ("acks",         0,         2,    batch(&["a"]),                 ""),
        ("no batch",     0,         1,    Bytes::new(),                  ""),
        ("magic 1",      0,         1,    batch_with_byte(16, 1),        ""),
        ("base offset",  0,         1,    batch_with_byte(7, 1),         failed),
        ("short record", 0,         1,    batch_with_byte(61, 2),        failed),
        ("no records",   0,         1,    batch_with_byte(60, 0),        misnumbered),
        ("wrong count",  0,         1,    batch_with_byte(60, 5),        misnumbered),
        ("control",      0,         1,    batch_with_byte(22, 0x20),     misnumbered),
        ("no sequence",  0,         1,    idempotent_batch(5, 0, -1, 1), misnumbered),
    ];
    for (name, partition, acks, records, expected) in table {
        let node = TestNode::with_topic(&[]);
        let _ = node
            .replicas
            .writer
            .produce(node.produce_params(acks, vec![(partition, records)]))
            .await;
        assert_eq!(totals(&node), expected, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn bytes_are_counted_as_the_producer_sent_them_whatever_the_topics_codec() {
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        // A batch this small grows when it is compressed.
        for (limit, counted) in [("200", "messagesin 1, bytesin 70"), ("70", "bytesrejected 70")] {
            let node =
                TestNode::with_topic(&[("compression.type", codec), ("max.message.bytes", limit)]);
            node.produce(vec![(0, batch(&["a"]))]).await;
            assert_eq!(totals(&node), format!("{counted}, totalproducerequests 1"), "{codec}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn fetch_counters_ignore_unknown_partitions_and_expected_errors() {
    for (request, expected) in [
        ((7, 0, 100), ""),
        ((0, 9, 100), ", totalfetchrequests 1"),
        ((0, 0, -1), ", totalfetchrequests 1, failedfetchrequests 1"),
    ] {
        let node = TestNode::with_topic(&[]);
        node.append(batch(&["a"])).await;
        let before = totals(&node);
        node.replicas.reader.fetch(node.fetch_params(&[request])).await;
        assert_eq!(totals(&node), before + expected, "{request:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_error_does_not_recreate_the_series_of_a_deleted_topic() {
    let mut node = TestNode::with_topic(&[]);
    let topic = node.replicas.topics.by_name("t").unwrap();
    node.delete_topic(1);
    topic.count_uncached(&node.metrics.failed_fetch_requests, 1);
    assert_eq!(totals(&node), "failedfetchrequests 1");
    assert!(!node.metrics.render().contains("topic=\"t\""));
}
