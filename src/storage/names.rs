//! Names on disk: segment files by base offset, partition directories by topic and number.

use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

use uuid::Uuid;

use crate::common::{Offset, TopicPartition};

/// Longest name a file system takes.
const NAME_BYTES_MAX: usize = 255;
/// What deleted segment files wait under.
pub(super) const DELETED_SUFFIX: &str = ".deleted";
/// A segment that the cleaner writes, not whole yet.
pub(super) const CLEANED_SUFFIX: &str = ".cleaned";
/// A cleaned segment that is whole and takes the place of those it was made from.
pub(super) const SWAP_SUFFIX: &str = ".swap";
/// A file that is written beside the one whose place it takes.
pub(super) const TMP_SUFFIX: &str = ".tmp";
const FUTURE_DIR_SUFFIX: &str = "-future";
const DELETE_DIR_SUFFIX: &str = "-delete";
const STRAY_DIR_SUFFIX: &str = "-stray";
pub(super) const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
pub(super) const PARTITION_METADATA: &str = "partition.metadata";

/// A file of a segment, by its suffix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
    /// State of producers before the segment's first record.
    Snapshot,
}

impl FileKind {
    pub(super) const ALL: [Self; 5] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex, Self::Snapshot];

    /// What belongs to the segment's data; the data itself comes first.
    pub(super) const LOG_AND_INDEXES: [Self; 4] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex];

    pub(super) fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
        }
    }
}

/// `00000000000000000042.log`
pub(super) fn segment_file_name(base_offset: Offset, kind: FileKind) -> String {
    format!("{base_offset:020}{}", kind.suffix())
}

/// Reads what [`segment_file`] writes; `None` for any other name.
pub(super) fn parse_segment_file(name: &str) -> Option<(Offset, FileKind)> {
    let (digits, suffix) = name.split_at_checked(20)?;
    let kind = FileKind::ALL.into_iter().find(|kind| kind.suffix() == suffix)?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?.zip(Some(kind))
}

/// Whether a file of this name may be a log's own: another program's next to it are not.
pub(super) fn is_log_file(name: &str) -> bool {
    let aside = [DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX, TMP_SUFFIX];
    let name = aside.iter().find_map(|end| name.strip_suffix(end)).unwrap_or(name);
    [PARTITION_METADATA, EPOCH_CHECKPOINT].contains(&name) || parse_segment_file(name).is_some()
}

/// What a directory beside `meta.properties` is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DirName {
    Partition(TopicPartition),
    /// Deleted, by Kafka or here, its files not yet removed.
    Deleted,
    /// What a move between log directories has copied so far.
    Future(TopicPartition),
    /// Set aside, by Kafka or here (`-stray`).
    Stray,
    Other,
}

pub(super) fn parse_dir(name: &str) -> DirName {
    if name.strip_suffix(DELETE_DIR_SUFFIX).is_some_and(has_partition_and_id) {
        return DirName::Deleted;
    }
    if name.ends_with(STRAY_DIR_SUFFIX) {
        return DirName::Stray;
    }
    if let Some(moving) = name.strip_suffix(FUTURE_DIR_SUFFIX) {
        let partition = moving.rsplit_once('.').map(|(partition, _)| parse_dir(partition));
        return match partition {
            Some(DirName::Partition(partition)) => DirName::Future(partition),
            _ => DirName::Stray,
        };
    }
    let parsed = name.rsplit_once('-').and_then(|(topic, digits)| {
        let number: i32 = digits.parse().ok()?;
        // Neither `+1` nor `01`, which is what people and their tools call copies.
        let is_number = number >= 0 && number.to_string() == digits;
        (is_number && !topic.is_empty() && topic != "__cluster_metadata").then_some((topic, number))
    });
    match parsed {
        Some((topic, partition)) => DirName::Partition(TopicPartition::new(topic, partition)),
        None => DirName::Other,
    }
}

/// Whether a name that has lost its suffix ends with a partition's number and an id: what is removed
/// for its name must have one that nobody gives by hand.
fn has_partition_and_id(name: &str) -> bool {
    name.rsplit_once('.').is_some_and(|(partition, id)| {
        let number = partition.rsplit_once('-').map_or("", |(_, number)| number);
        let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
        is_number && id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// `<topic>-<partition>.<32 hex digits>-delete`, the topic cut where the name would be too long.
pub(super) fn deleted_dir_name(partition: &TopicPartition, id: Uuid) -> String {
    retired_dir_name(partition, id, DELETE_DIR_SUFFIX)
}

/// As [`deleted_dir`], with `-stray`.
pub(super) fn stray_dir_name(partition: &TopicPartition, id: Uuid) -> String {
    retired_dir_name(partition, id, STRAY_DIR_SUFFIX)
}

fn retired_dir_name(partition: &TopicPartition, id: Uuid, suffix: &str) -> String {
    let suffix = format!("-{}.{}{suffix}", partition.partition, id.simple());
    let kept = partition.topic.len().min(NAME_BYTES_MAX - suffix.len());
    format!("{}{suffix}", &partition.topic[..kept])
}

/// `<topic>-<partition>.<32 hex digits>-future`; `None` where the name would be too long.
pub(super) fn future_dir_name(partition: &TopicPartition, id: Uuid) -> Option<String> {
    let name = format!("{partition}.{}{FUTURE_DIR_SUFFIX}", id.simple());
    (name.len() <= NAME_BYTES_MAX).then_some(name)
}

/// A log's directory, which a deletion renames under those that still read it.
#[derive(Debug)]
pub(super) struct LogLocation(RwLock<LocationState>);

#[derive(Debug)]
struct LocationState {
    dir: PathBuf,
    is_deleted: bool,
}

impl LogLocation {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self(RwLock::new(LocationState { dir, is_deleted: false }))
    }

    pub(super) fn dir(&self) -> PathBuf {
        self.0.read().unwrap_or_else(PoisonError::into_inner).dir.clone()
    }

    pub(super) fn file_path(&self, name: &str) -> PathBuf {
        self.0.read().unwrap_or_else(PoisonError::into_inner).dir.join(name)
    }

    /// Runs `act` on the directory, which keeps its name meanwhile.
    pub(super) fn with_dir<T>(&self, act: impl FnOnce(&Path) -> T) -> T {
        act(&self.0.read().unwrap_or_else(PoisonError::into_inner).dir)
    }

    /// Whether the log as a whole was deleted; its files may be gone.
    pub(super) fn is_deleted(&self) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).is_deleted
    }

    pub(super) fn segment_path(&self, base_offset: Offset, kind: FileKind) -> PathBuf {
        self.file_path(&segment_file_name(base_offset, kind))
    }

    /// Runs `rename`, by which the directory becomes `to`. Whoever could not open a file under the
    /// old name hears from [`Place::is_deleted`] only after it.
    pub(super) fn relocate<E>(
        &self,
        to: &Path,
        is_deleted: bool,
        rename: impl FnOnce(&Path) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut place = self.0.write().unwrap_or_else(PoisonError::into_inner);
        rename(&place.dir)?;
        *place = LocationState { dir: to.to_owned(), is_deleted };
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
        for (name, is) in table {
            assert_eq!(parse_dir(name), is, "{name}");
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
