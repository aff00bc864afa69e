//! Says how far an opening has come when a signal ends the tool.

use std::sync::{Arc, Mutex};
use std::thread::sleep;

use super::progress::print_warning;
use crate::console::{IDLE_TICK, ShutdownSignal, spawn};
use crate::{ToolError, ToolResult};
use ottla_base::common::lock;

pub struct InterruptionNotice(Arc<Mutex<String>>);

impl InterruptionNotice {
    /// Another thread prints the notice, because this one may wait for a node that is gone.
    pub fn watch() -> ToolResult<Self> {
        let signal = ShutdownSignal::watch()?;
        let text = Arc::new(Mutex::new("This run has opened nothing.".to_owned()));
        let notice = Self(text.clone());
        spawn(move || {
            loop {
                sleep(IDLE_TICK);
                if let Err(ToolError::Exit(code)) = signal.check() {
                    // The lock keeps the tool from a step that would make the text untrue.
                    let text = lock(&text);
                    print_warning(format!("Interrupted. {text}"));
                    std::process::exit(code.into());
                }
            }
        })?;
        Ok(notice)
    }

    pub fn set(&self, text: String) {
        *lock(&self.0) = text;
    }
}
