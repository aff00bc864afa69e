//! The second half of the suite: exports the directory, starts Kafka on it, and returns to Ottla.

use super::{capture_snapshot, compare_snapshots, foreign_groups, produce};
use crate::broker::settings::Settings;
use crate::broker::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use crate::suite_dir::SuiteDir;
use crate::support::client::{Client, create_topic, init_producer_id};
use crate::support::commands::capture_stdout;
use crate::support::kafka_tools::tool_command;
use crate::verdict::TestResult;
use serde_json::json;
use std::process::Command;

/// How Kafka was configured when it created the directory.
pub struct KafkaSetup {
    properties: String,
    port: u16,
}

impl KafkaSetup {
    pub fn capture(kafka: &Broker) -> Result<Self, String> {
        let properties = std::fs::read_to_string(kafka.work_dir.join("server.properties"));
        Ok(Self { properties: properties.map_err(|e| e.to_string())?, port: kafka.port })
    }

    /// Finds the controller as Kafka's own `server.properties` does, without static voters.
    fn with_bootstrap_servers(&self) -> Self {
        let properties = self.properties.replace("quorum.voters=1@", "quorum.bootstrap.servers=");
        Self { properties, port: self.port }
    }

    /// Stops `broker` and starts Kafka on its directory, which is exported first if it is Ottla's.
    fn take_over(&self, context: &RunContext, broker: &mut Broker) -> Result<(), String> {
        broker.stop(StopSignal::Term)?;
        if broker.kind == BrokerKind::Ottla {
            capture_stdout(export_command(context, broker))?;
            let path = broker.work_dir.join("server.properties");
            std::fs::write(path, &self.properties).map_err(|e| e.to_string())?;
            (broker.kind, broker.port) = (BrokerKind::Kafka, self.port);
        }
        broker.start_again()
    }
}

fn export_command(context: &RunContext, broker: &Broker) -> Command {
    let mut command = Command::new(&context.binary);
    command.args(["tools", "storage", "export", "--kafka"]).arg(broker.data_dir());
    command
}

pub fn run(
    context: &RunContext,
    suite_dir: &SuiteDir,
    broker: &mut Broker,
    kafka: &KafkaSetup,
) -> Result<Vec<TestResult>, String> {
    let kind = broker.kind;
    let open = |broker: &Broker| Client::open(context, &broker.bootstrap());
    let run_java = |mode: &str, broker: &Broker| {
        let mut java =
            tool_command(context, &suite_dir.path.join("WayBack.java").to_string_lossy())?;
        java.args([mode, &broker.bootstrap()]);
        capture_stdout(java).map(drop)
    };
    run_java("write", broker)?;
    foreign_groups::delete_and_convert(&mut open(broker)?)?;
    foreign_groups::continue_kept(&mut open(broker)?, 1)?;
    let producer = init_producer_id(&mut open(broker)?)?;
    let before = capture_snapshot(&mut open(broker)?)?;
    kafka.take_over(context, broker)?;
    let mut tests = vec![
        TestResult::new(
            "after an export Kafka serves the same records",
            compare_snapshots(&before, &capture_snapshot(&mut open(broker)?)?),
        ),
        TestResult::new(
            "after an export deleted and converted groups are gone",
            foreign_groups::check_gone(&mut open(broker)?),
        ),
        TestResult::new(
            "after an export a new producer id is new",
            super::check_new_producer_id(&mut open(broker)?, producer),
        ),
        TestResult::new(
            "after an export clients find their settings, offsets and transactions",
            foreign_groups::continue_kept(&mut open(broker)?, 2).and(run_java("check", broker)),
        ),
    ];
    tests.push(TestResult::new(
        "what Kafka added survives another import and export",
        check_second_round_trip(context, broker, kind, &suite_dir.settings()?, kafka),
    ));
    Ok(tests)
}

fn check_second_round_trip(
    context: &RunContext,
    broker: &mut Broker,
    kind: BrokerKind,
    settings: &Settings,
    kafka: &KafkaSetup,
) -> Result<(), String> {
    let append = |broker: &Broker, expected_offset: i64| {
        let mut client = Client::open(context, &broker.bootstrap())?;
        match produce(&mut client, "added", &json!({ "records": [{ "value": "x" }] }))? {
            offset if offset == expected_offset => Ok(()),
            offset => Err(format!("{} appended at {offset}, not {expected_offset}", broker.kind)),
        }
    };
    create_topic(context, &broker.bootstrap(), "added", 1)?;
    append(broker, 0)?;
    broker.stop(StopSignal::Term)?;
    broker.start_as(kind, settings)?;
    append(broker, 1)?;
    kafka.with_bootstrap_servers().take_over(context, broker)?;
    append(broker, 2)
}
