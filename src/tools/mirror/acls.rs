//! Copies ACLs, and names the rights and limits that cannot be copied.

use std::collections::BTreeSet;

use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest};

use super::link::{Link, about};
use super::progress::print_warning;
use crate::acls::calls;
use crate::acls::selection::{AclsByResource, ResourceFilter};
use crate::admin::{Admin, RequestTarget};
use crate::{Exception, ToolError, ToolResult, java};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::messages::ottla_mirror::OttlaMirrorResponse;
use ottla_security::acl::{Permission, ResourceType};

const ANONYMOUS: &str = "User:ANONYMOUS";

pub fn ensure_source_has_none(link: &mut Link) -> ToolResult {
    let fact = match describe_if_enabled(&mut link.source) {
        Ok(acls) if acls.is_empty() => return Ok(()),
        Ok(_) => "The source has ACLs",
        Err(_) => "The source does not say whether it has ACLs",
    };
    Err(ToolError::message(format!(
        "{fact}, so the copy might be readable by more users. Add --acls to copy them, or --no-acls to go without."
    )))
}

/// Says so if the source keeps strangers out by other means than ACLs, which no mirror can copy.
pub fn describe_other_protection(link: &mut Link) -> Option<String> {
    let has_no_acls = calls::describe(&mut link.source, None).is_ok_and(|acls| acls.is_empty());
    let fact = match (has_no_acls, link.source_needs_login) {
        (true, _) => "The source has an authorizer, but shows no ACLs",
        (false, true) if *link.principal == *ANONYMOUS => {
            "The source needs a login, and the target does not"
        }
        (false, _) => return None,
    };
    Some(format!(
        "{fact}, so the copy may be readable by more users. IAM policies and role bindings are not \
         copied. Give the target logins and ACLs, or add --no-acls to go without."
    ))
}

fn describe_if_enabled(admin: &mut Admin) -> Result<AclsByResource, Exception> {
    match calls::describe(admin, None) {
        Err(cause) if cause.is(ErrorCode::SecurityDisabled) => Ok(AclsByResource::default()),
        result => result,
    }
}

fn is_copied(resource: &ResourceFilter) -> bool {
    use ResourceType::{Group, Topic, TransactionalId};
    matches!(resource.resource_type, Topic | Group | TransactionalId)
}

/// The ACLs with `permission` that `one` has and `other` lacks.
fn surplus(one: &AclsByResource, other: &AclsByResource, permission: Permission) -> AclsByResource {
    let mut surplus = one.clone();
    surplus.retain(|resource, entries| {
        entries.retain(|it| {
            it.permission == permission && other.get(resource).is_none_or(|all| !all.contains(it))
        });
        is_copied(resource) && !entries.is_empty()
    });
    surplus
}

/// How many ACLs the source has that `--acls` copies, and a line for each that only one side has.
pub fn compare(link: &mut Link) -> Result<(usize, Vec<String>), Exception> {
    let theirs = describe_if_enabled(&mut link.source).map_err(about("At the source"))?;
    let ours = describe_if_enabled(&mut link.target).map_err(about("On the target"))?;
    let mut lines = Vec::new();
    for permission in [Permission::Deny, Permission::Allow] {
        let mut own = surplus(&ours, &theirs, permission);
        own.values_mut().for_each(|entries| entries.retain(|it| *it.principal != *link.principal));
        for (side, acls) in [("source", surplus(&theirs, &ours, permission)), ("target", own)] {
            for (resource, entries) in &acls {
                lines.extend(
                    entries.iter().map(|it| format!("Only the {side} has, on {resource}: {it}")),
                );
            }
        }
    }
    Ok((theirs.iter().filter(|it| is_copied(it.0)).map(|it| it.1.len()).sum(), lines))
}

/// The first [`copy`], which also names what it cannot make equal.
pub fn copy_and_warn(link: &mut Link, target: &OttlaMirrorResponse) -> Result<(), Exception> {
    copy(link)?;
    list_what_stays(link).into_iter().for_each(print_warning);
    if target.allows_everyone_without_acl {
        print_warning(
            "The target has allow.everyone.if.no.acl.found=true, so all its users can read the \
             copy of a topic that has no ACL. Unless the source has that setting too, remove it.",
        );
    }
    Ok(())
}

/// Denials come first and go last, so that no step allows what both sides deny.
pub fn copy(link: &mut Link) -> Result<(), Exception> {
    let theirs = calls::describe(&mut link.source, None)
        .map_err(about("--acls cannot read the source's ACLs"))?;
    let mut ours = calls::describe(&mut link.target, None)
        .map_err(about("--acls needs an authorizer on the target"))?;
    for permission in [Permission::Deny, Permission::Allow] {
        for (resource, entries) in &surplus(&theirs, &ours, permission) {
            calls::create(&mut link.target, resource, entries)?;
        }
    }
    // This user needs more rights on the target than at the source.
    ours.values_mut().for_each(|entries| entries.retain(|it| *it.principal != *link.principal));
    for permission in [Permission::Allow, Permission::Deny] {
        for (resource, entries) in &surplus(&ours, &theirs, permission) {
            calls::delete(&mut link.target, resource, entries)?;
            print_warning(format!(
                "Removed from {resource}, because the source lacks it: {}",
                java::join(entries, ", ")
            ));
        }
    }
    Ok(())
}

type Listing = Result<BTreeSet<String>, Exception>;

pub fn list_what_stays(link: &mut Link) -> Vec<String> {
    let mut lines = Vec::new();
    let kinds = [
        ("SCRAM users", scram_users as fn(&mut Admin) -> Listing),
        ("quotas", quotas),
        ("cluster ACLs", other_acls),
    ];
    for (kind, list) in kinds {
        match list(&mut link.source).and_then(|theirs| Ok(&theirs - &list(&mut link.target)?)) {
            Ok(missing) if missing.is_empty() => {}
            Ok(missing) => lines.push(format!(
                "The target lacks these {kind}, which are not copied:\n  {}",
                java::join(&missing, "\n  ")
            )),
            Err(cause) => lines.push(format!("Cannot compare the {kind}: {}", cause.message)),
        }
    }
    lines
}

fn scram_users(admin: &mut Admin) -> Listing {
    let response = admin.call(
        RequestTarget::Any,
        &DescribeUserScramCredentialsRequest::default().with_users(None),
    )?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    Ok(response.results.iter().map(|it| it.user.escape_debug().to_string()).collect())
}

fn quotas(admin: &mut Admin) -> Listing {
    let response = admin.call(RequestTarget::Any, &DescribeClientQuotasRequest::default())?;
    Exception::check(response.error_code, response.error_message.as_deref())?;
    let mut lines = BTreeSet::new();
    for entry in response.entries.iter().flatten() {
        let parts = entry.entity.iter().map(|it| {
            format!(
                "{} {}",
                it.entity_type,
                it.entity_name.as_deref().unwrap_or("<default>").escape_debug()
            )
        });
        let entity = java::join(BTreeSet::from_iter(parts), ", ");
        lines.extend(entry.values.iter().map(|it| format!("{entity}: {}={}", it.key, it.value)));
    }
    Ok(lines)
}

fn other_acls(admin: &mut Admin) -> Listing {
    let acls = describe_if_enabled(admin)?;
    let others = acls.iter().filter(|(resource, _)| !is_copied(resource));
    Ok(others
        .flat_map(|(resource, entries)| entries.iter().map(move |it| format!("{resource}: {it}")))
        .collect())
}
