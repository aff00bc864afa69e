//! The tests of random runs, and of the checks themselves.

use std::io::Write;

use super::super::DATA_DIR;
use super::client::Destination;
use super::hosts::SimCluster;
use super::topology::Topology;
use super::{ClusterSimResult, RECOVERY_TIME, run_seed, topics};
use ottla_base::env::{Files, seeds};

const SEED_COUNT: u64 = 100;

/// Prints a summary that the test runner does not capture.
fn summarize(first_seed: u64, results: &[ClusterSimResult]) {
    let total = |count: fn(&ClusterSimResult) -> u64| results.iter().map(count).sum::<u64>();
    let summary = format!(
        "simulation of clusters: {} seeds from {first_seed}, {} faults, {} terms, {} acknowledged \
         batches, {} committed transactions\n",
        results.len(),
        total(|result| result.faults),
        total(|result| result.terms),
        total(|result| result.acknowledged_batches),
        total(|result| result.committed_txns),
    );
    std::io::stdout().write_all(summary.as_bytes()).expect("printed");
}

#[test]
fn the_first_seeds_keep_the_invariants() {
    let count = SEED_COUNT / u64::from(seeds::stride());
    let results = Vec::from_iter(seeds::run_each(0..count, run_seed));
    summarize(0, &results);
    assert!(results.iter().any(|it| it.acknowledged_batches > 0 && it.committed_txns > 0));
}

#[test]
fn the_seeds_that_have_failed_before_keep_the_invariants() {
    for seed in [100_069, 100_416, 100_601, 101_569, 101_877, 126_898, 720_148, 721_282] {
        seeds::run_each(seed..seed + 1, run_seed).for_each(drop);
    }
}

/// The digests cover every byte between any two hosts with its time, and every disk operation.
#[test]
fn a_seed_replays_byte_for_byte() {
    for seed in 2_000..2_008 {
        assert_eq!(run_seed(seed), run_seed(seed), "seed {seed}");
    }
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_clusters() {
    let seeds = seeds::from_env();
    summarize(seeds.start, &Vec::from_iter(seeds::run_each(seeds, run_seed)));
}

#[test]
#[should_panic(expected = "is in a second cluster")]
fn the_checks_catch_two_founders() {
    SimCluster::run(0, Topology::combined(), async |cluster| {
        for node in [1, 2] {
            cluster.topology = Topology::new(&[node], &[node]);
            cluster.start(node).await;
        }
        cluster.clock.sleep(RECOVERY_TIME).await;
    });
}

#[test]
#[should_panic(expected = "committed another record")]
fn the_checks_catch_a_quorum_that_forgets_a_commit() {
    SimCluster::run(0, Topology::new(&[1], &[1]), async |cluster| {
        let files = Files::Sim(cluster.disk(1).clone());
        let dir = std::path::Path::new(DATA_DIR).join(ottla_config::METADATA_DIR_NAME);
        let path = dir.join(ottla_quorum::LOG_FILE_NAME);
        cluster.start_complete().await;
        let old_log = files.read(&path).expect("read");
        topics::create(&mut cluster.client(), Destination::AnyBroker, "t", 1).await;
        cluster.kill(&[1]).await;
        files.write(&path, &old_log).expect("written");
        cluster.start_complete().await;
    });
}

#[test]
#[should_panic(expected = "has lost its records")]
fn the_checks_catch_a_lost_record() {
    SimCluster::run(0, Topology::new(&[1], &[2]), async |cluster| {
        cluster.start_complete().await;
        let mut client = cluster.client();
        let topic_id = topics::create(&mut client, Destination::AnyBroker, "t", 1).await;
        topics::produce(&mut client, topic_id.expect("created"), 0).await;
        cluster.kill(&[2]).await;
        // Otherwise the client would fail only by waiting in vain for the old high watermark.
        cluster.excuse_lost_records();
        let segment = format!("{DATA_DIR}/t-0/00000000000000000000.log");
        Files::Sim(cluster.disk(2).clone()).write(segment.as_ref(), &[]).expect("emptied");
        cluster.start(2).await;
        cluster.clock.sleep(RECOVERY_TIME).await;
        topics::verify_all(&mut client).await;
    });
}
