//! What a startup makes of the gaps in a compacted log, which a flipped offset can imitate.

use super::*;

#[test]
fn a_raised_offset_does_not_pass_for_a_gap_of_compaction_after_a_crash() {
    for has_later_segment in [false, true] {
        let mut replica = Replica::empty(LogConfig { compacted: true, ..small_config() });
        let record = batch(&[(NOW, "v")]);
        for offset in 0..3 {
            if offset == 2 && has_later_segment {
                replica.log.roll(NOW).unwrap();
            }
            append(&mut replica.log, &record).unwrap();
        }
        replica.log.allow_gaps(CompactedAgainst::assumed(1_000)).unwrap();
        replica.edit(0, |segment| segment[record.bytes.len() + 6] ^= 0xff);
        assert_eq!(replica.restart(|_| {}).log.damaged_from(), Some(1));
    }
}

#[test]
fn the_last_batch_follows_a_gap_only_where_compaction_has_been() {
    for (compacted_until, is_orderly, damaged_from) in
        [(1, false, Some(2)), (1, true, Some(0)), (1_000, false, None)]
    {
        let mut replica = Replica::empty(LogConfig { compacted: true, ..small_config() });
        let record = batch(&[(NOW, "v")]);
        for _ in 0..3 {
            append(&mut replica.log, &record).unwrap();
        }
        replica.log.allow_gaps(CompactedAgainst::assumed(compacted_until)).unwrap();
        replica.edit(0, |segment| segment[2 * record.bytes.len() + 7] ^= 0x40);
        let (_dir, log) = match is_orderly {
            true => {
                replica.disk.shut_down(replica.dir, replica.log);
                replica.disk.reopen(Some(7))
            }
            false => {
                let restarted = replica.restart(|_| {});
                (restarted.dir, restarted.log)
            }
        };
        assert_eq!((log.damaged_from(), log.end_offset()), (damaged_from, 67), "{is_orderly}");
    }
}

/// The follower of a compacted log that has flushed the batches at `offsets`.
fn with_copied_gaps(offsets: &[Offset]) -> Replica {
    let mut replica = Replica::empty(LogConfig { compacted: true, ..LogConfig::default() });
    offsets.iter().for_each(|offset| copy_batch(&mut replica, *offset));
    replica.log.flush().unwrap();
    replica
}

fn copy_batch(replica: &mut Replica, offset: Offset) {
    let mut builder = BatchBuilder::new(offset).leader_epoch(EPOCH);
    builder.push(NOW, Some(b"k"), Some(b"v"), &[]);
    replica
        .log
        .append_copied(&builder.build(), &CompactedAgainst::assumed(offset + 1).into(), NOW)
        .unwrap();
}

#[test]
fn a_gap_among_deleted_records_is_no_damage() {
    let mut replica = with_copied_gaps(&[0]);
    copy_batch(&mut replica, 5);
    replica.log.advance_start_offset(6).unwrap();
    copy_batch(&mut replica, 6);
    replica.dir.write_checkpoints([row(&replica.log)]).unwrap();
    let log = replica.restart(|_| {}).log;
    assert_eq!((log.end_offset(), log.damaged_from()), (7, None));
}

#[test]
fn a_lost_end_of_a_segment_casts_no_doubt_on_the_gap_before_it() {
    let mut replica = with_copied_gaps(&[0, 5]);
    replica.dir.write_checkpoints([row(&replica.log)]).unwrap();
    copy_batch(&mut replica, 6);
    replica.log.roll(NOW).unwrap();
    copy_batch(&mut replica, 7);
    replica.edit(0, |segment| segment.truncate(segment.len() / 3 * 2));
    let log = replica.restart(|_| {}).log;
    assert_eq!((log.end_offset(), log.damaged_from()), (6, None));
}

#[test]
fn a_removed_first_segment_returns_although_the_log_starts_inside_one_of_its_batches() {
    let (mut replica, other) = (Replica::filled(), Replica::filled());
    let bases = [0, 1].map(|index| other.log.segments()[index].base_offset);
    // The transaction has 9..12.
    replica.log.advance_start_offset(10).unwrap();
    replica.dir.write_checkpoints([row(&replica.log)]).unwrap();
    let mut replica = replica.restart(|disk| remove_segments(disk, &bases));
    assert_eq!(replica.log.settle_lost_start(true, NOW), None);
    let mut replica = replica.restart(|_| {});
    replica.repair_from(&other).unwrap();
    assert_eq!((replica.log.start_offset(), replica.fetch(10)), (10, other.fetch(10)));
}
