//! A directory that the settings name: what it holds, and the files that format it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use crate::config::{BrokerConfig, METADATA_DIR_NAME};
use crate::env::Files;
use crate::quorum::BootstrapCheckpoint;
use crate::storage::{LOCK_FILE, META_PROPERTIES, MetaProperties};

const META_PROPERTIES_BYTES_MAX: u64 = 1 << 20;

pub struct Directory {
    pub path: PathBuf,
    /// Whether the metadata log belongs here.
    pub has_metadata: bool,
}

#[derive(PartialEq, Eq)]
pub enum Content {
    /// Nothing that a broker wrote. The directory may be missing, too.
    Nothing,
    MetaProperties(MetaProperties),
    /// Ottla leaves no `meta.properties` in a directory that holds only its metadata log.
    OttlaMetadata,
    /// The log of this partition, though no `meta.properties` says whose it is.
    Logs(String),
}

impl Directory {
    /// In the order of their names.
    pub fn all(config: &BrokerConfig) -> Vec<Self> {
        let of_logs = config.log.directories();
        let of_metadata = config.node.metadata_log_dir.as_ref().or(of_logs.first());
        let paths: BTreeSet<&Path> = of_logs.iter().chain(of_metadata).map(Path::new).collect();
        let directory = |path: &Path| Self {
            path: path.to_owned(),
            has_metadata: Some(path) == of_metadata.map(Path::new),
        };
        paths.into_iter().map(directory).collect()
    }

    pub fn content(&self) -> io::Result<Content> {
        let files = Files::Real;
        let entries = match files.list(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Content::Nothing),
            entries => entries?,
        };
        let has = |name: &str| entries.iter().any(|entry| entry.name == name);
        if has(META_PROPERTIES) {
            let path = self.path.join(META_PROPERTIES);
            let bytes = files.read_bounded(&path, META_PROPERTIES_BYTES_MAX)?;
            let meta = MetaProperties::decode(&String::from_utf8_lossy(&bytes));
            return meta.map(Content::MetaProperties).map_err(io::Error::other);
        }
        let is_log = |name: &&String| {
            let inside = files.list(&self.path.join(name)).unwrap_or_default();
            let mut stems = inside.iter().filter_map(|entry| entry.name.strip_suffix(".log"));
            stems.any(|stem| stem.parse::<u64>().is_ok())
        };
        Ok(match entries.iter().map(|entry| &entry.name).find(is_log) {
            Some(name) => Content::Logs(name.clone()),
            None if has(METADATA_DIR_NAME) => Content::OttlaMetadata,
            None => Content::Nothing,
        })
    }

    /// `meta.properties` comes last, so that a run which is cut short can be repeated.
    pub fn format(
        &self,
        meta: &MetaProperties,
        checkpoint: &BootstrapCheckpoint,
    ) -> io::Result<()> {
        let files = Files::Real;
        files.create_dir_all(&self.path)?;
        let _lock = files.lock(&self.path.join(LOCK_FILE))?;
        if self.content()? != Content::Nothing {
            return Err(io::Error::other("another process has begun to use the directory"));
        }
        if self.has_metadata {
            let log = self.path.join("__cluster_metadata-0");
            let content = checkpoint.encode(jiff::Timestamp::now().as_millisecond());
            files.create_dir_all(&log)?;
            files.write_atomic(&log.join(BootstrapCheckpoint::file_name()), &content)?;
        }
        files.write_atomic(&self.path.join(META_PROPERTIES), meta.encode().as_bytes())
    }
}

impl fmt::Display for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}
