//! `kafka-producer-perf-test`: sends generated records, and prints their throughput and latency.
//!
//! `options` reads the command line, `payload` makes the records and `stats` counts their
//! acknowledgements. One thread does all that, and polls the sender between records.
//! As with Kafka's tool, a record that fails changes the exit code only in a transaction.

mod options;
mod payload;
mod stats;

use std::time::{Duration, Instant};

use ottla_base::common::millis;
use ottla_protocol::error::ErrorCode;

use super::queue::Stamp;
use super::sender::Sender;
use super::transaction::{Outcome, Transaction};
use super::{ParsedRecord, Producer};
use crate::admin::config_exception;
use crate::client::properties::ClientProperties;
use crate::console::shutdown::ShutdownSignal;
use crate::console::telemetry::Telemetry;
use crate::console::{IDLE_TICK, warn_of_missing_metrics};
use crate::{Output, ToolError, ToolResult};
use options::PerfOptions;
use payload::Payloads;
use stats::Stats;

/// While records are generated, a response or a full batch waits at most this long for the sender.
const POLL_INTERVAL: Duration = Duration::from_micros(100);
/// While the throughput is held down, a batch lingers at most this much too long.
const LINGER_TICK: Duration = Duration::from_micros(500);

struct PerfTest<'a> {
    options: &'a PerfOptions,
    producer: Producer<'a>,
    start: Instant,
    next_poll: Instant,
    total: Stats,
    /// It begins with the first record after the warmup.
    steady: Option<Stats>,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = PerfOptions::read(arguments, out)?;
    let mut payloads = Payloads::new(&options, out)?;
    let properties = options.properties(out)?;
    out.flush()?;
    if options.print_metrics {
        warn_of_missing_metrics();
    }
    let shutdown = ShutdownSignal::watch()?;
    let producer = create_producer(&options, properties, &shutdown)?;
    let _telemetry = Telemetry::start(&producer.sender.client, "producer")?;
    if let count @ 1.. = options.warmup_records {
        let text = "Steady state results will print after the complete test summary.";
        writeln!(out, "Warmup first {count} records. {text}")?;
        out.flush()?;
    }
    let (start, total) = (Instant::now(), Stats::new(0));
    let mut test =
        PerfTest { options: &options, producer, start, next_poll: start, total, steady: None };
    if let Err(error) = test.run(&mut payloads, out) {
        test.abort();
        return Err(error);
    }
    let end_us = test.clock_us(Instant::now());
    writeln!(out, "{}", test.total.summary("", end_us))?;
    test.steady.iter().try_for_each(|it| writeln!(out, "{}", it.summary(" steady state", end_us)))
}

fn create_producer<'a>(
    options: &PerfOptions,
    mut properties: ClientProperties,
    shutdown: &'a ShutdownSignal,
) -> ToolResult<Producer<'a>> {
    let timeout_ms = properties.int("transaction.timeout.ms", 60_000)?;
    properties.remove("transaction.timeout.ms");
    let transactional_id = properties.remove("transactional.id");
    let Some(bootstrap) = properties.non_empty("bootstrap.servers") else {
        return Err(config_exception("Give --bootstrap-server or bootstrap.servers.").into());
    };
    let mut producer = Producer::with_receipts(bootstrap, &properties, &options.topic, shutdown)?;
    (producer.step, producer.is_sync) = (Sender::poll, transactional_id.is_some());
    if let Some(id) = transactional_id {
        let sender = &mut producer.sender;
        if !sender.settings.is_idempotent {
            let text = "Cannot set a transactional.id without also enabling idempotence.";
            return Err(config_exception(text).into());
        }
        let mut admin = sender.client.admin.duplicate();
        admin.set_timeout(sender.settings.max_block);
        sender.transaction = Some(Transaction::init(admin, id.trim(), timeout_ms)?);
    }
    Ok(producer)
}

impl PerfTest<'_> {
    fn clock_us(&self, time: Instant) -> u64 {
        (time - self.start).as_micros() as u64
    }

    fn run(&mut self, payloads: &mut Payloads, out: &mut Output) -> ToolResult {
        let options = self.options;
        let duration = millis(options.transaction_duration_ms.unwrap_or(3000));
        let mut transaction_start = None;
        for ordinal in 0..options.num_records {
            self.await_turn(ordinal, out)?;
            let record = payloads.record(ordinal);
            let now = Instant::now();
            let start_us = self.clock_us(now);
            if ordinal > 0 && ordinal == options.warmup_records {
                self.steady = Some(Stats::new(start_us));
            }
            if !self.send(&record, start_us)? {
                out.warn("The test ends here, since the other records would fail in the same way.");
                break;
            }
            if self.producer.sender.transaction.is_some() && transaction_start.is_none() {
                // This waits for the coordinator, while Java's tool would go on making records.
                self.poll(self.producer.sender.settings.linger, out)?;
                transaction_start = Some(Instant::now());
            } else if transaction_start.take_if(|start| now - *start >= duration).is_some() {
                self.finish_records(out)?;
            } else if now >= self.next_poll {
                self.poll(self.producer.sender.settings.linger, out)?;
            }
        }
        self.finish_records(out)
    }

    /// Holds the average rate since the start down to `--throughput`.
    fn await_turn(&mut self, ordinal: i64, out: &mut Output) -> ToolResult {
        if self.options.throughput < 0.0 {
            return Ok(());
        }
        let turn = Duration::try_from_secs_f64(ordinal as f64 / self.options.throughput);
        let turn = turn.unwrap_or(Duration::MAX);
        while self.start.elapsed() < turn {
            self.poll(self.producer.sender.settings.linger, out)?;
            let sender = &self.producer.sender;
            let tick = if sender.buffered_bytes > 0 { LINGER_TICK } else { IDLE_TICK };
            sender.await_response(turn.saturating_sub(self.start.elapsed()).min(tick));
        }
        Ok(())
    }

    /// Returns whether it is worth sending more. Each record could otherwise wait for `max.block.ms`.
    fn send(&mut self, record: &ParsedRecord<'_>, start_us: u64) -> ToolResult<bool> {
        let value_bytes = record.value.map_or(0, <[u8]>::len);
        match self.producer.enqueue(record, 0, None) {
            Ok(partition) => {
                let is_steady = self.steady.is_some();
                let stamp = Stamp { start_us, value_bytes: value_bytes as u32, is_steady };
                self.producer.sender.queues[partition].stamp(stamp);
                Ok(true)
            }
            Err(ToolError::Exception(cause)) => {
                self.producer.report(record.key.map(<[u8]>::len), Some(value_bytes), &cause)?;
                let is_always_too_large =
                    self.options.record_size.is_some() && cause.is(ErrorCode::MessageTooLarge);
                Ok(!is_always_too_large && !self.producer.sender.available_partitions.is_empty())
            }
            Err(error) => Err(error),
        }
    }

    /// Waits for all acknowledgements, and commits.
    fn finish_records(&mut self, out: &mut Output) -> ToolResult {
        while self.producer.sender.buffered_bytes > 0 {
            self.poll(Duration::ZERO, out)?;
            if self.producer.sender.buffered_bytes > 0 {
                self.producer.sender.await_response(LINGER_TICK);
            }
        }
        self.count_receipts(out)?;
        let transaction = self.producer.sender.transaction.as_mut();
        Ok(transaction.map_or(Ok(()), |it| it.end(Outcome::Commit))?)
    }

    /// An open transaction would hold up the topic's readers until its timeout.
    fn abort(&mut self) {
        if let Some(mut transaction) = self.producer.sender.transaction.take() {
            // No batch may arrive after the marker.
            let _ = self.producer.sender.land_all();
            let _ = transaction.end(Outcome::Abort);
        }
    }

    fn poll(&mut self, linger: Duration, out: &mut Output) -> ToolResult {
        self.producer.shutdown.check()?;
        self.producer.run_sender(linger)?;
        self.next_poll = Instant::now() + POLL_INTERVAL;
        self.count_receipts(out)
    }

    fn count_receipts(&mut self, out: &mut Output) -> ToolResult {
        for receipt in self.producer.take_receipts() {
            let now_us = self.clock_us(receipt.arrival);
            for stamp in &receipt.stamps {
                self.total.add(stamp, now_us);
                self.steady
                    .iter_mut()
                    .filter(|_| stamp.is_steady)
                    .for_each(|it| it.add(stamp, now_us));
            }
            let is_steady = self.steady.is_some();
            let stats = self.steady.as_mut().unwrap_or(&mut self.total);
            let is_first = stats.is_in_first_window();
            if let Some(line) = stats.end_window(now_us, self.options.reporting_interval as u64) {
                let heading = if is_steady && is_first { "In steady state.\n" } else { "" };
                writeln!(out, "{heading}{line}")?;
                out.flush()?;
            }
        }
        Ok(())
    }
}
