//! Members of several processes come and go at random, and report their tasks late.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use ottla_base::env::Random;

const MEMBERS: [&str; 7] = ["a1", "a2", "a3", "b1", "b2", "c1", "d1"];
const PARTITIONS: usize = 5;

/// A member runs the tasks of its last heartbeat and those of its next one.
type Members = BTreeMap<&'static str, [StreamsHeartbeatParams; 2]>;

fn tasks(params: &StreamsHeartbeatParams, role: usize) -> impl Iterator<Item = (&str, i32)> {
    let list = params.owned[role].iter().flatten();
    list.flat_map(|ids| ids.partitions.iter().map(|it| (&*ids.subtopology_id, *it)))
}

fn step(fixture: &mut GroupFixture, members: &mut Members, id: &'static str) {
    let sent = members.remove(id).map_or_else(|| join_with(id, "t +log | u"), |[_, next]| next);
    let result = fixture.call(sent.clone()).unwrap();
    let owned = result.tasks.map_or(sent.owned.clone(), |lists| lists.map(Some));
    let next = StreamsHeartbeatParams { owned, ..beat(id, result.member_epoch) };
    assert!(tasks(&next, 0).all(|active| tasks(&next, 1).all(|standby| active != standby)));
    members.insert(id, [sent, next]);
    let mut holders = BTreeMap::new();
    for (id, heartbeats) in members.iter() {
        for (role, scope) in [(0, "group"), (0, &id[..1]), (1, &id[..1])] {
            for task in heartbeats.iter().flat_map(|params| tasks(params, role)) {
                assert_eq!(*holders.entry((scope, task)).or_insert(id), id, "{task:?}");
            }
        }
    }
}

#[test]
fn tasks_are_never_shared_and_end_up_balanced() {
    for seed in ottla_base::env::seeds::sample(60) {
        let (random, standbys) = (Random::seeded(seed), seed as usize % 3);
        let mut fixture = fixture(PARTITIONS as i32, standbys as i32);
        add_topic(&mut fixture, "u", PARTITIONS as i32);
        let mut members = Members::new();
        for _ in 0..60 {
            let id = MEMBERS[random.below(MEMBERS.len() as u64) as usize];
            match random.below(10) {
                0 => fixture.fail_over(),
                1..=3 if members.len() > 1 && members.remove(id).is_some() => {
                    send(&mut fixture, beat(id, -1));
                }
                _ => step(&mut fixture, &mut members, id),
            }
        }
        for id in Vec::from_iter(members.keys().copied()).repeat(4) {
            step(&mut fixture, &mut members, id);
        }
        assert_eq!(describe(&mut fixture).state, "Stable", "seed {seed}");
        let counts = |role| members.values().map(move |[_, next]| tasks(next, role).count());
        let processes = BTreeSet::from_iter(members.keys().map(|id| &id[..1])).len();
        assert_eq!(counts(0).sum::<usize>(), 2 * PARTITIONS);
        assert_eq!(counts(1).sum::<usize>(), PARTITIONS * standbys.min(processes - 1));
        assert!(counts(0).max().unwrap() - counts(0).min().unwrap() <= 1, "seed {seed}");

        // The departure of another member takes no active task away.
        send(&mut fixture, beat(members.pop_first().unwrap().0, -1));
        for (id, [_, before]) in members.clone() {
            step(&mut fixture, &mut members, id);
            let after = Vec::from_iter(tasks(&members[id][1], 0));
            assert!(tasks(&before, 0).all(|task| after.contains(&task)), "seed {seed}");
        }
    }
}
