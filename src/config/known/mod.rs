//! All broker keys of Kafka 4.4: those honoured, which have typed fields, and the others, which
//! are known so that a configuration made for Kafka starts and its owner is told.

mod later;
mod security;
mod tuning;

use std::sync::LazyLock;

use hashbrown::HashMap;

use super::broker::honoured_keys;
use super::key::ConfigKey;

/// Rows of keys without a typed field. The table's doc is the reason that an operator is told.
macro_rules! other_keys {
    (
        #[doc = $doc:literal] $table:ident, $honour:ident;
        $($name:literal: $kind:ident = $default:tt, $valid:expr, $dynamic:ident
            $(, $flag:ident $($reason:literal)?)?;)+
    ) => {
        #[doc = $doc]
        pub(super) const $table: &[$crate::config::ConfigKey] = &[
            $($crate::config::ConfigKey {
                name: $name,
                config_type: $crate::config::ConfigType::$kind,
                default: $crate::config::table::fallback!($default),
                validator: {
                    use $crate::config::key::Validator::*;
                    $valid
                },
                update_mode: $crate::config::UpdateMode::$dynamic,
                support: $crate::config::known::honour!($honour $($flag $($reason)?)?),
                is_internal: $crate::config::table::is_internal!($($flag)?),
                broker_synonym: None,
                doc: $doc,
            },)+
        ];
    };
}

macro_rules! honour {
    ($honour:ident) => {
        $crate::config::KeySupport::$honour
    };
    ($honour:ident internal) => {
        $crate::config::KeySupport::$honour
    };
    ($honour:ident refused $reason:literal) => {
        $crate::config::KeySupport::Refused($reason)
    };
}

pub(super) use {honour, other_keys};

other_keys! {
    /// Providers of the variables in static values, separated by commas.
    LOADING, Yes;

    "config.providers": List = "", Any, ClusterWide;
}

/// Honoured keys that a listener may have a value of its own for, behind `listener.name.<name>.`.
pub(super) const LISTENER_KEYS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

/// The throttles, which Kafka has in a table of their own and describes without a default.
pub(super) const THROTTLE_KEYS: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Settings of Kafka's own authorizer, which are no rows of its table.
const AUTHORIZER_KEYS: &[&str] = &["super.users", "allow.everyone.if.no.acl.found"];

/// Every broker key of Kafka 4.4 and Ottla's own.
pub fn broker_keys() -> impl Iterator<Item = &'static ConfigKey> {
    let others = [
        later::LATER,
        later::REMOTE,
        later::THROTTLES,
        later::CLUSTER,
        later::POLICIES,
        tuning::SOCKET_BUFFERS,
        tuning::SNAPSHOTS,
        LOADING,
        security::SECURITY,
        tuning::TUNING,
    ];
    honoured_keys().chain(others.into_iter().flatten())
}

/// By name; made once of the tables, which never change.
static BY_NAME: LazyLock<HashMap<&'static str, &'static ConfigKey>> =
    LazyLock::new(|| broker_keys().map(|key| (key.name, key)).collect());

/// The row of a broker key, or of the key behind a `listener.name.<listener>.` prefix.
pub fn broker_key(name: &str) -> Option<&'static ConfigKey> {
    BY_NAME.get(strip_listener_prefix(name)).copied()
}

/// The key behind a `listener.name.<listener>.` prefix; without one, `name` itself.
pub(super) fn strip_listener_prefix(name: &str) -> &str {
    let prefixed = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    prefixed.map_or(name, |(_, key)| key)
}

/// Whether `name` belongs to a plug-in of Kafka's (authorizer, tiered storage), and is thus no
/// mistake although no table has it.
pub(super) fn is_plugin_key(name: &str) -> bool {
    AUTHORIZER_KEYS.contains(&name)
        || name.starts_with("rsm.config.")
        || name.starts_with("rlmm.config.")
}

/// How often each letter is in a name; all that is no small letter counts as one.
type LetterCounts = [u8; 32];

fn count_letters(name: &str) -> LetterCounts {
    let mut letters = LetterCounts::default();
    for byte in name.bytes() {
        let at = if byte.is_ascii_lowercase() { byte - b'a' + 1 } else { 0 };
        letters[usize::from(at)] = letters[usize::from(at)].saturating_add(1);
    }
    letters
}

/// All names with their letters, the shortest first.
static BY_LENGTH: LazyLock<Vec<(&'static str, LetterCounts)>> = LazyLock::new(|| {
    let mut names: Vec<_> = broker_keys().map(|key| (key.name, count_letters(key.name))).collect();
    names.sort_unstable_by_key(|(name, _)| name.len());
    names
});

/// The known broker key whose spelling is nearest to `name`, if it is near enough to be meant.
///
/// A file made for something else may hold hundreds of names: only those few known ones are
/// compared that can be near by their length and letters, since no edit changes either by more than
/// one.
pub fn nearest_broker_key(name: &str) -> Option<&'static str> {
    let limit = max_edit_distance(name);
    let near = candidates(name, limit).map(|known| (edit_distance(name, known), known));
    near.filter(|(distance, _)| *distance <= limit).min().map(|(_, name)| name)
}

/// Edits that may lie between what was written and what was meant.
fn max_edit_distance(name: &str) -> usize {
    (name.len() / 4).clamp(1, 4)
}

fn candidates(name: &str, limit: usize) -> impl Iterator<Item = &'static str> {
    let own = count_letters(name);
    let from = BY_LENGTH.partition_point(|(known, _)| known.len() + limit < name.len());
    let longest = name.len() + limit;
    let may_be_near = move |known: &LetterCounts| {
        let more = |a: &LetterCounts, b: &LetterCounts| -> usize {
            a.iter().zip(b).map(|(a, b)| usize::from(a.saturating_sub(*b))).sum()
        };
        more(&own, known).max(more(known, &own)) <= limit
    };
    let like_it = BY_LENGTH[from..].iter().take_while(move |(known, _)| known.len() <= longest);
    like_it.filter(move |(_, letters)| may_be_near(letters)).map(|(known, _)| *known)
}

/// Edit distance (insert, delete, replace, swap of neighbours) in bytes.
fn edit_distance(a: &str, b: &str) -> usize {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    let mut before: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=b.len()).collect();
    for i in 1..=a.len() {
        let mut row = vec![i; b.len() + 1];
        for j in 1..=b.len() {
            let replaced = last[j - 1] + usize::from(a[i - 1] != b[j - 1]);
            row[j] = replaced.min(last[j] + 1).min(row[j - 1] + 1);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                row[j] = row[j].min(before[j - 2] + 1);
            }
        }
        before = std::mem::replace(&mut last, row);
    }
    last[b.len()]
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
        for (written, meant) in table {
            assert_eq!(nearest_broker_key(written), meant, "{written}");
        }
    }

    /// What [`nearest_broker_key`] leaves out before it compares changes no answer.
    #[test]
    fn prefilter_agrees_with_exhaustive_search() {
        let plain = |name: &str| {
            let limit = max_edit_distance(name);
            let near = broker_keys().map(|key| (edit_distance(name, key.name), key.name));
            near.filter(|(distance, _)| *distance <= limit).min().map(|(_, name)| name)
        };
        let mut found = 0;
        for (at, key) in broker_keys().enumerate().step_by(7) {
            let (cut, edits) = (at % key.name.len(), at % 6);
            let mut written = key.name.as_bytes().to_vec();
            for edit in 0..edits {
                let place = (cut + 3 * edit) % (written.len() - 1);
                match (at + edit) % 4 {
                    0 => written.swap(place, place + 1),
                    1 => _ = written.remove(place),
                    2 => written.insert(place, b'X'),
                    _ => written[place] = b'e',
                }
            }
            let written = String::from_utf8(written).unwrap();
            let near = nearest_broker_key(&written);
            assert_eq!(near, plain(&written), "{written}");
            found += usize::from(near.is_some());
        }
        assert!(found > 20, "{found}");
    }

    /// Each comparison of two spellings costs microseconds, and all keys with each of a file that
    /// is another program's would cost the start half a second.
    #[test]
    fn prefilter_leaves_few_candidates_for_unrelated_names() {
        let compared = |name: &str| candidates(name, max_edit_distance(name)).count();
        let foreign = (0..400).map(|at| format!("some.other.{}.setting.{at}", at * 31 % 17));
        let most = foreign.map(|name| compared(&name)).max();
        assert!(most < Some(4), "{most:?}");
    }

    #[test]
    fn no_key_is_in_two_tables() {
        let mut names: Vec<_> = broker_keys().map(|key| key.name).collect();
        names.sort_unstable();
        let twice: Vec<_> = names.windows(2).filter(|pair| pair[0] == pair[1]).collect();
        assert!(twice.is_empty(), "{twice:?}");
    }
}
