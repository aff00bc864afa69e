//! Suggests the intended broker key for a misspelt name.

use std::sync::LazyLock;

use super::broker_keys;

/// How often each lowercase letter occurs in a name. All other bytes share index 0.
type LetterCounts = [u8; 32];

fn count_letters(name: &str) -> LetterCounts {
    let mut letters = LetterCounts::default();
    for byte in name.bytes() {
        let index = if byte.is_ascii_lowercase() { byte - b'a' + 1 } else { 0 };
        letters[usize::from(index)] = letters[usize::from(index)].saturating_add(1);
    }
    letters
}

/// All key names with their letter counts, shortest first.
static BY_LENGTH: LazyLock<Vec<(&'static str, LetterCounts)>> = LazyLock::new(|| {
    let mut names: Vec<_> = broker_keys().map(|key| (key.name, count_letters(key.name))).collect();
    names.sort_unstable_by_key(|(name, _)| name.len());
    names
});

/// The broker key that is closest in spelling to `name`, if it is close enough to suggest.
///
/// Another program's file can contain hundreds of unknown names, so candidates are prefiltered by
/// length and letter counts. A single edit changes each by at most one.
pub fn nearest_broker_key(name: &str) -> Option<&'static str> {
    let limit = max_edit_distance(name);
    let scored = candidates(name, limit).map(|known| (edit_distance(name, known), known));
    scored.filter(|(distance, _)| *distance <= limit).min().map(|(_, name)| name)
}

/// The largest number of edits that still counts as a typo.
fn max_edit_distance(name: &str) -> usize {
    (name.len() / 4).clamp(1, 4)
}

fn candidates(name: &str, limit: usize) -> impl Iterator<Item = &'static str> {
    let name_letters = count_letters(name);
    let start = BY_LENGTH.partition_point(|(known, _)| known.len() + limit < name.len());
    let len_max = name.len() + limit;
    let may_be_near = move |known: &LetterCounts| {
        let surplus = |a: &LetterCounts, b: &LetterCounts| -> usize {
            a.iter().zip(b).map(|(a, b)| usize::from(a.saturating_sub(*b))).sum()
        };
        surplus(&name_letters, known).max(surplus(known, &name_letters)) <= limit
    };
    let similar_length =
        BY_LENGTH[start..].iter().take_while(move |(known, _)| known.len() <= len_max);
    similar_length.filter(move |(_, letters)| may_be_near(letters)).map(|(known, _)| *known)
}

/// The number of byte insertions, deletions, substitutions and adjacent swaps between `a` and `b`.
fn edit_distance(a: &str, b: &str) -> usize {
    let a = a.as_bytes();
    let b = b.as_bytes();
    let mut second_last_row: Vec<usize> = Vec::new();
    let mut last_row: Vec<usize> = (0..=b.len()).collect();
    for i in 1..=a.len() {
        let mut row = vec![i; b.len() + 1];
        for j in 1..=b.len() {
            let substitution = last_row[j - 1] + usize::from(a[i - 1] != b[j - 1]);
            row[j] = substitution.min(last_row[j] + 1).min(row[j - 1] + 1);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                row[j] = row[j].min(second_last_row[j - 2] + 1);
            }
        }
        second_last_row = std::mem::replace(&mut last_row, row);
    }
    last_row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_key_suggests_the_intended_key() {
        #[rustfmt::skip]
        let table = [
            ("num.partition",             Some("num.partitions")),
            ("mum.partitions",            Some("num.partitions")),
            ("log.dris",                  Some("log.dirs")),
            ("advertized.listeners",      Some("advertised.listeners")),
            ("ottla.http.prot",           Some("ottla.http.port")),
            ("zookeeper.connect",         None),
            ("x",                         None),
        ];
        for (misspelt, intended) in table {
            assert_eq!(nearest_broker_key(misspelt), intended, "{misspelt}");
        }
    }

    #[test]
    fn prefilter_agrees_with_exhaustive_search() {
        let exhaustive_search = |name: &str| {
            let limit = max_edit_distance(name);
            let scored = broker_keys().map(|key| (edit_distance(name, key.name), key.name));
            scored.filter(|(distance, _)| *distance <= limit).min().map(|(_, name)| name)
        };
        let mut suggestions = 0;
        for (index, key) in broker_keys().enumerate().step_by(7) {
            let first_position = index % key.name.len();
            let edits = index % 6;
            let mut misspelt = key.name.as_bytes().to_vec();
            for edit in 0..edits {
                let position = (first_position + 3 * edit) % (misspelt.len() - 1);
                match (index + edit) % 4 {
                    0 => misspelt.swap(position, position + 1),
                    1 => _ = misspelt.remove(position),
                    2 => misspelt.insert(position, b'X'),
                    _ => misspelt[position] = b'e',
                }
            }
            let misspelt = String::from_utf8(misspelt).unwrap();
            let closest = nearest_broker_key(&misspelt);
            assert_eq!(closest, exhaustive_search(&misspelt), "{misspelt}");
            suggestions += usize::from(closest.is_some());
        }
        assert!(suggestions > 20, "{suggestions}");
    }

    /// Each comparison takes microseconds. Comparing every key with every name in another program's
    /// file would add half a second to startup.
    #[test]
    fn prefilter_leaves_few_candidates_for_unrelated_names() {
        let candidate_count = |name: &str| candidates(name, max_edit_distance(name)).count();
        let unrelated =
            (0..400).map(|index| format!("some.other.{}.setting.{index}", index * 31 % 17));
        let max_count = unrelated.map(|name| candidate_count(&name)).max();
        assert!(max_count < Some(4), "{max_count:?}");
    }
}
