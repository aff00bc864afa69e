//! Collects the system and security properties that Kafka's JVM would have been started with.
//! `access/jvm.rs` decides what becomes of them.

use super::sources::StartupSources;
use super::variables::strip_quotes;
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::{ConfigMap, properties};
use ottla_base::common::{IntoBTree, decode_text};

/// The variables whose words reach Kafka's JVM as options. A later one overrides an earlier one.
pub(crate) const VARIABLES: [&str; 11] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "JAVA_DEBUG_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// A file of options that was not read becomes a property with this mark before its path.
pub(crate) const UNREAD_FILE_MARK: &str = "@";

/// Stays among the properties only if its file cannot be read.
const SECURITY_FILE: &str = "java.security.properties";

impl StartupSources {
    /// The properties of the JVM by name, for a program that has no broker's settings.
    pub fn java_properties(&self) -> ConfigMap {
        let mut statics = StaticConfig::default();
        apply(&mut statics, self);
        statics
            .java_properties()
            .map(|(name, value, _)| (name.into(), value.into()))
            .into_btree_map()
    }
}

pub(super) fn apply(statics: &mut StaticConfig, sources: &StartupSources) {
    for name in VARIABLES {
        let Some(text) = sources.variable(name) else { continue };
        let origin = ConfigOrigin::Variable(name.to_owned());
        for word in split_words(strip_outer_quotes(text)) {
            let content =
                options_file(&word).and_then(|path| decode_text(&read_file(path, sources)?).ok());
            let words = content.map_or_else(|| vec![word], |text| split_options_file(&text));
            words.iter().for_each(|word| add_option(statics, word, &origin));
        }
    }
    add_security_file(statics, sources);
}

fn options_file(word: &str) -> Option<&str> {
    word.strip_prefix('@').or(word.strip_prefix("-XX:VMOptionsFile="))
}

fn add_option(statics: &mut StaticConfig, word: &str, origin: &ConfigOrigin) {
    if let Some(property) = word.strip_prefix("-D") {
        let (name, value) = property.split_once('=').unwrap_or((property, ""));
        statics.set_java_property(name, value, origin.clone());
    } else if let Some(path) = options_file(word) {
        statics.set_java_property(&format!("{UNREAD_FILE_MARK}{path}"), path, origin.clone());
    }
}

fn add_security_file(statics: &mut StaticConfig, sources: &StartupSources) {
    let Some(location) = statics.java_property(SECURITY_FILE) else { return };
    // A second `=` replaces the JVM's own file, and a URL may stand for the path.
    let path = location.trim_start_matches('=');
    let path =
        path.strip_prefix("file://").or(path.strip_prefix("file:")).unwrap_or(path).to_owned();
    let Some(bytes) = read_file(&path, sources) else { return };
    let Ok(settings) = properties::read(&path, &bytes) else { return };
    statics.remove_java_property(SECURITY_FILE);
    for (line, name, value) in settings {
        let origin = ConfigOrigin::File { path: path.clone(), line };
        if name == "include" {
            statics.set_java_property(&format!("{UNREAD_FILE_MARK}{value}"), &value, origin);
        } else if !name.starts_with("java") && !name.starts_with("org.apache.") {
            // The names that are left out count only as system properties.
            statics.set_java_property(&name, &value, origin);
        }
    }
}

fn read_file(path: &str, sources: &StartupSources) -> Option<Vec<u8>> {
    sources.files.read_regular(path.as_ref(), StartupSources::FILE_BYTES_MAX).ok()
}

fn split_options_file(text: &str) -> Vec<String> {
    let words = |line| split_words(line).into_iter().take_while(|word| !word.starts_with('#'));
    text.lines().flat_map(words).collect()
}

/// Removes the quotes around a whole variable, but not those of its first and last word.
fn strip_outer_quotes(text: &str) -> &str {
    let inner = strip_quotes(text);
    let before_next_quote = text.trim().get(..1).and_then(|quote| inner.split_once(quote));
    match before_next_quote {
        Some((before, _)) if !before.ends_with(['=', ' ']) => text,
        _ => inner,
    }
}

/// Splits at blanks outside of quotes, and removes the quotes. Kafka does not start with much of
/// what is read here, but a restriction that is written so must not get lost.
fn split_words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut rest) = (Vec::new(), String::new(), text);
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        let may_quote = word.is_empty() || word == "-D" || word.ends_with('=');
        if let Some((quoted, after)) = may_quote.then(|| split_quoted(character, rest)).flatten() {
            word.push_str(quoted);
            rest = after;
        } else if !character.is_whitespace() {
            word.push(character);
        } else if !word.ends_with(',') || rest.starts_with(['-', '@', '"', '\'']) {
            // After a comma, a list goes on unless the next option begins.
            words.push(std::mem::take(&mut word));
        }
    }
    words.push(word);
    words
}

/// Splits `rest` at the end of what `quote` begins. A quote that is not closed at the end of a word
/// or a name is an ordinary character, as in a password.
fn split_quoted(quote: char, rest: &str) -> Option<(&str, &str)> {
    let (quoted, after) = matches!(quote, '"' | '\'').then(|| rest.split_once(quote))??;
    let is_closed = after.chars().next().is_none_or(|next| next.is_whitespace() || next == '=');
    is_closed.then_some((quoted, after))
}
