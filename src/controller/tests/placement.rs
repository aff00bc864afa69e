//! Where new partitions go, and how many replicas they may have.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::placement::{ReplicaCount, ReplicaPlacer};

/// How many partitions each of the brokers 1 to 3 leads.
fn leader_counts(fixture: &ControllerFixture) -> [usize; 3] {
    [1, 2, 3].map(|id| {
        let partitions = fixture.image().topics().iter().flat_map(|it| it.partitions.values());
        partitions.filter(|partition| partition.leader == Some(BrokerId(id))).count()
    })
}

/// Three brokers with a rack each, and three without racks.
fn clusters() -> [ControllerFixture; 2] {
    let mut without_racks = ControllerFixture::new(0);
    for id in 1..=3 {
        without_racks.submit(registration(id, 1)).unwrap();
    }
    [ControllerFixture::new(3), without_racks]
}

#[test]
fn partitions_are_spread_within_a_topic_and_over_topics() {
    for mut fixture in clusters() {
        fixture.create_topic("six", 6, 1);
        assert_eq!(leader_counts(&fixture), [2, 2, 2]);
        (0..300).for_each(|number| fixture.create_topic(&format!("t{number}"), 1, 1));
        let counts = leader_counts(&fixture);
        assert!(counts.iter().all(|count| (75..=130).contains(count)), "{counts:?}");
    }
}

#[test]
fn a_sole_replica_goes_to_no_broker_that_is_fenced_or_leaving() {
    for is_leaving in [false, true] {
        for mut fixture in clusters() {
            fixture.create_topic("old", 3, 1);
            let request = BrokerHeartbeatParams {
                wants_fence: !is_leaving,
                wants_shutdown: is_leaving,
                ..fixture.heartbeat(2)
            };
            assert_eq!(fixture.submit(request).unwrap().is_fenced, !is_leaving);
            fixture.create_topic("new", 6, 1);
            assert_eq!(leader_counts(&fixture), [4, 0, 4]);
        }
    }
}

#[test]
fn without_the_feature_a_second_replica_is_refused_with_the_remedy() {
    let mut fixture = ControllerFixture::new(3);
    fixture.create_topic("replicated", 1, 2);
    fixture.set_feature(ottla_metadata::REPLICATION_FEATURE, 0);
    fixture.config.default_replication_factor = Some(3);
    let by_number = "time(s): Replication is not enabled. To enable it, run";
    let by_assignment = "needs a second replica. Replication is not enabled.";
    let pair = vec![BrokerId(1), BrokerId(2)];
    let topic = || NewTopic::with_defaults("t");
    #[rustfmt::skip] // columns
    let table = [
        (NewTopic { replication_factor: 2, ..topic() },                 38, by_number),
        (topic(),                                                       38, by_number),
        (NewTopic { replication_factor: 4, ..topic() },                 38, "only 3 broker(s) are registered"),
        (NewTopic { assignments: vec![(0, pair.clone())], ..topic() },  39, by_assignment),
        (NewTopic { replication_factor: 1, ..topic() },                 0,  ""),
    ];
    for (topic, expected_code, reason) in table {
        let request = CreateTopicsParams { topics: vec![topic], ..Default::default() };
        let (code, message) = code_and_message(&fixture.submit(request)[0].result);
        assert!(code == expected_code && message.contains(reason), "{code} {message}");
    }
    for (assignments, expected_code, reason) in
        [(None, 38, by_number), (Some(vec![pair]), 39, by_assignment)]
    {
        let topics = vec![NewPartitions { name: "replicated".into(), count: 2, assignments }];
        let request = CreatePartitionsParams { topics, ..Default::default() };
        let (code, message) = code_and_message(&fixture.submit(request)[0].result);
        assert!(code == expected_code && message.contains(reason), "{code} {message}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(128) })]

    /// A partition's replicas are distinct and span as many racks as possible, and its leader is
    /// never fenced. With one broker per rack, or a single rack, leader counts differ by at most
    /// one.
    #[test]
    fn replicas_are_spread(
        racks in prop::collection::vec((0..4u8, prop::bool::weighted(0.2)), 1..8),
        partitions in 1..40i32,
        replication_factor in 1..5usize,
        seed in any::<u64>(),
    ) {
        let mut fixture = ControllerFixture::new(0);
        for ((rack, is_fenced), id) in racks.iter().zip(1..) {
            let request = RegisterBrokerParams {
                rack: Some(rack.to_string()),
                is_caught_up: !is_fenced,
                ..registration(id, 1)
            };
            fixture.submit(request).unwrap();
        }
        let replication_factor = replication_factor.min(racks.len());
        let soft = crate::brokers::ControllerSoftState::default();
        let image = fixture.image();
        let factor = ReplicaCount::Exactly(replication_factor as i32);
        let placed = ReplicaPlacer::new(image, &soft, seed).place(0, partitions, factor);
        if racks.iter().all(|(_, is_fenced)| *is_fenced) {
            prop_assert!(placed.is_err());
            return Ok(());
        }
        let placed = placed.unwrap().partitions;
        prop_assert_eq!(placed.len(), partitions as usize);
        let rack_of = |id: &BrokerId| racks[id.0 as usize - 1].0;
        let all_racks: BTreeSet<_> = racks.iter().map(|(rack, _)| *rack).collect();
        let mut leaders: BTreeMap<BrokerId, i32> = BTreeMap::new();
        for replicas in &placed {
            prop_assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), replication_factor);
            prop_assert!(!racks[replicas[0].0 as usize - 1].1, "a fenced broker leads");
            let used: BTreeSet<_> = replicas.iter().map(rack_of).collect();
            prop_assert_eq!(used.len(), replication_factor.min(all_racks.len()));
            *leaders.entry(replicas[0]).or_default() += 1;
        }
        let even = all_racks.len() == racks.len() || all_racks.len() == 1;
        if even && racks.iter().all(|(_, is_fenced)| !is_fenced) {
            let has_enough_partitions = racks.len() as i32 <= partitions;
            let (low, high) = (leaders.values().min().unwrap(), leaders.values().max().unwrap());
            prop_assert!(high - low <= 1, "{leaders:?}");
            prop_assert!(!has_enough_partitions || leaders.len() == racks.len());
        }
    }
}
