//! `kafka-acls`: adds, removes and lists ACLs.
//!
//! `selection.rs` turns the options into resources and entries, and `calls.rs` has the requests.
//! Kafka prints both in the order of hash codes that change with every run; here they are sorted.

pub mod calls;
pub mod selection;

use std::io;

use super::admin::Admin;
use super::options::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, optional, value,
};
use super::{Output, ToolError, ToolResult, java};
use ottla_security::acl::PatternFilter;
use selection::{AclEntry, AclsByResource, ResourceFilter};

const ABOUT: &str = "This tool helps to manage acls on kafka.";
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    value("bootstrap-controller", "HOST:PORT,...", "The controllers to connect to instead."),
    COMMAND_CONFIG,
    flag("add", "Add ACLs."),
    flag("remove", "Remove ACLs; without a principal, all of the resources."),
    flag("list", "List the ACLs of the resources, or all."),
    value("topic", "TOPIC", "A topic, or * for all. Resources may be repeated."),
    value("group", "GROUP", "A group, or * for all."),
    flag("cluster", "The cluster."),
    value("transactional-id", "ID", "A transactional id, or * for all."),
    value("delegation-token", "ID", "A delegation token, or * for all."),
    value("user-principal", "TYPE:NAME", "A user whose tokens others may create or describe."),
    value(
        "resource-pattern-type",
        "literal|prefixed|any|match",
        "How names are meant; literal by default. With --list and --remove, any finds the ACLs that bear the name, and match all that apply to it.",
    ),
    value("allow-principal", "TYPE:NAME", "Who is allowed, such as User:alice or User:*."),
    value("deny-principal", "TYPE:NAME", "Who is denied, whatever else allows it."),
    value("allow-host", "ADDRESS", "From where --allow-principal is allowed; * by default."),
    value("deny-host", "ADDRESS", "From where --deny-principal is denied; * by default."),
    value(
        "operation",
        "OPERATION",
        "All (the default), Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite, CreateTokens, DescribeTokens or TwoPhaseCommit.",
    ),
    flag(
        "producer",
        "Write, Describe and Create on topics; Write and Describe on transactional ids.",
    ),
    flag("idempotent", "With --producer, also IdempotentWrite on the cluster."),
    flag("consumer", "Read and Describe on topics, and Read on groups."),
    optional("principal", "TYPE:NAME", "With --list, only the ACLs of this principal."),
    flag("force", "Do not ask before removing."),
];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    check_combinations(&options)?;
    let result = Admin::from_options(&options).and_then(|mut admin| match () {
        () if options.has("add") => add(&options, &mut admin, out),
        () if options.has("remove") => remove(&options, &mut admin, out),
        () => list(&options, &mut admin, out),
    });
    let Err(ToolError::Exception(exception)) = &result else { return result };
    writeln!(out, "Error while executing ACL command: {}\n{exception}\n", exception.message)?;
    Err(ToolError::Exit(1))
}

fn check_combinations(options: &Options) -> ToolResult {
    let fail_if = |is_wrong: bool, message| options.ensure(!is_wrong, message);
    let has = |name| options.has(name);
    let addresses = options.count(&["bootstrap-server", "bootstrap-controller"]);
    fail_if(
        addresses > 1,
        "Only one of --bootstrap-server or --bootstrap-controller must be specified",
    )?;
    fail_if(
        addresses == 0,
        "One of --bootstrap-server or --bootstrap-controller must be specified",
    )?;
    fail_if(
        options.count(&["add", "remove", "list"]) != 1,
        "Command must include exactly one action: --list, --add, --remove. ",
    )?;
    options.exclude(
        "list",
        &["producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"],
    )?;
    for role in ["producer", "consumer"] {
        options.exclude(role, &["operation", "deny-principal", "deny-host"])?;
    }
    fail_if(
        has("principal") && !has("list"),
        "The --principal option is only available if --list is set",
    )?;
    fail_if(has("producer") && !has("topic"), "With --producer you must specify a --topic")?;
    fail_if(
        has("idempotent") && !has("producer"),
        "The --idempotent option is only available if --producer is set",
    )?;
    let has_unrelated = !has("producer") && (has("cluster") || has("transactional-id"));
    fail_if(
        has("consumer") && (!has("topic") || !has("group") || has_unrelated),
        "With --consumer you must specify a --topic and a --group and no --cluster or \
         --transactional-id option should be specified.",
    )
}

fn add(options: &Options, admin: &mut Admin, out: &mut Output) -> ToolResult {
    let pattern = selection::pattern(options)?;
    if !matches!(pattern, PatternFilter::Exact(_)) {
        return Err(options.usage_error(format!(
            "A '--resource-pattern-type' value of '{pattern}' is not valid when adding acls."
        )));
    }
    let wanted = selection::acls(options)?;
    if wanted.values().any(|entries| entries.is_empty()) {
        return Err(options.usage_error(
            "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.",
        ));
    }
    for (resource, mut entries) in wanted {
        let existing = calls::describe(admin, Some(&resource))?.remove(&resource);
        for entry in existing.iter().flatten().filter(|entry| entries.remove(entry)) {
            writeln!(out, "Acl (pattern={resource}, entry={entry}) already exists.")?;
        }
        if !entries.is_empty() {
            writeln!(out, "Adding ACLs for resource `{resource}`: \n {}\n", lines(&entries))?;
            calls::create(admin, &resource, &entries)?;
        }
    }
    Ok(())
}

fn remove(options: &Options, admin: &mut Admin, out: &mut Output) -> ToolResult {
    for (filter, entries) in selection::acls(options)? {
        let question = match entries.is_empty() {
            true => format!("delete all ACLs for resource filter `{filter}`"),
            false => {
                format!("remove ACLs: \n {}\n from resource filter `{filter}`", lines(&entries))
            }
        };
        if options.has("force") || confirm(&question, out)? {
            calls::delete(admin, &filter, &entries)?;
        }
    }
    Ok(())
}

/// Unlike Kafka's tool, this also takes the answer from a pipe.
fn confirm(question: &str, out: &mut Output) -> ToolResult<bool> {
    writeln!(out, "Are you sure you want to {question}? (y/n)")?;
    out.flush()?;
    match io::stdin().lines().next() {
        Some(Ok(answer)) => Ok(answer.eq_ignore_ascii_case("y")),
        _ => Err(ToolError::exception(
            "java.io.EOFException",
            "There is no answer on the standard input. Use --force to remove without being asked.",
        )),
    }
}

fn list(options: &Options, admin: &mut Admin, out: &mut Output) -> ToolResult {
    let filters = selection::resources(options)?;
    let principals = selection::principals(options, "principal")?;
    let mut filters: Vec<Option<&ResourceFilter>> = filters.iter().map(Some).collect();
    if filters.is_empty() {
        filters.push(None);
    }
    let mut acls = AclsByResource::new();
    for filter in filters {
        acls.append(&mut calls::describe(admin, filter)?);
    }
    if principals.is_empty() {
        return print_acls(&acls, |_| true, out);
    }
    principals.iter().try_for_each(|principal| {
        writeln!(out, "ACLs for principal `{principal}`")?;
        print_acls(&acls, |entry| entry.principal == *principal, out)
    })
}

fn print_acls(
    acls: &AclsByResource,
    is_listed: impl Fn(&AclEntry) -> bool,
    out: &mut Output,
) -> ToolResult {
    for (resource, entries) in acls {
        let entries = lines(entries.iter().filter(|entry| is_listed(entry)));
        if !entries.is_empty() {
            writeln!(out, "Current ACLs for resource `{resource}`:\n{entries}\n")?;
        }
    }
    Ok(())
}

fn lines<'a>(entries: impl IntoIterator<Item = &'a AclEntry>) -> String {
    java::join(entries.into_iter().map(|entry| format!("\t{entry}")), "\n")
}
