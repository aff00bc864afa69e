//! The calls that every Unix has, and that `windows/` provides in its own way.

use std::ffi::c_int;
use std::fs;
use std::io::{self, IoSlice, Read};
use std::net::SocketAddr;
pub use std::os::fd::AsFd as OutputStream;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
pub use std::os::unix::fs::FileExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
pub use std::path::absolute;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{AtFlags, FlockOperation, Mode, OFlags, fcntl_lock, openat, statat};
use rustix::io::{Errno, retry_on_intr};
use socket2::Socket;
use tokio::net::TcpStream;

use super::DiskSpace;
use super::lock::FileId;
use super::platform::IS_PORTABLE;
use super::shortage::fatal_sync_error;

/// The maximum number of buffers in one `pwritev`; a batch needs two.
const PARTS_MAX: usize = 4;

pub const TOO_MANY_OPEN_FILES: c_int = libc::EMFILE;
/// Out of descriptors (per process or system-wide), memory or threads, or interrupted by a signal.
pub const SHORTAGE_CODES: [c_int; 5] =
    [libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::EAGAIN, libc::EINTR];
pub const UNREADABLE_CODES: [c_int; 2] = [libc::EIO, libc::EBADMSG];
pub const LOST_DEVICE_CODES: [c_int; 3] = [libc::ENXIO, libc::ENODEV, libc::ESTALE];

/// The error that a simulated disk reports for `errno`.
pub fn simulated_error(errno: i32) -> io::Error {
    io::Error::from_raw_os_error(errno)
}

/// The form of `path` that the system's calls take.
pub fn native(path: &Path) -> &Path {
    path
}

/// No other program's handle keeps a file from being renamed or removed.
pub fn retry_while_in_use<T>(call: impl Fn() -> io::Result<T>) -> io::Result<T> {
    call()
}

pub fn open_stream(path: &Path) -> io::Result<Box<dyn Read + Send>> {
    Ok(Box::new(fs::File::open(path)?))
}

/// Opens a file for reads that go past the page cache.
pub fn open_direct(path: &Path) -> io::Result<fs::File> {
    fs::File::options().read(true).custom_flags(direct_flags().bits() as i32).open(path)
}

/// The flags of `open` with which reads go past the page cache.
fn direct_flags() -> OFlags {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        return OFlags::DIRECT;
    }
    OFlags::empty()
}

pub fn open_in(dir: &OwnedFd, name: &str) -> io::Result<fs::File> {
    let open = || openat(dir, name, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
    Ok(retry_on_intr(open)?.into())
}

pub fn file_size_in(dir: &OwnedFd, name: &str) -> io::Result<u64> {
    Ok(statat(dir, name, AtFlags::empty())?.st_size.unsigned_abs())
}

/// What these create gives others no permissions. The umask decides on those of the group.
pub fn file_options() -> fs::OpenOptions {
    let mut options = fs::File::options();
    options.mode(0o660);
    options
}

/// See [`file_options`].
pub fn dir_builder() -> fs::DirBuilder {
    let mut builder = fs::DirBuilder::new();
    builder.mode(0o770);
    builder
}

pub fn create_private(path: &Path) -> io::Result<fs::File> {
    fs::File::options().write(true).create_new(true).mode(0o600).open(path)
}

pub fn private_dir_builder() -> fs::DirBuilder {
    let mut builder = fs::DirBuilder::new();
    builder.mode(0o700);
    builder
}

pub fn restrict_to_owner(path: &Path) -> io::Result<()> {
    match fs::metadata(path)?.permissions().mode() {
        mode if mode & 0o077 == 0 => Ok(()),
        mode => fs::set_permissions(path, fs::Permissions::from_mode(mode & !0o077)),
    }
}

pub fn restrict_to_group(path: &Path) -> io::Result<()> {
    let metadata = fs::metadata(path)?;
    if metadata.mode() & 0o007 == 0 {
        return Ok(());
    }
    // Root could change it, but its owner may depend on others' access.
    if metadata.uid() != rustix::process::geteuid().as_raw() {
        let reason = format!("it belongs to user {}", metadata.uid());
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
    }
    fs::set_permissions(path, fs::Permissions::from_mode(metadata.mode() & !0o007))
}

pub fn disk_space(path: &Path) -> io::Result<DiskSpace> {
    let stats = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
    Ok(DiskSpace { total_bytes: bytes(stats.f_blocks), usable_bytes: bytes(stats.f_bavail) })
}

/// What the file takes on the disk, and the size of a block there.
pub fn allocated_and_block_bytes(metadata: &fs::Metadata) -> (u64, u64) {
    /// The unit of `st_blocks`.
    const SECTOR_BYTES: u64 = 512;
    (metadata.blocks() * SECTOR_BYTES, metadata.blksize())
}

pub fn link_count(path: &Path) -> io::Result<u64> {
    fs::metadata(path).map(|metadata| metadata.nlink())
}

pub fn id_at(path: &Path) -> io::Result<FileId> {
    fs::metadata(path).map(|it| FileId { device: it.dev(), inode: it.ino() })
}

pub fn id_of(file: &fs::File) -> io::Result<FileId> {
    file.metadata().map(|it| FileId { device: it.dev(), inode: it.ino() })
}

/// Takes a POSIX lock on the whole file, which excludes a JVM too. Linux keeps `flock` apart from
/// that, and there it excludes earlier builds of Ottla, which take no POSIX lock.
pub fn lock_exclusive(file: &fs::File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        /// NFS, CIFS and SMB2 have one lock for both, as macOS does, so the second would fail.
        const UNIFIED_LOCK_MAGICS: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];
        rustix::fs::flock(file, FlockOperation::NonBlockingLockExclusive)?;
        if super::platform::file_system(file)
            .is_some_and(|magic| UNIFIED_LOCK_MAGICS.contains(&magic))
        {
            return Ok(());
        }
    }
    let locked = fcntl_lock(file, FlockOperation::NonBlockingLockExclusive);
    locked.map_err(|errno| if errno == Errno::ACCESS { Errno::WOULDBLOCK } else { errno }.into())
}

pub fn descriptor(file: &fs::File) -> Option<BorrowedFd<'_>> {
    Some(file.as_fd())
}

/// Reads into the spare capacity of `out`, which it does not zero first.
#[inline]
pub fn read_into_spare(file: &fs::File, out: &mut Vec<u8>, position: u64) -> io::Result<usize> {
    Ok(rustix::io::pread(file, rustix::buffer::spare_capacity(out), position)?)
}

#[inline]
pub fn write_vectored(file: &fs::File, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
    if let [only] = parts {
        return file.write_all_at(only, position);
    }
    let mut slices = [IoSlice::new(&[]); PARTS_MAX];
    for (slice, part) in slices.iter_mut().zip(parts) {
        *slice = IoSlice::new(part);
    }
    let total: usize = parts.iter().map(|part| part.len()).sum();
    let write = || rustix::io::pwritev(file, &slices[..parts.len().min(PARTS_MAX)], position);
    let written = match retry_on_intr(write) {
        // macOS has the call only since version 11.
        Err(Errno::NOSYS) if IS_PORTABLE => 0,
        result => result?,
    };
    if written == total {
        return Ok(());
    }
    // After a short write (a signal, a nearly full disk), write the remainder part by part.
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

pub fn sync_data(file: &fs::File) -> io::Result<()> {
    or_plain_sync(file.sync_data(), file, IS_PORTABLE)
}

pub fn sync_dir(dir: &Path) -> io::Result<()> {
    let dir = fs::File::open(dir)?;
    or_plain_sync(dir.sync_all(), &dir, IS_PORTABLE).map_err(fatal_sync_error)
}

/// On macOS the standard library syncs with `F_FULLFSYNC`, which SMB and some other volumes refuse.
/// A refusal has dropped no pages, so it is the only error after which another sync is valid.
fn or_plain_sync(result: io::Result<()>, file: &fs::File, is_full_sync: bool) -> io::Result<()> {
    const REFUSALS: [Errno; 4] = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::INVAL, Errno::NOTTY];
    match result.as_ref().err().and_then(Errno::from_io_error) {
        Some(errno) if is_full_sync && REFUSALS.contains(&errno) => {
            Ok(retry_on_intr(|| rustix::fs::fsync(file))?)
        }
        _ => result,
    }
}

pub fn write_all(stream: &mut impl OutputStream, mut bytes: &[u8]) -> Result<(), Errno> {
    while !bytes.is_empty() {
        match rustix::io::write(&*stream, bytes) {
            Ok(count) => bytes = &bytes[count..],
            Err(Errno::INTR) => {}
            // Another process that shares the stream may have made it non-blocking.
            Err(Errno::AGAIN) => {
                let mut writable = [PollFd::new(stream, PollFlags::OUT)];
                match poll(&mut writable, None) {
                    Ok(_) | Err(Errno::INTR) => {}
                    Err(error) => return Err(error),
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Lets a restarted node bind a port whose last connections are still closing.
pub fn allow_rebinding(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(true)
}

/// A refusal needs no hastening here.
pub fn hasten_refusal(_: &Socket, _: SocketAddr) {}

/// Neither socket2 nor rustix has this option.
pub fn set_low_watermark(socket: &TcpStream, bytes: usize) -> io::Result<()> {
    let value = bytes as libc::c_int;
    let (pointer, size) = ((&raw const value).cast(), size_of_val(&value) as libc::socklen_t);
    // SAFETY: The descriptor is open, and the kernel only reads `size` bytes at `pointer`.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, pointer, size)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Whether the process ignores `signal`. Only Linux shows that in a file.
pub fn is_ignored(signal: libc::c_int) -> bool {
    // SAFETY: Zeroes are a valid `sigaction`, and without a new action the call only fills it in.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Files;

    #[test]
    fn private_files_and_directories_are_for_their_owner_only() {
        let dir = tempfile::tempdir().unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let path = dir.path().join("key");
        Files::Real.write(&dir.path().join("key.tmp"), b"left over").unwrap();
        Files::Real.write_private(&path, b"secret").unwrap();
        assert_eq!((mode(&path), fs::read(&path).unwrap()), (0o600, b"secret".to_vec()));
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o775)).unwrap();
        Files::Real.restrict_to_owner(dir.path()).unwrap();
        assert_eq!(mode(dir.path()), 0o700);
    }

    #[test]
    fn nothing_that_is_created_gives_others_a_permission() {
        let root = tempfile::tempdir().unwrap();
        let (files, path) = (Files::Real, |name: &str| root.path().join(name));
        files.create_dir_all(&path("a/b")).unwrap();
        files.create_dir(&path("c")).unwrap();
        files.write(&path("d"), b"").unwrap();
        files.write_atomic(&path("e"), b"").unwrap();
        files.open(&path("f"), crate::env::OpenMode::CreateNew).unwrap();
        for name in ["a", "a/b", "c", "d", "e", "f"] {
            assert_eq!(fs::metadata(path(name)).unwrap().mode() & 0o007, 0, "{name}");
        }
    }

    #[test]
    fn a_directory_that_is_closed_to_others_stays_open_to_its_group() {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o2775)).unwrap();
        Files::Real.restrict_to_group(dir.path()).unwrap();
        assert_eq!(fs::metadata(dir.path()).unwrap().mode() & 0o7777, 0o2770);
    }

    #[test]
    fn only_a_refused_full_sync_is_followed_by_a_plain_one() {
        let file = tempfile::tempfile().unwrap();
        for (errno, is_full_sync, is_synced) in
            [(Errno::NOTSUP, true, true), (Errno::IO, true, false), (Errno::NOTSUP, false, false)]
        {
            let result = or_plain_sync(Err(errno.into()), &file, is_full_sync);
            assert_eq!(result.is_ok(), is_synced, "{errno}, {is_full_sync}");
        }
    }

    #[test]
    fn a_pipe_is_refused_without_waiting_for_a_writer() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pipe");
        // rustix cannot make one on macOS.
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        let error = Files::Real.read_regular(&path, 10).unwrap_err();
        assert_eq!(error.to_string(), "it is not a regular file");
    }
}
