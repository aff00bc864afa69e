//! The argument of `format --add-scram` (Kafka: `ScramParser`). The messages are Kafka's, except
//! that they quote nothing that could be part of a password.

use std::collections::BTreeMap;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use crate::java;
use ottla_base::common::hide_after_name;
use ottla_metadata::credential_record;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_protocol::text::truncate_to_wire_limit;
use ottla_security::sasl::{ScramCredential, ScramMechanism};

/// Decodes what Java's decoder accepts.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Turns `MECHANISM=[key=value,…]` into the record of a SCRAM user.
pub fn parse_credential(argument: &str) -> Result<MetadataRecord, String> {
    let (mechanism, mut values) = split_argument(argument)?;
    let name = values.remove("name").ok_or("You must supply 'name' to add-scram")?;
    if truncate_to_wire_limit(name) != name {
        return Err("The 'name' of add-scram is too long".into());
    }
    let salt = values.remove("salt").map(|salt| BASE64.decode(salt)).transpose();
    let salt = salt.map_err(|_| "Failed to decode given salt")?;
    let iterations = match values.remove("iterations") {
        None => ScramCredential::ITERATIONS_DEFAULT,
        Some(text) => text
            .parse()
            .map_err(|_| format!("Failed to parse iterations count: {}", hide_after_name(text)))?,
    };
    let password = values.remove("password");
    let salted_password = match (password, values.remove("saltedpassword")) {
        (Some(_), _) => Vec::new(),
        (None, None) => {
            return Err("You must supply one of 'password' or 'saltedpassword' to add-scram".into());
        }
        (None, Some(_)) if salt.is_none() => {
            return Err("You must supply 'salt' with 'saltedpassword' to add-scram".into());
        }
        (None, Some(text)) => {
            BASE64.decode(text).map_err(|_| "Failed to decode given saltedPassword")?
        }
    };
    if !values.is_empty() {
        // What is no plain word is rather the end of a password, cut off by a comma.
        let is_word = |key: &str| key.bytes().all(|byte| byte.is_ascii_lowercase());
        let keys = values.keys().map(|key| if is_word(key) { *key } else { "[hidden]" });
        return Err(format!("Unknown SCRAM configurations: {}", java::join(keys, ", ")));
    }
    check_iterations(mechanism, iterations)?;
    if password.map_or(salted_password.is_empty(), str::is_empty) {
        return Err("The password of add-scram must not be empty".into());
    }
    let salt = salt.unwrap_or_else(ScramCredential::random_salt);
    let credential = match password {
        Some(password) => ScramCredential::from_password(mechanism, password, salt, iterations),
        None => {
            ScramCredential::from_salted_password(mechanism, &salted_password, salt, iterations)
        }
    };
    Ok(credential_record(name, mechanism, &credential))
}

fn split_argument(argument: &str) -> Result<(ScramMechanism, BTreeMap<&str, &str>), String> {
    let (name, list) =
        argument.trim().split_once('=').ok_or("Failed to find equals sign in SCRAM argument")?;
    let mechanism = ScramMechanism::from_name(name).ok_or_else(|| {
        format!("The add-scram mechanism {} is not supported.", hide_after_name(name))
    })?;
    let list = list.strip_prefix('[').ok_or("Expected configuration string to start with [")?;
    let list = list.strip_suffix(']').ok_or("Expected configuration string to end with ]")?;
    let mut values = BTreeMap::new();
    for component in java::split(list, ',') {
        let (key, value) =
            component.split_once('=').ok_or("No equals sign found in SCRAM component")?;
        let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        values.insert(key, unquoted.unwrap_or(value));
    }
    Ok((mechanism, values))
}

fn check_iterations(mechanism: ScramMechanism, iterations: i32) -> Result<(), String> {
    let (min, max) = ScramCredential::ITERATIONS.into_inner();
    let bound = match iterations {
        _ if iterations < min => format!(">= {min}"),
        _ if iterations > max => format!("<= {max}"),
        _ => return Ok(()),
    };
    let mechanism = mechanism.name().replace('-', "_");
    Err(format!("The 'iterations' value must be {bound} for add-scram using {mechanism}"))
}
