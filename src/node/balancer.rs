//! Runs the balancer on the active controller. Its plans are made on the blocking pool, so that they do
//! not hold up the quorum.

use std::sync::Arc;
use std::time::Duration;

use ottla_base::machine::Journal;
use ottla_base::telemetry::Metrics;
use ottla_broker::{ControllerApis, TestHooks};
use ottla_controller::{Balancer, BalancerInput, BalancerStatus, ReadDiskReportsParams};
use ottla_protocol::api::ApiKey;

const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// It has no timer before there is replication.
pub async fn run_balancer(
    apis: Arc<ControllerApis>,
    metrics: Arc<Metrics>,
    test_hooks: Option<Arc<TestHooks>>,
) {
    let (mut leadership, mut applied) =
        (apis.quorum.leadership(), apis.committed_metadata.applied_offset());
    while !apis.committed_metadata.image().has_replication() && applied.changed().await.is_ok() {}
    while leadership.wait_for(|it| it.is_leader).await.is_ok() {
        tokio::select! {
            biased;
            _ = leadership.changed() => {}
            _ = balance_while_enabled(&apis, &metrics, test_hooks.as_deref()) => {}
        }
        metrics.balancer_moves.set(0);
        metrics.balancer_blocked.set(0);
        apis.env.clock.sleep(STEP_INTERVAL).await;
    }
}

async fn balance_while_enabled(
    apis: &ControllerApis,
    metrics: &Metrics,
    test_hooks: Option<&TestHooks>,
) -> Option<()> {
    let ControllerApis { env, handle, .. } = apis;
    let mut balancer = Balancer::default();
    loop {
        let config = Some(apis.config.load_full())
            .filter(|it| it.replication.balancer_enable || balancer.has_effects())?;
        // A test's call holds the balancer like a client, because it works on the present replicas.
        let pass = match test_hooks {
            Some(hooks) => hooks.gate.admit(ApiKey::AlterPartitionReassignments).await,
            None => None,
        };
        let (image, reports) = handle.submit(ReadDiskReportsParams).await.ok()?;
        let (now, old_status) = (env.clock.now(), balancer.status);
        let step = env.tasks.spawn_blocking(move || {
            let input = BalancerInput {
                image: &image,
                reports: &reports,
                keys: &config.replication,
                min_isr: config.topic_defaults.min_insync_replicas as usize,
                now,
            };
            (balancer.step(&input), balancer)
        });
        let moves;
        (moves, balancer) = step.await.ok()?;
        if let count @ 1.. = moves.cancellation_count() {
            tracing::warn!(
                count,
                "the balancer cancels moves, because a broker is full or down, or it was turned off"
            );
        }
        handle.submit(moves).await.ok()?;
        drop(pass);
        report(&balancer, old_status, metrics);
        env.clock.sleep(STEP_INTERVAL).await;
    }
}

fn report(balancer: &Balancer, old_status: BalancerStatus, metrics: &Metrics) {
    metrics.balancer_moves.set(balancer.move_count() as i64);
    metrics.balancer_blocked.set(balancer.status.needs_operator().into());
    match balancer.status {
        status if status == old_status => {}
        status if status.needs_operator() => tracing::warn!("{status}"),
        status => tracing::info!(moves = balancer.move_count(), "{status}"),
    }
}
