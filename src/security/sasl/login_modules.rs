//! Finds the login modules of a listener's mechanism, in its settings or in the login file.

use std::fmt::Display;
use std::path::Path;

use super::jaas::{LoginModule, parse_file};
use super::scram::TOKEN_AUTH;
use super::{Mechanism, SaslConfigError};
use ottla_base::common::{Secret, decode_text};
use ottla_base::env::Files;
use ottla_config::{BrokerConfig, SaslKeys};

const FILE_PROPERTY: &str = "java.security.auth.login.config";
const SERVER_SECTION: &str = "KafkaServer";
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The modules that apply to one mechanism. There is at least one.
#[derive(Debug)]
pub struct LoginModules {
    modules: Vec<LoginModule>,
    /// Where they are written, for errors.
    place: String,
}

impl LoginModules {
    /// Reads a value of `sasl.jaas.config`. `key` is its full name.
    pub fn from_setting(key: &str, text: &str) -> Result<Self, SaslConfigError> {
        let module = LoginModule::parse(text).map_err(|error| SaslConfigError::new(key, error))?;
        Self::new(vec![module], key.to_owned())
    }

    /// Like [`Self::from_setting`], for a caller that stands in for the plug-in `class`.
    pub fn of_plug_in(key: &str, text: &str, class: &str) -> Result<Self, SaslConfigError> {
        let module = LoginModule::parse(text).map_err(|error| SaslConfigError::new(key, error))?;
        if module.class != class {
            return Err(SaslConfigError::new(
                key,
                format!("this mechanism needs the module {class}"),
            ));
        }
        Ok(Self { modules: vec![module], place: key.to_owned() })
    }

    /// The mechanism's setting counts first, then the listener's section of the login file, and
    /// then `KafkaServer`.
    pub(super) fn of_listener(
        listener: &str,
        mechanism: Mechanism,
        keys: &SaslKeys,
        config: &BrokerConfig,
        files: &Files,
    ) -> Result<Self, SaslConfigError> {
        let key = setting_name(listener, mechanism, "sasl.jaas.config");
        if let Some(text) = &keys.jaas_config {
            return Self::from_setting(&key, text.expose());
        }
        let Some(location) = config.java_property(FILE_PROPERTY) else {
            let reason = format!(
                "it is not set, and KAFKA_OPTS names no login file with -D{FILE_PROPERTY}; without \
                 both parts of the prefix, sasl.jaas.config is ignored"
            );
            return Err(SaslConfigError::new(key, reason));
        };
        // Java takes a second `=` to mean that no other file counts, and takes a URL as well.
        let location = location.strip_prefix('=').unwrap_or(location);
        let path = file_url_path(location).unwrap_or(location);
        let error =
            |reason: &dyn Display| SaslConfigError::new(format!("login file {path}"), reason);
        let bytes = files.read_bounded(Path::new(path), FILE_BYTES_MAX).map_err(|it| error(&it))?;
        let bytes = zeroize::Zeroizing::new(bytes);
        let text = Secret::new(decode_text(&bytes).map_err(|it| error(&it))?);
        let lookup = |name: &str| config.java_property(name).map(Secret::new);
        let mut sections = parse_file(text.expose(), &lookup).map_err(|it| error(&it))?;

        let own_section = format!("{}.{SERVER_SECTION}", listener.to_lowercase());
        for name in [&own_section, SERVER_SECTION] {
            if let Some(modules) = sections.remove(name).filter(|modules| !modules.is_empty()) {
                return Self::new(modules, format!("section {name} of login file {path}"));
            }
        }
        Err(error(&format!(
            "Could not find a '{SERVER_SECTION}' or '{own_section}' entry in the JAAS \
             configuration, and {key} is not set"
        )))
    }

    fn new(modules: Vec<LoginModule>, place: String) -> Result<Self, SaslConfigError> {
        let is_known = |class: &str| Mechanism::ALL.into_iter().any(|it| module_class(it) == class);
        let Some(module) = modules.iter().find(|module| !is_known(&module.class)) else {
            return Ok(Self { modules, place });
        };
        let class = module.class.escape_debug();
        let reason = if module.class.ends_with(".Krb5LoginModule") {
            format!("{class} is for Kerberos, which Ottla does not have")
        } else {
            format!(
                "the login module {class} cannot be loaded without a JVM; Ottla has Kafka's \
                 PlainLoginModule, ScramLoginModule and OAuthBearerLoginModule, by their full names"
            )
        };
        Err(SaslConfigError::new(place, reason))
    }

    pub(super) fn of_mechanism(&self, mechanism: Mechanism) -> impl Iterator<Item = &LoginModule> {
        self.modules.iter().filter(move |module| module.class == module_class(mechanism))
    }

    pub(super) fn oauth_module(&self) -> Result<&LoginModule, SaslConfigError> {
        let module = self.of_mechanism(Mechanism::OAuthBearer).next();
        module.ok_or_else(|| self.error("OAUTHBEARER needs an OAuthBearerLoginModule here"))
    }

    /// As in Kafka, a client takes its name and password from the first module that has them,
    /// whatever its class.
    pub fn option(&self, key: &str) -> Option<&str> {
        self.modules.iter().find_map(|module| module.option(key))
    }

    /// Whether the name and password are those of a delegation token.
    pub(super) fn has_token(&self) -> bool {
        self.option(TOKEN_AUTH).is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    pub(super) fn error(&self, reason: impl Display) -> SaslConfigError {
        SaslConfigError::new(&self.place, reason)
    }
}

fn module_class(mechanism: Mechanism) -> &'static str {
    match mechanism {
        Mechanism::Plain => "org.apache.kafka.common.security.plain.PlainLoginModule",
        Mechanism::Scram(_) => "org.apache.kafka.common.security.scram.ScramLoginModule",
        Mechanism::OAuthBearer => {
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
        }
    }
}

/// The name of `key` for one mechanism of one listener.
fn setting_name(listener: &str, mechanism: Mechanism, key: &str) -> String {
    format!("listener.name.{listener}.{mechanism}.{key}").to_lowercase()
}

/// The path in `file:/path`, `file:///path` or `file://localhost/path`.
pub(super) fn file_url_path(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_once(':')?;
    let path = rest.strip_prefix("//localhost").or(rest.strip_prefix("//")).unwrap_or(rest);
    scheme.eq_ignore_ascii_case("file").then_some(path)
}
