//! A store in a directory that all nodes share. Each object is a file with exactly its bytes.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::Semaphore;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::{Object, Precondition, SECRETS_FOLDER, Store, StoreCall, StoreError, Tag};
use ottla_base::env::{Env, File, FileLock, OpenMode, if_found};

const DRAFTS: &str = ".drafts";
const LOCKS: &str = ".locks";
/// All nodes must agree on this.
const LOCK_COUNT: u64 = 16;
const LOCK_BACKOFF: Duration = Duration::from_millis(5);
const DRAFT_AGE_MS_MAX: i64 = 600_000;
const BLOCK_BYTES: u64 = 256 << 10;
const TAG_BLOCK_BYTES: u64 = 4 << 10;
const TIMEOUT: Duration = Duration::from_secs(60);
/// A mount that hangs must not take the whole blocking pool.
const THREADS_MAX: usize = 8;

#[derive(Clone)]
pub(super) struct DirectoryStore {
    root: Arc<Path>,
    env: Env,
    threads: Arc<Semaphore>,
}

impl DirectoryStore {
    pub fn new(root: PathBuf, env: &Env) -> Self {
        Self { root: root.into(), env: env.clone(), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }

    /// Runs `work` on the blocking pool, and again as long as it meets another writer.
    async fn run<T: Send + 'static>(
        &self,
        work: impl Fn(&Self) -> io::Result<T> + Send + Sync + 'static,
    ) -> Result<T, StoreError> {
        let (clock, work) = (&self.env.clock, Arc::new(work));
        let attempts = async {
            loop {
                let permit = self.threads.clone().acquire_owned().await;
                let (store, work) = (self.clone(), work.clone());
                let task = self.env.tasks.spawn_blocking(move || {
                    let _permit = permit;
                    let result = work(&store);
                    store.check_root().and(result)
                });
                match task.await.unwrap_or_else(|error| Err(io::Error::other(error))) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    result => return result,
                }
                clock.sleep(LOCK_BACKOFF).await;
            }
        };
        let result = clock.timeout_at(clock.deadline_in(TIMEOUT), attempts).await;
        result.unwrap_or_else(|| Err(ErrorKind::TimedOut.into())).map_err(|error| {
            let text =
                format!("the directory {} of ottla.remote.url: {error}", self.root.display());
            match error.kind() {
                ErrorKind::PermissionDenied | ErrorKind::NotADirectory => StoreError::Refused(text),
                _ => StoreError::Unavailable(text),
            }
        })
    }

    fn check_root(&self) -> io::Result<()> {
        match self.env.files.try_exists(&self.root)? {
            true => Ok(()),
            false => Err(io::Error::other("it does not exist; create or mount it")),
        }
    }

    fn path(&self, key: &str) -> PathBuf {
        self.root.join(key.trim_start_matches('/'))
    }

    /// `folder` and those above it, without the root.
    fn folders<'a>(&self, folder: &'a Path) -> Vec<&'a Path> {
        folder.ancestors().take_while(|it| *it != &*self.root).collect()
    }

    fn lock(&self, key: &str) -> io::Result<FileLock> {
        let (files, dir) = (&self.env.files, self.path(LOCKS));
        files.create_dir(&dir)?;
        let name = (xxh3_64(key.as_bytes()) % LOCK_COUNT).to_string();
        files.lock(&dir.join(name)).map(FileLock::keep_file)
    }

    fn open(&self, key: &str) -> io::Result<Option<(Tag, File)>> {
        let file = if_found(self.env.files.open(&self.path(key), OpenMode::Read))?;
        file.map(|file| tag_of(&file).map(|tag| (tag, file))).transpose()
    }

    /// It also removes the drafts that crashes have left, by the clock of the file system.
    fn write_draft(&self, draft: &Path, key: &str, parts: &[Bytes]) -> io::Result<Tag> {
        let (files, dir) = (&self.env.files, self.path(DRAFTS));
        files.create_dir(&dir)?;
        let file = files.open(draft, OpenMode::CreateNew)?;
        if key.starts_with(SECRETS_FOLDER) {
            files.restrict_to_owner(draft)?;
        }
        let limit_ms = files.modified_ms(draft)?.unwrap_or(0) - DRAFT_AGE_MS_MAX;
        for path in files.list(&dir)?.iter().map(|entry| dir.join(&entry.name)) {
            if matches!(files.modified_ms(&path), Ok(Some(time_ms)) if time_ms < limit_ms) {
                _ = files.remove_file(&path);
            }
        }
        file.write_all_at(&Vec::from_iter(parts.iter().map(|part| &part[..])), 0)?;
        file.sync_data()?;
        tag_of(&file)
    }

    /// Returns whether the precondition held.
    fn publish(&self, draft: &Path, key: &str, only: &Precondition) -> io::Result<bool> {
        let (files, path) = (&self.env.files, self.path(key));
        let lock = self.lock(key)?;
        let holds = match only {
            Precondition::None => true,
            Precondition::Absent => !files.try_exists(&path)?,
            Precondition::Unchanged(tag) => self.open(key)?.is_some_and(|(it, _)| it == *tag),
        };
        if !holds {
            return Ok(false);
        }
        let folders = self.folders(path.parent().unwrap_or(&self.root));
        let creation = folders.iter().rev().try_for_each(|folder| files.create_dir(folder));
        // A deletion may remove a folder while it is still empty.
        if_found(creation.and_then(|()| files.rename(draft, &path)))?
            .ok_or(ErrorKind::WouldBlock)?;
        drop(lock);
        // Whoever has created a folder may not have synced its parent yet.
        folders.iter().try_for_each(|folder| files.sync_dir(folder))?;
        files.sync_dir(&self.root).map(|()| true)
    }

    /// Removes the folders that have become empty, and makes the deletions durable.
    fn prune(&self, folder: &Path) -> io::Result<()> {
        let files = &self.env.files;
        let rest =
            self.folders(folder).into_iter().find(|it| if_found(files.remove_dir(it)).is_err());
        if_found(files.sync_dir(rest.unwrap_or(&self.root))).map(drop)
    }

    async fn read_block(&self, file: Arc<File>, position: u64) -> Result<Bytes, StoreError> {
        self.run(move |_| {
            let count = file.size_bytes()?.saturating_sub(position).min(BLOCK_BYTES);
            let mut block = Vec::new();
            file.read_append(&mut block, position, count as usize)?;
            Ok(Bytes::from(block))
        })
        .await
    }
}

/// Only the size and the first and last block count. A larger object that is swapped must therefore
/// have a checksum or a version at one of its ends.
fn tag_of(file: &File) -> io::Result<Tag> {
    let (size, mut ends) = (file.size_bytes()?, Vec::new());
    let head = size.min(TAG_BLOCK_BYTES);
    let tail = (size - head).min(TAG_BLOCK_BYTES);
    file.read_append(&mut ends, 0, head as usize)?;
    file.read_append(&mut ends, size - tail, tail as usize)?;
    Ok(Tag(format!("{size}-{:x}", xxh3_128(&ends))))
}

impl Store for DirectoryStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreCall<'a, Option<Object>> {
        let key = key.to_owned();
        Box::pin(async move {
            let Some((tag, file)) = self.run(move |it| it.open(&key)).await? else {
                return Ok(None);
            };
            let start = (self.clone(), Arc::new(file), 0_u64);
            let blocks = stream::try_unfold(start, |(store, file, position)| async move {
                let block = store.read_block(file.clone(), position).await?;
                let end = position + block.len() as u64;
                Ok::<_, StoreError>((end > position).then_some((block, (store, file, end))))
            });
            Ok(Some(Object { tag, body: blocks.boxed() }))
        })
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        parts: Vec<Bytes>,
        only: Precondition,
    ) -> StoreCall<'a, Tag> {
        let (key, id) = (key.to_owned(), self.env.random.uuid());
        let draft = move |store: &Self| store.path(&format!("{DRAFTS}/{id}"));
        let attempt = async move {
            let name = key.clone();
            let tag = self.run(move |it| it.write_draft(&draft(it), &name, &parts)).await?;
            let holds = self.run(move |it| it.publish(&draft(it), &key, &only)).await?;
            if holds { Ok(tag) } else { Err(StoreError::Conflict) }
        };
        Box::pin(async move {
            let result = attempt.await;
            if result.is_err() {
                _ = self.run(move |it| it.env.files.remove_file(&draft(it))).await;
            }
            result
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreCall<'a, Vec<String>> {
        let dir = self.path(folder);
        Box::pin(self.run(move |store| {
            let mut entries = if_found(store.env.files.list(&dir))?.unwrap_or_default();
            // Besides drafts and locks, this hides what NFS keeps of deleted files.
            entries.retain(|it| !it.name.starts_with('.'));
            let names = entries.into_iter().map(|it| it.name + if it.is_dir { "/" } else { "" });
            Ok(names.collect::<Vec<String>>())
        }))
    }

    fn delete(&self, keys: Vec<String>) -> StoreCall<'_, ()> {
        Box::pin(async move {
            let mut folders = BTreeSet::<PathBuf>::new();
            for key in keys {
                let path = self.path(&key);
                folders.extend(path.parent().map(Path::to_owned));
                self.run(move |store| {
                    let _lock = store.lock(&key)?;
                    if_found(store.env.files.remove_file(&path))
                })
                .await?;
            }
            for folder in folders {
                self.run(move |store| store.prune(&folder)).await?;
            }
            Ok(())
        })
    }
}
