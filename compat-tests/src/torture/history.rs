//! What copying clients wrote down, what was read of their copies, and the judgement on it: the anomalies
//! of Jepsen's Kafka workload, for transactions that copy.

use crate::restart::history::HistoryEntry;
use std::collections::{BTreeMap, BTreeSet};

/// One record of a copy.
#[derive(Debug, Clone, PartialEq)]
pub struct CopiedRecord {
    pub partition: i32,
    pub offset: i64,
    /// Offset of its original in the same partition of the source.
    pub source: i64,
    /// Value of its original.
    pub number: u64,
    pub txn: String,
    /// Records of its transaction.
    pub txn_size: usize,
}

impl CopiedRecord {
    /// Reads `partition offset source number txn place size`.
    pub fn parse(line: &str) -> Result<CopiedRecord, String> {
        let words: Vec<&str> = line.split(' ').collect();
        let &[partition, offset, source, number, txn, _, size] = words.as_slice() else {
            return Err(format!("`{line}` is no copy"));
        };
        let number_of = |word: &str| word.parse::<i64>().map_err(|e| format!("`{line}`: {e}"));
        Ok(CopiedRecord {
            partition: number_of(partition)? as i32,
            offset: number_of(offset)?,
            source: number_of(source)?,
            number: number_of(number)? as u64,
            txn: txn.into(),
            txn_size: number_of(size)? as usize,
        })
    }
}

/// What its client said of a transaction.
#[derive(Debug, Clone, Default)]
pub struct TxnLog {
    /// When it asked for the commit, in microseconds since 1970.
    pub commit_us: Option<i64>,
    pub committed: bool,
    pub aborted: bool,
}

/// All that is known of one client's copy.
#[derive(Debug, Clone, Default)]
pub struct History {
    pub source: Vec<HistoryEntry>,
    pub txns: BTreeMap<String, TxnLog>,
    /// Read while the clients were at work, each with its time in microseconds since 1970.
    pub live_reads: Vec<(i64, CopiedRecord)>,
    /// Read in the end, each partition in its order.
    pub copies: Vec<CopiedRecord>,
    /// Partition and offset that the group had committed, as time went by.
    pub committed: Vec<(i32, i64)>,
}

impl History {
    /// Takes up the log of a client: `commit TXN TIME`, `committed TXN`, `abort TXN`, `aborted TXN`.
    pub fn add_log(&mut self, log: &str) {
        for line in log.lines() {
            let mut words = line.split(' ');
            let (Some(word), Some(txn)) = (words.next(), words.next()) else { continue };
            let known = matches!(word, "commit" | "committed" | "abort" | "aborted");
            if !known {
                continue;
            }
            let txn = self.txns.entry(txn.into()).or_default();
            match word {
                "commit" => txn.commit_us = words.next().and_then(|time| time.parse().ok()),
                "committed" => txn.committed = true,
                _ => txn.aborted = true,
            }
        }
    }

    /// # Errors
    /// Names each kind of anomaly with its first example.
    pub fn check(&self) -> Result<(), String> {
        let anomalies = [
            ("lost", self.lost_records()),
            ("duplicate", self.duplicates()),
            ("reordered", self.reordered_records()),
            ("aborted read", self.aborted_reads()),
            ("precommitted read", self.precommitted_reads()),
            ("torn transaction", self.torn_transactions()),
            ("forgotten commit", self.lost_commits()),
            ("another record stands there", self.changed_records()),
            ("offset regress", self.offset_regressions()),
        ];
        let told = |(what, found): (&str, Vec<String>)| {
            let first = found.first()?;
            Some(format!("{what}: {first} and {} more", found.len() - 1))
        };
        let mut told: Vec<String> = anomalies.into_iter().filter_map(told).collect();
        if self.copies.is_empty() || self.live_reads.is_empty() || self.committed.is_empty() {
            told.push("nothing to check".into());
        }
        if told.is_empty() { Ok(()) } else { Err(told.join("; ")) }
    }

    fn lost_records(&self) -> Vec<String> {
        let copied: BTreeSet<_> =
            self.copies.iter().map(|c| (c.partition, c.source, c.number)).collect();
        let lost = self.source.iter().filter(|line| !copied.contains(line));
        lost.map(|(partition, offset, _)| format!("{partition}/{offset}")).collect()
    }

    fn duplicates(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let twice = self.copies.iter().filter(|copy| !seen.insert((copy.partition, copy.source)));
        twice.map(describe).collect()
    }

    fn reordered_records(&self) -> Vec<String> {
        let mut last = BTreeMap::new();
        let back = self.copies.iter().filter(|copy| {
            last.insert(copy.partition, copy.source).is_some_and(|before| copy.source < before)
        });
        back.map(describe).collect()
    }

    /// All copies that a reader was shown, whenever that was.
    fn all_reads(&self) -> impl Iterator<Item = &CopiedRecord> {
        self.live_reads.iter().map(|(_, copy)| copy).chain(&self.copies)
    }

    fn aborted_reads(&self) -> Vec<String> {
        let is_aborted = |copy: &&CopiedRecord| {
            self.txns.get(&copy.txn).is_some_and(|txn| txn.aborted && txn.commit_us.is_none())
        };
        self.all_reads().filter(is_aborted).map(describe).collect()
    }

    /// Shown before its client asked for the commit, or although it never did.
    fn precommitted_reads(&self) -> Vec<String> {
        let early = self.live_reads.iter().filter(|(time, copy)| {
            let txn = self.txns.get(&copy.txn);
            let commit_us = txn.and_then(|txn| txn.commit_us);
            !txn.is_some_and(|txn| txn.aborted) && commit_us.is_none_or(|asked| *time < asked)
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
        let place = |copy: &CopiedRecord| (copy.partition, copy.offset);
        let places: BTreeMap<_, _> = self.copies.iter().map(|copy| (place(copy), copy)).collect();
        let moved =
            self.live_reads.iter().filter(|(_, seen)| places.get(&place(seen)) != Some(&seen));
        moved.map(|(_, copy)| describe(copy)).collect()
    }

    fn offset_regressions(&self) -> Vec<String> {
        let mut last = BTreeMap::new();
        let back = self.committed.iter().filter_map(|(partition, offset)| {
            let before = last.insert(*partition, *offset)?;
            (*offset < before).then(|| format!("{partition}: {offset} after {before}"))
        });
        back.collect()
    }
}

fn describe(copy: &CopiedRecord) -> String {
    let CopiedRecord { partition, offset, source, txn, .. } = copy;
    format!("{partition}/{offset}, a copy of {source} by {txn}")
}

/// Shows the checker a history with each anomaly planted: it must name every one.
pub fn self_check() -> Result<(), String> {
    let good = valid_history();
    good.check().map_err(|why| format!("a good history is refused: {why}"))?;
    type Injection = fn(&mut History);
    let planted: [(&str, Injection); 9] = [
        ("lost", |history| history.copies.retain(|copy| copy.txn != "t/1")),
        ("duplicate", |history| {
            let again = CopiedRecord { offset: 99, ..history.copies[3].clone() };
            history.copies.push(again);
        }),
        ("reordered", |history| history.copies.swap(2, 3)),
        ("aborted read", |history| history.copies[4].txn = "t/aborted".into()),
        ("precommitted read", |history| history.live_reads[2].0 = 5),
        ("torn transaction", |history| drop(history.copies.remove(6))),
        ("forgotten commit", |history| {
            history.txns.insert("t/9".into(), TxnLog { committed: true, ..TxnLog::default() });
        }),
        ("another record stands there", |history| history.live_reads[0].1.number = 77),
        ("offset regress", |history| history.committed.push((0, 0))),
    ];
    for (name, plant) in planted {
        let mut history = good.clone();
        plant(&mut history);
        match history.check() {
            Err(said) if said.contains(name) => {}
            said => return Err(format!("a history with `{name}` planted: {said:?}")),
        }
    }
    Ok(())
}

/// Twelve records, copied by three transactions; a fourth one was aborted.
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
