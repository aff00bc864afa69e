//! The options and variables that say where rpk connects, as the properties of Kafka's client.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_base::common::{IntoBTree, hide_after_name};

use crate::admin::{Admin, Bootstrap};
use crate::client::properties::ClientProperties;
use crate::input::read_text;
use crate::output::warn;
use crate::{ToolError, ToolResult, ensure, java};

/// Where `redpanda start` leaves the address of its listener; the second on a read-only root.
const LOCAL_BROKER_PATHS: [&str; 2] = ["/etc/redpanda/ottla-brokers", "/dev/shm/ottla-brokers"];

/// Each key of `-X`, with the option and the variable that older releases had for it.
#[rustfmt::skip]
const KEYS: &[[&str; 3]] = &[
    ["brokers",        "--brokers",        "REDPANDA_BROKERS"],
    ["admin.hosts",    "--api-urls",       "REDPANDA_API_ADMIN_ADDRS"],
    ["user",           "--user",           "REDPANDA_SASL_USERNAME"],
    ["pass",           "--password",       "REDPANDA_SASL_PASSWORD"],
    ["sasl.mechanism", "--sasl-mechanism", "REDPANDA_SASL_MECHANISM"],
    ["tls.enabled",    "--tls-enabled",    "REDPANDA_TLS_ENABLED"],
    ["tls.ca",         "--tls-truststore", "REDPANDA_TLS_TRUSTSTORE"],
    ["tls.cert",       "--tls-cert",       "REDPANDA_TLS_CERT"],
    ["tls.key",        "--tls-key",        "REDPANDA_TLS_KEY"],
];

pub struct Connection(BTreeMap<&'static str, String>);

impl Connection {
    /// These options may stand anywhere, so this also returns the other words.
    pub fn extract(
        arguments: &[String],
        variable: impl Fn(&str) -> Option<String>,
    ) -> ToolResult<(Self, Vec<String>)> {
        let variables = KEYS.iter().filter_map(|[key, _, old_name]| {
            let name = format!("RPK_{}", key.to_uppercase().replace('.', "_"));
            Some((*key, variable(&name).or_else(|| variable(old_name))?))
        });
        let (mut connection, mut rest) = (Self(variables.into_btree_map()), Vec::new());
        let mut words = arguments.iter().map(String::as_str);
        while let Some(word) = words.next() {
            let (name, attached) = match word.strip_prefix("-X").filter(|it| !it.is_empty()) {
                Some(pair) => ("-X", Some(pair.trim_start_matches('='))),
                None => word.split_once('=').map_or((word, None), |(name, it)| (name, Some(it))),
            };
            let missing = || ToolError::message(format!("The option {name} needs a value."));
            let mut value = || attached.or_else(|| words.next()).ok_or_else(missing);
            match (name, KEYS.iter().find(|row| row[1] == name)) {
                ("-v" | "--verbose", _) => {}
                ("-X" | "--config-opt", _) => connection.set_pair(value()?)?,
                ("--tls-enabled", Some([key, ..])) => {
                    connection.set(key, attached.unwrap_or("true"))
                }
                (_, Some([key, ..])) => connection.set(key, value()?),
                _ => rest.push(word.to_owned()),
            }
        }
        Ok((connection, rest))
    }

    fn set_pair(&mut self, pair: &str) -> ToolResult {
        let (key, value) =
            pair.split_once('=').ok_or_else(|| ToolError::message("-X takes KEY=VALUE."))?;
        if let Some([key, ..]) = KEYS.iter().find(|row| row[0] == key) {
            self.set(key, value);
            return Ok(());
        }
        let (key, keys) = (hide_after_name(key), java::join(KEYS.iter().map(|row| row[0]), ", "));
        let is_harmless = ["admin.", "globals.", "registry."].iter().any(|it| key.starts_with(it));
        ensure(is_harmless, format!("-X {key} is not supported. The keys are: {keys}."))?;
        warn(format!("Warning: -X {key} has no effect."));
        Ok(())
    }

    fn set(&mut self, key: &'static str, value: &str) {
        self.0.insert(key, value.to_owned());
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|it| !it.is_empty())
    }

    pub fn bootstrap(&self) -> String {
        self.brokers(local_broker().as_deref().unwrap_or("127.0.0.1:9092"))
    }

    /// A client that waits for a broker which is still starting.
    pub fn admin(&self) -> ToolResult<Admin> {
        Admin::new(Bootstrap::Brokers(&self.bootstrap()), self.properties()?)
    }

    /// A client for the commands that serve as health checks, which must fail soon.
    pub fn probe(&self) -> ToolResult<Admin> {
        let mut admin = self.admin()?.without_reconnecting();
        admin.set_timeout(Duration::from_secs(5));
        Ok(admin)
    }

    /// The URLs of the admin API, if they are given or `redpanda start` runs in this container.
    pub fn admin_urls(&self) -> Option<String> {
        let Some(list) = self.get("admin.hosts") else {
            let brokers = self.brokers(&local_broker()?);
            return Some(format!("http://{}:9644", split_address(brokers.split(',').next()?).0));
        };
        let url = |it: &str| if it.contains("://") { it.into() } else { format!("http://{it}") };
        Some(java::join(list.split(',').map(url), ","))
    }

    /// Unless brokers are named, an address of the admin API stands for the broker on its host.
    fn brokers(&self, local: &str) -> String {
        let address = |text: &str| match (split_address(text), self.get("brokers")) {
            ((host, port), Some(_)) => format!("{host}:{port}"),
            (("localhost" | "127.0.0.1" | "0.0.0.0", _), None) => local.to_owned(),
            ((host, _), None) => format!("{host}:{}", split_address(local).1),
        };
        let list = self.get("brokers").or(self.get("admin.hosts")).unwrap_or(local);
        java::join(java::split(list, ',').into_iter().map(address), ",")
    }

    pub fn properties(&self) -> ToolResult<ClientProperties> {
        let mut switch = ClientProperties::default();
        switch.set("tls.enabled", self.get("tls.enabled").unwrap_or("false"));
        let mut has_tls = switch.boolean("tls.enabled", false)?;
        let mut properties = ClientProperties::default();
        for [key, property] in [
            ["tls.ca", "ssl.truststore.certificates"],
            ["tls.cert", "ssl.keystore.certificate.chain"],
            ["tls.key", "ssl.keystore.key"],
        ] {
            if let Some(path) = self.get(key) {
                properties.set(property, read_text(path)?);
                has_tls = true;
            }
        }
        if self.get("tls.cert") == self.get("tls.key") {
            properties.remove("ssl.keystore.key");
        }
        let transport = if has_tls { "SSL" } else { "PLAINTEXT" };
        properties.set("client.id", "rpk");
        properties.set("security.protocol", transport);
        if self.get("user").is_some() {
            let mechanism = self.get("sasl.mechanism").unwrap_or("SCRAM-SHA-256").to_uppercase();
            let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
            let [user, password] = ["user", "pass"].map(|key| {
                self.get(key).unwrap_or_default().replace('\\', r"\\").replace('"', "\\\"")
            });
            let class = format!("org.apache.kafka.common.security.{module}LoginModule");
            let login = format!(r#"{class} required username="{user}" password="{password}";"#);
            properties.set("security.protocol", format!("SASL_{transport}"));
            properties.set("sasl.mechanism", mechanism);
            properties.set("sasl.jaas.config", login);
        }
        Ok(properties)
    }
}

fn local_broker() -> Option<String> {
    // Outside the image, another user could write the second file to be sent a password.
    std::fs::metadata("/etc/redpanda").ok()?;
    LOCAL_BROKER_PATHS.iter().find_map(|path| read_text(path).ok())
}

fn split_address(text: &str) -> (&str, &str) {
    let text = text.split_once("://").map_or(text, |(_, rest)| rest).trim().trim_end_matches('/');
    text.rsplit_once(':').filter(|_| !text.ends_with(']')).unwrap_or((text, "9092"))
}

#[cfg(test)]
mod tests {
    use ottla_security::sasl::LoginModules;

    use super::*;

    fn extract(line: &str) -> ToolResult<(Connection, Vec<String>)> {
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        Connection::extract(&words, |name| (name == "RPK_USER").then(|| "ann".to_owned()))
    }

    #[test]
    fn the_brokers_may_be_named_anywhere_or_follow_from_the_admin_hosts() {
        for (line, brokers) in [
            ("topic -v list", "own:29092"),
            ("--brokers a:1,b,[::1] topic list", "a:1,b:9092,[::1]:9092"),
            ("topic -Xbrokers=a:1 list -X admin.hosts=b:9644", "a:1"),
            ("topic list --api-urls=http://b:9644/", "b:29092"),
            ("topic list -X admin.hosts=localhost:9644", "own:29092"),
        ] {
            let (connection, rest) = extract(line).unwrap();
            assert_eq!([connection.brokers("own:29092"), rest.join(" ")], [brokers, "topic list"]);
        }
    }

    #[test]
    fn a_password_keeps_its_quotes_and_backslashes() {
        let properties =
            extract(r#"--tls-enabled -X pass=a"\n=;"#).unwrap().0.properties().unwrap();
        assert_eq!(properties.get("security.protocol"), Some("SASL_SSL"));
        let login = LoginModules::from_setting("", properties.get("sasl.jaas.config").unwrap());
        assert_eq!(login.unwrap().option("password"), Some(r#"a"\n=;"#));
    }

    #[test]
    fn a_misspelling_does_not_turn_tls_off() {
        for line in ["-X tls.enable=true", "-X tls.enabled=yes", "-X tls.enabled", "--tls-cert"] {
            assert!(extract(line).and_then(|it| it.0.properties()).is_err(), "{line}");
        }
    }
}
