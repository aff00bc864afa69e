//! The file system interface: positioned reads and writes, atomic replacement and fsync.
//!
//! Methods return the operating system's error unless they document otherwise. The simulated
//! implementation is in `files_sim/`, and file locks are in `lock.rs`. Nothing that is created gives
//! other users a permission.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fd::BorrowedFd;

use super::files_sim::{SimFile, SimFiles};
use super::open_files::TrackedFile;
use super::os::{self, FileExt};
use super::shortage::{fatal_sync_error, is_resource_shortage};

/// The number of concurrent fsyncs. The file system commits concurrent calls together.
const SYNC_THREADS: usize = 8;

/// The real file system or a simulated one.
#[derive(Clone, Default)]
pub enum Files {
    #[default]
    Real,
    /// The real one without any sync, for data that ends with the process.
    Unsynced,
    Sim(SimFiles),
}

/// The access mode of [`Files::open`], and whether the file must exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    ReadWrite,
    /// Creates the file if it is missing, and does not truncate an existing one.
    Create,
    /// Creates the file, and fails if it exists.
    CreateNew,
}

/// An entry returned by [`Files::list`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

/// The capacity of a volume, and how much of it this process can still use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

impl Files {
    /// Creates a simulated file system from pairs of path and content.
    #[cfg(any(test, feature = "testing"))]
    pub fn with_contents(contents: &[(&str, &str)]) -> Self {
        let files = Self::Sim(SimFiles::default());
        for (path, text) in contents {
            files.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
            files.write(path.as_ref(), text.as_bytes()).unwrap();
        }
        files
    }

    pub fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        match self.open_files() {
            Some(open_files) => open_files.open(self, path, mode).map(File::Tracked),
            None => self.open_untracked(path, mode),
        }
    }

    pub(super) fn open_untracked(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        if let Self::Sim(sim) = self {
            return sim.open(path, mode).map(File::Sim);
        }
        let mut options = os::file_options();
        options.read(true);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::ReadWrite => options.write(true),
            OpenMode::Create => options.write(true).create(true).truncate(false),
            OpenMode::CreateNew => options.write(true).create_new(true),
        };
        options.open(os::native(path)).map(|file| self.wrap(file))
    }

    pub fn skips_syncs(&self) -> bool {
        matches!(self, Self::Unsynced)
    }

    fn wrap(&self, file: fs::File) -> File {
        if self.skips_syncs() { File::Unsynced(file) } else { File::Real(file) }
    }

    /// Opens a file of any size, or a pipe, to be read once from its start.
    pub fn open_stream(&self, path: &Path) -> io::Result<Box<dyn Read + Send>> {
        let Self::Sim(_) = self else { return os::open_stream(path) };
        Ok(Box::new(io::Cursor::new(self.read(path)?)))
    }

    /// Reads a small file completely.
    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let Self::Sim(_) = self else { return fs::read(os::native(path)) };
        let file = self.open(path, OpenMode::Read)?;
        let mut content = Vec::new();
        file.read_append(&mut content, 0, file.size_bytes()? as usize)?;
        Ok(content)
    }

    /// Reads a user-specified file, which may be a pipe or an endless device.
    ///
    /// # Errors
    /// `FileTooLarge` if the file has more than `bytes_max` bytes.
    pub fn read_bounded(&self, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        match self {
            Self::Sim(_) => content = self.read(path)?,
            Self::Real | Self::Unsynced => {
                _ = os::open_stream(path)?.take(bytes_max + 1).read_to_end(&mut content)?
            }
        }
        if content.len() as u64 > bytes_max {
            let reason = format!("it is larger than {bytes_max} bytes");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
        }
        Ok(content)
    }

    /// Like [`Files::read_bounded`], for a path that a client may have named. It refuses pipes and
    /// devices, on which a read could wait forever.
    pub fn read_regular(&self, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
        if !matches!(self, Self::Sim(_)) && !fs::metadata(os::native(path))?.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file"));
        }
        self.read_bounded(path, bytes_max)
    }

    /// Replaces `path` atomically: writes a temporary file, syncs it, renames it, and syncs the
    /// directory. After a crash or an error the file has either its old or its new content.
    pub fn write_atomic(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let temporary = with_suffix(path, ".tmp");
        let file = self.open(&temporary, OpenMode::Create)?;
        file.set_len(0)?;
        self.fill_and_rename(&file, content, &temporary, path)
    }

    /// Like [`Files::write_atomic`], but at no time can anybody but the owner open the file.
    pub fn write_private(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let (Self::Real | Self::Unsynced) = self else { return self.write_atomic(path, content) };
        let temporary = with_suffix(path, ".tmp");
        // A file that is left over would keep its permissions, and whoever has it open.
        if_found(self.remove_file(&temporary))?;
        let file = os::create_private(&temporary)?;
        self.fill_and_rename(&self.wrap(file), content, &temporary, path)
    }

    fn fill_and_rename(
        &self,
        file: &File,
        content: &[u8],
        temporary: &Path,
        path: &Path,
    ) -> io::Result<()> {
        file.write_all_at(&[content], 0)?;
        file.sync_data()?;
        self.rename(temporary, path)?;
        self.sync_dir(path.parent().unwrap_or(Path::new(".")))
    }

    /// Takes all permissions on a file or directory from everybody but its owner.
    pub fn restrict_to_owner(&self, path: &Path) -> io::Result<()> {
        let (Self::Real | Self::Unsynced) = self else { return Ok(()) };
        os::restrict_to_owner(path)
    }

    /// Takes all permissions on a file or directory from everybody but its owner and its group.
    ///
    /// # Errors
    /// `PermissionDenied` if others have some, and it belongs to another user.
    pub fn restrict_to_group(&self, path: &Path) -> io::Result<()> {
        let (Self::Real | Self::Unsynced) = self else { return Ok(()) };
        os::restrict_to_group(path)
    }

    /// Writes a whole file without syncing it, so a crash may lose it.
    pub fn write(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let Self::Sim(_) = self else {
            let mut options = os::file_options();
            options.write(true).create(true).truncate(true);
            return options.open(os::native(path))?.write_all(content);
        };
        let file = self.open(path, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(&[content], 0)
    }

    pub fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        match self {
            Self::Real | Self::Unsynced => {
                os::dir_builder().recursive(true).create(os::native(dir))
            }
            Self::Sim(sim) => sim.create_dir_all(dir),
        }
    }

    /// Like [`Files::create_dir_all`], but at no time can anybody but the owner enter what it creates.
    pub fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        let (Self::Real | Self::Unsynced) = self else { return self.create_dir_all(dir) };
        os::private_dir_builder().recursive(true).create(os::native(dir))
    }

    /// On Windows, a handle of the file that this replaces is [revoked](super::open_files).
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change_entry(Some(from), to, &|| match self {
            Self::Real | Self::Unsynced => fs::rename(os::native(from), os::native(to)),
            Self::Sim(sim) => sim.rename(from, to),
        })
    }

    pub fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change_entry(None, path, &|| match self {
            Self::Real | Self::Unsynced => fs::remove_file(os::native(path)),
            Self::Sim(sim) => sim.remove(path),
        })
    }

    pub fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.change_entry(None, dir, &|| match self {
            Self::Real | Self::Unsynced => fs::remove_dir_all(os::native(dir)),
            Self::Sim(sim) => sim.remove(dir),
        })
    }

    /// Makes `path` absolute. The file need not exist.
    ///
    /// # Errors
    /// Fails if the working directory cannot be determined.
    pub fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        match self {
            Self::Real | Self::Unsynced => os::absolute(path),
            Self::Sim(_) => Ok(Path::new("/").join(path)),
        }
    }

    /// The size and free space of the volume that contains `path`.
    pub fn disk_space(&self, path: &Path) -> io::Result<DiskSpace> {
        if let Self::Sim(sim) = self {
            return sim
                .list(path)
                .map(|_| DiskSpace { total_bytes: 1 << 40, usable_bytes: 1 << 39 });
        }
        os::disk_space(path)
    }

    /// An error says nothing about the file. A path that leads through a regular file does not exist.
    pub fn try_exists(&self, path: &Path) -> io::Result<bool> {
        let result = match self {
            Self::Real | Self::Unsynced => fs::metadata(os::native(path)).map(drop),
            Self::Sim(sim) => sim.stat(path),
        };
        match result {
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(false),
            result => Ok(if_found(result)?.is_some()),
        }
    }

    /// Makes creations, renames and removals in `dir` durable.
    ///
    /// If no descriptor is available, this retries briefly: such a shortage usually passes quickly,
    /// and most callers could only take the directory offline.
    ///
    /// # Errors
    /// Only a [resource shortage](super::is_resource_shortage) may be retried. After any other
    /// error the kernel may have dropped the changes.
    pub fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let try_once = || match self {
            Self::Real => os::sync_dir(dir),
            Self::Unsynced => Ok(()),
            Self::Sim(sim) => sim.sync_dir(dir),
        };
        for backoff_ms in [1, 2, 4, 8, 16] {
            match try_once() {
                Err(error) if is_resource_shortage(&error) => {}
                result => return result,
            }
            if matches!(self, Self::Real) {
                std::thread::sleep(Duration::from_millis(backoff_ms));
            }
        }
        try_once()
    }

    pub fn file_size(&self, path: &Path) -> io::Result<u64> {
        match self {
            Self::Real | Self::Unsynced => {
                fs::metadata(os::native(path)).map(|metadata| metadata.len())
            }
            Self::Sim(sim) => sim.file_size(path),
        }
    }

    /// The modification time in milliseconds since the Unix epoch, or `None` if it is not recorded.
    pub fn modified_ms(&self, path: &Path) -> io::Result<Option<i64>> {
        let modified = match self {
            Self::Real | Self::Unsynced => fs::metadata(os::native(path))?.modified()?,
            Self::Sim(sim) => return sim.modified_ms(path),
        };
        let since_epoch = modified.duration_since(std::time::UNIX_EPOCH);
        Ok(since_epoch.ok().and_then(|since_epoch| i64::try_from(since_epoch.as_millis()).ok()))
    }

    /// Sets what [`Self::modified_ms`] returns.
    pub fn set_modified_ms(&self, path: &Path, time_ms: i64) -> io::Result<()> {
        if let Self::Sim(sim) = self {
            return sim.set_modified(path, time_ms);
        }
        let time = std::time::UNIX_EPOCH + crate::common::millis(time_ms);
        fs::File::options().write(true).open(os::native(path))?.set_modified(time)
    }

    /// The free space available to files under `dir`.
    pub fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        match self {
            Self::Real | Self::Unsynced => Ok(self.disk_space(dir)?.usable_bytes),
            Self::Sim(sim) => sim.free_bytes(),
        }
    }

    /// The number of fsyncs worth running concurrently.
    pub fn sync_threads(&self) -> usize {
        if matches!(self, Self::Real) { SYNC_THREADS } else { 1 }
    }
}

/// Turns the error of a missing file, and no other, into `None`.
pub fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// An open file.
#[derive(Debug)]
pub enum File {
    Real(fs::File),
    Unsynced(fs::File),
    Sim(SimFile),
    /// One of the others, where Windows' rules hold.
    Tracked(TrackedFile),
}

impl File {
    /// Fills `buffer` from `position`.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file is too short.
    pub fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        match self {
            Self::Real(file) | Self::Unsynced(file) => file.read_exact_at(buffer, position),
            Self::Sim(file) => match file.read_at(buffer, position)? {
                count if count == buffer.len() => Ok(()),
                _ => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
            },
            Self::Tracked(file) => file.with(|file| file.read_exact_at(buffer, position)),
        }
    }

    /// Reads from `position` until `buffer` is full or the file ends, and returns the byte count.
    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let file = match self {
            Self::Real(file) | Self::Unsynced(file) => file,
            Self::Sim(file) => return file.read_at(buffer, position),
            Self::Tracked(file) => return file.with(|file| file.read_at(buffer, position)),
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

    /// Reads `count` bytes at `position` and appends them to `out`, without zeroing memory first.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file is too short. On any error `out` is unchanged.
    pub fn read_append(&self, out: &mut Vec<u8>, position: u64, count: usize) -> io::Result<()> {
        let original_len = out.len();
        let end = out.len() + count;
        let (Self::Real(file) | Self::Unsynced(file)) = self else {
            out.resize(end, 0);
            let read = self.read_exact_at(&mut out[original_len..], position);
            return read.inspect_err(|_| out.truncate(original_len));
        };
        // If memory runs out, a large read must fail instead of aborting the process.
        out.try_reserve_exact(count).map_err(|_| io::Error::from(io::ErrorKind::OutOfMemory))?;
        while out.len() < end {
            let next = position + (out.len() - original_len) as u64;
            let result = match os::read_into_spare(file, out, next) {
                Ok(0) => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
                Err(error) if error.kind() != io::ErrorKind::Interrupted => Err(error),
                _ => Ok(()),
            };
            result.inspect_err(|_| out.truncate(original_len))?;
        }
        out.truncate(end);
        Ok(())
    }

    /// Writes `parts` back to back at `position`, with one system call if possible.
    ///
    /// # Errors
    /// After an error, the content from `position` on is undefined.
    pub fn write_all_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()> {
        match self {
            Self::Real(file) | Self::Unsynced(file) => os::write_vectored(file, parts, position),
            Self::Sim(file) => file.write_all_at(parts, position),
            Self::Tracked(file) => file.with(|file| file.write_all_at(parts, position)),
        }
    }

    pub fn set_len(&self, size_bytes: u64) -> io::Result<()> {
        match self {
            Self::Real(file) | Self::Unsynced(file) => file.set_len(size_bytes),
            Self::Sim(file) => file.set_len(size_bytes),
            Self::Tracked(file) => file.with(|file| file.set_len(size_bytes)),
        }
    }

    pub fn size_bytes(&self) -> io::Result<u64> {
        match self {
            Self::Real(file) | Self::Unsynced(file) => file.metadata().map(|m| m.len()),
            Self::Sim(file) => file.size_bytes(),
            Self::Tracked(file) => file.with(Self::size_bytes),
        }
    }

    /// Preallocates blocks from `position` on without changing the file's length. [`File::set_len`]
    /// releases the blocks past the end.
    ///
    /// # Errors
    /// Some file systems do not support preallocation. By default the simulated one does not.
    pub fn allocate(&self, position: u64, size_bytes: u64) -> io::Result<()> {
        match self {
            Self::Real(file) | Self::Unsynced(file) => {
                super::platform::allocate(file, position, size_bytes)
            }
            Self::Sim(file) => file.allocate(position + size_bytes),
            Self::Tracked(file) => file.with(|file| file.allocate(position, size_bytes)),
        }
    }

    /// Calls fdatasync.
    ///
    /// # Errors
    /// A failed sync must not be retried, because the kernel may have dropped the dirty pages.
    pub fn sync_data(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => os::sync_data(file).map_err(fatal_sync_error),
            Self::Unsynced(_) => Ok(()),
            Self::Sim(file) => file.sync_data(),
            Self::Tracked(file) => file.sync_data(),
        }
    }

    /// Writes the file out in pieces, so that `on_progress` can tell a slow disk from a hung one.
    ///
    /// # Errors
    /// The same as [`File::sync_data`], which must still follow.
    pub fn write_back(&self, on_progress: impl Fn()) -> io::Result<()> {
        const PIECE_BYTES: u64 = 4 << 20;
        let Self::Real(file) = self else { return Ok(()) };
        for position in (0..self.size_bytes()?).step_by(PIECE_BYTES as usize) {
            super::platform::write_back(file, position, PIECE_BYTES).map_err(fatal_sync_error)?;
            on_progress();
        }
        Ok(())
    }

    /// The descriptor for `mmap` and `sendfile`. A simulated file has none, nor has any on Windows.
    pub fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Real(file) | Self::Unsynced(file) => os::descriptor(file),
            Self::Sim(_) | Self::Tracked(_) => None,
        }
    }
}
