//! The variables with which Bitnami's image sets up SASL and TLS.
//!
//! They only fill in what the settings leave open. Bitnami's well-known default passwords are not
//! taken over: without users of the operator's, a SASL listener has no login module and does not
//! start.

use std::collections::BTreeMap;

use super::container_image::{read_password, read_secret};
use crate::accounts::{Account, ListenerAccounts, PASSWORD_MECHANISMS};
use crate::error::ConfigError;
use crate::keys::table::RawConfig;
use crate::lookup::first_visible;
use crate::per_listener::listener_key;
use crate::startup::sources::StartupSources;
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::listeners::Listeners;
use ottla_base::common::{IntoBTree, Secret};
use ottla_base::env::Files;

const CONFIG_DIRS: [&str; 3] =
    ["/bitnami/kafka/config", "/opt/bitnami/kafka/config", "/opt/bitnami/kafka/conf"];

const LOGIN_FILE_PROPERTY: &str = "java.security.auth.login.config";

/// The variables without `KAFKA_`, spelt as keys. Each may have `.file` appended, and then names
/// a file with its value.
const VARIABLES: &[&str] = &[
    "certificate.password",
    "client.listener.name",
    "client.passwords",
    "client.sasl.mechanism",
    "client.users",
    "controller.password",
    "controller.user",
    "inter.broker.password",
    "inter.broker.user",
    "tls.truststore.file",
    "tls.type",
];

/// The variables that are set, which are no settings themselves.
pub(super) struct BitnamiVariables {
    values: BTreeMap<String, (Secret, ConfigOrigin)>,
    /// `KAFKA_MOUNTED_CONF_DIR`, which is searched before [`CONFIG_DIRS`].
    mounted_dir: Option<String>,
}

impl BitnamiVariables {
    /// Removes them from the settings, where they have arrived like any other `KAFKA_*` variable.
    pub fn take(statics: &mut StaticConfig, sources: &StartupSources) -> Self {
        let is_own = |name: &str| {
            VARIABLES.contains(&name)
                || name.strip_suffix(".file").is_some_and(|name| VARIABLES.contains(&name))
                || (name.starts_with("tls.")
                    && name.trim_end_matches(".file").ends_with(".client.auth"))
        };
        let names = statics.iter().map(|(name, _, _)| name).filter(|name| is_own(name));
        let names: Vec<_> = names.map(str::to_owned).collect();
        let take = |name: String| {
            let (value, origin) = statics.remove(&name)?;
            Some((name, (Secret::new(value), origin)))
        };
        let mounted_dir = sources.mounted_config_dir().map(str::to_owned);
        Self { values: names.into_iter().filter_map(take).into_btree_map(), mounted_dir }
    }

    /// Adds the settings for the secured listeners among those of `statics`.
    pub fn apply(&self, statics: &mut StaticConfig, files: &Files) -> Result<(), ConfigError> {
        let Some(listeners) = statics.preview_listeners() else { return Ok(()) };
        let login_file = self.find_file("kafka_jaas.conf", files)?;
        if let Some(path) = &login_file
            && statics.java_property(LOGIN_FILE_PROPERTY).is_none()
        {
            statics.set_java_property(LOGIN_FILE_PROPERTY, path, ConfigOrigin::OttlaDefault);
        }
        let uses_tls = listeners.in_use().any(|(_, protocol)| protocol.uses_tls());
        if uses_tls {
            self.apply_client_checks(statics, &listeners, files)?;
        }
        // Bitnami's image adds nothing to a settings file that is mounted.
        if matches!(statics.origin("listeners"), Some(ConfigOrigin::File { .. })) {
            return Ok(());
        }
        if uses_tls {
            self.apply_stores(statics, files)?;
        }
        if listeners.in_use().any(|(_, protocol)| protocol.uses_sasl()) {
            self.apply_users(statics, &listeners, files, login_file.is_none())?;
        }
        Ok(())
    }

    fn value(&self, name: &str, files: &Files) -> Result<Option<Secret>, ConfigError> {
        match self.values.get(&format!("{name}.file")) {
            Some((path, origin)) => read_password(path.expose(), origin, files).map(Some),
            None => Ok(self.values.get(name).map(|(value, _)| value.clone())),
        }
    }

    /// The account of `KAFKA_<ROLE>_USER` and `KAFKA_<ROLE>_PASSWORD`, if the password is set.
    fn node_account(
        &self,
        role: &str,
        default_name: &str,
        files: &Files,
    ) -> Result<Option<Account>, ConfigError> {
        let name = self.value(&format!("{role}.user"), files)?;
        let name = name.as_ref().map_or(default_name, Secret::expose).to_owned();
        let password = self.value(&format!("{role}.password"), files)?;
        Ok(password.map(|password| Account { name, password }))
    }

    fn client_accounts(&self, files: &Files) -> Result<Vec<Account>, ConfigError> {
        let words = |text: &Secret| -> Vec<String> {
            let words = text.expose().split([',', ';', ' ']).filter(|word| !word.is_empty());
            words.map(str::to_owned).collect()
        };
        let passwords = self.value("client.passwords", files)?.as_ref().map(words);
        let names = self.value("client.users", files)?.as_ref().map(words);
        let names = names.or(passwords.as_ref().map(|_| vec!["user".to_owned()]));
        let (names, passwords) = (names.unwrap_or_default(), passwords.unwrap_or_default());
        if names.len() != passwords.len() {
            return Err(ConfigError::rule(
                "KAFKA_CLIENT_PASSWORDS must have as many passwords as KAFKA_CLIENT_USERS has users",
            ));
        }
        let account = |(name, password)| Account { name, password: Secret::new(password) };
        Ok(names.into_iter().zip(passwords).map(account).collect())
    }

    fn apply_users(
        &self,
        statics: &mut StaticConfig,
        listeners: &Listeners,
        files: &Files,
        needs_login_modules: bool,
    ) -> Result<(), ConfigError> {
        let clients = self.client_accounts(files)?;
        let broker = self.node_account("inter.broker", "user", files)?;
        let controller = self.node_account("controller", "controller_user", files)?;
        // A role without a password borrows the account of a role with fewer rights. The other way
        // round, the controllers' password would open the clients' listener.
        let broker = broker.as_ref().or(clients.first());
        let Some(controller) = controller.as_ref().or(broker) else { return Ok(()) };
        let origin = ConfigOrigin::Variable("KAFKA_CLIENT_USERS".to_owned());
        statics.set_if_absent("sasl.enabled.mechanisms", PASSWORD_MECHANISMS, origin.clone());
        // SCRAM users count on every listener. So, as in Bitnami's image, a node's account is one
        // only if it logs in with SCRAM, and only then replaces a client of the same name.
        let uses_scram = |role: &str| {
            let mechanism = statics.raw_value(&format!("sasl.mechanism.{role}.protocol"));
            mechanism.is_some_and(|mechanism| mechanism.trim().starts_with("SCRAM"))
        };
        let nodes = [
            uses_scram("controller").then_some(controller),
            broker.filter(|_| uses_scram("inter.broker")),
        ];
        let mut scram_users = Vec::<Account>::new();
        for account in nodes.into_iter().flatten().chain(&clients) {
            if scram_users.iter().all(|other| other.name != account.name) {
                scram_users.push(account.clone());
            }
        }
        if !scram_users.is_empty() {
            let list = Account::format_list(&scram_users);
            statics.set_if_absent("ottla.scram.users", &list, origin.clone());
        }
        let secured = listeners.in_use().filter(|(_, protocol)| protocol.uses_sasl());
        for (listener, _) in secured.filter(|_| needs_login_modules) {
            let (own, users) = if listener == listeners.controller_name {
                (controller, vec![controller.clone()])
            } else if listener == listeners.inter_broker {
                let Some(broker) = broker else { continue };
                (broker, [clients.as_slice(), std::slice::from_ref(broker)].concat())
            } else {
                (broker.unwrap_or(controller), clients.clone())
            };
            ListenerAccounts { listener, own, users: &users }.set_login_modules(statics, &origin);
        }
        // As in Bitnami's image, the controllers' listener has only the nodes' mechanism.
        let mechanism = statics.raw_value("sasl.mechanism.controller.protocol").map(str::to_owned);
        if let Some(mechanism) = mechanism {
            let key = listener_key(&listeners.controller_name, "sasl.enabled.mechanisms");
            statics.set_if_absent(&key, &mechanism, origin);
        }
        Ok(())
    }

    /// Applies the variables that say whose certificates count. They narrow access, and so hold
    /// wherever the listeners and the key store come from.
    fn apply_client_checks(
        &self,
        statics: &mut StaticConfig,
        listeners: &Listeners,
        files: &Files,
    ) -> Result<(), ConfigError> {
        let mut settings = vec![("tls.client.auth".to_owned(), "ssl.client.auth".to_owned())];
        if !statics.contains("ssl.truststore.certificates") {
            settings.push(("tls.truststore.file".to_owned(), "ssl.truststore.location".to_owned()));
        }
        for (listener, _) in listeners.in_use() {
            let name = format!("tls.{}.client.auth", listener.to_lowercase().replace('_', "."));
            settings.push((name, listener_key(listener, "ssl.client.auth")));
        }
        for (name, key) in settings {
            let variable = format!("KAFKA_{}", name.to_uppercase().replace('.', "_"));
            if let Some(value) = self.value(&name, files)? {
                statics.set_if_absent(&key, value.expose(), ConfigOrigin::Variable(variable));
            }
        }
        Ok(())
    }

    fn apply_stores(&self, statics: &mut StaticConfig, files: &Files) -> Result<(), ConfigError> {
        let origin = ConfigOrigin::Variable("KAFKA_TLS_TYPE".to_owned());
        let kind = self.value("tls.type", files)?;
        let is_pem = kind.is_some_and(|kind| kind.expose().eq_ignore_ascii_case("PEM"));
        let extension = if is_pem { "pem" } else { "jks" };
        let store = |name: &str| self.find_file(&format!("certs/kafka.{name}.{extension}"), files);
        let Some(keystore) = store("keystore")? else { return Ok(()) };
        let mut settings = Vec::new();
        let password = self.value("certificate.password", files)?;
        if is_pem {
            let key_file = format!("{}key", keystore.trim_end_matches(extension));
            let read = |path: &str| {
                read_secret(path, files, |error| {
                    ConfigError::rule(format!("cannot read `{path}`: {error}")).with_origin(&origin)
                })
            };
            settings.push(("ssl.keystore.key", Some(read(&key_file)?)));
            settings.push(("ssl.keystore.certificate.chain", Some(read(&keystore)?)));
            let types = ["ssl.keystore.type", "ssl.truststore.type"];
            settings.extend(types.map(|key| (key, Some(Secret::new("PEM")))));
        } else {
            settings.push(("ssl.keystore.location", Some(Secret::new(keystore))));
            let passwords = ["ssl.keystore.password", "ssl.truststore.password"];
            settings.extend(passwords.map(|key| (key, password.clone())));
        }
        settings.push(("ssl.key.password", password));
        let truststore = self.value("tls.truststore.file", files)?;
        let truststore = truststore.or(store("truststore")?.map(Secret::new)).ok_or_else(|| {
            ConfigError::rule(format!(
                "kafka.truststore.{extension} is missing beside the key store"
            ))
        })?;
        settings.push(("ssl.truststore.location", Some(truststore)));
        settings.push(("ssl.client.auth", Some(Secret::new("required"))));
        for (key, value) in settings {
            value.iter().for_each(|it| statics.set_if_absent(key, it.expose(), origin.clone()));
        }
        Ok(())
    }

    fn find_file(&self, name: &str, files: &Files) -> Result<Option<String>, ConfigError> {
        let dirs = self.mounted_dir.as_deref().into_iter().chain(CONFIG_DIRS);
        first_visible(files, dirs.map(|dir| format!("{dir}/{name}")))
    }
}
