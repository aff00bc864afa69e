//! Declares the command-line arguments and translates clap's errors.

use std::ffi::OsString;
use std::path::PathBuf;
use std::str::FromStr;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Parser, ValueHint};

use super::completions::{self, Shell};
use super::{TestCall, suggestion};
use crate::VERSION;
use ottla_base::common::{Failure, hide_after_name, hide_argument, hide_in_value};
use ottla_config::may_be_secret;
use ottla_node::TopicList;

/// A broker that speaks the Kafka wire protocol.
/// Without arguments it serves localhost:9092 and keeps its data in ./data.
/// Its web console, at http://localhost:9664/, shows topics, records, groups and problems.
#[derive(Parser)]
#[command(name = "ottla", version = VERSION, subcommand_negates_reqs = true, max_term_width = 100)]
#[command(verbatim_doc_comment, next_line_help = true)]
#[command(after_help = "\
Settings are Kafka's keys. Each source overrides the ones before it: the file of --config, the
environment (KAFKA_NUM_PARTITIONS=3 sets num.partitions), the arguments.

Examples:
  ottla --ephemeral --topic orders:3    A throwaway broker with a topic of three partitions
  ottla --brokers 3 --registry          A local cluster with a schema registry
  ottla --config server.properties      A broker with Kafka's settings
  ottla --test --ephemeral --port 0     A broker for tests; its ready line names the ports

  echo hello | ottla tools console-producer --bootstrap-server localhost:9092 --topic orders
  ottla tools console-consumer --bootstrap-server localhost:9092 --topic orders --from-beginning")]
pub(super) struct Arguments {
    /// Listen for clients on this port; 0 picks a free one
    #[arg(long, value_name = "N", value_parser = parse_port, help_heading = "Broker")]
    pub port: Option<u16>,
    /// Keep data in this directory (log.dirs)
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, help_heading = "Broker")]
    data_dir: Option<String>,
    /// Keep data in a new directory that a clean shutdown removes
    #[arg(long, conflicts_with = "data_dir", help_heading = "Broker")]
    pub ephemeral: bool,
    /// Create a topic before the broker is ready; may be given several times (OTTLA_TOPICS)
    #[arg(long, value_name = "NAME[:PARTITIONS[:REPLICAS]][:KEY=VALUE]...")]
    #[arg(help_heading = "Broker")]
    pub topic: Vec<TopicList>,
    /// Run a local cluster of N nodes in this process, on consecutive ports (OTTLA_BROKERS)
    #[arg(long, value_name = "N", help_heading = "Broker")]
    brokers: Option<String>,
    /// Serve the topics in a cluster's bucket read-only; implies --ephemeral without --data-dir
    #[arg(long, value_name = "URL", conflicts_with = "brokers", help_heading = "Broker")]
    open: Option<String>,

    /// Read settings from a file in the syntax of Kafka's server.properties
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Settings")]
    pub config: Option<String>,
    /// Set one setting, such as --set num.partitions=3; may be given several times
    #[arg(long, value_name = "KEY=VALUE", help_heading = "Settings")]
    set: Vec<Setting>,
    /// The spelling of --set in kafka-server-start
    #[arg(long = "override", value_name = "KEY=VALUE", hide = true)]
    overrides: Vec<Setting>,
    /// Check the settings, print them as a file of properties without the passwords, and exit
    #[arg(long, help_heading = "Settings")]
    pub print_config: bool,
    /// Check the settings, write them with the passwords to a file for its owner only, and exit
    #[arg(long, value_name = "FILE", conflicts_with = "print_config", help_heading = "Settings")]
    pub write_config: Option<PathBuf>,

    /// Port of the console, /health and /metrics; 0 picks one, -1 is none (ottla.http.port)
    #[arg(long, value_name = "N", value_parser = parse_http_port, allow_negative_numbers = true)]
    #[arg(help_heading = "HTTP")]
    http_port: Option<i32>,
    /// Serve a schema registry, at port 8081 or with --port 0 at a free one (OTTLA_REGISTRY)
    #[arg(long, help_heading = "HTTP")]
    registry: bool,
    /// Serve a schema registry at this port; 0 picks a free one (ottla.registry.port)
    #[arg(long, value_name = "N", value_parser = parse_port, help_heading = "HTTP")]
    registry_port: Option<u16>,

    /// Ask for a login with PLAIN or SCRAM as one of these users; the first may do all (OTTLA_SASL)
    #[arg(long, value_name = "USER:PASSWORD,...", help_heading = "Security")]
    sasl: Option<String>,
    /// Speak TLS with certificates made in the data directory; see the ready line (OTTLA_TLS)
    #[arg(long, value_name = "auto", help_heading = "Security")]
    tls: Option<String>,

    /// Let tests reset the broker, inject faults and move time, and shorten its waits (OTTLA_TEST)
    #[arg(long, help_heading = "Testing")]
    test: bool,
    /// With --test, start with the records of this JSON Lines file (OTTLA_TEST_SEED)
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Testing")]
    seed: Option<String>,
    /// With --test, start from this snapshot of another broker (OTTLA_TEST_FROM)
    #[arg(long, value_name = "PATH", value_hint = ValueHint::AnyPath, help_heading = "Testing")]
    from: Option<String>,
    /// Like --from, with that broker's own settings: takes free ports and implies --ephemeral
    #[arg(long, value_name = "PATH", value_hint = ValueHint::AnyPath, help_heading = "Testing")]
    pub fork: Option<String>,
    /// With --test, offer the APIs and features of an older Kafka, such as 3.9 (OTTLA_TEST_AS_KAFKA)
    #[arg(long, value_name = "VERSION", help_heading = "Testing")]
    as_kafka: Option<String>,
    /// Stop when stdin ends, so that the broker never outlives a parent that holds its pipe
    #[arg(long, help_heading = "Testing")]
    pub stop_with_stdin: bool,

    #[command(subcommand)]
    command: Option<Subcommand>,
}

#[derive(Debug, clap::Subcommand)]
enum Subcommand {
    /// Ask a running broker whether it serves: exit code 0 if it does, 1 if not
    Healthcheck {
        /// Address of the broker, or several separated by commas of which one must serve; a prefix such as SASL_SSL:// spares the broker a failed attempt [default: localhost:9092, in the image the container's own broker]
        #[arg(long, value_name = "HOST:PORT")]
        bootstrap: Option<String>,
    },
    /// Control a broker that runs with --test: reset it, make it fail, move time
    Test(TestCall),
    /// Run one of Kafka's scripts, such as topics or console-consumer, without a JVM
    Tools {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
    /// Print a completion script for bash, zsh or fish
    #[command(after_help = "\
Add the line for your shell to its startup file:
  ~/.bashrc                     eval \"$(ottla completions bash)\"
  ~/.zshrc, after compinit      source <(ottla completions zsh)
  ~/.config/fish/config.fish    ottla completions fish | source")]
    Completions { shell: Shell },
}

/// The `key=value` of a `--set` argument.
#[derive(Clone)]
struct Setting {
    key: String,
    value: String,
}

impl FromStr for Setting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            // With another separator, the key would end at a `=` within the value.
            Some((key, value)) if is_key(key.trim()) => {
                Ok(Self { key: key.trim().to_owned(), value: value.to_owned() })
            }
            _ => Err("write KEY=VALUE, such as num.partitions=3".to_owned()),
        }
    }
}

fn is_key(text: &str) -> bool {
    !text.is_empty() && !text.contains(|it: char| it == ':' || it.is_whitespace())
}

fn parse_port(text: &str) -> Result<u16, String> {
    text.parse().map_err(|_| "a port is a number from 0 to 65535".to_owned())
}

fn parse_http_port(text: &str) -> Result<i32, String> {
    if text == "-1" {
        return Ok(-1);
    }
    let range_error = |_| "a port is a number from 0 to 65535, or -1 for no HTTP at all".to_owned();
    parse_port(text).map(i32::from).map_err(range_error)
}

/// The parsed arguments, before any file or environment variable has been read.
pub(super) enum Invocation {
    Run(Box<Arguments>),
    Healthcheck { bootstrap: Option<String> },
    Test(TestCall),
    Show(String),
}

/// # Errors
/// The arguments are invalid (exit code 2).
pub(super) fn parse(words: &[OsString]) -> Result<Invocation, Failure> {
    match Arguments::try_parse_from(words) {
        Ok(Arguments { command: Some(Subcommand::Healthcheck { bootstrap }), .. }) => {
            Ok(Invocation::Healthcheck { bootstrap })
        }
        Ok(Arguments { command: Some(Subcommand::Test(call)), .. }) => Ok(Invocation::Test(call)),
        Ok(Arguments { command: Some(Subcommand::Completions { shell }), .. }) => {
            Ok(Invocation::Show(completions::script(shell)))
        }
        // If the tools are built in, `ottla_tools::dispatch` has handled their command lines.
        Ok(Arguments { command: Some(Subcommand::Tools { .. }), .. }) => {
            Err(Failure::usage(match cfg!(feature = "tools") {
                true => "`tools` must be the first argument",
                false => "this binary was built without the feature `tools`",
            }))
        }
        Ok(arguments) => Ok(Invocation::Run(Box::new(arguments))),
        Err(error)
            if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) =>
        {
            Ok(Invocation::Show(error.render().to_string()))
        }
        Err(error) => Err(usage_failure(&error, words)),
    }
}

impl Arguments {
    pub fn is_ephemeral(&self) -> bool {
        self.ephemeral || self.fork.is_some() || (self.open.is_some() && self.data_dir.is_none())
    }

    /// The arguments that are settings, each as its original text without any secret, its key and
    /// its value.
    pub fn settings(&self) -> Vec<(String, String, String)> {
        let mut settings = Vec::new();
        for (option, list) in [("--override", &self.overrides), ("--set", &self.set)] {
            settings.extend(list.iter().map(|Setting { key, value }| {
                let shown = if may_be_secret(key) { "..." } else { value };
                (format!("{option} {key}={shown}"), key.clone(), value.clone())
            }));
        }
        let has_registry = self.registry || self.registry_port.is_some();
        let shorthands = [
            ("--data-dir", "log.dirs", self.data_dir.clone()),
            ("--brokers", "ottla.brokers", self.brokers.clone()),
            ("--open", "ottla.remote.url", self.open.clone()),
            ("--open", "ottla.remote.read.only", self.open.as_ref().map(|_| "true".to_owned())),
            ("--test", "ottla.test", self.test.then(|| "true".to_owned())),
            ("--seed", "ottla.test.seed", self.seed.clone()),
            ("--from", "ottla.test.from", self.from.clone()),
            ("--fork", "ottla.test.from", self.fork.clone()),
            ("--as-kafka", "ottla.test.as.kafka", self.as_kafka.clone()),
            ("--sasl", "ottla.sasl", self.sasl.clone()),
            ("--tls", "ottla.tls", self.tls.clone()),
            ("--http-port", "ottla.http.port", self.http_port.map(|port| port.to_string())),
            ("--registry", "ottla.registry", has_registry.then(|| "true".to_owned())),
            ("--registry-port", "ottla.registry.port", self.registry_port.map(|it| it.to_string())),
        ];
        for (option, key, value) in shorthands {
            let Some(value) = value else { continue };
            let shown = if option == "--sasl" { "..." } else { &value };
            settings.push((format!("{option} {shown}"), key.to_owned(), value));
        }
        settings
    }
}

/// Rewrites a clap error in the form that all of Ottla's command-line errors have.
fn usage_failure(error: &clap::Error, words: &[OsString]) -> Failure {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        Some(ContextValue::Strings(texts)) => texts.first().map(String::as_str),
        _ => None,
    };
    // Reduces `--port <N>` to `--port`.
    let option_name = |text: &str| text.split(' ').next().unwrap_or(text).to_owned();
    let argument = context(ContextKind::InvalidArg).map(option_name).unwrap_or_default();
    let value = context(ContextKind::InvalidValue).unwrap_or_default();
    let help = match words.get(1).and_then(|word| word.to_str()) {
        Some("completions") => "write `ottla completions bash`, `zsh` or `fish`",
        Some("test") => "`ottla test --help` lists all arguments",
        _ => "`ottla --help` lists all arguments",
    };
    let unknown = |what: &str, word: &str, suggestion| {
        let shown = hide_argument(word, words);
        let hint = match context(suggestion) {
            _ if shown != word => "put quotes around a value with spaces".to_owned(),
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => help.to_owned(),
        };
        Failure::usage(format!("unknown {what} `{shown}`")).hint(hint)
    };
    match error.kind() {
        ErrorKind::UnknownArgument => unknown("argument", &argument, ContextKind::SuggestedArg),
        ErrorKind::InvalidSubcommand => {
            let command = context(ContextKind::InvalidSubcommand).unwrap_or_default();
            suggestion::for_unknown_command(command, words)
                .unwrap_or_else(|| unknown("command", command, ContextKind::SuggestedSubcommand))
        }
        ErrorKind::MissingSubcommand | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            Failure::usage("`ottla test` needs a call, such as `reset`")
                .hint(format!("{help}; to start a broker for tests, write `ottla --test`"))
        }
        ErrorKind::MissingRequiredArgument => {
            Failure::usage(format!("`{argument}` is missing")).hint(help)
        }
        ErrorKind::InvalidValue if value.is_empty() => {
            Failure::usage(format!("`{argument}` needs a value")).hint(help)
        }
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            let source = std::error::Error::source(error).map(ToString::to_string);
            let is_setting = matches!(argument.as_str(), "--set" | "--override");
            let value = if is_setting { hide_after_name(value) } else { hide_in_value(value) };
            Failure::usage(format!("`{argument}` cannot be `{value}`"))
                .hint(source.as_deref().unwrap_or(help))
        }
        ErrorKind::ArgumentConflict => {
            let other = context(ContextKind::PriorArg).map(option_name).unwrap_or_default();
            if other == argument || other.is_empty() {
                return Failure::usage(format!("`{argument}` is given twice")).hint(help);
            }
            Failure::usage(format!("`{argument}` and `{other}` exclude each other"))
                .hint("drop one of the two")
        }
        _ => {
            let text = error.render().to_string();
            let line = text.lines().next().unwrap_or_default();
            Failure::usage(line.trim_start_matches("error: ")).hint(help)
        }
    }
}
