//! ACLs, SCRAM credentials, delegation tokens and client quotas in the image, and their records.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use uuid::Uuid;

use super::image::Image;
use ottla_protocol::records::metadata::{
    AccessControlEntryRecord, ClientQuotaRecord, DelegationTokenRecord, EntityData, MetadataRecord,
    UserScramCredentialRecord,
};
use ottla_protocol::wire::SecretBytes;
use ottla_security::acl::{AclBinding, AclSet, PatternType, Permission, ResourceType};
use ottla_security::quota::{EntityType, QuotaEntity, QuotaKey, QuotaTable};
use ottla_security::sasl::{DelegationToken, ScramCredential, ScramMechanism};
use ottla_security::{AclOperation, Principal};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct SecurityImage {
    acls: AclSet,
    pub(super) credentials: OrdMap<(Arc<str>, ScramMechanism), Arc<ScramCredential>>,
    pub(super) tokens: OrdMap<Arc<str>, Arc<DelegationToken>>,
    quotas: QuotaTable,
}

impl Image {
    pub fn acls(&self) -> &AclSet {
        &self.security.acls
    }

    pub fn quotas(&self) -> &QuotaTable {
        &self.security.quotas
    }

    pub fn scram_credential(
        &self,
        name: &str,
        mechanism: ScramMechanism,
    ) -> Option<&Arc<ScramCredential>> {
        self.security.credentials.get(&(Arc::from(name), mechanism))
    }

    /// The name of each SCRAM credential's user, in ascending order. A user may have two.
    pub fn scram_users(&self) -> impl Iterator<Item = &Arc<str>> {
        self.security.credentials.keys().map(|(name, _)| name)
    }

    /// A token stays in the image for a while after it has expired.
    pub fn token(&self, id: &str) -> Option<&Arc<DelegationToken>> {
        self.security.tokens.get(id)
    }

    /// All delegation tokens, ordered by id.
    pub fn tokens(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.security.tokens.values()
    }

    /// The records that rebuild the ACLs, SCRAM credentials, tokens and quotas.
    pub fn security_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let acls = self.acls().iter().map(|(id, binding)| acl_record(id, binding));
        let credentials = self.security.credentials.iter();
        let credentials =
            credentials.map(|((name, mechanism), it)| credential_record(name, *mechanism, it));
        let tokens = self.tokens().map(|token| token_record(token));
        let quotas = self.quotas().iter().flat_map(|(entity, values)| {
            values.iter().map(move |(key, value)| quota_record(entity, key, Some(value)))
        });
        acls.chain(credentials).chain(tokens).chain(quotas)
    }

    /// Whether `record` adds an ACL, credential, token or quota, instead of changing or removing one.
    pub fn is_enlarged_by(&self, record: &MetadataRecord) -> bool {
        match record {
            MetadataRecord::AccessControlEntry(_) => true,
            MetadataRecord::UserScramCredential(record) => {
                ScramMechanism::from_code(record.mechanism)
                    .is_some_and(|it| self.scram_credential(&record.name, it).is_none())
            }
            MetadataRecord::DelegationToken(record) => self.token(&record.token_id).is_none(),
            MetadataRecord::ClientQuota(record) if !record.remove => to_entity(record)
                .is_some_and(|entity| self.quotas().values(&entity).iter().next().is_none()),
            _ => false,
        }
    }
}

/// Whether every code and name in an ACL, credential, token or quota means something to this
/// version. Only a record that another program wrote can fail this.
pub fn is_understood(record: &MetadataRecord) -> bool {
    SecurityImage::default().apply(record).is_some()
}

impl SecurityImage {
    /// Returns `None` and changes nothing if the record is not understood. Records about other
    /// subjects are ignored.
    pub(super) fn apply(&mut self, record: &MetadataRecord) -> Option<()> {
        match record {
            MetadataRecord::AccessControlEntry(record) => {
                self.acls.insert(record.id, to_binding(record)?);
            }
            MetadataRecord::RemoveAccessControlEntry(record) => {
                self.acls.remove(record.id);
            }
            MetadataRecord::UserScramCredential(record) => {
                let key = (record.name.clone(), ScramMechanism::from_code(record.mechanism)?);
                self.credentials.insert(key, Arc::new(to_credential(record)));
            }
            MetadataRecord::RemoveUserScramCredential(record) => {
                let key = (record.name.clone(), ScramMechanism::from_code(record.mechanism)?);
                self.credentials.remove(&key);
            }
            MetadataRecord::DelegationToken(record) => {
                self.tokens.insert(record.token_id.clone(), Arc::new(to_token(record)?));
            }
            MetadataRecord::RemoveDelegationToken(record) => {
                self.tokens.remove(&record.token_id);
            }
            MetadataRecord::ClientQuota(record) => {
                let (entity, key) = (to_entity(record)?, QuotaKey::from_name(&record.key)?);
                match record.remove {
                    true => self.quotas.remove(&entity, key),
                    false => self.quotas.set(entity, key, record.value),
                }
            }
            _ => {}
        }
        Some(())
    }
}

fn to_binding(record: &AccessControlEntryRecord) -> Option<AclBinding> {
    Some(AclBinding {
        resource_type: ResourceType::from_code(record.resource_type)?,
        resource_name: record.resource_name.clone(),
        pattern_type: PatternType::from_code(record.pattern_type)?,
        principal: record.principal.clone(),
        host: record.host.clone(),
        operation: AclOperation::from_code(record.operation)?,
        permission: Permission::from_code(record.permission_type)?,
    })
}

pub fn acl_record(id: Uuid, binding: &AclBinding) -> MetadataRecord {
    MetadataRecord::AccessControlEntry(AccessControlEntryRecord {
        id,
        resource_type: binding.resource_type as i8,
        resource_name: binding.resource_name.clone(),
        pattern_type: binding.pattern_type as i8,
        principal: binding.principal.clone(),
        host: binding.host.clone(),
        operation: binding.operation as i8,
        permission_type: binding.permission as i8,
    })
}

fn to_credential(record: &UserScramCredentialRecord) -> ScramCredential {
    ScramCredential {
        salt: record.salt.0.to_vec(),
        stored_key: record.stored_key.0.to_vec(),
        server_key: record.server_key.0.to_vec(),
        iterations: record.iterations,
    }
}

pub fn credential_record(
    name: &str,
    mechanism: ScramMechanism,
    credential: &ScramCredential,
) -> MetadataRecord {
    let secret = |bytes: &[u8]| SecretBytes(Bytes::copy_from_slice(bytes));
    MetadataRecord::UserScramCredential(UserScramCredentialRecord {
        name: name.into(),
        mechanism: mechanism.code(),
        salt: secret(&credential.salt),
        stored_key: secret(&credential.stored_key),
        server_key: secret(&credential.server_key),
        iterations: credential.iterations,
    })
}

fn to_token(record: &DelegationTokenRecord) -> Option<DelegationToken> {
    Some(DelegationToken {
        id: record.token_id.clone(),
        owner: Principal::parse(&record.owner)?,
        requester: Principal::parse(&record.requester)?,
        renewers: record.renewers.iter().map(|it| Principal::parse(it)).collect::<Option<_>>()?,
        issue_timestamp_ms: record.issue_timestamp,
        max_timestamp_ms: record.max_timestamp,
        expiry_timestamp_ms: record.expiration_timestamp,
    })
}

pub fn token_record(token: &DelegationToken) -> MetadataRecord {
    MetadataRecord::DelegationToken(DelegationTokenRecord {
        owner: token.owner.to_string().into(),
        requester: token.requester.to_string().into(),
        renewers: token.renewers.iter().map(|renewer| renewer.to_string().into()).collect(),
        issue_timestamp: token.issue_timestamp_ms,
        max_timestamp: token.max_timestamp_ms,
        expiration_timestamp: token.expiry_timestamp_ms,
        token_id: token.id.clone(),
    })
}

fn to_entity(record: &ClientQuotaRecord) -> Option<QuotaEntity> {
    let to_part =
        |it: &EntityData| Some((EntityType::from_name(&it.entity_type)?, it.entity_name.clone()));
    QuotaEntity::from_parts(record.entity.iter().map(to_part).collect::<Option<Vec<_>>>()?)
}

/// A `value` of `None` removes the quota.
pub fn quota_record(entity: &QuotaEntity, key: QuotaKey, value: Option<f64>) -> MetadataRecord {
    let parts = entity.parts().map(|(entity_type, name)| EntityData {
        entity_type: entity_type.name().into(),
        entity_name: name.clone(),
    });
    MetadataRecord::ClientQuota(ClientQuotaRecord {
        entity: parts.collect(),
        key: key.name().into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    })
}
