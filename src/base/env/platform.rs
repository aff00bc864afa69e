//! What only Linux has, and what other systems do instead (docs/reference/platforms.md).
//!
//! The feature `portable` selects their side on Linux too, so that it can be tested there. Each
//! function has Linux's way first. Code elsewhere that must differ asks [`IS_PORTABLE`].
//! What Windows does otherwise than any Unix is in `windows/`.
#![cfg_attr(not(target_os = "linux"), allow(unused))]

use std::fs;
use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::path::Path;

use rustix::fd::{BorrowedFd, OwnedFd, RawFd};
use rustix::io::Errno;
use socket2::{SockRef, Socket};

use super::{DirEntry, Files, os};

/// Whether this build does without what only Linux has.
pub const IS_PORTABLE: bool = cfg!(any(feature = "portable", not(target_os = "linux")));

const XFS_MAGIC: u32 = 0x5846_5342;

/// Writes to a socket, and lets the kernel wait for more before it sends.
pub(super) fn write_more(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
        let mut ancillary = SendAncillaryBuffer::default();
        return Ok(sendmsg(socket, slices, &mut ancillary, SendFlags::MORE | SendFlags::NOSIGNAL)?);
    }
    // On macOS, socket2 and tokio give each socket `SO_NOSIGPIPE`.
    SockRef::from(&socket).send_vectored(slices)
}

/// A portable build has no `sendfile`, and must copy instead.
pub(super) fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    mut position: u64,
    count: usize,
) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        return Ok(rustix::fs::sendfile(socket, file, Some(&mut position), count)?);
    }
    Err(ErrorKind::Unsupported.into())
}

/// Whether the byte at `position` is in the page cache, or `None` if the file system cannot tell.
pub(super) fn is_cached(file: &fs::File, position: u64) -> Option<bool> {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        const TMPFS_MAGIC: u32 = 0x0102_1994;
        let mut byte = [0];
        let buffers = &mut [IoSliceMut::new(&mut byte)];
        return match rustix::io::preadv2(
            file,
            buffers,
            position,
            rustix::io::ReadWriteFlags::NOWAIT,
        ) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
                (file_system(file) == Some(TMPFS_MAGIC)).then_some(true)
            }
            result => Some(result == Ok(1)),
        };
    }
    Some(true)
}

#[cfg(target_os = "linux")]
pub(super) fn file_system(file: &fs::File) -> Option<u32> {
    rustix::fs::fstatfs(file).ok().map(|stats| stats.f_type as u32)
}

pub(super) fn is_xfs(path: &Path) -> bool {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        return rustix::fs::statfs(path).is_ok_and(|stats| stats.f_type as u32 == XFS_MAGIC);
    }
    false
}

/// A local file system whose `syncfs` reports every failure. Linux returns the errors of writeback
/// since 5.8, and those of the file system's own commit since 5.17.
pub(super) struct Volume {
    /// Only the errors since it was opened are sure to be reported.
    dir: fs::File,
    device: u64,
}

impl Volume {
    pub fn open(path: &Path) -> Option<Self> {
        #[cfg(target_os = "linux")]
        if !IS_PORTABLE {
            use std::os::unix::fs::MetadataExt;
            const EXT4_MAGIC: u32 = 0xEF53;
            const BTRFS_MAGIC: u32 = 0x9123_683E;
            let system = rustix::system::uname();
            let mut version =
                system.release().to_str().ok()?.split(['.', '-']).map(str::parse::<u32>);
            let is_recent = (version.next()?.ok()?, version.next()?.ok()?) >= (5, 17);
            let dir = fs::File::open(path).ok()?;
            let is_local = [EXT4_MAGIC, XFS_MAGIC, BTRFS_MAGIC].contains(&file_system(&dir)?);
            let device = dir.metadata().ok()?.dev();
            return (is_recent && is_local).then_some(Self { dir, device });
        }
        None
    }

    pub fn has(&self, file: &fs::File) -> bool {
        #[cfg(target_os = "linux")]
        if !IS_PORTABLE {
            use std::os::unix::fs::MetadataExt;
            return file.metadata().is_ok_and(|it| it.dev() == self.device);
        }
        false
    }

    pub fn sync(&self) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if !IS_PORTABLE {
            return Ok(rustix::fs::syncfs(&self.dir)?);
        }
        Err(ErrorKind::Unsupported.into())
    }

    /// What the kernel has yet to write, to all volumes together.
    pub fn dirty_bytes() -> Option<u64> {
        let text = read_kernel_file(&Files::Real, "/proc/meminfo");
        let kib = |name: &str| {
            let value = text.lines().find_map(|line| line.strip_prefix(name))?;
            value.trim().strip_suffix(" kB")?.parse::<u64>().ok()
        };
        Some((kib("Dirty:")? + kib("Writeback:")?) << 10)
    }
}

/// Reserves blocks without changing the file's length.
pub(super) fn allocate(file: &fs::File, position: u64, size_bytes: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        let flags = rustix::fs::FallocateFlags::KEEP_SIZE;
        return Ok(rustix::fs::fallocate(file, flags, position, size_bytes)?);
    }
    Err(ErrorKind::Unsupported.into())
}

/// Writes a part of a file out and waits for that, if the system can. This makes nothing durable.
#[cfg_attr(target_os = "linux", expect(unsafe_code, reason = "it has no safe wrapper"))]
pub(super) fn write_back(file: &fs::File, position: u64, size_bytes: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        use std::os::fd::AsRawFd;
        let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
            | libc::SYNC_FILE_RANGE_WRITE
            | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        // SAFETY: The descriptor is open, and the call takes no pointer.
        let code = unsafe {
            libc::sync_file_range(file.as_raw_fd(), position as _, size_bytes as _, flags)
        };
        let error = (code != 0).then(io::Error::last_os_error);
        let refusals = [libc::ENOSYS, libc::EINVAL, libc::EPERM, libc::EOPNOTSUPP].map(Some);
        return error.filter(|it| !refusals.contains(&it.raw_os_error())).map_or(Ok(()), Err);
    }
    Ok(())
}

/// Visits the entries of a directory, in any order. Linux needs no `opendir` for that, with its
/// `fstat` and its large allocation, and can hand back the open directory.
pub(super) fn scan_dir(
    path: &Path,
    visit: &mut dyn FnMut(DirEntry) -> ControlFlow<()>,
) -> io::Result<Option<OwnedFd>> {
    #[cfg(target_os = "linux")]
    if !IS_PORTABLE {
        use rustix::fs::{AtFlags, FileType, Mode, OFlags, RawDir, open, statat};
        let dir = open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let mut buffer = [std::mem::MaybeUninit::uninit(); 8 << 10];
        let mut entries = RawDir::new(&dir, &mut buffer);
        while let Some(entry) = entries.next() {
            let entry = match entry {
                // As for `readdir`, a directory that is removed meanwhile has no more entries.
                Err(Errno::NOENT) => break,
                Ok(entry) if [c".", c".."].contains(&entry.file_name()) => continue,
                entry => entry?,
            };
            let (name, mut kind) = (entry.file_name(), entry.file_type());
            if kind == FileType::Unknown {
                kind =
                    FileType::from_raw_mode(statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode);
            }
            let name = name.to_string_lossy().into_owned();
            if visit(DirEntry { name, is_dir: kind == FileType::Directory }).is_break() {
                break;
            }
        }
        return Ok(Some(dir));
    }
    for entry in fs::read_dir(os::native(path))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if visit(DirEntry { name, is_dir: entry.file_type()?.is_dir() }).is_break() {
            break;
        }
    }
    Ok(None)
}

/// The most descriptors that a process gets, even if its hard limit says "unlimited".
#[cfg_attr(target_os = "macos", expect(unsafe_code, reason = "sysctl has no safe wrapper"))]
pub(super) fn descriptors_max() -> Option<u64> {
    /// What every macOS grants.
    const OPEN_MAX: u64 = 10_240;
    #[cfg(target_os = "macos")]
    {
        let (name, mut count) = (c"kern.maxfilesperproc".as_ptr(), 0_u32);
        let (pointer, mut size) = ((&raw mut count).cast(), size_of::<u32>());
        // SAFETY: The name ends with a NUL, and the kernel writes at most `size` bytes at `pointer`.
        if unsafe { libc::sysctlbyname(name, pointer, &mut size, std::ptr::null_mut(), 0) } == 0 {
            return Some(count.into());
        }
    }
    IS_PORTABLE.then_some(OPEN_MAX)
}

/// Another handle of the socket with this descriptor, if that is still connected to `peer`.
#[expect(unsafe_code, reason = "the socket's owner is stuck, and cannot lend it")]
pub(super) fn duplicate_socket(descriptor: RawFd, peer: SocketAddr) -> Option<Socket> {
    let is_same = |socket: &Socket| socket.peer_addr().is_ok_and(|it| it.as_socket() == Some(peer));
    // SAFETY: The descriptor is not -1. If it has been closed or reused, a check of the peer fails.
    let borrowed = unsafe { BorrowedFd::borrow_raw(descriptor) };
    let socket = Some(SockRef::from(&borrowed)).filter(|socket| is_same(socket))?;
    socket.try_clone().ok().filter(is_same)
}

/// Whether the peer has yet to acknowledge bytes of the socket with this descriptor, if Linux tells.
#[cfg_attr(target_os = "linux", expect(unsafe_code, reason = "SIOCOUTQ has no safe wrapper"))]
pub(super) fn has_unsent_bytes(descriptor: RawFd, peer: SocketAddr) -> bool {
    #[cfg(target_os = "linux")]
    if let Some(socket) = duplicate_socket(descriptor, peer) {
        use std::os::fd::AsRawFd;
        let mut count: libc::c_int = 0;
        // SAFETY: The socket is open, and the kernel writes one `int` at the pointer.
        unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut count) };
        return count > 0;
    }
    false
}

/// The text of a file in `/proc` or `/sys`. It is empty if there is none, as on other systems.
pub fn read_kernel_file(files: &Files, path: impl AsRef<Path>) -> String {
    if IS_PORTABLE && !matches!(files, Files::Sim(_)) {
        return String::new();
    }
    String::from_utf8_lossy(&files.read(path.as_ref()).unwrap_or_default()).into_owned()
}
