//! `kafka-client-metrics`: lists, describes, alters and deletes subscriptions to clients' metrics.

use uuid::Uuid;

use super::admin::ResourceType::ClientMetrics;
use super::admin::{Admin, ConfigEntry, RequestTarget, delete_config, set_config, single_result};
use super::configs::names_with_settings;
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::{Output, ToolError, ToolResult, ensure, java};
use ottla_base::common::format_uuid;

const ABOUT: &str = "Manages the subscriptions that make clients push their metrics.";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("list", "List the subscriptions."),
    flag("describe", "Show the settings of one subscription, or of all."),
    flag("alter", "Create or change a subscription. An empty value resets a setting."),
    flag("delete", "Delete a subscription."),
    value("name", "NAME", "The subscription."),
    flag("generate-name", "With --alter: use a random name."),
    value("metrics", "PREFIX,...", "The prefixes of the metrics' names, or * for all."),
    value("interval", "MS", "The time between two pushes of a client."),
    value("match", "KEY=REGEX,...", "Only clients with this client_id, client_instance_id, client_software_name,\n        client_software_version, client_source_address or client_source_port."),
];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    check_options(&options)?;
    match run(&options, out) {
        Err(ToolError::Exception(exception)) => {
            writeln!(out, "Error while executing client metrics command : {}", exception.message)?;
            Err(exception.into())
        }
        result => result,
    }
}

fn check_options(options: &Options) -> ToolResult {
    options.ensure(
        options.count(&["alter", "delete", "describe", "list"]) == 1,
        "Command must include exactly one action: --alter, --delete, --describe or --list.",
    )?;
    ensure(options.has("bootstrap-server"), "--bootstrap-server must be specified.")?;
    options.exclude("list", &["name"])?;
    for action in ["delete", "describe", "list"] {
        options.exclude(action, &["generate-name", "interval", "match", "metrics"])?;
    }
    ensure(
        !options.has("alter") || options.count(&["name", "generate-name"]) == 1,
        "One of --name or --generate-name must be specified with --alter.",
    )?;
    ensure(
        options.value("interval")?.is_none_or(|it| it.is_empty() || it.parse::<i32>().is_ok()),
        "Invalid interval value. Enter an integer, or leave empty to reset.",
    )?;
    ensure(
        !options.has("delete") || options.has("name"),
        "A client metrics resource name must be specified with --delete.",
    )
}

fn run(options: &Options, out: &mut Output) -> ToolResult {
    let admin = &mut Admin::from_options(options)?;
    let name = options.value("name")?;
    if options.has("alter") {
        let name = name.map_or_else(|| format_uuid(Uuid::new_v4()), str::to_owned);
        let keys = [["interval", "interval.ms"], ["metrics", "metrics"], ["match", "match"]];
        let changes = keys.iter().filter(|[option, _]| options.has(option)).map(|[option, key]| {
            let items = options.values(option).into_iter().flat_map(|list| list.split(','));
            match &*java::join(items.filter(|item| !item.is_empty()), ",") {
                "" => delete_config(key),
                list => set_config(key, list),
            }
        });
        admin.alter_configs(RequestTarget::Any, ClientMetrics, &name, &Vec::from_iter(changes))?;
        return writeln!(out, "Altered client metrics config for {name}.");
    }
    if let Some(name) = name.filter(|_| options.has("delete")) {
        let changes =
            Vec::from_iter(entries(admin, name)?.iter().map(|it| delete_config(&it.name)));
        admin.alter_configs(RequestTarget::Any, ClientMetrics, name, &changes)?;
        return writeln!(out, "Deleted client metrics config for {name}.");
    }
    let mut names = names_with_settings(admin, ClientMetrics)?;
    if options.has("list") {
        return writeln!(out, "{}", names.join("\n"));
    }
    names.retain(|it| name.is_none_or(|name| it == name));
    if let Some(name) = name.filter(|_| names.is_empty()) {
        let remark = "doesn't exist and doesn't have dynamic config";
        writeln!(out, "The client metric resource {name} {remark}.")?;
    }
    for name in names {
        writeln!(out, "Client metrics configs for {name} are:")?;
        for entry in entries(admin, &name)? {
            writeln!(out, "  {}={}", entry.name, entry.value.as_deref().unwrap_or("null"))?;
        }
    }
    Ok(())
}

fn entries(admin: &mut Admin, name: &str) -> ToolResult<Vec<ConfigEntry>> {
    let mut entries = single_result(admin.describe_configs(ClientMetrics, &[name])?)??;
    java::sort_in_hash_order(&mut entries, |entry| java::string_hash(&entry.name));
    Ok(entries)
}
