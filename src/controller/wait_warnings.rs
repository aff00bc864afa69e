//! Says in the log what the replicated partitions without a leader wait for, and how to end that.

use std::collections::BTreeMap;
use std::time::Duration;

use super::brokers::ControllerSoftState;
use super::election::LeaderElection;
use super::machine::ControllerContext;
use super::partition_change::PartitionChangeBuilder;
use ottla_base::common::{BrokerId, TopicPartition};
use ottla_metadata::Image;

/// Most waits end within this time, when the reports arrive.
const FIRST_DELAY: Duration = Duration::from_secs(1);
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// The most lines in one round.
const WARNINGS_MAX: usize = 20;

/// The partitions that wait for the same thing.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct WaitCause {
    /// Whether an unclean election would find nobody.
    has_no_candidate: bool,
    /// A broker that is up has yet to report its log, which may end the wait.
    is_pending: bool,
    missing: Vec<BrokerId>,
}

impl ControllerSoftState {
    pub(super) fn schedule_wait_warning(&mut self, image: &Image, cx: &ControllerContext<'_>) {
        if image.has_replication() {
            let due = cx.now + FIRST_DELAY;
            self.next_wait_warning = Some(self.next_wait_warning.map_or(due, |it| it.min(due)));
        }
    }

    pub(super) fn warn_about_waits(&mut self, image: &Image, cx: &ControllerContext<'_>) {
        self.logs.prune(image);
        let warnings = self.describe_waits(image, cx);
        self.next_wait_warning = (!warnings.is_empty()).then(|| cx.now + REPEAT_INTERVAL);
        for warning in warnings {
            tracing::warn!("{warning}");
        }
    }

    pub(super) fn describe_waits(&self, image: &Image, cx: &ControllerContext<'_>) -> Vec<String> {
        let election = LeaderElection::new(image, self, cx);
        let mut waits: BTreeMap<WaitCause, (TopicPartition, usize)> = BTreeMap::new();
        for (topic, index, partition) in image.topics().partitions() {
            if partition.leader.is_some() || partition.replicas.len() == 1 {
                continue;
            }
            let change = PartitionChangeBuilder::new(topic.id, index, partition);
            let survey = election.survey(&change);
            let mut missing = survey.missing();
            missing.sort_unstable();
            let cause = WaitCause {
                has_no_candidate: survey.best().is_none(),
                is_pending: survey.has_pending(),
                missing,
            };
            let first = || (TopicPartition::new(topic.name.clone(), index), 0);
            waits.entry(cause).or_insert_with(first).1 += 1;
        }
        let waits = waits.iter().take(WARNINGS_MAX);
        waits.map(|(cause, (first, count))| describe(image, cause, first, *count)).collect()
    }
}

fn describe(image: &Image, cause: &WaitCause, first: &TopicPartition, count: usize) -> String {
    let (subject, selection) = match count {
        1 => (
            format!("partition {first} has"),
            format!("--topic {} --partition {}", first.topic, first.partition),
        ),
        _ => {
            (format!("{count} partitions, such as {first}, have"), "--all-topic-partitions".into())
        }
    };
    let nodes: Vec<String> = cause.missing.iter().map(|id| format!("node {id}")).collect();
    let wait = match nodes.is_empty() {
        true => "every replica that was in sync has lost records or its directory; a directory can be put back"
            .to_owned(),
        false => format!("waiting for {}, which may have more records", nodes.join(" and ")),
    };
    if cause.is_pending {
        return format!("{subject} no leader: {wait}");
    }
    let endpoint = image.alive_brokers().find_map(|broker| broker.endpoints.first());
    let Some(endpoint) = endpoint.filter(|_| !cause.has_no_candidate) else {
        return format!("{subject} no leader and no replica that is up: {wait}");
    };
    let address = match endpoint.host.contains(':') {
        true => format!("[{}]:{}", endpoint.host, endpoint.port),
        false => format!("{}:{}", endpoint.host, endpoint.port),
    };
    format!(
        "{subject} no leader: {wait}. To go on with the most complete log that is up, and lose what \
         it lacks, run: ottla tools leader-election --bootstrap-server {address} --election-type \
         unclean {selection}"
    )
}
