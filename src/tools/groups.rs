//! `kafka-groups`: lists the groups of every type.

use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use super::admin::{Admin, RequestTarget, str_bytes};
use super::columns::{pad, width};
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::output::warn;
use super::{Exception, Output, ToolError, ToolResult, java};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("list", "List the groups."),
    value("group-type", "TYPE", "Only groups of this type: classic, consumer, share or streams."),
    value("protocol", "PROTOCOL", "Only groups with this protocol type, such as connect."),
    flag("consumer", "Only groups of consumers, whether their type is classic or consumer."),
    flag("share", "Only share groups."),
    flag("streams", "Only streams groups."),
];

const KAFKA_EXCEPTION: &str = "org.apache.kafka.common.KafkaException";
const TYPES: &[&str] = &["Classic", "Consumer", "Share", "Streams"];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse("Lists the groups of every type.", OPTIONS, arguments, out)?;
    let message = "Missing required option(s) [bootstrap-server]";
    options.ensure(options.has("bootstrap-server"), message)?;
    options.ensure(options.has("list"), "Command must include exactly one action: --list.")?;
    let shorthand = ["share", "streams"].into_iter().find(|name| options.has(name));
    let invalid_type = || ToolError::illegal_argument("--group-type must be a valid group type.");
    let group_type = options.value("group-type")?.or(shorthand);
    let group_type =
        group_type.map(|name| canonical_name(TYPES, name).ok_or_else(invalid_type)).transpose()?;
    let protocol = options.value("protocol")?;
    options.exclude("consumer", &["group-type", "protocol", "share", "streams"])?;
    options.exclude("share", &["group-type", "protocol", "streams"])?;
    options.exclude("streams", &["group-type", "protocol"])?;

    let groups = match Admin::from_options(&options) {
        Ok(mut admin) => list(&mut admin, &ListGroupsRequest::default(), |_| true),
        Err(error) => Err(creation_failure(error, out)?),
    };
    let mut groups = match groups {
        Ok(groups) => groups,
        Err(exception) => {
            writeln!(out, "Error while executing groups command : {}", exception.message)?;
            return Err(exception.into());
        }
    };
    groups.retain(|group| {
        group_type.is_none_or(|name| name == group.group_type.as_str())
            && protocol.is_none_or(|name| name == group.protocol_type.as_str())
            && (!options.has("consumer") || is_consumer_protocol(&group.protocol_type))
    });
    print(&groups, out)
}

/// If Java's admin client would reject a setting, prints the cause to stderr and returns the
/// exception that the client throws. Any other error is propagated.
pub(super) fn creation_failure(error: ToolError, out: &mut Output) -> ToolResult<Exception> {
    if !matches!(&error, ToolError::Exception(cause) if cause.class.starts_with("org.apache.")) {
        return Err(error);
    }
    out.warn(error);
    Ok(Exception::new(KAFKA_EXCEPTION, "Failed to create new KafkaAdminClient"))
}

fn print(groups: &[ListedGroup], out: &mut Output) -> ToolResult {
    let rows = groups.iter().map(|it| [it.group_id.as_str(), &it.group_type, &it.protocol_type]);
    let widest = rows.clone().flatten().map(width).fold(20, usize::max);
    let line = |cells: [&str; 3]| cells.map(|cell| pad(cell, widest)).join(" ");
    writeln!(out, "{}", line(["GROUP", "TYPE", "PROTOCOL"]))?;
    rows.into_iter().try_for_each(|cells| writeln!(out, "{} ", line(cells)))
}

/// Lists the groups of all brokers, with the order and type spelling of Java's admin client. The
/// order depends on the number of groups, so `filter` is applied first.
pub(super) fn list(
    admin: &mut Admin,
    request: &ListGroupsRequest,
    filter: impl Fn(&ListedGroup) -> bool,
) -> Result<Vec<ListedGroup>, Exception> {
    let cluster = admin.cluster().map_err(|cause| {
        warn(cause);
        Exception::new(KAFKA_EXCEPTION, "Failed to find brokers to send ListGroups")
    })?;
    let mut by_id = indexmap::IndexMap::new();
    for node in cluster.nodes {
        let response =
            admin.call_with_retries(RequestTarget::Node(node.id), request, |it| [it.error_code])?;
        Exception::check(response.error_code, None)?;
        for mut group in response.groups.into_iter().filter(&filter) {
            if !group.group_type.is_empty() {
                group.group_type =
                    str_bytes(canonical_name(TYPES, &group.group_type).unwrap_or("Unknown"));
            }
            by_id.insert(group.group_id.clone(), group);
        }
    }
    let mut groups: Vec<ListedGroup> = by_id.into_values().collect();
    java::sort_in_hash_order(&mut groups, |group| java::string_hash(&group.group_id));
    Ok(groups)
}

/// A group that only stores offsets has no protocol type.
pub(super) fn is_consumer_protocol(protocol_type: &str) -> bool {
    matches!(protocol_type, "" | "consumer")
}

/// Finds `word` in `names`, ignoring case.
pub(super) fn canonical_name(names: &[&'static str], word: &str) -> Option<&'static str> {
    names.iter().copied().find(|name| name.eq_ignore_ascii_case(word))
}
