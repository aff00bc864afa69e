//! `redpanda start` and `rpk redpanda start`: the image in place of Redpanda's.
//!
//! `options.rs` merges Redpanda's files, variables and options into the tree of `properties.rs`.
//! `settings.rs` and `network.rs` take from it what has an equivalent, the latter by way of
//! `listeners.rs`. What is left stops the start if it would restrict access, and is otherwise named
//! in a warning. `ports.rs` serves the ports that Ottla itself does not have.

mod listeners;
mod network;
mod options;
mod ports;
mod properties;
mod settings;

use std::ffi::OsString;
use std::path::Path;

pub use ports::RedpandaPorts;

use ottla_base::common::{Failure, decode_text};
use ottla_config::{BrokerConfig, EndPoint, SecurityProtocol, StartupSources, ThrowawayReason};
use settings::Settings;

pub struct RedpandaStart {
    /// The arguments that are Ottla's own, beginning with a program name.
    pub arguments: Vec<OsString>,
    warnings: Vec<String>,
    ports: RedpandaPorts,
}

impl RedpandaStart {
    /// Checks the settings of all sources together, since Kafka's may have secured the listeners.
    pub fn finish(
        self,
        config: &BrokerConfig,
        warnings: &mut Vec<String>,
    ) -> Result<RedpandaPorts, Failure> {
        let is_open = |listener: &EndPoint| listener.protocol == SecurityProtocol::Plaintext;
        let listeners = &config.listeners;
        if listeners.controller.iter().any(is_open) && !listeners.client.iter().all(is_open) {
            return Err(refusal("--rpc-addr", "its port would stay open beside secured listeners")
                .hint("remove it and `--advertise-rpc-addr`"));
        }
        warnings.extend(self.warnings);
        Ok(self.ports)
    }
}

/// Adds the equivalent settings to `sources`. Returns `None` for any other command line.
pub fn recognize(
    words: &[OsString],
    sources: &mut StartupSources,
) -> Result<Option<RedpandaStart>, Failure> {
    let program = words.first().and_then(|program| Path::new(program).file_name());
    let is_link = program.is_some_and(|name| name == "rpk" || name == "redpanda");
    let words: Vec<_> = words.iter().skip(1).map(|word| word.to_string_lossy()).collect();
    let words: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
    let mut words = match words.as_slice() {
        ["tools", "rpk", rest @ ..] => rest.to_vec(),
        _ if is_link => words,
        _ => return Ok(None),
    };
    let Some(at) = words.iter().position(|word| *word == "start") else {
        return Err(Failure::usage("of Redpanda's commands for a node, Ottla has only `start`")
            .hint("give it properties with `--set redpanda.NAME=VALUE`"));
    };
    words.drain(at - usize::from(words[..at].ends_with(&["redpanda"]))..=at);

    let options = options::Options::parse(&words)?;
    let mut properties = options.properties(sources)?;
    let is_developer_mode = properties.take_switch("redpanda.developer_mode")? == Some(true);
    if is_developer_mode || options.value("--mode") == Some("dev-container") {
        sources.throwaway = Some(ThrowawayReason::RedpandaDevelopmentMode);
    }
    let mut settings = Settings::default();
    settings.add_options(&options)?;
    settings.add_properties(&mut properties, sources)?;
    let ports = network::translate(&mut properties, &mut settings, sources)?;
    settings.check_remainder(&properties, sources)?;
    // Redpanda's image reads no `KAFKA_*` variables, and files for it have leftovers of them.
    sources.is_kafka_script = true;
    sources.arguments.extend(settings.arguments(sources));
    Ok(Some(RedpandaStart { arguments: options.own, warnings: settings.warnings, ports }))
}

fn refusal(name: &str, reason: impl std::fmt::Display) -> Failure {
    Failure::usage(format!("`{name}` cannot be honoured: {reason}"))
}

fn read_text(path: &str, sources: &StartupSources) -> Result<String, Failure> {
    let bytes = sources.files.read_bounded(path.as_ref(), StartupSources::FILE_BYTES_MAX);
    let failure = |error| Failure::runtime(format!("cannot read the file: {error}")).at(path);
    decode_text(&bytes.map_err(failure)?).map_err(|error| Failure::usage(error).at(path))
}
