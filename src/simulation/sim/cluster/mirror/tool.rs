//! The requests of `ottla tools mirror --follow --truncate`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncWriteExt;

use super::super::client::{ClusterClient, REQUEST_TIMEOUT};
use super::super::model::{Cause, Loss};
use super::super::topology::{BROKER_PORT, NodeId, ip};
use super::source::Source;
use super::{KEY, TOPIC, TOPIC_ID, registration};
use crate::sim::connection::read_frame;
use ottla_base::common::lock;
use ottla_controller::needs_higher_epoch;
use ottla_protocol::messages::ottla_mirror::*;
use ottla_protocol::peer::{read_response, write_request};

/// Success, the errors of leaders and replicas that come and go, and that of an opened topic.
const APPEND_CODES: [i16; 8] = [0, 3, 6, 7, 19, 20, 100, 44];

async fn call(
    client: &ClusterClient,
    broker: NodeId,
    request: OttlaMirrorRequest,
) -> Option<MirrorResult> {
    let mut body = BytesMut::new();
    write_request(&request, 0, 0, "mirror", &mut body).expect("encoded");
    let exchange = async {
        let address = format!("{}:{BROKER_PORT}", ip(broker));
        let mut stream = client.env.net.connect(&address).await.ok()?;
        stream.write_all(&[&(body.len() as u32).to_be_bytes(), &body[..]].concat()).await.ok()?;
        read_frame(&mut stream).await
    };
    let clock = &client.env.clock;
    let frame = clock.timeout_at(clock.deadline_in(REQUEST_TIMEOUT), exchange).await??;
    read_response::<OttlaMirrorRequest>(frame, 0).expect("a response").1.results.pop()
}

/// Repeats `operation` until it succeeds.
pub async fn change_topic(client: &ClusterClient, operation: MirrorOperation, leader_epoch: i32) {
    tracing::info!(?operation);
    let partitions = vec![SourcePartition { leader_epoch, synced_ms: 0 }];
    let topic = SourceTopic {
        name: TOPIC.into(),
        topic_id: TOPIC_ID,
        partitions,
        ..SourceTopic::default()
    };
    let request = operation.request().with_source_cluster_id("old".into()).with_topics(vec![topic]);
    let any_broker = || client.brokers[client.below(client.brokers.len())];
    while call(client, any_broker(), request.clone()).await.is_none_or(|it| it.error_code != 0) {
        client.think().await;
    }
}

/// The copy may give up what the request tells it to.
fn excuse(client: &ClusterClient, append: &MirrorAppend) {
    let partition = &mut client.observer.lock().records[KEY];
    partition.excuse_start(append.source_start.max(append.restart_offset));
    if append.cut_offset >= 0 {
        let kept = partition.history.range(0..append.cut_offset).iter().map(|it| it.batch.header);
        let mut kept = kept.filter(|it| it.next_offset() <= append.cut_offset);
        let last = kept.rfind(|it| append.cut_epoch < 0 || it.leader_epoch.0 <= append.cut_epoch);
        // A copy with gaps may have been compacted, and is then copied anew as a whole.
        let has_gaps = partition.history.has_gaps() || partition.has_lost_gaps;
        let from = if has_gaps { 0 } else { last.map_or(0, |it| it.next_offset()) };
        partition.excuse_loss(Loss { cause: Cause::SourceCut, from });
    }
}

pub async fn append(
    client: &ClusterClient,
    broker: NodeId,
    append: MirrorAppend,
) -> Option<MirrorResult> {
    excuse(client, &append);
    let appends = vec![append.clone().with_topic_id(TOPIC_ID)];
    let result =
        call(client, broker, MirrorOperation::Append.request().with_appends(appends)).await?;
    tracing::debug!(broker, append.end_offset, append.cut_offset, append.restart_offset, ?result);
    assert!(
        APPEND_CODES.contains(&result.error_code) || client.is_retriable(result.error_code),
        "a mirror's append fails\n  {result:?}"
    );
    (result.error_code == 0).then_some(result)
}

pub async fn follow(client: ClusterClient, source: Arc<Mutex<Source>>) {
    loop {
        client.think().await;
        // It stays with a deposed leader until that refuses.
        let Some(leader) = registration(&client).leader else { continue };
        let mut request = MirrorAppend::default();
        while let Some(copy) = append(&client, leader.0, request).await {
            request = next_append(&mut lock(&source), &copy, 1 + client.below(8));
            // The source may fail to answer.
            if client.below(8) > 0 {
                request.epoch_starts = lock(&source).epoch_starts();
            }
            let epoch = lock(&source).epoch;
            if needs_higher_epoch(registration(&client).leader_epoch.0, epoch) {
                change_topic(&client, MirrorOperation::Declare, epoch).await;
            }
            client.env.clock.sleep(Duration::from_millis(client.env.random.below(300))).await;
        }
        lock(&source).is_copied = false;
    }
}

fn next_append(source: &mut Source, copy: &MirrorResult, batches_max: usize) -> MirrorAppend {
    let MirrorResult { start_offset, high_watermark, end_offset, last_epoch, .. } = *copy;
    let report = MirrorAppend { end_offset, last_epoch, ..MirrorAppend::default() };
    source.is_copied = false;
    if end_offset < source.start {
        return match start_offset == end_offset {
            true => report.with_restart_offset(source.start),
            false => report.with_cut_offset(start_offset),
        };
    }
    if end_offset > source.end() && !(0..=source.epoch).contains(&last_epoch) {
        return report.with_cut_offset(source.end());
    }
    if let Some((epoch, offset)) = source.divergence(copy) {
        return report.with_cut_epoch(epoch).with_cut_offset(offset.min(end_offset));
    }
    source.acknowledged_end = source.acknowledged_end.max(high_watermark);
    source.is_copied = high_watermark == source.end();
    let batches = source.batches_from(end_offset).iter().take(batches_max);
    let batches = batches.flat_map(|it| it.1.clone()).collect();
    MirrorAppend { batches, source_start: source.start, source_end: source.end(), ..report }
}
