//! What answers that nobody takes hold of memory, in numbers, and what they are made of.

use std::path::Path;

use super::*;
use crate::common::Offset;
use crate::config::BrokerConfig;
use crate::env::Files;
use crate::protocol::batch::{batches, records};
use crate::replica::testing::*;
use crate::replica::{LogCleaner, FetchParams};
use crate::storage::LogDirOptions;

/// Of the whole node, however many answers wait.
const HELD_BYTES_MAX: usize = 16 << 20;

type Records = Vec<Result<ResponseRecords, &'static str>>;

/// After a clean stop, so that nobody has looked at anything.
async fn restarted(node: Node, configs: &[(&str, &str)]) -> Node {
    node.replicas.close(7).unwrap();
    let mut node = Node::on(node.stop().await);
    node.create("t", 1, 2, configs);
    node
}

async fn ask(node: &Node, parts: &[(i32, Offset, i32)]) -> Records {
    let mut answer =
        node.replicas.fetch(FetchParams { max_bytes: 50 << 20, ..node.fetch_ask(parts) }).await;
    let records = node.replicas.prepare_records(&mut answer).await;
    let told = |(part, stored): (FetchedPartition, ResponseRecords)| match part.result {
        Ok(_) => Ok(stored),
        Err(error) => Err(word(&error)),
    };
    answer.partitions.into_iter().zip(records).map(told).collect()
}

fn held(answers: &[Records]) -> usize {
    let held = |stored: &Result<ResponseRecords, _>| match stored {
        Ok(ResponseRecords::InMemory(bytes)) => bytes.len(),
        _ => 0,
    };
    answers.iter().flatten().map(held).sum()
}

/// As the client gets it.
fn bytes(stored: &ResponseRecords) -> Vec<u8> {
    match stored {
        ResponseRecords::InMemory(bytes) => bytes.to_vec(),
        ResponseRecords::InFile(slice) => {
            let mut bytes = vec![0; slice.size_bytes];
            slice.file.read_exact_at(&mut bytes, slice.position).unwrap();
            bytes
        }
    }
}

fn offsets(stored: &ResponseRecords) -> Vec<Offset> {
    let bytes = bytes(stored).into();
    let batches = batches(&bytes).map_while(Result::ok);
    batches
        .flat_map(|(_, batch)| {
            records(&batch).map(|record| record.unwrap().offset).collect::<Vec<_>>()
        })
        .collect()
}

async fn filled(count: usize, value_bytes: usize) -> Node {
    let node = Node::with_topic(&[]);
    let batch = batch(&[&"v".repeat(value_bytes)]);
    for at in 0..count {
        let outcome = node.produce(vec![(at as i32 % 2, batch.clone())]).await.remove(0);
        outcome.result.unwrap();
    }
    node
}

#[tokio::test]
async fn large_answers_hold_nothing_whether_anybody_has_looked_at_their_records_or_not() {
    let mut node = filled(40, 100_000).await;
    for what in ["written now", "after a restart"] {
        let mut answers = Vec::new();
        for reader in 0..200 {
            let from = reader % 10;
            answers.push(ask(&node, &[(0, from, 1 << 20), (1, from, 1 << 20)]).await);
            let last =
                answers[answers.len() - 1].iter().map(|part| offsets(part.as_ref().unwrap()));
            assert!(
                last.into_iter().all(|offsets| offsets[..5] == [0, 1, 2, 3, 4].map(|at| from + at))
            );
        }
        assert_eq!(held(&answers), 0, "{what}");
        drop(answers);
        node = restarted(node, &[]).await;
    }
}

#[tokio::test]
async fn small_answers_are_copied_as_long_as_all_together_are_small() {
    let node = restarted(filled(20, 1000).await, &[]).await;
    let whole = offsets(ask(&node, &[(0, 0, 12_000)]).await[0].as_ref().unwrap());
    for _ in 0..2 {
        let mut answers = Vec::new();
        for _ in 0..3_000 {
            answers.push(ask(&node, &[(0, 0, 12_000)]).await);
        }
        assert!((HELD_BYTES_MAX / 2..=HELD_BYTES_MAX).contains(&held(&answers)));
        let all_are_whole = |answer: &Records| offsets(answer[0].as_ref().unwrap()) == whole;
        assert!(answers.iter().all(all_are_whole), "nobody fails, nobody gets less");
        // Once they are sent there is room again.
    }
}

#[tokio::test]
async fn one_answer_of_many_small_parts_copies_a_megabyte_at_most() {
    let node = filled(20, 1000).await;
    let mut answer = node.replicas.fetch(node.fetch_ask(&[(0, 0, 10_000)])).await;
    let part = answer.partitions.remove(0);
    let read = part.result.unwrap();
    for _ in 0..500 {
        let outcome = Ok(LogReadInfo { slices: read.slices.clone(), aborted_transactions: None, ..read });
        answer.partitions.push(FetchedPartition { topic: part.topic.clone(), partition: 0, result: outcome });
    }
    let records = node.replicas.prepare_records(&mut answer).await;
    let held = held(&[records.into_iter().map(Ok).collect()]);
    assert!((COPIED_BYTES_MAX * 9 / 10..=COPIED_BYTES_MAX).contains(&held), "{held}");
}

#[tokio::test]
async fn beside_readers_who_hold_all_segments_open_others_get_on_by_copies() {
    let options = LogDirOptions { open_segments_max: 1, ..LogDirOptions::default() };
    let files = Files::Sim(Default::default());
    let mut node = Node::limited(files, &["/data"], &[], &options);
    node.create("t", 1, 2, &[]);
    for at in 0..20 {
        let outcome = node.produce(vec![(at % 2, batch(&[&"v".repeat(30_000)]))]).await.remove(0);
        outcome.result.unwrap();
    }
    let in_file = |stored: &ResponseRecords| matches!(stored, ResponseRecords::InFile(_));
    let slow = ask(&node, &[(0, 0, 1 << 20)]).await;
    assert!(in_file(slow[0].as_ref().unwrap()));
    let mut next = 0;
    while next < 10 {
        let answer = ask(&node, &[(1, next, 1 << 20), (0, next, 1 << 20)]).await;
        assert!(in_file(answer[1].as_ref().unwrap()), "it is open anyway");
        let stored = answer[0].as_ref().unwrap();
        let read = offsets(stored);
        assert!(!in_file(stored) && (1..=2).contains(&read.len()) && read[0] == next, "{read:?}");
        next += read.len() as Offset;
    }
    let mut answer = node.replicas.fetch(node.fetch_ask(&[(1, 0, 40_000)])).await;
    let part = answer.partitions.remove(0);
    let read = part.result.unwrap();
    for _ in 0..100 {
        let outcome = Ok(LogReadInfo { slices: read.slices.clone(), aborted_transactions: None, ..read });
        answer.partitions.push(FetchedPartition { topic: part.topic.clone(), partition: 1, result: outcome });
    }
    let records = node.replicas.prepare_records(&mut answer).await;
    let held = held(&[records.into_iter().map(Ok).collect()]);
    assert!((COPIED_BYTES_MAX * 9 / 10..=COPIED_BYTES_MAX).contains(&held), "{held}");
    assert!(answer.partitions.iter().all(|part| part.result.is_ok()), "the others come next time");
    drop(slow);
    assert!(in_file(ask(&node, &[(1, 0, 1 << 20)]).await[0].as_ref().unwrap()));
}

#[tokio::test]
async fn a_compacted_topic_is_answered_from_its_files_too() {
    let configs = [("cleanup.policy", "compact"), ("internal.segment.bytes", "100000")];
    let node = Node::with_topic(&configs);
    for _ in 0..10 {
        node.put(batch(&[&"v".repeat(40_000)])).await;
    }
    for partition in node.replicas.partitions() {
        partition.locked(|state, _| state.log.as_mut().unwrap().flush().unwrap());
    }
    let cleaner = LogCleaner::by_hand(node.replicas.clone(), BrokerConfig::default().cleaner);
    assert!(cleaner.clean_filthiest(0));
    drop(cleaner);
    let node = restarted(node, &configs).await;
    let answers = [ask(&node, &[(0, 0, 1 << 20)]).await];
    assert!(offsets(answers[0][0].as_ref().unwrap())[0] > 0, "the first ones were superseded");
    assert_eq!(held(&answers), 0);
}

#[tokio::test]
async fn damage_costs_what_stands_behind_it_and_no_other_part() {
    let node = filled(20, 30_000).await;
    node.replicas.close(7).unwrap();
    let files = node.stop().await;
    let path = Path::new("/data/t-0/00000000000000000000.log");
    let mut log = files.read(path).unwrap();
    let batch_bytes = log.len() / 10;
    log[4 * batch_bytes + 20_000] ^= 1;
    files.write(path, &log).unwrap();
    let mut node = Node::on(files);
    node.create("t", 1, 2, &[]);
    for _ in 0..2 {
        let answer = ask(&node, &[(0, 1, 1 << 20), (1, 1, 1 << 20)]).await;
        assert_eq!(offsets(answer[0].as_ref().unwrap()), [1, 2, 3]);
        assert_eq!(offsets(answer[1].as_ref().unwrap()), (1..10).collect::<Vec<_>>());
        let answer = ask(&node, &[(0, 4, 1 << 20), (0, 5, 1 << 20), (1, 4, 1 << 20)]).await;
        assert_eq!(answer[0], Err("damaged"));
        assert_eq!(offsets(answer[1].as_ref().unwrap()), [5, 6, 7, 8, 9], "behind it all is well");
        assert_eq!(offsets(answer[2].as_ref().unwrap()), (4..10).collect::<Vec<_>>());
    }
    assert!(node.metrics.render().contains("failedfetchrequests_total{topic=\"t\"} 2\n"));
}
