//! Sends a leader's ISR proposals to the active controller.

use std::time::Duration;

use prometheus::IntCounter;

use super::client::ControllerClient;
use ottla_base::common::BrokerId;
use ottla_controller::{AlterPartitionParams, IsrChange};
use ottla_protocol::error::ErrorCode;
use ottla_replica::{AlterPartitionCallback, IsrProposal, ProposalOutcome};

/// After this, the proposals are collected anew, with those that have come up meanwhile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub fn isr_reporter(
    controller: ControllerClient,
    broker: BrokerId,
    broker_epoch: i64,
    failures: IntCounter,
) -> AlterPartitionCallback {
    Box::new(move |proposals| {
        let (controller, failures) = (controller.clone(), failures.clone());
        Box::pin(async move {
            let count = proposals.len();
            let changes = proposals.into_iter().map(to_change).collect();
            let request = AlterPartitionParams { broker, broker_epoch, changes };
            let results =
                controller.submit(request, controller.clock().deadline_in(REQUEST_TIMEOUT)).await;
            let results =
                results.inspect_err(|error| tracing::debug!(%error, "cannot change ISRs"));
            let outcomes = results.into_iter().flatten().map(|result| match result {
                Ok(_) | Err(ErrorCode::NewLeaderElected) => ProposalOutcome::Accepted,
                Err(ErrorCode::IneligibleReplica) => ProposalOutcome::Ineligible,
                Err(_) => ProposalOutcome::Unknown,
            });
            let outcomes: Vec<_> = outcomes.collect();
            let accepted = outcomes.iter().filter(|it| **it == ProposalOutcome::Accepted).count();
            failures.inc_by(count.saturating_sub(accepted) as u64);
            outcomes
        })
    })
}

/// A leader has nothing to recover after an unclean election, so it is done as soon as it speaks.
fn to_change(proposal: IsrProposal) -> IsrChange {
    let IsrProposal { topic_id, index, leader_epoch, partition_epoch, isr, next_leader } = proposal;
    IsrChange {
        topic_id,
        index,
        leader_epoch,
        partition_epoch,
        isr,
        is_recovering: false,
        next_leader,
    }
}
