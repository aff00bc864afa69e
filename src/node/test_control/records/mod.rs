//! Seeding: the route `records`, `--seed`, and [`Record`] for Rust. `read.rs` returns records, and
//! `schemas.rs` encodes and decodes them.
//!
//! Bad input must change nothing, so all of it is read before any is written. `lines.rs` parses JSON
//! Lines, `staging.rs` checks each record and collects them in batches, and `append.rs` creates the
//! topics and appends the batches.

mod append;
mod lines;
mod read;
mod schemas;
mod staging;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};
use serde::Serialize;

use super::snapshot_store::has_file;
use super::{TestControl, TestError, TestFuture};
use lines::{LINE_BYTES_MAX, LineReader, topics_of};
use ottla_base::common::TextDecoder;
use ottla_base::env::Env;
use schemas::TextForm;
use staging::{StagedRecords, Staging};

pub use read::{ReadQuery, StoredRecord};

/// How much text the blocking pool gets at a time.
const STEP_BYTES: usize = 256 << 10;
/// These files say that `--seed` has begun to write to this data directory, and that it has ended.
const BEGUN_MARK: &str = "seed.begun";
const DONE_MARK: &str = "seed.done";

/// A header's name and value.
type Header = (String, Option<Vec<u8>>);

/// A record to seed a topic with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    pub topic: String,
    /// The default is where Java's producer would put the record.
    pub partition: Option<i32>,
    /// Milliseconds since the Unix epoch. The default is now.
    pub timestamp: Option<i64>,
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<Header>,
}

impl Record {
    pub fn new(topic: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        Self { topic: topic.into(), value: Some(value.into()), ..Self::default() }
    }

    pub fn tombstone(topic: impl Into<String>, key: impl Into<Vec<u8>>) -> Self {
        Self { topic: topic.into(), ..Self::default() }.key(key)
    }

    #[must_use]
    pub fn key(self, key: impl Into<Vec<u8>>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    #[must_use]
    pub fn partition(self, partition: i32) -> Self {
        Self { partition: Some(partition), ..self }
    }

    #[must_use]
    pub fn timestamp(self, timestamp_ms: i64) -> Self {
        Self { timestamp: Some(timestamp_ms), ..self }
    }

    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name.into(), Some(value.into())));
        self
    }
}

/// How records are seeded. The default writes them as they are, at consecutive offsets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SeedOptions {
    encode: bool,
    gaps: bool,
}

impl SeedOptions {
    /// Takes keys and values as JSON, which the latest schemas of their topics' subjects encode.
    #[must_use]
    pub fn encode(self) -> Self {
        Self { encode: true, ..self }
    }

    /// Puts a transaction marker after each record, so that the next offset has no record.
    #[must_use]
    pub fn gaps(self) -> Self {
        Self { gaps: true, ..self }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct SeedResult {
    pub count: u64,
}

impl TestControl {
    /// Appends `records` in their order, and creates their topics if need be.
    ///
    /// # Errors
    /// [`TestError::Invalid`] names the first bad record, counting from 1.
    pub fn seed(&self, records: Vec<Record>) -> TestFuture<'_, SeedResult> {
        self.seed_with(records, SeedOptions::default())
    }

    pub fn seed_with(
        &self,
        records: Vec<Record>,
        options: SeedOptions,
    ) -> TestFuture<'_, SeedResult> {
        Box::pin(self.run_seed(records, options))
    }

    async fn run_seed(
        &self,
        records: Vec<Record>,
        options: SeedOptions,
    ) -> Result<SeedResult, TestError> {
        let mut staging = self.begin_staging(options).await?;
        if options.encode {
            let topics = BTreeSet::from_iter(records.iter().map(|record| record.topic.clone()));
            staging.encoders.load(&self.registry()?, topics).await?;
        }
        let staged = self.run_blocking(move |_| {
            for (number, record) in (1..).zip(records) {
                let added = staging.add(record, [TextForm::Json; 2]);
                added.map_err(|error| locate(error, format!("record {number}")))?;
            }
            staging.finish()
        });
        self.write_records(staged.await?, None).await
    }

    /// Like [`Self::seed`], for JSON Lines in chunks of any size.
    ///
    /// # Errors
    /// [`TestError::Invalid`] names the first bad line.
    pub async fn seed_lines(
        &self,
        chunks: impl Stream<Item = io::Result<Bytes>>,
        options: SeedOptions,
    ) -> Result<SeedResult, TestError> {
        self.write_records(self.stage_lines(chunks, options).await?, None).await
    }

    pub(super) fn is_seeded(&self) -> Result<bool, TestError> {
        has_file(&self.env.files, &self.dir.join(DONE_MARK))
    }

    /// Applies `--seed`, unless an earlier start on this data directory has.
    pub(super) async fn seed_from_file(&self) -> Result<(), TestError> {
        let Some(path) = &self.config.ottla.test_seed else { return Ok(()) };
        let files = &self.env.files;
        let [begun, done] = [BEGUN_MARK, DONE_MARK].map(|name| self.dir.join(name));
        if self.is_seeded()? {
            tracing::warn!(path, "the seed file is ignored: this data directory has been seeded");
            return Ok(());
        }
        if has_file(files, &begun)? {
            let reason = "an earlier start has seeded this data directory only in part; remove it";
            return Err(TestError::Conflict(reason.to_owned()));
        }
        let seed = async {
            let path = path.clone();
            let open = move |env: &Env| env.files.open_stream(Path::new(&path)).map_err(read_error);
            let chunks = self.chunks_of(self.run_blocking(open).await?);
            let staged = self.stage_lines(chunks, SeedOptions::default()).await?;
            self.write_records(staged, Some(&begun)).await
        };
        let result = seed.await.map_err(|error| locate(error, format!("seed file {path}")))?;
        tracing::info!(path, count = result.count, "records seeded");
        files.rename(&begun, &done).map_err(|error| TestError::Failure(error.to_string()))
    }

    fn chunks_of(&self, reader: Box<dyn Read + Send>) -> impl Stream<Item = io::Result<Bytes>> {
        stream::try_unfold(reader, |mut reader| {
            let read = self.env.tasks.spawn_blocking(move || {
                let mut chunk = Vec::with_capacity(STEP_BYTES);
                let count = reader.by_ref().take(STEP_BYTES as u64).read_to_end(&mut chunk)?;
                Ok((count > 0).then(|| (chunk.into(), reader)))
            });
            async { read.await? }
        })
    }

    /// Other calls may run meanwhile, so that a slow sender delays nobody.
    async fn stage_lines(
        &self,
        chunks: impl Stream<Item = io::Result<Bytes>>,
        options: SeedOptions,
    ) -> Result<StagedRecords, TestError> {
        let mut chunks = std::pin::pin!(chunks);
        let mut reader = LineReader::new(self.begin_staging(options).await?);
        let mut decoder = TextDecoder::default();
        let (mut text, mut whole_bytes) = (String::new(), 0);
        loop {
            let Some(chunk) = chunks.try_next().await.map_err(read_error)? else {
                decoder.finish(&mut text).map_err(|error| reader.encoding_error(error))?;
                break;
            };
            let start = text.len();
            decoder.decode(&chunk, &mut text).map_err(|error| reader.encoding_error(error))?;
            if let Some(line_end) = text[start..].rfind('\n') {
                whole_bytes = start + line_end + 1;
            }
            if text.len() - whole_bytes > LINE_BYTES_MAX {
                // The reader refuses that line.
                break;
            }
            if whole_bytes >= STEP_BYTES {
                let rest = text.split_off(std::mem::take(&mut whole_bytes));
                let lines = std::mem::replace(&mut text, rest);
                reader = self.read_lines(reader, lines).await?;
            }
        }
        let reader = self.read_lines(reader, text).await?;
        self.run_blocking(move |_| reader.finish()).await
    }

    async fn read_lines(
        &self,
        mut reader: LineReader,
        text: String,
    ) -> Result<LineReader, TestError> {
        let text = Arc::new(text);
        if reader.staging.options.encode {
            let lines = text.clone();
            let topics = self.run_blocking(move |_| Ok(topics_of(&lines))).await?;
            reader.staging.encoders.load(&self.registry()?, topics).await?;
        }
        self.run_blocking(move |_| reader.read(&text).map(|()| reader)).await
    }

    async fn begin_staging(&self, options: SeedOptions) -> Result<Staging, TestError> {
        let running = self.running_brokers().await?;
        let config = running.brokers[0].config.load_full();
        Ok(Staging::new(running.image(), config, options, &self.env, &self.dir))
    }
}

fn read_error(error: io::Error) -> TestError {
    TestError::Invalid(format!("cannot be read: {error}"))
}

/// Says where the bad input is. Other errors are no fault of the input.
fn locate(error: TestError, place: String) -> TestError {
    match error {
        TestError::Invalid(reason) => TestError::Invalid(format!("{place}: {reason}")),
        other => other,
    }
}
