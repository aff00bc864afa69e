//! `--describe`.

use serde::Serialize;

use super::link::Selection;
use super::target::{self, partitions_of};
use crate::admin::Admin;
use crate::columns::Columns;
use crate::options::Options;
use crate::{Output, ToolError, ToolResult};

#[derive(Serialize)]
struct Row<'a> {
    topic: String,
    partition: i32,
    state: &'static str,
    lag: Option<i64>,
    age_ms: Option<i64>,
    reason: Option<&'a str>,
}

pub fn run(
    admin: &mut Admin,
    selection: &Selection,
    options: &Options,
    out: &mut Output,
) -> ToolResult {
    let copies = target::describe(admin, selection)?;
    let known = |number: i64| (number >= 0).then_some(number);
    let rows = partitions_of(&copies).filter(|it| it.1.is_closed).map(|(name, row)| Row {
        topic: name.topic.to_string(),
        partition: name.partition,
        state: if row.failure.is_some() { "FAILED" } else { "MIRRORING" },
        lag: known(row.lag),
        age_ms: known(row.age_ms),
        reason: row.failure.as_deref(),
    });
    let rows = Vec::from_iter(rows);
    if options.has("json") {
        return writeln!(out, "{}", serde_json::to_string(&rows).map_err(ToolError::message)?);
    }
    if rows.is_empty() {
        return writeln!(out, "No topic is being mirrored.");
    }
    let text = |number: Option<i64>| number.map_or("-".to_owned(), |it| it.to_string());
    let mut columns = Columns::new(&rows);
    columns.add_fitted("TOPIC", |row| &row.topic);
    columns.add_fitted("PARTITION", |row| row.partition);
    columns.add_fitted("STATE", |row| row.state);
    columns.add_fitted("LAG", |row| text(row.lag));
    columns.add_fitted("AGE-MS", |row| text(row.age_ms));
    columns.add_fixed("REASON", 0, |row| row.reason.unwrap_or("-").replace(char::is_control, " "));
    columns.print(out)
}
