//! `kafka-console-consumer`: prints records, and commits exactly those that it has printed.
//!
//! The main thread only prints, so it notices a signal or `--timeout-ms` whatever the brokers do.
//! The other threads share the `assignment`: `member` decides which partitions it has, with
//! `protocols` and `assignor`, and `fetcher` reads them and passes on each `delivery`.
//! `share/` is the tool for share groups, which prints in the same way, and `perf/` counts instead.

mod assignment;
mod assignor;
pub mod delivery;
mod deserializer;
mod fetcher;
mod formatter;
mod member;
mod options;
pub mod perf;
mod protocols;
mod settings;
pub mod share;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};
use std::time::{Duration, Instant};

use ottla_schema::SchemaType;

use super::client::Client;
use super::shutdown::ShutdownSignal;
use super::telemetry::Telemetry;
use super::{IDLE_TICK, spawn, timeout_exception};
use crate::admin::Position;
use crate::output::{log, room_bytes};
use crate::{Exception, Output, ToolError, ToolResult};
use assignment::Assignment;
pub use assignment::Start;
use delivery::{ConsumerRecord, Delivery};
pub use formatter::Formatter;
use member::Member;
pub use options::{ConsumerOptions, ConsumerSource, PrintOptions};
pub use settings::ConsumerSettings;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the threads share.
struct Consumer {
    settings: ConsumerSettings,
    source: ConsumerSource,
    assignment: Assignment,
    /// It holds one delivery, so a fetcher is at most one response ahead of the output.
    deliveries: SyncSender<Result<Delivery, Exception>>,
}

/// The main thread's hold on the other threads.
struct Session {
    consumer: Arc<Consumer>,
    closing: Receiver<()>,
    _telemetry: Option<Telemetry>,
}

type Inbox = Receiver<Result<Delivery, Exception>>;

impl Session {
    fn start(
        source: ConsumerSource,
        settings: ConsumerSettings,
        client: Client,
    ) -> ToolResult<(Self, Inbox)> {
        let _telemetry = Telemetry::start(&client, "consumer")?;
        let (deliveries, inbox) = sync_channel(1);
        let assignment = Assignment::default();
        let consumer = Arc::new(Consumer { settings, source, assignment, deliveries });
        let (closed, closing) = channel();
        let (router_client, shared) = (client.duplicate(), consumer.clone());
        consumer.spawn(move |consumer| fetcher::run_router(consumer, router_client))?;
        spawn(move || {
            let mut member = Member::new(&shared, client);
            let _ = member.run().map_err(|error| shared.deliveries.send(Err(error)));
            shared.assignment.await_closing(Duration::MAX);
            member.close();
            let _ = closed.send(());
        })?;
        Ok((Self { consumer, closing, _telemetry }, inbox))
    }

    /// Commits and leaves the group. The inbox must be gone, or a thread may wait for room in it.
    fn close(self) {
        let needs_closing = self.consumer.assignment.update(|state| {
            state.is_closing = true;
            state.needs_closing
        });
        if needs_closing && self.closing.recv_timeout(CLOSE_TIMEOUT).is_err() {
            let text =
                "The group's coordinator does not answer; the last offsets may not be committed.";
            log("WARN", text);
        }
    }
}

impl Consumer {
    /// The failure of a thread ends the tool, after the records that came before it.
    fn spawn(
        self: &Arc<Self>,
        work: impl FnOnce(&Arc<Self>) -> Result<(), Exception> + Send + 'static,
    ) -> Result<(), Exception> {
        let consumer = self.clone();
        spawn(move || _ = work(&consumer).map_err(|error| consumer.deliveries.send(Err(error))))
    }

    fn deliver(&self, delivery: Delivery) {
        // This fails only when the tool is ending.
        let _ = self.deliveries.send(Ok(delivery));
    }
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    run(ConsumerOptions::parse(None, arguments, out)?, out)
}

pub fn schema_main(schema_type: SchemaType, arguments: &[String], out: &mut Output) -> ToolResult {
    run(ConsumerOptions::parse(Some(schema_type), arguments, out)?, out)
}

fn run(options: ConsumerOptions, out: &mut Output) -> ToolResult {
    let (printer, result) = consume(options, out)?;
    let result = result.or_else(PrintError::report);
    printer.finish(out).and(result)
}

/// For another tool. It prints no summary, fails if the consumer does, and ends well at a signal.
pub fn print_until_stopped(options: ConsumerOptions, out: &mut Output) -> ToolResult {
    let (_, result) = consume(options, out)?;
    match result {
        Ok(()) | Err(PrintError::Tool(ToolError::Exit(_))) => Ok(()),
        Err(PrintError::Tool(error)) => Err(error),
        Err(PrintError::Consumer(cause)) => Err(cause.into()),
    }
}

/// Prints, and then closes the consumer. It fails itself only if it cannot start.
fn consume(
    options: ConsumerOptions,
    out: &mut Output,
) -> ToolResult<(Printer, Result<(), PrintError>)> {
    out.exit_on_broken_pipe();
    let ConsumerOptions { source, settings, client, printing } = options;
    let shutdown = ShutdownSignal::watch()?;
    let (session, inbox) = Session::start(source, settings, client)?;
    let mut printer = Printer { options: printing, shutdown, count: 0 };
    let result =
        printer.run(inbox, |printer, it| printer.print_delivery(&session.consumer, &it, out));
    session.close();
    Ok((printer, result))
}

struct Printer {
    options: PrintOptions,
    shutdown: ShutdownSignal,
    count: i64,
}

/// Why printing ends early.
enum PrintError {
    /// Kafka's tool exits with 0 here, and scripts that use `--timeout-ms` rely on it.
    Consumer(Exception),
    Tool(ToolError),
}

impl From<ToolError> for PrintError {
    fn from(error: ToolError) -> Self {
        Self::Tool(error)
    }
}

impl PrintError {
    /// Ends as Kafka's tools do.
    fn report(self) -> ToolResult {
        match self {
            Self::Tool(error) => Err(error),
            Self::Consumer(cause) => {
                let text = "Error processing message, terminating consumer process";
                log("ERROR", format!("{text}: \n{cause}"));
                Ok(())
            }
        }
    }
}

impl Printer {
    fn run<T>(
        &mut self,
        inbox: Receiver<Result<T, Exception>>,
        mut print: impl FnMut(&mut Self, T) -> Result<(), PrintError>,
    ) -> Result<(), PrintError> {
        let timeout = self.options.timeout;
        let mut last_record = Instant::now();
        while !self.is_done() {
            self.shutdown.check()?;
            let old_count = self.count;
            let wait = timeout.saturating_sub(last_record.elapsed()).min(IDLE_TICK);
            if let Ok(delivery) = inbox.recv_timeout(wait) {
                print(self, delivery.map_err(PrintError::Consumer)?)?;
            }
            if self.count > old_count {
                last_record = Instant::now();
            } else if last_record.elapsed() >= timeout {
                let text = format!("No record came within {} ms.", timeout.as_millis());
                return Err(PrintError::Consumer(timeout_exception(&text)));
            }
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.count >= self.options.max_messages
            || self.options.end_offsets.as_ref().is_some_and(|ends| ends.is_empty())
    }

    /// Returns the formatter's objection to the record, if it has one.
    fn write(
        &mut self,
        record: &ConsumerRecord,
        out: &mut Output,
    ) -> ToolResult<Option<Exception>> {
        self.count += 1;
        match self.options.formatter.write(record, out) {
            Err(ToolError::Exception(error)) => Ok(Some(error)),
            other => other.map(|()| None),
        }
    }

    /// Fails with the formatter's `error`, unless the command line says to go on.
    fn pass_over(&self, error: Exception, action: &str, out: &mut Output) -> ToolResult {
        if !self.options.skips_errors {
            return Err(error.into());
        }
        out.flush()?;
        log("ERROR", format!("Error processing message, {action} this message: \n{error}"));
        Ok(())
    }

    fn finish(&self, out: &mut Output) -> ToolResult {
        out.warn(format!("Processed a total of {} messages", self.count));
        if self.options.prints_events {
            writeln!(out, "shutdown_complete")?;
        }
        Ok(())
    }

    /// Prints a few records at a time, for as long as the partition is owned.
    fn print_delivery(
        &mut self,
        consumer: &Consumer,
        delivery: &Delivery,
        out: &mut Output,
    ) -> Result<(), PrintError> {
        let Delivery { partition, claim_id, .. } = delivery;
        let ends = self.options.end_offsets.as_ref();
        let end = ends.and_then(|it| it.get(partition).copied()).unwrap_or(i64::MAX);
        let records = delivery.records();
        let mut records =
            records.take_while(|it| !matches!(it, Ok(it) if it.record.offset >= end)).peekable();
        loop {
            if !consumer.assignment.lock().begin_printing(partition, *claim_id) {
                return Ok(());
            }
            let mut position = None;
            let poll = records.by_ref().take(consumer.settings.poll_records_max);
            let result = self.print_records(poll, &mut position, out);
            // The position passes the markers before the next record, which would count as lag.
            match records.peek() {
                Some(Ok(next)) if result.is_ok() => position = Some(next.position()),
                None if result.is_ok() => position = Some(delivery.end),
                _ => {}
            }
            let flush = out.flush();
            consumer.assignment.lock().end_printing(partition, position.filter(|_| flush.is_ok()));
            result.and(flush.map_err(PrintError::Tool))?;
            if records.peek().is_none() || self.is_done() {
                break;
            }
        }
        if let Some(ends) = self.options.end_offsets.as_mut().filter(|_| delivery.end.offset >= end)
        {
            ends.remove(partition);
            consumer.assignment.lock().claims.remove(partition);
        }
        Ok(())
    }

    /// Stops where the output might block. A slow reader thus gets one record at a time, and each
    /// is committed, also if the member leaves its group or a signal ends the tool.
    fn print_records(
        &mut self,
        records: impl Iterator<Item = Result<ConsumerRecord, Exception>>,
        position: &mut Option<Position>,
        out: &mut Output,
    ) -> Result<(), PrintError> {
        let rest = usize::try_from(self.options.max_messages - self.count).unwrap_or(usize::MAX);
        let room_bytes = room_bytes(&std::io::stdout());
        for record in records.take(rest) {
            self.shutdown.check()?;
            let record = record.map_err(PrintError::Consumer)?;
            let error = self.write(&record, out)?;
            // As in Kafka's tool, a record that the formatter rejects still counts as consumed.
            *position = Some(Position { offset: record.record.offset + 1, ..record.position() });
            if let Some(error) = error {
                self.pass_over(error, "skipping", out)?;
            }
            if out.unflushed_bytes() >= room_bytes {
                break;
            }
        }
        Ok(())
    }
}
