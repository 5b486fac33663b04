//! Mappings that can change their size: of anonymous memory, or of a file without a name.

use std::fs::{DirBuilder, File};
use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use memmap2::{MmapMut, MmapOptions};
use rustix::fs::{FallocateFlags, Mode, OFlags};
use rustix::io::Errno;

const PAGE: usize = 64 << 10;
const HUGE_PAGE: usize = 2 << 20;
/// From this size on, rounding up to huge pages wastes at most a fifth.
const USES_HUGE_PAGES: usize = 4 * HUGE_PAGE;

/// The size of a mapping for at least `bytes`.
pub(crate) fn rounded(bytes: usize) -> usize {
    bytes.next_multiple_of(if bytes >= USES_HUGE_PAGES { HUGE_PAGE } else { PAGE })
}

pub(crate) struct Mapping {
    map: MmapMut,
    file: Option<File>,
}

impl Mapping {
    pub(crate) fn anonymous(bytes: usize) -> io::Result<Self> {
        let mapping = Self { map: MmapMut::map_anon(bytes)?, file: None };
        mapping.advise();
        Ok(mapping)
    }

    pub(crate) fn in_directory(directory: &Path, bytes: usize) -> io::Result<Self> {
        let file = unnamed_file(directory)?;
        allocate(&file, 0, bytes)?;
        // SAFETY: the file has no name, so only this mapping changes it or its length.
        let map = unsafe { MmapOptions::new().len(bytes).map_mut(&file)? };
        Ok(Self { map, file: Some(file) })
    }

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.map
    }

    #[inline]
    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.map
    }

    /// Keeps the bytes that both sizes have. After an error, the mapping is as it was.
    pub(crate) fn resize(&mut self, bytes: usize) -> io::Result<()> {
        let before = self.map.len();
        if let Some(file) = self.file.as_ref().filter(|_| bytes > before) {
            allocate(file, before, bytes)?;
        }
        self.remap(bytes)?;
        if let Some(file) = self.file.as_ref().filter(|_| bytes < before) {
            // A file that stays too long only wastes space.
            let _ = file.set_len(bytes as u64);
        }
        self.advise();
        Ok(())
    }

    #[cfg(target_os = "linux")]
    fn remap(&mut self, bytes: usize) -> io::Result<()> {
        // SAFETY: a file has at least `bytes`, and `&mut self` shows that nothing borrows the map.
        unsafe { self.map.remap(bytes, memmap2::RemapOptions::new().may_move(true)) }
    }

    #[cfg(not(target_os = "linux"))]
    fn remap(&mut self, bytes: usize) -> io::Result<()> {
        self.map_anew(bytes)
    }

    /// Stands in for `mremap`.
    #[cfg(any(test, not(target_os = "linux")))]
    fn map_anew(&mut self, bytes: usize) -> io::Result<()> {
        if let Some(file) = &self.file {
            // SAFETY: the file has no name and at least `bytes`. The old map goes at once.
            self.map = unsafe { MmapOptions::new().len(bytes).map_mut(file)? };
            return Ok(());
        }
        let mut map = MmapMut::map_anon(bytes)?;
        let kept = bytes.min(self.map.len());
        map[..kept].copy_from_slice(&self.map[..kept]);
        self.map = map;
        Ok(())
    }

    /// With small pages, most random accesses to a large array miss the TLB.
    fn advise(&self) {
        #[cfg(target_os = "linux")]
        if self.file.is_none() && self.map.len() >= USES_HUGE_PAGES {
            // A kernel without huge pages refuses, which costs only speed.
            let _ = self.map.advise(memmap2::Advice::HugePage);
        }
    }
}

/// Takes the space now: a write to a mapped hole on a full device would end the process.
fn allocate(file: &File, start: usize, end: usize) -> io::Result<()> {
    let length = (end - start) as u64;
    let allocate = || rustix::fs::fallocate(file, FallocateFlags::empty(), start as u64, length);
    // On macOS, `rustix` would reserve the length of the whole file once more.
    let allocated = match cfg!(target_os = "linux") {
        true => rustix::io::retry_on_intr(allocate),
        false => Err(Errno::OPNOTSUPP),
    };
    let outcome = match allocated {
        Err(Errno::OPNOTSUPP) => write_zeros(file, start, end),
        outcome => outcome.map_err(io::Error::from),
    };
    if outcome.is_err() {
        // Others need the part that was taken.
        let _ = file.set_len(start as u64);
    }
    outcome
}

fn write_zeros(file: &File, start: usize, end: usize) -> io::Result<()> {
    use std::os::unix::fs::FileExt;

    let zeros = vec![0; PAGE];
    for offset in (start..end).step_by(PAGE) {
        file.write_all_at(&zeros[..PAGE.min(end - offset)], offset as u64)?;
    }
    Ok(())
}

fn unnamed_file(directory: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).create(directory)?;
    #[cfg(target_os = "linux")]
    if let Ok(file) = open(directory, OFlags::TMPFILE) {
        return Ok(file);
    }
    unlinked_file(directory)
}

/// Stands in for `O_TMPFILE`.
fn unlinked_file(directory: &Path) -> io::Result<File> {
    static FILES: AtomicU64 = AtomicU64::new(0);

    loop {
        let name = format!("spill-{}-{}", std::process::id(), FILES.fetch_add(1, Relaxed));
        let path = directory.join(name);
        match open(&path, OFlags::CREATE | OFlags::EXCL) {
            Ok(file) => {
                rustix::fs::unlink(&path)?;
                return Ok(file);
            }
            Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

fn open(path: &Path, flags: OFlags) -> Result<File, Errno> {
    let flags = flags | OFlags::RDWR | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR).map(File::from)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn a_mapping_keeps_its_bytes_without_the_calls_that_only_linux_has() {
        let file = unlinked_file(&std::env::temp_dir()).unwrap();
        write_zeros(&file, 0, 3 * PAGE).unwrap();
        assert_eq!(file.metadata().unwrap().nlink(), 0);
        for file in [None, Some(file)] {
            let mut mapping = Mapping { file, ..Mapping::anonymous(PAGE).unwrap() };
            mapping.map_anew(2 * PAGE).unwrap();
            mapping.bytes_mut().fill(7);
            mapping.map_anew(3 * PAGE).unwrap();
            assert!(mapping.bytes() == [[7; PAGE], [7; PAGE], [0; PAGE]].as_flattened());
            mapping.map_anew(PAGE).unwrap();
            assert!(mapping.bytes() == [7; PAGE]);
        }
    }
}
