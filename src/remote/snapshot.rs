//! The cluster's metadata in the bucket. Secrets have a folder of their own, so that a policy of the
//! store can keep readers out of it.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::Xxh3Default;

use crate::manifest::{Entry, ObjectKind, shows_a_swap, version_in_name};
use crate::object::{RemoteError, crc_of_key, encode, get_message};
use crate::owner::{Bucket, Owner};
use crate::store::{Precondition, SECRETS_FOLDER, StoreError};
use ottla_base::env::Random;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_protocol::wire::EncodeError;

const PART_BYTES: usize = if cfg!(any(test, feature = "testing")) { 4 << 10 } else { 4 << 20 };

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SnapshotFolder {
    Metadata,
    Secrets,
}

impl SnapshotFolder {
    fn of(record: &MetadataRecord) -> Self {
        match record {
            MetadataRecord::UserScramCredential(_) | MetadataRecord::DelegationToken(_) => {
                Self::Secrets
            }
            _ => Self::Metadata,
        }
    }

    fn path(self) -> &'static str {
        match self {
            Self::Metadata => "metadata/",
            Self::Secrets => SECRETS_FOLDER,
        }
    }
}

/// Names the parts of a snapshot. As with chunks, only the swap from the version in a name may add it.
#[derive(Clone, PartialEq, Message)]
pub struct Snapshot {
    #[prost(string, repeated, tag = "1")]
    keys: Vec<String>,
    /// Tells whether anything has changed.
    #[prost(fixed64, tag = "2")]
    digest: u64,
}

#[derive(Message)]
struct Part {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    records: Vec<Bytes>,
}

/// A snapshot that is ready to be put.
pub struct SnapshotDraft {
    parts: Vec<(SnapshotFolder, Part)>,
    digest: u64,
}

impl SnapshotDraft {
    pub fn new(records: impl Iterator<Item = MetadataRecord>) -> Result<Self, EncodeError> {
        let (mut parts, mut hasher) = (Vec::<(SnapshotFolder, Part)>::new(), Xxh3Default::new());
        let mut part_bytes = 0;
        for record in records {
            let (folder, bytes) = (SnapshotFolder::of(&record), record.encode()?);
            hasher.update(&bytes);
            part_bytes += bytes.len();
            match parts.last_mut().filter(|it| it.0 == folder && part_bytes <= PART_BYTES) {
                Some((_, part)) => part.records.push(bytes),
                None => {
                    part_bytes = bytes.len();
                    parts.push((folder, Part { records: vec![bytes] }));
                }
            }
        }
        Ok(Self { parts, digest: hasher.digest() })
    }

    pub fn equals(&self, snapshot: &Snapshot) -> bool {
        self.digest == snapshot.digest
    }
}

impl Bucket {
    /// Fails if the bucket has only lost its object `cluster`. A new owner would delete the metadata.
    pub async fn check_unused(&self) -> Result<(), RemoteError> {
        let path = SnapshotFolder::Metadata.path();
        if shows_a_swap(&self.0.list(path).await?) && self.owner().await?.0.is_none() {
            let problem =
                "is of an earlier cluster; put the object `cluster` back, or give another prefix";
            return Err(RemoteError::unreadable(path, problem));
        }
        Ok(())
    }

    /// The result counts once it has been swapped into the object `cluster` of `version`.
    pub async fn put_snapshot(
        &self,
        draft: SnapshotDraft,
        version: u64,
        random: &Random,
    ) -> Result<Snapshot, StoreError> {
        let mut keys = Vec::new();
        for (folder, part) in draft.parts {
            let entry = Entry { version, random: random.next_u64(), ..Entry::default() };
            let key = folder.path().to_owned() + &entry.name(ObjectKind::Records);
            self.0.put(&key, vec![encode(&part, crc_of_key(&key))], Precondition::None).await?;
            keys.push(key);
        }
        Ok(Snapshot { keys, digest: draft.digest })
    }

    pub async fn read_snapshot(
        &self,
        snapshot: &Snapshot,
        folder: SnapshotFolder,
    ) -> Result<Vec<MetadataRecord>, RemoteError> {
        let mut records = Vec::new();
        for key in snapshot.keys.iter().filter(|key| key.starts_with(folder.path())) {
            let part: Option<Part> = get_message(&*self.0, key).await?.0;
            for bytes in part.ok_or_else(|| RemoteError::Missing(key.clone()))?.records {
                let record = MetadataRecord::decode(&bytes);
                records.push(
                    record.map_err(|_| RemoteError::unreadable(key, "is of a later release"))?,
                );
            }
        }
        Ok(records)
    }

    /// Whether all parts of `snapshot` are still there.
    pub async fn has_snapshot(&self, snapshot: &Snapshot) -> Result<bool, StoreError> {
        let keys = self.list_parts().await?;
        Ok(snapshot.keys.iter().all(|key| keys.contains_key(key)))
    }

    /// Each key with the version in its name.
    async fn list_parts(&self) -> Result<BTreeMap<String, u64>, StoreError> {
        let mut parts = BTreeMap::new();
        for path in [SnapshotFolder::Metadata, SnapshotFolder::Secrets].map(SnapshotFolder::path) {
            let names = self.0.list(path).await?;
            parts.extend(
                names.iter().filter_map(|it| Some((format!("{path}{it}"), version_in_name(it)?))),
            );
        }
        Ok(parts)
    }

    /// Deletes the parts that `owner`, which has landed, has left behind.
    pub async fn sweep_snapshots(&self, owner: &Owner) -> Result<(), StoreError> {
        let mut parts = self.list_parts().await?;
        parts.retain(|key, version| *version < owner.version && !owner.snapshot.keys.contains(key));
        let garbage = Vec::from_iter(parts.into_keys());
        if garbage.is_empty() { Ok(()) } else { self.0.delete(garbage).await }
    }
}
