//! `kafka-dump-log`: prints segments, indexes, snapshots and Ottla's metadata log. Files are read
//! incrementally, so their size does not matter.

mod decoder;
mod findings;
mod index;
mod input;
mod log;

use std::path::{Path, PathBuf};

use super::options::{OptionSpec, Options, flag, optional, value};
use super::{Output, ToolError, ToolResult, java};
use decoder::Decoder;
use findings::Findings;
use ottla_quorum as quorum;

const ABOUT: &str = "Prints what the files of a log hold.";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    value("files", "FILE,...", "Files that end in .log, .index, .timeindex, .txnindex, .snapshot or .checkpoint."),
    flag("deep-iteration", "Print a line for each record, not only for each batch."),
    flag("print-data-log", "Print keys and values too. Every decoder implies this."),
    flag("skip-record-metadata", "Print nothing of a record but its key and value."),
    value("max-bytes", "SIZE", "Read no more than this of each log."),
    value("max-message-size", "SIZE", "The largest batch or record to read into memory, if above 100 MiB."),
    flag("verify-index-only", "Compare an index with its log without printing it."),
    flag("index-sanity-check", "Check only the size and the last entry of an index."),
    flag("offsets-decoder", "Decode records of __consumer_offsets."),
    flag("transaction-log-decoder", "Decode records of __transaction_state."),
    flag("cluster-metadata-decoder", "Decode records of __cluster_metadata or __ottla_metadata."),
    optional("key-decoder-class", "CLASS", "Kafka's StringDecoder, IntegerDecoder or LongDecoder, with its package."),
    optional("value-decoder-class", "CLASS", "The same for values."),
    flag("share-group-state-decoder", "Decode records of __share_group_state."),
    flag("remote-log-metadata-decoder", "Not available: Ottla has no remote storage."),
];

/// The default of `socket.request.max.bytes`. A larger length most likely indicates corruption.
const MESSAGE_BYTES_MAX: usize = 100 << 20;

/// One run of the tool.
struct Dumper<'a> {
    options: &'a Options,
    /// `None` if keys and values are not printed.
    decoder: Option<Decoder>,
    log_bytes_max: Option<u64>,
    message_bytes_max: usize,
    findings: Findings,
    out: &'a mut Output,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    out.exit_on_broken_pipe();
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    let files = java::split(options.required("files")?, ',');
    let mut dump = Dumper {
        options: &options,
        decoder: Decoder::from_options(&options)?,
        log_bytes_max: options.number("max-bytes")?,
        message_bytes_max: MESSAGE_BYTES_MAX.max(options.number("max-message-size")?.unwrap_or(0)),
        findings: Findings::default(),
        out,
    };
    for file in files {
        // Java prints a path without doubled slashes.
        let root = if file.starts_with('/') { "/" } else { "" };
        let parts = file.split('/').filter(|part| !part.is_empty());
        dump.dump_file(&std::iter::once(root).chain(parts).collect::<PathBuf>())?;
    }
    dump.findings.print(dump.out);
    Ok(())
}

impl Dumper<'_> {
    fn dump_file(&mut self, path: &Path) -> ToolResult {
        writeln!(self.out, "Dumping {}", path.display())?;
        match file_name(path).rsplit_once('.') {
            _ if file_name(path) == quorum::LOG_FILE_NAME => self.dump_quorum_log(path),
            Some((_, "log")) => {
                writeln!(self.out, "Log starting offset: {}", base_offset(path)?)?;
                self.dump_log(path)
            }
            Some(("bootstrap", "checkpoint")) => {
                writeln!(self.out, "KRaft bootstrap snapshot")?;
                self.dump_log(path)
            }
            Some((id, "checkpoint")) => {
                let (end, epoch) = id.split_once('-').ok_or_else(|| {
                    ToolError::message("The name of a snapshot is OFFSET-EPOCH.checkpoint.")
                })?;
                let end: i64 = java::parse_number(end)?;
                let epoch: i32 = java::parse_number(epoch)?;
                writeln!(self.out, "Snapshot end offset: {end}, epoch: {epoch}")?;
                self.dump_log(path)
            }
            Some((_, "index")) => self.dump_offset_index(path),
            Some((_, "timeindex")) => self.dump_time_index(path),
            Some((_, "txnindex")) => self.dump_transaction_index(path),
            Some((_, "snapshot")) => self.dump_producer_snapshot(path),
            _ => {
                self.out.warn(format!("Ignoring unknown file {}", path.display()));
                Ok(())
            }
        }
    }
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn base_offset(path: &Path) -> ToolResult<i64> {
    Ok(java::parse_number(file_name(path).split('.').next().unwrap_or_default())?)
}

/// Formats like Java's `OptionalLong.toString()`.
fn optional_long(value: Option<i64>) -> String {
    value.map_or("OptionalLong.empty".to_owned(), |value| format!("OptionalLong[{value}]"))
}
