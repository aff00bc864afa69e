//! Chooses the brokers of each partition. Each first gets places that it may have. Single replicas then
//! step from fuller to emptier places, for as long as that makes them more even.

use super::loads::{Load, Loads};
use super::plan::{Access, Item, Place, PlanScope};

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
        !item.places.contains(&place)
            && (item.size_bytes < self.places[place].room_bytes || item.origins.contains(&place))
    }

    /// An old replica frees its space only after its move, so only new ones count.
    fn add(&mut self, item: &mut Item, place: usize) {
        item.places.push(place);
        self.loads.add(place);
        if !item.origins.contains(&place) {
            self.places[place].room_bytes -= item.size_bytes;
        }
    }

    fn remove(&mut self, item: &mut Item, place: usize) {
        item.places.retain(|it| *it != place);
        self.loads.remove(place);
        if !item.origins.contains(&place) {
            self.places[place].room_bytes += item.size_bytes;
        }
    }

    fn is_settled(&self, item: &Item) -> bool {
        let count = |place: &usize| self.count_in_rack(&item.places, *place);
        let count_max = item.places.iter().map(count).max().unwrap_or(0);
        item.factor == item.places.len()
            && item.places.iter().all(|it| self.places[*it].access != Access::Leaving)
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
        let (access, needs_copy) = (self.places[place].access, !item.origins.contains(&place));
        (
            access == Access::Leaving,
            needs_copy && self.scope == PlanScope::Necessary,
            // A smaller factor waits for all replicas that stay, so none should be on a broker that is down.
            access == Access::Closed && item.factor < item.origins.len(),
            self.count_in_rack(&item.places, place),
            needs_copy,
            self.loads.of(place),
        )
    }

    /// Returns the places that have any replica which may step. New replicas come last, to be taken first.
    fn list_untried(&mut self, items: &[Item]) -> Vec<usize> {
        let mut sources = Vec::new();
        for is_new in [false, true].into_iter().filter(|it| *it || self.scope == PlanScope::Even) {
            for (index, item) in items.iter().enumerate().filter(|(_, it)| !it.is_pinned) {
                for &place in &item.places {
                    if item.origins.contains(&place) != is_new
                        && self.places[place].access == Access::Open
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

    /// The emptiest place that leaves the item as well spread over the racks as it is.
    fn find_step(&self, item: &Item, from: usize, floors: &[Load], stage: Stage) -> Option<usize> {
        let is_better = |load| self.allows(stage, self.loads.of(from), load);
        let keeps_spread = |to: usize| {
            self.places[to].rack == self.places[from].rack
                || self.count_in_rack(&item.places, to) < self.count_in_rack(&item.places, from)
        };
        let racks = self
            .racks
            .iter()
            .zip(floors)
            .filter(|(rack, floor)| is_better(**floor) && keeps_spread(rack[0]));
        let places = racks.flat_map(|(rack, _)| rack).copied();
        places
            .filter(|it| is_better(self.loads.of(*it)) && self.can_take(item, *it))
            .min_by_key(|it| self.loads.of(*it))
    }
}
