//! Merges the metrics pages of the nodes that share a process.

use std::fmt::Write;

use indexmap::IndexMap;

/// The lines of one metric family. The text format wants them together, after a single header.
#[derive(Default)]
struct MergedFamily {
    header: String,
    series: String,
    first_node_id: i32,
}

/// Joins rendered pages, and gives each series the id of its node as the label `node_id`. The
/// `process_*` series are the same on every page, so they appear once and without it.
pub fn merge_node_pages(pages: impl Iterator<Item = (i32, String)>) -> String {
    let mut families = IndexMap::<String, MergedFamily>::new();
    for (node_id, page) in pages {
        let mut index = 0;
        for line in page.lines() {
            if let Some(help) = line.strip_prefix("# HELP ") {
                let entry = families.entry(help.split(' ').next().unwrap_or(help).to_owned());
                index = entry.index();
                entry.or_insert(MergedFamily { first_node_id: node_id, ..Default::default() });
            }
            if let Some((_, family)) = families.get_index_mut(index) {
                family.add(node_id, line);
            }
        }
    }
    families.into_values().flat_map(|family| [family.header, family.series]).collect()
}

impl MergedFamily {
    fn add(&mut self, node_id: i32, line: &str) {
        let is_first = node_id == self.first_node_id;
        let (name, rest) = line.split_at(line.find(['{', ' ']).unwrap_or(0));
        // Writing to a `String` cannot fail.
        let _ = match (name, rest.strip_prefix('{')) {
            ("#", _) if is_first => writeln!(self.header, "{line}"),
            _ if name.starts_with("process_") && is_first => writeln!(self.series, "{line}"),
            _ if name == "#" || name.starts_with("process_") => Ok(()),
            (_, Some(rest)) => writeln!(self.series, "{name}{{node_id=\"{node_id}\",{rest}"),
            (_, None) => writeln!(self.series, "{name}{{node_id=\"{node_id}\"}}{rest}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_family_stays_together_and_its_series_name_their_node() {
        let header = |name: &str| format!("# HELP {name} Text.\n# TYPE {name} gauge\n");
        let [a, b, process] = ["a", "b", "process_x"].map(header);
        let first = format!("{a}a 1\n{process}process_x 5\n");
        let second = format!("{a}a{{topic=\"t {{\"}} 2\n{b}b 3\n{process}process_x 6\n");
        let expected = format!(
            "{a}a{{node_id=\"1\"}} 1\na{{node_id=\"3\",topic=\"t {{\"}} 2\n\
             {process}process_x 5\n{b}b{{node_id=\"3\"}} 3\n"
        );
        assert_eq!(merge_node_pages([(1, first), (3, second)].into_iter()), expected);
    }
}
