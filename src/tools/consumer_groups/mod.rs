//! `kafka-consumer-groups`: lists, describes and deletes consumer groups, and edits their offsets.

mod command_line;
mod delete;
mod describe;
mod group;
mod partitions;
mod plan;
mod reset;
mod time;

use std::fmt::Display;
use std::time::Duration;

use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::protocol::StrBytes;

use super::admin::{Admin, str_bytes};
use super::columns::{Columns, width};
use super::options::Options;
use super::{Exception, Output, ToolError, ToolResult, groups, java};
use ottla_coordinator::check_subscription_pattern;

const TYPES: &[&str] = &["Consumer", "Classic"];
#[rustfmt::skip]
const STATES: &[&str] =
    &["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];
/// The minimum width of most columns.
const WIDTH: usize = 15;

/// Like Kafka's tool, this one exits with 1 only for a mistake in the command line. Any other
/// failure is a line on stdout that begins with `Error:`, and the exit code is 0.
pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = command_line::parse(arguments, out)?;
    match run(&options, out) {
        Err(ToolError::Exception(exception)) => {
            let cause = &exception.message;
            print_error(format!("Executing consumer group command failed due to {cause}"), out)?;
            out.warn(exception);
            Ok(())
        }
        result => result,
    }
}

fn run(options: &Options, out: &mut Output) -> ToolResult {
    if let Some(regex) = options.value("validate-regex")? {
        return match check_subscription_pattern(regex) {
            Ok(()) => writeln!(out, "The regular expression `{regex}` is valid."),
            Err(error) => writeln!(out, "The regular expression `{regex}` is invalid: {error}."),
        };
    }
    let admin = &mut Admin::from_options(options).map_err(|error| match error {
        ToolError::Exception(cause) if cause.class.starts_with("java.") => unchecked(cause).into(),
        other => groups::creation_failure(other, out).map_or_else(|error| error, ToolError::from),
    })?;
    let timeout_ms: u32 = options.number("timeout")?.unwrap_or(30_000);
    admin.set_timeout(Duration::from_millis(timeout_ms.into()));
    if options.has("list") && options.count(&["state", "type"]) > 0 {
        return list_with_details(admin, options, out);
    }
    if options.has("delete-offsets") {
        return delete::offsets(admin, options, out);
    }
    let ids = group_ids(admin, options)?;
    if options.has("describe") {
        describe::run(admin, &ids, options, out)
    } else if options.has("delete") {
        delete::groups(admin, &ids, out)
    } else if options.has("reset-offsets") {
        reset::run(admin, &ids, options, out)
    } else {
        ids.iter().try_for_each(|id| writeln!(out, "{id}"))
    }
}

/// Returns the `--group` values, or else all consumer groups, in Java's hash order.
fn group_ids(admin: &mut Admin, options: &Options) -> Result<Vec<String>, Exception> {
    if !options.has("group") {
        let groups = list(admin, &ListGroupsRequest::default()).map_err(unchecked)?;
        return Ok(groups.iter().map(|group| group.group_id.to_string()).collect());
    }
    let distinct: indexmap::IndexSet<&str> = options.values("group").into_iter().collect();
    let mut ids: Vec<String> = distinct.into_iter().map(str::to_owned).collect();
    java::sort_in_hash_order(&mut ids, |id| java::string_hash(id));
    Ok(ids)
}

fn list(admin: &mut Admin, request: &ListGroupsRequest) -> Result<Vec<ListedGroup>, Exception> {
    groups::list(admin, request, |group| groups::is_consumer_protocol(&group.protocol_type))
        .map_err(Exception::into_execution_exception)
}

fn list_with_details(admin: &mut Admin, options: &Options, out: &mut Output) -> ToolResult {
    let filter = |option: &str, noun: &str, names: &[&'static str]| -> ToolResult<Vec<StrBytes>> {
        let list = options.value(option)?.unwrap_or_default();
        let words = list.split_terminator(',');
        let filter = words.map(|word| groups::canonical_name(names, word.trim()).map(str_bytes));
        filter.collect::<Option<_>>().ok_or_else(|| {
            let names = names.join(", ");
            options
                .usage_error(format!("Invalid {noun} list '{list}'. Valid {option}s are: {names}"))
        })
    };
    let request = ListGroupsRequest::default()
        .with_types_filter(filter("type", "types", TYPES)?)
        .with_states_filter(filter("state", "state", STATES)?);
    let groups = list(admin, &request)?;
    let name = |names, word| groups::canonical_name(names, word).unwrap_or("Unknown");
    let widest = groups.iter().map(|group| width(&group.group_id)).fold(WIDTH, usize::max);
    let mut columns = Columns::new(&groups);
    columns.add_fixed("GROUP", widest + 10, |group| group.group_id.as_str());
    if options.has("type") {
        columns.add_fixed("TYPE", 20, |group| name(TYPES, group.group_type.as_str()));
    }
    if options.has("state") {
        columns.add_fixed("STATE", 20, |group| name(STATES, group.group_state.as_str()));
    }
    columns.print(out)
}

fn print_error(message: impl Display, out: &mut Output) -> ToolResult {
    writeln!(out, "\nError: {message}")
}

fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Wraps a checked exception as Kafka's tool does, which makes its class name appear on stdout.
fn unchecked(cause: Exception) -> Exception {
    Exception::new("java.lang.RuntimeException", cause)
}

/// Like [`unchecked`], for a failed admin call.
fn unchecked_call(cause: Exception) -> Exception {
    unchecked(cause.into_execution_exception())
}
