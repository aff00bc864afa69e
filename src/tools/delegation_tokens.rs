//! `kafka-delegation-tokens`: creates, renews, expires and describes delegation tokens.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bytes::Bytes;
use jiff::tz::TimeZone;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use kafka_protocol::protocol::Request;

use super::admin::{Admin, RequestTarget, str_bytes};
use super::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionSpec, Options, flag, optional};
use super::{Exception, Output, ToolError, ToolResult, java};
use ottla_security::Principal;
use ottla_security::sasl::DelegationToken;

const ABOUT: &str = "Creates, renews, expires and describes delegation tokens.";
const OWNER: &str = "owner-principal";
const RENEWER: &str = "renewer-principal";
const MAX_LIFE_TIME: &str = "max-life-time-period";
const RENEW_TIME: &str = "renew-time-period";
const EXPIRY_TIME: &str = "expiry-time-period";
const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("create", "Create a token."),
    flag("renew", "Move a token's expiry, at most to the end of its life."),
    flag("expire", "Make a token expire."),
    flag("describe", "List the tokens that you may see."),
    optional(OWNER, "TYPE:NAME", "For whom to create the token, or whose tokens to describe."),
    optional(RENEWER, "TYPE:NAME", "Who may renew the new token. It may be repeated."),
    optional(MAX_LIFE_TIME, "MS", "The new token's life; -1 is delegation.token.max.lifetime.ms."),
    optional(RENEW_TIME, "MS", "How long from now; -1 is delegation.token.expiry.time.ms."),
    optional(EXPIRY_TIME, "MS", "How long from now; -1 removes the token at once."),
    optional("hmac", "BASE64", "The HMAC of the token to renew or expire."),
];

pub fn main(arguments: &[String], out: &mut Output) -> ToolResult {
    let options = Options::parse(ABOUT, OPTIONS, arguments, out)?;
    check_options(&options)?;
    let mut admin = Admin::from_options(&options)?;
    let action = match () {
        () if options.has("create") => create,
        () if options.has("renew") => renew,
        () if options.has("expire") => expire,
        () => describe,
    };
    action(&mut admin, &options, out)
}

fn check_options(options: &Options) -> ToolResult {
    let message =
        "Command must include exactly one action: --create, --renew, --expire or --describe";
    options.ensure(options.count(&["create", "renew", "expire", "describe"]) == 1, message)?;
    let rules: [(&str, &[&str], &[&str]); 4] = [
        // The action, what it requires, and what it excludes.
        ("create", &[MAX_LIFE_TIME], &["hmac", RENEW_TIME, EXPIRY_TIME]),
        ("renew", &["hmac", RENEW_TIME], &[RENEWER, MAX_LIFE_TIME, EXPIRY_TIME, OWNER]),
        ("expire", &["hmac", EXPIRY_TIME], &[MAX_LIFE_TIME, RENEW_TIME, OWNER]),
        ("describe", &[], &[RENEW_TIME, MAX_LIFE_TIME, "hmac", EXPIRY_TIME]),
    ];
    options.require("bootstrap-server")?;
    options.require("command-config")?;
    for (action, required, excluded) in rules.into_iter().filter(|rule| options.has(rule.0)) {
        required.iter().try_for_each(|name| options.require(name))?;
        options.exclude(action, excluded)?;
    }
    Ok(())
}

fn create(admin: &mut Admin, options: &Options, out: &mut Output) -> ToolResult {
    let (renewers, life_ms) = (options.principals(RENEWER)?, period_ms(options, MAX_LIFE_TIME)?);
    writeln!(
        out,
        "Calling create token operation with renewers :{} , max-life-time-period :{life_ms}",
        list(&renewers)
    )?;
    let owner = options.principals(OWNER)?.into_iter().next();
    let renewer_rows = renewers.iter().map(|renewer| {
        CreatableRenewers::default()
            .with_principal_type(str_bytes(&renewer.principal_type))
            .with_principal_name(str_bytes(&renewer.name))
    });
    let mut request = CreateDelegationTokenRequest::default()
        .with_renewers(renewer_rows.collect())
        .with_max_lifetime_ms(life_ms);
    // Without an owner the fields keep their defaults, which versions before 3 can encode too.
    if let Some(owner) = owner {
        request.owner_principal_type = Some(str_bytes(&owner.principal_type));
        request.owner_principal_name = Some(str_bytes(&owner.name));
    }
    let response = call(admin, &request, |it| it.error_code)?;
    let token = DelegationToken {
        id: response.token_id.as_str().into(),
        owner: principal(&response.principal_type, &response.principal_name),
        requester: principal(
            &response.token_requester_principal_type,
            &response.token_requester_principal_name,
        ),
        renewers,
        issue_timestamp_ms: response.issue_timestamp_ms,
        max_timestamp_ms: response.max_timestamp_ms,
        expiry_timestamp_ms: response.expiry_timestamp_ms,
    };
    writeln!(out, "Created delegation token with tokenId : {}", token.id)?;
    write!(out, "{}{}", heading(), token_row(&token, &response.hmac))
}

fn renew(admin: &mut Admin, options: &Options, out: &mut Output) -> ToolResult {
    let (hmac, period_ms) = (options.required("hmac")?, period_ms(options, RENEW_TIME)?);
    writeln!(
        out,
        "Calling renew token operation with hmac :{hmac} , renew-time-period :{period_ms}"
    )?;
    let request = RenewDelegationTokenRequest::default()
        .with_hmac(decode_hmac(hmac)?)
        .with_renew_period_ms(period_ms);
    let expiry_ms = call(admin, &request, |it| it.error_code)?.expiry_timestamp_ms;
    write!(out, "Completed renew operation. New expiry date : {}", date(expiry_ms))
}

fn expire(admin: &mut Admin, options: &Options, out: &mut Output) -> ToolResult {
    let (hmac, period_ms) = (options.required("hmac")?, period_ms(options, EXPIRY_TIME)?);
    writeln!(
        out,
        "Calling expire token operation with hmac :{hmac} , expire-time-period :{period_ms}"
    )?;
    let request = ExpireDelegationTokenRequest::default()
        .with_hmac(decode_hmac(hmac)?)
        .with_expiry_time_period_ms(period_ms);
    let expiry_ms = call(admin, &request, |it| it.error_code)?.expiry_timestamp_ms;
    write!(out, "Completed expire operation. New expiry date : {}", date(expiry_ms))
}

fn describe(admin: &mut Admin, options: &Options, out: &mut Output) -> ToolResult {
    let owners = options.principals(OWNER)?;
    if owners.is_empty() {
        writeln!(out, "Calling describe token operation for current user.")?;
    } else {
        writeln!(out, "Calling describe token operation for owners: {}", list(&owners))?;
    }
    let owner_rows = owners.iter().map(|owner| {
        DescribeDelegationTokenOwner::default()
            .with_principal_type(str_bytes(&owner.principal_type))
            .with_principal_name(str_bytes(&owner.name))
    });
    // An empty list would ask for no token at all.
    let owner_rows = (!owners.is_empty()).then(|| owner_rows.collect());
    let request = DescribeDelegationTokenRequest::default().with_owners(owner_rows);
    let response = call(admin, &request, |it| it.error_code)?;
    write!(out, "Total number of tokens : {}{}", response.tokens.len(), heading())?;
    for row in &response.tokens {
        let renewers =
            row.renewers.iter().map(|it| principal(&it.principal_type, &it.principal_name));
        let token = DelegationToken {
            id: row.token_id.as_str().into(),
            owner: principal(&row.principal_type, &row.principal_name),
            requester: principal(
                &row.token_requester_principal_type,
                &row.token_requester_principal_name,
            ),
            renewers: renewers.collect(),
            issue_timestamp_ms: row.issue_timestamp,
            max_timestamp_ms: row.max_timestamp,
            expiry_timestamp_ms: row.expiry_timestamp,
        };
        write!(out, "{}", token_row(&token, &row.hmac))?;
    }
    Ok(())
}

/// Kafka's tool does not unwrap the failure of a call.
fn call<R: Request>(
    admin: &mut Admin,
    request: &R,
    error_code: fn(&R::Response) -> i16,
) -> Result<R::Response, Exception> {
    let response = admin.call(RequestTarget::Any, request);
    let result = response.and_then(|it| Exception::check(error_code(&it), None).map(|()| it));
    result.map_err(Exception::into_execution_exception)
}

fn period_ms(options: &Options, name: &str) -> ToolResult<i64> {
    let missing = || options.usage_error(format!("Option {name} requires an argument"));
    options.number(name)?.ok_or_else(missing)
}

/// Java's decoder does not insist on the padding.
fn decode_hmac(text: &str) -> ToolResult<Bytes> {
    let bytes = STANDARD_NO_PAD.decode(text.trim_end_matches('='));
    bytes.map(Bytes::from).map_err(|_| ToolError::illegal_argument("The hmac is not in Base64"))
}

fn principal(principal_type: &str, name: &str) -> Principal {
    Principal { principal_type: principal_type.into(), name: name.into() }
}

fn list(principals: &[Principal]) -> String {
    format!("[{}]", java::join(principals, ", "))
}

/// To the minute, in the local time zone.
fn date(timestamp_ms: i64) -> String {
    match jiff::Timestamp::from_millisecond(timestamp_ms) {
        Ok(time) => time.to_zoned_datetime(TimeZone::system()).strftime("%FT%H:%M").to_string(),
        Err(_) => timestamp_ms.to_string(),
    }
}

fn heading() -> String {
    let names =
        ["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"];
    row(names.map(str::to_owned))
}

fn token_row(token: &DelegationToken, hmac: &[u8]) -> String {
    row([
        token.id.to_string(),
        STANDARD.encode(hmac),
        token.owner.to_string(),
        token.requester.to_string(),
        list(&token.renewers),
        date(token.issue_timestamp_ms),
        date(token.expiry_timestamp_ms),
        date(token.max_timestamp_ms),
    ])
}

/// Each row begins with a line end and has one at its end.
fn row(cells: [String; 8]) -> String {
    let cells = cells.iter().zip([15, 30, 15, 15, 25, 15, 15, 15]);
    format!("\n{}\n", java::join(cells.map(|(cell, width)| format!("{cell:<width$}")), " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_action_has_its_own_options() {
        for [line, error] in [
            ["--create --describe", "Command must include exactly one action"],
            ["--create", "Missing required argument \"[max-life-time-period]\""],
            ["--renew --renew-time-period -1", "Missing required argument \"[hmac]\""],
            ["--describe --hmac a", "Option \"[describe]\" can't be used with option \"[hmac]\""],
            ["--expire --hmac a --expiry-time-period -1", ""],
        ] {
            let line = format!("--bootstrap-server h:1 --command-config f {line}");
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let result = check_options(&Options::read(OPTIONS, &words).unwrap());
            let message = result.err().map(|error| error.to_string()).unwrap_or_default();
            assert!(message.starts_with(error) && message.is_empty() == error.is_empty(), "{line}");
        }
    }
}
