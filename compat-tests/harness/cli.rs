//! The command line of `compat-tests/run`.

use crate::broker::BrokerKind;
use crate::context::Tier;
use crate::schedule::Shard;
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
}

#[derive(Subcommand)]
pub enum Task {
    /// Verify that results.json has a pass of this version for each suite, as a release requires
    CheckResults,
    /// Add data directories of today's format to the fixtures of the suite `formats`
    KeepFormat {
        name: String,
        /// Make them of a single node that has grown to three
        #[arg(long)]
        cluster: bool,
    },
    /// Record Kafka's metrics again, for the suite `metrics` or `metrics-cluster`
    RecordMetrics {
        /// The absolute path of the JMX exporter's kafka-kraft-3_0_0.yml
        rules: String,
        /// Record three nodes instead of one
        #[arg(long)]
        cluster: bool,
    },
    /// What a script runs as `$BROKER_CTL`
    #[command(hide = true)]
    Ctl { socket: PathBuf, command: Vec<String> },
}

#[derive(Args)]
pub struct Options {
    /// Add the slower suites
    #[arg(long, group = "tier")]
    all: bool,
    /// Run one of N parts that take about the same time
    #[arg(long, value_name = "K/N", conflicts_with_all = ["only", "oldest"])]
    pub shard: Option<Shard>,
    /// Leave out the suites that have passed since the checkout last changed
    #[arg(long, conflicts_with_all = ["oracle", "self_check", "debug"])]
    pub resume: bool,
    /// Run the suites of --all whose last pass is oldest, as many as fit into this time
    #[arg(long, value_name = "MINUTES", group = "tier", value_parser = clap::value_parser!(u64).range(1..))]
    pub oldest: Option<u64>,
    /// Search with new seeds instead: simulations, fuzzing and random faults
    #[arg(long, group = "tier")]
    long: bool,
    /// How long to search, without the builds. Each suite runs at least one round
    #[arg(long, default_value_t = 60, requires = "long", conflicts_with_all = ["all", "oldest"])]
    pub minutes: u32,
    /// Where the search begins [default: taken from the clock]
    #[arg(long, value_name = "SEED", requires = "long", conflicts_with_all = ["all", "oldest"])]
    #[arg(value_parser = clap::value_parser!(u64).range(..1 << 63))]
    pub first_seed: Option<u64>,
    /// Run only these suites, and exit with 3 if they pass
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Print the names of the selected suites, and run none
    #[arg(long, overrides_with = "list")]
    pub list: bool,
    /// Enter the results in results.json, as --all, --oldest, --long and --resume do
    #[arg(long, conflicts_with_all = ["oracle", "self_check", "debug"])]
    record: bool,
    /// Write the names of the tests that ran to each suite's NAME.tests
    #[arg(long, conflicts_with_all = ["oracle", "self_check"])]
    pub update_tests: bool,
    /// Run on Apache Kafka instead, and record or verify oracle.json
    #[arg(long)]
    oracle: bool,
    /// Verify that each suite fails on a broken broker
    #[arg(long)]
    pub self_check: bool,
    /// Test the debug binary, which builds faster. Tests of its size, memory or speed may fail
    // The script `run` chooses the binary.
    #[arg(long, global = true)]
    debug: bool,
}

impl Options {
    pub fn tier(&self) -> Tier {
        if self.long {
            Tier::Long
        } else if self.all || self.oldest.is_some() {
            Tier::All
        } else {
            Tier::Ci
        }
    }

    /// A plain run changes nothing in the checkout.
    pub fn records(&self) -> bool {
        let tests_release = !(self.oracle || self.self_check || self.debug);
        tests_release && (self.record || self.resume || self.tier() != Tier::Ci)
    }

    pub fn broker_kind(&self) -> BrokerKind {
        if self.oracle { BrokerKind::Kafka } else { BrokerKind::Ottla }
    }
}
