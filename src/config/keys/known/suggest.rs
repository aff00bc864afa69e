//! Suggests the intended broker key for a misspelt name.

use super::broker_keys;
use crate::TopicConfig;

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

/// The broker key that is closest in spelling to `name`, if it is close enough to suggest. For a
/// topic's key, it is the one that sets its default.
///
/// Another program's file can contain hundreds of unknown names, and comparing each with every key
/// would add half a second to startup. So a cheap lower bound sorts most keys out first.
pub fn nearest_broker_key(name: &str) -> Option<&'static str> {
    if let Some(key) = TopicConfig::KEYS.iter().find(|key| key.name == name) {
        return key.broker_synonym;
    }
    let limit = max_edit_distance(name);
    let scored = candidates(name, limit).map(|known| (strsim::osa_distance(name, known), known));
    scored.filter(|(distance, _)| *distance <= limit).min().map(|(_, name)| name)
}

/// The largest number of edits that still counts as a typo.
fn max_edit_distance(name: &str) -> usize {
    (name.len() / 4).clamp(1, 4)
}

/// A single edit changes the length, and the surplus of letters on either side, by at most one.
fn candidates(name: &str, limit: usize) -> impl Iterator<Item = &'static str> {
    let letters = count_letters(name);
    let surplus = |a: &LetterCounts, b: &LetterCounts| -> usize {
        a.iter().zip(b).map(|(a, b)| usize::from(a.saturating_sub(*b))).sum()
    };
    let names = broker_keys().map(|key| key.name);
    names.filter(move |known| known.len().abs_diff(name.len()) <= limit).filter(move |known| {
        let known = count_letters(known);
        surplus(&letters, &known).max(surplus(&known, &letters)) <= limit
    })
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
            ("flush.messages",            Some("log.flush.interval.messages")),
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
            let scored = broker_keys().map(|key| (strsim::osa_distance(name, key.name), key.name));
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

    #[test]
    fn prefilter_leaves_few_candidates_for_unrelated_names() {
        let candidate_count = |name: &str| candidates(name, max_edit_distance(name)).count();
        let unrelated =
            (0..400).map(|index| format!("some.other.{}.setting.{index}", index * 31 % 17));
        let max_count = unrelated.map(|name| candidate_count(&name)).max();
        assert!(max_count < Some(4), "{max_count:?}");
    }
}
