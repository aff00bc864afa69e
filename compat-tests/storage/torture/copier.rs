//! Supervises the client programs that copy the source topic, and replaces, kills or pauses them.

use crate::context::RunContext;
use crate::support::commands::{capture_stdout, find_python};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// One client library's copy program, across all its restarts.
pub struct Copier {
    /// Used in the copier's topic, group id and transactional ids.
    pub name: &'static str,
    args: Vec<String>,
    bootstrap: String,
    work_dir: PathBuf,
    starts: usize,
    /// The live processes, oldest first.
    running: Vec<Child>,
}

impl Copier {
    /// Prepares the three copiers without starting them.
    pub fn all(
        context: &RunContext,
        bootstrap: &str,
        work_dir: PathBuf,
    ) -> Result<[Copier; 3], String> {
        let path_string = |path: PathBuf| path.display().to_string();
        let dir = context.root_dir.join("storage/torture");
        let librdkafka = vec![path_string(find_python(context)?), path_string(dir.join("copy.py"))];
        let jars = context
            .cache_dir
            .join(format!("java-client-{}/libs/*", context.pin("JAVA_CLIENT_NEW")?));
        let jars = path_string(jars);
        let classes = path_string(work_dir.join("classes"));
        let mut javac = Command::new("javac");
        javac.args(["-nowarn", "-d", &classes, "-cp", &jars]).arg(dir.join("Copy.java"));
        capture_stdout(javac)?;
        let java = "java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp".split(' ');
        let mut java: Vec<String> = java.map(String::from).collect();
        java.extend([format!("{classes}:{jars}"), "Copy".into()]);
        let franz_go = context.cache_dir.join(format!("torture-{}/copy", context.pin("FRANZ_GO")?));
        let clients =
            [("librdkafka", librdkafka), ("java", java), ("franz-go", vec![path_string(franz_go)])];
        Ok(clients.map(|(name, args)| Copier {
            name,
            args,
            bootstrap: bootstrap.into(),
            work_dir: work_dir.clone(),
            starts: 0,
            running: Vec::new(),
        }))
    }

    fn log_path(&self, start: usize) -> PathBuf {
        self.work_dir.join(format!("{}-{start}.log", self.name))
    }

    /// Returns the concatenated transaction logs of all instances.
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

    /// Starts an instance if none is running. A fenced instance exits on its own.
    pub fn ensure_running(&mut self) -> Result<(), String> {
        self.running.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
        if self.running.is_empty() { self.start() } else { Ok(()) }
    }

    /// Starts a second instance with the same transactional ids, which fences the running one.
    pub fn replace(&mut self) -> Result<(), String> {
        self.kill_replaced()?;
        self.start()
    }

    /// Kills all instances but the newest.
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

    /// Signals every instance: `-STOP` pauses, `-CONT` resumes and `-TERM` lets it finish.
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
