//! Checks the result of an idempotent load: every acknowledged record must be present exactly once
//! and in order.

use std::collections::BTreeMap;

/// A record's partition, offset and value. The producer counts the value up per partition.
pub type HistoryEntry = (i32, i64, u64);

pub fn parse(text: &str) -> Result<Vec<HistoryEntry>, String> {
    let line = |line: &str| {
        let mut fields = line.split(' ');
        let mut next = || fields.next().ok_or_else(|| format!("`{line}` is truncated"));
        let number = |word: &str| word.parse::<i64>().map_err(|e| format!("`{line}`: {e}"));
        Ok((number(next()?)? as i32, number(next()?)?, number(next()?)? as u64))
    };
    text.lines().map(line).collect()
}

/// # Errors
/// Reports the first anomaly of each kind: lost, replaced, duplicated or reordered records, and
/// offset gaps.
pub fn check(acked: &[HistoryEntry], stored: &[HistoryEntry]) -> Result<(), String> {
    let mut anomalies = Vec::new();
    let mut sorted: Vec<&HistoryEntry> = stored.iter().collect();
    sorted.sort_by_key(|(partition, offset, _)| (*partition, *offset));
    let number_at = |partition: &i32, offset: &i64| {
        let index = sorted.binary_search_by_key(&(*partition, *offset), |(p, o, _)| (*p, *o));
        index.ok().map(|index| sorted[index].2)
    };
    let lost = acked.iter().filter(|(p, o, _)| number_at(p, o).is_none());
    anomalies.extend(describe_first("lost", lost));
    let replaced = acked.iter().filter(|(p, o, n)| number_at(p, o).is_some_and(|m| m != *n));
    anomalies.extend(describe_first("replaced record", replaced));
    let mut last: BTreeMap<i32, (i64, u64)> = BTreeMap::new();
    let mut duplicates = Vec::new();
    let mut reordered = Vec::new();
    let mut gaps = Vec::new();
    for line @ (partition, offset, number) in stored {
        if let Some((previous_offset, previous)) = last.insert(*partition, (*offset, *number)) {
            match number {
                n if *n == previous => duplicates.push(line),
                n if *n < previous => reordered.push(line),
                _ => {}
            }
            if *offset != previous_offset + 1 {
                gaps.push(line);
            }
        }
    }
    anomalies.extend(describe_first("duplicate", duplicates.into_iter()));
    anomalies.extend(describe_first("out of order", reordered.into_iter()));
    anomalies.extend(describe_first("offset gap", gaps.into_iter()));
    if acked.is_empty() || stored.is_empty() {
        anomalies.push("nothing to check".into());
    }
    if anomalies.is_empty() { Ok(()) } else { Err(anomalies.join("; ")) }
}

fn describe_first<'a>(
    label: &str,
    mut lines: impl Iterator<Item = &'a HistoryEntry>,
) -> Option<String> {
    let (partition, offset, number) = lines.next()?;
    Some(format!("{label}: record {number} at {partition}/{offset} and {} more", lines.count()))
}

/// Verifies that [`check`] reports each kind of injected anomaly.
pub fn self_check() -> Result<(), String> {
    let valid: Vec<HistoryEntry> = (0..20).map(|n| (0, n, n as u64)).collect();
    check(&valid, &valid).map_err(|e| format!("a valid history was rejected: {e}"))?;
    let without =
        |index: usize| valid.iter().enumerate().filter(move |(i, _)| *i != index).map(|(_, l)| *l);
    let renumbered = |change: fn(&mut Vec<u64>)| -> Vec<HistoryEntry> {
        let mut numbers: Vec<u64> = (0..20).collect();
        change(&mut numbers);
        numbers.iter().enumerate().map(|(offset, number)| (0, offset as i64, *number)).collect()
    };
    let anomalies: [(&str, Vec<HistoryEntry>); 5] = [
        ("lost", without(7).collect()),
        ("offset gap", without(7).collect()),
        ("replaced record", renumbered(|numbers| numbers[7] = 99)),
        ("duplicate", renumbered(|numbers| numbers[8] = 7)),
        ("out of order", renumbered(|numbers| numbers.swap(7, 8))),
    ];
    for (name, history) in anomalies {
        match check(&valid, &history) {
            Err(report) if report.contains(name) => {}
            report => return Err(format!("injected `{name}` was missed: {report:?}")),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_injected_anomaly_is_reported() {
        super::self_check().unwrap();
    }
}
