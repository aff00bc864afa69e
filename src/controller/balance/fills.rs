//! How full each place is with logs, as a share of what its disks have for them.
//!
//! A step for the sake of the counts keeps its target below the ceiling, and one that relieves a place
//! goes to a much emptier one. So neither undoes the other, also not in a later plan.

use super::plan::{Access, Place};

/// Up to this fill, only the counts of replicas matter.
const CEILING_MIN: f64 = 0.5;
/// The ceiling is this far above the mean, and a place is overfull this far above the ceiling.
const MARGIN: f64 = 0.05;

#[derive(Clone, Copy)]
struct Fill {
    used_bytes: f64,
    capacity_bytes: f64,
}

pub(super) struct Fills {
    by_place: Vec<Fill>,
    ceiling: f64,
}

impl Fills {
    pub fn new(places: &[Place]) -> Self {
        let to_fill = |place: &Place| Fill {
            used_bytes: place.space.used_bytes as f64,
            capacity_bytes: place.space.capacity_bytes.max(1) as f64,
        };
        let mut fills = Self { by_place: places.iter().map(to_fill).collect(), ceiling: 0.0 };
        fills.update_ceiling(places);
        fills
    }

    /// Call it when the open places have got or lost bytes in all.
    pub fn update_ceiling(&mut self, places: &[Place]) {
        let open = self.by_place.iter().zip(places).filter(|(_, it)| it.access == Access::Open);
        let used_bytes: f64 = open.clone().map(|(it, _)| it.used_bytes).sum();
        let capacity_bytes: f64 = open.map(|(it, _)| it.capacity_bytes).sum();
        self.ceiling = CEILING_MIN.max(used_bytes / capacity_bytes.max(1.0) + MARGIN);
    }

    /// The fill that the place would have with `size_bytes` more.
    pub fn with(&self, place: usize, size_bytes: u64) -> f64 {
        let Fill { used_bytes, capacity_bytes } = self.by_place[place];
        (used_bytes + size_bytes as f64) / capacity_bytes
    }

    pub fn is_below_ceiling(&self, place: usize, size_bytes: u64) -> bool {
        self.with(place, size_bytes) <= self.ceiling
    }

    pub fn is_overfull(&self, place: usize) -> bool {
        self.with(place, 0) > self.ceiling + MARGIN
    }

    /// Whether `to` would still be much emptier than `from` is now.
    pub fn relieves(&self, from: usize, to: usize, size_bytes: u64) -> bool {
        self.with(to, size_bytes) + 2.0 * MARGIN <= self.with(from, 0)
    }

    pub fn add(&mut self, place: usize, size_bytes: u64) {
        self.by_place[place].used_bytes += size_bytes as f64;
    }

    pub fn remove(&mut self, place: usize, size_bytes: u64) {
        self.by_place[place].used_bytes -= size_bytes as f64;
    }
}
