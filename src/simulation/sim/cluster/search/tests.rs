//! The fixed seeds, and that the search's own checks can fail.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::super::hosts::SimCluster;
use super::super::topology::Topology;
use super::coverage::{Pair, branch_names, pairs};
use super::faults::AMBUSHES;
use super::plan::{Feature, Plan};
use super::remains::{Demand, Remains};
use super::run::Run;
use super::try_seed;
use ottla_base::env::seeds;

const SEED_COUNT: u64 = 66;

#[test]
fn the_first_seeds_show_no_unknown_fault() {
    for seed in seeds::sample(SEED_COUNT) {
        let plan = Plan::draw(seed);
        try_seed(seed, &plan)
            .unwrap_or_else(|failure| panic!("seed {seed} fails: {failure}\n{plan}"));
    }
}

/// The rules draw nothing, so each of these plans is also that of its seed without them.
#[test]
fn the_features_that_move_files_work_under_windows_rules() {
    use Feature::{Compaction, Directories, Retention, TestCalls, TopicChurn};
    for features in [&[TopicChurn, Retention, Compaction, Directories][..], &[TestCalls]] {
        let plans = (0..).map(|seed| (seed, Plan::draw(seed)));
        let plans = plans.filter(|(_, plan)| features.iter().all(|it| plan.has(*it)));
        for (seed, mut plan) in plans.take(5_u32.div_ceil(seeds::stride()) as usize) {
            plan.topology.has_windows_rules = true;
            try_seed(seed, &plan)
                .unwrap_or_else(|failure| panic!("seed {seed} fails: {failure}\n{plan}"));
        }
    }
}

/// The digests cover every byte between any two hosts with its time, and every disk operation.
#[test]
fn a_seed_replays_byte_for_byte() {
    for seed in seeds::sample(11) {
        let plan = Plan::draw(seed);
        assert_eq!(try_seed(seed, &plan), try_seed(seed, &plan), "seed {seed}");
    }
}

#[test]
fn the_plans_pair_every_feature_with_every_other() {
    let drawn: BTreeSet<Pair> =
        (0..1_000).flat_map(|seed| pairs(&Plan::draw(seed), &BTreeSet::new())).collect();
    assert_eq!(drawn.len(), Feature::ALL.len() * (Feature::ALL.len() - 1) / 2);
}

#[test]
fn the_ambushes_name_branches_that_exist() {
    let names = branch_names();
    AMBUSHES.concat().into_iter().for_each(|name| assert!(names.contains(name), "{name}"));
}

/// Runs `plant` on the segment of a stopped sole replica, after its records were found there.
fn run_with_planted_loss(demand: Demand, plant: impl Fn(&SimCluster, PathBuf)) {
    SimCluster::run(0, Topology::new(&[1], &[1]), async |cluster| {
        cluster.start_complete().await;
        cluster.fill_topic("t").await;
        cluster.stop(&[1]).await;
        let keys = cluster.observer().records.keys_of("t");
        let remains = Remains::find(cluster, &keys);
        let segment = cluster.segments(1, "t-0").remove(0);
        plant(cluster, segment.clone());
        cluster.remove_file(1, &segment);
        cluster.start_complete().await;
        remains.verify(cluster, demand);
    });
}

fn set_aside_silently(cluster: &SimCluster, segment: PathBuf) {
    let content = cluster.files(1).read(&segment).expect("read");
    cluster.files(1).write(&segment.with_file_name("by-hand.cut"), &content).expect("written");
}

#[test]
#[should_panic(expected = "is neither served nor kept aside")]
fn the_checks_catch_the_loss_of_a_record_that_a_disk_held() {
    run_with_planted_loss(Demand::ServedOrKeptAside, |_, _| {});
}

#[test]
#[should_panic(expected = "no warning names")]
fn the_checks_catch_records_that_are_set_aside_silently() {
    run_with_planted_loss(Demand::ServedOrKeptAside, set_aside_silently);
}

#[test]
#[should_panic(expected = "a record is not served")]
fn the_checks_catch_records_that_are_set_aside_without_need() {
    run_with_planted_loss(Demand::Served, set_aside_silently);
}

#[test]
#[should_panic(expected = "the log names no command")]
fn the_checks_catch_a_cluster_that_does_not_return() {
    SimCluster::run(0, Topology::new(&[1], &[2]), async |cluster| {
        cluster.start_all().await;
        cluster.network.set_unplugged(super::super::topology::ip(2), true);
        Run::new(cluster, &Plan::draw(0)).recover().await;
    });
}
