//! The ACL, SCRAM user and quota that a fixture has from format 4 on.

use super::snapshot::Snapshot;
use crate::broker::settings::Settings;
use crate::support::client::Client;
use serde_json::json;

/// A fixture whose snapshot has this key is opened with an authorizer.
pub const ACLS_KEY: &str = "ACLs";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const SECURITY_DISABLED: i64 = 54;

pub fn enable_authorizer(settings: &mut Settings) {
    settings.properties.insert("authorizer.class.name".into(), AUTHORIZER.into());
    settings.properties.insert("super.users".into(), "User:ANONYMOUS".into());
}

pub fn populate(client: &mut Client) -> Result<(), String> {
    let acl = json!({
        "resourceType": 2, "resourceName": "of-", "resourcePatternType": 4,
        "principal": "User:reader", "host": "*", "operation": 3, "permissionType": 3,
    });
    let user = json!({
        "name": "reader", "mechanism": 2, "iterations": 8192, "salt": "73616c74",
        "saltedPassword": "0102",
    });
    let quota = json!({
        "entity": [{ "entityType": "user", "entityName": "reader" }],
        "ops": [{ "key": "consumer_byte_rate", "value": 1024 }],
    });
    let changes = [
        ("CreateAcls", 3, "results", json!({ "creations": [acl] })),
        ("AlterUserScramCredentials", 0, "results", json!({ "upsertions": [user] })),
        ("AlterClientQuotas", 1, "entries", json!({ "entries": [quota] })),
    ];
    for (api, version, list, request) in changes {
        let response = client.call(api, version, request)?;
        if response[list][0]["errorCode"] != 0 {
            return Err(format!("{api}: {response}"));
        }
    }
    Ok(())
}

/// Adds nothing without an authorizer, which leaves the snapshots of earlier formats as they are.
pub fn capture(client: &mut Client, snapshot: &mut Snapshot) -> Result<(), String> {
    let every_acl = json!({
        "resourceTypeFilter": 1, "resourceNameFilter": null, "patternTypeFilter": 1,
        "principalFilter": null, "hostFilter": null, "operation": 1, "permissionType": 1,
    });
    let acls = client.call("DescribeAcls", 3, every_acl)?;
    if acls["errorCode"] == SECURITY_DISABLED {
        return Ok(());
    }
    let users = client.call("DescribeUserScramCredentials", 0, json!({ "users": null }))?;
    let quotas = client.call("DescribeClientQuotas", 1, json!({ "components": [] }))?;
    snapshot.insert(ACLS_KEY.into(), acls["resources"].clone());
    snapshot.insert("SCRAM users".into(), users["results"].clone());
    snapshot.insert("quotas".into(), quotas["entries"].clone());
    Ok(())
}
