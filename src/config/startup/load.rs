//! Turns the sources into a validated configuration at startup.

use super::sources::StartupSources;
use super::{
    existing_data, fork, local_cluster, providers, switches, test_mode, throwaway, variables,
};
use crate::access;
use crate::error::ConfigError;
use crate::image::{ImageConventions, aliases};
use crate::keys::broker::BrokerConfig;
use crate::keys::dialect::KeyDialect;
use crate::keys::key::KeySupport;
use crate::keys::known::{self, PROVIDERS_KEY};
use crate::keys::table::RawConfig;
use crate::keys::tiering::{SWITCH_KEY, URL_KEY};
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::roles;
use crate::warnings::ConfigWarnings;

/// Merges and validates all sources, and returns the configuration with warnings for the operator.
///
/// # Errors
/// Returns the first problem, as [`ConfigError::WithOrigin`] if it can be traced to a setting.
pub fn load(sources: &StartupSources) -> Result<(BrokerConfig, ConfigWarnings), ConfigError> {
    let mut container = Vec::new();
    let in_image = sources.is_image().then(|| aliases::resolve(sources, &mut container));
    let in_image = in_image.transpose()?;
    let sources = in_image.as_ref().unwrap_or(sources);
    let mut statics = sources.merge()?;
    let unresolved = providers::resolve(&mut statics, sources)?;
    let variables_in_file = remove_variables_in_file(&mut statics);
    let stray_lines = remove_stray_lines(&mut statics);
    normalize_authorizer_flag(&mut statics);
    let mut image = None;
    if sources.is_image() {
        image = Some(ImageConventions::translate(&mut statics, sources, &mut container)?);
    }
    existing_data::check_no_data_is_left_behind(&statics, sources)?;
    check_identity_is_resolved(&statics, &unresolved)?;
    local_cluster::check_per_node_keys(&statics)?;
    let mut warnings = ConfigWarnings {
        stray_lines,
        unresolved,
        container,
        non_utf8_variables: sources.non_utf8_variables.clone(),
        ..check_key_support(&statics)?
    };
    warnings.unknown.extend(variables_in_file);
    if let Some(image) = image {
        image.complete(&mut statics, sources)?;
    } else {
        if sources.port.is_none() {
            variables::derive_listeners(&mut statics, variables::bound_host_outside_image);
        }
        sources.apply_port_and_defaults(&mut statics)?;
    }
    if sources.is_fork {
        fork::separate_from_parent(&mut statics);
    }
    switches::expand(&mut statics)?;
    test_mode::apply_defaults(&mut statics);
    throwaway::apply_defaults(&mut statics, sources);
    if sources.port == Some(0) && statics.contains("ottla.registry") {
        statics.set_if_absent("ottla.registry.port", "0", crate::ConfigOrigin::OttlaDefault);
    }
    if statics.contains(URL_KEY) {
        statics.set_if_absent(SWITCH_KEY, "true", ConfigOrigin::OttlaDefault);
    }
    if statics.raw_value("ottla.remote.read.only").is_some_and(|it| it.eq_ignore_ascii_case("true"))
    {
        statics.set_if_absent("auto.create.topics.enable", "false", ConfigOrigin::OttlaDefault);
    }
    let config = validate(&statics)?;
    access::check_sources(&config, sources)?;
    test_mode::check(&config)?;
    local_cluster::check(&config, &sources.files)?;
    warnings.cluster.extend(roles::warnings(&config));
    warnings.add_undefined_listeners(&config);
    Ok((config, warnings))
}

/// Removes the file's lines that have the name of a container's variable, which Kafka does not read
/// there either. Returns each name with the key that was meant.
fn remove_variables_in_file(statics: &mut StaticConfig) -> Vec<(String, Option<&'static str>)> {
    let in_file = statics.iter().filter(|(name, _, origin)| {
        matches!(origin, ConfigOrigin::File { .. }) && !name.contains('.')
    });
    let found = Vec::from_iter(in_file.filter_map(|(name, ..)| {
        let key = variables::key_for_variable(name)?;
        let meant = known::broker_key(&key).map(|it| it.name);
        Some((name.to_owned(), meant.or_else(|| known::nearest_broker_key(&key))))
    }));
    for (name, _) in &found {
        statics.remove(name);
    }
    found
}

/// Removes the lines of the file that cannot be settings, and returns their places. If a key in PEM
/// form lacks its continuation marks, each of its lines would otherwise be logged as a name.
fn remove_stray_lines(statics: &mut StaticConfig) -> Vec<String> {
    let is_word =
        |name: &str| name.len() <= 20 && !name.contains(|c: char| !c.is_ascii_lowercase());
    // A password that has slipped to a line of its own is an unknown name without a value.
    let stray = statics.iter().filter(|(name, value, origin)| {
        let is_lone_word = value.is_empty()
            && known::broker_key(name).is_none()
            && !name.starts_with(PROVIDERS_KEY);
        matches!(origin, ConfigOrigin::File { .. })
            && (is_lone_word || !(name.contains('.') || is_word(name)))
    });
    let names: Vec<_> = stray.map(|(name, _, _)| name.to_owned()).collect();
    names.iter().filter_map(|name| statics.remove(name)).map(|(_, at)| at.to_string()).collect()
}

/// Kafka's authorizer reads every word but `true` as false.
fn normalize_authorizer_flag(statics: &mut StaticConfig) {
    let name = "allow.everyone.if.no.acl.found";
    if let Some((text, origin)) = statics.remove(name) {
        statics.set(name, text.trim().eq_ignore_ascii_case("true").to_string(), origin);
    }
}

fn validate(statics: &StaticConfig) -> Result<BrokerConfig, ConfigError> {
    BrokerConfig::from_statics(statics.clone()).map_err(|error| {
        let key = offending_key(&error, statics);
        match key.and_then(|name| statics.origin(&name)) {
            Some(origin) => error.with_origin(origin),
            None => error,
        }
    })
}

/// Rejects unresolved variables in the identity keys. Otherwise the node would start empty in a
/// directory named after the placeholder.
fn check_identity_is_resolved(
    statics: &StaticConfig,
    unresolved: &[String],
) -> Result<(), ConfigError> {
    let mut identity =
        statics.iter().filter(|(name, _, _)| existing_data::IDENTITY_KEYS.contains(name));
    match identity.find(|(name, _, _)| unresolved.iter().any(|key| key == name)) {
        Some((name, value, origin)) => Err(ConfigError::rule_with_hint(
            format!("`{name}` has a variable that no config provider resolves: {value}"),
            "define the variable; the supported providers are Kafka's EnvVarConfigProvider, \
                 FileConfigProvider and DirectoryConfigProvider",
        )
        .with_origin(origin)),
        None => Ok(()),
    }
}

/// Finds the configured key that `error` is about.
fn offending_key(error: &ConfigError, statics: &StaticConfig) -> Option<String> {
    let reason = match error {
        ConfigError::InvalidValue { name, value, .. } => {
            // The error of a listener's own setting has the name without the prefix.
            let own = statics.iter().find(|(other, text, _)| {
                known::strip_listener_prefix(other) == name && text.trim() == value.trim()
            });
            return Some(own.map_or(name.as_str(), |(other, _, _)| other).to_owned());
        }
        ConfigError::Rule { reason, .. } => reason,
        _ => return None,
    };
    if reason.starts_with("Error creating broker listeners") {
        let advertised = statics.iter().find(|(name, value, _)| {
            *name == "advertised.listeners" && reason.contains(&format!("'[{value}]'"))
        });
        return Some(advertised.map_or("listeners", |(name, _, _)| name).to_owned());
    }
    let mentioned = statics.iter().filter(|(name, _, origin)| {
        **origin != ConfigOrigin::OttlaDefault && reason.contains(name)
    });
    mentioned.max_by_key(|(name, _, _)| name.len()).map(|(name, _, _)| name.to_owned())
}

fn unknown_key_error(name: &str) -> ConfigError {
    let hint = match known::nearest_broker_key(name) {
        Some(suggestion) => format!("did you mean `{suggestion}`?"),
        None => "neither Kafka 4.4 nor Ottla has a key of that name".to_owned(),
    };
    ConfigError::rule_with_hint(format!("unknown key `{name}`"), hint)
}

/// Collects warnings about unknown and ineffective keys. Rejects keys that are unsafe to ignore.
fn check_key_support(statics: &StaticConfig) -> Result<ConfigWarnings, ConfigError> {
    let mut warnings = ConfigWarnings::default();
    for (name, value, origin) in
        statics.iter().filter(|(name, _, _)| !name.starts_with(PROVIDERS_KEY))
    {
        if KeyDialect::of(statics).own_keys().iter().any(|key| key.broker_synonym == Some(name)) {
            continue;
        }
        if name == SWITCH_KEY && statics.contains(URL_KEY) && value.eq_ignore_ascii_case("true") {
            continue;
        }
        let Some(key) = known::broker_key(name) else {
            // An unknown key on the command line or under `ottla.` is a mistake, but one in a file
            // or the environment may be meant for something else. `--override` is exempt, because
            // scripts written for Kafka use it to pass keys of other versions.
            let must_be_known = matches!(origin, ConfigOrigin::Argument(text) if !text.starts_with("--override"))
                || name.starts_with("ottla.");
            if must_be_known && !known::is_plugin_key(name) {
                return Err(unknown_key_error(name).with_origin(origin));
            }
            warnings.add_unless_honoured(name, None);
            continue;
        };
        let is_default = value.trim().is_empty() || Some(value.trim()) == key.default_text();
        match key.support {
            KeySupport::Rejected(_) if is_default => {}
            KeySupport::Rejected(reason) => {
                let reason = format!("`{name}` cannot be honoured: {reason}");
                let hint = format!("remove `{name}`");
                return Err(ConfigError::rule_with_hint(reason, hint).with_origin(origin));
            }
            KeySupport::Honoured | KeySupport::NotImplemented | KeySupport::NoEffect => {
                warnings.add_unless_honoured(name, Some(key))
            }
        }
        // As in Kafka, most keys have no type behind the prefix of a mechanism.
        let is_unread = key.support != KeySupport::Honoured && known::described_key(name).is_some();
        if is_unread || known::LISTENER_KEYS.contains(&key.name) {
            key.parse(value).map_err(|error| error.with_origin(origin))?;
        }
    }
    Ok(warnings)
}
