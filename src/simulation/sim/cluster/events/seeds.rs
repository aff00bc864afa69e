//! The tests of random events, and of the promise's checks.

use std::io::Write;
use std::ops::Range;
use std::panic::catch_unwind;
use std::path::PathBuf;

use super::super::hosts::SimCluster;
use super::super::topology::Topology;
use super::records::{Records, Remains};
use super::{Event, EventSimResult, remedies, run_seed};
use ottla_base::env::{LinkState, seeds};

const SEED_COUNT: u64 = 32;

/// All events, unless `OTTLA_SIM_EVENTS` has a list like `restore-all,flip-one`.
fn drawn_events() -> Vec<Event> {
    let Ok(names) = std::env::var("OTTLA_SIM_EVENTS") else { return Event::all().collect() };
    let known = Vec::from_iter(Event::all().map(|event| event.to_string()));
    let find = |name: &str| Event::all().find(|event| event.to_string() == name);
    names
        .split(',')
        .map(|name| find(name).unwrap_or_else(|| panic!("{name}: not in {known:?}")))
        .collect()
}

/// The events take turns. Prints a summary that the test runner does not capture.
fn run_seeds(seeds: Range<u64>) -> Vec<EventSimResult> {
    let events = drawn_events();
    let run = |seed: u64| {
        let event = events[seed as usize % events.len()];
        let result = catch_unwind(|| run_seed(event, seed));
        result.unwrap_or_else(|_| panic!("seed {seed} failed with OTTLA_SIM_EVENTS={event}"))
    };
    let results = Vec::from_iter(seeds.clone().map(run));
    let total = |count: fn(&EventSimResult) -> usize| results.iter().map(count).sum::<usize>();
    let summary = format!(
        "simulation of events: {} seeds from {}, {} records served, {} kept aside, {} commands\n",
        results.len(),
        seeds.start,
        total(|result| result.served_records),
        total(|result| result.records_kept_aside),
        total(|result| result.commands),
    );
    std::io::stdout().write_all(summary.as_bytes()).expect("printed");
    results
}

#[test]
fn the_cluster_keeps_its_promise_after_each_event() {
    let results = run_seeds(0..SEED_COUNT / u64::from(seeds::stride()));
    assert!(results.iter().any(|result| result.served_records > 0));
}

#[test]
fn a_seed_replays_byte_for_byte() {
    let event = drawn_events()[0];
    assert_eq!(run_seed(event, 2_000), run_seed(event, 2_000));
}

#[test]
#[ignore = "for long runs: OTTLA_SIM_SEEDS=FIRST..END"]
fn simulation_of_many_events() {
    run_seeds(seeds::from_env());
}

/// Runs `plant` on the last segment of each stopped replica, after its records were found there.
fn run_with_planted_loss(remains: Remains, plant: impl Fn(&mut SimCluster, i32, PathBuf)) {
    SimCluster::run(0, Topology::new(&[1], &[1]), async |cluster| {
        cluster.start_complete().await;
        cluster.model().is_workload_over = true;
        let mut records = Records::start(cluster).await;
        cluster.stop(&[1]).await;
        cluster.excuse_lost_records();
        records.excuse_loss(cluster, remains).await;
        let segment = cluster.segments(1, "kept-0").pop().expect("a segment");
        plant(cluster, 1, segment);
        remedies::bring_back(cluster, &records).await;
        records.verify(cluster).await;
    });
}

fn set_aside_silently(cluster: &mut SimCluster, node: i32, segment: PathBuf) {
    let aside = segment.with_file_name("by-hand.cut");
    cluster.files(node).rename(&segment, &aside).expect("renamed");
}

#[test]
#[should_panic(expected = "is neither served nor kept aside")]
fn the_checks_catch_the_loss_of_a_record_that_a_disk_held() {
    run_with_planted_loss(Remains::MayBeSetAside, |it, node, path| it.remove_file(node, &path));
}

#[test]
#[should_panic(expected = "no warning names")]
fn the_checks_catch_records_that_are_set_aside_silently() {
    run_with_planted_loss(Remains::MayBeSetAside, set_aside_silently);
}

#[test]
#[should_panic(expected = "a record is not served")]
fn the_checks_catch_records_that_are_set_aside_without_need() {
    run_with_planted_loss(Remains::MustBeServed, set_aside_silently);
}

#[test]
#[should_panic(expected = "the log names no command")]
fn the_checks_catch_a_cluster_that_does_not_return() {
    SimCluster::run(0, Topology::new(&[1], &[2]), async |cluster| {
        cluster.set_links_from(2, LinkState::Held);
        remedies::bring_back(cluster, &Records::default()).await;
    });
}
