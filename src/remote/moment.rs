//! Reading the bucket as it was at an earlier moment.

use crate::folder::{MANIFEST_NAME, PartitionFolder};
use crate::manifest::{Entry, Manifest, shows_a_swap};
use crate::object::{RemoteError, get_message};
use crate::owner::{Bucket, Owner};
use crate::past::{Mark, PastNames, Points};
use crate::snapshot::METADATA_FOLDER;
use ottla_base::common::Offset;
use ottla_config::Moment;

/// A point or a generation that a listing has found, and that can be read without another.
pub struct KeptState {
    /// The last moment at which it was current.
    pub moment: Moment,
    name: String,
}

/// The points that have not expired, in order.
fn kept_points(past: &PastNames, points: Option<Points>) -> impl Iterator<Item = KeptState> {
    let start_ms = points.map_or(i64::MAX, |it| it.start_ms);
    let names = past.points.iter().filter(move |it| start_ms < it.until_ms);
    names.map(|it| KeptState { moment: Moment::Time(it.until_ms - 1), name: it.text() })
}

/// Whether the newest `manifest` tells the state at `moment`.
fn covers(manifest: &Manifest, moment: Option<Moment>) -> bool {
    match moment {
        _ if manifest.version == 0 => false,
        None => true,
        Some(Moment::Time(time_ms)) => manifest.past.since_ms <= time_ms,
        Some(Moment::Generation(generation)) => manifest.stamp.generation <= generation,
    }
}

/// The object that has the state at `moment`.
fn state_name(past: &PastNames, moment: Moment) -> Option<String> {
    match moment {
        Moment::Time(ms) => past.point_at(ms).filter(|it| ms < it.until_ms).map(|it| it.text()),
        Moment::Generation(it) => past.generations.get(&it).map(|name| name.text()),
    }
}

impl PartitionFolder {
    /// The manifest at `moment`, or else the newest. Unlike [`Self::manifest`], this fails if other objects
    /// show that a missing one has been there.
    pub async fn manifest_at(&self, moment: Option<Moment>) -> Result<Manifest, RemoteError> {
        let mut newest = self.manifest().await;
        if let Ok(manifest) = &newest
            && covers(manifest, moment)
        {
            return self.cut(manifest.clone(), moment).await;
        }
        let names = self.store.list(&self.path).await?;
        let kept = PastNames::among(&names);
        if let Some(name) = moment.and_then(|it| state_name(&kept, it)) {
            return self.cut(self.kept_manifest(&name).await?, moment).await;
        }
        // A leader may have written its first manifest just now.
        if newest.as_ref().is_ok_and(|it| it.version == 0) && shows_a_swap(&names) {
            newest = self.manifest().await;
        }
        let newest = newest?;
        let first_generation = match (moment, newest.version) {
            (Some(Moment::Generation(_)), 0) => self.kept_first_generation(&kept).await?,
            _ => newest.past.first_generation,
        };
        match moment {
            _ if covers(&newest, moment) => self.cut(newest, moment).await,
            _ if !shows_a_swap(&names) && newest.version == 0 => Ok(newest),
            Some(Moment::Generation(it)) if it < first_generation => Ok(Manifest::default()),
            Some(it) if newest.version > 0 => Err(RemoteError::NoState(self.path.clone(), it)),
            _ => Err(RemoteError::Missing(self.key(MANIFEST_NAME))),
        }
    }

    /// The points that have not expired, in order.
    pub async fn points(&self, points: Option<Points>) -> Result<Vec<KeptState>, RemoteError> {
        let past = PastNames::among(&self.store.list(&self.path).await?);
        Ok(kept_points(&past, points).collect())
    }

    pub async fn manifest_of(&self, state: &KeptState) -> Result<Manifest, RemoteError> {
        self.kept_manifest(&state.name).await
    }

    /// Reads a point or a generation.
    pub(crate) async fn kept_manifest(&self, name: &str) -> Result<Manifest, RemoteError> {
        let key = self.key(name);
        let manifest: Option<Manifest> = get_message(&*self.store, &key).await?.0;
        let manifest = manifest.ok_or_else(|| RemoteError::Missing(key.clone()))?;
        if manifest.past.is_lost {
            return Err(RemoteError::unreadable(&key, "stands for a manifest that was lost"));
        }
        manifest.checked(&key)
    }

    /// Takes away what was added after `moment`.
    async fn cut(
        &self,
        mut manifest: Manifest,
        moment: Option<Moment>,
    ) -> Result<Manifest, RemoteError> {
        let Some(Moment::Time(time_ms)) = moment else { return Ok(manifest) };
        let marks = std::mem::take(&mut manifest.past.marks);
        let Some(mark) = marks.into_iter().find(|it| time_ms < it.until_ms) else {
            return Ok(manifest);
        };
        self.drop_entries_from(&mut manifest, mark.end_offset).await?;
        end_at(manifest, mark).checked(&self.key(MANIFEST_NAME))
    }

    /// Leaves the entries that begin below `offset`, and no page that reaches beyond it.
    pub(crate) async fn drop_entries_from(
        &self,
        manifest: &mut Manifest,
        offset: Offset,
    ) -> Result<(), RemoteError> {
        let whole_count = manifest.pages.partition_point(|it| it.end_offset <= offset);
        if let Some(page) = manifest.pages.split_off(whole_count).first() {
            let page = self.page(page).await?;
            manifest.chunks.clone_from(&page.chunks);
            manifest.late_aborts.extend(&page.late_aborts);
        }
        manifest.chunks.retain(|it| it.base_offset < offset);
        Ok(())
    }
}

/// Call this after [`PartitionFolder::drop_entries_from`].
pub(crate) fn end_at(mut manifest: Manifest, mark: Mark) -> Manifest {
    let Mark { end_offset, size_bytes, max_timestamp, open_txns, .. } = mark;
    let surplus_bytes = manifest.size_bytes().saturating_sub(size_bytes);
    // Later records have been merged into this chunk.
    if let Some(last) = manifest.chunks.last_mut().filter(|it| it.end_offset > end_offset) {
        *last = Entry {
            end_offset,
            size_bytes: last.size_bytes.saturating_sub(surplus_bytes),
            surplus_bytes: last.surplus_bytes.saturating_add(surplus_bytes),
            max_timestamp: last.max_timestamp.min(max_timestamp),
            // Records without timestamps count from their upload.
            newest_ms: if max_timestamp < 0 {
                last.newest_ms
            } else {
                last.newest_ms.min(max_timestamp)
            },
            ..*last
        };
    }
    manifest.epochs.retain(|it| it.offset < end_offset);
    manifest.late_aborts.retain(|it| it.marker_offset < end_offset);
    Manifest {
        start_offset: manifest.start_offset.min(end_offset),
        end_offset,
        open_txns,
        inherited_end: None,
        ..manifest
    }
}

impl Owner {
    /// Until a restore to a point has ended, only some partitions have gone back. That time is a point of
    /// its own, which is never served.
    pub fn is_half_restored(&self) -> bool {
        self.is_restoring && !self.restored_moment.is_empty()
    }

    /// Fails if `moment` names no one state of all partitions.
    pub fn check_moment(&self, moment: Option<Moment>, now_ms: i64) -> Result<(), RemoteError> {
        let is_before_restore = match moment {
            Some(time @ Moment::Time(ms)) if ms > now_ms.max(self.written_ms) => {
                return Err(RemoteError::FutureMoment(time));
            }
            Some(time @ Moment::Time(ms)) => {
                ms < self.since_ms || time.to_string() == self.restored_moment
            }
            Some(Moment::Generation(generation)) => generation < self.generation,
            None => false,
        };
        match self.is_half_restored() && !is_before_restore {
            true => Err(RemoteError::HalfRestored(self.restored_moment.clone())),
            false => Ok(()),
        }
    }
}

impl Bucket {
    /// What `owner` was at `moment`.
    pub async fn owner_at(&self, owner: &Owner, moment: Moment) -> Result<Owner, RemoteError> {
        let name = match moment {
            Moment::Generation(it) if it == owner.generation => return Ok(owner.clone()),
            Moment::Generation(it) => {
                self.past_owners().await?.generations.get(&it).map(|it| it.text())
            }
            Moment::Time(ms) if owner.points.is_none_or(|it| ms < it.start_ms) => None,
            Moment::Time(ms) if owner.since_ms <= ms => return Ok(owner.clone()),
            Moment::Time(ms) => self.past_owners().await?.point_at(ms).map(|it| it.text()),
        };
        let kept = self.kept_owner(&name.ok_or(RemoteError::NoMoment(moment))?).await?;
        match kept.is_half_restored() {
            true => Err(RemoteError::MomentInRestore(moment, Moment::Time(kept.since_ms - 1))),
            false => Ok(kept),
        }
    }

    /// The oldest state that can be restored by its time.
    pub async fn oldest_owner(&self, owner: &Owner) -> Result<Owner, RemoteError> {
        match self.past_owners().await?.oldest_point(owner.points, owner.since_ms) {
            Some(point) => self.kept_owner(&point.text()).await,
            None => Ok(owner.clone()),
        }
    }

    /// The generations that restores have kept, in order.
    pub async fn generation_numbers(&self) -> Result<Vec<i64>, RemoteError> {
        Ok(self.past_owners().await?.generations.into_keys().collect())
    }

    /// The generations of the metadata, and then its points that have not expired.
    pub async fn kept_states(&self, owner: &Owner) -> Result<Vec<KeptState>, RemoteError> {
        let past = self.past_owners().await?;
        let generations = past
            .generations
            .values()
            .map(|it| KeptState { moment: Moment::Generation(it.generation), name: it.text() });
        Ok(generations.chain(kept_points(&past, owner.points)).collect())
    }

    pub async fn owner_of(&self, state: &KeptState) -> Result<Owner, RemoteError> {
        self.kept_owner(&state.name).await
    }

    pub(crate) async fn past_owners(&self) -> Result<PastNames, RemoteError> {
        Ok(PastNames::among(&self.0.list(METADATA_FOLDER).await?))
    }

    pub(crate) async fn kept_owner(&self, name: &str) -> Result<Owner, RemoteError> {
        let key = format!("{METADATA_FOLDER}{name}");
        get_message(&*self.0, &key).await?.0.ok_or(RemoteError::Missing(key))
    }
}
