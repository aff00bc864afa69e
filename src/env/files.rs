//! The file door: positioned reads and writes, atomic replacement, directory fsync, locks.
//! The simulated side is in `files_sim.rs`.

use std::convert::Infallible;
use std::fs;
use std::io::{self, IoSlice, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::files_sim::{SimFile, SimFiles};
use super::shortage::{fatal_sync_error, is_resource_shortage};
use super::tasks::try_map_parallel;

/// Calls of fsync that run side by side in [`Files::sync_many`]: the file system then commits
/// them together.
const SYNC_THREADS: usize = 8;
/// Parts of one vectored write; a batch has two.
const PARTS_MAX: usize = 4;

/// Where files live.
#[derive(Clone, Default)]
pub enum Files {
    #[default]
    Real,
    Sim(SimFiles),
}

/// What [`Files::open`] does when the file is there, or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Must exist; reading only.
    Read,
    /// Must exist; reading and writing.
    ReadWrite,
    /// Made if missing, kept if there.
    Create,
    /// Must not exist.
    CreateNew,
}

/// One name in a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

/// The size of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

impl Files {
    /// A simulated disk with these files, each a path and its text.
    #[cfg(test)]
    pub fn with_contents(contents: &[(&str, &str)]) -> Self {
        let files = Self::Sim(SimFiles::default());
        for (path, text) in contents {
            files.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
            files.write(path.as_ref(), text.as_bytes()).unwrap();
        }
        files
    }

    /// # Errors
    /// What the system says.
    pub fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        if let Self::Sim(sim) = self {
            return sim.open(path, mode).map(File::Sim);
        }
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::ReadWrite => options.write(true),
            OpenMode::Create => options.write(true).create(true).truncate(false),
            OpenMode::CreateNew => options.write(true).create_new(true),
        };
        options.open(path).map(File::Real)
    }

    /// The whole content of a small file.
    ///
    /// # Errors
    /// What the system says.
    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let Self::Sim(_) = self else { return fs::read(path) };
        let (file, mut content) = (self.open(path, OpenMode::Read)?, Vec::new());
        file.read_append(&mut content, 0, file.size_bytes()? as usize)?;
        Ok(content)
    }

    /// The whole content of a file that somebody has named, and which may be a pipe or have no end.
    ///
    /// # Errors
    /// What the system says, or that there are more than `bytes_max` bytes.
    pub fn read_bounded(&self, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        match self {
            Self::Sim(_) => content = self.read(path)?,
            Self::Real => {
                _ = fs::File::open(path)?.take(bytes_max + 1).read_to_end(&mut content)?
            }
        }
        if content.len() as u64 > bytes_max {
            let reason = format!("it is larger than {bytes_max} bytes");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
        }
        Ok(content)
    }

    /// Replaces `path` so that a crash leaves the old or the new content: temporary file,
    /// fdatasync, rename, and fsync of the directory.
    ///
    /// # Errors
    /// What the system says; the old content then still stands.
    pub fn write_atomic(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let temporary = with_suffix(path, ".tmp");
        let file = self.open(&temporary, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(&[content], 0)?;
        file.sync_data()?;
        self.rename(&temporary, path)?;
        self.sync_dir(path.parent().unwrap_or(Path::new(".")))
    }

    /// Writes a file that may be lost by a crash, in one go.
    ///
    /// # Errors
    /// What the system says.
    pub fn write(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let Self::Sim(_) = self else { return fs::write(path, content) };
        let file = self.open(path, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(&[content], 0)
    }

    /// Sorted by name.
    ///
    /// # Errors
    /// What the system says.
    pub fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        if let Self::Sim(sim) = self {
            return sim.list(dir);
        }
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            entries.push(DirEntry { name, is_dir: entry.file_type()?.is_dir() });
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// # Errors
    /// What the system says.
    pub fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        match self {
            Self::Real => fs::create_dir_all(dir),
            Self::Sim(sim) => sim.create_dir_all(dir),
        }
    }

    /// # Errors
    /// What the system says.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        match self {
            Self::Real => fs::rename(from, to),
            Self::Sim(sim) => sim.rename(from, to),
        }
    }

    /// # Errors
    /// What the system says.
    pub fn remove_file(&self, path: &Path) -> io::Result<()> {
        match self {
            Self::Real => fs::remove_file(path),
            Self::Sim(sim) => sim.remove(path),
        }
    }

    /// # Errors
    /// What the system says.
    pub fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        match self {
            Self::Real => fs::remove_dir_all(dir),
            Self::Sim(sim) => sim.remove(dir),
        }
    }

    /// The path from the root on; the file need not exist.
    ///
    /// # Errors
    /// The working directory is not known.
    pub fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        match self {
            Self::Real => std::path::absolute(path),
            Self::Sim(_) => Ok(Path::new("/").join(path)),
        }
    }

    /// How much the volume of `path` holds, and how much of it this process could still fill.
    ///
    /// # Errors
    /// What the system says.
    pub fn disk_space(&self, path: &Path) -> io::Result<DiskSpace> {
        if let Self::Sim(sim) = self {
            return sim
                .list(path)
                .map(|_| DiskSpace { total_bytes: 1 << 40, usable_bytes: 1 << 39 });
        }
        let found = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(DiskSpace { total_bytes: bytes(found.f_blocks), usable_bytes: bytes(found.f_bavail) })
    }

    pub fn exists(&self, path: &Path) -> bool {
        match self {
            Self::Real => path.exists(),
            Self::Sim(sim) => sim.exists(path),
        }
    }

    /// Makes creations, renames and removals in `dir` durable. Where there is no descriptor for it
    /// somebody will have given one back in a moment, and that is waited for: most who ask could do
    /// nothing but give the directory up.
    ///
    /// # Errors
    /// What the system says; never to be retried, the kernel may have dropped the change, unless it
    /// was [short](super::is_shortage) of something to begin with.
    pub fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let try_once = || match self {
            Self::Real => fs::File::open(dir)?.sync_all().map_err(fatal_sync_error),
            Self::Sim(sim) => sim.sync_dir(dir),
        };
        for pause_ms in [1, 2, 4, 8, 16] {
            match try_once() {
                Err(error) if is_resource_shortage(&error) => {}
                done => return done,
            }
            if matches!(self, Self::Real) {
                std::thread::sleep(Duration::from_millis(pause_ms));
            }
        }
        try_once()
    }

    /// # Errors
    /// What the system says.
    pub fn file_size(&self, path: &Path) -> io::Result<u64> {
        match self {
            Self::Real => fs::metadata(path).map(|metadata| metadata.len()),
            Self::Sim(sim) => sim.file_size(path),
        }
    }

    /// When the content was last changed, in milliseconds since the Unix epoch; `None` where that is
    /// not kept.
    ///
    /// # Errors
    /// What the system says.
    pub fn modified_ms(&self, path: &Path) -> io::Result<Option<i64>> {
        let modified = match self {
            Self::Real => fs::metadata(path)?.modified()?,
            Self::Sim(sim) => return sim.modified_ms(path),
        };
        let since = modified.duration_since(std::time::UNIX_EPOCH);
        Ok(since.ok().and_then(|since| i64::try_from(since.as_millis()).ok()))
    }

    /// Bytes that a file below `dir` may still take.
    ///
    /// # Errors
    /// What the system says.
    pub fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        match self {
            Self::Real => {
                let found = rustix::fs::statvfs(dir)?;
                Ok(found.f_bavail.saturating_mul(found.f_frsize))
            }
            Self::Sim(sim) => Ok(sim.free_bytes()),
        }
    }

    /// How many calls of fsync are worth making side by side.
    pub fn sync_threads(&self) -> usize {
        if matches!(self, Self::Sim(_)) { 1 } else { SYNC_THREADS }
    }

    /// fdatasync of each of `files`, side by side where it pays; all are tried.
    ///
    /// # Errors
    /// The first that failed, with its place in `files`; never to be retried.
    pub fn sync_many(&self, files: &[&File]) -> Result<(), (usize, io::Error)> {
        let in_turn = |(from, files): (usize, &[&File])| {
            let synced = files.iter().map(|file| file.sync_data()).enumerate();
            let mut failed = synced.filter_map(|(at, done)| Some((from + at, done.err()?)));
            let first = failed.next();
            failed.for_each(drop);
            Ok::<_, Infallible>(first)
        };
        let threads = if files.len() <= 2 { 1 } else { self.sync_threads() };
        let share = files.len().div_ceil(threads).max(1);
        let parts = files.chunks(share).enumerate().map(|(at, part)| (at * share, part)).collect();
        let Ok(done) = try_map_parallel(threads, parts, in_turn);
        done.into_iter().flatten().next().map_or(Ok(()), Err)
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// An open file.
#[derive(Debug)]
pub enum File {
    Real(fs::File),
    Sim(SimFile),
}

impl File {
    /// Fills `buffer` from `position`.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file ends before.
    pub fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        match self {
            Self::Real(file) => file.read_exact_at(buffer, position),
            Self::Sim(file) => match file.read_at(buffer, position)? {
                count if count == buffer.len() => Ok(()),
                _ => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
            },
        }
    }

    /// Fills as much of `buffer` as the file has from `position`; returns how much.
    ///
    /// # Errors
    /// What the system says.
    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let file = match self {
            Self::Real(file) => file,
            Self::Sim(file) => return file.read_at(buffer, position),
        };
        let mut filled = 0;
        while filled < buffer.len() {
            match file.read_at(&mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    /// Appends `count` bytes from `position` to `out`, without clearing memory first.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file ends before; `out` is then as it was.
    pub fn read_append(&self, out: &mut Vec<u8>, position: u64, count: usize) -> io::Result<()> {
        let (before, end) = (out.len(), out.len() + count);
        let Self::Real(file) = self else {
            out.resize(end, 0);
            let read = self.read_exact_at(&mut out[before..], position);
            return read.inspect_err(|_| out.truncate(before));
        };
        // A large answer that finds no memory is refused; it does not end the process.
        out.try_reserve_exact(count).map_err(|_| io::Error::from(io::ErrorKind::OutOfMemory))?;
        while out.len() < end {
            let next = position + (out.len() - before) as u64;
            let spare = rustix::buffer::spare_capacity(out);
            let outcome = match rustix::io::pread(file, spare, next) {
                Ok(0) => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
                Err(rustix::io::Errno::INTR) | Ok(_) => Ok(()),
                Err(error) => Err(error.into()),
            };
            outcome.inspect_err(|_| out.truncate(before))?;
        }
        out.truncate(end);
        Ok(())
    }

    /// Writes all `parts` one after the other from `position`, with one call where possible.
    ///
    /// # Errors
    /// What the system says; bytes past `position` are then unknown.
    pub fn write_all_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        match self {
            Self::Real(file) => write_vectored(file, parts, position),
            Self::Sim(file) => file.write_all_at(parts, position),
        }
    }

    /// # Errors
    /// What the system says.
    pub fn set_len(&self, size_bytes: u64) -> io::Result<()> {
        match self {
            Self::Real(file) => file.set_len(size_bytes),
            Self::Sim(file) => file.set_len(size_bytes),
        }
    }

    /// # Errors
    /// What the system says.
    pub fn size_bytes(&self) -> io::Result<u64> {
        match self {
            Self::Real(file) => file.metadata().map(|m| m.len()),
            Self::Sim(file) => file.size_bytes(),
        }
    }

    /// Reserves blocks from `position` on and leaves the length as it is; [`File::set_len`] gives
    /// back those behind the end.
    ///
    /// # Errors
    /// What the system says; not every file system can do it, nor can the simulated one.
    pub fn allocate(&self, position: u64, size_bytes: u64) -> io::Result<()> {
        let Self::Real(file) = self else { return Err(io::ErrorKind::Unsupported.into()) };
        Ok(rustix::fs::fallocate(
            file,
            rustix::fs::FallocateFlags::KEEP_SIZE,
            position,
            size_bytes,
        )?)
    }

    /// fdatasync.
    ///
    /// # Errors
    /// What the system says; never to be retried, the kernel may have dropped the pages.
    pub fn sync_data(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => file.sync_data().map_err(fatal_sync_error),
            Self::Sim(file) => file.sync_data(),
        }
    }

    /// The descriptor, where there is one (for `mmap` and `sendfile`).
    pub fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Real(file) => Some(file.as_fd()),
            Self::Sim(_) => None,
        }
    }
}

fn write_vectored(file: &fs::File, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
    if let [only] = parts {
        return file.write_all_at(only, position);
    }
    let mut slices = [IoSlice::new(&[]); PARTS_MAX];
    for (slice, part) in slices.iter_mut().zip(parts) {
        *slice = IoSlice::new(part);
    }
    let total: usize = parts.iter().map(|part| part.len()).sum();
    let written = rustix::io::retry_on_intr(|| {
        rustix::io::pwritev(file, &slices[..parts.len().min(PARTS_MAX)], position)
    })?;
    if written == total {
        return Ok(());
    }
    // A short write (a signal, a nearly full disk): the rest goes part by part.
    let mut skip = written;
    position += written as u64;
    for part in parts {
        let rest = part.get(skip..).unwrap_or(&[]);
        skip = skip.saturating_sub(part.len());
        file.write_all_at(rest, position)?;
        position += rest.len() as u64;
    }
    Ok(())
}
