//! The pauses between the attempts at something that fails.

use std::time::Duration;

/// Yields pauses that start at a millisecond, since a peer that is starting will be there in a
/// moment, and then grow by half.
#[derive(Debug, Default)]
pub struct RetryBackoff {
    previous: Duration,
}

impl RetryBackoff {
    pub fn next_delay(&mut self, delay_max: Duration) -> Duration {
        self.previous = (self.previous * 3 / 2).max(Duration::from_millis(1)).min(delay_max);
        self.previous
    }
}

/// For pauses that double from `first` up to `max`, as Kafka's settings describe them. `previous`
/// is zero before the first pause.
pub fn doubled_delay(previous: Duration, first: Duration, max: Duration) -> Duration {
    previous.saturating_mul(2).max(first).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_doubles_from_the_first_to_the_maximum() {
        let (ms, mut delay) = (Duration::from_millis, Duration::ZERO);
        for expected in [10, 20, 40, 50, 50] {
            delay = doubled_delay(delay, ms(10), ms(50));
            assert_eq!(delay, ms(expected));
        }
        assert_eq!(doubled_delay(Duration::ZERO, ms(10), ms(5)), ms(5), "the maximum wins");
        assert_eq!(doubled_delay(Duration::MAX, ms(10), Duration::MAX), Duration::MAX);
    }
}
