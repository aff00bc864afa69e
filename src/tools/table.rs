//! Every script of Kafka's `bin/`, Ottla's own `kafka-rebalance`, those of Confluent and Redpanda
//! that are included, and what happens when one is called.

use ottla_schema::SchemaType::{Avro, Json, Protobuf};

use super::console::{consumer, producer};
use super::{Output, ToolResult};

pub struct Tool {
    /// The name of the script, without `.sh`.
    pub script: &'static str,
    pub support: Support,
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
    pub fn for_script(file_name: &str) -> Option<&'static Self> {
        let script = file_name.strip_suffix(".sh").unwrap_or(file_name);
        TOOLS.iter().find(|tool| tool.script == script)
    }
}

const fn tool(script: &'static str, support: Support) -> Tool {
    Tool { script, support }
}

#[rustfmt::skip]
pub const TOOLS: &[Tool] = &[
    // Topics and settings.
    tool("kafka-topics", Support::Main(super::topics::main)),
    tool("kafka-configs", Support::Main(super::configs::main)),
    tool("kafka-client-metrics", Support::Main(super::client_metrics::main)),
    tool("kafka-get-offsets", Support::Main(super::get_offsets::main)),
    tool("kafka-broker-api-versions", Support::Main(super::broker_api_versions::main)),

    // Records.
    tool("kafka-console-consumer", Support::Main(consumer::main)),
    tool("kafka-console-share-consumer", Support::Main(consumer::share::main)),
    tool("kafka-console-producer", Support::Main(producer::main)),

    // Records with schemas.
    tool("kafka-avro-console-consumer", Support::Main(|words, out| consumer::schema_main(Avro, words, out))),
    tool("kafka-avro-console-producer", Support::Main(|words, out| producer::schema_main(Avro, words, out))),
    tool("kafka-json-schema-console-consumer", Support::Main(|words, out| consumer::schema_main(Json, words, out))),
    tool("kafka-json-schema-console-producer", Support::Main(|words, out| producer::schema_main(Json, words, out))),
    tool("kafka-protobuf-console-consumer", Support::Main(|words, out| consumer::schema_main(Protobuf, words, out))),
    tool("kafka-protobuf-console-producer", Support::Main(|words, out| producer::schema_main(Protobuf, words, out))),

    // Groups, transactions and the cluster.
    tool("kafka-cluster", Support::Main(super::cluster::main)),
    tool("kafka-consumer-groups", Support::Main(super::consumer_groups::consumer_main)),
    tool("kafka-delete-records", Support::Main(super::delete_records::main)),
    tool("kafka-features", Support::Main(super::features::main)),
    tool("kafka-groups", Support::Main(super::groups::main)),
    tool("kafka-log-dirs", Support::Main(super::log_dirs::main)),
    tool("kafka-metadata-quorum", Support::Main(super::metadata_quorum::main)),
    tool("kafka-share-groups", Support::Main(super::consumer_groups::share_main)),
    tool("kafka-streams-groups", Support::Main(super::consumer_groups::streams_main)),
    tool("kafka-transactions", Support::Main(super::transactions::main)),

    // Leaders and replicas.
    tool("kafka-leader-election", Support::Main(super::leader_election::main)),
    tool("kafka-reassign-partitions", Support::Main(super::reassign::main)),
    tool("kafka-rebalance", Support::Main(super::rebalance::main)),

    // Security.
    tool("kafka-acls", Support::Main(super::acls::main)),
    tool("kafka-delegation-tokens", Support::Main(super::delegation_tokens::main)),

    // The process and its files.
    tool("kafka-dump-log", Support::Main(super::dump_log::main)),
    tool("kafka-run-class", Support::Main(super::run_class::main)),
    tool("kafka-server-start", Support::Broker),
    tool("kafka-server-stop", Support::Main(super::server_stop::main)),
    tool("kafka-storage", Support::Main(super::storage::main)),

    // The helpers of Confluent's and Redpanda's images.
    tool("cub", Support::Main(super::kafka_ready::main)),
    tool("ub", Support::Main(super::kafka_ready::main)),
    tool("rpk", Support::Main(super::rpk::main)),

    // Not included.
    tool("connect-distributed", Support::JavaOnly),
    tool("connect-mirror-maker", Support::JavaOnly),
    tool("connect-standalone", Support::JavaOnly),
    tool("kafka-consumer-perf-test", Support::JavaOnly),
    tool("kafka-e2e-latency", Support::JavaOnly),
    tool("kafka-producer-perf-test", Support::JavaOnly),
    tool("kafka-share-consumer-perf-test", Support::JavaOnly),
    tool("kafka-streams-application-reset", Support::JavaOnly),
    tool("kafka-verifiable-consumer", Support::JavaOnly),
    tool("kafka-verifiable-share-consumer", Support::JavaOnly),
    tool("kafka-verifiable-producer", Support::JavaOnly),
    tool("connect-plugin-path", Support::None("it manages the Java plugins of Kafka Connect")),
    tool("kafka-jmx", Support::None("Ottla has no JMX; its metrics are at /metrics on its HTTP port")),
    tool("kafka-metadata-shell", Support::None("kafka-topics, kafka-configs and kafka-features show the metadata")),
    tool("kafka-replica-verification", Support::None("Kafka has deprecated it; kafka-topics --describe shows the replicas that are in sync")),
    tool("trogdor", Support::None("it is the test framework of Apache Kafka")),
];
