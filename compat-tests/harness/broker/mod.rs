//! Starts, stops and kills broker processes. Apache Kafka (the oracle) and Ottla get the same
//! settings, a free port and a fresh directory. A broker is killed when its handle is dropped.
//!
//! `kafka` and `ottla` build the command lines, `settings` and `ports` the configuration. `control`
//! exposes a broker to scripts and `data_dir` inspects its files. `diagnosis` asks Ottla what is wrong.
//! Test logic does not belong here.

pub mod control;
pub mod data_dir;
pub mod diagnosis;
mod kafka;
pub mod ottla;
pub mod ports;
pub mod settings;

use crate::context::RunContext;
use crate::process_group::ProcessGroup;
use rustix::process::Signal;
use settings::Settings;
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerKind {
    Kafka,
    Ottla,
}

impl std::fmt::Display for BrokerKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            BrokerKind::Kafka => "Kafka",
            BrokerKind::Ottla => "Ottla",
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM, for a clean shutdown.
    Term,
    /// SIGKILL.
    Kill,
}

/// How long a broker may take to start or to stop on a busy machine.
const START_STOP_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Broker {
    pub kind: BrokerKind,
    pub port: u16,
    /// Contains the `data` directory, `server.properties` and the process log.
    pub work_dir: PathBuf,
    /// A prefix for the broker's command line, such as `strace -f`.
    wrapper: Vec<String>,
    paths: ProgramPaths,
    group: ProcessGroup,
    child: Child,
    /// Whether a caller has been told how the process ended.
    is_exit_reported: bool,
}

/// The locations of both brokers' programs, stored for restarts.
struct ProgramPaths {
    jars: PathBuf,
    ottla: PathBuf,
}

impl Broker {
    /// Starts a broker in its own working directory and waits until it is ready.
    pub fn start(
        kind: BrokerKind,
        context: &RunContext,
        name: &str,
        settings: &Settings,
    ) -> Result<Broker, String> {
        Broker::start_wrapped(kind, context, name, settings, Vec::new())
    }

    pub fn start_wrapped(
        kind: BrokerKind,
        context: &RunContext,
        name: &str,
        settings: &Settings,
        wrapper: Vec<String>,
    ) -> Result<Broker, String> {
        let work_dir =
            context.scratch_dir(&format!("{name}-{}", kind.to_string().to_lowercase()))?;
        let paths = ProgramPaths { jars: context.kafka_jars(), ottla: context.binary.clone() };
        let settings = settings.with_startup_defaults()?;
        match kind {
            BrokerKind::Kafka => kafka::prepare(&paths.jars, &work_dir, &settings)?,
            BrokerKind::Ottla => ottla::prepare(&work_dir, &settings)?,
        }
        let port = settings.port()?;
        let group = ProcessGroup::new()?;
        let child = launch(kind, &paths, &work_dir, &wrapper, &group)?;
        Ok(Broker { kind, port, work_dir, wrapper, paths, group, child, is_exit_reported: false })
    }

    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The process id of the broker itself, even when it runs under a wrapper.
    pub fn pid(&self) -> u32 {
        let child_pid = self.child.id();
        if self.wrapper.is_empty() {
            return child_pid;
        }
        let children = format!("/proc/{child_pid}/task/{child_pid}/children");
        let pids = std::fs::read_to_string(children).unwrap_or_default();
        pids.split_whitespace().next().and_then(|pid| pid.parse().ok()).unwrap_or(child_pid)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.work_dir.join("data")
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.work_dir.join("log")).unwrap_or_default()
    }

    /// Suspends the process, so that it stops responding as abruptly as in a power loss. Returns
    /// once no thread is running.
    pub fn freeze(&self) -> Result<(), String> {
        self.signal("-STOP")?;
        let pid = self.pid();
        let is_stopped = |stat: &str| {
            let state = stat.rsplit(") ").next().unwrap_or_default();
            // A thread in disk wait (`D`) stops before it sees the result of its I/O.
            state.starts_with(['T', 'D'])
        };
        for _ in 0..1_000 {
            let tasks =
                std::fs::read_dir(format!("/proc/{pid}/task")).map_err(|e| e.to_string())?;
            let stats =
                tasks.flatten().map(|task| std::fs::read_to_string(task.path().join("stat")));
            if stats.flatten().all(|stat| is_stopped(&stat)) {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Err(format!("the threads of process {pid} did not stop"))
    }

    fn signal(&self, signal: &str) -> Result<(), String> {
        let status = Command::new("kill").args([signal, &self.pid().to_string()]).status();
        status.map(drop).map_err(|e| format!("kill: {e}"))
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Signals the broker and waits for it to exit. Returns the exit code, or `None` if a signal
    /// killed it. It is an error if Ottla has crashed, before the signal or because of it.
    pub fn stop(&mut self, signal: StopSignal) -> Result<Option<i32>, String> {
        if self.is_running() {
            self.signal(if signal == StopSignal::Term { "-TERM" } else { "-KILL" })?;
        }
        let status = self.wait(START_STOP_TIMEOUT)?;
        let was_killed =
            signal == StopSignal::Kill && status.signal() == Some(Signal::KILL.as_raw());
        if self.kind == BrokerKind::Ottla && !status.success() && !was_killed {
            // A script may ignore the error.
            ottla::note_crash(&self.work_dir, status);
            return Err(format!("Ottla ended with {status}: {}", last_lines(&self.log())));
        }
        Ok(status.code())
    }

    /// Waits for the broker to exit on its own. Returns its exit code or `signal N`.
    pub fn wait_for_exit(&mut self, timeout: Duration) -> Result<String, String> {
        let status = self.wait(timeout)?;
        let code = status.code().map(|code| code.to_string());
        Ok(code.unwrap_or(format!("signal {}", status.signal().unwrap_or(0))))
    }

    fn wait(&mut self, timeout: Duration) -> Result<ExitStatus, String> {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            if let Some(status) = self.child.try_wait().map_err(|e| e.to_string())? {
                self.is_exit_reported = true;
                return Ok(status);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Err(format!("{} is still running after {timeout:?}", self.kind))
    }

    /// Starts the stopped broker again on the same port and data.
    pub fn start_again(&mut self) -> Result<(), String> {
        self.child = launch(self.kind, &self.paths, &self.work_dir, &self.wrapper, &self.group)?;
        self.is_exit_reported = false;
        Ok(())
    }

    /// Starts a broker of `kind` on the stopped broker's data. The only supported change of kind is
    /// from Kafka to Ottla.
    pub fn start_as(&mut self, kind: BrokerKind, settings: &Settings) -> Result<(), String> {
        if kind != self.kind {
            let settings = settings.with_startup_defaults()?;
            ottla::prepare(&self.work_dir, &settings)?;
            (self.kind, self.port) = (kind, settings.port()?);
        }
        self.start_again()
    }

    pub fn restart(&mut self, signal: StopSignal) -> Result<(), String> {
        self.stop(signal)?;
        self.start_again()
    }

    /// Reads a field of `/proc/PID/status`, such as `VmRSS` or `VmHWM`.
    pub fn memory_kib(&self, field: &str) -> Result<u64, String> {
        let path = format!("/proc/{}/status", self.pid());
        let status = std::fs::read_to_string(&path).map_err(|e| format!("{path}: {e}"))?;
        let line = status.lines().find_map(|line| line.strip_prefix(&format!("{field}:")));
        let number = line.and_then(|l| l.split_whitespace().next()).and_then(|n| n.parse().ok());
        number.ok_or_else(|| format!("{path} has no {field}"))
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if self.is_exit_reported {
            return;
        }
        match self.child.try_wait() {
            Ok(Some(status)) => ottla::note_crash(&self.work_dir, status),
            _ => drop(self.stop(StopSignal::Kill)),
        }
    }
}

fn launch(
    kind: BrokerKind,
    paths: &ProgramPaths,
    work_dir: &Path,
    wrapper: &[String],
    group: &ProcessGroup,
) -> Result<Child, String> {
    let mut args: Vec<String> = wrapper.to_vec();
    args.extend(match kind {
        BrokerKind::Kafka => kafka::command(&paths.jars, work_dir),
        BrokerKind::Ottla => ottla::command(&paths.ottla, work_dir),
    });
    let log = work_dir.join("log");
    let open = || File::options().create(true).append(true).open(&log);
    let log_start = std::fs::metadata(&log).map_or(0, |m| m.len()) as usize;
    let out = open().map_err(|e| format!("{log:?}: {e}"))?;
    let err = open().map_err(|e| format!("{log:?}: {e}"))?;
    let mut command = Command::new(&args[0]);
    command.args(&args[1..]).stdin(Stdio::null()).stdout(out).stderr(err);
    let mut child = group.spawn(&mut command).map_err(|e| format!("{}: {e}", args[0]))?;
    let deadline = Instant::now() + START_STOP_TIMEOUT;
    while Instant::now() < deadline {
        // Check for exit before reading the log, so that the log includes the last message.
        let has_exited = !matches!(child.try_wait(), Ok(None));
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        let new_output = text.get(log_start..).unwrap_or_default();
        let ready = match kind {
            BrokerKind::Kafka => kafka::is_ready(new_output),
            BrokerKind::Ottla => ottla::is_ready(new_output),
        };
        if ready {
            return Ok(child);
        }
        if has_exited {
            return Err(format!("{kind} exited during startup: {}", last_lines(new_output)));
        }
        std::thread::sleep(Duration::from_millis(if kind == BrokerKind::Kafka { 50 } else { 2 }));
    }
    let _ = child.kill();
    Err(format!("{kind} was not ready within {START_STOP_TIMEOUT:?}; log: {log:?}"))
}

pub fn last_lines(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(6)..].join(" | ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_that_no_test_has_noticed_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let mut context = RunContext::from_env().unwrap();
        context.work_dir = dir.path().into();
        let script = r#"echo 'ottla ready {"bootstrap":""}'; exit 7"#;
        let start = || {
            let wrapper = ["sh", "-c", script].map(String::from).to_vec();
            Broker::start_wrapped(BrokerKind::Ottla, &context, "", &Settings::base(), wrapper)
        };

        assert_eq!(ottla::find_crashes(&dir.path().join("deleted")).unwrap(), [""; 0]);
        assert_eq!(start().unwrap().wait_for_exit(START_STOP_TIMEOUT).unwrap(), "7");
        assert_eq!(ottla::find_crashes(dir.path()).unwrap(), [""; 0]);

        start().unwrap().child.wait().unwrap();
        assert!(ottla::find_crashes(dir.path()).unwrap().concat().contains("exit status: 7"));
    }
}
