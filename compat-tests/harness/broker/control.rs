//! Lets a suite's script control its broker through `$BROKER_CTL COMMAND`:
//!
//! - `term`, `kill`: restart the broker with SIGTERM or SIGKILL.
//! - `stop`, `crash`: stop it with SIGTERM or SIGKILL. `start` starts it again.
//! - `spawn FILE`: start another broker with the extra settings in `FILE` and print its address.
//! - `end ADDRESS`: kill a spawned broker.
//!
//! `$BROKER_CTL` is this program, which forwards the command over a Unix socket in the broker's
//! working directory.

use super::settings::Settings;
use super::{Broker, BrokerKind, StopSignal};
use crate::context::RunContext;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub struct ControlServer {
    socket: PathBuf,
    stop_requested: Arc<AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl ControlServer {
    /// Serves commands until dropped. Dropping the server also kills the broker.
    pub fn serve(
        context: &RunContext,
        broker: Broker,
        settings: Settings,
    ) -> Result<ControlServer, String> {
        let socket = broker.work_dir.join("control");
        let listener = UnixListener::bind(&socket).map_err(|e| format!("{socket:?}: {e}"))?;
        let stop_requested = Arc::new(AtomicBool::new(false));
        let stop_flag = stop_requested.clone();
        let kind = broker.kind;
        let context = context.clone();
        let mut supervisor =
            Supervisor { context, kind, settings, broker, spawned: Vec::new(), spawn_count: 0 };
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if stop_flag.load(Ordering::Relaxed) {
                    break;
                }
                let mut line = String::new();
                let _ = BufReader::new(&stream).read_line(&mut line);
                let (status, text) = match supervisor.execute(line.trim()) {
                    Ok(text) => ("ok", text),
                    Err(reason) => ("no", reason),
                };
                let _ = write!(&stream, "{status} {text}");
            }
        });
        Ok(ControlServer { socket, stop_requested, thread: Some(thread) })
    }

    /// The value of `$BROKER_CTL`. It stays valid when a build replaces this program's file.
    pub fn command(&self) -> String {
        format!("/proc/{}/exe ctl {}", std::process::id(), self.socket.display())
    }
}

impl Drop for ControlServer {
    fn drop(&mut self) {
        self.stop_requested.store(true, Ordering::Relaxed);
        let _ = UnixStream::connect(&self.socket);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the supervisor has panicked");
        }
    }
}

struct Supervisor {
    context: RunContext,
    kind: BrokerKind,
    settings: Settings,
    broker: Broker,
    spawned: Vec<Broker>,
    spawn_count: usize,
}

impl Supervisor {
    fn execute(&mut self, command: &str) -> Result<String, String> {
        let (verb, argument) = command.split_once(' ').unwrap_or((command, ""));
        match verb {
            "term" => self.broker.restart(StopSignal::Term)?,
            "kill" => self.broker.restart(StopSignal::Kill)?,
            "stop" => self.broker.stop(StopSignal::Term).map(|_| ())?,
            "crash" => self.broker.stop(StopSignal::Kill).map(|_| ())?,
            "start" => self.broker.start_again()?,
            "spawn" => return self.spawn(argument),
            "end" => self.spawned.retain(|broker| broker.bootstrap() != argument),
            other => return Err(format!("unknown command `{other}`")),
        }
        Ok(String::new())
    }

    fn spawn(&mut self, file: &str) -> Result<String, String> {
        let mut settings = self.settings.clone();
        settings.add_file(Path::new(file))?;
        self.spawn_count += 1;
        let name = format!("spawned-{}-{}", self.broker.port, self.spawn_count);
        let broker = Broker::start(self.kind, &self.context, &name, &settings)?;
        let address = broker.bootstrap();
        self.spawned.push(broker);
        Ok(address)
    }
}

/// Sends one command to a [`ControlServer`] and prints its output.
///
/// # Errors
/// The server is unreachable or could not execute the command.
pub fn send_command(socket: &Path, args: &[String]) -> Result<(), String> {
    let mut stream = UnixStream::connect(socket).map_err(|e| format!("{socket:?}: {e}"))?;
    writeln!(stream, "{}", args.join(" ")).map_err(|e| e.to_string())?;
    let mut response = String::new();
    stream.read_to_string(&mut response).map_err(|e| e.to_string())?;
    match response.split_once(' ') {
        Some(("ok", text)) => {
            println!("{text}");
            Ok(())
        }
        _ => Err(response),
    }
}
