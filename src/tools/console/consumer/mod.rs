//! `kafka-console-consumer`: prints records, and commits exactly those that it has printed.

mod assignment;
mod deserializer;
mod formatter;
mod options;

use std::time::{Duration, Instant};

use rdkafka::Offset;
use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{BorrowedMessage, Message};

use super::monitor::{ClientMonitor, exception, timeout_exception};
use super::shutdown::ShutdownSignal;
use super::{BUSY_TICK, IDLE_TICK, log, spawn};
use crate::client::librdkafka;
use crate::{Output, ToolError, ToolResult};
use assignment::{self, ConsoleConsumer, ConsumerPolicy};
use options::{ConsumerOptions, ConsumerSource};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    out.exit_on_broken_pipe();
    let options = ConsumerOptions::parse(arguments, out)?;
    let shutdown = ShutdownSignal::watch()?;
    let mut session = ConsumerSession { consumer: start(&options)?, options, shutdown, count: 0 };
    let result = session.print_records(out);
    session.close();
    out.warn(format!("Processed a total of {} messages", session.count));
    if session.options.prints_events {
        writeln!(out, "shutdown_complete")?;
    }
    result
}

fn start(options: &ConsumerOptions) -> ToolResult<&'static ConsoleConsumer> {
    let monitor =
        ClientMonitor::new(ConsumerPolicy::new(&options.properties)?, &options.properties);
    let consumer = librdkafka::consumer_config(&options.properties)?.create_with_context(monitor);
    let consumer: &ConsoleConsumer = Box::leak(Box::new(consumer.map_err(|it| exception(&it))?));
    let source = options.source.clone();
    spawn(move || {
        if let Err(exception) = assignment::subscribe(consumer, &source) {
            consumer.context().fail(exception);
        }
    })?;
    Ok(consumer)
}

struct ConsumerSession {
    consumer: &'static ConsoleConsumer,
    options: ConsumerOptions,
    shutdown: ShutdownSignal,
    count: i64,
}

impl ConsumerSession {
    fn print_records(&mut self, out: &mut Output) -> ToolResult {
        while self.count < self.options.max_messages {
            let record = match self.receive() {
                // Kafka's tool exits with 0 here, and scripts that use --timeout-ms rely on it.
                Err(ToolError::Exception(cause)) => {
                    log(
                        "ERROR",
                        format!(
                            "Error processing message, terminating consumer process: \n{cause}"
                        ),
                    );
                    return Ok(());
                }
                other => other?,
            };
            self.count += 1;
            let error = match self.options.formatter.write(&record, out) {
                Err(ToolError::Exception(error)) => Some(error),
                other => other.map(|()| None)?,
            };
            out.flush()?;
            // As in Kafka's tool, a record that the formatter rejects still counts as consumed.
            let _ = self.consumer.store_offset_from_message(&record);
            match error {
                Some(error) if self.options.skips_errors => {
                    log(
                        "ERROR",
                        format!("Error processing message, skipping this message: \n{error}"),
                    );
                }
                Some(error) => return Err(error.into()),
                None => {}
            }
        }
        let next = self.consumer.poll(Duration::ZERO).and_then(Result::ok);
        self.store_positions(next.as_ref());
        Ok(())
    }

    fn receive(&self) -> ToolResult<BorrowedMessage<'static>> {
        let start = Instant::now();
        let timeout = self.options.timeout;
        loop {
            self.shutdown.check()?;
            self.consumer.context().check()?;
            match self.consumer.poll(timeout.saturating_sub(start.elapsed()).min(IDLE_TICK)) {
                Some(Ok(record)) => return Ok(record),
                Some(Err(error)) if self.is_fatal(&error) => return Err(exception(&error).into()),
                // The monitor has already received this error, along with its reason.
                Some(Err(_)) => {}
                None => self.store_positions(None),
            }
            if start.elapsed() >= timeout {
                let text = format!("No record came within {} ms.", timeout.as_millis());
                return Err(timeout_exception(&text).into());
            }
        }
    }

    fn is_fatal(&self, error: &KafkaError) -> bool {
        match error {
            KafkaError::MessageConsumption(RDKafkaErrorCode::GroupAuthorizationFailed) => {
                self.needs_group()
            }
            other => matches!(other, KafkaError::MessageConsumptionFatal(_)),
        }
    }

    fn needs_group(&self) -> bool {
        self.consumer.context().role.commits
            || !matches!(self.options.source, ConsumerSource::Partition { .. })
    }

    /// Stores the consumer's positions. They are past any transaction markers, which would
    /// otherwise show up as lag. `next` is a record that was received but will not be printed.
    fn store_positions(&self, next: Option<&BorrowedMessage<'_>>) {
        if !self.consumer.context().role.commits {
            return;
        }
        let Ok(mut positions) = self.consumer.position() else { return };
        if let Some(next) = next {
            let offset = Offset::Offset(next.offset());
            let _ = positions.set_partition_offset(next.topic(), next.partition(), offset);
        }
        assignment::store_positions(self.consumer, &positions);
    }

    /// Commits the stored offsets and leaves the group.
    fn close(&self) {
        if !self.needs_group() || self.consumer.close_queue().is_err() {
            return;
        }
        let start = Instant::now();
        while !self.consumer.closed() {
            if start.elapsed() > CLOSE_TIMEOUT {
                return log(
                    "WARN",
                    "The group's coordinator does not answer; the last offsets may not be committed.",
                );
            }
            if self.consumer.poll(Duration::ZERO).is_none() {
                std::thread::sleep(BUSY_TICK);
            }
        }
    }
}
