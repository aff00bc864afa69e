//! What a fork takes from its snapshot besides the topics, and a restore leaves alone: users, ACLs,
//! tokens, quotas, the highest ids of schemas, and the settings of groups and of clients' metrics.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize, Serializer};

use ottla_metadata::ConfigResourceType::{ClientMetrics, Group};
use ottla_metadata::{HIGHEST_SCHEMA_ID_KEY, Image, is_understood};
use ottla_protocol::records::metadata::MetadataRecord;

/// A snapshot has it as in the metadata log, in base64.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct SetupRecord(pub MetadataRecord);

pub(super) fn setup_records(image: &Image) -> Vec<SetupRecord> {
    image.to_records().filter(is_setup).map(SetupRecord).collect()
}

fn is_setup(record: &MetadataRecord) -> bool {
    match record {
        MetadataRecord::Config(it) => {
            [Group as i8, ClientMetrics as i8].contains(&it.resource_type)
                || *it.name == *HIGHEST_SCHEMA_ID_KEY
        }
        MetadataRecord::AccessControlEntry(_)
        | MetadataRecord::UserScramCredential(_)
        | MetadataRecord::DelegationToken(_)
        | MetadataRecord::ClientQuota(_) => is_understood(record),
        _ => false,
    }
}

impl Serialize for SetupRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = self.0.encode().map_err(serde::ser::Error::custom)?;
        serializer.serialize_str(&STANDARD.encode(bytes))
    }
}

impl TryFrom<String> for SetupRecord {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let record = STANDARD.decode(text).ok().and_then(|it| MetadataRecord::decode(&it).ok());
        record.filter(is_setup).map(Self).ok_or("`setup` has an entry that cannot be read")
    }
}
