//! Processes that end with their handle, and with the harness even if that is killed.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

pub struct ProcessGroup {
    /// Kills its group when its stdin ends. Only the harness holds the other end of that pipe.
    leader: Child,
}

impl ProcessGroup {
    pub fn new() -> Result<ProcessGroup, String> {
        let mut command = Command::new("sh");
        command.args(["-c", "trap '' HUP; read line; kill -KILL 0"]);
        command.stdin(Stdio::piped()).process_group(0);
        Ok(ProcessGroup { leader: command.spawn().map_err(|e| format!("sh: {e}"))? })
    }

    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        command.process_group(self.leader.id().cast_signed()).spawn()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // Waiting closes the leader's stdin.
        let _ = self.leader.wait();
    }
}
