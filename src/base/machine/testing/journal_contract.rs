//! The contract that every journal must satisfy.

use std::sync::Arc;

use bytes::Bytes;

use crate::machine::{
    AppendMode, Journal, JournalBatch, JournalEntry, JournalError, JournalRecord,
};

/// Checks the behaviour that the runtime relies on. `journal` must be the leader and have no other
/// writer.
pub async fn assert_journal_contract(journal: Arc<dyn Journal>) {
    let epoch = journal.leadership().borrow().epoch;
    assert_eq!(journal.check_ready(), Ok(()), "a leader is ready");
    let base = journal.end_offset();
    assert_eq!(*journal.committed().borrow(), base, "the journal starts fully committed");

    let end = journal.append(epoch, base, batch(&["a", "bb"])).expect("appended");
    assert_eq!(end, base + 2, "an append returns the new end");
    let end = journal.append(epoch, end, batch(&["ccc"])).expect("appended before the commit");
    assert_eq!((end, journal.end_offset()), (base + 3, base + 3), "appends need not wait");
    let mut committed = journal.committed();
    committed.wait_for(|committed| *committed == end).await.expect("committed in time");

    let values = read_values(&*journal, base, usize::MAX);
    assert_eq!(values, [entry(base, "a"), entry(base + 1, "bb"), entry(base + 2, "ccc")]);
    let values = read_values(&*journal, base + 1, 0);
    assert_eq!(values.first(), Some(&entry(base + 1, "bb")), "at least one entry is read");
    assert_eq!(read_values(&*journal, end, usize::MAX), [], "nothing at the end");

    let misplaced = journal.append(epoch, base, batch(&["late"]));
    assert_eq!(misplaced, Err(JournalError::OffsetMismatch { expected: base, actual: end }));
    let stale = journal.append(epoch - 1, end, batch(&["old"]));
    assert_eq!(stale, Err(JournalError::NotLeader { epoch: epoch - 1 }));
    let large = "x".repeat(journal.batch_bytes_max());
    let large = journal.append(epoch, end, batch(&[&large]));
    assert!(matches!(large, Err(JournalError::TooLarge { .. })), "{large:?}");
    assert_eq!(journal.end_offset(), end, "rejected appends change nothing");
    let end =
        journal.append(epoch, end, batch(&["next"])).expect("appending works after a rejection");
    assert_eq!(end, base + 4);
    committed.wait_for(|committed| *committed == end).await.expect("committed in time");
}

fn batch(values: &[&str]) -> JournalBatch {
    let record = |value: &&str| JournalRecord {
        key: None,
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
    };
    JournalBatch {
        mode: AppendMode::Plain,
        records: values.iter().map(record).collect(),
        timestamp_ms: 1_700_000_000_000,
    }
}

fn entry(offset: i64, value: &str) -> (i64, String) {
    (offset, value.to_owned())
}

fn read_values(journal: &dyn Journal, from: i64, bytes_max: usize) -> Vec<(i64, String)> {
    let entries = journal.read(from, bytes_max).expect("read");
    let value = |entry: JournalEntry| {
        let value = entry.record.and_then(|record| record.value).unwrap_or_default();
        (entry.position.0, String::from_utf8_lossy(&value).into_owned())
    };
    entries.into_iter().map(value).collect()
}
