//! Lets a client's script rule its broker: `$BROKER_CTL term|kill` restarts it, `stop`, `crash` and `start`
//! do half of that, `spawn FILE` starts another with more settings and prints its address, `end ADDRESS`
//! ends such a one. The command is this program itself, over a socket in the broker's room.

use super::settings::Settings;
use super::{Broker, BrokerKind, StopSignal};
use crate::places::RunContext;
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
    /// Serves until dropped; the broker lives as long.
    pub fn serve(
        places: &RunContext,
        broker: Broker,
        settings: Settings,
    ) -> Result<ControlServer, String> {
        let socket = broker.work_dir.join("control");
        let listener = UnixListener::bind(&socket).map_err(|e| format!("{socket:?}: {e}"))?;
        let over = Arc::new(AtomicBool::new(false));
        let flag = over.clone();
        let (kind, places) = (broker.kind, places.clone());
        let mut keeper = Supervisor {
            context: places,
            kind,
            settings,
            broker,
            spawned: Vec::new(),
            spawn_count: 0,
        };
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if flag.load(Ordering::Relaxed) {
                    break;
                }
                let mut line = String::new();
                let _ = BufReader::new(&stream).read_line(&mut line);
                let (word, text) = match keeper.execute(line.trim()) {
                    Ok(text) => ("ok", text),
                    Err(why) => ("no", why),
                };
                let _ = write!(&stream, "{word} {text}");
            }
        });
        Ok(ControlServer { socket, stop_requested: over, thread: Some(thread) })
    }

    /// The command line that a script puts an order after.
    pub fn command(&self) -> Result<String, String> {
        let own = std::env::current_exe().map_err(|e| e.to_string())?;
        Ok(format!("{} ctl {}", own.display(), self.socket.display()))
    }
}

impl Drop for ControlServer {
    fn drop(&mut self) {
        self.stop_requested.store(true, Ordering::Relaxed);
        let _ = UnixStream::connect(&self.socket);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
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
    fn execute(&mut self, order: &str) -> Result<String, String> {
        let (word, argument) = order.split_once(' ').unwrap_or((order, ""));
        match word {
            "term" => self.broker.restart(StopSignal::Term)?,
            "kill" => self.broker.restart(StopSignal::Kill)?,
            "stop" => self.broker.stop(StopSignal::Term).map(|_| ())?,
            "crash" => self.broker.stop(StopSignal::Kill).map(|_| ())?,
            "start" => self.broker.start_again()?,
            "spawn" => return self.spawn(argument),
            "end" => self.spawned.retain(|broker| broker.bootstrap() != argument),
            other => return Err(format!("no order is called `{other}`")),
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

/// The script's side: sends one order and prints the answer.
///
/// # Errors
/// What the keeper said instead of carrying it out.
pub fn send_command(socket: &Path, words: &[String]) -> Result<(), String> {
    let mut stream = UnixStream::connect(socket).map_err(|e| format!("{socket:?}: {e}"))?;
    writeln!(stream, "{}", words.join(" ")).map_err(|e| e.to_string())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).map_err(|e| e.to_string())?;
    match answer.split_once(' ') {
        Some(("ok", text)) => {
            println!("{text}");
            Ok(())
        }
        _ => Err(answer),
    }
}
