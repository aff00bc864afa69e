//! Starts a node inside a bench, on the caller's runtime.

use std::path::Path;

use ottla_base::env::{Clock, Env, Files, Net, Random, Tasks};
use ottla_config::StartupSources;
use ottla_node::{Node, NodeOptions};

use crate::support::TOPIC;

pub async fn start_node(
    dir: &Path,
    partitions: i32,
    net: Net,
    clock: Clock,
) -> Result<Node, String> {
    let dir = dir.to_string_lossy();
    let settings = [("log.dirs", &*dir), ("ottla.http.port", "-1")];
    let arguments = settings.map(|(key, value)| (key.into(), key.into(), value.into())).into();
    let sources = StartupSources { arguments, port: Some(0), ..StartupSources::default() };
    let (config, notices) = ottla_config::load(&sources).map_err(|error| error.to_string())?;
    let topics = vec![format!("{TOPIC}:{partitions}").parse()?];
    let options = NodeOptions { topics, ..NodeOptions::new(config, notices) };
    let env =
        Env { clock, random: Random::seeded(1), files: Files::Real, net, tasks: Tasks::current() };
    Node::start(options, env).await.map_err(|error| error.to_string())
}
