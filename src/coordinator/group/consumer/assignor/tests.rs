//! Examples and property tests for the assignors.

use proptest::prelude::*;
use proptest::test_runner::FileFailurePersistence::Direct;

use super::*;

fn topic(n: u128) -> TopicId {
    TopicId(uuid::Uuid::from_u128(n))
}

/// Builds a group from `(member id, topics)` pairs and the partition counts of topics 1, 2, ….
fn group(members: &[(&str, &[u128])], partitions: &[i32]) -> GroupSpec {
    let member = |(id, topics): &(&str, &[u128])| MemberSpec {
        id: (*id).into(),
        instance_id: None,
        topics: topics.iter().map(|n| topic(*n)).collect(),
        target: Arc::default(),
    };
    GroupSpec {
        members: members.iter().map(member).collect(),
        partition_counts: (1..).map(topic).zip(partitions.iter().copied()).collect(),
    }
}

fn format_assignments(assigned: &[Assignment]) -> Vec<String> {
    let format_topic = |(topic, partitions): (&TopicId, &BTreeSet<i32>)| {
        let partitions: Vec<String> = partitions.iter().map(ToString::to_string).collect();
        format!("{}:{}", topic.0.as_u128(), partitions.join(","))
    };
    let format_member =
        |assigned: &Assignment| assigned.iter().map(format_topic).collect::<Vec<_>>().join(" ");
    assigned.iter().map(format_member).collect()
}

#[test]
fn range_splits_every_topic_the_same_way() {
    let spec = group(&[("a", &[1, 2]), ("b", &[1, 2]), ("c", &[1])], &[5, 2]);
    assert_eq!(
        format_assignments(&Assignor::Range.assign(&spec)),
        ["1:0,1 2:0", "1:2,3 2:1", "1:4"]
    );
    let mut with_static = spec;
    with_static.members[2].instance_id = Some("i".into());
    let assigned = Assignor::Range.assign(&with_static);
    assert_eq!(
        format_assignments(&assigned),
        ["1:2,3 2:0", "1:4 2:1", "1:0,1"],
        "static members first"
    );
}

#[test]
fn uniform_balances_across_topics() {
    let spec = group(&[("a", &[1, 2]), ("b", &[1, 2])], &[3, 2]);
    assert_eq!(format_assignments(&Assignor::Uniform.assign(&spec)), ["1:0,1,2", "2:0,1"]);
    let mixed = group(&[("a", &[1]), ("b", &[1, 2])], &[4, 2]);
    assert_eq!(format_assignments(&Assignor::Uniform.assign(&mixed)), ["1:0,1,2", "1:3 2:0,1"]);
}

#[test]
fn uniform_moves_as_few_partitions_as_possible() {
    let mut spec = group(&[("a", &[1]), ("b", &[1])], &[6]);
    let first = Assignor::Uniform.assign(&spec);
    for (member, target) in spec.members.iter_mut().zip(first) {
        member.target = Arc::new(target);
    }
    let template = spec.members[0].clone();
    spec.members.push(MemberSpec { id: "c".into(), target: Arc::default(), ..template });
    assert_eq!(format_assignments(&Assignor::Uniform.assign(&spec)), ["1:0,1", "1:3,4", "1:2,5"]);
}

/// Generates groups of 1 to 6 members over 4 topics, with arbitrarily outdated targets.
fn any_group() -> impl Strategy<Value = GroupSpec> {
    let topics = proptest::collection::btree_set(1u128..5, 0..4);
    let target = proptest::collection::btree_set((1u128..6, 0i32..8), 0..12);
    let members = proptest::collection::vec((topics, target), 1..7);
    (members, proptest::collection::vec(0i32..8, 4)).prop_map(|(members, partitions)| {
        let partitions: BTreeMap<TopicId, i32> = (1..).map(topic).zip(partitions).collect();
        let mut taken = BTreeSet::new();
        let members = members.into_iter().enumerate().map(|(n, (topics, candidates))| {
            let mut target = Assignment::new();
            for (topic_number, partition) in candidates {
                if taken.insert((topic_number, partition)) {
                    target.entry(topic(topic_number)).or_default().insert(partition);
                }
            }
            let topics = topics.into_iter().map(topic).collect();
            let id = MemberId::from(format!("m{n}"));
            MemberSpec { id, instance_id: None, topics, target: Arc::new(target) }
        });
        GroupSpec { members: members.collect(), partition_counts: partitions }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_failure_persistence(Direct("proptest-regressions/assignor.txt")))]

    #[test]
    fn every_partition_is_assigned_to_exactly_one_subscriber(group in any_group()) {
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let assigned = assignor.assign(&group);
            let mut owned = BTreeSet::new();
            for (member, assignment) in group.members.iter().zip(&assigned) {
                for (topic, partitions) in assignment {
                    prop_assert!(member.topics.contains(topic), "{assignor:?} {topic}");
                    prop_assert!(!partitions.is_empty());
                    for partition in partitions {
                        prop_assert!((0..group.partition_counts[topic]).contains(partition));
                        prop_assert!(owned.insert((*topic, *partition)), "{topic}-{partition} twice");
                    }
                }
            }
            let subscribed: BTreeSet<TopicId> =
                group.members.iter().flat_map(|member| member.topics.clone()).collect();
            let total = subscribed.iter().map(|topic| group.partition_counts[topic] as usize).sum::<usize>();
            prop_assert_eq!(owned.len(), total);
        }
    }

    #[test]
    fn uniform_does_not_change_its_own_assignment(group in any_group()) {
        let assigned = Assignor::Uniform.assign(&group);
        let mut again = group.clone();
        for (member, target) in again.members.iter_mut().zip(&assigned) {
            member.target = Arc::new(target.clone());
        }
        prop_assert_eq!(Assignor::Uniform.assign(&again), assigned);
    }

    #[test]
    fn uniform_sizes_differ_by_at_most_one_for_equal_subscriptions(group in any_group()) {
        let mut spec = group;
        let topics = spec.members[0].topics.clone();
        spec.members.iter_mut().for_each(|member| member.topics = topics.clone());
        let sizes = Assignor::Uniform.assign(&spec);
        let sizes = sizes.iter().map(|assignment| assignment.values().map(BTreeSet::len).sum::<usize>());
        let (min, max) = sizes.fold((usize::MAX, 0), |(l, m), n| (l.min(n), m.max(n)));
        prop_assert!(max - min <= 1);
    }
}
