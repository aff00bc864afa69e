//! `rpk cluster health` and `rpk cluster info`.

use std::time::{Duration, Instant};

use clap::Parser;
use kafka_protocol::messages::DescribeClusterRequest;
use ottla_base::common::CompactSort;
use ottla_protocol::error::ErrorCode;

use super::connection::Connection;
use super::{heading, list, table, topic};
use crate::admin::{Admin, RequestTarget, partitions_in};
use crate::client::properties::ClientProperties;
use crate::client::registry::{RegistryClient, URL_KEY};
use crate::{Exception, Output, ToolError, ToolResult, metadata_quorum};

const UNHEALTHY_EXIT_CODE: u8 = 10;
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// A watch ends when no broker has answered for this long.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// Say whether all brokers are up and all replicas in sync. Exits with 10 if not.
#[derive(Parser)]
#[command(name = "rpk cluster health")]
pub struct HealthOptions {
    /// Keep running, and print each change.
    #[arg(short, long)]
    watch: bool,
    /// Watch until the cluster is healthy.
    #[arg(short, long)]
    exit_when_healthy: bool,
}

/// Print the cluster's id, brokers and topics, or the sections that are named.
#[derive(Parser)]
#[command(name = "rpk cluster info")]
pub struct InfoOptions {
    #[arg(short = 'c', long)]
    print_cluster: bool,
    #[arg(short = 'b', long)]
    print_brokers: bool,
    #[arg(short = 't', long)]
    print_topics: bool,
    #[arg(short = 'i', long)]
    print_internal_topics: bool,
}

#[derive(PartialEq)]
struct Report {
    is_healthy: bool,
    table: String,
}

impl Report {
    fn new<const N: usize>(is_healthy: bool, rows: [[String; 2]; N]) -> Self {
        Self { is_healthy, table: table(["Healthy:", &is_healthy.to_string()], rows) }
    }

    /// Redpanda's rpk asks only this API, so health checks may lack the brokers' port or login.
    fn of_admin_api(connection: &Connection) -> Option<Self> {
        let mut properties = ClientProperties::default();
        properties.set(URL_KEY, connection.admin_urls()?);
        properties.set("max.retries", "0");
        properties.set("http.read.timeout.ms", "2000");
        let mut client = RegistryClient::new(&mut properties).ok()?;
        let answer = client.call("/v1/cluster/health_overview", None).ok()?;
        let rows = [
            ["All nodes:".into(), list(answer["all_nodes"].as_array()?)],
            ["Nodes down:".into(), list(answer["nodes_down"].as_array()?)],
        ];
        Some(Self::new(answer["is_healthy"].as_bool()?, rows))
    }
}

#[derive(Default)]
struct Health {
    controller_id: i32,
    nodes: Vec<i32>,
    down_nodes: Vec<i32>,
    leaderless_partitions: Vec<String>,
    lagging_partitions: Vec<String>,
}

impl Health {
    fn query(admin: &mut Admin) -> Result<Self, Exception> {
        let knows_fenced = admin.version::<DescribeClusterRequest>(RequestTarget::Any)? >= 2;
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(knows_fenced);
        let mut cluster = admin.call(RequestTarget::Any, &request)?;
        Exception::check(cluster.error_code, cluster.error_message.as_deref())?;
        cluster.brokers.compact_sort_by_key(|broker| broker.broker_id);
        let mut health = Self::default();
        for broker in cluster.brokers {
            health.nodes.push(broker.broker_id.0);
            health.down_nodes.extend(broker.is_fenced.then_some(broker.broker_id.0));
        }
        for (partition, state) in partitions_in(&admin.list_topics()?) {
            let name = format!("kafka/{}/{}", partition.topic, partition.partition);
            if state.leader_id.0 < 0 {
                health.leaderless_partitions.push(name);
            } else if state.isr_nodes.len() < state.replica_nodes.len() {
                health.lagging_partitions.push(name);
            }
        }
        // Without a quorum nobody is fenced, and the metadata goes on looking healthy.
        health.controller_id = match metadata_quorum::leader_id(admin) {
            Err(error) if error.is_api_unavailable() => cluster.controller_id.0,
            result => result.unwrap_or(-1),
        };
        Ok(health)
    }

    fn faults(&self) -> Vec<&'static str> {
        let faults = [
            (!self.leaderless_partitions.is_empty()).then_some("leaderless_partitions"),
            (self.controller_id < 0).then_some("no_elected_controller"),
            (!self.down_nodes.is_empty()).then_some("nodes_down"),
            (!self.lagging_partitions.is_empty()).then_some("under_replicated_partitions"),
        ];
        faults.into_iter().flatten().collect()
    }

    fn report(self) -> Report {
        let partitions =
            |kind, names: &[String]| [format!("{kind} partitions ({}):", names.len()), list(names)];
        let rows = [
            ["Unhealthy reasons:".into(), list(&self.faults())],
            ["Controller ID:".into(), self.controller_id.to_string()],
            ["All nodes:".into(), list(&self.nodes)],
            ["Nodes down:".into(), list(&self.down_nodes)],
            partitions("Leaderless", &self.leaderless_partitions),
            partitions("Under-replicated", &self.lagging_partitions),
        ];
        Report::new(self.faults().is_empty(), rows)
    }
}

pub fn health(options: &HealthOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    let watches = options.watch || options.exit_when_healthy;
    let (mut last_result, mut last_answer) = (None, Instant::now());
    loop {
        let result = Health::query(&mut connection.probe()?).map(Health::report);
        let result = result.or_else(|error| Report::of_admin_api(connection).ok_or(error));
        let is_news = last_result.as_ref() != Some(&result);
        match &result {
            Ok(report) => {
                last_answer = Instant::now();
                if is_news {
                    write!(out, "{}{}", heading("CLUSTER HEALTH OVERVIEW"), report.table)?;
                    out.flush()?;
                }
                match report.is_healthy {
                    true if options.exit_when_healthy || !watches => return Ok(()),
                    false if !watches => return Err(ToolError::Exit(UNHEALTHY_EXIT_CODE)),
                    _ => {}
                }
            }
            Err(error) => {
                let may_pass = error.code.is_some_and(ErrorCode::is_retriable);
                if !watches || !may_pass || last_answer.elapsed() > OUTAGE_MAX {
                    return Err(error.clone().into());
                } else if is_news {
                    out.warn(format!("Warning: {}; trying again.", error.message));
                }
            }
        }
        last_result = Some(result);
        std::thread::sleep(WATCH_PAUSE);
    }
}

pub fn info(options: &InfoOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    let admin = &mut connection.probe()?;
    let mut cluster = admin.cluster()?;
    cluster.nodes.compact_sort_by_key(|node| node.id);
    let brokers = cluster.nodes.into_iter().map(|node| {
        let mark = if node.id == cluster.controller_id { "*" } else { "" };
        [format!("{}{mark}", node.id), node.host, node.port.to_string()]
    });
    let mut topics = admin.list_topics()?;
    topics.retain(|_, topic| options.print_internal_topics || !topic.is_internal);
    let sections = [
        (options.print_cluster, "CLUSTER", cluster.id.unwrap_or_default() + "\n"),
        (options.print_brokers, "BROKERS", table(["ID", "HOST", "PORT"], brokers)),
        (options.print_topics || options.print_internal_topics, "TOPICS", topic::summary(&topics)),
    ];
    let choice_count = sections.iter().filter(|section| section.0).count();
    for (is_chosen, title, text) in sections {
        if is_chosen && choice_count == 1 {
            write!(out, "{text}")?;
        } else if is_chosen || choice_count == 0 {
            writeln!(out, "{}{text}", heading(title))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::registry::tests::FakeRegistry;

    #[test]
    fn the_verdict_of_the_admin_api_is_passed_on() {
        let answer = r#"200 {"is_healthy":false,"all_nodes":[0,1],"nodes_down":[1]}"#;
        let url = FakeRegistry::new(&[answer, "200 {}"]).url;
        let (connection, _) =
            Connection::extract(&[url.replace("http://", "--api-urls=")], |_| None).unwrap();
        let report = Report::of_admin_api(&connection).unwrap();
        assert_eq!(report.table, "Healthy:     false\nAll nodes:   [0 1]\nNodes down:  [1]\n");
        assert!(Report::of_admin_api(&connection).is_none());
    }
}
