//! `kafka-bucket`, which is Ottla's own. It works on the bucket directly, with or without its cluster.
//!
//! - `catalog.rs`: the topics that the bucket has, or has had.
//! - `list.rs`, `purge.rs`: the restore points, and their removal.
//! - `survey.rs`: verifying and copying.
//! - `undelete.rs`: reading one topic at a restore point, which the mirror then takes into the cluster.

mod catalog;
mod list;
mod purge;
mod survey;
mod undelete;

use clap::{Args, Parser};

use super::storage::load_sources;
use super::{Output, ToolError, ToolResult, argparse};
use ottla_base::env::Env;
use ottla_config::{Moment, RemoteKeys, StartupSources};
use ottla_node::Runtimes;
use ottla_remote::{Bucket, Owner, RemoteError, StoreError, open_store};

const URL_KEY: &str = "ottla.remote.url";
/// How many partitions are worked on at once.
const REQUESTS_MAX: usize = 16;

/// Inspects, copies and purges the bucket of ottla.remote.url, and brings topics back from it. The cluster may be running.
#[derive(Parser)]
#[command(name = "kafka-bucket")]
enum Command {
    /// Show the restore points, the topics, and what they take
    List {
        #[command(flatten)]
        store: StoreOptions,
        /// Show the offsets of this topic before each deletion; a name or an id
        #[arg(long)]
        topic: Option<String>,
    },
    /// Check that every object is there; exits with 1 if one is lost
    Verify {
        #[command(flatten)]
        store: StoreOptions,
        /// An earlier state: a time such as 2027-01-04T08:00:00Z, or generation-N
        #[arg(long, value_name = "POINT")]
        at: Option<Moment>,
        /// Also read every byte, and compare it with its checksum
        #[arg(long)]
        read: bool,
    },
    /// Copy one state into an empty prefix, where a restore leaves the original alone
    Copy {
        #[command(flatten)]
        store: StoreOptions,
        /// An earlier state: a time such as 2027-01-04T08:00:00Z, or generation-N
        #[arg(long, value_name = "POINT")]
        at: Option<Moment>,
        /// The copy's URL, which is reached with the same settings
        #[arg(long, value_name = "URL")]
        to: String,
    },
    /// Bring a deleted or emptied topic back into the running cluster, with its offsets
    Undelete {
        #[command(flatten)]
        store: StoreOptions,
        #[command(flatten)]
        options: undelete::UndeleteOptions,
    },
    /// Delete for good what only restore points or an earlier generation have
    Purge {
        #[command(flatten)]
        store: StoreOptions,
        #[command(flatten)]
        options: purge::PurgeOptions,
    },
}

#[derive(Args)]
struct StoreOptions {
    /// The bucket's URL, unless the settings have it
    #[arg(long)]
    url: Option<String>,
    /// A node's settings; variables count as they do for the node
    #[arg(long, short, value_name = "FILE")]
    config: Option<String>,
    /// One setting, such as ottla.remote.s3.endpoint=URL; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// The bucket, as it was when the tool began.
struct Site {
    keys: RemoteKeys,
    env: Env,
    bucket: Bucket,
    owner: Owner,
}

impl From<RemoteError> for ToolError {
    fn from(error: RemoteError) -> Self {
        Self::message(format!("Error: {error}"))
    }
}

impl From<StoreError> for ToolError {
    fn from(error: StoreError) -> Self {
        RemoteError::from(error).into()
    }
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let command: Command = argparse::parse(arguments, out)?;
    let (Command::List { store, .. }
    | Command::Verify { store, .. }
    | Command::Copy { store, .. }
    | Command::Undelete { store, .. }
    | Command::Purge { store, .. }) = &command;
    let sources = StartupSources { arguments: store.settings()?, ..StartupSources::default() };
    let config = load_sources(store.config.as_deref(), sources)?;
    let runtimes = Runtimes::new(&config).map_err(ToolError::message)?;
    let result = run(command, config.remote, &runtimes, out);
    runtimes.data.shutdown_background();
    result
}

fn run(command: Command, keys: RemoteKeys, runtimes: &Runtimes, out: &mut Output) -> ToolResult {
    let (env, runtime) = (runtimes.env.clone(), &runtimes.control);
    let mut bucket = runtime.block_on(async { open_bucket(&keys, &env) })?;
    if !matches!(command, Command::Purge { .. }) {
        bucket = bucket.into_read_only();
    }
    let owner = runtime.block_on(bucket.owner())?.0.ok_or(RemoteError::NoOwner)?;
    let own_site = Site { keys, env, bucket, owner };
    let site = &own_site;
    match command {
        Command::List { topic: None, .. } => runtime.block_on(list::print_topics(site, out)),
        Command::List { topic: Some(topic), .. } => {
            runtime.block_on(list::print_points(site, &topic, out))
        }
        Command::Verify { at, read, .. } => runtime.block_on(survey::verify(site, at, read, out)),
        Command::Copy { at, to, .. } => runtime.block_on(survey::copy(site, at, to, out)),
        // The cluster's client blocks.
        Command::Undelete { options, .. } => undelete::run(own_site, runtime, &options, out),
        Command::Purge { options, .. } => runtime.block_on(purge::run(site, &options, out)),
    }
}

fn open_bucket(keys: &RemoteKeys, env: &Env) -> ToolResult<Bucket> {
    let missing = || ToolError::message(format!("Give --url, or settings with {URL_KEY}."));
    open_store(keys, env)?.map(Bucket).ok_or_else(missing)
}

impl StoreOptions {
    /// Each has its origin, its key and its value. The origin has no value, which may be a secret.
    fn settings(&self) -> ToolResult<Vec<(String, String, String)>> {
        let mut settings = Vec::new();
        for setting in &self.set {
            let pair = setting.split_once('=');
            let (key, value) = pair.ok_or_else(|| ToolError::message("--set takes KEY=VALUE."))?;
            settings.push((format!("--set {key}"), key.to_owned(), value.to_owned()));
        }
        settings.extend(self.url.clone().map(|url| ("--url".to_owned(), URL_KEY.to_owned(), url)));
        Ok(settings)
    }
}
