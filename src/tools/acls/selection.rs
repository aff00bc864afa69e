//! The resources and ACL entries that a command line names.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::options::Options;
use crate::{ToolResult, java};
use ottla_security::AclOperation::{self, *};
use ottla_security::acl::{
    CLUSTER_NAME, PatternFilter, PatternType, Permission, ResourceType, WILDCARD,
};

const LITERAL: PatternFilter = PatternFilter::Exact(PatternType::Literal);

pub type AclsByResource = BTreeMap<ResourceFilter, BTreeSet<AclEntry>>;

/// Java's `ResourcePattern` and its filter, which print alike.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourceFilter {
    pub resource_type: ResourceType,
    pub name: String,
    pub pattern: PatternFilter,
}

/// Java's `AccessControlEntry`: an ACL without its resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclEntry {
    pub principal: String,
    pub host: String,
    pub operation: AclOperation,
    pub permission: Permission,
}

impl fmt::Display for ResourceFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource_type, name, pattern } = self;
        write!(
            f,
            "ResourcePattern(resourceType={resource_type}, name={name}, patternType={pattern})"
        )
    }
}

impl fmt::Display for AclEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, host, operation, permission } = self;
        write!(f, "(principal={principal}, host={host}, operation={operation}, ")?;
        write!(f, "permissionType={permission})")
    }
}

pub fn pattern(options: &Options) -> ToolResult<PatternFilter> {
    let exact = PatternType::VALUES.iter().copied().map(PatternFilter::Exact);
    let mut patterns = exact.chain([PatternFilter::Any, PatternFilter::Match]);
    let find = |text: &str| patterns.find(|it| it.to_string().eq_ignore_ascii_case(text));
    Ok(options.convert("resource-pattern-type", find)?.unwrap_or(LITERAL))
}

pub fn resources(options: &Options) -> ToolResult<BTreeSet<ResourceFilter>> {
    let pattern = pattern(options)?;
    let mut resources = BTreeSet::new();
    for (option, resource_type) in [
        ("topic", ResourceType::Topic),
        ("group", ResourceType::Group),
        ("transactional-id", ResourceType::TransactionalId),
        ("delegation-token", ResourceType::DelegationToken),
        ("user-principal", ResourceType::User),
    ] {
        for name in options.values(option) {
            let is_verbatim = resource_type == ResourceType::TransactionalId;
            let name = if is_verbatim { name } else { name.trim() }.to_owned();
            resources.insert(ResourceFilter { resource_type, name, pattern });
        }
    }
    // As in Kafka, any other pattern type makes `--cluster` void.
    if pattern == LITERAL && options.has("cluster") {
        resources.insert(cluster());
    }
    Ok(resources)
}

fn cluster() -> ResourceFilter {
    let name = CLUSTER_NAME.to_owned();
    ResourceFilter { resource_type: ResourceType::Cluster, name, pattern: LITERAL }
}

pub fn principals(options: &Options, option: &str) -> ToolResult<BTreeSet<String>> {
    Ok(options.principals(option)?.iter().map(ToString::to_string).collect())
}

/// What `--add` or `--remove` applies to. A resource has no entries if no principal is given.
pub fn acls(options: &Options) -> ToolResult<AclsByResource> {
    let resources = resources(options)?;
    if resources.is_empty() {
        return Err(options.usage_error(
            "You must provide at least one resource: --topic <topic> or --cluster or --group \
             <group> or --delegation-token <Delegation Token ID>",
        ));
    }
    let mut acls = AclsByResource::new();
    if options.has("idempotent") {
        acls.insert(cluster(), entries(options, &[IdempotentWrite])?);
    }
    let has_role = options.count(&["producer", "consumer"]) > 0;
    for resource in resources {
        let operations = match has_role {
            true => role_operations(options, resource.resource_type),
            false => named_operations(options, resource.resource_type)?,
        };
        if !has_role || !operations.is_empty() {
            acls.insert(resource, entries(options, &operations)?);
        }
    }
    Ok(acls)
}

fn role_operations(options: &Options, resource_type: ResourceType) -> Vec<AclOperation> {
    let roles: [(&str, ResourceType, &[AclOperation]); 4] = [
        ("producer", ResourceType::Topic, &[Write, Describe, Create]),
        ("producer", ResourceType::TransactionalId, &[Write, Describe]),
        ("consumer", ResourceType::Topic, &[Read, Describe]),
        ("consumer", ResourceType::Group, &[Read]),
    ];
    let roles = roles.into_iter().filter(|row| options.has(row.0) && row.1 == resource_type);
    roles.flat_map(|row| row.2).copied().collect()
}

/// Unlike Kafka's tool, this also rejects a wrong operation without a principal, where `--remove`
/// would delete all ACLs of the resource.
fn named_operations(
    options: &Options,
    resource_type: ResourceType,
) -> ToolResult<Vec<AclOperation>> {
    let supported = supported_operations(resource_type);
    let parse = |name: &str| {
        let is_named =
            |it: &AclOperation| it.to_string().replace('_', "").eq_ignore_ascii_case(name);
        supported.iter().copied().find(is_named).ok_or_else(|| {
            let names = java::join(supported, ", ");
            options.usage_error(format!(
                "ResourceType {resource_type} only supports operations [{names}]"
            ))
        })
    };
    match options.has("operation") {
        true => options.values("operation").into_iter().map(str::trim).map(parse).collect(),
        false => Ok(vec![All]),
    }
}

fn supported_operations(resource_type: ResourceType) -> &'static [AclOperation] {
    match resource_type {
        ResourceType::Topic => {
            &[All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
        }
        ResourceType::Group => &[All, Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => &[
            All,
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ],
        ResourceType::TransactionalId => &[All, Write, Describe, TwoPhaseCommit],
        ResourceType::DelegationToken => &[All, Describe],
        ResourceType::User => &[All, CreateTokens, DescribeTokens],
    }
}

fn entries(options: &Options, operations: &[AclOperation]) -> ToolResult<BTreeSet<AclEntry>> {
    let mut entries = BTreeSet::new();
    for (permission, principal_option, host_option) in [
        (Permission::Allow, "allow-principal", "allow-host"),
        (Permission::Deny, "deny-principal", "deny-host"),
    ] {
        let hosts =
            if options.has(host_option) { options.values(host_option) } else { vec![WILDCARD] };
        for principal in principals(options, principal_option)? {
            for host in &hosts {
                entries.extend(operations.iter().map(|&operation| AclEntry {
                    principal: principal.clone(),
                    host: host.trim().to_owned(),
                    operation,
                    permission,
                }));
            }
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each resource with the operations of its entries, or the first line of the error.
    fn select(line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::read(super::super::OPTIONS, &words).unwrap();
        let describe = |(resource, entries): (ResourceFilter, BTreeSet<AclEntry>)| {
            let operations = java::join(entries.iter().map(|entry| entry.operation), ",");
            format!("{}:{}={operations}", resource.pattern, resource.name)
        };
        match acls(&options) {
            Ok(acls) => java::join(acls.into_iter().map(describe), " "),
            Err(error) => error.to_string().lines().next().unwrap().to_owned(),
        }
    }

    #[test]
    fn options_select_the_acls_that_kafkas_tool_does() {
        #[rustfmt::skip]
        let table = [
            ("--topic t", "LITERAL:t=ALL"),
            ("--topic t --operation read --operation DescribeConfigs", "LITERAL:t=READ,DESCRIBE_CONFIGS"),
            ("--topic t --allow-host ::1 --allow-host 10.0.0.0/8", "LITERAL:t=ALL,ALL"),
            ("--producer --topic t --group g", "LITERAL:t=WRITE,CREATE,DESCRIBE"),
            ("--producer --consumer --topic t --group g", "LITERAL:t=READ,WRITE,CREATE,DESCRIBE LITERAL:g=READ"),
            ("--producer --idempotent --topic t --transactional-id x --resource-pattern-type Prefixed",
             "PREFIXED:t=WRITE,CREATE,DESCRIBE LITERAL:kafka-cluster=IDEMPOTENT_WRITE PREFIXED:x=WRITE,DESCRIBE"),
            ("--user-principal User:b --operation Read",
             "ResourceType USER only supports operations [ALL, CREATE_TOKENS, DESCRIBE_TOKENS]"),
            ("--topic t --deny-principal b",
             "java.lang.IllegalArgumentException: expected a string in format principalType:principalName but got b"),
        ];
        for (line, expected) in table {
            assert_eq!(select(&format!("--allow-principal User:a {line}")), expected, "{line}");
        }
    }
}
