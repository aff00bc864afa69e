//! What `--sasl` and `--tls auto` need beyond settings: certificates, ready-made settings for
//! clients, and SCRAM users that are in no metadata log.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use serde_json::{Value, json};

use crate::error::NodeError;
use ottla_base::common::{IntoBTree, Secret};
use ottla_base::env::Env;
use ottla_config::{BrokerConfig, ClientAuth, format_property};
use ottla_security::sasl::{
    CredentialDeletion, CredentialId, CredentialSource, DelegationToken, ScramCredential,
    ScramMechanism, read_as_latin1,
};
use ottla_security::tls;

const JAVA_CLIENT_FILE: &str = "client.properties";
const LIBRDKAFKA_FILE: &str = "librdkafka.properties";
const AUTHORITY_FILE: &str = "ca.pem";
const CLIENT_CERTIFICATE_FILE: &str = "client.pem";

/// Writes the files of the switches that are on. The authority of an earlier run is kept, so that
/// clients go on trusting the node.
pub fn write_files(config: &BrokerConfig, env: &Env) -> Result<(), NodeError> {
    let Some(dir) = config.switch_dir() else { return Ok(()) };
    // This may create the log directory too.
    env.files.create_durable_dir(&dir).map_err(NodeError::directory(&dir))?;
    if config.ottla.tls.is_some() {
        tls::generate(&dir, &own_hosts(config, env), &env.files, env.clock.wall_ms())?;
    }
    let ClientSettings { java, librdkafka } = ClientSettings::new(config, &dir);
    for (name, text) in [(JAVA_CLIENT_FILE, java), (LIBRDKAFKA_FILE, librdkafka)] {
        let written = env.files.write_private(&dir.join(name), text.as_bytes());
        written.map_err(NodeError::directory(&dir))?;
    }
    Ok(())
}

/// Adds what a client needs to the fields of the ready line, if a switch is on.
pub fn add_ready_fields(ready: &mut Value, config: &BrokerConfig, registry_url: Option<&str>) {
    if let Some(url) = registry_url {
        ready["registry"] = json!(url);
    }
    let Some(dir) = config.switch_dir() else { return };
    let path = |name: &str| json!(dir.join(name).to_string_lossy());
    ready["security_protocol"] = json!(config.listeners.first_protocol().as_str());
    ready["client_properties"] = path(JAVA_CLIENT_FILE);
    ready["librdkafka_properties"] = path(LIBRDKAFKA_FILE);
    if config.ottla.tls.is_some() {
        ready["ca_certificate"] = path(AUTHORITY_FILE);
        ready["client_certificate"] = path(CLIENT_CERTIFICATE_FILE);
    }
}

/// The names under which clients may reach the node. The machine's addresses are among them,
/// because a container advertises one of those to each client.
fn own_hosts(config: &BrokerConfig, env: &Env) -> Vec<String> {
    let listeners = &config.listeners;
    let endpoints = listeners.advertised.iter().chain(&listeners.controller_advertised);
    let mut hosts: Vec<_> = endpoints.map(|endpoint| endpoint.host.clone()).collect();
    let name = env.net.host_name();
    let addresses = env.net.resolve(&name, 0).unwrap_or_default();
    hosts.extend(addresses.iter().map(|address| address.ip().to_string()));
    hosts.push(name);
    hosts.sort();
    hosts.dedup();
    hosts
}

/// The settings with which the first user of `--sasl` reaches the first listener.
#[derive(Default)]
struct ClientSettings {
    java: String,
    /// librdkafka has other keys, and no escapes in its files.
    librdkafka: String,
}

impl ClientSettings {
    fn new(config: &BrokerConfig, dir: &Path) -> Self {
        let mut settings = Self::default();
        let Some((listener, protocol)) = config.listeners.in_use().next() else { return settings };
        settings.add_java("security.protocol", protocol.as_str());
        settings.add_librdkafka("security.protocol", protocol.as_str());
        let mechanisms = config.listener_sasl(listener, None).enabled_mechanisms;
        if let Some(account) = config.switch_accounts().first()
            && let Some((mechanism, module)) =
                mechanisms.iter().find_map(|name| Some((name, account.login_module(name)?)))
        {
            settings.add_java("sasl.mechanism", mechanism);
            settings.add_java("sasl.jaas.config", &module);
            settings.add_librdkafka("sasl.mechanism", mechanism);
            settings.add_librdkafka("sasl.username", &account.name);
            settings.add_librdkafka("sasl.password", account.password.expose());
        }
        if config.ottla.tls.is_none() {
            return settings;
        }
        let [authority, certificate] = [AUTHORITY_FILE, CLIENT_CERTIFICATE_FILE]
            .map(|name| dir.join(name).to_string_lossy().into_owned());
        settings.add_java("ssl.truststore.type", "PEM");
        settings.add_java("ssl.truststore.location", &authority);
        settings.add_librdkafka("ssl.ca.location", &authority);
        if config.listener_ssl(listener).client_auth != ClientAuth::None {
            settings.add_java("ssl.keystore.type", "PEM");
            settings.add_java("ssl.keystore.location", &certificate);
            settings.add_librdkafka("ssl.certificate.location", &certificate);
            settings.add_librdkafka("ssl.key.location", &certificate);
        }
        settings
    }

    fn add_java(&mut self, key: &str, value: &str) {
        self.java += &format_property(key, value);
    }

    fn add_librdkafka(&mut self, key: &str, value: &str) {
        self.librdkafka += &format!("{key}={value}\n");
    }
}

/// Adds the users of `ottla.scram.users` to `stored`, whose credentials take precedence.
pub fn with_static_users(
    config: &BrokerConfig,
    stored: Arc<dyn CredentialSource>,
) -> Arc<dyn CredentialSource> {
    let users = config.scram_accounts().into_iter().map(|account| {
        (account.name, StaticUser { password: account.password, credentials: Default::default() })
    });
    let users = users.into_btree_map();
    if users.is_empty() { stored } else { Arc::new(StaticUsers { users, stored }) }
}

struct StaticUsers {
    users: BTreeMap<String, StaticUser>,
    stored: Arc<dyn CredentialSource>,
}

struct StaticUser {
    password: Secret,
    /// For SHA-256 and SHA-512. Each is derived at its first login, which keeps startup quick.
    credentials: [OnceLock<StaticCredentials>; 2],
}

/// Both are derived for an ASCII password too, so that the time does not tell that it is one.
struct StaticCredentials {
    as_written: ScramCredential,
    as_latin1: ScramCredential,
}

impl StaticUsers {
    fn credentials(&self, name: &str, mechanism: ScramMechanism) -> Option<&StaticCredentials> {
        let StaticUser { password, credentials } = self.users.get(name)?;
        Some(credentials[usize::from(mechanism == ScramMechanism::Sha512)].get_or_init(|| {
            let (salt, iterations) =
                (ScramCredential::random_salt(), ScramCredential::ITERATIONS_DEFAULT);
            let derive = |it: &Secret| {
                ScramCredential::from_password(mechanism, it.expose(), salt.clone(), iterations)
            };
            let as_latin1 = derive(&read_as_latin1(password.expose()));
            StaticCredentials { as_written: derive(password), as_latin1 }
        }))
    }
}

impl CredentialSource for StaticUsers {
    fn scram_credential(&self, name: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let stored = self.stored.scram_credential(name, mechanism);
        stored.or_else(|| Some(self.credentials(name, mechanism)?.as_written.clone()))
    }

    fn latin1_credential(&self, name: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let is_static = self.stored.scram_credential(name, mechanism).is_none();
        is_static.then(|| Some(self.credentials(name, mechanism)?.as_latin1.clone()))?
    }

    fn token(&self, id: &str) -> Option<DelegationToken> {
        self.stored.token(id)
    }

    fn deletion(&self, credential: CredentialId) -> CredentialDeletion {
        match &credential {
            CredentialId::User { name, mechanism }
                if self.users.contains_key(name)
                    && self.stored.scram_credential(name, *mechanism).is_none() =>
            {
                Box::pin(std::future::pending())
            }
            _ => self.stored.deletion(credential),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::{StartupSources, load};

    fn config_of(text: &str) -> BrokerConfig {
        let file = Some(("server.properties".to_owned(), text.into()));
        load(&StartupSources { file, ..StartupSources::default() }).unwrap().0
    }

    /// A metadata log with a SHA-256 credential for `ann`.
    struct StoredUser;

    impl CredentialSource for StoredUser {
        fn scram_credential(&self, name: &str, kind: ScramMechanism) -> Option<ScramCredential> {
            let is_stored = name == "ann" && kind == ScramMechanism::Sha256;
            is_stored.then(|| ScramCredential::from_password(kind, "new", b"stored".to_vec(), 1))
        }

        fn token(&self, _: &str) -> Option<DelegationToken> {
            None
        }
    }

    #[test]
    fn a_user_of_the_settings_logs_in_with_scram_unless_the_log_has_a_credential() {
        let source = with_static_users(&config_of("ottla.sasl=ann:a,bob:b"), Arc::new(StoredUser));
        let find = |name, mechanism| source.scram_credential(name, mechanism);
        assert_eq!(find("ann", ScramMechanism::Sha256).unwrap().salt, b"stored");
        assert_eq!(find("eve", ScramMechanism::Sha256), None);
        let bob = find("bob", ScramMechanism::Sha256).unwrap();
        let salt = bob.salt.clone();
        assert_eq!(bob, ScramCredential::from_password(ScramMechanism::Sha256, "b", salt, 4096));
        assert_eq!(find("bob", ScramMechanism::Sha256), Some(bob), "the salt stays");
    }

    #[test]
    fn only_a_user_of_the_settings_has_a_credential_for_javas_reading_of_the_password() {
        let source = with_static_users(&config_of("ottla.sasl=ann:ä,bob:ü"), Arc::new(StoredUser));
        let mechanism = ScramMechanism::Sha256;
        let salt = source.scram_credential("bob", mechanism).unwrap().salt;
        let expected = ScramCredential::from_password(mechanism, "Ã¼", salt, 4096);
        assert_eq!(source.latin1_credential("bob", mechanism), Some(expected));
        assert_eq!(source.latin1_credential("ann", mechanism), None, "the log's takes precedence");
    }

    #[test]
    fn clients_get_settings_in_the_words_of_java_and_of_librdkafka() {
        let config = config_of("ottla.sasl=ann:a\"b,bob:b\nottla.tls=auto\nlog.dirs=/d");
        let settings = ClientSettings::new(&config, &config.switch_dir().unwrap());
        assert_eq!(
            settings.java,
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"ann\" password=\"a\\\\\"b\";\n\
             ssl.truststore.type=PEM\nssl.truststore.location=/d/.ottla-security/ca.pem\n"
        );
        assert_eq!(
            settings.librdkafka,
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=ann\n\
             sasl.password=a\"b\nssl.ca.location=/d/.ottla-security/ca.pem\n"
        );
    }

    #[test]
    fn the_ready_line_has_paths_only_with_a_switch_and_never_a_password() {
        let fields = |text| {
            let mut ready = json!({});
            add_ready_fields(&mut ready, &config_of(text), None);
            ready
        };
        assert_eq!(fields(""), json!({}));
        let expected = json!({
            "security_protocol": "SASL_PLAINTEXT",
            "client_properties": "/d/.ottla-security/client.properties",
            "librdkafka_properties": "/d/.ottla-security/librdkafka.properties",
        });
        assert_eq!(fields("ottla.sasl=ann:a\nlog.dirs=/d"), expected);
    }
}
