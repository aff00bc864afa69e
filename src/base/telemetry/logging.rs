//! Sets up `tracing` to pass each event, as a single line, to a caller-supplied sink.

use std::io;

use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use super::loggers::{self, Loggers};

/// The filter is not of the form `level` or `target=level,…`, or logging was initialized twice.
#[derive(Debug, thiserror::Error)]
pub enum LogFilterError {
    #[error("invalid log filter `{filter}`: {reason}")]
    Syntax { filter: String, reason: String },
    #[error("a log subscriber is already set")]
    AlreadySet,
}

/// Installs the global subscriber. Call this once.
///
/// - `filter`: a level such as `info`, or targets with levels such as `warn,ottla::broker=debug`.
/// - `has_colours`: whether to use ANSI colours, for a terminal.
/// - `write`: receives each complete line, including its newline.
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
    let (filter, handle) = reload::Layer::new(loggers::module_filter(&targets));
    tracing_subscriber::registry()
        .with(lines)
        .with(filter)
        .try_init()
        .map_err(|_| LogFilterError::AlreadySet)?;
    // Reloading cannot fail, because the subscriber lives as long as the process.
    loggers::set_global(Loggers::new(&targets, move |targets| drop(handle.reload(targets))));
    Ok(())
}

/// Creates a writer for each event, so that the sink receives the event's level.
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

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> Self::Writer {
        LogLineWriter { write: &self.0, level: *metadata.level() }
    }
}

impl<F: Fn(Level, &[u8])> io::Write for LogLineWriter<'_, F> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // Errors and paths can contain untrusted text. Escape line breaks to prevent forged log
        // lines.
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
    // Silence openraft by default: the `quorum` crate reports problems in terms that suit
    // operators.
    let has_openraft = targets.iter().any(|(target, _)| target == "openraft");
    Ok(if has_openraft { targets } else { targets.with_target("openraft", LevelFilter::OFF) })
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn each_event_is_one_line_and_comes_with_its_level() {
        let lines = std::sync::Arc::new(Mutex::new(Vec::new()));
        let sink = lines.clone();
        let write = move |level, line: &[u8]| {
            sink.lock().unwrap().push((level, String::from_utf8_lossy(line).into_owned()));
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
        for (filter, target, level, expected) in table {
            let actual =
                parse_filter(filter).ok().map(|targets| targets.would_enable(target, &level));
            assert_eq!(actual, expected, "{filter}: {target} {level}");
        }
    }
}
