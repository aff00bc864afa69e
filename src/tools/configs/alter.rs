//! `kafka-configs --alter`: sets and deletes dynamic configs.

use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;

use super::{ConfigEntity, ensure};
use crate::admin::{Admin, RequestTarget, ResourceType, config_target, delete_config, set_config};
use crate::client::properties::{ClientProperties, shown_key};
use crate::input::{Notes, suggestion};
use crate::options::Options;
use crate::{Output, ToolError, ToolResult, java};
use ottla_base::common::IntoBTree;
use ottla_config::ConfigMap;

pub(super) fn alter(
    entity: &ConfigEntity<'_>,
    options: &Options,
    admin: &mut Admin,
    out: &mut Output,
) -> ToolResult {
    let name = entity.name.unwrap_or_default();
    let changes = Changes::from_options(options)?;
    if entity.resource == ResourceType::Broker {
        // A broker stores any name, since one of its plug-ins may read it.
        let settings = changes.settings.iter();
        for (key, value) in settings.filter(|(key, _)| ottla_config::broker_key(key).is_none()) {
            let hint = suggestion(ottla_config::nearest_broker_key(key));
            let key = shown_key(key, value);
            out.warn(format!("Warning: {key} is not a setting of Kafka or Ottla.{hint}"));
        }
    }
    let changes = changes.to_operations();
    if entity.resource == ResourceType::BrokerLogger {
        check_loggers(admin, name, &changes)?;
    }
    // A broker validates its own configs and then forwards the request; a controller never
    // forwards.
    let target = match entity.resource {
        ResourceType::Broker if options.has("bootstrap-controller") => RequestTarget::Controller,
        resource => config_target(resource, name),
    };
    admin.alter_configs(target, entity.resource, name, &changes)?;
    print_completion(entity.plural, name, out)
}

/// `plural` is the entity's type, and an empty `name` its default.
pub(super) fn print_completion(plural: &str, name: &str, out: &mut Output) -> ToolResult {
    match name {
        "" => writeln!(out, "Completed updating default config for {plural} in the cluster."),
        _ => {
            writeln!(out, "Completed updating config for {} {name}.", plural.trim_end_matches('s'))
        }
    }
}

/// What the command line sets and deletes.
pub(super) struct Changes {
    pub settings: ConfigMap,
    pub deletions: Vec<String>,
}

impl Changes {
    pub fn from_options(options: &Options) -> ToolResult<Self> {
        ensure(
            options.count(&["add-config", "add-config-file", "delete-config"]) > 0,
            "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
        )?;
        ensure(
            options.count(&["add-config", "add-config-file"]) < 2,
            "Only one of --add-config or --add-config-file must be specified",
        )?;
        let mut settings =
            options.value("add-config")?.map(parse_settings).transpose()?.unwrap_or_default();
        if let Some(path) = options.value("add-config-file")? {
            let file = ClientProperties::from_file(path)?;
            if file.iter().next().is_none() {
                Notes::report(path, |notes| notes.add("the file has no settings."));
            }
            settings.extend(file.iter().map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        for (key, value) in &settings {
            let is_valid = key.chars().all(|c| c.is_ascii_alphanumeric() || "$._-".contains(c));
            let key = shown_key(key, value);
            ensure(is_valid, format!("Invalid character found for config key: {key}"))?;
        }
        let keys = options.values("delete-config").into_iter().flat_map(|list| list.split(','));
        let deletions = keys.filter(|key| !key.is_empty()).map(|key| key.trim().to_owned());
        Ok(Self { settings, deletions: deletions.collect() })
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.settings.keys().chain(&self.deletions).map(String::as_str)
    }

    fn to_operations(&self) -> Vec<AlterableConfig> {
        let deletions = self.deletions.iter().map(|key| delete_config(key));
        deletions.chain(self.settings.iter().map(|(key, value)| set_config(key, value))).collect()
    }
}

fn parse_settings(list: &str) -> ToolResult<ConfigMap> {
    let setting = |text| match split_outside_brackets(text, '=')[..] {
        [key, value] => {
            Ok((key.trim().to_owned(), value.replace(['[', ']'], "").trim().to_owned()))
        }
        _ => Err(ToolError::message(
            "Invalid entity config: all configs to be added must be in the format \"key=val\" or  \
             \"key=[val1,val2]\" to group values which contain commas.",
        )),
    };
    let settings = split_outside_brackets(list.trim_end_matches(','), ',');
    settings.into_iter().map(setting).try_into_btree_map()
}

/// As in Kafka, a separator is inside brackets if the next bracket after it is a closing one.
fn split_outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut is_inside = false;
    let is_boundary = |c| {
        is_inside = c == ']' || (is_inside && c != '[');
        c == separator && !is_inside
    };
    let mut parts: Vec<&str> = text.rsplit(is_boundary).collect();
    parts.reverse();
    parts
}

fn check_loggers(admin: &mut Admin, broker: &str, changes: &[AlterableConfig]) -> ToolResult {
    let loggers = admin.describe_configs(ResourceType::BrokerLogger, &[broker])?.remove(0)?;
    let names = changes.iter().map(|change| &change.name);
    let unknown: Vec<_> = names.filter(|name| loggers.iter().all(|it| it.name != **name)).collect();
    ensure(unknown.is_empty(), format!("Invalid broker logger(s): {}", java::join(&unknown, ",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_protect_commas_and_equals_signs() {
        let settings = parse_settings("a = 1, b=[x=1,y],c=,d=[],").unwrap();
        assert_eq!(format!("{settings:?}"), r#"{"a": "1", "b": "x=1,y", "c": "", "d": ""}"#);
        for list in ["", "a", "a=x,y", "a=b=c", "a=[x,y"] {
            assert!(parse_settings(list).is_err(), "{list}");
        }
    }
}
