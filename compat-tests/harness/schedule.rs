//! The order in which suites run, the time that they take together, and the shards of a tier.
//!
//! The times are the `minutes` of each `suite.toml`, and not those of the latest run, so that
//! running one shard never moves a suite into another.

use crate::suite_dir::description::Start;
use crate::suites::Suite;
use std::cmp::Reverse;
use std::str::FromStr;

/// Clients spend more time waiting than computing.
pub const QUEUE_WORKERS: usize = 2;

/// Returns the suites that start in this way, the longest first, so that the workers end together.
pub fn lane<'a>(suites: &[&'a Suite], start: Start) -> Vec<&'a Suite> {
    let mut lane = suites.to_vec();
    lane.retain(|suite| suite.description.start == start);
    lane.sort_by_key(|suite| Reverse(suite.description.minutes));
    lane
}

/// Estimates how long a run of these suites takes.
pub fn minutes(suites: &[&Suite]) -> u64 {
    let minutes_of = |start| lane(suites, start).into_iter().map(|it| it.description.minutes);
    let mut worker_minutes = [0; QUEUE_WORKERS];
    for minutes in minutes_of(Start::Queued) {
        worker_minutes[0] += minutes;
        worker_minutes.sort();
    }
    let queued = worker_minutes[QUEUE_WORKERS - 1];
    let beside: u64 = minutes_of(Start::Beside).sum();
    let alone: u64 = minutes_of(Start::Alone).sum();
    queued.max(beside) + alone
}

/// Returns the first suites that fit into the time, passing over those that do not.
pub fn fill<'a>(suites: &[&'a Suite], minutes_max: u64) -> Vec<&'a Suite> {
    let mut chosen = Vec::new();
    for suite in suites {
        chosen.push(*suite);
        if minutes(&chosen) > minutes_max {
            chosen.pop();
        }
    }
    chosen
}

/// One of `count` parts of a tier that take about the same time.
#[derive(Debug, Clone, Copy)]
pub struct Shard {
    /// From 1 to `count`.
    number: u8,
    count: u8,
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Shard, Self::Err> {
        const FORM: &str = "expected K/N with K from 1 to N, such as 3/8";
        let (number, count) = text.split_once('/').ok_or(FORM)?;
        match (number.parse(), count.parse()) {
            (Ok(number), Ok(count)) if (1..=count).contains(&number) => Ok(Shard { number, count }),
            _ => Err(FORM),
        }
    }
}

impl Shard {
    pub fn of<'a>(self, suites: &[&'a Suite]) -> Result<Vec<&'a Suite>, String> {
        if suites.len() < self.count.into() {
            return Err(format!("there are fewer suites than shards: {}", suites.len()));
        }
        let mut shards = vec![Vec::new(); self.count.into()];
        for start in [Start::Alone, Start::Beside, Start::Queued] {
            for suite in lane(suites, start) {
                let shortest =
                    shards.iter_mut().min_by_key(|shard| minutes(&[shard, &[suite][..]].concat()));
                shortest.expect("there is a shard").push(suite);
            }
        }
        Ok(shards.swap_remove(usize::from(self.number) - 1))
    }
}
