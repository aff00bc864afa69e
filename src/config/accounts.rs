//! Users with passwords that are given in the settings, and the login modules that stand for them.

use super::error::ConfigError;
use super::per_listener::mechanism_key;
use super::static_config::{ConfigOrigin, StaticConfig};
use crate::keys::broker::BrokerConfig;
use ottla_base::common::Secret;

/// The mechanisms that work with a password.
pub(super) const PASSWORD_MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

/// A user of `ottla.sasl` or `ottla.scram.users`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    pub name: String,
    pub password: Secret,
}

impl Account {
    /// Parses the value of `key`: `user:password` pairs with commas between them. `\,` is a comma
    /// and `\\` a backslash. The error does not quote the text.
    pub(super) fn parse_list(key: &str, list: Option<&Secret>) -> Result<Vec<Self>, ConfigError> {
        let mut accounts = Vec::<Self>::new();
        let entries = list.map(|list| split_list(list.expose())).unwrap_or_default();
        for (number, entry) in (1..).zip(&entries) {
            let (name, password) = entry.trim().split_once(':').unwrap_or_default();
            let problem = if name.is_empty() || password.is_empty() {
                "is not of the form user:password"
            } else if entry.trim().contains(char::is_control) {
                "has a control character"
            } else if accounts.iter().any(|account| account.name == name) {
                "repeats a user"
            } else {
                accounts.push(Self { name: name.to_owned(), password: Secret::new(password) });
                continue;
            };
            return Err(ConfigError::rule_with_hint(
                format!("entry {number} of `{key}` {problem}"),
                "write user:password[,user:password]..., and `\\,` for a comma in a password",
            ));
        }
        Ok(accounts)
    }

    /// The inverse of [`Self::parse_list`].
    pub(super) fn format_list(accounts: &[Self]) -> String {
        let entry = |Self { name, password }: &Self| {
            format!("{name}:{}", password.expose()).replace('\\', "\\\\").replace(',', "\\,")
        };
        accounts.iter().map(entry).collect::<Vec<_>>().join(",")
    }

    /// A client's `sasl.jaas.config` for this account, if `mechanism` works with passwords.
    pub fn login_module(&self, mechanism: &str) -> Option<String> {
        login_module(mechanism, self, &[])
    }
}

fn split_list(text: &str) -> Vec<String> {
    let (mut entries, mut entry) = (Vec::new(), String::new());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            ',' => entries.push(std::mem::take(&mut entry)),
            '\\' => entry.push(characters.next_if(|next| "\\,".contains(*next)).unwrap_or('\\')),
            other => entry.push(other),
        }
    }
    entries.push(entry);
    entries
}

/// The JAAS text that logs in as `own` and admits `users`, if `mechanism` works with passwords.
fn login_module(mechanism: &str, own: &Account, users: &[Account]) -> Option<String> {
    let (class, users) = match mechanism {
        "PLAIN" => ("plain.PlainLoginModule", users),
        "SCRAM-SHA-256" | "SCRAM-SHA-512" => ("scram.ScramLoginModule", &[][..]),
        _ => return None,
    };
    let quote = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let mut text = format!(
        "org.apache.kafka.common.security.{class} required username={} password={}",
        quote(&own.name),
        quote(own.password.expose())
    );
    for Account { name, password } in users {
        text += &format!(" {}={}", quote(&format!("user_{name}")), quote(password.expose()));
    }
    Some(text + ";")
}

/// Who may log in on a listener, and as whom the node itself does.
pub(super) struct ListenerAccounts<'a> {
    pub listener: &'a str,
    pub own: &'a Account,
    pub users: &'a [Account],
}

impl ListenerAccounts<'_> {
    /// Gives the listener a login module for each mechanism with passwords that has none.
    pub fn set_login_modules(&self, statics: &mut StaticConfig, origin: &ConfigOrigin) {
        for mechanism in PASSWORD_MECHANISMS.split(',') {
            let key = mechanism_key(self.listener, mechanism, "sasl.jaas.config");
            let text = login_module(mechanism, self.own, self.users).unwrap_or_default();
            statics.set_if_absent(&key, &text, origin.clone());
        }
    }
}

impl BrokerConfig {
    /// The users of `--sasl`. The first is the node's own.
    pub fn switch_accounts(&self) -> Vec<Account> {
        Account::parse_list("ottla.sasl", self.ottla.sasl.as_ref()).unwrap_or_default()
    }

    /// The users that may log in with SCRAM without a credential in the metadata log.
    pub fn scram_accounts(&self) -> Vec<Account> {
        let list = self.ottla.scram_users.as_ref();
        Account::parse_list("ottla.scram.users", list).unwrap_or_default()
    }
}
