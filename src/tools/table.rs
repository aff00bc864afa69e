//! Every script of Kafka's `bin/`, Ottla's own, such as `kafka-mirror`, those of
//! Confluent and Redpanda that are included, and what happens when one is called.

use ottla_schema::SchemaType::{Avro, Json, Protobuf};

use super::console::{consumer, producer};
use super::{Output, ToolResult};

pub struct Tool {
    /// The name of the script, without `.sh`.
    pub(crate) script: &'static str,
    pub(crate) support: Support,
    /// Its line in `ottla tools`, if it is included.
    pub summary: &'static str,
}

pub enum Support {
    /// The tool is included. It is given the arguments after its name.
    Main(fn(&[String], &mut Output) -> ToolResult),
    /// The broker itself, whose command line `cli/` reads.
    Broker,
    /// The tool is not included, but Kafka's own works against Ottla.
    JavaOnly,
    /// The tool does not apply to Ottla, for the given reason.
    None(&'static str),
}

impl Tool {
    pub(crate) fn for_script(file_name: &str) -> Option<&'static Self> {
        let script = file_name.strip_suffix(".sh").unwrap_or(file_name);
        TOOLS.iter().find(|tool| tool.script == script)
    }

    /// The tool of `ottla tools NAME`, which also takes the script's name.
    pub fn for_name(name: &str) -> Option<&'static Self> {
        Self::for_script(name).or_else(|| Self::for_script(&format!("kafka-{name}")))
    }

    pub fn included() -> impl Iterator<Item = &'static Self> {
        TOOLS.iter().filter(|tool| matches!(tool.support, Support::Main(_) | Support::Broker))
    }

    pub fn name(&self) -> &'static str {
        self.script.trim_start_matches("kafka-")
    }

    const fn with_summary(self, summary: &'static str) -> Self {
        Self { summary, ..self }
    }
}

const fn tool(script: &'static str, support: Support) -> Tool {
    Tool { script, support, summary: "" }
}

#[rustfmt::skip]
pub const TOOLS: &[Tool] = &[
    // Topics and settings.
    tool("kafka-topics", Support::Main(super::topics::main))
        .with_summary("List, describe, create and delete topics; add partitions"),
    tool("kafka-configs", Support::Main(super::configs::main))
        .with_summary("Show and change settings, quotas and SCRAM users"),
    tool("kafka-client-metrics", Support::Main(super::client_metrics::main))
        .with_summary("Manage subscriptions to clients' metrics"),
    tool("kafka-get-offsets", Support::Main(super::get_offsets::main))
        .with_summary("Print offsets at the start, the end or a time"),
    tool("kafka-broker-api-versions", Support::Main(super::broker_api_versions::main))
        .with_summary("List the APIs that each broker serves"),

    // Records.
    tool("kafka-console-consumer", Support::Main(consumer::main))
        .with_summary("Print a topic's records"),
    tool("kafka-console-share-consumer", Support::Main(consumer::share::main))
        .with_summary("Print records as a member of a share group (a queue)"),
    tool("kafka-console-producer", Support::Main(producer::main))
        .with_summary("Send lines as records"),
    tool("kafka-consumer-perf-test", Support::Main(consumer::perf::main))
        .with_summary("Measure how fast a group's member reads"),
    tool("kafka-producer-perf-test", Support::Main(producer::perf::main))
        .with_summary("Measure the throughput and latency of writes"),

    // Records with schemas.
    tool("kafka-avro-console-consumer", Support::Main(|words, out| consumer::schema_main(Avro, words, out)))
        .with_summary("Print Avro records as JSON"),
    tool("kafka-avro-console-producer", Support::Main(|words, out| producer::schema_main(Avro, words, out)))
        .with_summary("Send lines of JSON as Avro records"),
    tool("kafka-json-schema-console-consumer", Support::Main(|words, out| consumer::schema_main(Json, words, out)))
        .with_summary("Print records that have a JSON Schema"),
    tool("kafka-json-schema-console-producer", Support::Main(|words, out| producer::schema_main(Json, words, out)))
        .with_summary("Send lines of JSON as records with a JSON Schema"),
    tool("kafka-protobuf-console-consumer", Support::Main(|words, out| consumer::schema_main(Protobuf, words, out)))
        .with_summary("Print Protobuf records as JSON"),
    tool("kafka-protobuf-console-producer", Support::Main(|words, out| producer::schema_main(Protobuf, words, out)))
        .with_summary("Send lines of JSON as Protobuf records"),

    // Groups, transactions and the cluster.
    tool("kafka-cluster", Support::Main(super::cluster::main))
        .with_summary("Show the cluster's id and endpoints; unregister nodes"),
    tool("kafka-consumer-groups", Support::Main(super::consumer_groups::consumer_main))
        .with_summary("List and delete consumer groups; show lag; reset offsets"),
    tool("kafka-delete-records", Support::Main(super::delete_records::main))
        .with_summary("Delete the records before an offset"),
    tool("kafka-features", Support::Main(super::features::main))
        .with_summary("Show and change feature levels"),
    tool("kafka-groups", Support::Main(super::groups::main))
        .with_summary("List groups of every type"),
    tool("kafka-log-dirs", Support::Main(super::log_dirs::main))
        .with_summary("Show the sizes of partitions by directory"),
    tool("kafka-metadata-quorum", Support::Main(super::metadata_quorum::main))
        .with_summary("Show the state of the controllers; add and remove voters"),
    tool("kafka-share-groups", Support::Main(super::consumer_groups::share_main))
        .with_summary("List, describe and delete share groups; reset offsets"),
    tool("kafka-streams-application-reset", Support::Main(super::consumer_groups::application_reset::main))
        .with_summary("Rewind a Streams application and delete its internal topics"),
    tool("kafka-streams-groups", Support::Main(super::consumer_groups::streams_main))
        .with_summary("List, describe and delete streams groups; reset offsets"),
    tool("kafka-transactions", Support::Main(super::transactions::main))
        .with_summary("List, describe and abort transactions; find hanging ones"),

    // Leaders and replicas.
    tool("kafka-leader-election", Support::Main(super::leader_election::main))
        .with_summary("Elect preferred or unclean leaders"),
    tool("kafka-reassign-partitions", Support::Main(super::reassign::main))
        .with_summary("Move replicas between brokers and directories"),
    tool("kafka-mirror", Support::Main(super::mirror::main))
        .with_summary("Copy another cluster's topics with their offsets; move in"),
    tool("kafka-rebalance", Support::Main(super::rebalance::main))
        .with_summary("Spread replicas and leaders evenly; drain a broker"),
    tool("kafka-replication-factor", Support::Main(super::rebalance::factor::main))
        .with_summary("Change the replication factor of topics"),
    tool("kafka-maintenance", Support::Main(super::rebalance::maintenance::main))
        .with_summary("Take a node out of leadership, and back"),
    tool("kafka-retire", Support::Main(super::rebalance::retire::main))
        .with_summary("Take a broker or a controller out of the cluster"),

    // Security.
    tool("kafka-acls", Support::Main(super::acls::main))
        .with_summary("Add, list and remove ACLs"),
    tool("kafka-delegation-tokens", Support::Main(super::delegation_tokens::main))
        .with_summary("Create, renew, expire and describe delegation tokens"),

    // The process and its files.
    tool("kafka-bucket", Support::Main(super::bucket::main))
        .with_summary("List a bucket's restore points; verify, copy and purge it"),
    tool("kafka-dump-log", Support::Main(super::dump_log::main))
        .with_summary("Print segments, indexes and snapshots"),
    tool("kafka-run-class", Support::Main(super::run_class::main))
        .with_summary("Run GetOffsetShell or DumpLogSegments by its class name"),
    tool("kafka-server-start", Support::Broker)
        .with_summary("Start a broker from a server.properties"),
    tool("kafka-server-stop", Support::Main(super::server_stop::main))
        .with_summary("Stop brokers that run on this machine"),
    tool("kafka-storage", Support::Main(super::storage::main))
        .with_summary("Format, inspect and export data directories; recover a quorum"),

    // The helpers of Confluent's and Redpanda's images.
    tool("cub", Support::Main(super::kafka_ready::main))
        .with_summary("Wait for brokers, a registry or ZooKeeper, as in Confluent's images"),
    tool("ub", Support::Main(super::kafka_ready::main))
        .with_summary("The same as cub"),
    tool("rpk", Support::Main(super::rpk::main))
        .with_summary("Check health and manage topics, as with Redpanda's rpk"),

    // Not included.
    tool("connect-distributed", Support::JavaOnly),
    tool("connect-mirror-maker", Support::JavaOnly),
    tool("connect-standalone", Support::JavaOnly),
    tool("kafka-e2e-latency", Support::JavaOnly),
    tool("kafka-share-consumer-perf-test", Support::JavaOnly),
    tool("kafka-verifiable-consumer", Support::JavaOnly),
    tool("kafka-verifiable-share-consumer", Support::JavaOnly),
    tool("kafka-verifiable-producer", Support::JavaOnly),
    tool("connect-plugin-path", Support::None("it manages the Java plugins of Kafka Connect")),
    tool("kafka-jmx", Support::None("Ottla has no JMX; its metrics are at /metrics on its HTTP port")),
    tool("kafka-metadata-shell", Support::None("kafka-topics, kafka-configs and kafka-features show the metadata")),
    tool("kafka-replica-verification", Support::None("Kafka has deprecated it; kafka-topics --describe shows the replicas that are in sync")),
    tool("trogdor", Support::None("it is the test framework of Apache Kafka")),
];
