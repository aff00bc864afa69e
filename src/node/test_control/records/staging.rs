//! Checks records against their topics, gives each its partition, and keeps them as batches. Nothing
//! here changes a broker.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::schemas::{Encoders, TextForm};
use super::{Header, Record, SeedOptions, TestError};
use crate::directories::dirs::letter_case;
use ottla_base::common::{IntoBTree, TopicPartition, key_partition, quoted};
use ottla_base::env::{Env, File, Files, LetterCase, OpenMode};
use ottla_config::{BrokerConfig, CompressionType, RetentionStart, TimestampType, TopicConfig};
use ottla_controller::{check_topic_name, topic_collision_key};
use ottla_metadata::{Image, METADATA_TOPIC, is_internal_topic};
use ottla_protocol::batch::{BatchBuilder, RecordHeader};

/// A batch ends at this size, unless its topic demands less or its only record is larger.
const BATCH_BYTES: usize = 64 << 10;
/// Records without a key stay in one partition for this many bytes, as with Java's `batch.size`.
const STICKY_BYTES: usize = 16 << 10;
/// The most that the framing of a record, and of each of its headers, adds to a batch.
const RECORD_OVERHEAD_BYTES: usize = 36;
const HEADER_OVERHEAD_BYTES: usize = 10;
/// The open batches may take this much memory, and the closed ones too before they go to a file.
const MEMORY_BYTES_MAX: usize = 8 << 20;

/// Records that are valid, and wait to be appended.
pub struct StagedRecords {
    pub count: u64,
    /// The topics, each with the number of partitions that its records were spread over.
    pub topics: BTreeMap<Arc<str>, i32>,
    /// Those of one partition are in order.
    pub batches: Vec<StagedBatch>,
    /// Whether a marker is to follow each batch.
    pub has_gaps: bool,
}

pub struct StagedBatch {
    pub partition: TopicPartition,
    content: BatchContent,
}

enum BatchContent {
    Memory(Bytes),
    Spool { file: Arc<File>, position: u64, size_bytes: usize },
}

impl StagedBatch {
    pub fn load(&self) -> io::Result<Bytes> {
        match &self.content {
            BatchContent::Memory(bytes) => Ok(bytes.clone()),
            BatchContent::Spool { file, position, size_bytes } => {
                let mut bytes = Vec::new();
                file.read_append(&mut bytes, *position, *size_bytes).map(|()| bytes.into())
            }
        }
    }
}

pub struct Staging {
    pub options: SeedOptions,
    /// To encode a record, this must have loaded its topic.
    pub encoders: Encoders,
    image: Arc<Image>,
    config: Arc<BrokerConfig>,
    now_ms: i64,
    count: u64,
    topics: BTreeMap<Arc<str>, TargetTopic>,
    /// The existing and the new topics, by the key that no two may share.
    names: BTreeMap<String, Arc<str>>,
    case: LetterCase,
    open_bytes: usize,
    store: BatchStore,
}

struct TargetTopic {
    name: Arc<str>,
    partition_count: i32,
    config: TopicConfig,
    keyless_bytes: usize,
    oldest_ms: i64,
    open_batches: BTreeMap<i32, OpenBatch>,
}

struct OpenBatch {
    builder: BatchBuilder,
    first_timestamp: i64,
}

impl Staging {
    /// What does not fit in memory waits in a file in `dir`.
    pub fn new(
        image: Arc<Image>,
        config: Arc<BrokerConfig>,
        options: SeedOptions,
        env: &Env,
        dir: &Path,
    ) -> Self {
        let case = letter_case(&config, &env.files);
        let names =
            image.topics().names().map(|name| (topic_collision_key(name, case), name.clone()));
        let path = dir.join(format!("{}.spool", env.random.uuid()));
        Self {
            options,
            encoders: Encoders::default(),
            names: names.into_btree_map(),
            case,
            image,
            config,
            now_ms: env.clock.wall_ms(),
            count: 0,
            topics: BTreeMap::new(),
            open_bytes: 0,
            store: BatchStore {
                files: env.files.clone(),
                path,
                spool: None,
                size_bytes: 0,
                batches: Vec::new(),
            },
        }
    }

    pub fn add(&mut self, mut record: Record, forms: [TextForm; 2]) -> Result<(), TestError> {
        if !self.topics.contains_key(&*record.topic) {
            let topic = self.resolve_topic(&record.topic).map_err(TestError::Invalid)?;
            self.topics.insert(topic.name.clone(), topic);
        }
        if self.options.encode {
            self.encoders.encode(&mut record, forms).map_err(TestError::Invalid)?;
        }
        let topic = self.topics.get_mut(&*record.topic).expect("it has just been resolved");
        self.open_bytes += topic.add(record, self.now_ms, &mut self.store)?;
        self.count += 1;
        if self.options.gaps {
            topic.close_batches(&mut self.store)?;
        }
        // This overestimates, since some have been closed, but only makes a few batches shorter.
        if self.open_bytes > MEMORY_BYTES_MAX { self.close_batches() } else { Ok(()) }
    }

    pub fn finish(mut self) -> Result<StagedRecords, TestError> {
        self.close_batches()?;
        for TargetTopic { name, config, oldest_ms, .. } in self.topics.values() {
            if config.cleanup_policy.delete
                && config.retention_start == RetentionStart::Timestamp
                && !self.config.ottla.log_retention_from_startup
                && (0..self.now_ms - oldest_ms).contains(&config.retention_ms)
            {
                tracing::warn!(
                    topic = &**name,
                    "seeded records are older than retention.ms, and may soon be deleted"
                );
            }
        }
        let topics = self.topics.into_iter().map(|(name, topic)| (name, topic.partition_count));
        Ok(StagedRecords {
            count: self.count,
            topics: topics.into_btree_map(),
            batches: self.store.batches,
            has_gaps: self.options.gaps,
        })
    }

    fn resolve_topic(&mut self, name: &str) -> Result<TargetTopic, String> {
        if check_topic_name(name).is_err() {
            let rule = "1 to 249 ASCII letters, digits, `.`, `_` or `-`";
            return Err(format!("{} is no valid topic name, which has {rule}", quoted(name)));
        }
        if is_internal_topic(name) || name == METADATA_TOPIC {
            return Err(format!("topic `{name}` is internal"));
        }
        if self.image.topic(name).is_some_and(|topic| topic.is_closed()) {
            return Err(format!(
                "topic `{name}` is a mirror, which takes no records until it is opened"
            ));
        }
        let existing = self.image.topic(name).map(|topic| topic.partition_count());
        let namesake =
            self.names.entry(topic_collision_key(name, self.case)).or_insert_with(|| name.into());
        if existing.is_none() && **namesake != *name {
            return Err(format!("topic `{name}` cannot be created beside `{namesake}`"));
        }
        let overrides = self.image.topic_configs(name).into_iter().flat_map(|it| it.iter());
        Ok(TargetTopic {
            name: name.into(),
            partition_count: existing.unwrap_or(self.config.topics.num_partitions),
            config: self
                .config
                .topic_defaults
                .with_stored(overrides.map(|(key, value)| (&**key, &**value))),
            keyless_bytes: 0,
            oldest_ms: self.now_ms,
            open_batches: BTreeMap::new(),
        })
    }

    fn close_batches(&mut self) -> Result<(), TestError> {
        self.open_bytes = 0;
        self.topics.values_mut().try_for_each(|topic| topic.close_batches(&mut self.store))
    }
}

impl TargetTopic {
    fn close_batches(&mut self, store: &mut BatchStore) -> Result<(), TestError> {
        let mut batches = std::mem::take(&mut self.open_batches).into_iter();
        batches.try_for_each(|(index, batch)| store.add(&self.name, index, batch.builder))
    }

    /// Adds `record` to its partition's open batch, and returns an upper bound of its size.
    fn add(
        &mut self,
        record: Record,
        now_ms: i64,
        store: &mut BatchStore,
    ) -> Result<usize, TestError> {
        self.check(&record, now_ms).map_err(TestError::Invalid)?;
        let size_of = |field: &Option<Vec<u8>>| field.as_ref().map_or(0, Vec::len);
        let headers = record
            .headers
            .iter()
            .map(|(name, value)| HEADER_OVERHEAD_BYTES + name.len() + size_of(value));
        let size_bytes = RECORD_OVERHEAD_BYTES
            + size_of(&record.key)
            + size_of(&record.value)
            + headers.sum::<usize>();
        let index = record
            .partition
            .unwrap_or_else(|| self.choose_partition(record.key.as_deref(), size_bytes));
        let timestamp = record.timestamp.unwrap_or(now_ms);
        self.oldest_ms = self.oldest_ms.min(timestamp);

        let bytes_max = self.batch_bytes_max();
        // A record that is due in a new segment must be able to outlive those before it.
        let ends = |batch: &OpenBatch| {
            batch.builder.size_bytes() + size_bytes > bytes_max.min(BATCH_BYTES)
                || timestamp - batch.first_timestamp > self.config.segment_age_ms()
        };
        if self.open_batches.get(&index).is_some_and(ends)
            && let Some(batch) = self.open_batches.remove(&index)
        {
            store.add(&self.name, index, batch.builder)?;
        }
        let new_batch = || OpenBatch { builder: BatchBuilder::new(0), first_timestamp: timestamp };
        let builder = &mut self.open_batches.entry(index).or_insert_with(new_batch).builder;
        let header = |(name, value): Header| RecordHeader {
            key: name.into(),
            value: value.map(Bytes::from),
        };
        let headers = Vec::from_iter(record.headers.into_iter().map(header));
        builder.push(timestamp, record.key.as_deref(), record.value.as_deref(), &headers);
        match builder.size_bytes() {
            needed if needed > bytes_max => Err(TestError::Invalid(format!(
                "the record needs {needed} bytes, but max.message.bytes and segment.bytes of topic `{}` allow {bytes_max}",
                self.name
            ))),
            _ => Ok(size_bytes),
        }
    }

    /// Applies the rules by which the topic would refuse a producer's record, except its size.
    fn check(&self, record: &Record, now_ms: i64) -> Result<(), String> {
        let Self { name, partition_count, config, .. } = self;
        if let Some(index) = record.partition.filter(|it| !(0..*partition_count).contains(it)) {
            return Err(format!(
                "topic `{name}` has no partition {index}, only {partition_count} from 0 on; create it first, as with `--topic NAME:PARTITIONS`"
            ));
        }
        if config.cleanup_policy.compact && record.key.is_none() {
            return Err(format!("topic `{name}` is compacted, so each record needs a key"));
        }
        let Some(timestamp) = record.timestamp else { return Ok(()) };
        let reason = if timestamp < 0 {
            "it is negative"
        } else if config.message_timestamp_type == TimestampType::LogAppendTime {
            "its message.timestamp.type is LogAppendTime"
        } else if timestamp - now_ms > config.timestamp_after_max_ms() {
            "in milliseconds, it is further ahead than message.timestamp.after.max.ms"
        } else if now_ms - timestamp > config.timestamp_before_max_ms() {
            "in milliseconds, it is further back than message.timestamp.before.max.ms"
        } else {
            return Ok(());
        };
        Err(format!("topic `{name}` refuses the timestamp {timestamp}: {reason}"))
    }

    fn choose_partition(&mut self, key: Option<&[u8]>, size_bytes: usize) -> i32 {
        let count = self.partition_count as usize;
        if let Some(key) = key {
            return key_partition(key, count) as i32;
        }
        let index = self.keyless_bytes / STICKY_BYTES % count;
        // However large the record is, it skips no partition.
        self.keyless_bytes += size_bytes.min(STICKY_BYTES);
        index as i32
    }

    fn batch_bytes_max(&self) -> usize {
        let bytes =
            self.config.max_message_bytes.min(self.config.segment_size_bytes()).max(0) as usize;
        match self.config.compression_type {
            CompressionType::Producer | CompressionType::Uncompressed => bytes,
            // The leader compresses the batch, which makes random bytes a little longer.
            _ => bytes.saturating_sub(64 + bytes / 256),
        }
    }
}

/// The closed batches.
struct BatchStore {
    files: Files,
    path: PathBuf,
    spool: Option<Arc<File>>,
    size_bytes: u64,
    batches: Vec<StagedBatch>,
}

impl BatchStore {
    fn add(
        &mut self,
        topic: &Arc<str>,
        partition: i32,
        batch: BatchBuilder,
    ) -> Result<(), TestError> {
        let content = self.keep(batch.build()).map_err(|error| {
            TestError::Failure(format!("cannot write {}: {error}", self.path.display()))
        })?;
        let partition = TopicPartition { topic: topic.clone(), partition };
        self.batches.push(StagedBatch { partition, content });
        Ok(())
    }

    fn keep(&mut self, bytes: Bytes) -> io::Result<BatchContent> {
        let position = self.size_bytes;
        self.size_bytes += bytes.len() as u64;
        if self.size_bytes <= MEMORY_BYTES_MAX as u64 {
            return Ok(BatchContent::Memory(bytes));
        }
        let file = match &self.spool {
            Some(file) => file,
            None => {
                let file = self.files.open(&self.path, OpenMode::CreateNew)?;
                // Without a name the file goes with its last batch, however the process ends.
                self.files.remove_file(&self.path)?;
                self.spool.insert(Arc::new(file))
            }
        };
        file.write_all_at(&[&bytes], position)?;
        Ok(BatchContent::Spool { file: file.clone(), position, size_bytes: bytes.len() })
    }
}
