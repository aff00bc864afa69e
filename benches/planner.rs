//! Times the planner on 100 brokers with 300 000 replicas: `cargo run --release -p benches --bin planner`.

use ottla_base::common::BrokerId;
use ottla_base::env::{Clock, Random};
use ottla_controller::{PlanBroker, PlanPartition, PlanScope, PlanSpace, plan_replicas};

const PARTITION_COUNT: usize = 100_000;

fn main() {
    let names = Vec::from_iter((0..PARTITION_COUNT).map(|it| it.to_string()));
    let (clock, random) = (Clock::real(), Random::seeded(1));
    println!("racks disks topics old-brokers copies seconds");
    // Each of the first 50 brokers has about 6 000 replicas of one byte.
    let crowded = |id| if id < 50 { PlanSpace::new(6_000, 500) } else { PlanSpace::new(0, 4_000) };
    let disks: [(&str, &dyn Fn(usize) -> PlanSpace); 2] =
        [("empty", &|_| PlanSpace::UNLIMITED), ("full", &crowded)];
    for (racks, (fill, space_of)) in
        [&["a"][..], &["a", "a", "b", "c"]].into_iter().flat_map(|it| disks.map(|disk| (it, disk)))
    {
        let brokers = Vec::from_iter((0..100).map(|id| PlanBroker {
            id: BrokerId(id as i32),
            rack: Some(racks[id % racks.len()]),
            space: Some(space_of(id)),
        }));
        for (topic_count, old_count) in [(1, 50), (2_000, 50), (2_000, 110), (PARTITION_COUNT, 50)]
        {
            let partitions = Vec::from_iter((0..PARTITION_COUNT).map(|index| {
                let (first, step) = (random.below(old_count), 1 + random.below(9));
                let replicas =
                    (0..3).map(|it| BrokerId(((first + it * step) % old_count) as i32)).collect();
                let topic = &names[index * topic_count / PARTITION_COUNT];
                PlanPartition {
                    topic,
                    replicas,
                    offline: Vec::new(),
                    factor: 3,
                    size_bytes: 1,
                    is_pinned: false,
                }
            }));
            let start = clock.now();
            let planned = plan_replicas(&brokers, &partitions, PlanScope::Even);
            let seconds = (clock.now() - start).as_secs_f64();
            let copies = planned
                .iter()
                .zip(&partitions)
                .flat_map(|(new, old)| new.iter().filter(|id| !old.replicas.contains(id)));
            println!(
                "{:5} {fill:5} {topic_count:6} {old_count:11} {:6} {seconds:7.2}",
                racks.concat(),
                copies.count()
            );
        }
    }
}
