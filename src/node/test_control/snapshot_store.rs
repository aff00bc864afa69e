//! A snapshot on disk: `NAME/snapshot.json`, and the logs' files in a folder that it names.
//!
//! That folder never changes once the manifest names it, and the manifest is replaced by a rename.
//! So a reader, even in another process, finds a whole snapshot or files that are missing.
//! All functions block on the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::TestError;
use super::setup::SetupRecord;
use ottla_base::common::{LeaderEpoch, Offset, TopicId};
use ottla_base::env::{Env, Files, OpenMode, try_map_parallel};
use ottla_config::{KeyDialect, TopicConfig};
use ottla_controller::check_topic_name;
use ottla_metadata::{Configs, METADATA_TOPIC, is_internal_topic};
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_protocol::records::share_state::{ShareState, StateBatch};
use ottla_storage::{LogSnapshot, SnapshotDir};

const MANIFEST_NAME: &str = "snapshot.json";
const MANIFEST_BYTES_MAX: u64 = 1 << 30;
pub(super) const FORMAT: u32 = 1;
/// Leaves room for the epochs and the producer ids that follow.
const LEADER_EPOCH_MAX: i32 = 1 << 30;
const PRODUCER_ID_MAX: i64 = 1 << 62;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Manifest {
    pub format: u32,
    /// The name of the folder with the logs' files.
    pub folder: String,
    pub node_count: usize,
    pub next_producer_id: i64,
    pub topics: Vec<TopicEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub setup: Vec<SetupRecord>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TopicEntry {
    pub name: String,
    pub id: String,
    pub replication_factor: usize,
    pub configs: Configs,
    pub partitions: Vec<PartitionEntry>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PartitionEntry {
    pub leader_epoch: i32,
    pub log: LogSnapshot,
    /// By group.
    pub offsets: BTreeMap<String, OffsetEntry>,
    /// By share group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shares: BTreeMap<String, ShareEntry>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ShareEntry {
    start_offset: Offset,
    delivery_complete_count: i32,
    /// The first offset, the last offset, the state and the delivery count of each range.
    batches: Vec<(Offset, Offset, i8, i16)>,
}

impl ShareEntry {
    pub fn new(state: &ShareState) -> Self {
        let ShareState { start_offset, delivery_complete_count, .. } = *state;
        let to_tuple = |it: &StateBatch| {
            (it.first_offset, it.last_offset, it.delivery_state, it.delivery_count)
        };
        let batches = state.batches.iter().map(to_tuple).collect();
        Self { start_offset, delivery_complete_count, batches }
    }

    /// The state epoch is the restoring coordinator's to choose.
    pub fn to_state(&self) -> ShareState {
        let Self { start_offset, delivery_complete_count, .. } = *self;
        let batches = Vec::from_iter(self.batches.iter().map(|batch| {
            let (first_offset, last_offset, delivery_state, delivery_count) = *batch;
            StateBatch { first_offset, last_offset, delivery_state, delivery_count }
        }));
        ShareState { state_epoch: -1, start_offset, delivery_complete_count, batches }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OffsetEntry {
    pub offset: Offset,
    pub leader_epoch: i32,
    pub metadata: String,
}

/// What every format's manifest begins with.
#[derive(Deserialize)]
struct ManifestHead {
    format: u32,
    folder: String,
}

pub(super) struct Snapshot {
    pub manifest: Manifest,
    pub logs: SnapshotDir,
}

fn explain(operation: &str, path: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("cannot {operation} `{}`: {error}", path.display())
}

/// The names of the whole snapshots in `dir`.
pub(super) fn names(files: &Files, dir: &Path) -> impl Iterator<Item = String> {
    let names = files.list(dir).into_iter().flatten().map(|entry| entry.name);
    names.filter(|name| matches!(exists(files, &dir.join(name)), Ok(true)))
}

fn read_manifest(files: &Files, dir: &Path) -> io::Result<Vec<u8>> {
    files.read_regular(&dir.join(MANIFEST_NAME), MANIFEST_BYTES_MAX)
}

fn current_folder(files: &Files, dir: &Path) -> io::Result<String> {
    Ok(serde_json::from_slice::<ManifestHead>(&read_manifest(files, dir)?)?.folder)
}

pub(super) fn exists(files: &Files, dir: &Path) -> Result<bool, TestError> {
    has_file(files, &dir.join(MANIFEST_NAME))
}

pub(super) fn has_file(files: &Files, path: &Path) -> Result<bool, TestError> {
    files.try_exists(path).map_err(explain("stat", path)).map_err(TestError::Failure)
}

/// Creates an empty folder for the logs of a new snapshot in `dir`.
pub(super) fn create_folder(env: &Env, dir: &Path) -> Result<SnapshotDir, String> {
    let path = dir.join(env.random.uuid().simple().to_string());
    env.files.create_dir_all(&path).map_err(explain("create", &path))?;
    Ok(SnapshotDir { files: env.files.clone(), path })
}

/// What is left in `dir` of snapshots that were replaced or never finished.
pub(super) fn leftovers(files: &Files, dir: &Path) -> Vec<PathBuf> {
    match current_folder(files, dir) {
        Ok(current) => {
            let entries = files.list(dir).into_iter().flatten();
            let others = entries.filter(|entry| entry.is_dir && entry.name != current);
            others.map(|entry| dir.join(entry.name)).collect()
        }
        Err(error) if error.kind() == ErrorKind::NotFound => vec![dir.to_owned()],
        Err(_) => Vec::new(),
    }
}

impl Snapshot {
    /// Reads and checks the snapshot in `dir`.
    pub fn open(files: &Files, dir: &Path, defaults: &TopicConfig) -> Result<Self, String> {
        let shown = dir.display();
        let bytes = read_manifest(files, dir).map_err(|error| match error.kind() {
            ErrorKind::NotFound if matches!(files.try_exists(dir), Ok(false)) => {
                format!("`{shown}` does not exist")
            }
            ErrorKind::NotFound | ErrorKind::NotADirectory => {
                format!("`{shown}` is no snapshot, which is a directory with a {MANIFEST_NAME}")
            }
            _ => explain("read", &dir.join(MANIFEST_NAME))(error),
        })?;
        let damaged = |reason: String| format!("the snapshot `{shown}` is damaged: {reason}");
        let manifest: Manifest = serde_json::from_slice(&bytes).map_err(|error| {
            match serde_json::from_slice::<ManifestHead>(&bytes) {
                Ok(head) if head.format != FORMAT => other_format(dir, head.format),
                _ => damaged(format!("{MANIFEST_NAME}: {error}")),
            }
        })?;
        if manifest.format != FORMAT {
            return Err(other_format(dir, manifest.format));
        }
        let logs = SnapshotDir { files: files.clone(), path: dir.join(&manifest.folder) };
        let snapshot = Self { manifest, logs };
        let kafka_3 = TopicConfig { dialect: KeyDialect::Kafka3, ..defaults.clone() };
        snapshot.check(defaults).map_err(|reason| match snapshot.check(&kafka_3) {
            Ok(()) => format!("the snapshot `{shown}` needs `--as-kafka 3.9` or older: {reason}"),
            Err(_) => damaged(reason),
        })?;
        Ok(snapshot)
    }

    fn check(&self, defaults: &TopicConfig) -> Result<(), String> {
        let Manifest { folder, next_producer_id, topics, .. } = &self.manifest;
        if !folder.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(format!("`{folder}` is no name of its folder"));
        }
        if *next_producer_id > PRODUCER_ID_MAX {
            return Err(format!("the producer id {next_producer_id} is too high"));
        }
        let (mut names, mut ids) = (BTreeSet::new(), BTreeSet::new());
        for topic in topics {
            let checked = match names.insert(&topic.name) && ids.insert(topic.topic_id()) {
                true => topic.check(&self.logs, defaults),
                false => Err("its name or its id comes twice".to_owned()),
            };
            checked.map_err(|reason| format!("topic `{}`: {reason}", topic.name))?;
        }
        Ok(())
    }

    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        let partitions = self.manifest.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.flat_map(|partition| partition.log.paths(&self.logs))
    }

    /// Makes this the snapshot of the directory that its folder is in.
    pub fn commit(&mut self) -> Result<(), String> {
        let SnapshotDir { files, path: folder } = &self.logs;
        self.manifest.folder = folder.file_name().unwrap_or_default().to_string_lossy().into();
        if !files.skips_syncs() {
            let sync = |path: PathBuf| {
                let synced = files.open(&path, OpenMode::Read).and_then(|file| file.sync_data());
                synced.map_err(explain("sync", &path))
            };
            try_map_parallel(files.sync_threads(), self.paths().collect(), sync)?;
            for dir in folder.ancestors().take(4) {
                files.sync_dir(dir).map_err(explain("sync", dir))?;
            }
        }
        let path = folder.with_file_name(MANIFEST_NAME);
        let content = serde_json::to_vec(&self.manifest).map_err(|error| error.to_string())?;
        let is_credential =
            |it: &SetupRecord| matches!(it.0, MetadataRecord::UserScramCredential(_));
        let written = match self.manifest.setup.iter().any(is_credential) {
            true => files.write_private(&path, &content),
            false => files.write_atomic(&path, &content),
        };
        written.map_err(explain("write", &path))
    }

    /// Links the files of the snapshot in `from` into `to`, which gets no manifest.
    pub fn import(
        env: &Env,
        from: &Path,
        to: &Path,
        defaults: &TopicConfig,
    ) -> Result<Self, String> {
        let link = || {
            let source = Self::open(&env.files, from, defaults)?;
            let own = Self { manifest: source.manifest.clone(), logs: create_folder(env, to)? };
            for (from, to) in source.paths().zip(own.paths()) {
                env.files.link_or_copy_foreign(&from, &to).map_err(explain("link", &from))?;
            }
            Ok(own)
        };
        loop {
            let folder = current_folder(&env.files, from).ok();
            match link() {
                // The owner has replaced it meanwhile.
                Err(_) if current_folder(&env.files, from).ok() != folder => {}
                result => return result,
            }
        }
    }
}

fn other_format(dir: &Path, format: u32) -> String {
    let shown = dir.display();
    format!("the snapshot `{shown}` has format {format}, and this release reads only {FORMAT}")
}

impl TopicEntry {
    /// [`TopicId::NONE`] if it is malformed, which a checked snapshot's is not.
    pub fn topic_id(&self) -> TopicId {
        self.id.parse().unwrap_or_default()
    }

    fn check(&self, logs: &SnapshotDir, defaults: &TopicConfig) -> Result<(), String> {
        check_topic_name(&self.name).map_err(|error| error.to_string())?;
        TopicConfig::resolve(defaults, &self.configs).map_err(|error| error.to_string())?;
        if is_internal_topic(&self.name) || self.name == METADATA_TOPIC {
            return Err("it is internal".to_owned());
        }
        if self.topic_id() == TopicId::NONE || self.partitions.is_empty() {
            return Err("it lacks a valid id, or partitions".to_owned());
        }
        self.partitions.iter().enumerate().try_for_each(|(index, partition)| {
            let checked = match partition.leader_epoch {
                epoch @ 0..=LEADER_EPOCH_MAX => partition.log.check(logs, LeaderEpoch(epoch)),
                epoch => Err(format!("{epoch} is no leader epoch")),
            };
            checked.map_err(|reason| format!("partition {index}: {reason}"))
        })
    }
}
