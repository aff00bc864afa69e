//! `kafka-server-stop`: signals the brokers found in `/proc`. Like Kafka's script, it does not wait
//! for them to exit.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use super::{Output, ToolError, ToolResult, argparse};
use ottla_base::common::IntoBTree;
use ottla_base::env::platform::IS_PORTABLE;
use ottla_storage::{LOCK_FILE, META_PROPERTIES, MetaProperties};

/// Stops the Ottla brokers of this machine or container. The variable SIGNAL names another signal
/// than TERM.
#[derive(Parser)]
#[command(name = "kafka-server-stop")]
struct StopArgs {
    /// Only the node with this id; takes precedence over --process-role
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
    /// Only nodes with exactly these roles; those of Ottla are broker,controller
    #[arg(long, value_name = "ROLE,...", value_delimiter = ',')]
    #[arg(value_parser = ["broker", "controller"])]
    process_role: Vec<String>,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let selection: StopArgs = argparse::parse(arguments, out)?;
    if IS_PORTABLE {
        let reason =
            "This tool needs Linux's /proc. Stop the broker with `kill` and its process id.";
        return Err(ToolError::message(reason));
    }
    let signal = parse_signal(&std::env::var("SIGNAL").unwrap_or_default())?;
    let brokers = selection.find_brokers(Path::new("/proc"), out)?;
    if brokers.is_empty() {
        writeln!(out, "No kafka server to stop")?;
        return Err(ToolError::Exit(1));
    }
    let mut result = Ok(());
    for id in brokers {
        match Pid::from_raw(id).map(|pid| kill_process(pid, signal)) {
            None | Some(Ok(()) | Err(Errno::SRCH)) => {}
            Some(Err(error)) => {
                out.warn(format!("Cannot stop process {id}: {error}"));
                result = Err(ToolError::Exit(1));
            }
        }
    }
    result
}

fn parse_signal(name: &str) -> ToolResult<Signal> {
    match name.to_uppercase().trim_start_matches("SIG") {
        "" | "TERM" => Ok(Signal::TERM),
        "INT" => Ok(Signal::INT),
        "HUP" => Ok(Signal::HUP),
        "KILL" => Ok(Signal::KILL),
        number => number.parse().ok().and_then(Signal::from_named_raw).ok_or_else(|| {
            ToolError::message(format!("SIGNAL={name} is not TERM, INT, HUP, KILL or a number."))
        }),
    }
}

impl StopArgs {
    /// Returns the process ids of the selected brokers.
    fn find_brokers(&self, proc: &Path, out: &mut Output) -> ToolResult<BTreeSet<i32>> {
        let is_single_role = self.process_role.iter().into_btree_set().len() == 1;
        let mut brokers = BTreeSet::new();
        for entry in
            fs::read_dir(proc).map_err(|error| ToolError::from_file_error(proc, &error))?.flatten()
        {
            let Ok(id) = entry.file_name().to_string_lossy().parse() else { continue };
            let process = Process(entry.path());
            if !process.is_broker() || process.is_in_container() {
                continue;
            }
            match self.node_id.map(|wanted| process.node_id().map(|own| own == wanted)) {
                Some(None) => out.warn(format!("The node id of process {id} cannot be read.")),
                None if is_single_role => {
                    out.warn(format!("Process {id} has the roles broker,controller."));
                }
                Some(Some(false)) => {}
                Some(Some(true)) | None => _ = brokers.insert(id),
            }
        }
        Ok(brokers)
    }
}

/// A directory of `/proc`. The process may end at any time; its files then read as empty.
struct Process(PathBuf);

impl Process {
    fn read_text(&self, name: impl AsRef<Path>) -> String {
        String::from_utf8_lossy(&fs::read(self.0.join(name)).unwrap_or_default()).into_owned()
    }

    /// Checks the command line, which is visible even for another user's process.
    fn is_broker(&self) -> bool {
        let is_start = |name: &str| name.trim_end_matches(".sh") == "kafka-server-start";
        let command_line = self.read_text("cmdline");
        let mut words = command_line.split('\0');
        let program = words.next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
        match words.collect::<Vec<_>>()[..] {
            _ if program != "ottla" => is_start(program),
            ["tools", tool, ..] => tool == "server-start" || is_start(tool),
            ["healthcheck", ..] => false,
            _ => true,
        }
    }

    /// A host also sees the processes in its containers, but the container engine should stop
    /// those.
    fn is_in_container(&self) -> bool {
        let status = self.read_text("status");
        let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
        ids.is_some_and(|ids| ids.split_whitespace().count() > 1)
    }

    /// Reads the id from a log directory that the broker has locked, which works however it was
    /// configured.
    fn node_id(&self) -> Option<i32> {
        let descriptors = fs::read_dir(self.0.join("fd")).ok()?.flatten();
        let files = descriptors.filter_map(|descriptor| descriptor.path().read_link().ok());
        files.filter(|file| file.ends_with(LOCK_FILE)).find_map(|lock| {
            let path = Path::new("root").join(lock.strip_prefix("/").ok()?);
            let bytes = fs::read(self.0.join(path).with_file_name(META_PROPERTIES)).ok()?;
            Some(MetaProperties::decode(&bytes).ok()?.node_id.0)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Selects among fake processes, numbered from 1, whose node ids are ten times their pids.
    fn selection(options: &str, command_lines: &[&str]) -> Vec<i32> {
        let proc = tempfile::tempdir().unwrap();
        for (id, command_line) in (1..).zip(command_lines) {
            let home = proc.path().join(format!("{id}"));
            fs::create_dir_all(home.join("root/data")).unwrap();
            fs::create_dir_all(home.join("fd")).unwrap();
            fs::write(home.join("cmdline"), command_line.replace(' ', "\0") + "\0").unwrap();
            let inner_id = if command_line.starts_with("/container/") { "\t1" } else { "" };
            fs::write(home.join("status"), format!("NSpid:\t{id}{inner_id}\n")).unwrap();
            std::os::unix::fs::symlink("/data/.lock", home.join("fd/7")).unwrap();
            let meta = format!("cluster.id=c\nnode.id={id}0\n");
            fs::write(home.join("root/data/meta.properties"), meta).unwrap();
        }
        let selection = StopArgs::parse_from(format!("stop {options}").split_whitespace());
        selection.find_brokers(proc.path(), &mut Output::stdout()).unwrap().into_iter().collect()
    }

    #[test]
    fn a_broker_is_found_however_it_was_started() {
        let brokers = [
            "ottla",
            "/usr/bin/ottla --config tools",
            "ottla tools server-start server.properties",
            "/opt/kafka/bin/kafka-server-start.sh server.properties",
        ];
        assert_eq!(selection("", &brokers), [1, 2, 3, 4]);
    }

    #[test]
    fn other_processes_are_left_alone() {
        let others = [
            "",
            "ottla tools server-stop",
            "ottla healthcheck",
            "kafka-console-consumer --topic ottla",
            "vi ottla",
            "/bin/bash kafka-server-start.sh",
            "/container/ottla",
        ];
        assert!(selection("", &others).is_empty());
    }

    #[test]
    fn a_node_id_takes_precedence_over_roles() {
        let brokers = ["ottla"; 2];
        assert_eq!(selection("--node-id=20 --process-role=broker", &brokers), [2]);
        assert_eq!(selection("--process-role=controller,broker", &brokers), [1, 2]);
        assert!(selection("--process-role=broker", &brokers).is_empty());
        assert!(selection("--node-id=2", &brokers).is_empty());
    }
}
