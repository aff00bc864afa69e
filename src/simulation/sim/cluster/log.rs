//! Prints the nodes' log to stderr if `OTTLA_SIM_LOG` holds a filter, such as `ottla=debug`. Each
//! line begins with the virtual time and the process.

use std::fmt;

use tracing::subscriber::DefaultGuard;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::SubscriberExt;

use ottla_base::env::{Clock, SimProcess};
use ottla_base::telemetry::loggers::module_filter;

struct LinePrefix(Clock);

impl FormatTime for LinePrefix {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        let process = SimProcess::current();
        let name = process.as_ref().map_or("", |(process, _)| process.name());
        write!(writer, "{:8.3} {name:7}", self.0.now().0.as_secs_f64())
    }
}

/// The log is printed until the guard is dropped.
pub fn print_if_requested(clock: &Clock) -> Option<DefaultGuard> {
    let filter = std::env::var("OTTLA_SIM_LOG").ok()?.parse().expect("a log filter");
    let lines = tracing_subscriber::fmt::layer()
        .with_timer(LinePrefix(clock.clone()))
        .with_writer(std::io::stderr);
    let subscriber = tracing_subscriber::registry().with(lines).with(module_filter(&filter));
    Some(tracing::subscriber::set_default(subscriber))
}
