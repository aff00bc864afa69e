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

impl Handler<ControllerApis> for RemoveRaftVoterRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let failure = remove_voter(controller, &call.request).await.err();
        let Outcome { code, message } = failure.unwrap_or(Outcome::bare(ErrorCode::None));
        RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(message)
    }
}

impl ForwardedHandler for RemoveRaftVoterRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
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
