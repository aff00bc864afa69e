//! What the bucket keeps of its earlier states (D54).
//!
//! A manifest that only grows notes its earlier ends in marks. Before it gives anything up, it is kept as
//! a point, and before a restore takes it over, as a generation. `cluster` is kept in the same two ways.

use std::collections::BTreeMap;

use prost::Message;

use crate::manifest::Transaction;
use ottla_base::common::{CompactSort, Offset};

/// Writers' clocks may differ by this much without being wrong.
const CLOCK_SKEW_MS_MAX: i64 = 60_000;

/// The time of a swap. It follows that of the one before, unless that was made by a wrong clock.
pub fn swap_time(previous_ms: i64, wall_ms: i64) -> i64 {
    let is_wrong = previous_ms.saturating_sub(wall_ms) > CLOCK_SKEW_MS_MAX;
    if is_wrong { wall_ms } else { wall_ms.max(previous_ms + 1) }
}

/// The owner's rule for points, which all writers follow whatever their own settings are.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Points {
    #[prost(int64, tag = "1")]
    pub retention_ms: i64,
    /// The earliest time that can be restored. Only the owner's clock moves it.
    #[prost(int64, tag = "2")]
    pub start_ms: i64,
}

impl Points {
    /// Follows `previous`, which was made at most `elapsed_ms` ago, and is `None` without a retention.
    /// A clock that jumps ahead must not end the points, so they expire at most twice as fast as time passes.
    pub fn renewed(
        previous: Option<Self>,
        retention_ms: i64,
        now_ms: i64,
        elapsed_ms: i64,
    ) -> Option<Self> {
        let expiry_ms = now_ms.saturating_sub(retention_ms);
        let start_ms = previous.map_or(now_ms, |it| {
            let step_ms = 2 * elapsed_ms + (it.retention_ms - retention_ms).max(0);
            expiry_ms.min(it.start_ms.saturating_add(step_ms)).max(it.start_ms.min(now_ms))
        });
        (retention_ms > 0).then_some(Self { retention_ms, start_ms })
    }

    /// How long the work that only frees space may be put off.
    pub fn patience_ms(self) -> i64 {
        self.retention_ms / 3
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Past {
    /// The manifest has only grown since this time.
    #[prost(int64, tag = "1")]
    pub since_ms: i64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) marks: Vec<Mark>,
    /// The version that was last kept. It may name any object of a lower one.
    #[prost(uint64, tag = "3")]
    pub(crate) kept_version: u64,
    /// The generation of the first manifest, or 0 if that is unknown. Earlier ones had no records.
    #[prost(int64, tag = "4")]
    pub(crate) first_generation: i64,
    /// The version that a restore has last taken back, and which so names objects that were given up.
    #[prost(uint64, tag = "5")]
    pub(crate) revived_version: u64,
    /// This stands for a manifest that was lost, and that may have named any object of a lower version.
    #[prost(bool, tag = "6")]
    pub(crate) is_lost: bool,
    /// The size of all chunks that were ever given up and kept.
    #[prost(uint64, tag = "7")]
    pub retired_bytes: u64,
    /// When a compacted log was last uploaded as a whole, and how large it was.
    #[prost(int64, tag = "8")]
    pub(crate) rewrite_ms: i64,
    #[prost(uint64, tag = "9")]
    pub(crate) rewrite_bytes: u64,
    /// The last version that had records which the next one gave up.
    #[prost(uint64, tag = "10")]
    pub(crate) reduced_version: u64,
}

impl Past {
    /// Whether the folder may have points or generations.
    pub fn is_kept(&self) -> bool {
        self.kept_version > 0
    }

    /// The times of a clock that was ahead would hide all states until then.
    pub(crate) fn limit_times(&mut self, now_ms: i64) {
        self.since_ms = self.since_ms.min(now_ms);
        self.marks.iter_mut().for_each(|it| it.until_ms = it.until_ms.min(now_ms));
    }
}

/// How a manifest ended until a swap added to it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Mark {
    #[prost(int64, tag = "1")]
    pub until_ms: i64,
    #[prost(int64, tag = "2")]
    pub end_offset: Offset,
    #[prost(uint64, tag = "3")]
    pub size_bytes: u64,
    #[prost(sint64, tag = "4")]
    pub max_timestamp: i64,
    #[prost(message, repeated, tag = "5")]
    pub open_txns: Vec<Transaction>,
}

/// A swap that has failed may leave its point. A higher version then has the same `since_ms`, and wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PointName {
    pub version: u64,
    pub since_ms: i64,
    pub until_ms: i64,
}

impl PointName {
    pub fn parse(name: &str) -> Option<Self> {
        let (version, times) = name.strip_suffix(".point")?.split_once('-')?;
        let (since, until) = times.split_once('-')?;
        let (since_ms, until_ms) = (since.parse().ok()?, until.parse().ok()?);
        Some(Self { version: version.parse().ok()?, since_ms, until_ms })
            .filter(|it| it.text() == name)
    }

    pub fn text(self) -> String {
        format!("{:010}-{}-{}.point", self.version, self.since_ms, self.until_ms)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GenerationName {
    pub version: u64,
    pub generation: i64,
}

impl GenerationName {
    pub fn parse(name: &str) -> Option<Self> {
        let (version, generation) = name.strip_suffix(".generation")?.split_once('-')?;
        Some(Self { version: version.parse().ok()?, generation: generation.parse().ok()? })
            .filter(|it| it.text() == name)
    }

    pub fn text(self) -> String {
        format!("{:010}-{}.generation", self.version, self.generation)
    }
}

/// The earlier states that a folder has.
#[derive(Default)]
pub(crate) struct PastNames {
    /// These are in order.
    pub points: Vec<PointName>,
    /// Of several attempts to keep a generation, this has the last.
    pub generations: BTreeMap<i64, GenerationName>,
}

impl PastNames {
    pub fn among<'a>(names: impl IntoIterator<Item = &'a String>) -> Self {
        let mut past = Self::default();
        for name in names {
            past.points.extend(PointName::parse(name));
            if let Some(name) = GenerationName::parse(name) {
                let known = past.generations.entry(name.generation).or_insert(name);
                known.version = known.version.max(name.version);
            }
        }
        past.points.compact_sort_by(Ord::cmp);
        past
    }

    pub fn point_at(&self, time_ms: i64) -> Option<PointName> {
        self.points.iter().rfind(|it| it.since_ms <= time_ms).copied()
    }

    /// The first point that has not expired. There is none if the newest state, which has been current
    /// `since_ms`, covers all the time.
    pub fn oldest_point(&self, points: Option<Points>, since_ms: i64) -> Option<PointName> {
        let start_ms = points?.start_ms.max(self.points.first()?.since_ms);
        self.point_at(start_ms).filter(|_| start_ms < since_ms)
    }
}
