//! The programs that copy, each kept running, replaced while it runs, killed and paused.

use crate::places::RunContext;
use crate::restart::{capture_stdout, find_python};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// One client's copying program and all its starts.
pub struct Copier {
    /// Of its topic, group and transactional ids.
    pub name: &'static str,
    args: Vec<String>,
    bootstrap: String,
    work_dir: PathBuf,
    starts: usize,
    /// The newest one last.
    running: Vec<Child>,
}

impl Copier {
    /// All of them, not yet started.
    pub fn all(places: &RunContext, bootstrap: &str, room: PathBuf) -> Result<[Copier; 3], String> {
        let text = |path: PathBuf| path.display().to_string();
        let folder = places.root_dir.join("torture");
        let librdkafka = vec![text(find_python(places)?), text(folder.join("copy.py"))];
        let jars =
            places.cache_dir.join(format!("java-client-{}/libs/*", places.pin("JAVA_CLIENT_NEW")?));
        let (jars, classes) = (text(jars), text(room.join("classes")));
        let mut javac = Command::new("javac");
        javac.args(["-nowarn", "-d", &classes, "-cp", &jars]).arg(folder.join("Copy.java"));
        capture_stdout(javac)?;
        let java = "java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp".split(' ');
        let mut java: Vec<String> = java.map(String::from).collect();
        java.extend([format!("{classes}:{jars}"), "Copy".into()]);
        let franz_go = places.cache_dir.join(format!("torture-{}/copy", places.pin("FRANZ_GO")?));
        let clients =
            [("librdkafka", librdkafka), ("java", java), ("franz-go", vec![text(franz_go)])];
        Ok(clients.map(|(name, words)| Copier {
            name,
            args: words,
            bootstrap: bootstrap.into(),
            work_dir: room.clone(),
            starts: 0,
            running: Vec::new(),
        }))
    }

    fn log_path(&self, start: usize) -> PathBuf {
        self.work_dir.join(format!("{}-{start}.log", self.name))
    }

    /// What all its starts wrote down.
    pub fn read_logs(&self) -> String {
        let read = |start| std::fs::read_to_string(self.log_path(start)).unwrap_or_default();
        (1..=self.starts).map(read).collect()
    }

    fn start(&mut self) -> Result<(), String> {
        self.starts += 1;
        let stderr = self.work_dir.join(format!("{}-{}.stderr", self.name, self.starts));
        let stderr = std::fs::File::create(stderr).map_err(|e| e.to_string())?;
        let mut command = Command::new(&self.args[0]);
        command.args(&self.args[1..]).args([&self.bootstrap, self.name, &self.starts.to_string()]);
        command
            .arg(self.log_path(self.starts))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(stderr);
        let child = command.spawn().map_err(|e| format!("{}: {e}", self.name))?;
        self.running.push(child);
        Ok(())
    }

    /// Starts it unless it runs: a client whose transactional id was taken ends by itself.
    pub fn ensure_running(&mut self) -> Result<(), String> {
        self.running.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
        if self.running.is_empty() { self.start() } else { Ok(()) }
    }

    /// Starts another one with the same transactional ids beside it.
    pub fn replace(&mut self) -> Result<(), String> {
        self.kill_replaced()?;
        self.start()
    }

    /// Kills what was replaced and still runs.
    fn kill_replaced(&mut self) -> Result<(), String> {
        while self.running.len() > 1 {
            kill(self.running.remove(0))?;
        }
        Ok(())
    }

    pub fn kill_and_restart(&mut self) -> Result<(), String> {
        self.running.drain(..).try_for_each(kill)?;
        self.start()
    }

    /// `-STOP` or `-CONT`, to all that run; `-TERM` lets them finish.
    pub fn signal(&self, signal: &str) {
        for child in &self.running {
            let _ = Command::new("kill").args([signal, &child.id().to_string()]).status();
        }
    }

    pub fn stop(&mut self) -> Result<(), String> {
        self.signal("-TERM");
        for mut child in self.running.drain(..) {
            child.wait().map_err(|e| e.to_string())?;
        }
        Ok(())
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        let _ = self.running.drain(..).try_for_each(kill);
    }
}

fn kill(mut child: Child) -> Result<(), String> {
    let _ = child.kill();
    child.wait().map(drop).map_err(|e| e.to_string())
}
