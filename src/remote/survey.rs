//! Checking or copying all objects of a partition, while its leader may go on changing it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use futures_util::TryStreamExt;

use crate::folder::{MANIFEST_NAME, PartitionFolder};
use crate::manifest::{Entry, Manifest, ObjectKind};
use crate::object::{RemoteError, crc_of_key, encode};
use crate::past::{Past, PastNames, Points};
use crate::store::{Precondition, retry};
use ottla_base::common::{CompactSort, Offset};
use ottla_base::env::Clock;
use ottla_config::Moment;

const PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_secs(1), Duration::from_secs(5)];
const READ_BYTES: usize = 256 << 10;

#[derive(Clone, Copy)]
pub enum Scrutiny<'a> {
    /// Each object is listed.
    Names,
    /// Each object is read, and has its checksum.
    Bytes,
    /// Each object is put into that folder, and at last the manifest.
    CopyTo(&'a PartitionFolder),
}

#[derive(Clone, Copy)]
pub struct SurveyParams<'a> {
    pub moment: Option<Moment>,
    pub scrutiny: Scrutiny<'a>,
    pub clock: &'a Clock,
    /// This gets the size of each chunk that has been read.
    pub on_progress: &'a (dyn Fn(u64) + Sync),
}

pub struct Survey {
    pub manifest: Manifest,
    /// These are in order.
    pub losses: Vec<Loss>,
}

#[derive(PartialEq)]
pub struct Loss {
    pub offsets: Range<Offset>,
    pub cause: RemoteError,
}

impl PartitionFolder {
    /// An object may have been replaced since its manifest was read, so it is lost only if it fails twice.
    pub async fn survey(&self, params: SurveyParams<'_>) -> Result<Survey, RemoteError> {
        let (mut sound_names, mut suspects) = (BTreeSet::new(), Vec::new());
        loop {
            let manifest = patiently(params, || self.manifest_at(params.moment)).await?;
            let mut losses = self.visit_all(&manifest, &mut sound_names, params).await?;
            losses.compact_sort_by_key(|it| it.offsets.start);
            if !losses.iter().all(|it| suspects.contains(it)) {
                suspects = losses;
                continue;
            }
            if let Scrutiny::CopyTo(target) = params.scrutiny {
                patiently(params, || target.put_copied_manifest(&manifest)).await?;
            }
            return Ok(Survey { manifest, losses });
        }
    }

    async fn visit_all(
        &self,
        manifest: &Manifest,
        sound_names: &mut BTreeSet<String>,
        params: SurveyParams<'_>,
    ) -> Result<Vec<Loss>, RemoteError> {
        if matches!(params.scrutiny, Scrutiny::Names) && !manifest.is_empty() {
            let listing = || async { Ok(self.store.list(&self.path).await?) };
            *sound_names = BTreeSet::from_iter(patiently(params, listing).await?);
        }
        let (mut objects, mut losses) = (Vec::new(), Vec::new());
        for entry in &manifest.pages {
            match patiently(params, || self.page(entry)).await {
                Err(cause) if cause.is_loss() => losses.push(Loss::of(entry, cause)),
                page => {
                    objects.extend(page?.chunks.iter().map(|it| (*it, ObjectKind::Chunk)));
                    objects.push((*entry, ObjectKind::Page));
                }
            }
        }
        objects.extend(manifest.chunks.iter().map(|it| (*it, ObjectKind::Chunk)));
        objects.retain(|(entry, kind)| !sound_names.contains(&entry.name(*kind)));
        for (entry, kind) in objects {
            match patiently(params, || self.visit(manifest, &entry, kind, params.scrutiny)).await {
                Err(cause) if cause.is_loss() => losses.push(Loss::of(&entry, cause)),
                result => {
                    (params.on_progress)(result?);
                    sound_names.insert(entry.name(kind));
                }
            }
        }
        Ok(losses)
    }

    /// Returns the size of the batches that it has read.
    async fn visit(
        &self,
        manifest: &Manifest,
        entry: &Entry,
        kind: ObjectKind,
        scrutiny: Scrutiny<'_>,
    ) -> Result<u64, RemoteError> {
        let key = self.key(&entry.name(kind));
        match (scrutiny, kind) {
            (Scrutiny::Names, _) => return Err(RemoteError::Missing(key)),
            (Scrutiny::Bytes, ObjectKind::Chunk) => {
                let (mut download, mut buffer) =
                    (self.download(manifest, entry).await?, Vec::new());
                while download.remaining_bytes > 0 {
                    buffer.clear();
                    download.read_into(&mut buffer, READ_BYTES).await?;
                }
                download.finish().await?;
            }
            (Scrutiny::Bytes, _) => {}
            (Scrutiny::CopyTo(target), _) => {
                let object = self.store.get(&key).await?;
                let body = object.ok_or_else(|| RemoteError::Missing(key.clone()))?.body;
                target.store.put(&key, body.try_collect().await?, Precondition::None).await?;
            }
        }
        Ok(if let ObjectKind::Chunk = kind { entry.size_bytes } else { 0 })
    }

    /// A copy has no earlier states.
    async fn put_copied_manifest(&self, manifest: &Manifest) -> Result<(), RemoteError> {
        if manifest.version > 0 {
            let key = self.key(MANIFEST_NAME);
            let copy = Manifest { past: Past::default(), ..manifest.clone() };
            self.store.put(&key, vec![encode(&copy, crc_of_key(&key))], Precondition::None).await?;
        }
        Ok(())
    }

    /// The size of the chunks that only the points of the newest `manifest` have.
    pub async fn point_bytes(
        &self,
        manifest: &Manifest,
        points: Option<Points>,
    ) -> Result<u64, RemoteError> {
        let past = PastNames::among(&self.store.list(&self.path).await?);
        let Some(point) = past.oldest_point(points, manifest.past.since_ms) else { return Ok(0) };
        let oldest = self.kept_manifest(&point.text()).await?;
        Ok(manifest.past.retired_bytes.saturating_sub(oldest.past.retired_bytes))
    }
}

impl Loss {
    fn of(entry: &Entry, cause: RemoteError) -> Self {
        Self { offsets: entry.base_offset..entry.end_offset, cause }
    }
}

/// A sound store fails a few of many thousand requests.
async fn patiently<T, F: Future<Output = Result<T, RemoteError>>>(
    params: SurveyParams<'_>,
    attempt: impl Fn() -> F,
) -> Result<T, RemoteError> {
    retry(params.clock, &PAUSES, RemoteError::is_outage, attempt).await
}
