//! The command line of `compat-tests/run`.

use crate::broker::BrokerKind;
use crate::context::Tier;
use clap::{Args, Parser, Subcommand};
use std::path::PathBuf;

/// Drives Ottla with foreign clients and compares it with Apache Kafka. Without arguments, runs the suites of CI.
#[derive(Parser)]
#[command(bin_name = "compat-tests/run", args_conflicts_with_subcommands = true)]
pub struct Cli {
    #[command(subcommand)]
    pub task: Option<Task>,
    #[command(flatten)]
    pub options: Options,
    /// Test the debug binary, which builds faster. Tests of its size, memory or speed may fail
    // The script `run` acts on it.
    #[arg(long = "debug", global = true)]
    _debug: bool,
}

#[derive(Subcommand)]
pub enum Task {
    /// Add data directories of today's format to the fixtures of the suite `formats`
    KeepFormat {
        name: String,
        /// Make them of a single node that has grown to three
        #[arg(long)]
        cluster: bool,
    },
    /// Record Kafka's metrics again, for the suite `metrics`
    RecordMetrics {
        /// The absolute path of the JMX exporter's kafka-kraft-3_0_0.yml
        rules: String,
    },
    /// What a script runs as `$BROKER_CTL`
    #[command(hide = true)]
    Ctl { socket: PathBuf, command: Vec<String> },
}

#[derive(Args)]
pub struct Options {
    /// Add the slower suites
    #[arg(long)]
    all: bool,
    /// Add the slower and the longest suites
    #[arg(long)]
    long: bool,
    /// Run only these suites, print NOT RUN for the rest, and exit with 3
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Run on Apache Kafka instead, and record or verify oracle.json
    #[arg(long)]
    oracle: bool,
    /// Verify that each suite fails on corrupted responses and on a dead port
    #[arg(long)]
    pub self_check: bool,
}

impl Options {
    pub fn tier(&self) -> Tier {
        match (self.long, self.all) {
            (true, _) => Tier::Long,
            (false, true) => Tier::All,
            (false, false) => Tier::Ci,
        }
    }

    pub fn broker_kind(&self) -> BrokerKind {
        if self.oracle { BrokerKind::Kafka } else { BrokerKind::Ottla }
    }
}
