//! Spreads replicas over brokers, leaders over replicas, and replicas over disks.
//!
//! The three are one problem: each item takes a fixed number of its candidate places. The goals, in
//! this order, are that an item is spread over the racks, that the places have equal numbers of
//! items, and that few items move. Each item first gets its best places alone. Load then flows from
//! fuller to emptier places along the cheapest chain of moves, as in a minimum-cost flow.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::Exception;
use crate::reassign::Assignment;

/// The places that may be used, each with its rack.
pub type Racks = BTreeMap<i32, Option<String>>;

/// Plans the replicas of each partition, with the preferred leader first.
pub fn spread_partitions(current: &Assignment, brokers: &Racks) -> Result<Assignment, Exception> {
    if let Some((partition, ids)) = current.iter().find(|(_, ids)| ids.len() > brokers.len()) {
        return Err(Exception::new(
            "org.apache.kafka.common.errors.InvalidReplicationFactorException",
            format!(
                "The replication factor {} of {partition} cannot be reached because only {} \
                 broker(s) can be used.",
                ids.len(),
                brokers.len()
            ),
        ));
    }
    let all: Vec<i32> = brokers.keys().copied().collect();
    let items: Vec<Item<'_>> =
        current.values().map(|ids| Item { current: ids, candidates: &all }).collect();
    let replicas = spread(&items, brokers);
    let items: Vec<Item<'_>> = current
        .values()
        .zip(&replicas)
        .map(|(old, new)| Item { current: old.get(..1).unwrap_or_default(), candidates: new })
        .collect();
    let leaders = spread(&items, brokers);
    let mut planned = Assignment::new();
    for (index, (partition, old)) in current.iter().enumerate() {
        let mut ids = replicas[index].clone();
        ids.sort_by_key(|id| {
            let position = old.iter().position(|it| it == id).unwrap_or(old.len());
            (!leaders[index].contains(id), position)
        });
        planned.insert(partition.clone(), ids);
    }
    Ok(planned)
}

/// Chooses one of `disks`, which must not be empty, for each replica of a broker. `current` has the
/// disk that each is on, if that is one of `disks`. Disks are given and returned as indexes.
pub fn spread_over_disks(current: &[Option<usize>], disks: usize) -> Vec<usize> {
    let all: Vec<i32> = (0..disks as i32).collect();
    let places: Vec<[i32; 1]> = current.iter().map(|it| [it.map_or(-1, |it| it as i32)]).collect();
    let items: Vec<Item<'_>> =
        places.iter().map(|place| Item { current: place, candidates: &all }).collect();
    let racks: Racks = all.iter().map(|disk| (*disk, None)).collect();
    spread(&items, &racks).into_iter().flatten().map(|disk| disk as usize).collect()
}

/// Something that needs as many places as it has now.
struct Item<'a> {
    current: &'a [i32],
    candidates: &'a [i32],
}

impl Item<'_> {
    /// The number of copies that it takes to be in `place`.
    fn cost(&self, place: i32) -> i32 {
        i32::from(!self.current.contains(&place))
    }
}

/// The move of one item from one place to another.
#[derive(Clone, Copy)]
struct Step {
    item: usize,
    from: i32,
    to: i32,
}

/// Steps that together take one item's worth of load from the first place to the last.
#[derive(Clone, Default)]
struct Chain {
    cost: i32,
    steps: Vec<Step>,
}

/// The items that can take a step, each after the cost of that. An item's index has its bits
/// reversed, so that successive steps draw on all topics instead of emptying the first.
type Movable = BTreeSet<(i32, usize)>;

struct Planner<'a> {
    items: &'a [Item<'a>],
    racks: &'a Racks,
    /// The places of each item.
    places: Vec<Vec<i32>>,
    loads: BTreeMap<i32, usize>,
    /// The possible steps, by origin and destination.
    steps: BTreeMap<i32, BTreeMap<i32, Movable>>,
}

fn spread(items: &[Item<'_>], racks: &Racks) -> Vec<Vec<i32>> {
    let loads = racks.keys().map(|place| (*place, 0)).collect();
    let mut planner = Planner { items, racks, places: Vec::new(), loads, steps: BTreeMap::new() };
    for (index, item) in items.iter().enumerate() {
        let places = planner.best_places(item);
        for place in &places {
            *planner.loads.entry(*place).or_default() += 1;
        }
        planner.places.push(places);
        planner.update_steps(index, BTreeSet::insert);
    }
    while let Some(chain) = planner.find_improvement() {
        chain.steps.into_iter().for_each(|step| planner.take(step));
    }
    planner.places
}

impl Planner<'_> {
    fn count_in_rack(&self, places: &[i32], place: i32) -> usize {
        places.iter().filter(|other| self.racks[*other] == self.racks[&place]).count()
    }

    fn best_places(&self, item: &Item<'_>) -> Vec<i32> {
        let mut places: Vec<i32> = Vec::new();
        for _ in item.current {
            let unused = item.candidates.iter().copied().filter(|it| !places.contains(it));
            let best = unused.min_by_key(|&it| {
                (self.count_in_rack(&places, it), item.cost(it), self.loads[&it])
            });
            places.extend(best);
        }
        places
    }

    /// Calls `update` for each step that leaves the item as well spread over the racks as it is.
    fn update_steps(&mut self, index: usize, update: fn(&mut Movable, (i32, usize)) -> bool) {
        let (item, places) = (&self.items[index], &self.places[index]);
        for &from in places {
            for &to in item.candidates {
                let keeps_spread = self.racks[&from] == self.racks[&to]
                    || self.count_in_rack(places, to) < self.count_in_rack(places, from);
                if keeps_spread && !places.contains(&to) {
                    let movable = self.steps.entry(from).or_default().entry(to).or_default();
                    update(movable, (item.cost(to) - item.cost(from), index.reverse_bits()));
                }
            }
        }
    }

    fn take(&mut self, step: Step) {
        self.update_steps(step.item, |movable, entry| movable.remove(&entry));
        self.places[step.item].retain(|place| *place != step.from);
        self.places[step.item].push(step.to);
        *self.loads.entry(step.from).or_default() -= 1;
        *self.loads.entry(step.to).or_default() += 1;
        self.update_steps(step.item, BTreeSet::insert);
    }

    /// A chain that makes the loads more even, or keeps them as even with fewer copies.
    fn find_improvement(&self) -> Option<Chain> {
        let mut origins: Vec<i32> = self.loads.keys().copied().collect();
        origins.sort_by_key(|place| Reverse(self.loads[place]));
        origins.into_iter().find_map(|origin| {
            let load = self.loads[&origin];
            let improvements = self.cheapest_chains(origin).into_iter().filter(|(end, chain)| {
                let load_after = self.loads[end] + 1;
                load_after < load || (load_after == load && chain.cost < 0)
            });
            let best = improvements.min_by_key(|(end, chain)| (self.loads[end], chain.cost));
            best.map(|(_, chain)| chain)
        })
    }

    /// The cheapest chain to each place that can be reached. Of equally cheap ones it is the
    /// shortest, in which two steps of the same item cannot conflict.
    fn cheapest_chains(&self, origin: i32) -> BTreeMap<i32, Chain> {
        let mut chains = BTreeMap::from([(origin, Chain::default())]);
        let mut queue = VecDeque::from([origin]);
        while let Some(from) = queue.pop_front() {
            let chain = chains[&from].clone();
            for (&to, movable) in self.steps.get(&from).into_iter().flatten() {
                let Some(&(cost, reversed_index)) = movable.first() else { continue };
                let (cost, length) = (chain.cost + cost, chain.steps.len() + 1);
                if chains.get(&to).is_none_or(|it| (cost, length) < (it.cost, it.steps.len())) {
                    let mut steps = chain.steps.clone();
                    steps.push(Step { item: reversed_index.reverse_bits(), from, to });
                    chains.insert(to, Chain { cost, steps });
                    queue.push_back(to);
                }
            }
        }
        chains
    }
}
