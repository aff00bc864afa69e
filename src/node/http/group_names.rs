//! Keeps the names of groups on a secured broker's `/metrics` from scrapers that have not logged in.
//! Each group gets an alias, so that all series stay, and with them the alerts and the dashboard.

use std::collections::BTreeMap;
use std::fmt::Write;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use ottla_base::env::Random;
use ottla_base::telemetry::Scrape;

/// The second is in the metrics that clients push.
const GROUP_LABELS: [&str; 2] = ["group=", "group_id="];
const ALIAS_BYTES: usize = 8;

/// Its key is secret, so that nobody can try out names.
#[derive(Clone, Copy)]
pub struct GroupAliases(Uuid);

/// The pieces of a page that are sent in place of its own, by their index.
#[derive(Default)]
pub struct Replacements {
    pub pieces: BTreeMap<usize, Bytes>,
    pub growth_bytes: isize,
}

impl GroupAliases {
    pub fn random() -> Self {
        Self(Random::Os.uuid())
    }

    /// It reads the whole page, so it belongs on the blocking pool.
    pub fn replacements(self, page: &Scrape) -> Replacements {
        let mut replacements = Replacements::default();
        for (index, piece) in (0..).map_while(|index| page.render_piece(index)).enumerate() {
            let text = String::from_utf8_lossy(&piece);
            if GROUP_LABELS.iter().any(|label| text.contains(label)) {
                let mut concealed = String::with_capacity(text.len());
                text.split_inclusive('\n').for_each(|line| self.push_line(&mut concealed, line));
                replacements.growth_bytes += concealed.len() as isize - piece.len() as isize;
                replacements.pieces.insert(index, concealed.into());
            }
        }
        replacements
    }

    fn push_line(self, out: &mut String, line: &str) {
        let mut is_escaped = false;
        let is_quote = |character| {
            let is_quote = character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            is_quote
        };
        // The parts are outside and inside of quotes in turn.
        let mut is_group = false;
        for (index, part) in line.split(is_quote).enumerate() {
            if index > 0 {
                out.push('"');
            }
            if is_group {
                out.push_str("hidden-");
                let hash = Sha256::new_with_prefix(self.0).chain_update(part).finalize();
                hash[..ALIAS_BYTES].iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
            } else {
                out.push_str(part);
            }
            let label = part.rsplit(['{', ',']).next().unwrap_or_default();
            is_group = index % 2 == 0 && GROUP_LABELS.contains(&label);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_replaced_whatever_it_and_its_neighbours_contain() {
        let aliases = GroupAliases::random();
        let conceal = |name: &str| {
            let line = format!("lag{{a=\",group=\",group=\"{name}\",topic=\"t\"}} 3\n");
            let replacements = aliases.replacements(&line.clone().into());
            let text = str::from_utf8(&replacements.pieces[&0]).unwrap().to_owned();
            assert_eq!(line.len() as isize + replacements.growth_bytes, text.len() as isize);
            let alias = text.strip_prefix("lag{a=\",group=\",group=\"hidden-").unwrap();
            u64::from_str_radix(alias.strip_suffix("\",topic=\"t\"} 3\n").unwrap(), 16).unwrap()
        };
        assert_eq!(conceal("é"), conceal("é"));
        assert_ne!(conceal(r#"a\",b=\"secret"#), conceal(r"secret\\"));
    }
}
