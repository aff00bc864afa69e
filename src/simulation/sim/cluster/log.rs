//! The nodes' log. Its warnings and errors are kept for the checks. It is printed to stderr if
//! `OTTLA_SIM_LOG` holds a filter, such as `ottla=debug`. Each line begins with the virtual time and
//! the process.

use std::sync::{Arc, LazyLock, Mutex};
use std::{fmt, io};

use tracing::Dispatch;
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::layer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::SubscriberExt;

use super::topology::NodeId;
use ottla_base::common::lock;
use ottla_base::env::{Clock, SimProcess};
use ottla_base::telemetry::loggers::module_filter;

/// With a single subscriber, the threads of other tests would decide which lines are wanted.
static SECOND_SUBSCRIBER: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(NoSubscriber::new()));

struct LinePrefix(Clock);

impl FormatTime for LinePrefix {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        let process = SimProcess::current();
        let name = process.as_ref().map_or("", |(process, _)| process.name());
        write!(writer, "{:8.3} {name:7}", self.0.now().0.as_secs_f64())
    }
}

/// The warnings and errors of all nodes. Clones share the same lines.
#[derive(Clone, Default)]
pub struct Warnings(Arc<Mutex<Vec<String>>>);

impl Warnings {
    /// Those of `node`, oldest first.
    pub fn of(&self, node: NodeId) -> Vec<String> {
        self.after(0, node)
    }

    pub fn count(&self) -> usize {
        lock(&self.0).len()
    }

    /// Those of `node` that came after the first `count` of all nodes.
    pub fn after(&self, count: usize, node: NodeId) -> Vec<String> {
        let process = format!("node {node} ");
        let is_own = |line: &&String| {
            line.trim_start().split_once(' ').is_some_and(|(_, rest)| rest.starts_with(&process))
        };
        lock(&self.0)[count..].iter().filter(is_own).cloned().collect()
    }

    /// The log is kept, and printed if that is requested, until the guard is dropped.
    pub fn subscribe(&self, clock: &Clock) -> DefaultGuard {
        LazyLock::force(&SECOND_SUBSCRIBER);
        let warnings = self.clone();
        let kept =
            layer().with_timer(LinePrefix(clock.clone())).with_writer(move || warnings.clone());
        let printed = std::env::var("OTTLA_SIM_LOG").ok().map(|filter| {
            let filter =
                module_filter(&filter.parse().expect("OTTLA_SIM_LOG must be a log filter"));
            layer()
                .with_timer(LinePrefix(clock.clone()))
                .with_writer(io::stderr)
                .with_filter(filter)
        });
        let layers = tracing_subscriber::registry().with(kept.with_filter(LevelFilter::WARN));
        tracing::subscriber::set_default(layers.with(printed))
    }
}

impl io::Write for Warnings {
    /// A line is written in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        lock(&self.0).push(String::from_utf8_lossy(line).into_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
