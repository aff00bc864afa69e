//! Members that return when they are asked to: how soon their group settles, and what it then costs.

use std::collections::BTreeSet;

use super::consumer_groups::{first_heartbeat, heartbeat, image_with_topics};
use super::fixture::*;
use super::*;
use ottla_config::GroupType;

/// Starts 20 members within 100 ms, and runs them for a minute. Returns when the last of them got a
/// new assignment, and the intervals that the first was given.
fn run_members(config: GroupKeys) -> (u64, Vec<i32>) {
    let mut fixture = GroupFixture::with_config(config);
    fixture.image = image_with_topics(&[40]);
    let mut next =
        Vec::from_iter((0..20).map(|index| first_heartbeat(&format!("m{index}"), &["t1"])));
    let mut due = BTreeSet::from_iter((0..next.len()).map(|index| (5 * index as u64, index)));
    let (mut now_ms, mut settled_ms, mut intervals) = (0, 0, Vec::new());
    while let Some((due_ms, index)) = due.pop_first().filter(|_| now_ms < 60_000) {
        fixture.advance_ms(due_ms - now_ms);
        now_ms = due_ms;
        let result = fixture.call(next[index].clone()).unwrap();
        intervals.extend((index == 0).then_some(result.heartbeat_interval_ms));
        // Clients acknowledge an assignment at once.
        if result.assignment.is_some() {
            settled_ms = now_ms;
            due.insert((now_ms, index));
        } else {
            due.insert((now_ms + result.heartbeat_interval_ms as u64, index));
        }
        next[index] = heartbeat(&result.member_id, result.member_epoch);
        next[index].owned = result.assignment;
    }
    assert_eq!(fixture.machine.modern_group("g").unwrap().state(), "Stable");
    (settled_ms, intervals)
}

#[test]
fn members_that_start_together_settle_at_once_and_then_calm_down() {
    let (settled_ms, intervals) = run_members(default_config());
    assert!(settled_ms <= 1_300, "{settled_ms} ms");
    assert!(intervals.is_sorted() && intervals.ends_with(&[5_000; 7]), "{intervals:?}");
}

#[test]
fn an_interval_that_is_set_always_holds() {
    let fixed_heartbeats = vec![GroupType::Consumer];
    let (settled_ms, intervals) = run_members(GroupKeys { fixed_heartbeats, ..default_config() });
    assert!(settled_ms >= 5_000 && intervals.iter().all(|it| *it == 5_000), "{intervals:?}");
}

#[test]
fn an_unknown_client_gets_kafkas_interval_if_its_session_allows_that() {
    #[rustfmt::skip]
    let table = [
        // default  session  expected
        (5_000,     45_000,  5_000),
        (5_000,     6_000,   5_000),
        (100,       45_000,  5_000),
        (100,       3_000,   1_000),
    ];
    for (consumer_heartbeat_interval_ms, consumer_session_timeout_ms, expected) in table {
        let mut fixture = GroupFixture::with_config(GroupKeys {
            consumer_heartbeat_interval_ms,
            consumer_session_timeout_ms,
            consumer_min_heartbeat_interval_ms: 1,
            consumer_min_session_timeout_ms: 1,
            ..default_config()
        });
        let pace = ottla_security::ClientLibrary::Other.into();
        let join = ConsumerHeartbeatParams { pace, ..first_heartbeat("m", &["t1"]) };
        assert_eq!(fixture.call(join).unwrap().heartbeat_interval_ms, expected);
    }
}
