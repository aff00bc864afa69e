//! The names of segment files and partition directories, and the current location of a log.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{PoisonError, RwLock};

use uuid::Uuid;

use super::segment_list::ListedSegment;
use ottla_base::common::{Offset, TopicPartition};

/// The longest file name that file systems accept.
const NAME_BYTES_MAX: usize = 255;
/// Marks the files of a deleted segment until they are removed.
pub(crate) const DELETED_SUFFIX: &str = ".deleted";
/// Marks the files of records that were cut from the end of their log.
pub(crate) const CUT_SUFFIX: &str = ".cut";
/// Marks a segment that the cleaner is still writing.
pub(crate) const CLEANED_SUFFIX: &str = ".cleaned";
/// Marks a complete cleaned segment that is about to replace its sources.
pub(crate) const SWAP_SUFFIX: &str = ".swap";
/// Marks a file that will be renamed into place once it is complete.
pub(crate) const TMP_SUFFIX: &str = ".tmp";
const FUTURE_DIR_SUFFIX: &str = "-future";
const DELETE_DIR_SUFFIX: &str = "-delete";
const STRAY_DIR_SUFFIX: &str = "-stray";
pub(crate) const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// The next leader epoch checkpoint, until its flush has run.
pub(crate) const PLANNED_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint.tmp";
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
pub(crate) const RECOVERY_MARK: &str = ".ottla_recovery_mark";
/// Formats 7 to 16 mark deleted segments with an empty file whose name begins like this.
pub(crate) const DELETION_MARK_PREFIX: &str = ".ottla_deleted_below_";

/// The kinds of files that are named after an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
    /// The producer state before the segment's first record.
    Snapshot,
}

impl FileKind {
    pub(crate) const ALL: [Self; 5] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex, Self::Snapshot];

    /// The files that are renamed and removed together. The data file must come first.
    pub(crate) const LOG_AND_INDEXES: [Self; 4] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex];

    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
        }
    }
}

/// Formats a name such as `00000000000000000042.log`.
pub(crate) fn segment_file_name(base_offset: Offset, kind: FileKind) -> String {
    format!("{base_offset:020}{}", kind.suffix())
}

/// The inverse of [`segment_file_name`]; returns `None` for any other name.
pub(crate) fn parse_segment_file(name: &str) -> Option<(Offset, FileKind)> {
    let (digits, suffix) = name.split_at_checked(20)?;
    let kind = FileKind::ALL.into_iter().find(|kind| kind.suffix() == suffix)?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?.zip(Some(kind))
}

/// Returns whether a log could have created a file with this name.
pub(crate) fn is_log_file(name: &str) -> bool {
    if ListedSegment::parse(name).is_some() {
        return true;
    }
    let suffixes = [DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX, TMP_SUFFIX];
    let name = suffixes.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
    [PARTITION_METADATA, EPOCH_CHECKPOINT].contains(&name) || parse_segment_file(name).is_some()
}

/// The meaning of a subdirectory's name in a log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DirName {
    Partition(TopicPartition),
    /// A log that Kafka or Ottla has deleted but not yet removed.
    Deleted,
    /// The destination of an unfinished move between log directories.
    Future(TopicPartition),
    /// A log that Kafka or Ottla has set aside for the operator.
    Stray,
    Other,
}

pub(crate) fn parse_dir(name: &str) -> DirName {
    if name.strip_suffix(DELETE_DIR_SUFFIX).is_some_and(has_partition_and_id) {
        return DirName::Deleted;
    }
    if name.ends_with(STRAY_DIR_SUFFIX) {
        return DirName::Stray;
    }
    if let Some(stem) = name.strip_suffix(FUTURE_DIR_SUFFIX) {
        let partition = stem.rsplit_once('.').map(|(partition, _)| parse_dir(partition));
        return match partition {
            Some(DirName::Partition(partition)) => DirName::Future(partition),
            _ => DirName::Stray,
        };
    }
    let parsed = name.rsplit_once('-').and_then(|(topic, digits)| {
        let number: i32 = digits.parse().ok()?;
        // Reject `+1` and `01`: such names are typical of manual copies.
        let is_number = digits == "0" || !digits.starts_with(['0', '+']);
        (is_number && !topic.is_empty() && topic != "__cluster_metadata").then_some((topic, number))
    });
    match parsed {
        Some((topic, partition)) => DirName::Partition(TopicPartition::new(topic, partition)),
        None => DirName::Other,
    }
}

/// Returns whether `name` ends in `-<partition>.<32 hex digits>`. Directories are removed based on
/// their names alone, so the pattern must be one that no operator would choose by accident.
fn has_partition_and_id(name: &str) -> bool {
    name.rsplit_once('.').is_some_and(|(partition, id)| {
        let number = partition.rsplit_once('-').map_or("", |(_, number)| number);
        let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
        is_number && id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// Formats `<topic>-<partition>.<32 hex digits>-delete`, shortening the topic name to fit.
pub(crate) fn deleted_dir_name(partition: &TopicPartition, id: Uuid) -> String {
    retired_dir_name(partition, id, DELETE_DIR_SUFFIX)
}

/// Like [`deleted_dir_name`], with the suffix `-stray`.
pub(crate) fn stray_dir_name(partition: &TopicPartition, id: Uuid) -> String {
    retired_dir_name(partition, id, STRAY_DIR_SUFFIX)
}

fn retired_dir_name(partition: &TopicPartition, id: Uuid, suffix: &str) -> String {
    let suffix = format!("-{}.{}{suffix}", partition.partition, id.simple());
    let topic_bytes = partition.topic.len().min(NAME_BYTES_MAX - suffix.len());
    format!("{}{suffix}", &partition.topic[..topic_bytes])
}

/// Formats `<topic>-<partition>.<32 hex digits>-future`, or returns `None` if that is too long.
pub(crate) fn future_dir_name(partition: &TopicPartition, id: Uuid) -> Option<String> {
    let name = format!("{partition}.{}{FUTURE_DIR_SUFFIX}", id.simple());
    (name.len() <= NAME_BYTES_MAX).then_some(name)
}

/// What can change about a log's files while readers still use them: the partition directory can be
/// renamed, and either end of the log can be cut.
#[derive(Debug, Default)]
pub(crate) struct LogLocation {
    state: RwLock<LocationState>,
    /// How often the end was cut, or was about to be. Work that was planned before a cut is void.
    truncation_count: AtomicU32,
    /// How often the recovery point or the start was lowered for a cut.
    lowering_count: AtomicU32,
    /// How many of those times came before the last checkpoint.
    checkpointed_lowerings: AtomicU32,
    /// A power loss could bring back the segments before the first.
    deletion_unsynced: AtomicBool,
}

#[derive(Debug, Default)]
struct LocationState {
    dir: PathBuf,
    is_deleted: bool,
}

impl LogLocation {
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self { state: RwLock::new(LocationState { dir, is_deleted: false }), ..Self::default() }
    }

    pub(crate) fn truncation_count(&self) -> u32 {
        self.truncation_count.load(Ordering::SeqCst)
    }

    /// Call this before any file is cut.
    pub(crate) fn count_truncation(&self) {
        self.truncation_count.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn count_lowering(&self) {
        self.lowering_count.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn lowering_count(&self) -> u32 {
        self.lowering_count.load(Ordering::SeqCst)
    }

    /// Call this when a row is durable that was taken at `lowering_count`.
    pub(crate) fn note_checkpoint(&self, lowering_count: u32) {
        self.checkpointed_lowerings.store(lowering_count, Ordering::SeqCst);
    }

    pub(crate) fn are_lowerings_checkpointed(&self) -> bool {
        self.checkpointed_lowerings.load(Ordering::SeqCst) == self.lowering_count()
    }

    /// Call this after the segments were renamed.
    pub(crate) fn set_deletion_unsynced(&self) {
        self.deletion_unsynced.store(true, Ordering::SeqCst);
    }

    /// Call this before the directory is synced.
    pub(crate) fn take_deletion_unsynced(&self) -> bool {
        self.deletion_unsynced.swap(false, Ordering::SeqCst)
    }

    /// Voids the work that was planned on `previous`, whose place this log takes.
    pub(crate) fn succeed(&self, previous: &Self) {
        previous.count_truncation();
        self.truncation_count.store(previous.truncation_count(), Ordering::SeqCst);
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.state.read().unwrap_or_else(PoisonError::into_inner).dir.clone()
    }

    pub(crate) fn file_path(&self, name: &str) -> PathBuf {
        self.state.read().unwrap_or_else(PoisonError::into_inner).dir.join(name)
    }

    /// Runs `action` on the directory's path, blocking renames until it returns.
    pub(crate) fn with_dir<T>(&self, action: impl FnOnce(&Path) -> T) -> T {
        action(&self.state.read().unwrap_or_else(PoisonError::into_inner).dir)
    }

    /// Whether the log as a whole was deleted; its files may be gone.
    pub(crate) fn is_deleted(&self) -> bool {
        self.state.read().unwrap_or_else(PoisonError::into_inner).is_deleted
    }

    pub(crate) fn segment_path(&self, base_offset: Offset, kind: FileKind) -> PathBuf {
        self.file_path(&segment_file_name(base_offset, kind))
    }

    /// Runs `rename` and records the new path under one lock. A reader that fails to open a file at
    /// the old path therefore gets an up-to-date result from [`LogLocation::is_deleted`].
    pub(crate) fn relocate<E>(
        &self,
        to: &Path,
        is_deleted: bool,
        rename: impl FnOnce(&Path) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        rename(&state.dir)?;
        *state = LocationState { dir: to.to_owned(), is_deleted };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_names_match_kafka_and_round_trip() {
        for kind in FileKind::ALL {
            assert_eq!(
                parse_segment_file(&segment_file_name(170_210, kind)),
                Some((170_210, kind))
            );
        }
        assert_eq!(segment_file_name(42, FileKind::Log), "00000000000000000042.log");
        for name in ["42.log", "0000000000000000004x.log", "00000000000000000042.log.deleted", "é"]
        {
            assert_eq!(parse_segment_file(name), None, "{name}");
        }
    }

    #[test]
    fn directory_names_are_classified_as_in_kafka() {
        let partition =
            |topic: &str, number| DirName::Partition(TopicPartition::new(topic, number));
        let table = [
            ("orders-0", partition("orders", 0)),
            ("my-topic.v2-17", partition("my-topic.v2", 17)),
            ("a.b-delete-3", partition("a.b-delete", 3)),
            ("orders-0.3fa85f6457174562b3fc2c963f66afa6-delete", DirName::Deleted),
            ("orders.3fa85f6457174562b3fc2c963f66afa6-delete", DirName::Other),
            ("notes.to-delete", DirName::Other),
            ("my.backup-0-delete", DirName::Other),
            (
                "orders-0.3fa85f6457174562b3fc2c963f66afa6-future",
                DirName::Future(TopicPartition::new("orders", 0)),
            ),
            ("orders-future", DirName::Stray),
            ("orders-0.3fa85f6457174562b3fc2c963f66afa6-stray", DirName::Stray),
            ("__cluster_metadata-0", DirName::Other),
            ("__ottla_metadata", DirName::Other),
            ("lost+found", DirName::Other),
            ("orders-99999999999", DirName::Other),
            ("orders-00", DirName::Other),
            ("-1", DirName::Other),
        ];
        for (name, expected) in table {
            assert_eq!(parse_dir(name), expected, "{name}");
        }
    }

    #[test]
    fn a_future_directory_name_round_trips_and_is_never_shortened() {
        let partition = TopicPartition::new("a.b-c", 3);
        let name = future_dir_name(&partition, Uuid::from_u128(1)).unwrap();
        assert_eq!(name, "a.b-c-3.00000000000000000000000000000001-future");
        assert_eq!(parse_dir(&name), DirName::Future(partition));
        let fits = |bytes| {
            let partition = TopicPartition::new("x".repeat(bytes).as_str(), 7);
            future_dir_name(&partition, Uuid::nil()).is_some()
        };
        assert_eq!((fits(213), fits(214)), (true, false));
    }

    #[test]
    fn a_deleted_directory_of_a_long_topic_still_fits() {
        let long = "x".repeat(249);
        let name = deleted_dir_name(&TopicPartition::new(long.as_str(), 123), Uuid::nil());
        assert_eq!(name.len(), NAME_BYTES_MAX);
        assert_eq!(parse_dir(&name), DirName::Deleted);
        let name = stray_dir_name(&TopicPartition::new(long.as_str(), 123), Uuid::nil());
        assert_eq!((name.len(), parse_dir(&name)), (NAME_BYTES_MAX, DirName::Stray));
    }
}
