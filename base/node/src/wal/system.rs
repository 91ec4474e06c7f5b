//! The operations of a log that differ between operating systems. Those that other crates need as
//! well are in [`synod_store::system`].

use std::fs::File;
use std::io;
use std::path::Path;

#[cfg(unix)]
pub(super) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    std::os::unix::fs::FileExt::read_at(file, buffer, offset)
}

#[cfg(windows)]
pub(super) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_read(file, buffer, offset)
}

#[cfg(unix)]
pub(super) fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<usize> {
    std::os::unix::fs::FileExt::write_at(file, bytes, offset)
}

#[cfg(windows)]
pub(super) fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<usize> {
    std::os::windows::fs::FileExt::seek_write(file, bytes, offset)
}

/// Opens a file for writes that bypass the cache.
#[cfg(target_os = "linux")]
pub(super) fn open_direct(path: &Path) -> Option<File> {
    use std::os::unix::fs::OpenOptionsExt as _;
    let direct = rustix::fs::OFlags::DIRECT.bits().cast_signed();
    let mut options = File::options();
    options.read(true).write(true).custom_flags(direct);
    options.open(path).ok()
}

#[cfg(not(target_os = "linux"))]
pub(super) const fn open_direct(_: &Path) -> Option<File> {
    None
}

/// Drops a file from the cache.
#[cfg(target_os = "linux")]
pub(super) fn evict(file: &File) {
    // It is only advice, and a read from the cache does no harm.
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
}

#[cfg(not(target_os = "linux"))]
pub(super) const fn evict(_: &File) {}

/// Returns the bytes that this user may still write to the file system of `directory`.
#[cfg(unix)]
pub(super) fn free_bytes(directory: &Path) -> Option<u64> {
    let volume = rustix::fs::statvfs(directory).ok()?;
    // A file system without a size, such as ramfs, reports no blocks, or blocks of no size.
    let has_size = volume.f_blocks > 0 && volume.f_frsize > 0;
    has_size.then_some(volume.f_bavail.saturating_mul(volume.f_frsize))
}

#[cfg(windows)]
pub(super) fn free_bytes(directory: &Path) -> Option<u64> {
    let volume = fs4::statvfs(directory).ok()?;
    (volume.total_space() > 0).then_some(volume.available_space())
}

/// Returns whether `path` leads to the open `file`. Both are asked now, because some file systems
/// keep the number of a file only while it is in their cache, or change it with a rename.
#[cfg(unix)]
pub(super) fn leads_to(path: &Path, file: &File) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt as _;
    let identity = |it: std::fs::Metadata| (it.dev(), it.ino());
    Ok(identity(path.metadata()?) == identity(file.metadata()?))
}

#[cfg(windows)]
pub(super) fn leads_to(path: &Path, file: &File) -> io::Result<bool> {
    let named = winapi_util::file::information(File::open(path)?)?;
    let open = winapi_util::file::information(file)?;
    // Wine gives the volume 0 for the handle of a file that was renamed.
    let volumes = [0, named.volume_serial_number()];
    Ok(named.file_index() == open.file_index() && volumes.contains(&open.volume_serial_number()))
}

/// Returns whether a directory above `directory` is outside of its file system.
#[cfg(unix)]
pub(super) fn is_other_volume(above: &Path, directory: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt as _;
    Ok(above.metadata()?.dev() != directory.metadata()?.dev())
}

/// A path begins with its drive. For a volume that is mounted in a folder, a needless sync follows.
#[cfg(windows)]
pub(super) const fn is_other_volume(_: &Path, _: &Path) -> io::Result<bool> {
    Ok(false)
}

/// Returns whether the sync of another program's directory has failed without a fault of the disk.
/// Outside of Linux, the codes for that are not documented, as for the sealed root of macOS.
pub(super) fn is_unsyncable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied || !cfg!(target_os = "linux")
}

/// Opens a file that only occupies a descriptor, and does not keep a directory from being unmounted
/// or removed. Windows allows millions of handles, and needs none.
pub(super) fn placeholder() -> Option<File> {
    cfg!(unix).then(|| File::open("/dev/null").ok())?
}
