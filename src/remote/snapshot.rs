//! The cluster's metadata in the bucket. Secrets have a folder of their own, so that a policy of the
//! store can keep readers out of it.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::Xxh3Default;

use crate::manifest::{Entry, ObjectKind, shows_a_swap};
use crate::object::{RemoteError, crc_of_key, encode, get_message};
use crate::owner::{Bucket, Owner};
use crate::past::{GenerationName, PastNames, PointName};
use crate::store::{Precondition, SECRETS_FOLDER, StoreError};
use crate::sweep::{Keeping, is_between_points, version_of};
use ottla_base::env::Random;
use ottla_config::{Moment, RestoredAccess};
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_protocol::wire::EncodeError;

pub(crate) const METADATA_FOLDER: &str = "metadata/";
/// The type of the settings that have the highest schema ids.
const BROKER_LOGGER: i8 = 8;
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
            Self::Metadata => METADATA_FOLDER,
            Self::Secrets => SECRETS_FOLDER,
        }
    }
}

pub fn is_about_access(record: &MetadataRecord) -> bool {
    matches!(
        record,
        MetadataRecord::AccessControlEntry(_)
            | MetadataRecord::UserScramCredential(_)
            | MetadataRecord::DelegationToken(_)
            | MetadataRecord::ClientQuota(_)
    )
}

/// Clients may still have the later ids, so these never go back.
fn is_about_ids(record: &MetadataRecord) -> bool {
    match record {
        MetadataRecord::Config(it) => it.resource_type == BROKER_LOGGER,
        record => matches!(record, MetadataRecord::ProducerIds(_)),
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

    /// The records in `folder` that a restore to `moment` gets.
    pub async fn read_snapshot_at(
        &self,
        owner: &Owner,
        folder: SnapshotFolder,
        moment: Option<Moment>,
        access: RestoredAccess,
    ) -> Result<Vec<MetadataRecord>, RemoteError> {
        let Some(moment) = moment else { return self.read_snapshot(&owner.snapshot, folder).await };
        let earlier = self.owner_at(owner, moment).await?;
        let mut records = self.read_snapshot(&earlier.snapshot, folder).await?;
        let newest = match (self.read_snapshot(&owner.snapshot, folder).await, access) {
            // This is a way around lost metadata.
            (Err(error), RestoredAccess::Point) if error.is_loss() => return Ok(records),
            (result, _) => result?,
        };
        let is_newest = |it: &MetadataRecord| {
            is_about_ids(it) || (access == RestoredAccess::Newest && is_about_access(it))
        };
        records.retain(|it| !is_newest(it));
        records.extend(newest.into_iter().filter(is_newest));
        Ok(records)
    }

    /// Keeps `owner` as a point, before a swap at `until_ms` replaces its snapshot.
    pub async fn keep_point(&self, owner: &Owner, until_ms: i64) -> Result<(), StoreError> {
        let name = PointName { version: owner.version, since_ms: owner.since_ms, until_ms };
        self.keep(owner, &name.text()).await
    }

    /// Keeps `owner` until an operator purges its generation.
    pub async fn keep_generation(&self, owner: &Owner) -> Result<(), StoreError> {
        let name = GenerationName { version: owner.version, generation: owner.generation };
        self.keep(owner, &name.text()).await
    }

    async fn keep(&self, owner: &Owner, name: &str) -> Result<(), StoreError> {
        let key = format!("{METADATA_FOLDER}{name}");
        self.0.put(&key, vec![encode(owner, crc_of_key(&key))], Precondition::None).await.map(drop)
    }

    /// Whether all parts of `snapshot` are still there.
    pub async fn has_snapshot(&self, snapshot: &Snapshot) -> Result<bool, StoreError> {
        let keys = self.list_parts().await?;
        Ok(snapshot.keys.iter().all(|key| keys.contains(key)))
    }

    /// The keys of the parts, and of the points and generations.
    async fn list_parts(&self) -> Result<BTreeSet<String>, StoreError> {
        let mut keys = BTreeSet::new();
        for path in [SnapshotFolder::Metadata, SnapshotFolder::Secrets].map(SnapshotFolder::path) {
            keys.extend(self.0.list(path).await?.iter().map(|name| format!("{path}{name}")));
        }
        Ok(keys)
    }

    /// Deletes what `owner`, which has landed, has left behind and is not `keeping`.
    pub async fn sweep_snapshots(
        &self,
        owner: &Owner,
        keeping: Keeping,
    ) -> Result<(), RemoteError> {
        let name_of = |key: &String| key.rsplit('/').next().unwrap_or_default().to_owned();
        let mut garbage = self.list_parts().await?;
        let past = PastNames::among(&Vec::from_iter(garbage.iter().map(name_of)));
        garbage.retain(|key| {
            version_of(&name_of(key)).is_some_and(|it| it < owner.version)
                && !owner.snapshot.keys.contains(key)
        });
        let oldest = past.oldest_point(keeping.points(), owner.since_ms);
        if let Some(PointName { version, .. }) = oldest {
            garbage.retain(|key| !is_between_points(&name_of(key), version, owner.kept_version));
        }
        let generations =
            past.generations.values().filter(|it| keeping.has_generation(it.generation));
        let kept = generations.map(|it| (it.text(), it.version));
        for (name, version) in Vec::from_iter(kept.chain(oldest.map(|it| (it.text(), it.version))))
        {
            garbage.remove(&format!("{METADATA_FOLDER}{name}"));
            match self.kept_owner(&name).await {
                Err(error) if error.is_loss() => {
                    garbage.retain(|key| version_of(&name_of(key)) >= Some(version))
                }
                kept => kept?.snapshot.keys.iter().for_each(|key| _ = garbage.remove(key)),
            }
        }
        if !garbage.is_empty() {
            self.0.delete(Vec::from_iter(garbage)).await?;
        }
        Ok(())
    }
}
