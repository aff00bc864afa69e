//! Reading the objects of one partition, which are in `topics/ID/PARTITION/`.

use std::sync::{Arc, Mutex};

use crate::chunk::{Chunk, ChunkDownload};
use crate::manifest::{Entry, Manifest, ObjectKind, Page, Stamp, start_of_run, version_in_name};
use crate::object::{RemoteError, crc_of_key, get_message};
use crate::past::{Past, PastNames};
use crate::store::{Precondition, Store};
use crate::sweep::version_of;
use ottla_base::common::{Offset, lock};
use ottla_config::RetentionStart;

pub(crate) const MANIFEST_NAME: &str = "manifest";
/// No more memory is taken on a manifest's word alone.
const RESERVED_BYTES_MAX: usize = 16 << 20;

pub struct PartitionFolder {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) path: String,
    /// A sequential reader stays within one page for long.
    last_page: Mutex<Option<(Entry, Arc<Page>)>>,
}

/// What retention may take from the start of a partition.
#[derive(Clone, Copy)]
pub struct Expiry {
    pub excess_bytes: u64,
    pub before_ms: i64,
    pub start: RetentionStart,
}

impl Expiry {
    /// Returns the first of `entries` that stays.
    fn consume(&mut self, entries: &[Entry]) -> Option<Entry> {
        for entry in entries {
            let start_ms = match self.start {
                RetentionStart::Timestamp => entry.newest_ms,
                RetentionStart::Arrival => entry.newest_ms.max(entry.uploaded_ms),
            };
            if entry.size_bytes > self.excess_bytes && start_ms >= self.before_ms {
                return Some(*entry);
            }
            self.excess_bytes = self.excess_bytes.saturating_sub(entry.size_bytes);
        }
        None
    }
}

impl PartitionFolder {
    pub(crate) fn new(store: Arc<dyn Store>, path: String) -> Self {
        Self { store, path, last_page: Mutex::default() }
    }

    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.path)
    }

    pub async fn manifest(&self) -> Result<Manifest, RemoteError> {
        Ok(self.manifest_to_swap().await?.0)
    }

    pub async fn manifest_to_swap(&self) -> Result<(Manifest, Precondition), RemoteError> {
        let key = self.key(MANIFEST_NAME);
        let (manifest, precondition) = get_message::<Manifest>(&*self.store, &key).await?;
        Ok((manifest.unwrap_or_default().checked(&key)?, precondition))
    }

    pub(crate) async fn page(&self, entry: &Entry) -> Result<Arc<Page>, RemoteError> {
        if let Some((_, page)) = lock(&self.last_page).as_ref().filter(|it| it.0 == *entry) {
            return Ok(page.clone());
        }
        let key = self.key(&entry.name(ObjectKind::Page));
        let (Some(page), _) = get_message::<Page>(&*self.store, &key).await? else {
            return Err(RemoteError::Missing(key));
        };
        if start_of_run(&page.chunks, entry.end_offset) != Some(entry.base_offset) {
            return Err(RemoteError::unreadable(&key, "is malformed"));
        }
        Ok(lock(&self.last_page).insert((*entry, page.into())).1.clone())
    }

    /// Whether any chunk or page is left that a sweep after an empty `manifest` would delete.
    pub async fn has_orphans(&self, manifest: &Manifest) -> Result<bool, RemoteError> {
        let names = self.store.list(&self.path).await?;
        let versions = manifest.past.kept_version..=manifest.version;
        Ok(names.iter().filter_map(|name| version_in_name(name)).any(|it| versions.contains(&it)))
    }

    /// Whether any object was written after a swap that came later than `manifest`.
    pub async fn has_later_objects(&self, manifest: &Manifest) -> Result<bool, RemoteError> {
        let names = self.store.list(&self.path).await?;
        Ok(names.iter().any(|name| version_in_name(name) > Some(manifest.version)))
    }

    /// What stands for the manifest, if other objects show that there has been one. It follows all the
    /// states that were kept, so that it replaces none of them.
    pub(crate) async fn lost_manifest(&self) -> Result<Option<Manifest>, RemoteError> {
        let names = self.store.list(&self.path).await?;
        let last = names.iter().filter_map(|name| version_of(name)).max().filter(|it| *it > 0);
        let Some(last) = last else { return Ok(None) };
        let kept = PastNames::among(&names);
        let generation = kept.generations.keys().last().map_or(0, |it| it.saturating_add(1));
        let past = Past {
            since_ms: kept.points.last().map_or(0, |it| it.until_ms),
            first_generation: self.kept_first_generation(&kept).await?,
            is_lost: true,
            ..Past::default()
        };
        let stamp = Stamp { generation, leader_epoch: 0 };
        Ok(Some(Manifest { version: last.saturating_add(1), stamp, past, ..Manifest::default() }))
    }

    /// The generation of the first manifest, as far as the kept generations tell it, or else 0.
    pub(crate) async fn kept_first_generation(&self, kept: &PastNames) -> Result<i64, RemoteError> {
        let Some(name) = kept.generations.values().next() else { return Ok(0) };
        match self.kept_manifest(&name.text()).await {
            Err(error) if error.is_loss() => Ok(0),
            result => Ok(result?.past.first_generation),
        }
    }

    /// The chunk of `offset` and the size of all later ones, without a request. A page that is not at
    /// hand stands for its chunks.
    pub fn known_chunk(&self, manifest: &Manifest, offset: Offset) -> Option<(Entry, u64)> {
        let last = lock(&self.last_page);
        let paged = manifest.pages.iter().flat_map(|page| match &*last {
            Some((known, content)) if known == page => &content.chunks[..],
            _ => std::slice::from_ref(page),
        });
        let mut entries = paged.chain(&manifest.chunks);
        let chunk = entries.find(|it| (it.base_offset..it.end_offset).contains(&offset))?;
        Some((*chunk, entries.map(|it| it.size_bytes).fold(0, u64::saturating_add)))
    }

    /// The first chunk that ends after `offset` and has a timestamp of at least `timestamp`.
    pub async fn find_chunk(
        &self,
        manifest: &Manifest,
        offset: Offset,
        timestamp: i64,
    ) -> Result<Option<Entry>, RemoteError> {
        let is_match = |it: &Entry| it.end_offset > offset && it.max_timestamp >= timestamp;
        for page in &manifest.pages {
            if is_match(page)
                && let Some(chunk) = self.page(page).await?.chunks.iter().copied().find(is_match)
            {
                return Ok(Some(chunk));
            }
        }
        Ok(manifest.chunks.iter().copied().find(is_match))
    }

    /// Where the chunks end that have expired.
    pub async fn expired_until(
        &self,
        manifest: &Manifest,
        mut expiry: Expiry,
    ) -> Result<Offset, RemoteError> {
        for page in &manifest.pages {
            if expiry.consume(&[*page]).is_some()
                && let Some(chunk) = expiry.consume(&self.page(page).await?.chunks)
            {
                return Ok(chunk.base_offset);
            }
        }
        Ok(expiry.consume(&manifest.chunks).map_or(manifest.end_offset, |it| it.base_offset))
    }

    /// Reads the chunk of an `offset` that the manifest has.
    pub async fn read_at(&self, manifest: &Manifest, offset: Offset) -> Result<Chunk, RemoteError> {
        let chunk = self.find_chunk(manifest, offset, i64::MIN).await?;
        self.read(manifest, &chunk.expect("a consistent manifest has no hole")).await
    }

    /// Downloads a chunk into memory, and checks it.
    pub async fn read(&self, manifest: &Manifest, chunk: &Entry) -> Result<Chunk, RemoteError> {
        let mut download = self.download(manifest, chunk).await?;
        let mut batches = Vec::with_capacity(download.remaining_bytes.min(RESERVED_BYTES_MAX));
        while download.remaining_bytes > 0 {
            download.read_into(&mut batches, 1).await?;
        }
        let aborted_txns = download.finish().await?;
        Ok(Chunk { base_offset: chunk.base_offset, batches: batches.into(), aborted_txns })
    }

    pub async fn download(
        &self,
        manifest: &Manifest,
        chunk: &Entry,
    ) -> Result<ChunkDownload, RemoteError> {
        let mut late_aborts = manifest.late_aborts.clone();
        if let Some(page) = manifest.pages.iter().find(|it| chunk.base_offset < it.end_offset) {
            late_aborts.extend(&self.page(page).await?.late_aborts);
        }
        let key = self.key(&chunk.name(ObjectKind::Chunk));
        let Some(object) = self.store.get(&key).await? else {
            return Err(RemoteError::Missing(key));
        };
        late_aborts.retain(|it| {
            it.first_offset < chunk.end_offset && it.marker_offset >= chunk.base_offset
        });
        late_aborts.extend(manifest.open_txns.iter().filter(|it| it.is_revoked));
        Ok(ChunkDownload {
            crc: crc_of_key(&key),
            key,
            body: object.body,
            remaining_bytes: chunk.size_bytes as usize,
            surplus_bytes: chunk.surplus_bytes as usize,
            end_offset: chunk.end_offset,
            late_aborts,
            footer: Vec::new(),
        })
    }
}
