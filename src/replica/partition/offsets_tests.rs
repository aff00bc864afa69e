//! Tests of ListOffsets (C020, C022, C024), DeleteRecords and OffsetForLeaderEpoch (C098).

use super::*;
use crate::fetch::ListOffsetParams;
use crate::testing::*;
use ottla_protocol::batch::{BatchBuilder, Codec, Compression};

fn find(node: &TestNode, number: i64) -> (Offset, i64) {
    let spec = OffsetSpec::from_wire(number).unwrap();
    let listed =
        node.partition(0).list_offset(spec, IsolationLevel::ReadUncommitted, None).unwrap();
    (listed.offset, listed.timestamp)
}

#[tokio::test(start_paused = true)]
async fn a_timestamp_finds_the_first_record_at_or_after_it() {
    let node = TestNode::with_topic(&[]);
    let t = NOW_MS;
    node.append(timestamped_batch(&[(t + 2, "a"), (t + 4, "b")])).await;
    node.append(timestamped_batch(&[(t + 6, "c"), (t + 8, "d")])).await;
    let expected = [0, 0, 1, 1, 2, 2, 3, 3];
    for (index, offset) in expected.into_iter().enumerate() {
        let target = t + 1 + index as i64;
        let stamp = t + 2 * (offset + 1);
        assert_eq!(find(&node, target), (offset, stamp), "{index}");
    }
    assert_eq!(find(&node, t + 9), (-1, -1));
    assert_eq!(find(&node, -3), (3, t + 8));
}

#[tokio::test(start_paused = true)]
async fn unordered_and_compressed_records_are_found_by_their_own_time() {
    for codec in [Codec::NONE, Codec::with_default_level(Compression::Gzip)] {
        let node = TestNode::with_topic(&[]);
        let mut builder = BatchBuilder::new(0).codec(codec);
        for stamp in [10, 5, 20, 7] {
            builder.push(NOW_MS + stamp, None, Some(b"v"), &[]);
        }
        let mut sent = builder.build().to_vec();
        sent[35..43].fill(0); // the producer's own maximum is not trusted
        let crc = ottla_protocol::batch::compute_crc(&sent).to_be_bytes();
        sent[17..21].copy_from_slice(&crc);
        node.append(sent.into()).await;
        #[rustfmt::skip]
        let table = [(6, (0, 10)), (11, (2, 20)), (20, (2, 20)), (21, (-1, -1)), (0, (0, 10))];
        for (target, (offset, stamp)) in table {
            let stamp = if stamp < 0 { stamp } else { NOW_MS + stamp };
            assert_eq!(find(&node, NOW_MS + target), (offset, stamp), "{target} {codec:?}");
        }
        assert_eq!(find(&node, -3), (2, NOW_MS + 20));
    }
}

#[tokio::test(start_paused = true)]
async fn special_lookups_of_an_empty_a_full_and_a_trimmed_log() {
    let mut node = TestNode::with_topic(&[]);
    #[rustfmt::skip]
    let empty = [(-1, 0), (-2, 0), (-3, -1), (-4, 0), (-5, -1), (-6, -1), (0, -1)];
    for (number, offset) in empty {
        assert_eq!(find(&node, number), (offset, -1), "empty, {number}");
    }
    node.append(batch(&["a"; 6])).await;
    node.apply([partition_change(1, 0, 1, None)]);
    node.append(batch(&["a"; 4])).await;
    assert_eq!(node.partition(0).delete_records(4).unwrap(), 4);
    #[rustfmt::skip]
    let trimmed = [(-1, (10, 1)), (-2, (4, 0)), (-4, (4, 0)), (-5, (-1, -1)), (-6, (-1, -1)), (0, (4, 0))];
    for (number, (offset, epoch)) in trimmed {
        let spec = OffsetSpec::from_wire(number).unwrap();
        let isolation = IsolationLevel::ReadCommitted;
        let listed = node.partition(0).list_offset(spec, isolation, None).unwrap();
        assert_eq!((listed.offset, listed.leader_epoch.0), (offset, epoch), "trimmed, {number}");
    }
    assert!(OffsetSpec::from_wire(-7).is_err());
}

#[tokio::test(start_paused = true)]
async fn lookups_are_fenced_by_epoch_and_unavailable_while_the_high_watermark_lags() {
    let mut node = TestNode::with_topic(&[]);
    node.apply([partition_record(1, 2, 1, &[1, 2])]);
    let params = node.produce_params(1, vec![(2, batch(&["a"]))]);
    let _ = node.replicas.writer.produce(params).await;
    node.apply([partition_change(1, 2, 1, None)]);
    let list = |partition: i32, spec, epoch: Option<i32>| {
        let partition = node.partition(partition);
        let epoch = epoch.map(LeaderEpoch);
        let listed = partition.list_offset(spec, IsolationLevel::ReadUncommitted, epoch);
        listed.map_or_else(|error| error_label(&error), |_| "ok")
    };
    #[rustfmt::skip]
    let table = [
        // partition  lookup                    epoch    expected
        (0,           OffsetSpec::Latest,       Some(0), "ok"),
        (0,           OffsetSpec::Latest,       Some(1), "unknown epoch"),
        (2,           OffsetSpec::Latest,       Some(0), "fenced epoch"),
        (2,           OffsetSpec::Latest,       None,    "not available"),
        (2,           OffsetSpec::AtOrAfter(0), None,    "not available"),
        (2,           OffsetSpec::Earliest,     None,    "ok"),
    ];
    for (partition, spec, epoch, expected) in table {
        assert_eq!(list(partition, spec, epoch), expected, "{partition} {spec:?} {epoch:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn delete_records_only_advances_the_log_start_up_to_the_high_watermark() {
    let mut node = TestNode::with_topic(&[]);
    node.append(batch(&["a"; 5])).await;
    #[rustfmt::skip]
    let table = [(3, Ok(3)), (1, Ok(3)), (6, Err("out of range")), (-2, Err("out of range")), (-1, Ok(5))];
    for (before, expected) in table {
        let actual = node.partition(0).delete_records(before).map_err(|error| error_label(&error));
        assert_eq!(actual, expected, "{before}");
    }
    for (policy, expected) in
        [("compact", Err("not deletable")), ("compact,delete", Ok(5)), ("", Ok(5))]
    {
        node.apply([config_record("t", "cleanup.policy", Some(policy))]);
        let actual = node.partition(0).delete_records(5).map_err(|error| error_label(&error));
        assert_eq!(actual, expected, "`{policy}`");
    }
}

#[tokio::test(start_paused = true)]
async fn an_epoch_ends_where_the_next_begins() {
    let mut node = TestNode::with_topic(&[]);
    node.append(batch(&["a"; 10])).await;
    node.apply([partition_change(1, 0, 1, None)]);
    node.append(batch(&["b"; 5])).await;
    let epoch_end = |epoch, current: Option<i32>| {
        let partition = node.partition(0);
        let listed = partition.offset_for_leader_epoch(
            LeaderEpoch(epoch),
            OffsetRequester::Replica,
            current.map(LeaderEpoch),
        );
        listed
            .map(|end| end.map(|(epoch, end)| (epoch.0, end)))
            .map_err(|error| error_label(&error))
    };
    #[rustfmt::skip]
    let table = [
        // epoch  current  expected
        (0,       None,    Ok(Some((0, 10)))),
        (1,       None,    Ok(Some((1, 15)))),
        (2,       None,    Ok(None)),
        (1,       Some(0), Err("fenced epoch")),
        (1,       Some(1), Ok(Some((1, 15)))),
        (1,       Some(2), Err("unknown epoch")),
    ];
    for (epoch, current, expected) in table {
        assert_eq!(epoch_end(epoch, current), expected, "{epoch} {current:?}");
    }
}

#[test]
fn only_timestamp_lookups_run_on_another_thread() {
    use std::task::{Context, Poll, Waker};
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().max_blocking_threads(1).build().unwrap().block_on(async {
        let node = TestNode::with_topic(&[]);
        node.append(timestamped_batch(&[(NOW_MS, "a"), (NOW_MS + 1, "b")])).await;
        let table: [(&[i64], bool, &[Offset]); 4] = [
            (&[-1, -2, -4, -5, -6], true, &[2, 0, 0, -1, -1]),
            (&[NOW_MS + 1], false, &[1]),
            (&[-3], false, &[1]),
            (&[-1, 0, NOW_MS + 2], false, &[2, 0, -1]),
        ];
        for (numbers, is_immediate, expected) in table {
            // Block the only other thread, so that offloaded lookups cannot complete yet.
            let (release, held) = std::sync::mpsc::channel::<()>();
            node.env.tasks.spawn_blocking(move || held.recv());
            let requests = numbers.iter().map(|number| ListOffsetParams {
                partition: node.partition(0),
                spec: OffsetSpec::from_wire(*number).unwrap(),
                requester: IsolationLevel::ReadUncommitted.into(),
                current_leader_epoch: None,
            });
            let mut listing = std::pin::pin!(node.replicas.reader.list_offsets(requests.collect()));
            let first = listing.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(first.is_ready(), is_immediate, "{numbers:?}");
            drop(release);
            let listed = if let Poll::Ready(listed) = first { listed } else { listing.await };
            let offsets: Vec<Offset> =
                listed.into_iter().map(|result| result.unwrap().offset).collect();
            assert_eq!(offsets, expected, "{numbers:?}");
        }
    });
}
