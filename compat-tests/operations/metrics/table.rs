//! Keeps the pages of several nodes and moments in one table: a line for each series, with a column
//! for each page, and `-` where a page lacks the series.

use super::compare::parse_families;
use std::collections::BTreeMap;

const HEAD: &str = "# COLUMNS ";
const MISSING: &str = "-";
const IS_ACTIVE: &str = "\nkafka_controller_kafkacontroller_activecontrollercount 1";
/// Any node may win an election, so in these families a stage's first column is the active
/// controller's, and the others follow by id.
const QUORUM_PREFIXES: [&str; 2] = ["kafka_controller_", "kafka_server_raft_metrics_"];

/// The pages of the nodes that run in one stage, in the order of their ids.
pub struct Scrape {
    pub stage: &'static str,
    pub pages: Vec<String>,
}

/// `keep` is asked about each family's name, and each series.
pub fn tabulate(scrapes: &[Scrape], keep: impl Fn(&str) -> bool) -> Result<String, String> {
    let width = scrapes.iter().map(|scrape| scrape.pages.len()).sum();
    let mut columns = Vec::new();
    let mut families: BTreeMap<_, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
    for Scrape { stage, pages } in scrapes {
        let first = columns.len();
        columns.extend((1..=pages.len()).map(|node| format!("{stage}-{node}")));
        let active = pages.iter().position(|page| page.contains(IS_ACTIVE)).unwrap_or(0);
        for (node, page) in pages.iter().enumerate() {
            for (name, family) in parse_families(page)?.into_iter().filter(|(name, _)| keep(name)) {
                let is_of_quorum = QUORUM_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
                let place = match is_of_quorum {
                    true if node == active => 0,
                    true if node < active => node + 1,
                    _ => node,
                };
                let rows = families.entry((name, family.kind)).or_default();
                for (series, value) in family.series.into_iter().filter(|(key, _)| keep(key)) {
                    let row = rows.entry(series).or_insert_with(|| vec![MISSING.into(); width]);
                    row[first + place] = value.to_string();
                }
            }
        }
    }
    let mut table = format!("{HEAD}{}\n", columns.join(" "));
    for ((name, kind), rows) in families {
        table += &format!("# TYPE {name} {kind}\n");
        table.extend(rows.iter().map(|(series, row)| format!("{series} {}\n", row.join(" "))));
    }
    Ok(table)
}

/// Turns a table into one page, whose series end with `@` and their column. Only the columns of
/// `stage` are taken.
pub fn to_page(table: &str, stage: &str) -> Result<String, String> {
    let head = table.lines().find_map(|line| line.strip_prefix(HEAD));
    let columns: Vec<&str> = head.ok_or("the table names no columns")?.split(' ').collect();
    let mut page = String::new();
    for line in table.lines() {
        if line.starts_with('#') {
            page += &format!("{line}\n");
            continue;
        }
        let mut cells: Vec<&str> = line.rsplitn(columns.len() + 1, ' ').collect();
        let series = cells.pop().filter(|_| cells.len() == columns.len());
        let series = series.ok_or_else(|| format!("`{line}` lacks a column"))?;
        for (column, value) in columns.iter().zip(cells.into_iter().rev()) {
            if value != MISSING && column.starts_with(stage) {
                page += &format!("{series}@{column} {value}\n");
            }
        }
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suites::metrics::compare::compare_pages;
    use crate::verdict::Verdict;

    /// Two nodes, each with whether it is the active controller and how many partitions it leads.
    fn page(nodes: [(u8, u8); 2]) -> String {
        let pages = nodes.map(|(active, led)| {
            let name = "kafka_controller_kafkacontroller_activecontrollercount";
            format!("\n# TYPE {name} gauge\n{name} {active}\n# TYPE led gauge\nled {led}\n")
        });
        let scrape = Scrape { stage: "whole", pages: pages.into() };
        to_page(&tabulate(&[scrape], |_| true).unwrap(), "").unwrap()
    }

    #[test]
    fn brokers_are_compared_by_id_and_controllers_by_role() {
        for (ottla, differences, is_match) in [
            ([(0, 4), (1, 5)], "", true),
            ([(1, 4), (1, 5)], "", false),
            ([(1, 5), (0, 4)], "", false),
            ([(1, 5), (0, 4)], "any led", true),
            ([(1, 4), (0, 6)], "any led@whole-2", true),
            ([(1, 4), (0, 6)], "any led@whole-1", false),
            ([(1, 4), (0, 5)], "any led@whole-3", false),
        ] {
            let tests = compare_pages(&page([(1, 4), (0, 5)]), &page(ottla), differences, "");
            let passes = tests.unwrap().iter().all(|test| test.verdict == Verdict::Pass);
            assert_eq!(passes, is_match, "{ottla:?} with `{differences}`");
        }
    }
}
