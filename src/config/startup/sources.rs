//! The sources of the static configuration. Arguments override the environment, which overrides
//! the properties file.

use std::ffi::OsString;

use super::throwaway::ThrowawayReason;
use super::{java_options, variables};
use crate::error::ConfigError;
use crate::keys::broker::NodeKeys;
use crate::properties;
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::listeners::is_controller;
use ottla_base::env::{Files, SimFiles};

/// The inputs of a node's static configuration.
#[derive(Clone)]
pub struct StartupSources {
    /// The path, as given, and the content of `server.properties`.
    pub file: Option<(String, Vec<u8>)>,
    /// The environment. Unrelated variables are ignored.
    pub variables: Vec<(String, String)>,
    /// The variables of settings whose values are not UTF-8, and so are missing in `variables`.
    pub non_utf8_variables: Vec<String>,
    /// Whether the program runs under the name of one of Kafka's scripts. Those take no settings
    /// from `KAFKA_*`, so only `OTTLA_*` variables apply.
    pub is_kafka_script: bool,
    /// Command-line settings, in order: the original text (`--port 9093`), the key and the value.
    pub arguments: Vec<(String, String, String)>,
    /// The `--port` flag, which overrides the port of the only client listener from any source.
    pub port: Option<u16>,
    /// The sources are those of another broker, and what the two cannot share is to be left out.
    pub is_fork: bool,
    /// What the command line shows, apart from the settings.
    pub throwaway: Option<ThrowawayReason>,
    /// Set once `zookeeper.connect` has led to a controller. A broker without an id derives one from
    /// this random number.
    pub zookeeper_seed: Option<u64>,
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
            non_utf8_variables: Vec::new(),
            is_kafka_script: false,
            arguments: Vec::new(),
            port: None,
            is_fork: false,
            throwaway: None,
            zookeeper_seed: None,
            files,
        }
    }
}

impl StartupSources {
    /// The size limit of a settings file. A larger file must have been specified by mistake.
    pub const FILE_BYTES_MAX: u64 = 4 << 20;

    /// Sources with the variables of a process.
    pub fn from_environment(environment: &[(OsString, OsString)], files: Files) -> Self {
        let mut sources = Self { files, ..Self::default() };
        for (name, value) in environment {
            let name = name.to_string_lossy().into_owned();
            // One odd byte must not hide the other options of the JVM.
            if value.to_str().is_some() || java_options::VARIABLES.contains(&name.as_str()) {
                sources.variables.push((name, value.to_string_lossy().into_owned()));
            } else if name == "OTTLA_TOPICS" || variables::key_for_variable(&name).is_some() {
                sources.non_utf8_variables.push(name);
            }
        }
        sources
    }

    /// The value of an environment variable.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Whether the node runs in Ottla's container image, which sets `OTTLA_IMAGE`.
    pub fn is_image(&self) -> bool {
        self.variable("OTTLA_IMAGE") == Some("1")
    }

    /// The directory that Bitnami's image is told to take its settings, login file and stores from.
    pub fn mounted_config_dir(&self) -> Option<&str> {
        let dir = self.variable("KAFKA_MOUNTED_CONF_DIR").map(variables::strip_quotes);
        dir.filter(|dir| !dir.is_empty())
    }

    /// Whether the variable `name` may set anything.
    pub(crate) fn applies(&self, name: &str) -> bool {
        !self.is_kafka_script || name.starts_with(variables::OTTLA_PREFIX)
    }

    pub(super) fn merge(&self) -> Result<StaticConfig, ConfigError> {
        let mut statics = StaticConfig::default();
        if let Some((path, bytes)) = &self.file {
            for (line, key, value) in properties::read(path, bytes)? {
                statics.set(key, value, ConfigOrigin::File { path: path.clone(), line });
            }
        }
        let is_image = self.is_image();
        let all = self.variables.iter().map(|(name, value)| match is_image {
            true => (name.as_str(), variables::value_in_image(name, value)),
            false => (name.as_str(), value.clone()),
        });
        let used: Vec<_> = all.filter(|(name, _)| self.applies(name)).collect();
        variables::apply(&mut statics, used.iter().map(|(name, value)| (*name, value.as_str())));
        self.apply_arguments(&mut statics);
        java_options::apply(&mut statics, self);
        Ok(statics)
    }

    pub(crate) fn apply_arguments(&self, statics: &mut StaticConfig) {
        for (argument, key, value) in &self.arguments {
            statics.set(key, value, ConfigOrigin::Argument(argument.clone()));
        }
    }

    /// Applies `--port`, and Ottla's defaults for what is still unset.
    pub(crate) fn apply_port_and_defaults(
        &self,
        statics: &mut StaticConfig,
    ) -> Result<(), ConfigError> {
        if let Some(port) = self.port {
            set_port(statics, port)?;
        }
        statics.apply_ottla_defaults();
        Ok(())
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
