//! Tests of ACLs, SCRAM credentials, delegation tokens and client quotas in the image.

use uuid::Uuid;

use super::publisher::image_from_records;
use super::*;
use ottla_base::machine::CommitSink;
use ottla_protocol::records::metadata::*;
use ottla_security::acl::{AclBinding, PatternType, Permission, ResourceType};
use ottla_security::quota::{QuotaEntity, QuotaKey};
use ottla_security::sasl::{DelegationToken, ScramCredential, ScramMechanism};
use ottla_security::{AclOperation, Principal};

fn entity() -> QuotaEntity {
    QuotaEntity::UserAndClientId { user: Some("ann".into()), client_id: None }
}

/// One record of each kind, in the order of a snapshot.
fn additions() -> Vec<MetadataRecord> {
    let acl = AclBinding {
        principal: "User:ann".into(),
        host: "*".into(),
        permission: Permission::Deny,
        operation: AclOperation::Write,
        resource_type: ResourceType::Topic,
        resource_name: "orders".into(),
        pattern_type: PatternType::Prefixed,
    };
    let [salt, stored_key, server_key] = ["Salty", "Stored", "Served"].map(Vec::from);
    let credential = ScramCredential { salt, stored_key, server_key, iterations: 4096 };
    let token = DelegationToken {
        id: "token".into(),
        owner: Principal::user("urn:ann"),
        requester: Principal::user("bob"),
        renewers: vec![Principal::user("eve")],
        issue_timestamp_ms: 1,
        max_timestamp_ms: 3,
        expiry_timestamp_ms: 2,
    };
    vec![
        acl_record(Uuid::from_u128(7), &acl),
        credential_record("ann", ScramMechanism::Sha512, &credential),
        token_record(&token),
        quota_record(&entity(), QuotaKey::RequestPercentage, Some(0.5)),
    ]
}

#[test]
fn a_snapshot_restores_everything() {
    let image = image_from_records(&additions());
    assert_eq!(image.to_records().collect::<Vec<_>>(), additions());
    let (source, restored) = (Publisher::new(), Publisher::new());
    source.publish_image(image.clone().into());
    restored.install_snapshot(&source.snapshot(), image.end_offset);
    assert_eq!(*restored.image(), image);
}

#[test]
fn removals_leave_an_empty_image() {
    let mut reversed = quota_record(&entity(), QuotaKey::RequestPercentage, None);
    if let MetadataRecord::ClientQuota(record) = &mut reversed {
        record.entity.reverse();
    }
    let removals = vec![
        RemoveAccessControlEntryRecord { id: Uuid::from_u128(7) }.into(),
        RemoveUserScramCredentialRecord { name: "ann".into(), mechanism: 2 }.into(),
        RemoveDelegationTokenRecord { token_id: "token".into() }.into(),
        reversed,
    ];
    let image = image_from_records(&[additions(), removals].concat());
    assert_eq!(image, Image { end_offset: 8, ..Image::default() });
}

#[test]
fn neither_a_record_nor_the_image_prints_a_key() {
    let text = format!("{:?} {:?}", additions(), image_from_records(&additions()));
    for key in ["Salty", "Stored", "Served"] {
        let numbers = format!("{:?}", key.as_bytes());
        assert!(!text.contains(&format!("\"{key}")) && !text.contains(&numbers), "{text}");
    }
}
