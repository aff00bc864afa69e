//! The offsets of share groups, which the share coordinator has instead of the group's own.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::Broker;
use ottla_coordinator::group::GroupOverview;
use ottla_coordinator::share::{ShareStateParams, StateOperation};
use ottla_protocol::records::share_state::SharePartitionKey;

const TIMEOUT: Duration = Duration::from_secs(1);

/// Gives the share groups among `groups` their offsets. Returns false if those come too late.
pub async fn add_share_offsets(broker: &Broker, groups: &mut [GroupOverview]) -> bool {
    let (image, mut reads, mut targets) = (broker.image(), Vec::new(), Vec::new());
    for group in groups.iter_mut().filter(|it| it.is_share()) {
        let group_id = Arc::<str>::from(group.id.as_str());
        for (name, partitions) in &mut group.topics {
            let Some(topic_id) = image.topics().id(name) else { continue };
            for partition in partitions {
                let group_id = group_id.clone();
                let key = SharePartitionKey { group_id, topic_id, partition: partition.index };
                reads.push(ShareStateParams { key, operation: StateOperation::ReadSummary });
                targets.push(partition);
            }
        }
    }
    if reads.is_empty() {
        return true;
    }
    let (clock, persister) = (&broker.env.clock, (*broker.share_persister).clone());
    let reading = clock.timeout_at(clock.deadline_in(TIMEOUT), persister.call_all(reads));
    let Some(results) = reading.await else { return false };
    for (partition, result) in targets.into_iter().zip(results) {
        let state = result.unwrap_or_default().state;
        partition.offset = Some(state.start_offset).filter(|it| *it >= 0);
        partition.finished_count = state.delivery_complete_count.max(0);
    }
    true
}
