//! `rpk topic describe`.

use clap::Parser;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_base::common::{IntoBTree, TopicPartition};

use super::connection::Connection;
use super::{heading, lay_out, list, table, topic};
use crate::admin::{
    Admin, EARLIEST, LATEST, OffsetQuery, OffsetResults, ResourceType, single_result,
};
use crate::configs::source_name;
use crate::{Exception, Output, ToolResult};

/// Print the summary and the settings of topics, or the sections that are named.
#[derive(Parser)]
#[command(name = "rpk topic describe")]
pub struct DescribeOptions {
    #[arg(required = true)]
    topics: Vec<String>,
    #[arg(short = 's', long)]
    print_summary: bool,
    #[arg(short = 'c', long)]
    print_configs: bool,
    #[arg(short = 'p', long)]
    print_partitions: bool,
    #[arg(short = 'a', long)]
    print_all: bool,
}

pub fn describe(
    options: &DescribeOptions,
    connection: &Connection,
    out: &mut Output,
) -> ToolResult {
    print(options, connection, out).map_err(|error| topic::failure("unable to describe", error))
}

fn print(options: &DescribeOptions, connection: &Connection, out: &mut Output) -> ToolResult {
    let admin = &mut connection.probe()?;
    let has_choice = options.print_summary || options.print_configs || options.print_partitions;
    let prints_usual = options.print_all || !has_choice;
    for (name, topic) in &topic::find(admin, &options.topics)? {
        let mut sections = Vec::new();
        // Only the summary tells several topics apart.
        if prints_usual || options.print_summary || options.topics.len() > 1 {
            sections.push(("SUMMARY", summary(name, topic)));
        }
        if prints_usual || options.print_configs {
            sections.push(("CONFIGS", configs(admin, name)?));
        }
        if options.print_all || options.print_partitions {
            sections.push(("PARTITIONS", partitions(admin, name, &topic.partitions)));
        }
        for (title, text) in &sections {
            match sections.len() {
                1 => write!(out, "{text}")?,
                _ => writeln!(out, "{}{text}", heading(title))?,
            }
        }
    }
    Ok(())
}

fn summary(name: &str, topic: &MetadataResponseTopic) -> String {
    let rows = [
        topic.is_internal.then(|| ["INTERNAL".into(), "true".into()]),
        Some(["PARTITIONS".into(), topic.partitions.len().to_string()]),
        topic.partitions.first().map(|it| ["REPLICAS".into(), it.replica_nodes.len().to_string()]),
    ];
    table(["NAME", name], rows.into_iter().flatten())
}

fn configs(admin: &mut Admin, name: &str) -> ToolResult<String> {
    let entries = single_result(admin.describe_configs(ResourceType::Topic, &[name])?)??;
    let rows = entries.iter().map(|it| {
        let value =
            if it.is_sensitive { "(sensitive)" } else { it.value.as_deref().unwrap_or_default() };
        [it.name.as_str(), value, source_name(it.config_source)].map(str::to_owned)
    });
    Ok(table(["KEY", "VALUE", "SOURCE"], rows.into_btree_set()))
}

fn partitions(admin: &mut Admin, name: &str, partitions: &[MetadataResponsePartition]) -> String {
    let ids =
        Vec::from_iter(partitions.iter().map(|it| TopicPartition::new(name, it.partition_index)));
    let cells = |cell: fn(&MetadataResponsePartition) -> String| {
        Vec::from_iter(partitions.iter().map(cell))
    };
    let mut columns = vec![
        ("PARTITION", cells(|it| it.partition_index.to_string())),
        ("LEADER", cells(|it| it.leader_id.0.to_string())),
        ("EPOCH", cells(|it| it.leader_epoch.to_string())),
        ("REPLICAS", cells(|it| node_list(&it.replica_nodes))),
    ];
    if partitions.iter().any(|it| !it.offline_replicas.is_empty()) {
        columns.push(("OFFLINE-REPLICAS", cells(|it| node_list(&it.offline_replicas))));
    }
    if partitions.iter().any(|it| it.error_code != 0) {
        columns.push(("LOAD-ERROR", cells(load_error)));
    }
    let mut offsets = |timestamp, isolation_level| {
        look_up(admin, &ids, OffsetQuery { timestamp, isolation_level })
    };
    columns.push(("LOG-START-OFFSET", offset_cells(&offsets(EARLIEST, 0))));
    // In this order, a record that is written meanwhile does not look like an open transaction.
    let ends = offsets(LATEST, 0);
    let stable_ends = offsets(LATEST, 1);
    if stable_ends.iter().zip(&ends).any(|(stable, end)| stable.is_some() && stable < end) {
        columns.push(("LAST-STABLE-OFFSET", offset_cells(&stable_ends)));
    }
    columns.push(("HIGH-WATERMARK", offset_cells(&ends)));
    let mut rows = vec![Vec::from_iter(columns.iter().map(|(title, _)| title.to_string()))];
    rows.extend(
        (0..ids.len()).map(|at| columns.iter().map(|(_, cells)| cells[at].clone()).collect()),
    );
    lay_out(&rows)
}

fn node_list(ids: &[BrokerId]) -> String {
    let mut ids = Vec::from_iter(ids.iter().map(|id| id.0));
    ids.sort_unstable();
    list(&ids)
}

fn load_error(partition: &MetadataResponsePartition) -> String {
    Exception::check(partition.error_code, None).err().map_or("-".into(), |it| topic::status(&it))
}

/// Makes one attempt, so that a partition without a leader does not hold up the others.
fn look_up(admin: &mut Admin, ids: &[TopicPartition], query: OffsetQuery) -> Vec<Option<i64>> {
    let mut offsets = OffsetResults::new();
    let _ = admin.query_leaders(&ids.iter().collect(), query, &mut offsets);
    ids.iter().map(|id| offsets.remove(id)?.ok()).collect()
}

fn offset_cells(offsets: &[Option<i64>]) -> Vec<String> {
    offsets.iter().map(|offset| offset.map_or("-".into(), |it| it.to_string())).collect()
}
