//! What a log has lost since it was last open: the difference between the list of its segments and the
//! files in its directory. Nothing else is taken for a loss of segments.

use super::startup_cleanup::FoundSegment;
use crate::formats::segment_list::ListedSegment;
use ottla_base::common::Offset;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shutdown {
    Clean,
    Crash,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The records from this offset to the first segment that is left.
    Start(Offset),
    /// Records from this offset on, before a later segment that is left.
    Inside(Offset),
    /// The log's last records.
    End,
}

/// Both lists are in the order of their offsets. The records below `start_offset` were deleted or evicted.
///
/// A file that has more than its entry says is ordinary, because recovery cuts a torn end. So is a file
/// without an entry, which is Kafka's, or an earlier release's, or was about to be listed.
pub(crate) fn find_losses(
    list: &[ListedSegment],
    found: &[FoundSegment],
    start_offset: Offset,
    shutdown: Shutdown,
) -> Vec<Loss> {
    let judge = |entry: &ListedSegment| {
        let (earlier, later) =
            found.split_at(found.partition_point(|it| it.base_offset <= entry.base_offset));
        let file = earlier.last().filter(|it| it.base_offset == entry.base_offset);
        let (up_to_here, rest) =
            list.split_at(list.partition_point(|it| it.base_offset <= entry.base_offset));
        let from = entry.base_offset.max(start_offset);

        let is_whole = file.is_some_and(|it| it.size_bytes >= entry.flushed_bytes);
        let is_deleted = rest.first().is_some_and(|it| it.base_offset <= start_offset);
        // A copy of the folder over an earlier copy leaves the entries from before a compaction.
        let mut twins =
            up_to_here.iter().rev().take_while(|it| it.base_offset == entry.base_offset);
        let is_outdated = twins.any(|it| {
            it.flushed_end >= entry.flushed_end && it.flushed_bytes < entry.flushed_bytes
        });
        let was_compacted_away = entry.flushed_bytes == 0 && entry.flushed_end > entry.base_offset;
        // A clean shutdown flushes all there is.
        let was_empty = entry.flushed_bytes == 0 && shutdown == Shutdown::Clean;
        match later.first() {
            _ if is_whole || is_deleted || is_outdated => None,
            None if was_empty => None,
            None => Some(Loss::End),
            Some(next) if earlier.is_empty() && from < next.base_offset => Some(Loss::Start(from)),
            Some(_) if was_compacted_away => None,
            Some(_) => Some(Loss::Inside(from)),
        }
    };
    list.iter().filter_map(judge).collect()
}

/// All records below this offset were flushed.
pub(crate) fn flushed_end(list: &[ListedSegment]) -> Offset {
    list.iter().rfind(|it| it.flushed_bytes > 0).map_or(0, |it| it.flushed_end)
}

/// Where a recovery may begin, if flushed segments follow a loss. Say that `10..20` is gone, and the recovery
/// point is 5. A scan would take the gap for the log's torn end, or read the producers across it.
pub(crate) fn flushed_base_after(
    list: &[ListedSegment],
    found: &[FoundSegment],
    loss: Loss,
) -> Option<Offset> {
    let Loss::Inside(from) = loss else { return None };
    let next = found.iter().find(|it| it.base_offset > from)?.base_offset;
    (next < flushed_end(list)).then_some(next)
}

#[cfg(test)]
mod tests {
    use super::Loss::*;
    use super::Shutdown::*;
    use super::*;

    /// Each segment as its base offset and its bytes. An offset takes one byte.
    fn losses(
        list: &[(Offset, u32)],
        found: &[(Offset, u32)],
        start: Offset,
        shutdown: Shutdown,
    ) -> Vec<Loss> {
        let list = Vec::from_iter(list.iter().map(|&(base_offset, flushed_bytes)| {
            let flushed_end = base_offset + Offset::from(flushed_bytes);
            ListedSegment { base_offset, flushed_end, flushed_bytes }
        }));
        let found = Vec::from_iter(found.iter().map(|&(base_offset, size_bytes)| FoundSegment {
            base_offset,
            size_bytes,
            is_indexed: true,
        }));
        find_losses(&list, &found, start, shutdown)
    }

    #[test]
    fn each_case_has_its_verdict() {
        let three = &[(0, 10), (10, 10), (20, 5)][..];
        let rolled = &[(0, 10), (10, 0)][..];
        #[rustfmt::skip]
        let cases: [(&str, &[_], &[_], _, _, &[_]); 16] = [
            // case                            list    directory                       start
            ("all is there",                   three,  three,                          0,  Clean, &[]),
            ("an unflushed or torn end",       three,  &[(0, 10), (10, 10), (20, 9)],  0,  Crash, &[]),
            ("a segment not yet listed",       rolled, three,                          0,  Crash, &[]),
            ("no list",                        &[],    &[(10, 3)],                     0,  Crash, &[]),
            ("the first is gone",              three,  &[(10, 10), (20, 5)],           0,  Crash, &[Start(0)]),
            ("and was partly deleted",         three,  &[(10, 10), (20, 5)],           4,  Crash, &[Start(4)]),
            ("and was wholly deleted",         three,  &[(10, 10), (20, 5)],           10, Crash, &[]),
            ("and has an empty stand-in",      three,  &[(4, 0), (10, 10), (20, 5)],   4,  Crash, &[Inside(4)]),
            ("one in the middle is gone",      three,  &[(0, 10), (20, 5)],            0,  Crash, &[Inside(10)]),
            ("one in the middle is short",     three,  &[(0, 10), (10, 9), (20, 5)],   0,  Clean, &[Inside(10)]),
            ("the last is gone",               three,  &[(0, 10), (10, 10)],           0,  Crash, &[End]),
            ("the last is short",              three,  &[(0, 10), (10, 10), (20, 4)],  0,  Crash, &[End]),
            ("an empty last one is gone",      rolled, &[(0, 10)],                     0,  Clean, &[]),
            ("an unflushed last one is gone",  rolled, &[(0, 10)],                     0,  Crash, &[End]),
            ("only the middle is left",        three,  &[(10, 10)],                    0,  Clean, &[Start(0), End]),
            ("nothing is left",                rolled, &[],                            0,  Clean, &[End]),
        ];
        for (case, list, found, start, shutdown, expected) in cases {
            assert_eq!(losses(list, found, start, shutdown), expected, "{case}");
        }
    }

    #[test]
    fn compaction_leaves_no_loss() {
        let losses = |middle: &[(Offset, u32)], size_bytes: Option<u32>| {
            let entry = |&(flushed_end, flushed_bytes): &(Offset, u32)| ListedSegment {
                base_offset: 10,
                flushed_end,
                flushed_bytes,
            };
            let sizes = [(0, Some(1)), (10, size_bytes), (20, Some(1))].into_iter();
            let found = Vec::from_iter(sizes.filter_map(|(base_offset, size_bytes)| {
                Some(FoundSegment { base_offset, size_bytes: size_bytes?, is_indexed: true })
            }));
            find_losses(&Vec::from_iter(middle.iter().map(entry)), &found, 10, Clean)
        };
        assert_eq!(losses(&[(20, 0)], None), [], "an emptied segment is gone");
        assert_eq!(losses(&[(20, 3), (20, 9)], Some(3)), [], "a copy over an earlier one");
        assert_eq!(losses(&[(20, 3), (20, 9)], None), [Inside(10)], "and then a loss");
        assert_eq!(losses(&[(15, 3), (20, 9)], Some(3)), [Inside(10)], "a copy over a later one");
    }
}
