//! Inspects and formats a configured log or metadata directory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use ottla_base::common::IntoBTree;
use ottla_base::env::Files;
use ottla_config::{BrokerConfig, KAFKA_METADATA_DIR_NAME, METADATA_DIR_NAME};
use ottla_quorum::KafkaCheckpoint;
use ottla_storage::{LOCK_FILE, META_PROPERTIES, MetaProperties};

const META_PROPERTIES_BYTES_MAX: u64 = 1 << 20;

pub struct Directory {
    pub path: PathBuf,
    /// Whether the metadata log belongs here.
    pub has_metadata: bool,
}

#[derive(PartialEq, Eq)]
pub enum DirectoryContent {
    /// The directory is missing or holds no broker data.
    Empty,
    MetaProperties(MetaProperties),
    /// Ottla leaves no `meta.properties` in a directory that holds only its metadata log.
    OttlaMetadata,
    /// The directory has a log for this partition, but no `meta.properties` to identify its owner.
    Logs(String),
}

impl Directory {
    /// Returns all configured directories, sorted by path.
    pub fn all(config: &BrokerConfig) -> Vec<Self> {
        let log_dirs = config.log.directories();
        let metadata_dir = config.node.metadata_log_dir.as_ref().or(log_dirs.first());
        let paths: BTreeSet<&Path> =
            log_dirs.iter().chain(metadata_dir).map(Path::new).into_btree_set();
        let directory = |path: &Path| Self {
            path: path.to_owned(),
            has_metadata: Some(path) == metadata_dir.map(Path::new),
        };
        paths.into_iter().map(directory).collect()
    }

    pub fn content(&self) -> io::Result<DirectoryContent> {
        let files = Files::Real;
        let entries = match files.list(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(DirectoryContent::Empty);
            }
            entries => entries?,
        };
        let has = |name: &str| entries.iter().any(|entry| entry.name == name);
        if let Some(meta) = read_meta_properties(&files, &self.path)? {
            return Ok(DirectoryContent::MetaProperties(meta));
        }
        let is_log = |name: &&String| {
            let children = files.list(&self.path.join(name)).unwrap_or_default();
            let mut stems = children.iter().filter_map(|entry| entry.name.strip_suffix(".log"));
            stems.any(|stem| stem.parse::<u64>().is_ok())
        };
        Ok(match entries.iter().map(|entry| &entry.name).find(is_log) {
            Some(name) => DirectoryContent::Logs(name.clone()),
            None if has(METADATA_DIR_NAME) => DirectoryContent::OttlaMetadata,
            None => DirectoryContent::Empty,
        })
    }

    /// Writes `meta.properties` last, so that an interrupted run can be repeated.
    pub fn format(
        &self,
        meta: &MetaProperties,
        checkpoint: Option<&KafkaCheckpoint>,
        has_secrets: bool,
    ) -> io::Result<()> {
        let files = Files::Real;
        files.create_durable_dir(&self.path)?;
        let _lock = files.lock(&self.path.join(LOCK_FILE))?;
        if self.content()? != DirectoryContent::Empty {
            return Err(io::Error::other("another process has begun to use the directory"));
        }
        if let Some(checkpoint) = checkpoint {
            let log = self.path.join(KAFKA_METADATA_DIR_NAME);
            let content = checkpoint.encode(jiff::Timestamp::now().as_millisecond());
            files.create_dir_all(&log)?;
            let write = if has_secrets { Files::write_private } else { Files::write_atomic };
            write(&files, &log.join(checkpoint.file_name()), &content)?;
        }
        files.write_atomic(&self.path.join(META_PROPERTIES), meta.encode().as_bytes())
    }
}

/// Returns `None` if `dir` is not formatted.
pub fn read_meta_properties(files: &Files, dir: &Path) -> io::Result<Option<MetaProperties>> {
    let bytes = match files.read_bounded(&dir.join(META_PROPERTIES), META_PROPERTIES_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    MetaProperties::decode(&bytes).map(Some).map_err(io::Error::other)
}

impl fmt::Display for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}
