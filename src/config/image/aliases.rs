//! Rewrites the variables that stand for others: Bitnami's old names and its `…_FILE` variants, and
//! the placeholders of wurstmeister's image.

use super::container_image::{DATA_DIRS, formatted_dirs, read_password};
use crate::error::ConfigError;
use crate::keys::known;
use crate::startup::sources::StartupSources;
use crate::startup::variables::{key_for_variable, strip_quotes};
use crate::static_config::ConfigOrigin;

/// Each counts unless the variable that it stands for is set. Bitnami's other aliases only lack
/// `CFG`, which no variable needs here.
const ALIASES: &[(&str, &str)] = &[
    ("KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"),
    ("KAFKA_BROKER_USER", "KAFKA_CLIENT_USERS"),
    ("KAFKA_CLIENT_LISTENER", "KAFKA_CLIENT_LISTENER_NAME"),
    ("KAFKA_LOGS_DIRS", "KAFKA_CFG_LOG_DIRS"),
    ("KAFKA_LOG_RETENTION_CHECK_INTERVALS_MS", "KAFKA_CFG_LOG_RETENTION_CHECK_INTERVAL_MS"),
    ("KAFKA_MAX_MESSAGE_BYTES", "KAFKA_CFG_MESSAGE_MAX_BYTES"),
    ("KAFKA_PORT_NUMBER", "KAFKA_PORT"),
    ("KAFKA_SEGMENT_BYTES", "KAFKA_CFG_LOG_SEGMENT_BYTES"),
    ("KAFKA_ZOOKEEPER_CONNECT_TIMEOUT_MS", "KAFKA_CFG_ZOOKEEPER_CONNECTION_TIMEOUT_MS"),
];

/// With `_FILE` appended, these name a file with their value. `bitnami.rs` reads the files of the
/// users and passwords, and only if a listener needs them.
const FILE_VARIABLES: &[&str] = &[
    "JAVA_TOOL_OPTIONS",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
    "KAFKA_CLUSTER_ID",
    "KAFKA_HEAP_OPTS",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_OPTS",
];

/// `_{NAME_COMMAND}` stands for the output of that variable's command, which the start script
/// leaves in `NAME_VALUE`.
const COMMANDS: [&str; 2] = ["HOSTNAME", "PORT"];

/// Returns `sources` with each variable under the name and with the value that it stands for.
pub(crate) fn resolve(
    sources: &StartupSources,
    warnings: &mut Vec<String>,
) -> Result<StartupSources, ConfigError> {
    let (mut variables, mut from_files) = (Vec::new(), Vec::new());
    for (name, value) in &sources.variables {
        let origin = ConfigOrigin::Variable(name.clone());
        let alias = ALIASES.iter().find(|(alias, _)| alias == name).map(|(_, target)| *target);
        let has_file = |target: &&str| FILE_VARIABLES.contains(target) && !value.is_empty();
        if let Some(target) = name.strip_suffix("_FILE").filter(has_file) {
            let content = read_password(strip_quotes(value), &origin, &sources.files)?;
            from_files.push((target.to_owned(), content.expose().to_owned()));
        } else if let Some(error) = alias.and_then(|target| check_value(target, value).err()) {
            warnings.push(format!("ignoring {origin}: {error}"));
        } else if alias.is_none_or(|target| sources.variable(target).is_none()) {
            if name == "KAFKA_LOGS_DIRS" {
                check_names_data(value, sources).map_err(|error| error.with_origin(&origin))?;
            }
            // Docker's links copy another container's variables under such names.
            let is_own = name.starts_with("KAFKA_") && !name.contains("_ENV_KAFKA_");
            let value = match is_own && sources.applies(name) {
                true => substitute(value, sources).map_err(|error| error.with_origin(&origin))?,
                false => value.clone(),
            };
            variables.push((alias.unwrap_or(name).to_owned(), value));
        }
    }
    variables.retain(|(name, _)| from_files.iter().all(|(other, _)| other != name));
    variables.extend(from_files);
    Ok(StartupSources { variables, ..sources.clone() })
}

/// Files for other images have Bitnami's old names with any value, since nothing reads them there.
fn check_value(variable: &str, value: &str) -> Result<(), ConfigError> {
    let key = key_for_variable(variable).and_then(|name| known::broker_key(&name));
    key.filter(|_| !value.is_empty()).map_or(Ok(()), |key| key.parse(strip_quotes(value)).map(drop))
}

/// Releases that ignored `KAFKA_LOGS_DIRS` have left their data in a default directory.
fn check_names_data(dirs: &str, sources: &StartupSources) -> Result<(), ConfigError> {
    let is_named = |dir: &str| strip_quotes(dirs).split(',').any(|named| named.trim() == dir);
    match formatted_dirs(&sources.files, DATA_DIRS).into_iter().find(|dir| !is_named(dir)) {
        None => Ok(()),
        Some(dir) => Err(ConfigError::rule_with_hint(
            format!("`{dir}` has a node's data, but is not among the log directories"),
            "remove `KAFKA_LOGS_DIRS` to go on with that data, or move the data to its directory",
        )),
    }
}

fn substitute(value: &str, sources: &StartupSources) -> Result<String, ConfigError> {
    let mut value = value.to_owned();
    for command in COMMANDS {
        let placeholder = format!("_{{{command}_COMMAND}}");
        match sources.variable(&format!("{command}_VALUE")) {
            Some(output) => value = value.replace(&placeholder, output.trim()),
            None if value.contains(&placeholder) => {
                return Err(ConfigError::rule_with_hint(
                    format!("`{placeholder}` has no value"),
                    format!(
                        "set {command}_COMMAND to a command that works, and keep the image's own start"
                    ),
                ));
            }
            None => {}
        }
    }
    Ok(value)
}
