//! Exposes log levels as configs of the BROKER_LOGGER resource (KIP-412). Changes last until the
//! process exits, so the controller is not involved.
//!
//! `kafka-configs` rejects colons in names, so the logger `ottla::net` is listed as `ottla.net`.
//! Both spellings are accepted.

use ottla_base::common::BrokerId;
use ottla_base::telemetry::loggers::{Level, Loggers, ROOT};
use ottla_controller::{
    AlterConfigResult, ConfigEdits, ConfigOperation, ControllerError, InvalidConfigError,
    InvalidRequestError, parse_node_id,
};
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::convert::wire_str;

/// The `config_source` of a log level (DYNAMIC_BROKER_LOGGER_CONFIG).
const LOGGER_CONFIG_SOURCE: i8 = 6;

/// Kafka's level names. `tracing` has no level above ERROR, so FATAL maps to it.
const LEVELS: [(&str, Level); 6] = [
    ("TRACE", Level::TRACE),
    ("DEBUG", Level::DEBUG),
    ("INFO", Level::INFO),
    ("WARN", Level::WARN),
    ("ERROR", Level::ERROR),
    ("FATAL", Level::ERROR),
];

/// Describes the loggers in `names`, or all loggers if it is empty.
pub fn describe(loggers: Option<&Loggers>, names: &[&str]) -> Vec<DescribeConfigsResourceResult> {
    let levels = loggers.map(Loggers::levels).unwrap_or_default();
    let selected = levels.iter().filter_map(|(module, level)| match names {
        [] => Some((logger_name(module), level)),
        _ => Some(((*names.iter().find(|name| is_name_of(name, module))?).to_owned(), level)),
    });
    let entries = selected.map(|(name, level)| {
        let known = LEVELS.iter().find(|(_, candidate)| candidate == level);
        DescribeConfigsResourceResult::default()
            .with_name(wire_str(&name))
            .with_value(Some(wire_str(known.map_or("OFF", |(level_name, _)| level_name))))
            .with_config_source(LOGGER_CONFIG_SOURCE)
    });
    entries.collect()
}

/// Applies IncrementalAlterConfigs edits to the log levels, atomically per resource.
pub fn alter(
    loggers: Option<&Loggers>,
    broker_id: BrokerId,
    resources: &[ConfigEdits],
    validate_only: bool,
) -> Vec<AlterConfigResult> {
    let apply = |resource: &ConfigEdits| {
        let is_duplicate = resources.iter().filter(|other| other.name == resource.name).count() > 1;
        resource.result(match is_duplicate {
            true => Err(InvalidRequestError::DuplicateResource.into()),
            false => alter_resource(loggers, broker_id, resource, validate_only),
        })
    };
    resources.iter().map(apply).collect()
}

fn alter_resource(
    loggers: Option<&Loggers>,
    broker_id: BrokerId,
    resource: &ConfigEdits,
    validate_only: bool,
) -> Result<(), ControllerError> {
    let operations = resource.parse_operations()?;
    let received = parse_node_id(&resource.name)?;
    if received != broker_id.0 {
        return Err(InvalidRequestError::UnexpectedNodeId { expected: broker_id, received }.into());
    }
    let levels = loggers.map(Loggers::levels).unwrap_or_default();
    let mut changes = Vec::with_capacity(operations.len());
    for (edit, operation) in resource.edits.iter().zip(operations) {
        if matches!(operation, ConfigOperation::Append | ConfigOperation::Subtract) {
            return Err(InvalidRequestError::LoggerOperation(operation.name()).into());
        }
        let name = edit.key.as_str();
        let Some(module) = levels.keys().find(|module| is_name_of(name, module)) else {
            return Err(InvalidConfigError::UnknownLogger(name.to_owned()).into());
        };
        let level = match (operation, &edit.value) {
            (ConfigOperation::Set, Some(level_name)) => Some(parse_level(name, level_name)?),
            _ if name == ROOT => return Err(InvalidRequestError::RootLogger.into()),
            _ => None,
        };
        changes.push((module.as_str(), level));
    }
    for (name, level) in changes.into_iter().filter(|_| !validate_only) {
        if let Some(loggers) = loggers {
            loggers.set_level(name, level);
        }
        let level = level.map_or("the inherited one".to_owned(), |level| level.to_string());
        tracing::warn!(logger = name, level, "log level changed");
    }
    Ok(())
}

fn logger_name(module: &str) -> String {
    module.replace("::", ".")
}

fn is_name_of(name: &str, module: &str) -> bool {
    name == module || name.split('.').eq(module.split("::"))
}

fn parse_level(logger: &str, level_name: &str) -> Result<Level, InvalidConfigError> {
    let known = LEVELS.iter().find(|(known, _)| *known == level_name);
    known.map(|(_, level)| *level).ok_or_else(|| {
        let logger = logger.to_owned();
        let level = level_name.to_owned();
        InvalidConfigError::LogLevel { logger, level }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_controller::ConfigEdit;

    const SET: i8 = 0;
    const DELETE: i8 = 1;
    const APPEND: i8 = 2;

    fn edits(node: &str, edits: &[(&str, i8, Option<&str>)]) -> ConfigEdits {
        let edits = edits.iter().map(|(key, operation, value)| ConfigEdit {
            key: (*key).to_owned(),
            operation: *operation,
            value: value.map(str::to_owned),
        });
        ConfigEdits { kind: 8, name: node.to_owned(), edits: edits.collect() }
    }

    #[test]
    fn level_changes_are_atomic_and_rejected_with_kafkas_messages() {
        #[rustfmt::skip] // columns
        let table = [
            (edits("1", &[("ottla::net", SET, Some("DEBUG"))]), ""),
            (edits("1", &[("kafka.zz", SET, Some("WARN"))]), "Logger kafka.zz does not exist!"),
            (edits("1", &[("ottla::broker", SET, Some("DEBUG")), ("kafka.zz", DELETE, None)]), "Logger kafka.zz does not exist!"),
            (edits("1", &[("ottla", SET, Some("debug"))]), "Cannot set the log level of ottla to debug as it is not a supported log level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"),
            (edits("1", &[("root", DELETE, None)]), "Removing the log level of the root logger is not allowed"),
            (edits("1", &[("ottla", APPEND, Some("WARN"))]), "APPEND operation is not allowed for the BROKER_LOGGER resource"),
            (edits("2", &[("ottla", SET, Some("WARN"))]), "Unexpected node id. Expected 1, but received 2"),
            (edits("x", &[("ottla", SET, Some("WARN"))]), "Node id must be an integer, but it is: x"),
            (edits("1", &[("ottla", SET, None)]), "Null value not supported for : ottla"),
        ];
        let loggers = Loggers::detached("info");
        for (resource, expected) in table {
            let case = format!("{resource:?}");
            let results = alter(Some(&loggers), BrokerId(1), &[resource], false);
            let message = results[0].result.as_ref().err().map(ToString::to_string);
            assert_eq!(message.unwrap_or_default(), expected, "{case}");
        }
        let described = describe(Some(&loggers), &["ottla::net", "ottla::broker", "unknown"]);
        let described: Vec<_> =
            described.iter().map(|entry| entry.value.as_deref().unwrap()).collect();
        assert_eq!(described, ["INFO", "DEBUG"]);
    }

    #[test]
    fn validate_only_changes_no_level() {
        let loggers = Loggers::detached("info");
        let resources = [edits("1", &[("root", SET, Some("TRACE"))])];
        assert!(alter(Some(&loggers), BrokerId(1), &resources, true)[0].result.is_ok());
        assert_eq!(loggers.levels()[ROOT], Level::INFO);
    }

    #[test]
    fn every_logger_can_be_changed_under_a_name_that_kafka_configs_allows() {
        let loggers = Loggers::detached("info,openraft::core::sm=warn");
        for entry in describe(Some(&loggers), &[]) {
            let name = entry.name.as_str();
            assert!(name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)), "{name}");
            let resources = [edits("1", &[(name, SET, Some("TRACE"))])];
            assert!(alter(Some(&loggers), BrokerId(1), &resources, false)[0].result.is_ok());
            let level = loggers.levels().into_iter().find(|(module, _)| is_name_of(name, module));
            assert_eq!(level.map(|(_, level)| level), Some(Level::TRACE), "{name}");
        }
    }
}
