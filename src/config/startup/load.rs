//! Loads the static configuration at startup. Arguments override the environment, which overrides
//! the properties file.

use super::providers::PROVIDERS_KEY;
use super::{legacy, local_cluster, providers, switches, variables};
use crate::error::ConfigError;
use crate::image::bitnami::BitnamiVariables;
use crate::image::container_image;
use crate::keys::broker::{BrokerConfig, NodeKeys};
use crate::keys::key::KeySupport;
use crate::keys::known;
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::listeners::is_controller;
use crate::validation::roles;
use crate::warnings::ConfigWarnings;
use crate::{encoding, properties};
use ottla_base::env::{Files, SimFiles};

/// The variables whose words reach Kafka's JVM as options. A later one overrides an earlier one.
const JAVA_OPTIONS_VARIABLES: [&str; 5] = [
    "JAVA_TOOL_OPTIONS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
];

/// The inputs of a node's static configuration.
#[derive(Clone)]
pub struct StartupSources {
    /// The path, as given, and the content of `server.properties`.
    pub file: Option<(String, Vec<u8>)>,
    /// The environment. Unrelated variables are ignored.
    pub variables: Vec<(String, String)>,
    /// Whether the program runs under the name of one of Kafka's scripts. Those take no settings
    /// from `KAFKA_*`, so only `OTTLA_*` variables apply.
    pub is_kafka_script: bool,
    /// Command-line settings, in order: the original text (`--port 9093`), the key and the value.
    pub arguments: Vec<(String, String, String)>,
    /// The `--port` flag, which overrides the port of the only client listener from any source.
    pub port: Option<u16>,
    /// The file system for reading the files that settings refer to. Nothing is written.
    pub files: Files,
}

impl Default for StartupSources {
    /// Returns sources with no settings and an empty file system.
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
    /// The size limit of a settings file. A larger file must have been specified by mistake.
    pub const FILE_BYTES_MAX: u64 = 4 << 20;

    /// The value of an environment variable.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Whether the node runs in Ottla's container image, which sets `OTTLA_IMAGE`.
    pub fn is_image(&self) -> bool {
        self.variable("OTTLA_IMAGE") == Some("1")
    }

    fn merge(&self) -> Result<StaticConfig, ConfigError> {
        let mut statics = StaticConfig::default();
        if let Some((path, bytes)) = &self.file {
            for (line, key, value) in properties::parse(&encoding::decode(path, bytes)?) {
                // Text copied from a web page can have no-break spaces around its keys.
                statics.set(key.trim(), value, ConfigOrigin::File { path: path.clone(), line });
            }
        }
        let applies =
            |name: &str| !self.is_kafka_script || name.starts_with(variables::OTTLA_PREFIX);
        let is_image = self.is_image();
        let all = self.variables.iter().map(|(name, value)| match is_image {
            true => (name.as_str(), variables::value_in_image(name, value)),
            false => (name.as_str(), value.clone()),
        });
        let used: Vec<_> = all.filter(|(name, _)| applies(name)).collect();
        variables::apply(&mut statics, used.iter().map(|(name, value)| (*name, value.as_str())));
        self.apply_arguments(&mut statics);
        for options in JAVA_OPTIONS_VARIABLES.iter().filter_map(|name| self.variable(name)) {
            statics.add_java_options(variables::strip_quotes(options));
        }
        Ok(statics)
    }

    pub(crate) fn apply_arguments(&self, statics: &mut StaticConfig) {
        for (argument, key, value) in &self.arguments {
            statics.set(key, value, ConfigOrigin::Argument(argument.clone()));
        }
    }
}

/// Merges and validates all sources, and returns the configuration with warnings for the operator.
///
/// # Errors
/// Returns the first problem, as [`ConfigError::WithOrigin`] if it can be traced to a setting.
pub fn load(sources: &StartupSources) -> Result<(BrokerConfig, ConfigWarnings), ConfigError> {
    let mut statics = sources.merge()?;
    let unresolved = providers::resolve(&mut statics, sources)?;
    let stray_lines = remove_stray_lines(&mut statics);
    normalize_authorizer_flag(&mut statics);
    let mut bitnami = None;
    let mut container = Vec::new();
    let mut legacy_overrides = Vec::new();
    if sources.is_image() {
        bitnami = Some(BitnamiVariables::take(&mut statics));
        container = container_image::apply_conventions(&mut statics, sources)?;
    } else if !sources.is_kafka_script {
        // The first release had neither the image nor the scripts.
        legacy_overrides = legacy::preserve_identity(&mut statics, sources);
    }
    check_identity_is_resolved(&statics, &unresolved, sources)?;
    local_cluster::check_per_node_keys(&statics)?;
    let mut warnings = ConfigWarnings {
        stray_lines,
        unresolved,
        legacy_overrides,
        container,
        ..check_key_support(&statics)?
    };
    if sources.is_image() {
        container_image::expose_listeners(&mut statics, sources.port);
    } else if sources.port.is_none() {
        variables::derive_listeners(&mut statics);
    }
    if let Some(port) = sources.port {
        set_port(&mut statics, port)?;
    }
    statics.apply_ottla_defaults();
    if let Some(bitnami) = bitnami {
        bitnami.apply(&mut statics, &sources.files)?;
    }
    switches::expand(&mut statics)?;
    let config = validate(&statics).or_else(|error| {
        let single_node = legacy::without_bootstrap_servers(&statics, sources);
        let Some(Ok(config)) = single_node.map(BrokerConfig::from_statics) else {
            return Err(error);
        };
        warnings.cluster.push(format!("ignoring {}: {error}", roles::BOOTSTRAP_SERVERS_KEY));
        Ok(config)
    })?;
    local_cluster::check(&config, &sources.files)?;
    warnings.cluster.extend(roles::warnings(&config));
    Ok((config, warnings))
}

/// Removes the lines of the file that cannot be settings, and returns their places. If a key in PEM
/// form lacks its continuation marks, each of its lines would otherwise be logged as a name.
fn remove_stray_lines(statics: &mut StaticConfig) -> Vec<String> {
    let is_word =
        |name: &str| name.len() <= 20 && !name.contains(|c: char| !c.is_ascii_lowercase());
    let stray = statics.iter().filter(|(name, _, origin)| {
        matches!(origin, ConfigOrigin::File { .. }) && !name.contains('.') && !is_word(name)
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
    sources: &StartupSources,
) -> Result<(), ConfigError> {
    let mut identity = statics.iter().filter(|(name, _, _)| legacy::IDENTITY_KEYS.contains(name));
    match identity.find(|(name, _, _)| unresolved.iter().any(|key| key == name)) {
        Some((name, value, origin)) if !legacy::refers_to_existing_node(statics, sources) => {
            Err(ConfigError::rule_with_hint(
                format!("`{name}` has a variable that no config provider resolves: {value}"),
                "define the variable; the supported providers are Kafka's EnvVarConfigProvider, \
                 FileConfigProvider and DirectoryConfigProvider",
            )
            .with_origin(origin))
        }
        _ => Ok(()),
    }
}

/// Applies `--port` to the only client listener, and to its advertised address if that had the same
/// port. The HTTP port then defaults to a free one, so that several brokers can share a machine.
fn set_port(statics: &mut StaticConfig, port: u16) -> Result<(), ConfigError> {
    let origin = ConfigOrigin::Argument(format!("--port {port}"));
    statics.set_if_absent("ottla.http.port", "0", ConfigOrigin::OttlaDefault);
    let mut with_defaults = statics.clone();
    with_defaults.apply_ottla_defaults();
    let node = NodeKeys::read(&with_defaults)?;
    let is_client = |text: &str| {
        let name = text.split("://").next().unwrap_or(text);
        !is_controller(name, &node)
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
    let (_, old_port) = client.rsplit_once(':').unwrap_or(("", ""));
    let with_new_port = |text: &String| match text.rsplit_once(':') {
        Some((address, current_port)) if current_port == old_port && is_client(text) => {
            format!("{address}:{port}")
        }
        _ => text.clone(),
    };
    let list = |texts: &[String]| texts.iter().map(with_new_port).collect::<Vec<_>>().join(",");
    statics.set("listeners", list(&node.listeners), origin.clone());
    if let Some(advertised) = &node.advertised_listeners {
        statics.set("advertised.listeners", list(advertised), origin);
    }
    Ok(())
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
