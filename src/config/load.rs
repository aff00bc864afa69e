//! From the sources of a start to a [`BrokerConfig`]: file, environment, arguments, each over the
//! one before, and what has to be said about them.

use super::broker::{BrokerConfig, NodeKeys};
use super::error::ConfigError;
use super::key::KeySupport;
use super::notices::ConfigWarnings;
use super::providers::PROVIDERS_KEY;
use super::source::{ConfigOrigin, StaticConfig};
use super::{encoding, image, known, legacy, properties, providers, variables};
use crate::env::{Files, SimFiles};

/// What a node is started with.
#[derive(Clone)]
pub struct StartupSources {
    /// Path as given, and content, of `server.properties`.
    pub file: Option<(String, Vec<u8>)>,
    /// The environment; variables that are none of Ottla's are passed over.
    pub variables: Vec<(String, String)>,
    /// Kafka's scripts take no settings from `KAFKA_*`, so under their names only `OTTLA_*` counts.
    pub is_kafka_script: bool,
    /// Arguments in their order: as written (`--port 9093`), key, value.
    pub arguments: Vec<(String, String, String)>,
    /// `--port`: stands over the port of the only client listener, whoever wrote it.
    pub port: Option<u16>,
    /// Where the files are that settings refer to. They are only read.
    pub files: Files,
}

impl Default for StartupSources {
    /// No settings, and no files.
    fn default() -> Self {
        let files = Files::Sim(SimFiles::default());
        Self {
            file: None,
            variables: Vec::new(),
            is_kafka_script: false,
            arguments: Vec::new(),
            port: None,
            files,
        }
    }
}

impl StartupSources {
    /// No file of settings is this large, so one that is was named by mistake.
    pub const FILE_BYTES_MAX: u64 = 4 << 20;

    /// The value of an environment variable.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Whether this is a start inside Ottla's container image, which sets the variable.
    pub fn is_image(&self) -> bool {
        self.variable("OTTLA_IMAGE") == Some("1")
    }

    fn merge(&self) -> Result<StaticConfig, ConfigError> {
        let mut statics = StaticConfig::default();
        if let Some((path, bytes)) = &self.file {
            for (line, key, value) in properties::parse(&encoding::decode(path, bytes)?) {
                // Text that was copied from a web page has no-break spaces around its keys.
                statics.set(key.trim(), value, ConfigOrigin::File { path: path.clone(), line });
            }
        }
        let counts =
            |name: &str| !self.is_kafka_script || name.starts_with(variables::OTTLA_PREFIX);
        let is_image = self.is_image();
        let all = self.variables.iter().map(|(name, value)| match is_image {
            true => (name.as_str(), variables::strip_quotes(value)),
            false => (name.as_str(), value.as_str()),
        });
        variables::apply(&mut statics, all.filter(|(name, _)| counts(name)));
        self.apply_arguments(&mut statics);
        Ok(statics)
    }

    pub(super) fn apply_arguments(&self, statics: &mut StaticConfig) {
        for (argument, key, value) in &self.arguments {
            statics.set(key, value, ConfigOrigin::Argument(argument.clone()));
        }
    }
}

/// Reads, checks and judges all sources.
///
/// # Errors
/// The first thing that is wrong, with its place: [`ConfigError::At`].
pub fn load(sources: &StartupSources) -> Result<(BrokerConfig, ConfigWarnings), ConfigError> {
    let mut statics = sources.merge()?;
    let unresolved = providers::resolve(&mut statics, sources)?;
    let (mut overruled, mut of_image) = (Vec::new(), Vec::new());
    if sources.is_image() {
        image::translate_variables(&mut statics, sources)?;
        of_image.extend(image::select_data_dir(&mut statics, &sources.files)?);
        of_image.extend(image::prefer_stored_cluster_id(&mut statics, &sources.files));
    } else if !sources.is_kafka_script {
        // The release that misread settings had neither the image nor the scripts.
        overruled = legacy::preserve_identity(&mut statics, sources);
    }
    check_identity_is_resolved(&statics, &unresolved, sources)?;
    let notices = ConfigWarnings {
        unresolved,
        legacy_overrides: overruled,
        container: of_image,
        ..check_key_support(&statics, sources)?
    };
    let keeps_port = sources.is_image() && image::keeps_default_port(&statics);
    if sources.port.is_none() && !keeps_port {
        variables::derive_listeners(&mut statics);
    }
    if sources.is_image() {
        image::expose_listeners(&mut statics, sources.port);
    }
    if let Some(port) = sources.port {
        set_port(&mut statics, port)?;
    }
    statics.apply_ottla_defaults();
    let config = BrokerConfig::from_statics(statics.clone()).map_err(|error| {
        let culprit = offending_key(&error, &statics);
        match culprit.and_then(|name| statics.origin(&name)) {
            Some(origin) => error.with_origin(origin),
            None => error,
        }
    })?;
    Ok((config, notices))
}

/// A directory named after a variable that is missing would be begun as an empty node.
fn check_identity_is_resolved(
    statics: &StaticConfig,
    unresolved: &[String],
    sources: &StartupSources,
) -> Result<(), ConfigError> {
    let mut identity = statics.iter().filter(|(name, _, _)| legacy::IDENTITY_KEYS.contains(name));
    match identity.find(|(name, _, _)| unresolved.iter().any(|key| key == name)) {
        Some((name, value, origin)) if !legacy::refers_to_existing_node(statics, sources) => {
            Err(ConfigError::rule_with_hint(
                format!("`{name}` has a variable that no config provider resolves: {value}"),
                "set it; the providers are Kafka's EnvVarConfigProvider, FileConfigProvider and \
                 DirectoryConfigProvider",
            )
            .with_origin(origin))
        }
        _ => Ok(()),
    }
}

/// Gives the only client listener another port, and its advertised address too, where that had the
/// listener's port. Several brokers on one machine then also need several HTTP ports.
fn set_port(statics: &mut StaticConfig, port: u16) -> Result<(), ConfigError> {
    let origin = ConfigOrigin::Argument(format!("--port {port}"));
    statics.set_if_absent("ottla.http.port", "0", ConfigOrigin::OttlaDefault);
    let mut written = statics.clone();
    written.apply_ottla_defaults();
    let node = NodeKeys::read(&written)?;
    let is_client = |text: &str| {
        let name = text.split("://").next().unwrap_or(text);
        !node.controller_listener_names.iter().any(|one| one.eq_ignore_ascii_case(name))
    };
    let clients: Vec<_> = node.listeners.iter().filter(|text| is_client(text)).collect();
    let [client] = clients.as_slice() else {
        return Err(ConfigError::rule_with_hint(
            format!(
                "`--port` needs exactly one client listener, `listeners` has {}",
                clients.len()
            ),
            "set the ports in `listeners`",
        )
        .with_origin(&origin));
    };
    let (_, old) = client.rsplit_once(':').unwrap_or(("", ""));
    let moved = |text: &String| match text.rsplit_once(':') {
        Some((address, at)) if at == old && is_client(text) => format!("{address}:{port}"),
        _ => text.clone(),
    };
    let list = |texts: &[String]| texts.iter().map(moved).collect::<Vec<_>>().join(",");
    statics.set("listeners", list(&node.listeners), origin.clone());
    if let Some(advertised) = &node.advertised_listeners {
        statics.set("advertised.listeners", list(advertised), origin);
    }
    Ok(())
}

/// The key that an error speaks of, where that is one which was set.
fn offending_key(error: &ConfigError, statics: &StaticConfig) -> Option<String> {
    let reason = match error {
        ConfigError::InvalidValue { name, .. } => return Some(name.clone()),
        ConfigError::Rule { reason, .. } => reason,
        _ => return None,
    };
    if reason.starts_with("Error creating broker listeners") {
        let advertised = statics.iter().find(|(name, value, _)| {
            *name == "advertised.listeners" && reason.contains(&format!("'[{value}]'"))
        });
        return Some(advertised.map_or("listeners", |(name, _, _)| name).to_owned());
    }
    let named = statics.iter().filter(|(name, _, origin)| {
        **origin != ConfigOrigin::OttlaDefault && reason.contains(name)
    });
    named.max_by_key(|(name, _, _)| name.len()).map(|(name, _, _)| name.to_owned())
}

/// A key that somebody typed for this start, or that only Ottla can know, is a mistake; one in a
/// file or the environment may be meant for something else.
fn unknown_key_error(name: &str) -> ConfigError {
    let hint = match known::nearest_broker_key(name) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "neither Kafka 4.4 nor Ottla has a key of that name".to_owned(),
    };
    ConfigError::rule_with_hint(format!("unknown key `{name}`"), hint)
}

fn check_key_support(
    statics: &StaticConfig,
    sources: &StartupSources,
) -> Result<ConfigWarnings, ConfigError> {
    let mut notices = ConfigWarnings::default();
    for (name, value, origin) in
        statics.iter().filter(|(name, _, _)| !name.starts_with(PROVIDERS_KEY))
    {
        if sources.is_image() && image::is_allow_all_authorizer_key(name, statics) {
            let reason = "There are no ACLs, so everyone is allowed everything";
            notices.no_effect.entry(reason).or_default().push(name.to_owned());
            continue;
        }
        let Some(key) = known::broker_key(name) else {
            // Scripts that were written for Kafka pass keys of other versions with `--override`.
            let is_meant_for_us = matches!(origin, ConfigOrigin::Argument(text) if !text.starts_with("--override"))
                || name.starts_with("ottla.");
            if is_meant_for_us && !known::is_plugin_key(name) {
                return Err(unknown_key_error(name).with_origin(origin));
            }
            notices.add_unless_honoured(name, None);
            continue;
        };
        let is_default = value.trim().is_empty() || Some(value.trim()) == key.default_text();
        match key.support {
            KeySupport::Refused(_) if is_default => {}
            KeySupport::Refused(reason) => {
                let reason = format!("`{name}` cannot be honoured: {reason}");
                let hint = format!("take `{name}` out");
                return Err(ConfigError::rule_with_hint(reason, hint).with_origin(origin));
            }
            KeySupport::Yes | KeySupport::NotYet | KeySupport::NoEffect => {
                notices.add_unless_honoured(name, Some(key))
            }
        }
        if key.support != KeySupport::Yes || known::LISTENER_KEYS.contains(&key.name) {
            key.parse(value).map_err(|error| error.with_origin(origin))?;
        }
    }
    Ok(notices)
}
