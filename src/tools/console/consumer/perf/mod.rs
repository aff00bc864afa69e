//! `kafka-consumer-perf-test`: counts what a member of a group reads, and prints the throughput.
//!
//! `options` reads the command line, and `date_format` prints the times.

mod date_format;
mod options;

use std::time::Instant;

use jiff::ZonedDateTime;

use super::delivery::Delivery;
use super::options::parse_source;
use super::{Consumer, ConsumerSettings, ConsumerSource, Inbox, Session};
use crate::console::{Client, IDLE_TICK, MEGABYTE, ShutdownSignal, warn_of_missing_metrics};
use crate::options::Options;
use crate::{Exception, Output, ToolResult};
use date_format::format_date;
use options::{ABOUT, OPTIONS, PerfOptions, client_properties};

const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                       rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";

/// The sums since the start of the test.
#[derive(Default, Clone, Copy)]
struct Progress {
    elapsed_ms: i64,
    join_ms: i64,
    count: i64,
    bytes: usize,
}

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    let bootstrap = options.required("bootstrap-server")?;
    let source = parse_source(&options)?;
    let test = PerfOptions::new(&options, out)?;
    if !options.has("hide-header") {
        let times = test.interval_ms.map_or("start.time, end.time", |_| "time, threadId");
        writeln!(out, "{times}, {COLUMNS}")?;
    }
    out.flush()?;
    if options.has("print-metrics") {
        warn_of_missing_metrics();
    }
    let properties = client_properties(&options)?;
    let mut settings = ConsumerSettings::new(&properties)?;
    settings.creates_topics &= !matches!(source, ConsumerSource::Pattern(_));
    let client = Client::new(bootstrap, &properties, settings.request_timeout)?;
    let shutdown = ShutdownSignal::watch()?;
    let start_time = test.now()?;
    let start = Instant::now();
    let (session, inbox) = Session::start(source, settings, client)?;
    let result = test.run(&session.consumer, inbox, start, &shutdown, out).and_then(|total| {
        if test.interval_ms.is_none() {
            writeln!(
                out,
                "{start_time}, {}, {}",
                test.now()?,
                total.columns(&Progress::default())
            )?;
        }
        out.flush()
    });
    session.close();
    result
}

impl PerfOptions<'_> {
    fn now(&self) -> ToolResult<String> {
        format_date(self.date_format, &ZonedDateTime::now())
    }

    fn run(
        &self,
        consumer: &Consumer,
        inbox: Inbox,
        start: Instant,
        shutdown: &ShutdownSignal,
        out: &mut Output,
    ) -> ToolResult<Progress> {
        let (mut total, mut last_report) = (Progress::default(), Progress::default());
        let mut last_record_ms = 0;
        while total.count < self.record_count
            && total.elapsed_ms - last_record_ms <= self.timeout_ms
        {
            shutdown.check()?;
            let old_count = total.count;
            if let Ok(delivery) = inbox.recv_timeout(IDLE_TICK) {
                total.add(consumer, &delivery?, self.record_count)?;
            }
            total.join_ms = consumer.assignment.lock().join_time.as_millis() as i64;
            total.elapsed_ms = start.elapsed().as_millis() as i64;
            if total.count == old_count {
                continue;
            }
            last_record_ms = total.elapsed_ms;
            if self.interval_ms.is_some_and(|ms| total.elapsed_ms - last_report.elapsed_ms >= ms) {
                writeln!(out, "{}, 0, {}", self.now()?, total.columns(&last_report))?;
                out.flush()?;
                last_report = total;
            }
        }
        if total.count < self.record_count {
            writeln!(
                out,
                "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) \
                 exceeded. You can use the --timeout option to increase the timeout.",
                self.timeout_ms
            )?;
        }
        Ok(total)
    }
}

impl Progress {
    /// Counts records until there are `count_max`, and lets the member commit them.
    fn add(
        &mut self,
        consumer: &Consumer,
        delivery: &Delivery,
        count_max: i64,
    ) -> Result<(), Exception> {
        if !consumer.assignment.lock().begin_printing(&delivery.partition, delivery.claim_id) {
            return Ok(());
        }
        let mut position = delivery.end;
        for record in delivery.records() {
            let record = record?;
            if self.count == count_max {
                position = record.position();
                break;
            }
            self.count += 1;
            self.bytes += record.record.key.map_or(0, |it| it.len());
            self.bytes += record.record.value.map_or(0, |it| it.len());
        }
        consumer.assignment.lock().end_printing(&delivery.partition, Some(position));
        Ok(())
    }

    /// The amounts are sums since the start, and the rates and times are those since `earlier`.
    fn columns(&self, earlier: &Self) -> String {
        let (elapsed_ms, join_ms) =
            (self.elapsed_ms - earlier.elapsed_ms, self.join_ms - earlier.join_ms);
        let fetch_ms = elapsed_ms - join_ms;
        let amounts =
            [(self.bytes - earlier.bytes) as f64 / MEGABYTE, (self.count - earlier.count) as f64];
        let rates = |ms: i64| amounts.map(|it| if ms > 0 { it * 1000.0 / ms as f64 } else { 0.0 });
        let ([megabytes, records], [fetch_megabytes, fetch_records]) =
            (rates(elapsed_ms), rates(fetch_ms));
        format!(
            "{:.4}, {megabytes:.4}, {}, {records:.4}, {join_ms}, {fetch_ms}, {fetch_megabytes:.4}, \
             {fetch_records:.4}",
            self.bytes as f64 / MEGABYTE,
            self.count
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rates_of_a_line_are_those_of_its_interval_with_and_without_the_rebalance() {
        let earlier = Progress { elapsed_ms: 1000, join_ms: 100, count: 10, bytes: 1 << 20 };
        let total = Progress { elapsed_ms: 3000, join_ms: 1100, count: 50, bytes: 4 << 20 };
        let expected = "4.0000, 1.5000, 50, 20.0000, 1000, 1000, 3.0000, 40.0000";
        assert_eq!(total.columns(&earlier), expected);
        assert_eq!(total.columns(&total), "4.0000, 0.0000, 50, 0.0000, 0, 0, 0.0000, 0.0000");
    }
}
