//! `kafka-transactions`: shows transactions and producers, and ends transactions by force.

pub mod calls;
mod hanging;

use std::fmt::Display;

use clap::{Args, Parser, Subcommand};
use kafka_protocol::messages::ListTransactionsRequest;

use super::admin::{Admin, Bootstrap, RequestTarget, str_bytes};
use super::columns::Columns;
use super::{Exception, KAFKA_VERSION, Output, ToolError, ToolResult, argparse, java};
use ottla_base::common::TopicPartition;

/// Shows transactions and producers, and ends transactions by force.
#[derive(Parser)]
#[command(name = "kafka-transactions", version = KAFKA_VERSION, disable_version_flag = true)]
struct CommandLine {
    /// The brokers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: String,
    /// Properties of the client, as Kafka's Java client takes them.
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    /// Print the version of Kafka whose tool this one follows.
    #[arg(long, short, action = clap::ArgAction::Version)]
    version: (),
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List the transactional ids.
    List {
        /// Only transactions that have been running for longer than this.
        #[arg(long, value_name = "MS")]
        duration_filter: Option<i64>,
        /// Only ids that match this regular expression.
        #[arg(long, value_name = "REGEX")]
        transactional_id_pattern: Option<String>,
    },
    /// Show the state of a transactional id.
    Describe {
        /// The transactional id.
        #[arg(long)]
        transactional_id: String,
    },
    /// Show the producers that a partition remembers.
    DescribeProducers {
        #[command(flatten)]
        partition: PartitionArgs,
        /// Ask this broker instead of the leader.
        #[arg(long)]
        broker_id: Option<i32>,
    },
    /// Find open transactions that no coordinator will end.
    FindHanging(hanging::FindHangingArgs),
    /// Abort a hanging transaction in one partition.
    Abort(hanging::AbortArgs),
    /// Abort the open transaction of an id, and fence its producer.
    #[command(name = "forceTerminateTransaction")]
    ForceTerminate {
        /// The transactional id.
        #[arg(long = "transactionalId")]
        id: String,
    },
}

#[derive(Args)]
struct PartitionArgs {
    /// The name of the topic.
    #[arg(long)]
    topic: String,
    /// The number of the partition.
    #[arg(long)]
    partition: i32,
}

impl PartitionArgs {
    fn to_topic_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let line: CommandLine = argparse::parse(arguments, out)?;
    let bootstrap = Bootstrap::Brokers(&line.bootstrap_server);
    let admin = &mut Admin::from_config_file(bootstrap, line.command_config.as_deref())?;
    match line.command {
        Command::List { duration_filter, transactional_id_pattern } => {
            let pattern = transactional_id_pattern.as_deref().filter(|it| !it.is_empty());
            let request = ListTransactionsRequest::default()
                .with_duration_filter(duration_filter.unwrap_or(-1))
                .with_transactional_id_pattern(pattern.map(str_bytes));
            list(admin, &request, out)
        }
        Command::Describe { transactional_id } => describe(admin, &transactional_id, out),
        Command::DescribeProducers { partition, broker_id } => {
            describe_producers(admin, &partition.to_topic_partition(), broker_id, out)
        }
        Command::FindHanging(search) => search.run(admin, out),
        Command::Abort(abort) => abort.run(admin),
        Command::ForceTerminate { id } => calls::fence(admin, &id)
            .map_err(failed_to(format!("force terminate transactionalId `{id}`"))),
    }
}

fn list(admin: &mut Admin, request: &ListTransactionsRequest, out: &mut Output) -> ToolResult {
    let listings = calls::list(admin, request).map_err(failed_to("list transactions"))?;
    let mut columns = Columns::new(&listings);
    columns.add_fitted("TransactionalId", |(_, it)| it.transactional_id.as_str());
    columns.add_fitted("Coordinator", |(coordinator, _)| coordinator);
    columns.add_fitted("ProducerId", |(_, it)| it.producer_id.0);
    columns.add_fitted("TransactionState", |(_, it)| &it.transaction_state);
    columns.print_with_tabs(out)
}

fn describe(admin: &mut Admin, id: &str, out: &mut Output) -> ToolResult {
    let step = format!("describe transaction state of transactional-id `{id}`");
    let transaction = calls::describe(admin, id).map_err(failed_to(&step))?;
    let coordinator =
        admin.node(RequestTarget::TransactionCoordinator(id)).map_err(failed_to(&step))?;
    let start = Some(transaction.transaction_start_time_ms).filter(|start| *start >= 0);
    let duration = start.map(|start| jiff::Timestamp::now().as_millisecond() - start);
    let mut columns = Columns::new(std::slice::from_ref(&transaction));
    columns.add_fitted("CoordinatorId", |_| coordinator.id);
    columns.add_fitted("TransactionalId", |_| id);
    columns.add_fitted("ProducerId", |it| it.producer_id.0);
    columns.add_fitted("ProducerEpoch", |it| it.producer_epoch);
    columns.add_fitted("TransactionState", |it| &it.transaction_state);
    columns.add_fitted("TransactionTimeoutMs", |it| it.transaction_timeout_ms);
    columns.add_fitted("CurrentTransactionStartTimeMs", |_| or_none(start));
    columns.add_fitted("TransactionDurationMs", |_| or_none(duration));
    columns.add_fitted("TopicPartitions", |it| java::join(calls::partitions_of(it), ","));
    columns.print_with_tabs(out)
}

fn describe_producers(
    admin: &mut Admin,
    partition: &TopicPartition,
    broker: Option<i32>,
    out: &mut Output,
) -> ToolResult {
    let node = broker.map_or_else(|| "leader".to_owned(), |id| format!("broker {id}"));
    let producers = calls::describe_producers(admin, partition, broker)
        .map_err(failed_to(format!("describe producers for partition {partition} on {node}")))?;
    let mut columns = Columns::new(&producers);
    columns.add_fitted("ProducerId", |it| it.producer_id.0);
    columns.add_fitted("ProducerEpoch", |it| it.producer_epoch);
    columns.add_fitted("LatestCoordinatorEpoch", |it| it.coordinator_epoch);
    columns.add_fitted("LastSequence", |it| it.last_sequence);
    columns.add_fitted("LastTimestamp", |it| it.last_timestamp);
    columns.add_fitted("CurrentTransactionStartOffset", |it| {
        or_none(Some(it.current_txn_start_offset).filter(|offset| *offset >= 0))
    });
    columns.print_with_tabs(out)
}

fn or_none(number: Option<i64>) -> String {
    number.map_or_else(|| "None".to_owned(), |number| number.to_string())
}

/// Returns a function that prefixes an exception's message with the step that failed.
fn failed_to(step: impl Display) -> impl FnOnce(Exception) -> ToolError {
    move |cause| ToolError::message(format!("Failed to {step}: {}", cause.message))
}
