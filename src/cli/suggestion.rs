//! The command that somebody meant who calls `ottla` as they would call one of Kafka's scripts.

use std::ffi::OsString;

use ottla_base::common::{Failure, hide_argument};

const ELLIPSIS: &str = "...";

/// The failure for the unknown command `word` of `words`, if that is a tool or a file of settings.
pub(super) fn for_unknown_command(word: &str, words: &[OsString]) -> Option<Failure> {
    let position = words.iter().position(|it| it == word)?;
    let before = words.get(1..position)?;
    let after = &words[position + 1..];
    // Any word but the first may be the end of a password.
    let may_show = before.is_empty() || hide_argument(word, words) == word;
    let has_config = words.iter().any(|it| it.as_encoded_bytes().starts_with(b"--config"));
    let takes_config = !has_config && words[1] != "test" && words[1] != "help";
    let (correction, rest) = match word {
        // A tool's options may be abbreviated, so any of its words may be a password.
        #[cfg(feature = "tools")]
        _ if before.is_empty() && ottla_tools::Tool::for_name(word).is_some() => {
            ("tools", Vec::from_iter(after.first().map(|_| ELLIPSIS.to_owned())))
        }
        _ if word.ends_with(".properties") && may_show && takes_config => {
            ("--config", repeat(after))
        }
        _ => return None,
    };
    let mut command = vec!["ottla".to_owned()];
    command.extend(repeat(before));
    command.extend([correction.to_owned(), quote(word)]);
    command.extend(rest);
    let hint = format!("did you mean `{}`?", command.join(" "));
    Some(Failure::usage(format!("unknown command `{word}`")).hint(hint))
}

/// The words as they are typed into a shell, or `...` if a password may be among them.
fn repeat(words: &[OsString]) -> Vec<String> {
    let texts: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
    let may_be_secret = |text: &str| {
        let text = text.trim_start_matches('-');
        // `rpk` takes its password as `-X pass=…`.
        text.contains("pass=") || hide_argument(text, words) != text
    };
    match texts.iter().any(|text| may_be_secret(text)) {
        true => vec![ELLIPSIS.to_owned()],
        false => texts.iter().map(|text| quote(text)).collect(),
    }
}

fn quote(word: &str) -> String {
    let is_plain = |it: char| it.is_alphanumeric() || "-_.,:/=@".contains(it);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
