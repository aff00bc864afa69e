//! The cases of `instructions` that check a right among 10 000 ACLs.

use ottla_base::env::Clock;
use ottla_security::acl::{
    AclBinding, AclSet, PatternType, Permission, ResourceType, StandardAuthorizer,
};
use ottla_security::{AclOperation, Authorizer, ClientIdentity, Principal, Resource};

const ACLS: usize = 10_000;

/// Each user has one ACL. Users and topics take turns, so that a check finds little in the cache.
/// Prints the time of a check, which means something only outside of valgrind.
pub fn run_case(shape: &str, checks: u64) -> Result<(), String> {
    let (pattern_type, topics) = match shape {
        "literal" => (PatternType::Literal, ACLS),
        "prefix" => (PatternType::Prefixed, ACLS),
        "shared" => (PatternType::Literal, 1),
        other => return Err(format!("unknown shape `{other}`")),
    };
    let mut acls = AclSet::default();
    let grant = |number: usize| {
        let topic = format!("orders.region-{}.events", number % topics);
        let principal = Principal::user(format!("service-{number}"));
        let acl = AclBinding {
            resource_name: topic.as_str().into(),
            resource_type: ResourceType::Topic,
            pattern_type,
            principal: principal.to_string().into(),
            host: "*".into(),
            operation: AclOperation::Write,
            permission: Permission::Allow,
        };
        acls.insert(uuid::Uuid::from_u128(number as u128), acl);
        (ClientIdentity { principal, host: [10, 0, 0, 1].into() }, topic)
    };
    let requests: Vec<_> = (0..ACLS).map(grant).collect();
    let clock = Clock::real();
    let authorizer = StandardAuthorizer::new(["User:admin"], false, clock.clone());
    authorizer.set_acls(&acls);
    let start = clock.now();
    for (client, topic) in requests.iter().cycle().take(checks as usize) {
        if !authorizer.allows(client, AclOperation::Write, Resource::Topic(topic)) {
            return Err(format!("{} may not write to {topic}", client.principal));
        }
    }
    println!("{} ns per check", (clock.now() - start).as_nanos() / u128::from(checks.max(1)));
    Ok(())
}
