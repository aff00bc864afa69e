//! Tracks metadata that Ottla does not support. A directory is rejected while any of it is active.

use std::collections::BTreeMap;

use crate::protocol::records::metadata::{ClientQuotaRecord, KafkaOnlyRecord};

/// The existing unsupported items, by the category name shown to the operator and then by key.
#[derive(Debug, Default)]
pub struct UnsupportedMetadata {
    by_category: BTreeMap<&'static str, BTreeMap<Vec<u8>, ExpiryMs>>,
}

/// When an item expires, in milliseconds since the Unix epoch, or `None` if it never does.
type ExpiryMs = Option<i64>;

const ACLS: &str = "ACLs";
const SCRAM_CREDENTIALS: &str = "SCRAM credentials";
const QUOTAS: &str = "client quotas";
const TOKENS: &str = "delegation tokens";

impl UnsupportedMetadata {
    pub fn apply(&mut self, record: &KafkaOnlyRecord) {
        match record {
            KafkaOnlyRecord::AccessControlEntry(acl) => self.add(ACLS, acl.id.as_bytes(), None),
            KafkaOnlyRecord::RemoveAccessControlEntry(acl) => self.remove(ACLS, acl.id.as_bytes()),
            KafkaOnlyRecord::UserScramCredential(user) => {
                self.add(SCRAM_CREDENTIALS, &credential_key(&user.name, user.mechanism), None);
            }
            KafkaOnlyRecord::RemoveUserScramCredential(user) => {
                self.remove(SCRAM_CREDENTIALS, &credential_key(&user.name, user.mechanism));
            }
            KafkaOnlyRecord::ClientQuota(quota) if quota.remove => {
                self.remove(QUOTAS, &quota_key(quota));
            }
            KafkaOnlyRecord::ClientQuota(quota) => self.add(QUOTAS, &quota_key(quota), None),
            KafkaOnlyRecord::DelegationToken(token) => {
                let expiry_ms = Some(token.expiration_timestamp);
                self.add(TOKENS, token.token_id.as_bytes(), expiry_ms);
            }
            KafkaOnlyRecord::RemoveDelegationToken(token) => {
                self.remove(TOKENS, token.token_id.as_bytes());
            }
            // Metadata that was migrated from ZooKeeper is in ordinary records.
            KafkaOnlyRecord::ZkMigrationState(_) => {}
            // `KafkaLogReplay` handles transaction boundaries.
            KafkaOnlyRecord::BeginTransaction(_)
            | KafkaOnlyRecord::EndTransaction(_)
            | KafkaOnlyRecord::AbortTransaction(_) => {}
        }
    }

    /// Summarises the items active at `now_ms`, such as "2 ACLs". Returns `None` if there are none.
    pub fn describe_active(&self, now_ms: i64) -> Option<String> {
        let is_active =
            |expiry_ms: &&ExpiryMs| expiry_ms.is_none_or(|expiry_ms| expiry_ms > now_ms);
        let summaries: Vec<String> = self
            .by_category
            .iter()
            .map(|(category, items)| (category, items.values().filter(is_active).count()))
            .filter(|(_, count)| *count > 0)
            .map(|(category, count)| format!("{count} {category}"))
            .collect();
        (!summaries.is_empty()).then(|| summaries.join(", "))
    }

    fn add(&mut self, category: &'static str, key: &[u8], expiry_ms: ExpiryMs) {
        self.by_category.entry(category).or_default().insert(key.to_vec(), expiry_ms);
    }

    fn remove(&mut self, category: &'static str, key: &[u8]) {
        if let Some(items) = self.by_category.get_mut(category) {
            items.remove(key);
        }
    }
}

fn credential_key(user: &str, mechanism: i8) -> Vec<u8> {
    format!("{mechanism} {user}").into_bytes()
}

/// Builds a key that does not depend on the order of the quota's entities.
fn quota_key(quota: &ClientQuotaRecord) -> Vec<u8> {
    let entities = quota.entity.iter();
    let mut entities: Vec<_> =
        entities.map(|entity| (&entity.entity_type, &entity.entity_name)).collect();
    entities.sort_unstable();
    format!("{:?} {entities:?}", quota.key).into_bytes()
}
