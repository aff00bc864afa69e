//! `kafka-configs` for the quotas of users, clients and addresses.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::EntryData as QuotaEntry;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::alter::{Changes, print_completion};
use super::entity::QuotaSelection;
use super::{credentials, ensure};
use crate::admin::{Admin, RequestTarget, str_bytes};
use crate::options::Options;
use crate::{Exception, Output, ToolError, ToolResult, java};
use ottla_security::quota::{EntityType, QuotaKey};
use ottla_security::sasl::ScramMechanism;

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

pub(super) fn describe(
    selection: &QuotaSelection<'_>,
    admin: &mut Admin,
    out: &mut Output,
) -> ToolResult {
    let mut entries = find(selection, admin)?;
    let count = entries.len();
    java::sort_in_sized_hash_order(&mut entries, count, entity_hash);
    for mut entry in entries {
        let count = entry.values.len();
        java::sort_in_sized_hash_order(&mut entry.values, count, |it| java::string_hash(&it.key));
        let values =
            entry.values.iter().map(|it| format!("{}={}", it.key, java::format_float(it.value)));
        writeln!(
            out,
            "Quota configs for {} are {}",
            entity_text(&entry),
            java::join(values, ", ")
        )?;
    }
    match (&selection.types[..], &selection.names[..]) {
        ([EntityType::User], users) if !users.contains(&"") => {
            credentials::describe(users, admin, out)
        }
        _ => Ok(()),
    }
}

pub(super) fn alter(
    selection: &QuotaSelection<'_>,
    options: &Options,
    admin: &mut Admin,
    out: &mut Output,
) -> ToolResult {
    let changes = Changes::from_options(options)?;
    check_keys(selection, &changes)?;
    if selection.types == [EntityType::User] && !changes.keys().any(is_client_quota) {
        credentials::alter(selection.names[0], &changes, admin)?;
    } else {
        alter_quotas(selection, &changes, admin)?;
    }
    print_completion(selection.plural, selection.names[0], out)
}

fn is_client_quota(key: &str) -> bool {
    QuotaKey::from_name(key).is_some_and(|key| key != QuotaKey::ConnectionCreationRate)
}

fn is_credential(key: &str) -> bool {
    ScramMechanism::from_name(key).is_some()
}

/// The lists of unexpected keys are printed as Scala prints its collections.
fn check_keys(selection: &QuotaSelection<'_>, changes: &Changes) -> ToolResult {
    if selection.types == [EntityType::Ip] {
        let known = QuotaKey::ConnectionCreationRate.name();
        let unknown: Vec<_> = changes.keys().filter(|key| *key != known).collect();
        let message = format!(
            "Only connection quota configs can be added for 'ips' using --bootstrap-server. \
             Unexpected config names: {}",
            java::join(&unknown, ",")
        );
        return ensure(unknown.is_empty(), message);
    }
    let is_user = selection.types == [EntityType::User];
    let (kinds, plural) =
        if is_user { ("quota and SCRAM credential", "users") } else { ("quota", "clients") };
    let is_unknown = |key: &&String| !(is_client_quota(key) || (is_user && is_credential(key)));
    let added: Vec<_> = changes.settings.keys().filter(is_unknown).collect();
    let deleted: Vec<_> = changes.deletions.iter().filter(is_unknown).collect();
    for (keys, action, collection) in [(added, "added", "Set"), (deleted, "deleted", "ArrayBuffer")]
    {
        let message = format!(
            "Only {kinds} configs can be {action} for '{plural}' using --bootstrap-server. \
             Unexpected config names: {collection}({})",
            java::join(&keys, ", ")
        );
        ensure(keys.is_empty(), message)?;
    }
    if !changes.keys().any(is_credential) {
        return Ok(());
    }
    ensure(
        !selection.names.contains(&""),
        "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.",
    )?;
    ensure(
        !changes.keys().any(is_client_quota),
        "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.",
    )
}

fn alter_quotas(
    selection: &QuotaSelection<'_>,
    changes: &Changes,
    admin: &mut Admin,
) -> ToolResult {
    let current = find(selection, admin)?;
    let is_set = |key: &str| current.iter().flat_map(|it| &it.values).any(|it| *it.key == *key);
    let unset: Vec<_> = changes.deletions.iter().filter(|key| !is_set(key)).collect();
    ensure(unset.is_empty(), format!("Invalid config(s): {}", java::join(&unset, ",")))?;
    let operation = |key: &str| OpData::default().with_key(str_bytes(key));
    let mut operations = Vec::new();
    for (key, text) in &changes.settings {
        let value = text.parse().map_err(|_| {
            ToolError::message(format!("Cannot parse quota configuration value for {key}: {text}"))
        })?;
        operations.push(operation(key).with_value(value));
    }
    operations.extend(changes.deletions.iter().map(|key| operation(key).with_remove(true)));
    let parts = selection.types.iter().zip(&selection.names).map(|(entity_type, name)| {
        EntityData::default()
            .with_entity_type(str_bytes(entity_type.name()))
            .with_entity_name((!name.is_empty()).then(|| str_bytes(name)))
    });
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(operations);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    Ok(admin.change(RequestTarget::Any, &request, |response| {
        response.entries.into_iter().map(|it| (it.error_code, it.error_message)).collect()
    })?)
}

/// The quotas of the entities that have exactly the selected types.
fn find(selection: &QuotaSelection<'_>, admin: &mut Admin) -> ToolResult<Vec<QuotaEntry>> {
    let components = selection.types.iter().enumerate().map(|(index, entity_type)| {
        let (match_type, name) = match selection.names.get(index) {
            None => (MATCH_ANY, None),
            Some(&"") => (MATCH_DEFAULT, None),
            Some(name) => (MATCH_EXACT, Some(str_bytes(name))),
        };
        ComponentData::default()
            .with_entity_type(str_bytes(entity_type.name()))
            .with_match_type(match_type)
            .with_match(name)
    });
    let request = DescribeClientQuotasRequest::default().with_components(components.collect());
    let response = admin.call(RequestTarget::Any, &request.with_strict(true))?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    Ok(response.entries.unwrap_or_default())
}

fn entity_text(entry: &QuotaEntry) -> String {
    let parts = EntityType::ALL.into_iter().filter_map(|entity_type| {
        let part = entry.entity.iter().find(|part| *part.entity_type == *entity_type.name())?;
        let label = match entity_type {
            EntityType::User => "user-principal",
            EntityType::ClientId | EntityType::Ip => entity_type.name(),
        };
        Some(match &part.entity_name {
            Some(name) => format!("{label} '{name}'"),
            None => format!("the default {label}"),
        })
    });
    java::join(parts, ", ")
}

/// `ClientQuotaEntity.hashCode()`, which is that of a list with one map.
fn entity_hash(entry: &QuotaEntry) -> i32 {
    let part_hashes = entry.entity.iter().map(|part| {
        let name_hash = part.entity_name.as_deref().map_or(0, java::string_hash);
        java::string_hash(&part.entity_type) ^ name_hash
    });
    part_hashes.fold(31, i32::wrapping_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entity_takes_only_its_own_keys() {
        use EntityType::{ClientId, Ip, User};
        #[rustfmt::skip]
        let table: [(&[EntityType], &str, &[&str], &str); 9] = [
            (&[User],           "u", &["producer_byte_rate", "request_percentage"], ""),
            (&[User],           "u", &["SCRAM-SHA-256"],                            ""),
            (&[User],           "",  &["SCRAM-SHA-256"],                            "--entity-default"),
            (&[User],           "u", &["SCRAM-SHA-256", "producer_byte_rate"],      "Cannot alter both"),
            (&[User],           "u", &["connection_creation_rate"],                 "Set(connection_creation_rate)"),
            (&[User, ClientId], "u", &["SCRAM-SHA-512"],                            "for 'clients'"),
            (&[ClientId],       "",  &["consumer_byte_rate"],                       ""),
            (&[Ip],             "",  &["connection_creation_rate"],                 ""),
            (&[Ip],             "",  &["consumer_byte_rate"],                       "Only connection quota"),
        ];
        for (types, name, keys, expected) in table {
            let names = vec![name; types.len()];
            let selection = QuotaSelection { types: types.to_vec(), names, plural: "" };
            let settings = keys.iter().map(|key| ((*key).to_owned(), "1".to_owned())).collect();
            let result = check_keys(&selection, &Changes { settings, deletions: Vec::new() });
            let message = result.err().map(|error| error.to_string()).unwrap_or_default();
            let is_expected =
                message.contains(expected) && message.is_empty() == expected.is_empty();
            assert!(is_expected, "{types:?} {keys:?}: {message}");
        }
    }
}
