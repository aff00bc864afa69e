//! The last samples of a number.

use std::sync::Arc;

const SAMPLES_MAX: usize = 100;
const MEAN_SAMPLES: usize = 4;
/// A trend is judged by three windows of up to this many samples.
const WINDOW_SAMPLES_MAX: usize = 12;

/// The newest sample is the last.
#[derive(Clone, Default)]
pub struct History(Arc<[f32]>);

impl History {
    fn last(&self, count: usize) -> &[f32] {
        &self.0[self.0.len().saturating_sub(count)..]
    }

    pub fn with(&self, value: f64) -> Self {
        Self(self.last(SAMPLES_MAX - 1).iter().copied().chain([value as f32]).collect())
    }

    pub fn sum_of_last(&self, count: usize) -> f64 {
        self.last(count).iter().sum::<f32>().into()
    }

    pub fn recent_mean(&self) -> Option<f64> {
        let recent = self.last(MEAN_SAMPLES);
        (!recent.is_empty()).then(|| f64::from(recent.iter().sum::<f32>()) / recent.len() as f64)
    }

    /// Lag rises between any two commits, so only its low points show a trend. They also wander by chance,
    /// so their rise must be large beside the swing.
    pub fn is_growing(&self) -> bool {
        let window = (self.0.len() / 3).min(WINDOW_SAMPLES_MAX);
        if window < 2 {
            return false;
        }
        let samples = self.last(3 * window);
        let low_point = |index: usize| {
            samples[index * window..][..window].iter().copied().fold(f32::MAX, f32::min)
        };
        let [first, second, third] = [0, 1, 2].map(low_point);
        let swing = samples[..window].iter().copied().fold(0.0, f32::max) - first;
        first < second && second < third && third - first > swing / 2.0
    }

    /// Adds `histories` up, with their newest samples aligned.
    pub fn sum<'a>(histories: impl IntoIterator<Item = &'a Self>) -> Vec<f64> {
        let (mut sums, mut count) = ([0.0; SAMPLES_MAX], 0);
        for history in histories {
            count = history.0.len().max(count);
            sums.iter_mut()
                .rev()
                .zip(history.0.iter().rev())
                .for_each(|(sum, it)| *sum += f64::from(*it));
        }
        sums[SAMPLES_MAX - count..].to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(values: impl IntoIterator<Item = i32>) -> History {
        values.into_iter().fold(History::default(), |history, it| history.with(it.into()))
    }

    #[test]
    fn the_rise_between_commits_is_no_growth() {
        assert!(!history([0, 50, 0, 60, 0, 70]).is_growing());
        assert!(!history([100, 150, 101, 149, 103, 150]).is_growing(), "a steady delay");
        assert!(!history([1, 2, 3]).is_growing(), "too short to tell");
        assert!(history([0, 50, 20, 70, 40, 90]).is_growing());
    }

    #[test]
    fn histories_of_different_ages_are_added_at_their_newest_ends() {
        let sums = History::sum([&history(0..500), &history([0, 1])]);
        assert_eq!(sums.len(), SAMPLES_MAX);
        assert_eq!(sums.last(), Some(&500.0));
    }
}
