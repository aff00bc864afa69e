//! Deleting the objects of partitions that no state names anymore.

use std::collections::BTreeSet;

use crate::change::ManifestChange;
use crate::folder::{MANIFEST_NAME, PartitionFolder};
use crate::manifest::{Entry, Manifest, ObjectKind, version_in_name};
use crate::object::RemoteError;
use crate::owner::Bucket;
use crate::past::{GenerationName, PastNames, PointName, Points};
use ottla_base::common::TopicId;
use ottla_base::invariant;

/// What a look at a partition's folder has found.
#[derive(Debug, Default, PartialEq)]
pub struct Sweep {
    pub deleted_count: usize,
    pub lost_chunks: Vec<Entry>,
    pub lost_pages: Vec<Entry>,
    /// How much of [`crate::Past::retired_bytes`] has expired.
    pub expired_bytes: u64,
}

/// Which earlier states are to stay.
#[derive(Clone, Copy)]
pub enum Keeping {
    /// The points that have not expired, and the generations.
    All(Option<Points>),
    AllButGeneration(Option<Points>, i64),
    /// Only the points since the last deletion.
    NoDeletedRecords,
    Nothing,
}

impl Keeping {
    pub(crate) fn points(self) -> Option<Points> {
        match self {
            Self::All(points) | Self::AllButGeneration(points, _) => points,
            Self::NoDeletedRecords | Self::Nothing => None,
        }
    }

    pub(crate) fn has_generation(self, generation: i64) -> bool {
        match self {
            Self::All(_) => true,
            Self::AllButGeneration(_, purged) => purged != generation,
            Self::NoDeletedRecords | Self::Nothing => false,
        }
    }
}

/// Returns `None` for the manifest, and for a name that Ottla does not give.
pub(crate) fn version_of(name: &str) -> Option<u64> {
    let point = PointName::parse(name).map(|it| it.version);
    version_in_name(name).or(point).or(GenerationName::parse(name).map(|it| it.version))
}

/// The objects from the version of the `oldest` point on may belong to any point up to the last kept state.
pub(crate) fn is_between_points(name: &str, oldest: u64, kept_version: u64) -> bool {
    let point = PointName::parse(name).map(|it| it.version);
    point.is_some_and(|it| (oldest..=kept_version).contains(&it))
        || version_in_name(name).is_some_and(|it| (oldest..kept_version).contains(&it))
}

impl PartitionFolder {
    /// Takes the objects of `manifest` out of `names`, and reports those that are not there.
    pub(crate) async fn claim(
        &self,
        manifest: &Manifest,
        names: &mut BTreeSet<String>,
    ) -> Result<Sweep, RemoteError> {
        let (mut sweep, mut chunks) = (Sweep::default(), Vec::new());
        for entry in &manifest.pages {
            let is_listed = names.remove(&entry.name(ObjectKind::Page));
            match self.page(entry).await {
                Err(error @ RemoteError::Store(_)) => return Err(error),
                // The folder may have the page only in its memory.
                Ok(page) if is_listed => chunks.extend(&page.chunks),
                _ => sweep.lost_pages.push(*entry),
            }
        }
        chunks.extend(&manifest.chunks);
        chunks.retain(|it: &Entry| !names.remove(&it.name(ObjectKind::Chunk)));
        Ok(Sweep { lost_chunks: chunks, ..sweep })
    }

    /// Takes a kept state and its objects out of `garbage`. Returns it, unless some of them cannot be told.
    async fn spare(
        &self,
        name: &str,
        garbage: &mut BTreeSet<String>,
    ) -> Result<Option<Manifest>, RemoteError> {
        garbage.remove(name);
        let manifest = match self.kept_manifest(name).await {
            Err(error) if error.is_loss() => return Ok(None),
            result => result?,
        };
        for entry in &manifest.pages {
            garbage.remove(&entry.name(ObjectKind::Page));
            match self.page(entry).await {
                Err(error) if error.is_loss() => return Ok(None),
                page => page?.chunks.iter().for_each(|it| remove_chunk(it, garbage)),
            }
        }
        manifest.chunks.iter().for_each(|it| remove_chunk(it, garbage));
        Ok(Some(manifest))
    }

    /// Leaves in `garbage`, which has no object of `manifest`, what no earlier state needs either. Returns
    /// how much has expired.
    async fn find_garbage(
        &self,
        manifest: &Manifest,
        garbage: &mut BTreeSet<String>,
        keeping: Keeping,
    ) -> Result<u64, RemoteError> {
        let (past, names) = (&manifest.past, PastNames::among(&*garbage));
        garbage.retain(|name| version_of(name).is_some_and(|it| it <= manifest.version));
        let oldest = match keeping {
            Keeping::NoDeletedRecords => {
                names.points.iter().copied().find(|it| it.version > past.reduced_version)
            }
            _ => names.oldest_point(keeping.points(), past.since_ms),
        };
        let (mut oldest_version, mut expired_bytes) = (None, past.retired_bytes);
        if let Some(point) = oldest {
            let oldest = self.spare(&point.text(), garbage).await?;
            expired_bytes = oldest.as_ref().map_or(0, |it| it.past.retired_bytes);
            // The points after a restore may name what the ones before it had given up.
            let is_telling = oldest.is_some() && point.version >= past.revived_version;
            oldest_version = Some(if is_telling { point.version } else { 0 });
        }
        for name in names.generations.values().filter(|it| keeping.has_generation(it.generation)) {
            if self.spare(&name.text(), garbage).await?.is_none() {
                garbage.retain(|it| version_in_name(it).is_none_or(|it| it >= name.version));
            }
        }
        if let Some(oldest) = oldest_version {
            garbage.retain(|name| !is_between_points(name, oldest, past.kept_version));
        }
        Ok(expired_bytes)
    }

    async fn delete(&self, names: BTreeSet<String>) -> Result<usize, RemoteError> {
        if !names.is_empty() {
            self.store.delete(names.iter().map(|name| self.key(name)).collect()).await?;
        }
        Ok(names.len())
    }

    /// Deletes earlier states beside a leader, which it does not disturb. Returns the number of objects.
    pub async fn purge_past(&self, keeping: Keeping) -> Result<usize, RemoteError> {
        let manifest = self.manifest_at(None).await?;
        let mut names = BTreeSet::from_iter(self.store.list(&self.path).await?);
        if let Some(page) = self.claim(&manifest, &mut names).await?.lost_pages.first() {
            return Err(RemoteError::Missing(self.key(&page.name(ObjectKind::Page))));
        }
        self.find_garbage(&manifest, &mut names, keeping).await?;
        names.retain(|name| version_of(name) < Some(manifest.version));
        self.delete(names).await
    }

    /// Deletes a partition of a deleted topic, except for the generations that are to stay.
    pub async fn purge(&self, keeping: Keeping) -> Result<usize, RemoteError> {
        let mut names = BTreeSet::from_iter(self.store.list(&self.path).await?);
        let manifest = names.take(MANIFEST_NAME);
        // This names nothing, and follows all that there is.
        let last = Manifest { version: u64::MAX, ..Manifest::default() };
        self.find_garbage(&last, &mut names, keeping).await?;
        names.extend(manifest);
        self.delete(names).await
    }
}

fn remove_chunk(entry: &Entry, names: &mut BTreeSet<String>) {
    names.remove(&entry.name(ObjectKind::Chunk));
}

impl Bucket {
    /// Deletes the objects that Ottla has written for a topic, and returns how many there were.
    pub async fn purge_topic(&self, id: TopicId, keeping: Keeping) -> Result<usize, RemoteError> {
        let mut count = 0;
        for index in self.partitions(id).await? {
            count += self.partition(id, index).purge(keeping).await?;
        }
        Ok(count)
    }
}

impl ManifestChange<'_> {
    /// Deletes expired points and what failed and deposed writers have left, and finds what the folder has lost.
    pub async fn sweep(&mut self) -> Result<Sweep, RemoteError> {
        let (folder, manifest) = (self.folder, self.landed().clone());
        invariant!(
            *self.manifest() == *manifest,
            "only the bucket's manifest tells what is garbage"
        );
        let mut names = BTreeSet::from_iter(folder.store.list(&folder.path).await?);
        let mut sweep = folder.claim(&manifest, &mut names).await?;
        // The chunks of a lost page look like orphans.
        if !sweep.lost_pages.is_empty() {
            return Ok(sweep);
        }
        let keeping = Keeping::All(self.points);
        let is_past_over = manifest.past.is_kept()
            && self.points.is_none()
            && PastNames::among(&names).generations.is_empty();
        sweep.expired_bytes = folder.find_garbage(&manifest, &mut names, keeping).await?;
        // Until the version has moved on, a swap may yet add an object that has it.
        if is_past_over || names.iter().any(|name| version_of(name) == Some(manifest.version)) {
            // A change that has failed half-way may have given up objects that are still named.
            self.abandon();
            if is_past_over {
                self.forget_past();
            }
            self.swap().await?;
        }
        sweep.deleted_count = folder.delete(names).await?;
        Ok(sweep)
    }
}
