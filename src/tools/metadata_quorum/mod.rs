//! `kafka-metadata-quorum`: the state of the controllers' quorum, and changes of its voters.

mod voters;

use std::collections::BTreeSet;

use clap::{Parser, Subcommand};
use kafka_protocol::messages::describe_quorum_response::{Node, PartitionData, ReplicaState};
use kafka_protocol::messages::{DescribeQuorumRequest, describe_quorum_request};
use uuid::Uuid;

pub use self::voters::remove_voter;
use super::admin::{Admin, RequestTarget, address, single_result, topic_name};
use super::argparse::{self, ConnectionArgs};
use super::columns::Columns;
use super::{Exception, Output, ToolError, ToolResult, java};
use ottla_base::common::{NO_TIMESTAMP, format_uuid};
use ottla_protocol::error::ErrorCode;

/// Shows the state of the controllers' quorum, and changes its voters.
#[derive(Parser)]
#[command(name = "kafka-metadata-quorum")]
struct CommandLine {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show the state of the quorum.
    Describe {
        /// Print a summary.
        #[arg(long)]
        status: bool,
        /// Print a line for each replica of the metadata log.
        #[arg(long)]
        replication: bool,
        /// With --replication: print ages instead of timestamps.
        #[arg(long)]
        human_readable: bool,
    },
    /// Make a voter of the controller whose settings are in --command-config.
    AddController {
        /// Only print what would be done.
        #[arg(long)]
        dry_run: bool,
    },
    /// Take a controller out of the voters.
    RemoveController(voters::RemoveControllerArgs),
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let CommandLine { connection, command } = argparse::parse(arguments, out)?;
    let file = connection.command_config.as_deref();
    if let Some(path) = file.filter(|path| !std::path::Path::new(path).exists()) {
        return Err(ToolError::message(format!("Properties file {path} does not exist.")));
    }
    let admin = &mut connection.admin()?;
    match command {
        Command::AddController { dry_run } => voters::add(admin, file, dry_run, out),
        Command::RemoveController(removal) => removal.run(admin, out),
        Command::Describe { status: true, replication: true, .. } => Err(ToolError::message(
            "Only one of --status or --replication should be specified with describe sub-command",
        )),
        Command::Describe { replication: true, human_readable, .. } => {
            QuorumReport::describe(admin)?.print_replication(human_readable, out)
        }
        Command::Describe { status: false, .. } => Err(ToolError::message(
            "One of --status or --replication must be specified with describe sub-command",
        )),
        Command::Describe { human_readable: true, .. } => Err(ToolError::message(
            "The option --human-readable is only supported along with --replication",
        )),
        Command::Describe { .. } => {
            let cluster_id = admin.cluster()?.id.unwrap_or_default();
            QuorumReport::describe(admin)?.print_status(&cluster_id, out)
        }
    }
}

pub fn leader_id(admin: &mut Admin) -> Result<i32, Exception> {
    Ok(QuorumReport::describe(admin)?.log.leader_id.0)
}

/// The leader hears from each voter several times a second.
const SILENCE_MS_MAX: i64 = 2_000;

pub struct QuorumReport {
    log: PartitionData,
    leader: ReplicaState,
    nodes: Vec<Node>,
}

impl QuorumReport {
    pub fn describe(admin: &mut Admin) -> Result<Self, Exception> {
        let topic = describe_quorum_request::TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = admin.call_with_retries(RequestTarget::Any, &request, |it| {
            let log = it.topics.first()?.partitions.first()?;
            // A leader that has removed its own vote is about to resign.
            let is_voter = log.current_voters.iter().any(|voter| voter.replica_id == log.leader_id);
            Some(if log.error_code == 0 && !is_voter {
                ErrorCode::NotLeaderOrFollower as i16
            } else {
                log.error_code
            })
        })?;
        Exception::check(response.error_code, response.error_message.as_deref())?;
        let log = single_result(single_result(response.topics)?.partitions)?;
        Exception::check(log.error_code, log.error_message.as_deref())?;
        let leader = log.current_voters.iter().find(|voter| voter.replica_id == log.leader_id);
        Ok(Self { leader: single_result(leader)?.clone(), log, nodes: response.nodes })
    }

    /// The id and the directory id of each voter.
    pub fn voters(&self) -> impl Iterator<Item = (i32, Uuid)> {
        self.log.current_voters.iter().map(|it| (it.replica_id.0, it.replica_directory_id))
    }

    pub fn voter_ids(&self) -> BTreeSet<i32> {
        self.voters().map(|(id, _)| id).collect()
    }

    pub fn live_voter_ids(&self) -> BTreeSet<i32> {
        let since_ms = self.leader.last_fetch_timestamp.saturating_sub(SILENCE_MS_MAX);
        let live = self.log.current_voters.iter().filter(|it| it.last_fetch_timestamp >= since_ms);
        live.map(|it| it.replica_id.0).collect()
    }

    pub fn member_ids(&self) -> impl Iterator<Item = i32> {
        self.log.current_voters.iter().chain(&self.log.observers).map(|it| it.replica_id.0)
    }

    fn lag(&self, replica: &ReplicaState) -> i64 {
        self.leader.log_end_offset.saturating_sub(replica.log_end_offset)
    }

    fn print_replication(&self, as_ages: bool, out: &mut Output) -> ToolResult {
        let followers = self.log.current_voters.iter().filter(|voter| **voter != self.leader);
        let mut rows = vec![(&self.leader, "Leader")];
        rows.extend(followers.map(|voter| (voter, "Follower")));
        rows.extend(self.log.observers.iter().map(|observer| (observer, "Observer")));
        let now = jiff::Timestamp::now().as_millisecond();
        let time = |timestamp: i64| match timestamp {
            0.. if as_ages => format!("{} ms ago", now - timestamp),
            _ => timestamp.to_string(),
        };
        let mut columns = Columns::new(&rows);
        columns.add_fitted("NodeId", |(it, _)| it.replica_id.0);
        columns.add_fitted("DirectoryId", |(it, _)| format_uuid(it.replica_directory_id));
        columns.add_fitted("LogEndOffset", |(it, _)| it.log_end_offset);
        columns.add_fitted("Lag", |(it, _)| self.lag(it));
        columns.add_fitted("LastFetchTimestamp", |(it, _)| time(it.last_fetch_timestamp));
        columns.add_fitted("LastCaughtUpTimestamp", |(it, _)| time(it.last_caught_up_timestamp));
        columns.add_fitted("Status", |(_, status)| status);
        columns.print_with_tabs(out)
    }

    fn print_status(&self, cluster_id: &str, out: &mut Output) -> ToolResult {
        let Self { log, leader, .. } = self;
        let slowest =
            log.current_voters.iter().min_by_key(|it| it.log_end_offset).unwrap_or(leader);
        let lag_ms = match [leader, slowest].map(|it| it.last_caught_up_timestamp) {
            _ if slowest == leader => 0,
            [NO_TIMESTAMP, _] | [_, NO_TIMESTAMP] => -1,
            [leader_ms, slowest_ms] => leader_ms.saturating_sub(slowest_ms),
        };
        let list = |replicas: &[ReplicaState]| {
            java::join(replicas.iter().map(|it| self.replica_json(it)), ", ")
        };
        writeln!(out, "ClusterId:              {cluster_id}")?;
        writeln!(out, "LeaderId:               {}", log.leader_id.0)?;
        writeln!(out, "LeaderEpoch:            {}", log.leader_epoch)?;
        writeln!(out, "HighWatermark:          {}", log.high_watermark)?;
        writeln!(out, "MaxFollowerLag:         {}", self.lag(slowest))?;
        writeln!(out, "MaxFollowerLagTimeMs:   {lag_ms}")?;
        writeln!(out, "CurrentVoters:          [{}]", list(&log.current_voters))?;
        writeln!(out, "CurrentObservers:       [{}]", list(&log.observers))
    }

    fn replica_json(&self, replica: &ReplicaState) -> String {
        let mut fields = format!(r#""id": {}"#, replica.replica_id.0);
        if !replica.replica_directory_id.is_nil() {
            fields +=
                &format!(r#", "directoryId": "{}""#, format_uuid(replica.replica_directory_id));
        }
        let node = self.nodes.iter().find(|node| node.node_id == replica.replica_id);
        if let Some(node) = node.filter(|node| !node.listeners.is_empty()) {
            let urls = node.listeners.iter().map(|it| url(&it.name, &it.host, it.port));
            fields += &format!(r#", "endpoints": ["{}"]"#, java::join(urls, r#"", ""#));
        }
        format!("{{{fields}}}")
    }
}

fn url(listener: &str, host: &str, port: u16) -> String {
    format!("{listener}://{}", address(host, port.into()))
}
