//! Random consumers, failed and slow writes, and changes of leader: no finished record returns, no
//! record has two holders, and each is accepted or ends as a dead letter.

use std::collections::BTreeSet;

use super::*;
use ottla_base::env::{Instant, Random};

const MEMBERS: [&str; 3] = ["a", "b", "c"];

struct Model {
    seed: u64,
    random: Random,
    queue: Queue,
    members: [ShareCall; 3],
    /// The member and the end of each lock.
    locks: BTreeMap<Offset, (usize, Instant)>,
    /// A member has tried to accept these.
    processed: BTreeSet<Offset>,
    /// A member was told that these are accepted or rejected.
    finished: BTreeSet<Offset>,
}

impl Model {
    async fn fetch(&mut self, member: usize) {
        let mode = if self.random.below(2) == 0 { about } else { exactly };
        let params = mode(1 + self.random.below(20) as i64);
        let Ok(delivery) = self.queue.try_fetch(&self.members[member], params).await else {
            return;
        };
        let (seed, now, batches) =
            (self.seed, self.queue.node.env.clock.now(), batches_in(&delivery));
        assert!(delivery.acquired.iter().all(|it| it.delivery_count <= 5), "seed {seed}");
        for offset in delivery.acquired.into_iter().flat_map(|range| range.offsets) {
            assert!(
                batches.iter().any(|it| it.contains(&offset)),
                "seed {seed}: {offset} is not sent"
            );
            assert!(!self.finished.contains(&offset), "seed {seed}: {offset} has returned");
            let previous = self.locks.insert(offset, (member, now + Duration::from_secs(30)));
            assert!(previous.is_none_or(|it| it.1 <= now), "seed {seed}: {offset} has two holders");
        }
    }

    /// Acknowledges a run of the member's records, and may not wait for the outcome.
    async fn acknowledge(&mut self, member: usize, choices: &[AcknowledgeType]) {
        let is_own = |offset: &Offset| self.locks.get(offset).is_some_and(|it| it.0 == member);
        let own: Vec<Offset> = self.locks.keys().copied().filter(is_own).collect();
        let Some(&first) = own.get(self.random.below(own.len() as u64 + 1) as usize / 2) else {
            return;
        };
        let choose = |_| choices[self.random.below(choices.len() as u64) as usize];
        let kinds: Vec<_> = (first..first + 12).take_while(is_own).map(choose).collect();
        let (offsets, clock) = (first..first + kinds.len() as i64, &self.queue.node.env.clock);
        let deadline = clock.deadline_in(Duration::from_millis(self.random.below(3) * 500));
        let request = self.queue.acknowledge(&self.members[member], offsets.clone(), &kinds);
        let result = clock.timeout_at(deadline, request).await;
        for (offset, kind) in offsets.zip(kinds) {
            self.locks.remove(&offset);
            self.processed.extend((kind == Accept).then_some(offset));
            self.finished
                .extend((kind != Release && matches!(result, Some(Ok(())))).then_some(offset));
        }
    }

    async fn step(&mut self) {
        let member = self.random.below(3) as usize;
        match self.random.below(40) {
            0..5 => self.queue.append(1 + self.random.below(12) as usize).await,
            5..18 => self.fetch(member).await,
            18..32 => self.acknowledge(member, &[Accept, Accept, Release, Release, Reject]).await,
            32..35 => self.queue.sleep(self.random.below(20)).await,
            35 => {
                self.queue.disconnect(MEMBERS[member]);
                self.locks.retain(|_, lock| lock.0 != member);
                self.members[member] = self.queue.join(MEMBERS[member]);
            }
            36 | 37 => {
                self.queue.elect(1);
                self.locks.clear();
            }
            _ => {
                let mut world = self.queue.world();
                world.failure_percent = self.random.below(3) * 20;
                world.latency_ms = self.random.below(2) * 10;
                world.refuses_letters = self.random.below(3) == 0;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_finished_record_returns_and_no_other_is_lost() {
    for seed in ottla_base::env::seeds::sample(40) {
        let queue =
            Queue::new(&[], &[DEAD_LETTERS, ("share.partition.max.record.locks", "100")]).await;
        let (random, members) = (Random::seeded(seed), MEMBERS.map(|member| queue.join(member)));
        let (locks, processed, finished) = Default::default();
        let mut model = Model { seed, random, queue, members, locks, processed, finished };
        for _ in 0..300 {
            model.step().await;
        }
        model.queue.world().failure_percent = 0;
        model.queue.world().refuses_letters = false;
        let (end, mut rounds) = (model.queue.node.partition(0).high_watermark(), 0..1_000);
        while model.queue.world().start_offset < end {
            assert!(rounds.next().is_some(), "seed {seed}: the queue is stuck");
            model.fetch(0).await;
            model.acknowledge(0, &[Accept]).await;
            model.queue.sleep(1).await;
        }
        model.queue.shares().stop();
        let letters = std::mem::take(&mut model.queue.world().letters);
        model
            .processed
            .extend(letters.iter().map(|it| letter_header(it, "offset").parse::<i64>().unwrap()));
        assert_eq!(model.processed, (0..end).collect(), "seed {seed}");
    }
}
