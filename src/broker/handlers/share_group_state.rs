//! InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
//! ReadShareGroupStateSummary (keys 83 to 87), which other brokers send to the share coordinator.

use std::collections::HashSet;

use super::{Call, Handler};
use crate::Broker;
use crate::share_state::{StateRequest, state_error};
use ottla_coordinator::share::{
    ShareStateError, ShareStateParams, ShareStateResult, StateOperation,
};
use ottla_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};

macro_rules! state_handlers {
    ($($request:ident)*) => {$(
        impl Handler for $request {
            async fn handle(broker: &Broker, call: &Call<Self>) -> Self::Response {
                let results = submit_all(broker, call.request.operations()).await;
                if results.is_empty() {
                    return Self::Response::default();
                }
                call.request.to_response(&mut results.into_iter().map(|it| it.map_err(state_error)))
            }
        }
    )*};
}

state_handlers! {
    InitializeShareGroupStateRequest
    ReadShareGroupStateRequest
    WriteShareGroupStateRequest
    DeleteShareGroupStateRequest
    ReadShareGroupStateSummaryRequest
}

/// Decides all operations before it waits for the first commit.
async fn submit_all(broker: &Broker, operations: Vec<ShareStateParams>) -> Vec<ShareStateResult> {
    let coordinator = broker.share_persister.coordinator();
    let mut read_partitions = HashSet::new();
    let mut pending = Vec::with_capacity(operations.len());
    for params in operations {
        // A state can be large, so a repeated read has to come in another request (D10).
        let is_repeat = matches!(params.operation, StateOperation::Read { .. })
            && !read_partitions.insert((params.key.topic_id, params.key.partition));
        pending.push(match coordinator.locate(&params.key) {
            Some(_) if is_repeat => Err(ShareStateError::NotAvailable),
            Some((shard, _)) => Ok(coordinator.submit(shard, &params)),
            None => Err(ShareStateError::NotCoordinator),
        });
        tokio::task::consume_budget().await;
    }
    let mut results = Vec::with_capacity(pending.len());
    for response in pending {
        results.push(async { response?.await }.await);
    }
    results
}
