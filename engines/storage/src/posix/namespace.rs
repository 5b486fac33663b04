//! File system namespace operations: open, list, rename, remove. These calls block.
#![expect(clippy::disallowed_methods, reason = "the real backends stand on std::fs")]

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::sort;
use rustix::io::Errno;

use super::Descriptor;
use super::open_files::with_descriptor;
use super::platform::{self, portable};
use crate::dir_lock::FlockDirLock;
use crate::fs::{BootId, DirEntry, DirLock, File, Fs, OpenMode, ThreadIo};

/// A file system of this machine. These differ only in what runs the operations of an open file.
pub(crate) trait PosixFs: Send + Sync {
    const BACKEND: &'static str;

    fn reads_cached_inline(&self) -> bool;

    fn file(&self, descriptor: Descriptor) -> Arc<dyn File>;

    fn thread_io(&self) -> Result<Option<Box<dyn ThreadIo>>> {
        Ok(None)
    }
}

impl<F: PosixFs> Fs for F {
    fn backend(&self) -> &'static str {
        F::BACKEND
    }

    fn open(&self, path: &str, mode: OpenMode) -> Result<Arc<dyn File>> {
        Ok(self.file(open(path, mode, self.reads_cached_inline())?))
    }

    fn create_like(&self, path: &str, like: &str) -> Result<Arc<dyn File>> {
        Ok(self.file(create_like(path, like, self.reads_cached_inline())?))
    }

    /// Returns the id that the system assigns to each boot.
    fn boot_id(&self) -> BootId {
        static BOOT: OnceLock<BootId> = OnceLock::new();
        *BOOT.get_or_init(|| {
            let text = platform::boot_uuid().unwrap_or_default();
            let digits = text.chars().filter(char::is_ascii_hexdigit).collect::<String>();
            BootId(u128::from_str_radix(&digits, 16).unwrap_or_default().to_be_bytes())
        })
    }

    fn free_bytes(&self, path: &str) -> Option<u64> {
        // File systems without a size, such as ramfs, report zeros.
        let device = rustix::fs::statvfs(path).ok().filter(|device| device.f_blocks > 0)?;
        let is_root = rustix::process::geteuid().is_root();
        let blocks = if is_root { device.f_bfree } else { device.f_bavail };
        Some(blocks.saturating_mul(device.f_frsize))
    }

    fn device_bytes(&self, path: &str) -> Option<u64> {
        let device = rustix::fs::statvfs(path).ok().filter(|device| device.f_blocks > 0)?;
        Some(device.f_blocks.saturating_mul(device.f_frsize))
    }

    /// Returns the absolute path, without resolving symbolic links.
    fn absolute(&self, path: &str) -> Result<String> {
        let absolute = std::path::absolute(path).map_err(failed("fs.absolute", path))?;
        absolute.into_os_string().into_string().map_err(|_| {
            let message =
                "the working directory has a name that is not UTF-8; give an absolute path";
            Error::invalid("fs.absolute", message).with_file(path)
        })
    }

    fn create_dir_all(&self, path: &str) -> Result<()> {
        if path.is_empty() {
            return Err(Error::invalid("fs.create_dir", "a directory without a name"));
        }
        let missing: Vec<&Path> = Path::new(path)
            .ancestors()
            .take_while(|ancestor| !ancestor.as_os_str().is_empty() && !ancestor.is_dir())
            .collect();
        if missing.is_empty() {
            // The process that created the directory may have ended before its name was durable.
            return match sync_parent(path) {
                Err(error) if is_denied(&error) => Ok(()),
                other => other,
            };
        }
        for directory in missing.into_iter().rev() {
            match fs::create_dir(directory) {
                // Another thread may have been first; the name must be durable for us as well.
                Err(error)
                    if error.kind() == io::ErrorKind::AlreadyExists && directory.is_dir() => {}
                other => other.map_err(failed("fs.create_dir", path))?,
            }
            sync(parent(directory)).map_err(failed("fs.create_dir", path))?;
        }
        Ok(())
    }

    fn list(&self, path: &str) -> Result<Vec<DirEntry>> {
        let failed = || failed("fs.list", path);
        let mut entries = Vec::new();
        for entry in with_descriptor(|| fs::read_dir(path)).map_err(failed())? {
            let entry = entry.map_err(failed())?;
            let metadata = match entry.metadata() {
                // Removed since its name was read.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                other => other.map_err(failed())?,
            };
            // No engine writes such a name.
            let Ok(name) = entry.file_name().into_string() else { continue };
            let is_dir = metadata.is_dir();
            if is_dir && name == "lost+found" {
                continue;
            }
            entries.push(DirEntry { name, is_dir, bytes: if is_dir { 0 } else { metadata.len() } });
        }
        sort::ascending(&mut entries);
        Ok(entries)
    }

    fn exists(&self, path: &str) -> Result<bool> {
        Path::new(path).try_exists().map_err(failed("fs.exists", path))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        fs::rename(from, to).map_err(failed("fs.rename", from))
    }

    fn hard_link(&self, from: &str, to: &str) -> Result<()> {
        fs::hard_link(from, to).map_err(|error| {
            let is_refused = matches!(
                Errno::from_io_error(&error),
                Some(Errno::PERM | Errno::XDEV | Errno::MLINK)
            );
            if is_refused || portable::is_unsupported(&error) {
                return Error::new(
                    ErrorKind::Unsupported,
                    "fs.hard_link",
                    format!("no link to \"{to}\" can be made here; copy the file instead"),
                )
                .with_file(from)
                .with_source(error);
            }
            Error::io("fs.hard_link", error).with_file(from)
        })
    }

    fn remove_file(&self, path: &str) -> Result<()> {
        fs::remove_file(path).map_err(failed("fs.remove_file", path))
    }

    fn remove_dir_all(&self, path: &str) -> Result<()> {
        match with_descriptor(|| fs::remove_dir_all(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other.map_err(failed("fs.remove_dir", path)),
        }
    }

    fn sync_dir(&self, path: &str) -> Result<()> {
        sync(Path::new(path)).map_err(failed("fs.sync_dir", path))
    }

    fn lock_dir(&self, path: &str) -> Result<Box<dyn DirLock>> {
        Ok(Box::new(FlockDirLock::acquire(path)?))
    }

    fn lock_dir_shared(&self, path: &str) -> Result<Box<dyn DirLock>> {
        Ok(Box::new(FlockDirLock::acquire_shared(path)?))
    }

    fn register_thread(&self) -> Result<Option<Box<dyn ThreadIo>>> {
        self.thread_io()
    }
}

/// Names the file in a failure.
fn failed(operation: &'static str, path: &str) -> impl FnOnce(io::Error) -> Error {
    move |error| Error::io(operation, error).with_file(path)
}

pub(crate) fn open(path: &str, mode: OpenMode, reads_cached_inline: bool) -> Result<Descriptor> {
    let mut options = fs::OpenOptions::new();
    options.read(true);
    match mode {
        OpenMode::Read => &mut options,
        OpenMode::ReadWrite => options.write(true),
        OpenMode::CreateNew => options.write(true).create_new(true),
        OpenMode::OpenOrCreate => options.write(true).create(true).truncate(false),
    };
    Ok(Descriptor::new(open_file(&options, path)?, path, reads_cached_inline))
}

/// Creates a file with the owner, the group and the permissions of another. Until it has them only
/// the process's user may open it.
fn create_like(path: &str, like: &str, reads_cached_inline: bool) -> Result<Descriptor> {
    let wanted = fs::metadata(like).map_err(failed("fs.open", like))?;
    let mut options = fs::OpenOptions::new();
    options.read(true).write(true).create_new(true).mode(0o600);
    let file = open_file(&options, path)?;
    give_access(&file, &wanted).map_err(failed("fs.open", path)).inspect_err(|_| {
        // The file is empty. If the removal fails too, the next replacement removes it.
        let _ = fs::remove_file(path);
    })?;
    Ok(Descriptor::new(file, path, reads_cached_inline))
}

/// Gives a file the owner, the group and the permissions of another one, as far as the process may.
fn give_access(file: &fs::File, wanted: &fs::Metadata) -> io::Result<()> {
    let present = file.metadata()?;
    // Only root may change a file's owner. Other users may only choose one of their own groups.
    let is_group_kept =
        present.gid() == wanted.gid() || fchown(file, None, Some(wanted.gid())).is_ok();
    if present.uid() != wanted.uid() {
        let _ = fchown(file, Some(wanted.uid()), None);
    }
    let mut mode = wanted.mode() & 0o777;
    if !is_group_kept {
        // The new group had only the permissions of "others" on the old file.
        mode = mode & 0o707 | (mode & 0o007) << 3;
    }
    file.set_permissions(fs::Permissions::from_mode(mode))
}

fn open_file(options: &fs::OpenOptions, path: &str) -> Result<fs::File> {
    let file = with_descriptor(|| options.open(path)).map_err(failed("fs.open", path))?;
    if file.metadata().map_err(failed("fs.open", path))?.is_dir() {
        let error = io::Error::from(io::ErrorKind::IsADirectory);
        return Err(Error::io("fs.open", error).with_file(path));
    }
    Ok(file)
}

/// Returns the directory that holds the name `path`.
fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => path,
    }
}

/// Returns whether the error is a denied permission. Another user has then created the directory.
fn is_denied(error: &Error) -> bool {
    let source = std::error::Error::source(error).and_then(|source| source.downcast_ref());
    source.is_some_and(|source: &io::Error| source.kind() == io::ErrorKind::PermissionDenied)
}

fn sync(directory: &Path) -> io::Result<()> {
    // On macOS, `std` syncs with `F_FULLFSYNC`.
    match with_descriptor(|| fs::File::open(directory))?.sync_all() {
        Err(error) if has_no_sync(&error) => {
            static IS_TOLD: AtomicBool = AtomicBool::new(false);
            if !IS_TOLD.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    directory = %directory.display(),
                    "the file system cannot sync directories: after a loss of power new files may be missing",
                );
            }
            Ok(())
        }
        synced => synced,
    }
}

/// Returns whether the error means that the file system cannot sync directories. Examples are
/// shared folders of virtual machines and some network file systems.
fn has_no_sync(error: &io::Error) -> bool {
    portable::is_unsupported(error) || Errno::from_io_error(error) == Some(Errno::INVAL)
}

/// Makes the name `path` durable.
pub(crate) fn sync_parent(path: &str) -> Result<()> {
    sync(parent(Path::new(path))).map_err(failed("fs.sync_dir", path))
}
