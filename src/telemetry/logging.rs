//! Logs: one line per event, where whoever sets them up sends them.

use std::io;

use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use super::loggers::{self, Loggers};

/// The filter is not `level` or `room=level,…`, or logging was set up twice.
#[derive(Debug, thiserror::Error)]
pub enum LogFilterError {
    #[error("log filter `{filter}` is not understood: {reason}")]
    Syntax { filter: String, reason: String },
    #[error("a log subscriber is already set")]
    AlreadySet,
}

/// Sets the process's subscriber up, once.
/// - `filter`: `info`, or targets with levels, such as `warn,ottla::broker=debug`.
/// - `has_colours`: a person reads them on a terminal.
/// - `write`: takes each line whole, with its end.
///
/// # Errors
/// [`LogFilterError`].
pub fn init_logging(
    filter: &str,
    has_colours: bool,
    write: impl Fn(Level, &[u8]) + Send + Sync + 'static,
) -> Result<(), LogFilterError> {
    let targets = parse_filter(filter)?;
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(LogWriterFactory(write))
        .with_ansi(has_colours)
        .with_target(false);
    let (filter, handle) = reload::Layer::new(targets.clone());
    tracing_subscriber::registry()
        .with(lines)
        .with(filter)
        .try_init()
        .map_err(|_| LogFilterError::AlreadySet)?;
    // The subscriber lives as long as the process, so that this cannot fail.
    loggers::set_global(Loggers::new(&targets, move |targets| drop(handle.reload(targets))));
    Ok(())
}

/// Gives `tracing` a writer for each line, which knows the line's level.
struct LogWriterFactory<F>(F);

struct LogLineWriter<'a, F> {
    write: &'a F,
    level: Level,
}

impl<'a, F: Fn(Level, &[u8]) + 'a> MakeWriter<'a> for LogWriterFactory<F> {
    type Writer = LogLineWriter<'a, F>;

    fn make_writer(&'a self) -> Self::Writer {
        LogLineWriter { write: &self.0, level: Level::INFO }
    }

    fn make_writer_for(&'a self, about: &Metadata<'_>) -> Self::Writer {
        LogLineWriter { write: &self.0, level: *about.level() }
    }
}

impl<F: Fn(Level, &[u8])> io::Write for LogLineWriter<'_, F> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // Errors and paths may hold anybody's text, which must not pass for a line of its own.
        let text = String::from_utf8_lossy(line.strip_suffix(b"\n").unwrap_or(line));
        let text = text.replace('\n', "\\n").replace('\r', "\\r") + "\n";
        (self.write)(self.level, text.as_bytes());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn parse_filter(filter: &str) -> Result<Targets, LogFilterError> {
    let targets: Targets = filter.parse().map_err(|error| LogFilterError::Syntax {
        filter: filter.to_owned(),
        reason: format!("{error}"),
    })?;
    // What goes wrong in the quorum is told by the quorum room, in an operator's words.
    let named = targets.iter().any(|(target, _)| target == "openraft");
    Ok(if named { targets } else { targets.with_target("openraft", LevelFilter::OFF) })
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn each_event_is_one_line_and_comes_with_its_level() {
        let lines = std::sync::Arc::new(Mutex::new(Vec::new()));
        let to = lines.clone();
        let write = move |level, line: &[u8]| {
            to.lock().unwrap().push((level, String::from_utf8_lossy(line).into_owned()));
        };
        let layer =
            tracing_subscriber::fmt::layer().with_writer(LogWriterFactory(write)).without_time();
        let subscriber = tracing_subscriber::registry().with(layer.with_ansi(false));
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!(topic = "orders", "made");
            tracing::error!(error = %"a\r\nINFO b\n", "the disk\nfailed");
        });
        let lines = lines.lock().unwrap();
        let [(Level::INFO, first), (Level::ERROR, second)] = &lines[..] else {
            panic!("{lines:?}")
        };
        assert!(first.ends_with("made topic=\"orders\"\n"), "{first}");
        assert!(second.ends_with("the disk\\nfailed error=a\\r\\nINFO b\\n\n"), "{second}");
    }

    #[test]
    fn a_filter_is_a_level_or_targets_and_openraft_is_quiet_unless_named() {
        #[rustfmt::skip]
        let table = [
            // filter                     target              level          shown
            ("info",                      "ottla::net",       Level::INFO,   Some(true)),
            ("info",                      "ottla::net",       Level::DEBUG,  Some(false)),
            ("warn,ottla::broker=debug",  "ottla::broker",    Level::DEBUG,  Some(true)),
            ("info",                      "openraft::core",   Level::INFO,   Some(false)),
            ("info,openraft=debug",       "openraft::core",   Level::DEBUG,  Some(true)),
            ("loud=very",                 "ottla",            Level::ERROR,  None),
        ];
        for (filter, target, level, shown) in table {
            let got = parse_filter(filter).ok().map(|targets| targets.would_enable(target, &level));
            assert_eq!(got, shown, "{filter}: {target} {level}");
        }
    }
}
