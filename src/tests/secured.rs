//! The switches `--sasl` and `--tls auto`, with the console and admin tools (through
//! `ottla tools`) and the health check as clients.

#[cfg(unix)]
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::common::{leaders, run_tool};
use ottla::EmbeddedBroker;

fn is_healthy(bootstrap: &str) -> bool {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.args(["healthcheck", "--bootstrap", bootstrap]).output().unwrap().status.success()
}

#[test]
fn a_client_works_with_the_ready_made_settings_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let builder = EmbeddedBroker::builder()
        .set("log.dirs", dir.path().to_str().unwrap())
        .sasl("ann:secret,bob:other")
        .tls_auto()
        .topic("orders", 1);
    let first = builder.clone().start().unwrap();
    let [settings, authority] =
        ["client.properties", "ca.pem"].map(|name| first.security_dir().unwrap().join(name));
    #[cfg(unix)]
    assert_eq!(settings.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let trusted = std::fs::read(&authority).unwrap();
    let option = format!("--topic orders --command-config {}", settings.display());
    run_tool(first.address(), &format!("console-producer {option}"), "one\n");
    assert!(is_healthy(&first.address().to_string()));
    first.stop().unwrap();

    let second = builder.start().unwrap();
    assert_eq!(std::fs::read(&authority).unwrap(), trusted);
    let consume = format!("console-consumer {option} --partition 0 --offset 0 --max-messages 1");
    assert_eq!(run_tool(second.address(), &consume, ""), "one\n");
}

#[cfg(unix)]
#[test]
fn a_temporary_directory_is_the_owners_alone() {
    let builder = EmbeddedBroker::builder().tls_auto();
    let (broker, cluster) = (builder.clone().start().unwrap(), builder.start_cluster(1).unwrap());
    for files in [broker.security_dir(), cluster.security_dir()] {
        let dir = files.unwrap().parent().unwrap();
        assert_eq!(dir.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }
}

#[test]
fn a_tool_logs_in_with_a_password_beyond_ascii_as_written_or_as_java_reads_it() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let broker = EmbeddedBroker::builder().sasl("ann:grün").topic("orders", 1).start().unwrap();
    for (mechanism, module) in [("PLAIN", "plain.Plain"), ("SCRAM-SHA-256", "scram.Scram")] {
        for password in ["grün", r"gr\u00c3\u00bcn"] {
            let settings = format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config=\
                 org.apache.kafka.common.security.{module}LoginModule required username=ann password={password};"
            );
            std::fs::write(file.path(), settings).unwrap();
            let list = format!("topics --list --command-config {}", file.path().display());
            assert_eq!(run_tool(broker.address(), &list, ""), "orders\n");
        }
    }
}

#[test]
fn the_nodes_of_a_cluster_log_in_to_each_other() {
    let cluster = EmbeddedBroker::builder()
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .set("default.replication.factor", "3")
        .sasl("ann:secret")
        .topic("orders", 3)
        .start_cluster(3)
        .unwrap();
    let settings = cluster.security_dir().unwrap().join("client.properties");
    let topic = format!("orders --command-config {}", settings.display());
    assert_eq!(leaders(cluster.bootstrap_servers(), &topic), ["1", "2", "3"]);
    run_tool(cluster.bootstrap_servers(), &format!("console-producer --topic {topic}"), "one\n");
    let address = cluster.address(2).unwrap();
    assert!(is_healthy(&address.to_string()));
    assert!(is_healthy(&format!("SASL_PLAINTEXT://{address}")));
}
