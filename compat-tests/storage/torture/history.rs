//! Checks the copiers' transaction logs and output topics for the anomalies of Jepsen's Kafka
//! workload, adapted to transactions that copy records.

use crate::support::history::HistoryEntry;
use std::collections::{BTreeMap, BTreeSet};

/// A record in a copier's output topic.
#[derive(Debug, Clone, PartialEq)]
pub struct CopiedRecord {
    pub partition: i32,
    pub offset: i64,
    /// The offset of the original record in the same partition of the source topic.
    pub source: i64,
    /// The value of the original record.
    pub number: u64,
    pub txn: String,
    /// The number of records in the transaction.
    pub txn_size: usize,
}

impl CopiedRecord {
    /// Parses `partition offset source number txn index size`.
    pub fn parse(line: &str) -> Result<CopiedRecord, String> {
        let fields: Vec<&str> = line.split(' ').collect();
        let &[partition, offset, source, number, txn, _, size] = fields.as_slice() else {
            return Err(format!("`{line}` is not a copied record"));
        };
        let parse_number = |word: &str| word.parse::<i64>().map_err(|e| format!("`{line}`: {e}"));
        Ok(CopiedRecord {
            partition: parse_number(partition)? as i32,
            offset: parse_number(offset)?,
            source: parse_number(source)?,
            number: parse_number(number)? as u64,
            txn: txn.into(),
            txn_size: parse_number(size)? as usize,
        })
    }
}

/// The events that a copier logged for one transaction.
#[derive(Debug, Clone, Default)]
pub struct TxnLog {
    /// When the commit was requested, in microseconds since the Unix epoch.
    pub commit_us: Option<i64>,
    pub committed: bool,
    pub aborted: bool,
}

/// Everything observed about one copier.
#[derive(Debug, Clone, Default)]
pub struct History {
    pub source: Vec<HistoryEntry>,
    pub txns: BTreeMap<String, TxnLog>,
    /// The records read during the run, with the read time in microseconds since the Unix epoch.
    pub live_reads: Vec<(i64, CopiedRecord)>,
    /// The records read after the run, in offset order per partition.
    pub copies: Vec<CopiedRecord>,
    /// Chronological samples of the group's committed offsets, as partition and offset.
    pub committed: Vec<(i32, i64)>,
}

impl History {
    /// Adds a copier's log lines: `commit TXN TIME`, `committed TXN`, `abort TXN`, `aborted TXN`.
    pub fn add_log(&mut self, log: &str) {
        for line in log.lines() {
            let mut fields = line.split(' ');
            let (Some(word), Some(txn)) = (fields.next(), fields.next()) else { continue };
            let known = matches!(word, "commit" | "committed" | "abort" | "aborted");
            if !known {
                continue;
            }
            let txn = self.txns.entry(txn.into()).or_default();
            match word {
                "commit" => txn.commit_us = fields.next().and_then(|time| time.parse().ok()),
                "committed" => txn.committed = true,
                _ => txn.aborted = true,
            }
        }
    }

    /// # Errors
    /// Reports each kind of anomaly with its first example.
    pub fn check(&self) -> Result<(), String> {
        let anomalies = [
            ("lost", self.lost_records()),
            ("duplicate", self.duplicates()),
            ("reordered", self.reordered_records()),
            ("aborted read", self.aborted_reads()),
            ("precommitted read", self.precommitted_reads()),
            ("torn transaction", self.torn_transactions()),
            ("missing commit", self.lost_commits()),
            ("replaced record", self.changed_records()),
            ("offset regression", self.offset_regressions()),
        ];
        let problems = |(label, examples): (&str, Vec<String>)| {
            let first = examples.first()?;
            Some(format!("{label}: {first} and {} more", examples.len() - 1))
        };
        let mut problems: Vec<String> = anomalies.into_iter().filter_map(problems).collect();
        if self.live_reads.len() * 2 < self.copies.len() {
            problems.push("the live reader saw less than half of the records".into());
        }
        if self.copies.is_empty() || self.committed.is_empty() {
            problems.push("nothing to check".into());
        }
        if problems.is_empty() { Ok(()) } else { Err(problems.join("; ")) }
    }

    fn lost_records(&self) -> Vec<String> {
        let copied: BTreeSet<_> =
            self.copies.iter().map(|c| (c.partition, c.source, c.number)).collect();
        let lost = self.source.iter().filter(|line| !copied.contains(line));
        lost.map(|(partition, offset, _)| format!("{partition}/{offset}")).collect()
    }

    fn duplicates(&self) -> Vec<String> {
        let mut sources = BTreeSet::new();
        let duplicates =
            self.copies.iter().filter(|copy| !sources.insert((copy.partition, copy.source)));
        duplicates.map(describe).collect()
    }

    fn reordered_records(&self) -> Vec<String> {
        let mut last = BTreeMap::new();
        let regressions = self.copies.iter().filter(|copy| {
            last.insert(copy.partition, copy.source).is_some_and(|previous| copy.source < previous)
        });
        regressions.map(describe).collect()
    }

    /// Every record that a reader received, during or after the run.
    fn all_reads(&self) -> impl Iterator<Item = &CopiedRecord> {
        self.live_reads.iter().map(|(_, copy)| copy).chain(&self.copies)
    }

    fn aborted_reads(&self) -> Vec<String> {
        let is_aborted = |copy: &&CopiedRecord| {
            self.txns.get(&copy.txn).is_some_and(|txn| txn.aborted && txn.commit_us.is_none())
        };
        self.all_reads().filter(is_aborted).map(describe).collect()
    }

    /// Finds records that were read before their commit was requested, or whose commit never was.
    fn precommitted_reads(&self) -> Vec<String> {
        let early = self.live_reads.iter().filter(|(time, copy)| {
            let txn = self.txns.get(&copy.txn);
            let commit_us = txn.and_then(|txn| txn.commit_us);
            !txn.is_some_and(|txn| txn.aborted)
                && commit_us.is_none_or(|commit_time| *time < commit_time)
        });
        early.map(|(_, copy)| describe(copy)).collect()
    }

    fn counts_by_txn(&self) -> BTreeMap<&str, (usize, &CopiedRecord)> {
        let mut counts = BTreeMap::new();
        for copy in &self.copies {
            counts.entry(copy.txn.as_str()).or_insert((0, copy)).0 += 1;
        }
        counts
    }

    fn torn_transactions(&self) -> Vec<String> {
        let torn =
            self.counts_by_txn().into_values().filter(|(count, copy)| *count != copy.txn_size);
        torn.map(|(count, copy)| format!("{count} of {} of {}", copy.txn_size, copy.txn)).collect()
    }

    fn lost_commits(&self) -> Vec<String> {
        let counts = self.counts_by_txn();
        let committed = self.txns.iter().filter(|(_, txn)| txn.committed);
        committed
            .map(|(id, _)| id)
            .filter(|id| !counts.contains_key(id.as_str()))
            .cloned()
            .collect()
    }

    fn changed_records(&self) -> Vec<String> {
        let position = |copy: &CopiedRecord| (copy.partition, copy.offset);
        let by_position: BTreeMap<_, _> =
            self.copies.iter().map(|copy| (position(copy), copy)).collect();
        let moved = self
            .live_reads
            .iter()
            .filter(|(_, live_read)| by_position.get(&position(live_read)) != Some(&live_read));
        moved.map(|(_, copy)| describe(copy)).collect()
    }

    fn offset_regressions(&self) -> Vec<String> {
        let mut last = BTreeMap::new();
        let regressions = self.committed.iter().filter_map(|(partition, offset)| {
            let previous = last.insert(*partition, *offset)?;
            (*offset < previous).then(|| format!("{partition}: {offset} after {previous}"))
        });
        regressions.collect()
    }
}

fn describe(copy: &CopiedRecord) -> String {
    let CopiedRecord { partition, offset, source, txn, .. } = copy;
    format!("{partition}/{offset}, a copy of {source} by {txn}")
}

/// Verifies that [`History::check`] reports each kind of injected anomaly.
pub fn self_check() -> Result<(), String> {
    let valid = valid_history();
    valid.check().map_err(|reason| format!("a valid history was rejected: {reason}"))?;
    type Injection = fn(&mut History);
    let anomalies: [(&str, Injection); 9] = [
        ("lost", |history| history.copies.retain(|copy| copy.txn != "t/1")),
        ("duplicate", |history| {
            let duplicate = CopiedRecord { offset: 99, ..history.copies[3].clone() };
            history.copies.push(duplicate);
        }),
        ("reordered", |history| history.copies.swap(2, 3)),
        ("aborted read", |history| history.copies[4].txn = "t/aborted".into()),
        ("precommitted read", |history| history.live_reads[2].0 = 5),
        ("torn transaction", |history| drop(history.copies.remove(6))),
        ("missing commit", |history| {
            history.txns.insert("t/9".into(), TxnLog { committed: true, ..TxnLog::default() });
        }),
        ("replaced record", |history| history.live_reads[0].1.number = 77),
        ("offset regression", |history| history.committed.push((0, 0))),
    ];
    for (name, inject) in anomalies {
        let mut history = valid.clone();
        inject(&mut history);
        match history.check() {
            Err(report) if report.contains(name) => {}
            report => return Err(format!("injected `{name}` was missed: {report:?}")),
        }
    }
    Ok(())
}

/// Twelve records copied by three transactions, plus one aborted transaction.
fn valid_history() -> History {
    let copy = |source: i64| CopiedRecord {
        partition: 0,
        offset: source + source / 4,
        source,
        number: source as u64,
        txn: format!("t/{}", source / 4),
        txn_size: 4,
    };
    let mut history = History {
        source: (0..12).map(|offset| (0, offset, offset as u64)).collect(),
        copies: (0..12).map(copy).collect(),
        live_reads: (0..12).map(|source| (100 + source, copy(source))).collect(),
        committed: vec![(0, 4), (0, 8), (0, 8), (0, 12)],
        ..History::default()
    };
    history.add_log("commit t/0 10\ncommitted t/0\nabort t/aborted\naborted t/aborted\n");
    history.add_log("commit t/1 20\ncommit t/2 30\ncommitted t/2\nended t fenced\n");
    history
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_injected_anomaly_is_reported() {
        super::self_check().unwrap();
    }
}
