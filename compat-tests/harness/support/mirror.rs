//! Runs `ottla tools mirror` between two brokers.

use super::commands::RunningCommand;
use crate::broker::Broker;
use crate::context::RunContext;
use std::process::Command;

pub fn command(context: &RunContext, source: &Broker, target: &Broker) -> Command {
    let mut command = Command::new(&context.binary);
    command.args(["tools", "mirror", "--source", &source.bootstrap()]);
    command.args(["--bootstrap-server", &target.bootstrap()]);
    command
}

/// Leaves a closed copy of each of the source's topics.
pub fn catch_up(context: &RunContext, source: &Broker, target: &Broker) -> Result<(), String> {
    let mut follow = command(context, source, target);
    follow.arg("--follow");
    let tool = RunningCommand::start(follow, target.work_dir.join("mirror.out"))?;
    tool.wait_for(|output| output.contains("lag 0,").then_some(()).ok_or(output.to_owned()))
}
