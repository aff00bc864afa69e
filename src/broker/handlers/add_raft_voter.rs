//! AddRaftVoter (key 80): makes a controller that follows the metadata log a voter (KIP-853). v1 can
//! ask for the response before the change is committed (KIP-1186); here it always comes after.

use super::{Call, Handler};
use crate::ControllerApis;
use crate::error_mapping::Outcome;
use crate::forwarding::ForwardedHandler;
use crate::voters::{check_voter, quorum_address};
use ottla_base::common::millis;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};
use ottla_quorum::ReplicaKey;

impl Handler<ControllerApis> for AddRaftVoterRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let failure = add_voter(controller, &call.request).await.err();
        let Outcome { code, message } = failure.unwrap_or(Outcome::bare(ErrorCode::None));
        AddRaftVoterResponse::default().with_error_code(code).with_error_message(message)
    }
}

impl ForwardedHandler for AddRaftVoterRequest {
    fn error_response(_: &Call<Self>, code: ErrorCode) -> Self::Response {
        AddRaftVoterResponse::default().with_error_code(code as i16).with_error_message(None)
    }
}

async fn add_voter(
    controller: &ControllerApis,
    request: &AddRaftVoterRequest,
) -> Result<(), Outcome> {
    let key = ReplicaKey { node_id: request.voter_id, directory_id: request.voter_directory_id };
    let key = check_voter(controller, "Add", request.cluster_id.as_deref(), key)?;
    let address = quorum_address(controller, &request.listeners)?;
    let timeout = millis(request.timeout_ms);
    Ok(controller.quorum.add_voter(key, address, controller.env.clock.deadline_in(timeout)).await?)
}
