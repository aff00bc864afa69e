//! Windows' counterparts of the calls in `unix.rs`. The other files here replace whole modules.
//!
//! Windows is for tests and development, so these calls are simple rather than fast.

use std::ffi::OsString;
use std::fs;
pub use std::io::Write as OutputStream;
use std::io::{self, ErrorKind, Read};
use std::net::SocketAddr;
use std::os::windows::ffi::OsStrExt;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt};
use std::os::windows::io::{AsRawHandle, AsRawSocket, RawHandle};
use std::path::{Component, Path, PathBuf, Prefix};
use std::ptr::null_mut;
use std::time::Duration;

use rustix::fd::{BorrowedFd, OwnedFd};
use socket2::Socket;
use tokio::net::TcpStream;
use windows_sys::Win32::Foundation as win;
use windows_sys::Win32::Networking::WinSock;
use windows_sys::Win32::Storage::FileSystem;
use windows_sys::Win32::System::IO::OVERLAPPED;

use super::DiskSpace;
use super::lock::FileId;

pub const TOO_MANY_OPEN_FILES: i32 = win::ERROR_TOO_MANY_OPEN_FILES as i32;
/// A sharing violation counts too, because a virus scanner soon lets go of the file.
pub const SHORTAGE_CODES: [i32; 7] = [
    TOO_MANY_OPEN_FILES,
    win::ERROR_NOT_ENOUGH_MEMORY as i32,
    win::ERROR_OUTOFMEMORY as i32,
    win::ERROR_NO_SYSTEM_RESOURCES as i32,
    win::ERROR_SHARING_VIOLATION as i32,
    WinSock::WSAEMFILE,
    WinSock::WSAENOBUFS,
];
pub const UNREADABLE_CODES: [i32; 3] =
    [win::ERROR_CRC as i32, win::ERROR_READ_FAULT as i32, win::ERROR_IO_DEVICE as i32];
pub const LOST_DEVICE_CODES: [i32; 2] =
    [win::ERROR_NOT_READY as i32, win::ERROR_DEV_NOT_EXIST as i32];
const IN_USE_CODES: [u32; 4] = [
    win::ERROR_ACCESS_DENIED,
    win::ERROR_SHARING_VIOLATION,
    win::ERROR_DIR_NOT_EMPTY,
    win::ERROR_DELETE_PENDING,
];

/// Tests name their faults by Linux's numbers, which mean other things here.
pub fn simulated_error(errno: i32) -> io::Error {
    let code = match errno {
        libc::EIO => win::ERROR_IO_DEVICE,
        libc::ENOMEM => win::ERROR_OUTOFMEMORY,
        libc::EACCES => win::ERROR_ACCESS_DENIED,
        libc::EMFILE | libc::ENFILE => win::ERROR_TOO_MANY_OPEN_FILES,
        libc::ENOSPC => win::ERROR_DISK_FULL,
        _ => win::ERROR_GEN_FAILURE,
    };
    io::Error::from_raw_os_error(code as i32)
}

/// Windows resolves only the root, because it would take a name such as `aux.events-0` for a device.
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    let is_root = |it: &Component<'_>| matches!(it, Component::Prefix(_) | Component::RootDir);
    let root = PathBuf::from_iter(path.components().take_while(is_root));
    let mut resolved = match root.as_os_str().is_empty() {
        true => std::env::current_dir()?,
        false => std::path::absolute(root)?,
    };
    for component in path.components().skip_while(is_root) {
        match component {
            Component::ParentDir => _ = resolved.pop(),
            Component::Normal(name) => resolved.push(name),
            _ => {}
        }
    }
    Ok(resolved)
}

/// The verbatim form of `path`, which may be long and contain the names of devices.
pub fn native(path: &Path) -> PathBuf {
    let resolved = absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut components = resolved.components();
    let Some(Component::Prefix(prefix)) = components.next() else { return resolved };
    let mut verbatim = OsString::from(r"\\?\");
    match prefix.kind() {
        Prefix::Disk(_) => verbatim.push(prefix.as_os_str()),
        Prefix::UNC(server, share) => verbatim.push(Path::new("UNC").join(server).join(share)),
        _ => return resolved,
    }
    verbatim.push(components.as_path());
    verbatim.into()
}

/// Virus scanners and indexers open new files for a moment. This gives them a second.
pub fn retry_while_in_use<T>(call: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let is_in_use = |code: i32| IN_USE_CODES.contains(&(code as u32));
    for doublings in 0..10 {
        match call() {
            Err(error) if error.raw_os_error().is_some_and(is_in_use) => {}
            result => return result,
        }
        std::thread::sleep(Duration::from_millis(1 << doublings));
    }
    call()
}

/// `/dev/stdin` means what it does on Unix.
pub fn open_stream(path: &Path) -> io::Result<Box<dyn Read + Send>> {
    match path == Path::new("/dev/stdin") {
        true => Ok(Box::new(io::stdin())),
        false => Ok(Box::new(fs::File::open(native(path))?)),
    }
}

/// Refuses as a file system without direct reads does.
pub fn open_direct(_: &Path) -> io::Result<fs::File> {
    Err(ErrorKind::InvalidInput.into())
}

/// Only Linux keeps a directory open.
pub fn open_in(_: &OwnedFd, _: &str) -> io::Result<fs::File> {
    Err(ErrorKind::Unsupported.into())
}

pub fn file_size_in(_: &OwnedFd, _: &str) -> io::Result<u64> {
    Err(ErrorKind::Unsupported.into())
}

/// Files and directories inherit their permissions. A user's temporary directory is private.
pub fn file_options() -> fs::OpenOptions {
    fs::File::options()
}

pub fn dir_builder() -> fs::DirBuilder {
    fs::DirBuilder::new()
}

pub fn create_private(path: &Path) -> io::Result<fs::File> {
    fs::File::create_new(native(path))
}

pub fn private_dir_builder() -> fs::DirBuilder {
    fs::DirBuilder::new()
}

pub fn restrict_to_owner(path: &Path) -> io::Result<()> {
    fs::metadata(native(path)).map(drop)
}

pub fn restrict_to_group(_: &Path) -> io::Result<()> {
    Ok(())
}

fn check(succeeded: i32) -> io::Result<()> {
    if succeeded == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

pub fn disk_space(path: &Path) -> io::Result<DiskSpace> {
    let mut dir = native(path);
    if fs::metadata(&dir)?.is_file() {
        dir.pop();
    }
    // A share's name must end with a backslash.
    dir.push("");
    let name = Vec::from_iter(dir.as_os_str().encode_wide().chain([0]));
    let (mut usable_bytes, mut total_bytes) = (0, 0);
    // SAFETY: The name ends with a NUL, and each other pointer is null or that of a `u64`.
    check(unsafe {
        FileSystem::GetDiskFreeSpaceExW(
            name.as_ptr(),
            &mut usable_bytes,
            &mut total_bytes,
            null_mut(),
        )
    })?;
    Ok(DiskSpace { total_bytes, usable_bytes })
}

/// Nothing is preallocated here.
pub fn allocated_and_block_bytes(metadata: &fs::Metadata) -> (u64, u64) {
    (metadata.len(), 1)
}

/// The standard library has these fields only as an unstable feature.
fn information(file: &fs::File) -> io::Result<FileSystem::BY_HANDLE_FILE_INFORMATION> {
    let mut information = FileSystem::BY_HANDLE_FILE_INFORMATION::default();
    // SAFETY: The handle is open, and the call only fills the structure in.
    check(unsafe {
        FileSystem::GetFileInformationByHandle(file.as_raw_handle(), &mut information)
    })?;
    Ok(information)
}

fn open_attributes(path: &Path) -> io::Result<fs::File> {
    fs::File::options().access_mode(FileSystem::FILE_READ_ATTRIBUTES).open(native(path))
}

pub fn link_count(path: &Path) -> io::Result<u64> {
    Ok(information(&open_attributes(path)?)?.nNumberOfLinks.into())
}

pub fn id_at(path: &Path) -> io::Result<FileId> {
    id_of(&open_attributes(path)?)
}

pub fn id_of(file: &fs::File) -> io::Result<FileId> {
    let information = information(file)?;
    let inode = u64::from(information.nFileIndexHigh) << 32 | u64::from(information.nFileIndexLow);
    Ok(FileId { device: information.dwVolumeSerialNumber.into(), inode })
}

/// Locks the whole file, as a JVM does.
pub fn lock_exclusive(file: &fs::File) -> io::Result<()> {
    let flags = FileSystem::LOCKFILE_EXCLUSIVE_LOCK | FileSystem::LOCKFILE_FAIL_IMMEDIATELY;
    let mut start = OVERLAPPED::default();
    // SAFETY: The handle is open and synchronous, so the call does not keep the pointer.
    let locked = check(unsafe {
        FileSystem::LockFileEx(file.as_raw_handle(), flags, 0, u32::MAX, u32::MAX, &mut start)
    });
    locked.map_err(|error| match error.raw_os_error() == Some(win::ERROR_LOCK_VIOLATION as i32) {
        true => ErrorKind::WouldBlock.into(),
        false => error,
    })
}

/// A mapped file could not be cut, and there is no `sendfile`.
pub fn descriptor(_: &fs::File) -> Option<BorrowedFd<'_>> {
    None
}

/// Unix's positioned reads. These move the file's cursor, which nothing relies on.
pub trait FileExt {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;

    fn read_exact_at(&self, mut buffer: &mut [u8], mut position: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            let count = self.read_at(buffer, position)?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            buffer = &mut buffer[count..];
            position += count as u64;
        }
        Ok(())
    }
}

impl FileExt for fs::File {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.seek_read(buffer, position)
    }
}

pub fn read_into_spare(file: &fs::File, out: &mut Vec<u8>, position: u64) -> io::Result<usize> {
    let start = out.len();
    out.resize(out.capacity(), 0);
    let read = file.read_at(&mut out[start..], position);
    out.truncate(start + read.as_ref().unwrap_or(&0));
    read
}

pub fn write_vectored(file: &fs::File, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
    for mut rest in parts.iter().copied() {
        while !rest.is_empty() {
            let count = file.seek_write(rest, position)?;
            if count == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
            rest = &rest[count..];
            position += count as u64;
        }
    }
    Ok(())
}

pub fn sync_data(file: &fs::File) -> io::Result<()> {
    file.sync_data()
}

/// Windows cannot sync a directory. Callers still learn that one is missing.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    fs::metadata(native(dir)).map(drop)
}

pub fn write_all(stream: &mut impl OutputStream, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).and_then(|()| stream.flush())
}

pub fn forbid_inheritance(handle: RawHandle) {
    // SAFETY: The call changes only a flag of the handle, and fails for one that is not valid.
    unsafe { win::SetHandleInformation(handle, win::HANDLE_FLAG_INHERIT, 0) };
}

pub fn host_name() -> String {
    std::env::var("COMPUTERNAME").map_or_else(|_| "localhost".to_owned(), |it| it.to_lowercase())
}

/// Windows allows that anyway, and `SO_REUSEADDR` would let a second broker take a port in use.
pub fn allow_rebinding(_: &Socket) -> io::Result<()> {
    Ok(())
}

/// Windows repeats a refused attempt for two seconds, in which no node learns that another has
/// ended. On loopback no packet is lost, so the first answer counts.
pub fn hasten_refusal(socket: &Socket, peer: SocketAddr) {
    /// `TCP_INITIAL_RTO_UNSPECIFIED_RTT`, which windows-sys lacks.
    const UNSPECIFIED_RTT: u16 = u16::MAX;
    if !peer.ip().is_loopback() {
        return;
    }
    let parameters = WinSock::TCP_INITIAL_RTO_PARAMETERS {
        Rtt: UNSPECIFIED_RTT,
        MaxSynRetransmissions: WinSock::TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS as u8,
    };
    let (input, size) = ((&raw const parameters).cast(), size_of_val(&parameters) as u32);
    let (socket, code) = (socket.as_raw_socket() as _, WinSock::SIO_TCP_INITIAL_RTO);
    // SAFETY: The socket is open, and the call reads `size` bytes at `input` before it returns. If
    // it fails, a refusal only takes longer.
    unsafe {
        WinSock::WSAIoctl(socket, code, input, size, null_mut(), 0, &mut 0, null_mut(), None)
    };
}

pub fn set_low_watermark(_: &TcpStream, _: usize) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}
