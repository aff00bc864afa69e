//! `kafka-consumer-groups`, `kafka-share-groups` and `kafka-streams-groups`: they list, describe and
//! delete groups, and edit their offsets. Each has its own views; the other actions are common, and
//! ask `kind` for what differs. `application_reset` is a tool of its own, made of the same parts.

pub mod application_reset;
mod command_line;
mod delete;
mod describe;
mod group;
mod kind;
mod partitions;
mod plan;
mod reset;
pub mod share_offsets;
mod share_views;
mod streams_topics;
mod streams_views;
mod time;

use std::fmt::Display;
use std::time::Duration;

use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::protocol::StrBytes;

use super::admin::{Admin, str_bytes};
use super::columns::{Columns, width};
use super::options::Options;
use super::{Exception, Output, ToolError, ToolResult, groups, java};
use kind::GroupKind;
use ottla_coordinator::check_subscription_pattern;

const TYPES: &[&str] = &["Consumer", "Classic"];
/// The minimum width of most columns.
const WIDTH: usize = 15;

pub fn consumer_main(arguments: &[String], out: &mut Output) -> ToolResult {
    main(GroupKind::Consumer, arguments, out)
}

pub fn share_main(arguments: &[String], out: &mut Output) -> ToolResult {
    main(GroupKind::Share, arguments, out)
}

pub fn streams_main(arguments: &[String], out: &mut Output) -> ToolResult {
    main(GroupKind::Streams, arguments, out)
}

/// As in Kafka, a failure other than a mistake in the command line is a line on stdout that begins
/// with `Error:`, after which only the tool for streams groups exits with 1.
fn main(kind: GroupKind, arguments: &[String], out: &mut Output) -> ToolResult {
    let options = command_line::parse(kind, arguments, out)?;
    match run(kind, &options, out) {
        Err(ToolError::Exception(exception)) => {
            let (name, cause) = (kind.name(), &exception.message);
            print_error(format!("Executing {name} group command failed due to {cause}"), out)?;
            out.warn(exception);
            if kind == GroupKind::Streams { Err(ToolError::Exit(1)) } else { Ok(()) }
        }
        result => result,
    }
}

fn run(kind: GroupKind, options: &Options, out: &mut Output) -> ToolResult {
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
        return list_with_details(kind, admin, options, out);
    }
    if options.has("delete-offsets") {
        return match kind {
            GroupKind::Share => share_offsets::delete(admin, options, out),
            _ => delete::offsets(kind, admin, options, out),
        };
    }
    let ids = group_ids(kind, admin, options)?;
    if options.has("describe") {
        match kind {
            GroupKind::Consumer => describe::run(admin, &ids, options, out),
            GroupKind::Share => share_views::run(admin, &ids, options, out),
            GroupKind::Streams => streams_views::run(admin, &ids, options, out),
        }
    } else if options.has("delete") {
        delete::groups(kind, admin, &ids, options, out)
    } else if options.has("reset-offsets") {
        reset::run(kind, admin, &ids, options, out)
    } else {
        ids.iter().try_for_each(|id| writeln!(out, "{id}"))
    }
}

/// Returns the `--group` values, or else all groups of the kind, in Java's hash order.
fn group_ids(
    kind: GroupKind,
    admin: &mut Admin,
    options: &Options,
) -> Result<Vec<String>, Exception> {
    if !options.has("group") {
        let groups = kind.list(admin, ListGroupsRequest::default()).map_err(unchecked)?;
        return Ok(groups.iter().map(|group| group.group_id.to_string()).collect());
    }
    let distinct: indexmap::IndexSet<&str> = options.values("group").into_iter().collect();
    let mut ids: Vec<String> = distinct.into_iter().map(str::to_owned).collect();
    java::sort_in_hash_order(&mut ids, |id| java::string_hash(id));
    Ok(ids)
}

fn list_with_details(
    kind: GroupKind,
    admin: &mut Admin,
    options: &Options,
    out: &mut Output,
) -> ToolResult {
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
        .with_states_filter(filter("state", "state", kind.states())?);
    let groups = kind.list(admin, request)?;
    let name = |names, word| groups::canonical_name(names, word).unwrap_or("Unknown");
    let widest = groups.iter().map(|group| width(&group.group_id)).fold(WIDTH, usize::max);
    let mut columns = Columns::new(&groups);
    let (margin, state_width) = if kind == GroupKind::Consumer { (10, 20) } else { (0, 0) };
    columns.add_fixed("GROUP", widest + margin, |group| group.group_id.as_str());
    if options.has("type") {
        columns.add_fixed("TYPE", 20, |group| name(TYPES, group.group_type.as_str()));
    }
    if options.has("state") {
        columns.add_fixed("STATE", state_width, |group| {
            name(kind.states(), group.group_state.as_str())
        });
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
