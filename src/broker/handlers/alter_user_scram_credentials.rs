//! AlterUserScramCredentials (key 51): sets and deletes the passwords of SCRAM users (KIP-554).

use std::collections::BTreeSet;

use super::security_requests::submit;
use super::{Call, Handler};
use crate::ControllerApis;
use crate::convert::{arc_str, wire_str};
use crate::envelope::failure_outcome;
use crate::error_mapping::Outcome;
use crate::forwarding::ForwardedHandler;
use ottla_controller::security::{AlterCredentialsParams, CredentialAlteration, NewCredential};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use ottla_protocol::wire::SecretBytes;
use ottla_security::sasl::{ScramCredential, ScramMechanism};

impl Handler<ControllerApis> for AlterUserScramCredentialsRequest {
    async fn handle(controller: &ControllerApis, call: &Call<Self>) -> Self::Response {
        let results = match submit(controller, to_params(&call.request)).await {
            Ok(results) => results,
            Err(outcome) => return failure(&call.request, outcome),
        };
        let results = results.iter().map(|(user, result)| user_result(user, Outcome::of(result)));
        AlterUserScramCredentialsResponse::default().with_results(results.collect())
    }
}

impl ForwardedHandler for AlterUserScramCredentialsRequest {
    fn error_response(call: &Call<Self>, code: ErrorCode) -> Self::Response {
        failure(&call.request, failure_outcome(code))
    }
}

fn to_params(request: &AlterUserScramCredentialsRequest) -> AlterCredentialsParams {
    let deletions = request.deletions.iter().map(|deletion| CredentialAlteration {
        user: arc_str(&deletion.name),
        mechanism: deletion.mechanism,
        credential: None,
    });
    let upsertions = request.upsertions.iter().map(|upsertion| CredentialAlteration {
        user: arc_str(&upsertion.name),
        mechanism: upsertion.mechanism,
        credential: Some(NewCredential {
            iterations: upsertion.iterations,
            salt: SecretBytes(upsertion.salt.clone()),
            salted_password: SecretBytes(upsertion.salted_password.clone()),
        }),
    });
    AlterCredentialsParams { alterations: deletions.chain(upsertions).collect() }
}

pub fn failure(
    request: &AlterUserScramCredentialsRequest,
    outcome: Outcome,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|it| it.name.as_str());
    let upserted = request.upsertions.iter().map(|it| it.name.as_str());
    let users: BTreeSet<&str> = deleted.chain(upserted).collect();
    let results = users.into_iter().map(|user| user_result(user, outcome.clone()));
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

fn user_result(user: &str, outcome: Outcome) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(wire_str(user))
        .with_error_code(outcome.code)
        .with_error_message(outcome.message)
}

impl crate::Broker {
    /// Stores a SCRAM password in this broker's own name. The error is the controller's message.
    pub async fn set_scram_password(
        &self,
        user: &str,
        mechanism: ScramMechanism,
        password: &str,
    ) -> Result<(), String> {
        let (salt, iterations) =
            (ScramCredential::random_salt(), ScramCredential::ITERATIONS_DEFAULT);
        let salted_password = mechanism.salted_password(password, &salt, iterations);
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(wire_str(user))
            .with_mechanism(mechanism.code())
            .with_iterations(iterations)
            .with_salt(salt.into())
            .with_salted_password(salted_password.to_vec().into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
        let response = crate::forwarding::forward(self, &Call::internal(request, 0)).await;
        let failure = response.results.iter().find(|result| result.error_code != 0);
        failure
            .map_or(Ok(()), |it| Err(it.error_message.as_deref().unwrap_or("refused").to_owned()))
    }
}
