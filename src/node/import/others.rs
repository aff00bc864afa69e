//! Metadata that Ottla does not serve: as long as some of it counts, a directory is refused.

use std::collections::BTreeMap;

use crate::protocol::records::metadata::{ClientQuotaRecord, KafkaOnlyRecord};

/// What counts now, each thing by its key, under the name that people are told.
#[derive(Debug, Default)]
pub struct UnsupportedMetadata {
    by_category: BTreeMap<&'static str, BTreeMap<Vec<u8>, ExpiryMs>>,
}

/// When something ends by itself, in milliseconds since the Unix epoch; `None`: never.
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
                let until = Some(token.expiration_timestamp);
                self.add(TOKENS, token.token_id.as_bytes(), until);
            }
            KafkaOnlyRecord::RemoveDelegationToken(token) => {
                self.remove(TOKENS, token.token_id.as_bytes());
            }
            // One node is its only controller, and what came of ZooKeeper is in other records.
            KafkaOnlyRecord::RegisterController(_)
            | KafkaOnlyRecord::UnregisterController(_)
            | KafkaOnlyRecord::ZkMigrationState(_) => {}
            // They say which records count: who reads the log sees to it.
            KafkaOnlyRecord::BeginTransaction(_)
            | KafkaOnlyRecord::EndTransaction(_)
            | KafkaOnlyRecord::AbortTransaction(_) => {}
        }
    }

    /// How many of what there are at `now_ms`, for people to read; `None`: nothing is left.
    pub fn describe_active(&self, now_ms: i64) -> Option<String> {
        let counts = |until: &&ExpiryMs| until.is_none_or(|until| until > now_ms);
        let left: Vec<String> = self
            .by_category
            .iter()
            .map(|(what, all)| (what, all.values().filter(counts).count()))
            .filter(|(_, count)| *count > 0)
            .map(|(what, count)| format!("{count} {what}"))
            .collect();
        (!left.is_empty()).then(|| left.join(", "))
    }

    fn add(&mut self, what: &'static str, key: &[u8], until: ExpiryMs) {
        self.by_category.entry(what).or_default().insert(key.to_vec(), until);
    }

    fn remove(&mut self, what: &'static str, key: &[u8]) {
        if let Some(all) = self.by_category.get_mut(what) {
            all.remove(key);
        }
    }
}

fn credential_key(user: &str, mechanism: i8) -> Vec<u8> {
    format!("{mechanism} {user}").into_bytes()
}

/// The order of a quota's entities means nothing.
fn quota_key(quota: &ClientQuotaRecord) -> Vec<u8> {
    let entities = quota.entity.iter();
    let mut entities: Vec<_> = entities.map(|of| (&of.entity_type, &of.entity_name)).collect();
    entities.sort_unstable();
    format!("{:?} {entities:?}", quota.key).into_bytes()
}
