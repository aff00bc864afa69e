//! RemoveRaftVoter (key 81): takes a controller's vote away. It keeps following the metadata log
//! (KIP-853).

use super::{Call, Handler};
use crate::ControllerApis;
use crate::error_mapping::Outcome;
use crate::forwarding::ForwardedHandler;
use crate::voters::check_voter;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use ottla_quorum::ReplicaKey;

pub struct Api;

impl Handler<ControllerApis> for Api {
    type Request = RemoveRaftVoterRequest;

    async fn handle(
        controller: &ControllerApis,
        call: &Call<RemoveRaftVoterRequest>,
    ) -> RemoveRaftVoterResponse {
        match remove_voter(controller, &call.request).await {
            Ok(()) => Self::error_response(call, ErrorCode::None),
            Err(Outcome { code, message }) => {
                RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(message)
            }
        }
    }
}

impl ForwardedHandler for Api {
    fn error_response(
        _: &Call<RemoveRaftVoterRequest>,
        code: ErrorCode,
    ) -> RemoveRaftVoterResponse {
        RemoveRaftVoterResponse::default().with_error_code(code as i16).with_error_message(None)
    }
}

async fn remove_voter(
    controller: &ControllerApis,
    request: &RemoveRaftVoterRequest,
) -> Result<(), Outcome> {
    let key = ReplicaKey { node_id: request.voter_id, directory_id: request.voter_directory_id };
    let key = check_voter(controller, "Remove", request.cluster_id.as_deref(), key)?;
    Ok(controller.quorum.remove_voter(key).await?)
}
