//! Tests of the memory and CPU limits for small batches that decompress to a large size.

use bytes::Bytes;

use super::Compression::{Gzip, Lz4, Snappy, Zstd};
use super::*;

const NOW_MS: i64 = 1_700_000_000_000;

/// Builds two records. The second has a value of `value_bytes` zeros and `headers` empty headers.
fn zero_filled_batch(compression: Compression, value_bytes: usize, headers: usize) -> Bytes {
    let mut builder = BatchBuilder::new(0).codec(Codec::with_default_level(compression));
    let headers = vec![RecordHeader { key: Bytes::new(), value: None }; headers];
    builder.push(NOW_MS, None, None, &[]);
    builder.push(NOW_MS + 500, Some(b"k"), Some(&vec![0; value_bytes]), &headers);
    builder.build()
}

fn assert_bounded_memory<T>(work: impl FnOnce() -> T) -> T {
    let mut result = None;
    let peak_bytes = allocation_counter::measure(|| result = Some(work())).bytes_max;
    assert!(peak_bytes < 2 << 20, "{peak_bytes} bytes");
    result.expect("the closure ran")
}

#[test]
fn large_records_are_scanned_compacted_and_recompressed_in_little_memory() {
    for (from, to) in [(Gzip, Snappy), (Snappy, Lz4), (Lz4, Zstd), (Zstd, Gzip)] {
        let batch = zero_filled_batch(from, 3 << 20, 40_000);
        assert_bounded_memory(|| {
            let mut scanner = RecordScanner::new(&batch).unwrap();
            for (offset, key, is_tombstone) in [(0, None, true), (1, Some(&b"k"[..]), false)] {
                assert_eq!(
                    scanner.next_summary(),
                    Ok(Some(RecordSummary { offset, key, is_tombstone }))
                );
            }
            assert_eq!(scanner.next_summary(), Ok(None));
        });
        let (_, compacted) =
            assert_bounded_memory(|| retain_records(&batch, &[false, true], None)).unwrap();
        assert!(records(&compacted).eq(records(&batch).skip(1)), "{from:?}");
        let check_with_codec = |codec| {
            let rules = BatchRules {
                codec: Some(codec),
                max_bytes: 400_000,
                ..BatchRules::defaults(NOW_MS)
            };
            assert_bounded_memory(|| check(&batch, &rules))
        };
        assert!(
            records(&check_with_codec(Codec::with_default_level(to)).unwrap().bytes)
                .eq(records(&batch)),
            "{to:?}"
        );
        assert!(matches!(check_with_codec(Codec::NONE), Err(BatchError::TooLarge { .. })));
    }
}

#[test]
fn the_batches_of_a_request_share_one_work_budget() {
    for compression in Compression::ALL {
        let batch = zero_filled_batch(compression, 600_000, 0);
        let rules = BatchRules::defaults(NOW_MS);
        let new_budget = || CheckBudget { work_bytes: 1 << 20, ..CheckBudget::PER_REQUEST };
        let mut budget = new_budget();
        let errors = [(); 2].map(|()| check_with_budget(&batch, &rules, &mut budget).err());
        let second = (compression != Compression::None).then_some(BatchError::BudgetExceeded);
        assert_eq!(errors, [None, second], "{compression:?}");
        let rules = BatchRules { codec: Some(Codec::with_default_level(Lz4)), ..rules };
        let error = check_with_budget(&batch, &rules, &mut new_budget()).err();
        assert_eq!(
            error,
            (compression != Lz4).then_some(BatchError::BudgetExceeded),
            "{compression:?}"
        );
    }
}

#[test]
fn all_rejected_records_are_counted_but_the_listed_ones_are_limited_per_request() {
    let mut builder = BatchBuilder::new(0);
    (0..9).for_each(|_| builder.push(NOW_MS, None, None, &[]));
    builder.push(2 * NOW_MS, Some(b"k"), None, &[]);
    let batch = builder.build();
    let rules = BatchRules { is_compacted: true, ..BatchRules::defaults(NOW_MS) };
    let mut budget = CheckBudget { listed_errors: 15, ..CheckBudget::PER_REQUEST };
    for listed in [10, 5, 3] {
        let result = check_with_budget(&batch, &rules, &mut budget);
        let Err(BatchError::InvalidRecords(errors)) = result else { panic!("{result:?}") };
        assert_eq!(
            (errors.listed.len(), errors.count, errors.has_timestamp_error()),
            (listed, 10, true)
        );
    }
}

#[test]
fn a_record_that_decompresses_beyond_the_readers_limit_is_an_error() {
    for batch in [zero_filled_batch(Zstd, 5000, 0), zero_filled_batch(Zstd, 0, 100)] {
        assert!(records_with_limit(&batch, 8000).all(|record| record.is_ok()));
        assert!(records_with_limit(&batch, 4000).any(|record| record.is_err()));
    }
}
