//! `kafka-configs`: describes and alters the configs of topics, brokers, loggers, groups and client
//! metrics, the quotas of users, clients and addresses, and the SCRAM credentials of users.

mod alter;
mod credentials;
mod describe;
mod entity;
mod quotas;

pub use describe::names_with_settings;
pub use describe::source_name;

use entity::{ConfigEntity, Selection};

use super::admin::Admin;
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, value};
use super::{Output, ToolError, ToolResult, ensure};

const ABOUT: &str = "Shows and changes the settings of topics, brokers, loggers and groups, the \
    quotas of users, clients and addresses, and the SCRAM credentials of users.";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    value("bootstrap-controller", "HOST:PORT,...", "The controllers to connect to, instead of brokers."),
    COMMAND_CONFIG,
    flag("describe", "Print the settings that were made for an entity, or for each of a type."),
    flag("all", "With --describe: print defaults and static settings too."),
    flag("alter", "Change the settings of an entity."),
    value("add-config", "KEY=VALUE,...", "The settings to make. A value with commas goes in brackets: k=[a,b].\n        Quotas: producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate;\n        for ips, connection_creation_rate."),
    value("add-config-file", "FILE", "The settings to make, as a properties file. A credential is the line SCRAM-SHA-512=password=TEXT."),
    value("delete-config", "KEY,...", "The settings to return to their defaults."),
    value("entity-type", "TYPE", "topics, brokers, broker-loggers, groups, client-metrics, users, clients or ips.\n        users and clients may be combined."),
    value("entity-name", "NAME", "The name of the entity, or the id of the broker."),
    flag("entity-default", "The defaults of all entities of the type, instead of one entity."),
    value("topic", "NAME", "Short for --entity-type topics --entity-name NAME."),
    value("broker", "ID", "Short for --entity-type brokers --entity-name ID."),
    flag("broker-defaults", "Short for --entity-type brokers --entity-default."),
    value("broker-logger", "ID", "Short for --entity-type broker-loggers --entity-name ID."),
    value("group", "NAME", "Short for --entity-type groups --entity-name NAME."),
    value("client-metrics", "NAME", "Short for --entity-type client-metrics --entity-name NAME."),
    value("user", "NAME", "Short for --entity-type users --entity-name NAME."),
    flag("user-defaults", "Short for --entity-type users --entity-default."),
    value("client", "ID", "Short for --entity-type clients --entity-name ID."),
    flag("client-defaults", "Short for --entity-type clients --entity-default."),
    value("ip", "ADDRESS", "Short for --entity-type ips --entity-name ADDRESS."),
    flag("ip-defaults", "Short for --entity-type ips --entity-default."),
    flag("force", "Kafka 3's option against prompts. The tool never prompts."),
];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    let message = "Command must include exactly one action: --describe, --alter";
    options.ensure(options.count(&["describe", "alter"]) == 1, message)?;
    options.exclude("describe", &["add-config", "delete-config"])?;
    for (name, action) in [("add-config-file", "alter"), ("all", "describe")] {
        if options.has(name) && !options.has(action) {
            out.warn(format!("Warning: --{name} has no effect without --{action}."));
        }
    }
    let bootstraps = options.count(&["bootstrap-server", "bootstrap-controller"]);
    ensure(
        bootstraps > 0,
        "Either --bootstrap-server or --bootstrap-controller must be specified.",
    )?;
    ensure(
        bootstraps < 2,
        "Only one of --bootstrap-server or --bootstrap-controller can be specified",
    )?;
    let selection = Selection::from_options(&options)?;
    let mut admin = Admin::from_options(&options)?;
    let result = match (&selection, options.has("alter")) {
        (Selection::Configs(entity), true) => alter::alter(entity, &options, &mut admin, out),
        (Selection::Configs(entity), false) => {
            describe::describe(entity, options.has("all"), &mut admin, out)
        }
        (Selection::Quotas(entities), true) => quotas::alter(entities, &options, &mut admin, out),
        (Selection::Quotas(entities), false) => quotas::describe(entities, &mut admin, out),
    };
    if let Err(ToolError::Exception(_)) = result {
        // Kafka's tool echoes the arguments here. They are omitted because they may contain
        // passwords.
        out.warn("Error while executing config command");
    }
    result
}
