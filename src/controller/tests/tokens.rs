//! Delegation tokens, which here are valid for 10 seconds at a time and for 25 in all.

use super::*;
use crate::security::*;
use ottla_base::common::Secret;
use ottla_protocol::wire::SecretBytes;
use ottla_security::Principal;

fn fixture() -> ControllerFixture {
    let mut fixture = ControllerFixture::new(0);
    fixture.set_feature(METADATA_FEATURE, 33);
    fixture.config.tokens = TokenConfig {
        secret_key: Some(Secret::new("key")),
        lifetime_ms_max: 25_000,
        renewal_period_ms: 10_000,
        sweep_interval: Duration::from_secs(60),
    };
    fixture
}

fn creation() -> CreateTokenParams {
    CreateTokenParams {
        owner: Principal::user("owner"),
        requester: Principal::user("requester"),
        renewers: vec![Principal::user("renewer")],
        lifetime_ms: -1,
    }
}

fn renewal(client: &str, hmac: &SecretBytes, period_ms: i64) -> RenewTokenParams {
    RenewTokenParams { client: Principal::user(client), hmac: hmac.clone(), period_ms }
}

fn expiry(client: &str, hmac: &SecretBytes, period_ms: i64) -> ExpireTokenParams {
    ExpireTokenParams { client: Principal::user(client), hmac: hmac.clone(), period_ms }
}

#[test]
fn a_token_is_renewed_up_to_its_lifetime_even_by_another_controller() {
    let mut fixture = fixture();
    let (token, hmac) = fixture.change(creation()).unwrap();
    assert_eq!((token.expiry_timestamp_ms, token.max_timestamp_ms), (10_000, 25_000));
    fixture.advance_to(9);
    assert_eq!(fixture.change(renewal("owner", &hmac, 2_000)), Ok(11_000));
    assert_eq!(fixture.change(renewal("renewer", &hmac, i64::MAX)), Ok(19_000));
    fixture.advance_to(19);
    fixture.replace_controller();
    assert_eq!(fixture.change(renewal("owner", &hmac, -1)), Ok(25_000));
    fixture.advance_to(26);
    assert_eq!(fixture.change(renewal("owner", &hmac, -1)), Err(TokenError::Expired.into()));
    assert_eq!(fixture.change(expiry("owner", &hmac, 1)), Err(TokenError::Expired.into()));
    assert_eq!(fixture.change(expiry("owner", &hmac, -1)), Ok(25_999));
    assert_eq!(fixture.change(renewal("owner", &hmac, -1)), Err(TokenError::NotFound.into()));
}

#[test]
fn a_change_needs_the_whole_hmac_and_the_owner_or_a_renewer() {
    let mut fixture = fixture();
    let (_, hmac) = fixture.change(creation()).unwrap();
    let mismatch = Err(TokenError::OwnerMismatch.into());
    assert_eq!(fixture.change(renewal("requester", &hmac, 1)), mismatch);
    assert_eq!(fixture.change(expiry("other", &hmac, -1)), mismatch);
    for length in [0, 16, 63] {
        let part = SecretBytes(hmac.0.slice(..length));
        assert_eq!(fixture.change(expiry("owner", &part, -1)), Err(TokenError::NotFound.into()));
    }
    assert_eq!(fixture.change(expiry("renewer", &hmac, i64::MAX)), Ok(25_000));
}

#[test]
fn a_creation_is_rejected_with_the_reason() {
    let mut fixture = fixture();
    let group = Principal { principal_type: "Group".into(), name: "g".into() };
    let long = Principal::user("n".repeat(32_767));
    let many = vec![Principal::user("r"); 65];
    for (params, error) in [
        (CreateTokenParams { renewers: vec![group], ..creation() }, TokenError::RenewerType),
        (CreateTokenParams { owner: long, ..creation() }, TokenError::LimitExceeded),
        (CreateTokenParams { renewers: many, ..creation() }, TokenError::LimitExceeded),
    ] {
        assert_eq!(fixture.change(params), Err(error.into()));
    }
    fixture.set_feature(METADATA_FEATURE, 13);
    assert_eq!(fixture.change(creation()), Err(TokenError::Unsupported.into()));
    fixture.config.tokens.secret_key = None;
    assert_eq!(fixture.change(creation()), Err(TokenError::Disabled.into()));
}

#[test]
fn expired_tokens_are_removed_and_no_timer_runs_without_tokens() {
    let mut fixture = fixture();
    let deadline = |fixture: &ControllerFixture| fixture.controller.next_deadline(&fixture.soft);
    assert_eq!(deadline(&fixture), None);
    fixture.change(creation()).unwrap();
    fixture.advance_to(55);
    let (younger, _) = fixture.change(creation()).unwrap();
    fixture.advance_to(60);
    assert_eq!(fixture.image().tokens().map(|it| &it.id).collect::<Vec<_>>(), [&younger.id]);
    fixture.replace_controller();
    fixture.advance_to(120);
    assert_eq!((fixture.image().tokens().count(), deadline(&fixture)), (0, None));
}
