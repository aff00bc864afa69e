//! Keeps passwords out of messages that quote what the user has written.
//!
//! The value of a password's own setting is never quoted. These functions are for the password that
//! a slip has put elsewhere: a forgotten quote, a wrong separator, a line that runs into the next.

use std::ffi::OsStr;

const HIDDEN: &str = "[hidden]";
/// Parts of the names of the settings, login options and variables whose values are secret.
const SECRET_NAMES: [&str; 22] = [
    "user.info",
    "auth.token",
    "password",
    "passphrase",
    "secret",
    "jaas",
    "keystore.key",
    "keystore_key",
    "ottla.sasl",
    "ottla_sasl",
    "scram.users",
    "scram_users",
    "account.key",
    "account_key",
    "accountkey",
    "storage_key",
    "sas.token",
    "sas_token",
    "connection.string",
    "connection_string",
    "remote.proxy",
    "remote_proxy",
];
/// How the whole names of the secret settings and arguments end, with `.` for a variable's `_`.
const SECRET_NAME_ENDS: [&str; 11] = [
    ".password",
    "client.secret",
    "secret.key",
    "jaas.config",
    "keystore.key",
    "ottla.sasl",
    "scram.users",
    "account.key",
    "sas.token",
    "connection.string",
    "--sasl",
];

/// Hides the password in each URL, and all that follows `NAME=` of a secret or the head of a key.
pub fn hide_secrets(text: &str) -> String {
    let (shown, marker) = secret_start(text).map_or((text, ""), |at| (&text[..at], HIDDEN));
    shown
        .split_inclusive(char::is_whitespace)
        .map(hide_url_password)
        .chain([marker.into()])
        .collect()
}

/// Like [`hide_secrets`], for a setting's value alone. The line or the arguments that it has run
/// into may have `NAME: secret` or `NAME secret`, which in a whole message would be ordinary words.
pub fn hide_in_value(value: &str) -> String {
    let text = value.to_ascii_lowercase().replace('_', ".");
    let names = SECRET_NAME_ENDS.iter().flat_map(|end| text.match_indices(end));
    let rests =
        names.filter_map(|(at, end)| value[at + end.len()..].strip_prefix([':', ' ', '\t']));
    match rests.filter(|rest| is_shown(rest)).map(str::len).max() {
        Some(length) => hide_secrets(&format!("{}{HIDDEN}", &value[..value.len() - length])),
        None => hide_secrets(value),
    }
}

/// How to quote `word`, which has no place on `command_line`. A space without quotes makes such a
/// word of a password's end, so beside a secret only the name of a long option is shown.
pub fn hide_argument(word: &str, command_line: &[impl AsRef<OsStr>]) -> String {
    let has_secret = |word: &OsStr| {
        let word = word.to_string_lossy().to_ascii_lowercase();
        SECRET_NAMES
            .iter()
            .chain(&["--sasl", "--hmac", "scram-sha"])
            .any(|name| word.contains(name))
    };
    if word.starts_with("--") {
        hide_after_name(word)
    } else if command_line.iter().any(|word| has_secret(word.as_ref())) {
        HIDDEN.to_owned()
    } else {
        hide_secrets(word)
    }
}

/// Cuts `text` after the name that it begins with, and the sign that follows that.
pub fn hide_after_name(text: &str) -> String {
    match text.char_indices().find(|(_, character)| !is_name_character(*character)) {
        Some((at, sign)) if at + sign.len_utf8() < text.len() => {
            format!("{}{sign}...", &text[..at])
        }
        _ => text.to_owned(),
    }
}

fn is_name_character(character: char) -> bool {
    character.is_alphanumeric() || "._-$".contains(character)
}

/// Where the first secret begins that is not hidden yet. Nothing tells where it ends.
fn secret_start(text: &str) -> Option<usize> {
    let text = text.to_ascii_lowercase();
    let is_secret_name = |before: &str| {
        let before = before.trim_end_matches([' ', '"']);
        let name = before.rsplit(|it| !is_name_character(it)).next().unwrap_or_default();
        // `sig` is the secret part of Azure's shared access signature.
        name.starts_with("user_")
            || name == "sig"
            || SECRET_NAMES.iter().any(|part| name.contains(part))
    };
    let values = text.match_indices('=').filter(|(at, _)| is_secret_name(&text[..*at]));
    let starts = values.chain(text.match_indices("private key-----")).map(|(at, it)| at + it.len());
    starts.filter(|at| is_shown(&text[*at..])).min()
}

fn is_shown(secret: &str) -> bool {
    !secret.is_empty() && !secret.starts_with(HIDDEN) && !secret.starts_with("...")
}

/// Takes `scheme://user:password@host` and `user:password@host:port`, but neither a principal such
/// as `User:ann@REALM` nor voters such as `1@a:9093,2@b:9093`.
fn hide_url_password(word: &str) -> String {
    let hidden = || {
        let (before, host) = word.rsplit_once('@')?;
        let user_start = before.find("://").map(|at| at + "://".len());
        let colon = user_start.unwrap_or(0) + before[user_start.unwrap_or(0)..].find(':')?;
        let has_port =
            host.split(':').skip(1).any(|it| it.starts_with(|c: char| c.is_ascii_digit()));
        let is_url = user_start.is_some() || (has_port && !before[..colon].contains('@'));
        is_url.then(|| format!("{}:{HIDDEN}@{host}", &before[..colon]))
    };
    hidden().unwrap_or_else(|| word.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_within_other_text_is_hidden_once() {
        for [text, expected] in [
            ["3 ssl.key.password=hunter 2", "3 ssl.key.password=[hidden]"],
            [
                "/a.p12\nKAFKA_SSL_KEY_PASSWORD = hunter2",
                "/a.p12\nKAFKA_SSL_KEY_PASSWORD =[hidden]",
            ],
            ["M required \"user_ü\"=\"hunter2\";", "M required \"user_ü\"=[hidden]"],
            ["a=1,clientSecret=hunter2", "a=1,clientSecret=[hidden]"],
            ["-----BEGIN EC PRIVATE KEY-----\nhunter2", "-----BEGIN EC PRIVATE KEY-----[hidden]"],
            ["at https://a@b.c:hu:n@t/er@idp/keys now", "at https://a@b.c:[hidden]@idp/keys now"],
            ["AccountName=a;AccountKey=hunter2==", "AccountName=a;AccountKey=[hidden]"],
            ["az://logs?sp=r&sig=hunter2", "az://logs?sp=r&sig=[hidden]"],
            ["'ann:hunter2@broker:9092'", "'ann:[hidden]@broker:9092'"],
        ] {
            assert_eq!(hide_secrets(text), expected);
            assert_eq!(hide_secrets(&format!("{expected} ")).trim_end(), expected);
        }
    }

    #[test]
    fn a_value_is_hidden_after_a_secrets_name_and_any_separator() {
        for [value, expected] in [
            ["3ssl.key.password: hunter2", "3ssl.key.password:[hidden]"],
            ["3ssl.key.password\thunter2 ottla.sasl a:b", "3ssl.key.password\t[hidden]"],
            ["3ssl.key.password = hunter2", "3ssl.key.password [hidden]"],
            ["ä KAFKA_SSL_KEY_PASSWORD: hunter2", "ä KAFKA_SSL_KEY_PASSWORD:[hidden]"],
            ["3 OTTLA_SCRAM_USERS=a:hunter2", "3 OTTLA_SCRAM_USERS=[hidden]"],
            ["3 --sasl a:hunter2", "3 --sasl [hidden]"],
            ["--sasl ...", "--sasl ..."],
            ["A://secret:9092,B://jaas.test:9093", "A://secret:9092,B://jaas.test:9093"],
        ] {
            assert_eq!(hide_in_value(value), expected);
        }
    }

    #[test]
    fn other_text_stays_as_it_is() {
        for text in [
            "",
            "set `ssl.key.password`, or a=b",
            "--set ssl.key.password=... is wrong",
            "User:ann@REALM",
            "1@a:9093,2@b:9093",
            "CONTROLLER://1@a:9093",
            "https://idp:8443/keys?realm=a",
        ] {
            assert_eq!(hide_secrets(text), text);
        }
    }

    #[test]
    fn a_stray_word_is_shown_unless_it_may_be_a_part_of_a_secret() {
        for [line, expected] in [
            ["--topic my orders", "orders"],
            ["--sasl ann:my hunter2", "[hidden]"],
            ["--add-config SCRAM-SHA-256=[password=my -hunter2]", "[hidden]"],
            ["--sasl ann:a --prot", "--prot"],
            ["--ssl.key.password:hunter2", "--ssl.key.password:..."],
        ] {
            let words: Vec<_> = line.split(' ').collect();
            assert_eq!(hide_argument(words[words.len() - 1], &words), expected);
        }
    }
}
