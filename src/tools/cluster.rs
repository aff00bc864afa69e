//! `kafka-cluster`: the id and the nodes of a cluster, and the removal of nodes that are gone.

use clap::{Args, Parser};
use kafka_protocol::messages::DescribeClusterRequest;

use super::admin::{Admin, Bootstrap, RequestTarget};
use super::columns::{Columns, width};
use super::{Exception, Output, ToolError, ToolResult, argparse, broker_api_versions};
use ottla_base::common::CompactSort;
use ottla_protocol::error::ErrorCode;

/// Shows the id and the nodes of a cluster, and unregisters nodes.
#[derive(Parser)]
#[command(name = "kafka-cluster")]
enum Command {
    /// Print the id of the cluster.
    ClusterId(ClusterConnectionArgs),
    /// List the brokers, or with --bootstrap-controller the controllers.
    ListEndpoints {
        #[command(flatten)]
        connection: ClusterConnectionArgs,
        /// List the brokers that are fenced too.
        #[arg(long)]
        include_fenced_brokers: bool,
    },
    /// Print the versions of every API that each node serves.
    ApiVersions(ClusterConnectionArgs),
    /// Remove the registration of a broker.
    Unregister(UnregisterArgs),
    /// Remove the registration of a controller.
    UnregisterController(UnregisterArgs),
}

#[derive(Args)]
struct UnregisterArgs {
    #[command(flatten)]
    connection: ClusterConnectionArgs,
    /// The id of the node.
    #[arg(long, short)]
    id: i32,
}

#[derive(Args)]
struct ClusterConnectionArgs {
    /// The brokers to connect to.
    #[arg(long, short, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to.
    #[arg(long, short = 'C', value_name = "HOST:PORT,...")]
    bootstrap_controller: Option<String>,
    /// Properties of the client, as Kafka's Java client takes them.
    #[arg(long, short, value_name = "FILE")]
    command_config: Option<String>,
    /// The older name of --command-config.
    #[arg(long, value_name = "FILE", conflicts_with = "command_config")]
    config: Option<String>,
}

impl ClusterConnectionArgs {
    fn admin(&self, out: &mut Output) -> ToolResult<Admin> {
        let controllers = self.bootstrap_controller.as_deref();
        let bootstrap = Bootstrap::from_either(self.bootstrap_server.as_deref(), controllers)?;
        if self.config.is_some() {
            writeln!(
                out,
                "Option --config has been deprecated and will be removed in a future version. \
                 Use --command-config instead."
            )?;
        }
        Admin::from_config_file(
            bootstrap,
            self.command_config.as_deref().or(self.config.as_deref()),
        )
    }
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    match argparse::parse(arguments, out)? {
        Command::ClusterId(connection) => match connection.admin(out)?.cluster()?.id {
            Some(id) => writeln!(out, "Cluster ID: {id}"),
            None => writeln!(out, "No cluster ID found. The Kafka version is probably too old."),
        },
        Command::ListEndpoints { connection, include_fenced_brokers } => {
            list_endpoints(&connection, include_fenced_brokers, out)
        }
        Command::ApiVersions(connection) => {
            let admin = &mut connection.admin(out)?;
            let mut nodes = admin.cluster()?.nodes;
            nodes.compact_sort_by_key(|node| node.id);
            broker_api_versions::print(admin, nodes, out)
        }
        Command::Unregister(UnregisterArgs { connection, id }) => {
            report_removal("Broker", id, connection.admin(out)?.unregister_broker(id), out)
        }
        Command::UnregisterController(UnregisterArgs { connection, id }) => {
            report_removal("Controller", id, connection.admin(out)?.unregister_controller(id), out)
        }
    }
}

fn report_removal(
    role: &str,
    id: i32,
    result: Result<(), Exception>,
    out: &mut Output,
) -> ToolResult {
    if result.as_ref().is_err_and(|exception| exception.is(ErrorCode::UnsupportedVersion)) {
        let role = role.to_lowercase();
        writeln!(out, "The target cluster does not support the {role} unregistration API.")?;
    }
    result?;
    writeln!(out, "{role} {id} is no longer registered.")
}

fn list_endpoints(
    connection: &ClusterConnectionArgs,
    with_fenced: bool,
    out: &mut Output,
) -> ToolResult {
    let lists_controllers = connection.bootstrap_controller.is_some();
    if with_fenced && lists_controllers {
        return Err(ToolError::illegal_argument(
            "The option --include-fenced-brokers is only supported with --bootstrap-server option",
        ));
    }
    let (endpoint_type, role) = if lists_controllers { (2, "controller") } else { (1, "broker") };
    let request = DescribeClusterRequest::default()
        .with_endpoint_type(endpoint_type)
        .with_include_fenced_brokers(with_fenced);
    let response = connection.admin(out)?.call(RequestTarget::Any, &request)?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    let mut nodes = response.brokers;
    super::java::sort_in_hash_order(&mut nodes, |node| node.broker_id.0);
    let rack_width = nodes.iter().filter_map(|node| node.rack.as_deref()).map(width).max();
    let mut columns = Columns::new(&nodes);
    columns.add_fixed("ID", 10, |node| node.broker_id.0);
    columns.add_growing("HOST", 0, |node| &node.host);
    columns.add_fixed("PORT", 10, |node| node.port);
    columns
        .add_fixed("RACK", rack_width.unwrap_or(10), |node| node.rack.as_deref().unwrap_or("null"));
    if !lists_controllers {
        columns.add_fixed("STATE", 10, |node| if node.is_fenced { "fenced" } else { "unfenced" });
    }
    columns.add_fixed("ENDPOINT_TYPE", 15, |_| role);
    columns.print(out)
}
