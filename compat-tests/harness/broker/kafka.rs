//! Runs Apache Kafka from its jars as a combined broker and controller, formatted and started the
//! way its scripts do it.

use super::ports;
use super::settings::Settings;
use std::path::Path;
use std::process::Command;

/// A fixed cluster id keeps responses comparable between runs.
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qk";
const HEAP_OPTION: &str = "-Xmx512m";

const LOG4J_CONFIG: &str = "rootLogger.level=WARN
rootLogger.appenderRef.stdout.ref=STDOUT
appender.stdout.type=Console
appender.stdout.name=STDOUT
appender.stdout.layout.type=PatternLayout
appender.stdout.layout.pattern=%d %p %m (%c)%n
logger.server.name=kafka.server.KafkaRaftServer
logger.server.level=INFO
";

/// Writes the configuration files and formats the log directories.
pub fn prepare(jars: &Path, work_dir: &Path, settings: &Settings) -> Result<(), String> {
    let dirs = match settings.get("log.dirs") {
        "" => work_dir.join("data").display().to_string(),
        configured => configured.to_string(),
    };
    let quorum = match settings.get("controller.quorum.voters") {
        "" => single_voter_properties(settings)?,
        _ => String::new(),
    };
    let text = format!("{}{quorum}log.dirs={dirs}\n", settings.to_properties());
    let write = |name: &str, text: &str| {
        std::fs::write(work_dir.join(name), text).map_err(|e| format!("{work_dir:?}/{name}: {e}"))
    };
    write("server.properties", &text)?;
    write("log4j2.properties", LOG4J_CONFIG)?;
    let mut format = Command::new("java");
    format.args(jvm_options(jars, work_dir)).args([
        "kafka.tools.StorageTool",
        "format",
        "-t",
        CLUSTER_ID,
        "-c",
    ]);
    format.arg(work_dir.join("server.properties"));
    let output = format.output().map_err(|e| format!("java: {e}"))?;
    if !output.status.success() {
        let printed =
            String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        return Err(format!("Kafka's directory could not be formatted: {printed}"));
    }
    Ok(())
}

fn single_voter_properties(settings: &Settings) -> Result<String, String> {
    let controller = ports::find_free()?;
    let (id, listeners) = (settings.get("node.id"), settings.get("listeners"));
    Ok(format!(
        "process.roles=broker,controller\n\
         controller.quorum.voters={id}@127.0.0.1:{controller}\n\
         listeners={listeners},CONTROLLER://127.0.0.1:{controller}\n\
         controller.listener.names=CONTROLLER\n"
    ))
}

/// The JVM options that the broker and its tools share.
pub fn jvm_options(jars: &Path, work_dir: &Path) -> Vec<String> {
    let log4j =
        format!("-Dlog4j2.configurationFile={}", work_dir.join("log4j2.properties").display());
    let jars = format!("{}/*", jars.display());
    ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", &log4j, "-cp", &jars].map(String::from).to_vec()
}

pub fn command(jars: &Path, work_dir: &Path) -> Vec<String> {
    let mut args = vec!["java".to_string(), HEAP_OPTION.to_string()];
    args.extend(jvm_options(jars, work_dir));
    args.push("kafka.Kafka".into());
    args.push(work_dir.join("server.properties").display().to_string());
    args
}

pub fn is_ready(log: &str) -> bool {
    log.contains("Kafka Server started")
}
