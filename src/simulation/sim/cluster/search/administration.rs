//! An operator who uses the plan's features while the other clients work.

use super::super::client::ClusterClient;
use super::super::{LEDGER_TOPIC, operator, pick, tiering};
use super::plan::{Feature, KEYS_TOPIC, LOG_DIRS, TIERED_TOPIC};
use crate::sim::client::topic_name;
use ottla_base::common::Offset;

pub async fn run(mut client: ClusterClient, feature: Feature) {
    while client.think().await && client.think().await {
        if client.model().is_operator_waiting {
            continue;
        }
        match feature {
            Feature::Reassignments => operator::move_any_partition(&mut client).await,
            Feature::Directories => move_between_directories(&mut client).await,
            Feature::DeleteRecords => delete_records(&mut client).await,
            Feature::TieringSwitch => {
                let value = pick(&client.env.random, &["false", "true", "true", "true"]);
                tiering::set_tiering(&mut client, TIERED_TOPIC, value).await
            }
            _ => return,
        };
    }
}

async fn move_between_directories(client: &mut ClusterClient) -> Option<()> {
    let random = client.env.random.clone();
    let topic = pick(&random, &[LEDGER_TOPIC, KEYS_TOPIC, TIERED_TOPIC]);
    let broker = pick(&random, &client.brokers);
    operator::move_to_directory(client, broker, topic, pick(&random, &LOG_DIRS)).await
}

async fn delete_records(client: &mut ClusterClient) -> Option<()> {
    let topic = pick(&client.env.random, &[LEDGER_TOPIC, TIERED_TOPIC]);
    let key = *client.observer.lock().records.keys_of(topic).get(client.below(3))?;
    let end = client.observer.lock().records.committed_end(key);
    let offset = (end - client.below(60) as Offset).max(0);
    operator::delete_records(client, key.leader(), topic_name(topic), key.index, offset)
        .await
        .map(drop)
}
