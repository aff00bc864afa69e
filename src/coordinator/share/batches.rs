//! Merges ranges of records' states (Kafka: `PersisterStateBatchCombiner`).

use std::collections::BinaryHeap;

use ottla_base::common::Offset;
use ottla_protocol::records::share_state::StateBatch;

/// Makes `batches` the fewest ascending ranges that say the same from `start_offset` on. Where two
/// overlap, the higher delivery count wins, and then the higher state.
pub fn combine_batches(batches: &mut Vec<StateBatch>, start_offset: Offset) {
    batches.retain(|batch| batch.last_offset >= start_offset);
    batches.sort_by_key(|batch| batch.first_offset);
    let mut ahead = std::mem::take(batches).into_iter().peekable();
    // The ranges that begin at or below `first_offset`, with the winner on top.
    let mut begun = BinaryHeap::new();
    let mut next_offset = Some(start_offset);
    while let Some(first_offset) = next_offset {
        while let Some(batch) = ahead.next_if(|batch| batch.first_offset <= first_offset) {
            begun.push((batch.delivery_count, batch.delivery_state, batch.last_offset));
        }
        while begun.peek().is_some_and(|(_, _, last_offset)| *last_offset < first_offset) {
            begun.pop();
        }
        next_offset = ahead.peek().map(|batch| batch.first_offset);
        let Some(&(delivery_count, delivery_state, last_offset)) = begun.peek() else { continue };
        let last_offset = next_offset.map_or(last_offset, |next| last_offset.min(next - 1));
        let batch = StateBatch { first_offset, last_offset, delivery_state, delivery_count };
        match batches.last_mut() {
            Some(previous) if continues(previous, &batch) => previous.last_offset = last_offset,
            _ => batches.push(batch),
        }
        next_offset = last_offset.checked_add(1);
    }
}

fn continues(previous: &StateBatch, next: &StateBatch) -> bool {
    previous.last_offset + 1 == next.first_offset
        && previous.delivery_state == next.delivery_state
        && previous.delivery_count == next.delivery_count
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn winner(batches: &[StateBatch], offset: Offset) -> Option<(i16, i8)> {
        let over = batches.iter().filter(|it| (it.first_offset..=it.last_offset).contains(&offset));
        over.map(|batch| (batch.delivery_count, batch.delivery_state)).max()
    }

    fn any_batch() -> impl Strategy<Value = StateBatch> {
        let offset = || prop_oneof![20 => 0..30_i64, 1 => Just(i64::MIN), 1 => Just(i64::MAX)];
        (offset(), offset(), 0..3_i8, 0..3_i16).prop_map(|it| {
            let (first_offset, last_offset, delivery_state, delivery_count) = it;
            StateBatch { first_offset, last_offset, delivery_state, delivery_count }
        })
    }

    proptest! {
        #[test]
        fn each_offset_keeps_its_highest_count_and_state(
            batches in prop::collection::vec(any_batch(), 0..10),
            start in -1..20_i64,
        ) {
            let mut combined = batches.clone();
            combine_batches(&mut combined, start);
            for offset in 0..32 {
                let expected = winner(&batches, offset).filter(|_| offset >= start);
                prop_assert_eq!(winner(&combined, offset), expected);
            }
            for pair in combined.windows(2) {
                prop_assert!(pair[0].last_offset < pair[1].first_offset);
                prop_assert!(!continues(&pair[0], &pair[1]));
            }
        }
    }
}
