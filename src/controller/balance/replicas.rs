//! Chooses the brokers of each partition. Each first gets places that it may have. Overfull places
//! then give their largest replicas away. At last, single replicas step from places with more to places
//! with fewer, for as long as that makes them more even.

use std::cmp::Reverse;

use super::fills::Fills;
use super::loads::{Load, Loads};
use super::plan::{Access, Item, Place, PlanScope};
use ottla_base::common::CompactSort;

/// A replica below this fraction of the mean size on its place would not relieve that.
const RELIEF_SIZE_DIVISOR: u64 = 10;

/// Which steps are taken. In this order, a later step seldom makes an earlier one needless.
#[derive(Clone, Copy)]
enum Stage {
    /// Those from above a topic's mean to below it.
    TopicMean,
    /// All that even out a topic, and those from above the mean of the totals to below it.
    TotalMean,
    All,
}

struct Spreader<'a> {
    places: &'a mut [Place],
    /// The open places of each rack that has any.
    racks: Vec<Vec<usize>>,
    loads: Loads,
    fills: Fills,
    scope: PlanScope,
    /// What the open places have on average, of the present topic and in all.
    topic_mean: f64,
    total_mean: f64,
    /// By place, the items of the present topic that have yet to try a step.
    untried: Vec<Vec<usize>>,
}

fn used_places(items: &[Item]) -> impl Iterator<Item = usize> {
    items.iter().flat_map(|item| item.places.iter().copied())
}

pub(super) fn spread_replicas(topics: &mut [Vec<Item>], places: &mut [Place], scope: PlanScope) {
    let open = (0..places.len()).filter(|it| places[*it].access == Access::Open);
    let mut racks = vec![Vec::new(); places.len()];
    open.for_each(|place| racks[places[place].rack].push(place));
    racks.retain(|rack| !rack.is_empty());
    let loads = Loads::new(places.len(), topics.iter().flat_map(|it| used_places(it)));
    let mut spreader = Spreader {
        untried: vec![Vec::new(); places.len()],
        fills: Fills::new(places),
        places,
        racks,
        loads,
        scope,
        topic_mean: 0.0,
        total_mean: 0.0,
    };
    for items in &mut *topics {
        spreader.loads.begin_topic(used_places(items));
        items.iter_mut().filter(|it| !it.is_pinned).for_each(|item| spreader.settle(item));
    }
    spreader.fills.update_ceiling(spreader.places);
    if scope != PlanScope::Necessary {
        spreader.relieve_overfull_places(topics);
    }
    spreader.total_mean = spreader.mean(|it| it.total);
    for stage in [Stage::TopicMean, Stage::TotalMean, Stage::All] {
        while topics.iter_mut().map(|items| spreader.even_out(items, stage)).sum::<usize>() > 0 {}
    }
    for item in topics.iter_mut().flatten() {
        item.places.sort_by_key(|place| {
            item.origins.iter().position(|it| it == place).unwrap_or(usize::MAX)
        });
    }
}

impl Spreader<'_> {
    fn mean(&self, count: impl Fn(Load) -> u32) -> f64 {
        let sum: u32 = self.racks.iter().flatten().map(|it| count(self.loads.of(*it))).sum();
        f64::from(sum) / self.racks.iter().map(Vec::len).sum::<usize>() as f64
    }

    fn allows(&self, stage: Stage, from: Load, to: Load) -> bool {
        let crosses = |from: u32, mean, to: u32| f64::from(from) > mean && mean > f64::from(to);
        let evens_topic = from.topic > to.topic + 1;
        from.exceeds(to)
            && match stage {
                Stage::TopicMean => evens_topic && crosses(from.topic, self.topic_mean, to.topic),
                Stage::TotalMean => evens_topic || crosses(from.total, self.total_mean, to.total),
                Stage::All => true,
            }
    }

    fn count_in_rack(&self, places: &[usize], place: usize) -> usize {
        places.iter().filter(|it| self.places[**it].rack == self.places[place].rack).count()
    }

    fn can_take(&self, item: &Item, place: usize) -> bool {
        let space = self.places[place].space;
        let fits = item.size_bytes < space.room_bytes.min(space.replica_bytes_max);
        !item.places.contains(&place) && (fits || item.origins.contains(&place))
    }

    fn can_step_to(&self, item: &Item, place: usize) -> bool {
        self.can_take(item, place) && !item.offline.contains(&place)
    }

    /// Whether a step leaves the item as well spread over the racks as it is.
    fn keeps_spread(&self, item: &Item, from: usize, to: usize) -> bool {
        self.places[to].rack == self.places[from].rack
            || self.count_in_rack(&item.places, to) < self.count_in_rack(&item.places, from)
    }

    /// An old replica frees its space only after its move, so only new ones count.
    fn add(&mut self, item: &mut Item, place: usize) {
        item.places.push(place);
        self.loads.add(place);
        self.fills.add(place, item.size_bytes);
        if !item.origins.contains(&place) {
            self.places[place].space.room_bytes -= item.size_bytes;
        }
    }

    fn remove(&mut self, item: &mut Item, place: usize) {
        item.places.retain(|it| *it != place);
        self.loads.remove(place);
        self.fills.remove(place, item.size_bytes);
        if !item.origins.contains(&place) {
            self.places[place].space.room_bytes += item.size_bytes;
        }
    }

    fn is_settled(&self, item: &Item) -> bool {
        let count = |place: &usize| self.count_in_rack(&item.places, *place);
        let count_max = item.places.iter().map(count).max().unwrap_or(0);
        item.factor == item.places.len()
            && item.places.iter().all(|it| item.access(self.places, *it) != Access::Leaving)
            && (count_max == 1 || self.racks.iter().all(|rack| count(&rack[0]) + 1 >= count_max))
    }

    /// Gives the item its number of places, in as many racks as the scope allows.
    fn settle(&mut self, item: &mut Item) {
        if self.is_settled(item) {
            return;
        }
        while let Some(&place) = item.places.last() {
            self.remove(item, place);
        }
        while item.places.len() < item.factor {
            let candidates = (0..self.places.len()).filter(|it| self.can_take(item, *it));
            let Some(place) = candidates.min_by_key(|it| self.rank(item, *it)) else { return };
            self.add(item, place);
        }
    }

    /// The lowest is the best next place for `item`.
    fn rank(&self, item: &Item, place: usize) -> impl Ord + use<> {
        let (access, needs_copy) =
            (item.access(self.places, place), !item.origins.contains(&place));
        (
            access == Access::Leaving,
            needs_copy && self.scope == PlanScope::Necessary,
            // A smaller factor waits for all replicas that stay, so none should be on a broker that is down.
            access == Access::Closed && item.factor < item.origins.len(),
            self.count_in_rack(&item.places, place),
            needs_copy,
            needs_copy && !self.fills.is_below_ceiling(place, item.size_bytes),
            self.loads.of(place),
        )
    }

    fn relieve_overfull_places(&mut self, topics: &mut [Vec<Item>]) {
        let open = self.racks.iter().flatten().copied();
        let mut overfull = Vec::from_iter(open.filter(|it| self.fills.is_overfull(*it)));
        if overfull.is_empty() {
            return;
        }
        let mut items = Vec::from_iter(topics.iter_mut().flatten());
        items.compact_sort_by_key(|it| Reverse(it.size_bytes));
        let mut indexes_by_place = vec![Vec::new(); self.places.len()];
        for (index, item) in items.iter().enumerate().filter(|(_, it)| !it.is_pinned) {
            item.places.iter().for_each(|place| indexes_by_place[*place].push(index));
        }
        overfull.compact_sort_by(|a, b| self.fills.with(*b, 0).total_cmp(&self.fills.with(*a, 0)));
        for from in overfull {
            let mean_bytes =
                self.places[from].space.used_bytes / u64::from(self.loads.of(from).total.max(1));
            for &index in &indexes_by_place[from] {
                let item = &mut *items[index];
                if item.size_bytes <= mean_bytes / RELIEF_SIZE_DIVISOR
                    || self.fills.is_below_ceiling(from, 0)
                {
                    break;
                }
                if let Some(to) = self.find_relief(item, from) {
                    self.loads.begin_topic(item.places.iter().copied());
                    self.remove(item, from);
                    self.add(item, to);
                }
            }
        }
    }

    /// The place that is emptiest with the item.
    fn find_relief(&self, item: &Item, from: usize) -> Option<usize> {
        let fill = |place: &usize| self.fills.with(*place, item.size_bytes);
        let open = self.racks.iter().flatten().copied();
        open.filter(|to| self.fills.relieves(from, *to, item.size_bytes))
            .filter(|to| self.can_step_to(item, *to) && self.keeps_spread(item, from, *to))
            .min_by(|a, b| fill(a).total_cmp(&fill(b)))
    }

    /// Returns the places that have any replica which may step. New replicas come last, to be taken first.
    fn list_untried(&mut self, items: &[Item]) -> Vec<usize> {
        let mut sources = Vec::new();
        for is_new in [false, true].into_iter().filter(|it| *it || self.scope == PlanScope::Even) {
            for (index, item) in items.iter().enumerate().filter(|(_, it)| !it.is_pinned) {
                for &place in &item.places {
                    if item.origins.contains(&place) != is_new
                        && item.access(self.places, place) == Access::Open
                    {
                        sources.extend(self.untried[place].is_empty().then_some(place));
                        self.untried[place].push(index);
                    }
                }
            }
        }
        sources
    }

    /// Lets each replica of a topic try one step, from the fullest place first. Returns how many took one.
    fn even_out(&mut self, items: &mut [Item], stage: Stage) -> usize {
        self.loads.begin_topic(used_places(items));
        self.topic_mean = self.mean(|it| it.topic);
        let (mut sources, mut step_count) = (self.list_untried(items), 0);
        let mut floors = self.floors();
        while let Some(position) = (0..sources.len()).max_by_key(|it| self.loads.of(sources[*it])) {
            let from = sources[position];
            while let Some(index) = self.untried[from].pop() {
                let item = &mut items[index];
                if let Some(to) = self.find_step(item, from, &floors, stage) {
                    self.remove(item, from);
                    self.add(item, to);
                    floors = self.floors();
                    step_count += 1;
                    break;
                }
            }
            if self.untried[from].is_empty() {
                sources.swap_remove(position);
            }
        }
        step_count
    }

    /// The lowest load in each rack, which spares most replicas a look at its places.
    fn floors(&self) -> Vec<Load> {
        self.racks
            .iter()
            .filter_map(|rack| rack.iter().map(|it| self.loads.of(*it)).min())
            .collect()
    }

    /// The place with the lowest load that the item may step to.
    fn find_step(&self, item: &Item, from: usize, floors: &[Load], stage: Stage) -> Option<usize> {
        let is_better = |load| self.allows(stage, self.loads.of(from), load);
        let racks =
            self.racks.iter().zip(floors).filter(|(rack, floor)| {
                is_better(**floor) && self.keeps_spread(item, from, rack[0])
            });
        let places = racks.flat_map(|(rack, _)| rack).copied();
        places
            .filter(|it| is_better(self.loads.of(*it)))
            .filter(|it| {
                self.fills.is_below_ceiling(*it, item.size_bytes) && self.can_step_to(item, *it)
            })
            .min_by_key(|it| self.loads.of(*it))
    }
}
