//! Command-line parsing for the tools that use joptsimple in Kafka. Its grammar differs from
//! clap's: long options may have a single dash, a required value may look like an option, and stray
//! words are allowed. Kafka disables abbreviations.

use std::fmt::Display;
use std::str::FromStr;

use super::{KAFKA_VERSION, Output, ToolError, ToolResult};
use ottla_base::common::hide_argument;
use ottla_security::Principal;

/// One option of a tool. Names are written without dashes everywhere.
#[derive(Debug, Clone, Copy)]
pub struct OptionSpec {
    name: &'static str,
    argument: Argument,
    help: &'static str,
}

/// Whether an option takes a value, with the value's placeholder in the help.
#[derive(Debug, Clone, Copy)]
enum Argument {
    None,
    Required(&'static str),
    Optional(&'static str),
}

/// An option without a value.
pub const fn flag(name: &'static str, help: &'static str) -> OptionSpec {
    OptionSpec { name, argument: Argument::None, help }
}

/// An option that takes the next word as its value, whatever it looks like.
pub const fn value(
    name: &'static str,
    placeholder: &'static str,
    help: &'static str,
) -> OptionSpec {
    OptionSpec { name, argument: Argument::Required(placeholder), help }
}

/// An option that takes the next word as its value unless that is an option.
pub const fn optional(
    name: &'static str,
    placeholder: &'static str,
    help: &'static str,
) -> OptionSpec {
    OptionSpec { name, argument: Argument::Optional(placeholder), help }
}

pub const BOOTSTRAP_SERVER: OptionSpec =
    value("bootstrap-server", "HOST:PORT,...", "The brokers to connect to.");
pub const COMMAND_CONFIG: OptionSpec =
    value("command-config", "FILE", "Properties of the client, as Kafka's Java client takes them.");

const COMMON: &[OptionSpec] = &[
    flag("help", "Print this help."),
    flag("version", "Print the version of Kafka whose tool this one follows."),
];

/// A parsed command line.
#[derive(Debug)]
pub struct Options {
    specs: Vec<OptionSpec>,
    occurrences: Vec<Occurrence>,
    stray_words: Vec<String>,
}

/// One mention of an option on the command line.
#[derive(Debug)]
pub struct Occurrence {
    pub name: &'static str,
    pub value: Option<String>,
}

impl Options {
    /// Parses a command line and handles `--version` and `--help`. As in Kafka, the help goes to
    /// stderr with exit code 1, and an empty command line also prints it.
    pub fn parse(
        about: &str,
        specs: &[OptionSpec],
        arguments: &[String],
        out: &mut Output,
    ) -> ToolResult<Self> {
        let options = Self::read(specs, arguments)?;
        if arguments.is_empty() || options.has("help") {
            return Err(options.usage_error(about));
        }
        if options.has("version") {
            writeln!(out, "{KAFKA_VERSION}")?;
            return Err(ToolError::Exit(0));
        }
        for word in &options.stray_words {
            let word = hide_argument(word, arguments);
            out.warn(format!("Warning: '{word}' is the value of no option and has no effect."));
        }
        Ok(options)
    }

    /// Like [`Self::parse`], for a tool that Kafka does not have. Its help is no error.
    pub fn parse_own(
        about: &str,
        specs: &[OptionSpec],
        arguments: &[String],
        out: &mut Output,
    ) -> ToolResult<Self> {
        let options = Self::read(specs, arguments)?;
        if options.has("help") {
            writeln!(out, "{}", options.usage_error(about))?;
            return Err(ToolError::Exit(0));
        }
        Self::parse(about, specs, arguments, out)
    }

    /// Parses a command line without printing anything.
    pub fn read(specs: &[OptionSpec], arguments: &[String]) -> ToolResult<Self> {
        let specs = [specs, COMMON].concat();
        let mut options = Self { specs, occurrences: Vec::new(), stray_words: Vec::new() };
        let mut words = arguments.iter().map(String::as_str).peekable();
        while let Some(word) = words.next_if(|word| *word != "--") {
            let Some(option) = without_dashes(word) else {
                options.stray_words.push(word.to_owned());
                continue;
            };
            let (name, attached) = match option.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (option, None),
            };
            let Some(spec) = options.spec(name) else {
                let shown = hide_argument(word.split('=').next().unwrap_or(word), arguments);
                let name = without_dashes(&shown).unwrap_or(&shown);
                return Err(options.usage_error(format!("{name} is not a recognized option")));
            };
            let value = match spec.argument {
                Argument::None => {
                    options.stray_words.extend(attached.map(str::to_owned));
                    None
                }
                Argument::Required(_) => {
                    Some(attached.or_else(|| words.next()).ok_or_else(|| {
                        options.usage_error(format!("Option {name} requires an argument"))
                    })?)
                }
                Argument::Optional(_) => attached.or_else(|| {
                    words.next_if(|it| without_dashes(it).is_none() || it.parse::<i64>().is_ok())
                }),
            };
            options.occurrences.push(Occurrence { name: spec.name, value: value.map(Into::into) });
        }
        options.stray_words.extend(words.skip(1).map(str::to_owned));
        Ok(options)
    }

    fn spec(&self, name: &str) -> Option<OptionSpec> {
        self.specs.iter().copied().find(|spec| spec.name == name)
    }

    /// Treats each mention of `old` as one of `new`.
    pub fn rename(&mut self, old: &str, new: &'static str) {
        self.occurrences.iter_mut().filter(|it| it.name == old).for_each(|it| it.name = new);
    }

    pub fn set_default(&mut self, name: &'static str, value: String) {
        if !self.has(name) {
            self.occurrences.push(Occurrence { name, value: Some(value) });
        }
    }

    /// Those of `names` that this tool has.
    pub fn known<'a>(&self, names: &[&'a str]) -> Vec<&'a str> {
        names.iter().copied().filter(|name| self.spec(name).is_some()).collect()
    }

    /// All options in the order in which they were given.
    pub fn occurrences(&self) -> &[Occurrence] {
        &self.occurrences
    }

    pub fn has(&self, name: &str) -> bool {
        self.occurrences.iter().any(|it| it.name == name)
    }

    /// How many of these options were given.
    pub fn count(&self, names: &[&str]) -> usize {
        names.iter().filter(|name| self.has(name)).count()
    }

    /// The values of an option that may be repeated.
    pub fn values(&self, name: &str) -> Vec<&str> {
        let occurrences = self.occurrences.iter().filter(|it| it.name == name);
        occurrences.filter_map(|it| it.value.as_deref()).collect()
    }

    /// The value of an option that may not be repeated.
    pub fn value(&self, name: &str) -> ToolResult<Option<&str>> {
        match self.values(name)[..] {
            [] => Ok(None),
            [value] => Ok(Some(value)),
            _ => Err(ToolError::exception(
                "joptsimple.MultipleArgumentsForOptionException",
                format!("Found multiple arguments for option {name}, but you asked for only one"),
            )),
        }
    }

    pub fn required(&self, name: &str) -> ToolResult<&str> {
        self.require(name)?;
        Ok(self.value(name)?.unwrap_or_default())
    }

    /// Fails unless the option was given.
    pub fn require(&self, name: &str) -> ToolResult {
        self.ensure(self.has(name), format!("Missing required argument \"[{name}]\""))
    }

    pub fn number<T: FromStr>(&self, name: &str) -> ToolResult<Option<T>> {
        self.convert(name, |text| text.parse().ok())
    }

    pub fn convert<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> ToolResult<Option<T>> {
        let Some(text) = self.value(name)? else { return Ok(None) };
        let class = "joptsimple.OptionArgumentConversionException";
        let message = format!("Cannot parse argument '{text}' of option {name}");
        parse(text).map(Some).ok_or_else(|| ToolError::exception(class, message))
    }

    /// The values of an option that names principals.
    pub fn principals(&self, name: &str) -> ToolResult<Vec<Principal>> {
        let expected = "expected a string in format principalType:principalName";
        let invalid = |text| ToolError::illegal_argument(format!("{expected} but got {text}"));
        let texts = self.values(name).into_iter().map(str::trim);
        texts.map(|text| Principal::parse(text).ok_or_else(|| invalid(text))).collect()
    }

    /// Fails with a usage error unless `condition` holds.
    pub fn ensure(&self, condition: bool, message: impl Display) -> ToolResult {
        if condition { Ok(()) } else { Err(self.usage_error(message)) }
    }

    /// Fails if `name` was given together with one of `others`.
    pub fn exclude(&self, name: &str, others: &[&str]) -> ToolResult {
        match others.iter().find(|other| self.has(name) && self.has(other)) {
            Some(other) => Err(self.usage_error(format!(
                "Option \"[{name}]\" can't be used with option \"[{other}]\""
            ))),
            None => Ok(()),
        }
    }

    /// Creates an error that shows `message`, followed by the list of options.
    pub fn usage_error(&self, message: impl Display) -> ToolError {
        let mut text = format!("{message}\n\nOptions:");
        for OptionSpec { name, argument, help } in &self.specs {
            let argument = match argument {
                Argument::None => String::new(),
                Argument::Required(placeholder) => format!(" <{placeholder}>"),
                Argument::Optional(placeholder) => format!(" [{placeholder}]"),
            };
            text += &format!("\n  --{name}{argument}\n        {help}");
        }
        ToolError::Message(text)
    }
}

/// Strips the leading dashes, or returns `None` if the word is not an option.
fn without_dashes(word: &str) -> Option<&str> {
    word.strip_prefix("--").or_else(|| word.strip_prefix('-')).filter(|_| word != "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPECS: &[OptionSpec] =
        &[flag("list", ""), value("time", "", ""), optional("state", "", "")];

    fn read(line: &str) -> ToolResult<Options> {
        Options::read(SPECS, &line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_required_value_is_attached_or_is_the_next_word_whatever_that_is() {
        let options = read("--time=a=b -time -2 --time --list --time=").unwrap();
        assert_eq!(options.values("time"), ["a=b", "-2", "--list", ""]);
        assert!(!options.has("list"));
        assert!(options.value("time").is_err());
    }

    #[test]
    fn an_optional_value_is_never_an_option() {
        let options = read("--state --list --state stable --state -1 --state").unwrap();
        assert_eq!(options.values("state"), ["stable", "-1"]);
        assert!(options.has("list"));
    }

    #[test]
    fn stray_words_are_collected_for_a_warning() {
        assert_eq!(
            read("a --list=no - -- --time").unwrap().stray_words,
            ["a", "no", "-", "--time"]
        );
    }

    #[test]
    fn abbreviations_and_missing_values_are_rejected() {
        let error_text = |line| read(line).unwrap_err().to_string();
        assert!(error_text("--lis").starts_with("lis is not a recognized option\n"));
        assert!(error_text("--time").starts_with("Option time requires an argument\n"));
    }
}
