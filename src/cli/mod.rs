//! Turns the command line, the environment and the files that they name into a [`Command`].
//!
//! `arguments.rs` declares the arguments, and `server_start.rs` translates those of Kafka's script.
//! `suggestion.rs` corrects a mistaken command, and `completions.rs` is `ottla completions`.
//! `healthcheck.rs` is `ottla healthcheck`, and `test_call.rs` is `ottla test`. What differs in
//! the container image comes from the crate `vendors`.
//!
//! Defaults and bounds of settings belong to `config`, and running the command to `program.rs`.

mod arguments;
mod completions;
mod healthcheck;
mod server_start;
mod suggestion;
mod test_call;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

pub use healthcheck::healthcheck;
pub use test_call::TestCall;

use arguments::{Arguments, Invocation};
use ottla_base::common::{Failure, IntoBTree, Secret};
use ottla_base::env::{Files, Random};
use ottla_config::{self as config, ConfigOrigin, ConfigWarnings, StartupSources, ThrowawayReason};
use ottla_node::{NodeOptions, TopicList, TopicSpec};
use ottla_vendors::{image, redpanda, registry_service::RegistryService, zookeeper};

const TOPICS_VARIABLE: &str = "OTTLA_TOPICS";

/// What the program is asked to do.
#[derive(Debug)]
pub enum Command {
    Run(Launch),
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

/// A node or a local cluster to run.
#[derive(Debug)]
pub struct Launch {
    pub options: Box<NodeOptions>,
    pub stops_with_stdin: bool,
    pub redpanda_ports: Option<redpanda::RedpandaPorts>,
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
    let words = redpanda.as_ref().map_or(words, |it| it.arguments.clone());
    let arguments = match arguments::parse(&words)? {
        Invocation::Run(arguments) => *arguments,
        Invocation::Healthcheck { bootstrap: None }
            if sources.is_image() && image::is_awaiting_name(&context.files) =>
        {
            return Ok(Command::Show("healthy: it starts, and waited for its name\n".to_owned()));
        }
        Invocation::Healthcheck { bootstrap } => {
            let bootstrap = bootstrap.or_else(|| {
                sources.is_image().then(|| image::published_addresses(&context.files))?
            });
            let bootstrap = bootstrap.unwrap_or_else(|| "localhost:9092".to_owned());
            return Ok(Command::Healthcheck { bootstrap });
        }
        Invocation::Test(call) => return Ok(Command::Test(call.with_defaults(&sources))),
        Invocation::Show(text) => return Ok(Command::Show(text)),
    };
    if arguments.write_config.is_none()
        && !arguments.print_config
        && redpanda.is_none()
        && let Some(service) = RegistryService::recognize(&sources)?
    {
        return Ok(Command::RegistryService(service));
    }
    add_arguments(&mut sources, &arguments, context)?;
    let (config, notices) = config::load(&sources)?;
    let mut options = Box::new(NodeOptions::new(config, notices));
    let redpanda_ports = apply_vendors(&mut options, &mut sources, redpanda, daemon.is_none())?;
    options.is_ephemeral = arguments.is_ephemeral();
    options.topics = initial_topics(&sources, TopicList(options.topics), arguments.topic)?;
    for topic in &options.topics {
        topic.check_configs(&options.config).map_err(Failure::usage)?;
    }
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
        None => Command::Run(Launch {
            options,
            stops_with_stdin: arguments.stop_with_stdin,
            redpanda_ports,
        }),
    })
}

fn daemon_log(sources: &StartupSources) -> PathBuf {
    let default_dir = if sources.is_image() { "/opt/kafka/logs" } else { "logs" };
    Path::new(sources.variable("LOG_DIR").unwrap_or(default_dir)).join("kafkaServer.out")
}

/// A process that only starts the node in the background leaves asking ZooKeeper to that.
fn apply_vendors(
    options: &mut NodeOptions,
    sources: &mut StartupSources,
    redpanda: Option<redpanda::RedpandaStart>,
    may_ask: bool,
) -> Result<Option<redpanda::RedpandaPorts>, Failure> {
    if let Some(connect) = options.config.undecided_zookeeper(sources).filter(|_| may_ask) {
        if let Some(warning) = zookeeper::reason_to_run_alone(&connect, &options.config)? {
            options.notices.container.push(warning);
        } else {
            sources.zookeeper_seed = Some(Random::Os.next_u64());
            let (config, notices) = config::load(sources)?;
            *options = NodeOptions::new(config, notices);
        }
    }
    let warnings = &mut options.notices.container;
    let ports = redpanda.map(|it| it.finish(&options.config, warnings)).transpose()?;
    options.topics = image::vendor_topics(sources, &options.config, warnings).0;
    options.is_image = sources.is_image();
    if options.is_image {
        image::check_volumes(&options.config, &sources.files)?;
    }
    Ok(ports)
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
    sources.is_fork = arguments.fork.is_some();
    // `--open` has a temporary directory too, but the records of a real cluster.
    if arguments.ephemeral {
        sources.throwaway = Some(ThrowawayReason::Ephemeral);
    }
    let path = match arguments.config.clone() {
        None if sources.is_image() => image::settings_file(sources)?,
        path => path,
    };
    if let Some(path) = path {
        let bytes = context
            .files
            .read_bounded(path.as_ref(), StartupSources::FILE_BYTES_MAX)
            .map_err(|error| {
                Failure::runtime(format!("cannot read the configuration: {error}")).at(&path)
            })?;
        sources.file = Some((path, bytes));
    }
    if arguments.is_ephemeral() {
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
    // The snapshot has the parent's topics, unless a test has deleted them.
    if sources.is_fork {
        return Ok(Vec::new());
    }
    let variable = sources.variable(TOPICS_VARIABLE).unwrap_or_default().parse::<TopicList>();
    let origin = ConfigOrigin::Variable(TOPICS_VARIABLE.to_owned());
    let variable = variable.map_err(|reason| Failure::usage(reason).at(origin))?;
    let all = [vendor_topics, variable].into_iter().chain(arguments).flat_map(|list| list.0);
    let by_name = all.map(|topic| (topic.name.clone(), topic)).into_btree_map();
    Ok(by_name.into_values().collect())
}

#[cfg(test)]
mod redpanda_tests;
#[cfg(test)]
mod tests;
