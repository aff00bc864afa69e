//! Turns the command line, the environment and the files that they name into a [`Command`].
//!
//! `arguments.rs` declares the arguments, and `server_start.rs` translates those of Kafka's script.
//! `healthcheck.rs` is `ottla healthcheck`, and `test_call.rs` is `ottla test`. What differs in
//! the container image comes from the crate `vendors`.
//!
//! Defaults and bounds of settings belong to `config`, and running the command to `program.rs`.

mod arguments;
mod healthcheck;
mod server_start;
mod test_call;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

pub use healthcheck::healthcheck;
pub use test_call::TestCall;

use arguments::{Arguments, Invocation};
use ottla_base::common::{Failure, Secret};
use ottla_base::env::{Files, Random};
use ottla_config::{self as config, BrokerConfig, ConfigOrigin, ConfigWarnings, StartupSources};
use ottla_node::{NodeOptions, TopicList, TopicSpec};
use ottla_vendors::{image, redpanda, registry_service::RegistryService, zookeeper};

const TOPICS_VARIABLE: &str = "OTTLA_TOPICS";

/// What the program is asked to do.
#[derive(Debug)]
pub enum Command {
    Run {
        options: Box<NodeOptions>,
        stops_with_stdin: bool,
        redpanda_ports: Option<redpanda::RedpandaPorts>,
    },
    RegistryService(RegistryService),
    /// Check the broker at this address; see [`healthcheck()`].
    Healthcheck {
        bootstrap: String,
    },
    Test(TestCall),
    /// Start this program again in the background, with its output in `log`.
    Daemon {
        arguments: Vec<OsString>,
        log: PathBuf,
    },
    /// Write the settings to a file that only its owner may read.
    WriteConfig {
        path: PathBuf,
        text: Secret,
    },
    /// Print the help, version or settings on stdout and exit successfully.
    Show(String),
}

/// The parts of the process's environment that parsing depends on. Tests supply their own.
pub struct ProcessContext {
    pub variables: Vec<(OsString, OsString)>,
    pub files: Files,
    /// A path that does not exist, for `--ephemeral`.
    pub ephemeral_dir: String,
}

impl ProcessContext {
    pub fn current(files: Files, random: &Random) -> Self {
        let variables = std::env::vars_os().collect();
        Self { variables, files, ephemeral_dir: ephemeral_dir(random) }
    }
}

/// Returns a new path in the system's temporary directory, without creating it.
pub fn ephemeral_dir(random: &Random) -> String {
    let name = format!("ottla-{:016x}", random.next_u64());
    std::env::temp_dir().join(name).to_string_lossy().into_owned()
}

/// Parses `arguments`, which begin with the program's name, and loads the settings.
pub fn parse(
    arguments: impl IntoIterator<Item = OsString>,
    context: &ProcessContext,
) -> Result<Command, Failure> {
    let mut words: Vec<_> = arguments.into_iter().collect();
    let mut sources = StartupSources::from_environment(&context.variables, context.files.clone());
    let mut daemon = None;
    if let Some(script) = server_start::recognize(&words)? {
        if script.arguments.iter().any(|word| word == "--help") {
            return Ok(Command::Show(format!("USAGE: {}\n", server_start::USAGE)));
        }
        sources.is_kafka_script = true;
        (words, daemon) = (script.arguments, script.daemon);
    }
    let redpanda = redpanda::recognize(&words, &mut sources)?;
    let arguments = match arguments::parse(redpanda.as_ref().map_or(&words, |it| &it.arguments))? {
        Invocation::Run(arguments) => *arguments,
        Invocation::Healthcheck { bootstrap } => {
            let published =
                || sources.is_image().then(|| image::published_addresses(&context.files))?;
            let bootstrap =
                bootstrap.or_else(published).unwrap_or_else(|| "localhost:9092".to_owned());
            return Ok(Command::Healthcheck { bootstrap });
        }
        Invocation::Test(call) => return Ok(Command::Test(call.with_defaults(&sources))),
        Invocation::Show(text) => return Ok(Command::Show(text)),
    };
    let is_start = arguments.write_config.is_none() && !arguments.print_config;
    if is_start
        && redpanda.is_none()
        && let Some(service) = RegistryService::recognize(&sources)?
    {
        return Ok(Command::RegistryService(service));
    }
    add_arguments(&mut sources, &arguments, context)?;
    let (config, mut notices) = load_settings(&mut sources, daemon.is_none())?;
    let redpanda_ports =
        redpanda.map(|it| it.finish(&config, &mut notices.container)).transpose()?;
    let vendor_topics = image::vendor_topics(&sources, &config, &mut notices.container);
    let topics = initial_topics(&sources, vendor_topics, arguments.topic)?;
    let is_image = sources.is_image();
    if is_image {
        image::check_volumes(&config, &context.files)?;
    }
    let options = NodeOptions {
        topics,
        is_ephemeral: arguments.ephemeral,
        is_image,
        ..NodeOptions::new(config, notices)
    };
    let warnings = || format_warnings(&options.notices);
    if let Some(path) = arguments.write_config {
        let text = Secret::new(warnings() + &options.config.static_properties());
        return Ok(Command::WriteConfig { path, text });
    }
    Ok(match daemon {
        _ if arguments.print_config => {
            Command::Show(warnings() + &options.config.printable_properties())
        }
        Some(arguments) => Command::Daemon { arguments, log: daemon_log(&sources) },
        None => Command::Run {
            options: Box::new(options),
            stops_with_stdin: arguments.stop_with_stdin,
            redpanda_ports,
        },
    })
}

fn daemon_log(sources: &StartupSources) -> PathBuf {
    let default_dir = if sources.is_image() { "/opt/kafka/logs" } else { "logs" };
    Path::new(sources.variable("LOG_DIR").unwrap_or(default_dir)).join("kafkaServer.out")
}

/// A process that only starts the node in the background leaves the asking to that.
fn load_settings(
    sources: &mut StartupSources,
    may_ask: bool,
) -> Result<(BrokerConfig, ConfigWarnings), Failure> {
    let (config, mut notices) = config::load(sources)?;
    if let Some(connect) = config.undecided_zookeeper(sources).filter(|_| may_ask) {
        let Some(warning) = zookeeper::reason_to_run_alone(&connect)? else {
            sources.zookeeper_seed = Some(Random::Os.next_u64());
            return Ok(config::load(sources)?);
        };
        notices.container.push(warning);
    }
    Ok((config, notices))
}

/// The image's warnings as comments for printed settings, because a startup from those could no
/// longer detect their cause.
fn format_warnings(notices: &ConfigWarnings) -> String {
    let warnings = notices.container.iter().flat_map(|warning| warning.split(['\r', '\n']));
    let comments: Vec<_> = warnings.map(|line| format!("# warning: {line}\n")).collect();
    comments.concat()
}

fn add_arguments(
    sources: &mut StartupSources,
    arguments: &Arguments,
    context: &ProcessContext,
) -> Result<(), Failure> {
    sources.arguments.extend(arguments.settings());
    sources.port = arguments.port;
    let mounted = || sources.is_image().then(|| image::settings_file(sources))?;
    if let Some(path) = arguments.config.clone().or_else(mounted) {
        let bytes = context
            .files
            .read_bounded(path.as_ref(), StartupSources::FILE_BYTES_MAX)
            .map_err(|error| {
                Failure::runtime(format!("cannot read the configuration: {error}")).at(&path)
            })?;
        sources.file = Some((path, bytes));
    }
    if arguments.ephemeral {
        let dir = context.ephemeral_dir.clone();
        sources.arguments.push(("--ephemeral".to_owned(), "log.dirs".to_owned(), dir));
    }
    Ok(())
}

/// The topics of the environment and of the arguments. The last mention of a name counts.
fn initial_topics(
    sources: &StartupSources,
    vendor_topics: TopicList,
    arguments: Vec<TopicList>,
) -> Result<Vec<TopicSpec>, Failure> {
    let variable = sources.variable(TOPICS_VARIABLE).unwrap_or_default().parse::<TopicList>();
    let origin = ConfigOrigin::Variable(TOPICS_VARIABLE.to_owned());
    let variable = variable.map_err(|reason| Failure::usage(reason).at(origin))?;
    let all = [vendor_topics, variable].into_iter().chain(arguments).flat_map(|list| list.0);
    let by_name: BTreeMap<_, _> = all.map(|topic| (topic.name.clone(), topic)).collect();
    Ok(by_name.into_values().collect())
}

#[cfg(test)]
mod redpanda_tests;
#[cfg(test)]
mod tests;
