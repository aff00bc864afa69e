//! The lag of this coordinator's groups, measured at each scrape, also where the pages are off. The
//! leaders report that of share groups themselves.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use crate::arrivals::Arrivals;
use crate::{Lag, LogReports, LogsAnswer, LogsQuery, TopicLag, count_items};
use ottla_base::common::CompactSort;
use ottla_base::telemetry::{MetricsPage, ScrapedMetric};
use ottla_broker::{Broker, QueryMessage};
use ottla_cluster::BrokerPeers;
use ottla_coordinator::group::GroupOverview;
use ottla_protocol::messages::OttlaQueryRequest;

/// Only so many pairs of group and topic get series: those with members, and then by their lag.
const SERIES_MAX: usize = 2000;
const LABEL_BYTES_MAX: usize = 255;
const ITEMS_MAX: usize = 200_000;
/// A frozen leader must not hold up the other metrics.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// The answer to any query is a result on the wire, though this one never fails.
type WireAnswer = Result<LogsAnswer, ()>;

/// A broker has the gauges for as long as this lives.
pub struct LagMeter {
    broker: Arc<Broker>,
    peers: Arc<BrokerPeers>,
    arrivals: Mutex<Arrivals>,
}

/// The groups at one moment, for which the other brokers are being asked.
struct Measurement {
    groups: Vec<GroupOverview>,
    /// The pairs of group and topic, with those that did not fit into `groups`.
    pair_count: usize,
    query: LogsQuery,
    /// `None` if nobody was asked. It closes after the last answer, or at the timeout.
    answers: Option<mpsc::Receiver<Bytes>>,
}

impl LagMeter {
    pub fn start(broker: &Arc<Broker>, peers: Arc<BrokerPeers>) -> Arc<Self> {
        let meter = Arc::new(Self { broker: broker.clone(), peers, arrivals: Mutex::default() });
        let weak = Arc::downgrade(&meter);
        let mut previous = None;
        broker.metrics.on_scrape(move |page| {
            let Some(meter) = weak.upgrade() else { return };
            let measurement = meter.begin();
            if meter.broker.env.tasks.has_threads() {
                let answers = measurement.answers.iter().flatten().collect();
                meter.finish(measurement, answers, page);
            } else if let Some(measurement) = previous.replace(measurement) {
                // A simulation has no thread that could wait, so a scrape finishes what the last began.
                let answers = measurement.answers.iter().flat_map(|it| it.try_iter()).collect();
                meter.finish(measurement, answers, page);
            }
        });
        meter
    }

    /// Reports the logs that this broker leads. It reads from the disk, and so it blocks.
    pub fn read_logs(&self, query: &LogsQuery) -> LogsAnswer {
        query.read(&self.broker, &self.arrivals)
    }

    /// Answers another broker's [`LogsQuery`]. It blocks.
    pub fn answer_query(&self, json: &str) -> Option<Vec<u8>> {
        let query: LogsQuery = serde_json::from_str(json).ok()?;
        serde_json::to_vec(&WireAnswer::Ok(self.read_logs(&query))).ok()
    }

    fn begin(&self) -> Measurement {
        let mut groups = Vec::new();
        let mut items = 0;
        let mut pair_count = 0;
        self.broker.groups.visit_overviews(None, |mut group| {
            group.topics.retain(|topic| topic.1.iter().any(|it| it.offset.is_some()));
            pair_count += group.topics.len();
            if items < ITEMS_MAX && !group.topics.is_empty() {
                items += count_items(&group);
                groups.push(group);
            }
            true
        });
        let query = LogsQuery::of(&groups);
        let answers = self.ask_others(&query);
        Measurement { groups, pair_count, query, answers }
    }

    fn ask_others(&self, query: &LogsQuery) -> Option<mpsc::Receiver<Bytes>> {
        let mut ids = Vec::from_iter(self.broker.image().alive_brokers().map(|it| it.id));
        ids.retain(|id| *id != self.broker.id);
        if query.is_empty() || ids.is_empty() {
            return None;
        }
        let json = serde_json::to_string(query).ok()?;
        let message = QueryMessage { user: None, name: LogsQuery::NAME.to_owned(), json };
        let request = OttlaQueryRequest { message: serde_json::to_vec(&message).ok()?.into() };
        let peers = self.peers.clone();
        let clock = self.broker.env.clock.clone();
        let (sender, receiver) = mpsc::channel();
        self.broker.env.tasks.spawn_data(async move {
            let calls = ids.iter().map(|id| peers.try_call(*id, &request, 0, 10 * LEADER_TIMEOUT));
            let (deadline, mut calls) = (clock.deadline_in(LEADER_TIMEOUT), join_all(calls));
            let Some(results) = clock.timeout_at(deadline, &mut calls).await else {
                // The scrape goes on without them, and the next one finds their connections open.
                drop(sender);
                calls.await;
                return;
            };
            for response in results.into_iter().flatten() {
                let _ = sender.send(response.message);
            }
        });
        Some(receiver)
    }

    fn finish(&self, measurement: Measurement, answers: Vec<Bytes>, page: &mut MetricsPage) {
        let Measurement { groups, pair_count, query, .. } = measurement;
        let parse = |json: Bytes| serde_json::from_slice::<WireAnswer>(&json).ok()?.ok();
        let own = (!query.is_empty()).then(|| self.read_logs(&query));
        let logs = LogReports::new(answers.into_iter().filter_map(parse).chain(own));
        let now_ms = self.broker.env.clock.wall_ms();
        let groups = Vec::from_iter(groups.into_iter().map(|mut group| {
            let topics = TopicLag::take_all(&mut group, &logs, now_ms);
            (group, topics)
        }));
        put_gauges(&groups, pair_count, now_ms, page);
    }
}

fn put_gauges(
    groups: &[(GroupOverview, Vec<TopicLag>)],
    pair_count: usize,
    now_ms: i64,
    page: &mut MetricsPage,
) {
    let pairs =
        || groups.iter().flat_map(|(group, topics)| topics.iter().map(move |it| (group, it)));
    let seconds = |lag: Lag| lag.time_ms.unwrap_or(0) as f64 / 1000.0;
    let read = pairs().flat_map(|it| &it.1.partitions).filter(|it| it.has_reader(now_ms));
    page.put(
        ScrapedMetric::GroupLagTimeMax,
        seconds(read.filter_map(|it| it.lag).fold(Lag::default(), Lag::plus)),
    );
    let whole =
        pairs().filter(|(group, topic)| !topic.is_partial && group.id.len() <= LABEL_BYTES_MAX);
    let mut series =
        Vec::from_iter(whole.filter_map(|(group, topic)| Some((group, topic, topic.lag?))));
    series.compact_sort_by_key(|(_, topic, lag)| {
        (!topic.partitions.iter().any(|it| it.has_reader(now_ms)), -lag.records)
    });
    series.truncate(SERIES_MAX);
    page.put(ScrapedMetric::GroupLagsOmitted, pair_count - series.len());
    for (group, topic, lag) in series {
        page.put_labelled(ScrapedMetric::GroupLag, &[&group.id, &topic.name], lag.records);
        page.put_labelled(ScrapedMetric::GroupLagTime, &[&group.id, &topic.name], seconds(lag));
    }
}
