//! `kafka-server-stop` on Windows, which has neither `/proc` nor signals.

use super::{Output, ToolError, ToolResult};

pub fn main(_: &[String], _: &mut Output) -> ToolResult {
    Err(ToolError::message("This tool needs Linux's /proc. Stop the broker with Ctrl+C."))
}
