//! The lag of this coordinator's groups, measured at each scrape, also where the pages are off. The
//! leaders report that of share groups themselves.

use std::sync::Arc;

use super::lag::count_items;
use super::{GroupSurvey, Lag, LogsQuery};
use crate::ConsoleNode;
use crate::visit::Visit;
use ottla_base::telemetry::{MetricsPage, ScrapedMetric};

/// Only so many pairs of group and topic get series: those with members, and then by their lag.
const SERIES_MAX: usize = 2000;
const LABEL_BYTES_MAX: usize = 255;
const ITEMS_MAX: usize = 200_000;
/// A frozen leader must not hold up the other metrics.
const LEADER_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

pub fn register_gauges(node: &Arc<ConsoleNode>) {
    let weak = Arc::downgrade(node);
    node.broker.metrics.on_scrape(move |page| {
        // A simulation has no thread that could wait for the leaders.
        if let Some(node) = weak.upgrade().filter(|it| it.broker.env.tasks.has_threads()) {
            measure(&Visit::of_node(node), page);
        }
    });
}

fn measure(visit: &Visit, page: &mut MetricsPage) {
    visit.timeout.set(LEADER_TIMEOUT);
    let (mut overviews, mut items, mut pair_count) = (Vec::new(), 0, 0);
    visit.broker().groups.visit_overviews(None, |mut group| {
        group.topics.retain(|topic| topic.1.iter().any(|it| it.offset.is_some()));
        pair_count += group.topics.len();
        if items < ITEMS_MAX && !group.topics.is_empty() {
            items += count_items(&group);
            overviews.push(group);
        }
        true
    });
    let (logs, now_ms) = (LogsQuery::of(&overviews).ask(visit), visit.now_ms());
    let groups =
        Vec::from_iter(overviews.into_iter().map(|it| GroupSurvey::new(it, &logs, now_ms)));
    let pairs = || {
        groups.iter().flat_map(|group| group.topics.iter().map(|topic| (&group.overview, topic)))
    };
    let seconds = |lag: Lag| lag.time_ms.unwrap_or(0) as f64 / 1000.0;
    let assigned = pairs().flat_map(|it| &it.1.partitions).filter(|it| it.position.owner.is_some());
    page.put(
        ScrapedMetric::GroupLagTimeMax,
        seconds(assigned.filter_map(|it| it.lag).fold(Lag::default(), Lag::plus)),
    );
    let whole =
        pairs().filter(|(group, topic)| !topic.is_partial && group.id.len() <= LABEL_BYTES_MAX);
    let mut series =
        Vec::from_iter(whole.filter_map(|(group, topic)| Some((group, &topic.name, topic.lag?))));
    series.sort_by_key(|(group, _, lag)| (group.members.is_empty(), -lag.records));
    series.truncate(SERIES_MAX);
    page.put(ScrapedMetric::GroupLagsOmitted, pair_count - series.len());
    for (group, topic, lag) in series {
        page.put_labelled(ScrapedMetric::GroupLag, &[&group.id, topic], lag.records);
        page.put_labelled(ScrapedMetric::GroupLagTime, &[&group.id, topic], seconds(lag));
    }
}
