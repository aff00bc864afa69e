//! `kafka-console-share-consumer`: prints records, and acknowledges exactly those that it has printed.
//!
//! As in the console consumer, the main thread only prints. `member` keeps the membership and finds
//! the partitions' leaders, and each leader has a `session` on a thread of its own.

mod member;
mod session;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};

use ottla_base::common::format_uuid;
use uuid::Uuid;

use super::options::{self, PrintOptions};
use super::settings::ConsumerSettings;
use super::{CLOSE_TIMEOUT, PrintError, Printer};
use crate::console::client::Client;
use crate::console::shutdown::ShutdownSignal;
use crate::console::spawn;
use crate::console::telemetry::Telemetry;
use crate::options::{OptionSpec, Options, flag, value};
use crate::output::log;
use crate::{Exception, Output, ToolResult};
use session::{AcknowledgeType, Acquisition, LeaderPartitions};

const ABOUT: &str = "Prints the records that a share group gives this member to standard output.";
const DEFAULT_NAME: &str = "console-share-consumer";

#[rustfmt::skip]
const OPTIONS: &[OptionSpec] = &[
    value("group", "GROUP", "The share group (default: console-share-consumer)."),
    flag("release", "Release the records for another delivery instead of accepting them."),
    flag("reject", "Reject the records instead of accepting them."),
    flag("reject-message-on-error", "Reject a record that cannot be formatted, and go on."),
    value("consumer-config", "FILE", "The old name of --command-config."),
];

/// What the threads share.
struct ShareConsumer {
    settings: ConsumerSettings,
    acquire_mode: i8,
    topic: String,
    member_id: String,
    /// The assigned partitions by the id of their leader.
    routes: Mutex<BTreeMap<i32, LeaderPartitions>>,
    has_stale_routes: AtomicBool,
    is_closing: AtomicBool,
    jobs: Sender<Result<PrintJob, Exception>>,
}

/// The records of one response. Their session waits until it gets them back.
struct PrintJob {
    acquisitions: Vec<Acquisition>,
    session: Sender<Vec<Acquisition>>,
}

impl ShareConsumer {
    fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    /// The failure of a thread ends the tool, after the records that came before it.
    fn report(&self, result: Result<(), Exception>) {
        let _ = result.map_err(|error| self.jobs.send(Err(error)));
    }
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    out.exit_on_broken_pipe();
    let specs = [options::COMMON_OPTIONS, OPTIONS].concat();
    let options = Options::parse(ABOUT, &specs, arguments, out)?;
    options.ensure(options.has("topic"), "--topic is a required argument")?;
    let bootstrap = options.required("bootstrap-server")?;
    let outcome = parse_outcome(&options)?;
    let mut properties = options::given_properties(&options, "consumer-config", out)?;
    properties.set_default("group.id", DEFAULT_NAME);
    properties.set_default("client.id", DEFAULT_NAME);
    let printing = PrintOptions::parse(&options, out)?;
    let settings = ConsumerSettings::new(&properties)?;
    let client = Client::new(bootstrap, &properties, settings.request_timeout)?;
    let mode = properties.choice("share.acquire.mode", &["batch_optimized", "record_limit"])?;
    let shutdown = ShutdownSignal::watch()?;
    let _telemetry = Telemetry::start(&client, "consumer")?;
    let (jobs, inbox) = channel();
    let consumer = Arc::new(ShareConsumer {
        settings,
        acquire_mode: (mode == "record_limit").into(),
        topic: options.required("topic")?.to_owned(),
        member_id: format_uuid(Uuid::new_v4()),
        routes: Mutex::default(),
        has_stale_routes: AtomicBool::default(),
        is_closing: AtomicBool::default(),
        jobs,
    });
    let ((closed, closing), shared) = (channel(), consumer.clone());
    spawn(move || {
        member::run(&shared, client);
        let _ = closed.send(());
    })?;

    let mut printer = Printer { options: printing, shutdown, count: 0 };
    let result = printer.run(inbox, |printer, PrintJob { mut acquisitions, session }| {
        let result = acquisitions.iter_mut().try_for_each(|it| print(printer, it, outcome, out));
        // Another fetch would use up a delivery of records that nobody prints.
        consumer.is_closing.store(result.is_err() || printer.is_done(), Ordering::Relaxed);
        let _ = session.send(acquisitions);
        result
    });
    let result = result.or_else(PrintError::report);
    consumer.is_closing.store(true, Ordering::Relaxed);
    if closing.recv_timeout(CLOSE_TIMEOUT).is_err() {
        log("WARN", "A broker does not answer; the last records may be delivered again.");
    }
    printer.finish(out).and(result)
}

fn parse_outcome(options: &Options) -> ToolResult<AcknowledgeType> {
    match (options.has("reject"), options.has("release")) {
        (true, true) => {
            Err(options.usage_error("At most one of --reject and --release may be specified."))
        }
        (true, _) => Ok(AcknowledgeType::Reject),
        (_, true) => Ok(AcknowledgeType::Release),
        _ => Ok(AcknowledgeType::Accept),
    }
}

fn print(
    printer: &mut Printer,
    acquisition: &mut Acquisition,
    outcome: AcknowledgeType,
    out: &mut Output,
) -> Result<(), PrintError> {
    let Acquisition { delivery, offsets } = acquisition;
    for record in delivery.records() {
        let mut record = record.map_err(PrintError::Consumer)?;
        // A batch may also hold records that are finished, or that another member has.
        record.delivery_count = offsets.seek(record.record.offset);
        if record.delivery_count.is_none() {
            continue;
        }
        if printer.is_done() {
            return Ok(());
        }
        printer.shutdown.check()?;
        let outcome = match printer.write(&record, out)? {
            Some(error) => {
                printer.pass_over(error, "rejecting", out).map(|()| AcknowledgeType::Reject)?
            }
            None => out.flush().map(|()| outcome)?,
        };
        offsets.acknowledge(record.record.offset, outcome);
    }
    offsets.seek(delivery.end.offset);
    Ok(())
}
