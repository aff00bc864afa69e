//! `kafka-configs` for the SCRAM credentials of users.

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};

use super::alter::Changes;
use super::ensure;
use crate::admin::{Admin, RequestTarget, str_bytes};
use crate::{Exception, Output, ToolError, ToolResult, java};
use ottla_protocol::error::ErrorCode;
use ottla_security::sasl::{ScramCredential, ScramMechanism};

/// Prints the mechanisms of `users`, or of all users if none is named.
pub(super) fn describe(users: &[&str], admin: &mut Admin, out: &mut Output) -> ToolResult {
    let names = users.iter().map(|user| UserName::default().with_name(str_bytes(user)));
    let names = (!users.is_empty()).then(|| names.collect());
    let request = DescribeUserScramCredentialsRequest::default().with_users(names);
    let response = admin.call(RequestTarget::Any, &request)?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    for result in response.results {
        let subject = format!("SCRAM credential configs for user-principal '{}'", result.user);
        let mechanisms = result.credential_infos.iter().map(|info| {
            let name = ScramMechanism::from_code(info.mechanism).map_or("UNKNOWN", |it| it.name());
            format!("{name}=iterations={}", info.iterations)
        });
        match Exception::check(result.error_code, result.error_message.as_deref()) {
            Ok(()) => writeln!(out, "{subject} are {}", java::join(mechanisms, ", "))?,
            Err(error) if error.is(ErrorCode::ResourceNotFound) => {}
            Err(error) => writeln!(out, "Error retrieving {subject}: ExecutionException: {error}")?,
        }
    }
    Ok(())
}

/// The keys of `changes` must be names of mechanisms. The password itself is never sent.
pub(super) fn alter(user: &str, changes: &Changes, admin: &mut Admin) -> ToolResult {
    let mut request = AlterUserScramCredentialsRequest::default();
    for mechanism in changes.deletions.iter().filter_map(|key| ScramMechanism::from_name(key)) {
        let deletion = ScramCredentialDeletion::default().with_name(str_bytes(user));
        request.deletions.push(deletion.with_mechanism(mechanism.code()));
    }
    for (key, value) in &changes.settings {
        let Some(mechanism) = ScramMechanism::from_name(key) else { continue };
        let (iterations, password) = parse_credential(mechanism, value)?;
        let salt = ScramCredential::random_salt();
        // The controller rejects a count above the range, so that one is not worth computing.
        let rounds = iterations.min(*ScramCredential::ITERATIONS.end());
        let salted_password = mechanism.salted_password(password, &salt, rounds);
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(str_bytes(user))
            .with_mechanism(mechanism.code())
            .with_iterations(iterations)
            .with_salt(salt.into())
            .with_salted_password(Bytes::copy_from_slice(&salted_password));
        request.upsertions.push(upsertion);
    }
    Ok(admin.change(RequestTarget::Controller, &request, |response| {
        response.results.into_iter().map(|it| (it.error_code, it.error_message)).collect()
    })?)
}

/// Reads `[iterations=N,]password=TEXT`. Unlike Kafka's, the errors do not repeat the text.
fn parse_credential(mechanism: ScramMechanism, text: &str) -> ToolResult<(i32, &str)> {
    let name = mechanism.name();
    let invalid = || {
        ToolError::message(format!(
            "Invalid credential property {}: expected [iterations=N,password=...] or [password=...]",
            name.replace('-', "_")
        ))
    };
    let (iterations, rest) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',').ok_or_else(invalid)?,
        None => ("-1", text),
    };
    let password = rest.strip_prefix("password=").ok_or_else(invalid)?;
    let iterations = match iterations.parse().map_err(|_| invalid())? {
        -1 => ScramCredential::ITERATIONS_DEFAULT,
        iterations => iterations,
    };
    let min = *ScramCredential::ITERATIONS.start();
    let message =
        format!("Iterations {iterations} is less than the minimum {min} required for {name}");
    ensure(iterations >= min, message)?;
    Ok((iterations, password))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_a_password_with_optional_iterations_and_errors_hide_it() {
        let parse = |text| parse_credential(ScramMechanism::Sha256, text);
        assert_eq!(parse("password=a,b=c"), Ok((4096, "a,b=c")));
        assert_eq!(parse("iterations=8192,password="), Ok((8192, "")));
        assert_eq!(parse("iterations=-1,password=x"), Ok((4096, "x")));
        for text in
            ["hush", "pass=hush", "iterations=hush,password=x", "iterations=9,password=hush"]
        {
            assert!(!parse(text).unwrap_err().to_string().contains("hush"), "{text}");
        }
    }
}
