//! What each place has of the present topic and of all topics.
//!
//! A step that [`Load::exceeds`] allows lowers the sum of the topics' squared counts, or keeps it and
//! lowers that of the totals. So all steps come to an end, and an even cluster has none.

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Load {
    pub topic: u32,
    pub total: u32,
}

impl Load {
    /// Whether a step from this place to the `other` makes the two more even.
    pub fn exceeds(self, other: Self) -> bool {
        self > Self { topic: other.topic + 1, total: other.total + 1 }
    }
}

pub(super) struct Loads(Vec<Load>);

impl Loads {
    pub fn new(place_count: usize, used: impl Iterator<Item = usize>) -> Self {
        let mut loads = Self(vec![Load::default(); place_count]);
        used.for_each(|place| loads.add(place));
        loads
    }

    pub fn begin_topic(&mut self, used: impl Iterator<Item = usize>) {
        self.0.iter_mut().for_each(|load| load.topic = 0);
        used.for_each(|place| self.0[place].topic += 1);
    }

    pub fn of(&self, place: usize) -> Load {
        self.0[place]
    }

    pub fn add(&mut self, place: usize) {
        self.0[place].topic += 1;
        self.0[place].total += 1;
    }

    pub fn remove(&mut self, place: usize) {
        self.0[place].topic -= 1;
        self.0[place].total -= 1;
    }
}
