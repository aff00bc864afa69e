//! Chooses the preferred leader of each partition among its replicas, which copies nothing.

use std::collections::{BTreeMap, VecDeque};

use super::loads::Loads;
use super::plan::{Access, Item, Place};
use ottla_base::common::IntoBTree;

struct Spreader<'a> {
    places: &'a [Place],
    loads: Loads,
}

fn leaders(items: &[Item]) -> impl Iterator<Item = usize> {
    items.iter().filter_map(|item| item.places.first().copied())
}

pub(super) fn spread_leaders(topics: &mut [Vec<Item>], places: &[Place]) {
    let loads = Loads::new(places.len(), topics.iter().flat_map(|it| leaders(it)));
    let mut spreader = Spreader { places, loads };
    while topics.iter_mut().map(|items| spreader.even_out(items)).sum::<usize>() > 0 {}
    // A leader that has come and gone must not leave the followers in another order.
    for item in topics.iter_mut().flatten().filter(|it| !it.is_pinned) {
        item.places[1..].sort_by_key(|place| item.origins.iter().position(|it| it == place));
    }
}

impl Spreader<'_> {
    /// The places that may take over from the item's leader.
    fn successors(&self, item: &Item) -> impl Iterator<Item = usize> {
        let is_open = |place: usize| item.access(self.places, place) == Access::Open;
        let followers = item.places.iter().skip(1).copied();
        followers.filter(move |it| !item.is_pinned && is_open(item.places[0]) && is_open(*it))
    }

    fn hand_over(&mut self, item: &mut Item, to: usize) {
        self.loads.remove(item.places[0]);
        self.loads.add(to);
        item.places.sort_by_key(|it| *it != to);
    }

    /// Returns the number of steps.
    fn even_out(&mut self, items: &mut [Item]) -> usize {
        self.loads.begin_topic(leaders(items));
        let mut step_count = 0;
        for item in &mut *items {
            let best = self.successors(item).min_by_key(|it| self.loads.of(*it));
            if let Some(to) =
                best.filter(|it| self.loads.of(item.places[0]).exceeds(self.loads.of(*it)))
            {
                self.hand_over(item, to);
                step_count += 1;
            }
        }
        let is_stuck = step_count == 0 && items.len() > 1;
        while is_stuck && self.pass_along(items) {
            step_count += 1;
        }
        step_count
    }

    /// The fullest place may share no partition with an emptier one. Then a chain of places in between
    /// each take one leadership and give one. Returns whether there was such a chain.
    fn pass_along(&mut self, items: &mut [Item]) -> bool {
        let mut led = BTreeMap::<usize, Vec<usize>>::new();
        for (index, item) in
            items.iter().enumerate().filter(|(_, it)| self.successors(it).next().is_some())
        {
            led.entry(item.places[0]).or_default().push(index);
        }
        let load_max = led.keys().map(|it| self.loads.of(*it)).max().unwrap_or_default();
        let mut queue =
            VecDeque::from_iter(led.keys().copied().filter(|it| self.loads.of(*it) == load_max));
        // The item by which each place was reached.
        let mut arrivals = queue.iter().map(|place| (*place, None::<usize>)).into_btree_map();
        while let Some(mut place) = queue.pop_front() {
            if load_max.exceeds(self.loads.of(place)) {
                while let Some(index) = arrivals[&place] {
                    let from = items[index].places[0];
                    self.hand_over(&mut items[index], place);
                    place = from;
                }
                return true;
            }
            for &index in led.get(&place).into_iter().flatten() {
                for next in self.successors(&items[index]) {
                    arrivals.entry(next).or_insert_with(|| {
                        queue.push_back(next);
                        Some(index)
                    });
                }
            }
        }
        false
    }
}
