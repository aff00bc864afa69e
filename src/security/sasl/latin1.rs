//! Java reads a properties file as Latin-1. From a file in UTF-8, its client therefore sends `grÃ¼n`
//! for `grün`, and Kafka's broker expects just that. Ottla reads `grün`, and admits both.

use zeroize::Zeroizing;

use ottla_base::common::Secret;

/// What Java makes of `text` in a properties file that is saved as UTF-8.
pub fn read_as_latin1(text: &str) -> Secret {
    Secret::new(text.bytes().map(char::from).collect::<String>())
}

/// The inverse of [`read_as_latin1`], or `None` if `text` is ASCII or cannot be such a reading. It
/// is applied to what a client has sent, so its duration tells nothing of a stored password.
pub(super) fn undo_latin1(text: &str) -> Option<Secret> {
    let bytes: Option<Vec<u8>> = text.chars().map(|it| u8::try_from(it).ok()).collect();
    let bytes = Zeroizing::new(bytes.filter(|_| !text.is_ascii())?);
    str::from_utf8(&bytes).ok().map(Secret::new)
}
