//! [`Overlay`]: a file system that shows another one, and keeps all changes to itself.
//!
//! It changes nothing in the file system below, except that its new files may lie in a scratch
//! directory there, without a name.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::lock;
use ferrokit_storage::{BootId, DirEntry, DirLock, File, Fs, OpenMode};

use super::overlay_file::{Budget, Content, OverlayFile};

pub(super) struct Overlay {
    base: Arc<dyn Fs>,
    budget: Arc<Budget>,
    /// The name that a new file has for a moment. Without it, new files are in memory.
    scratch_path: Option<String>,
    names: Mutex<Names>,
}

/// The names that were opened or changed. The others are those of the file system below.
type Names = BTreeMap<PathBuf, Name>;

#[derive(Clone)]
enum Name {
    File(Arc<Content>),
    /// A new directory. It hides what the file system below has under its name.
    Directory,
    Removed,
}

impl Overlay {
    pub(super) fn new(base: Arc<dyn Fs>, memory_bytes: u64, scratch_path: Option<String>) -> Self {
        let budget = Arc::new(Budget::new(memory_bytes));
        Self { base, budget, scratch_path, names: Mutex::default() }
    }

    /// The caller holds the lock of the names, so only one file has the scratch path.
    fn new_content(&self) -> Result<Content> {
        let Some(path) = &self.scratch_path else { return Ok(Content::empty(&self.budget)) };
        let file = self.base.open(path, OpenMode::CreateNew)?;
        self.base.remove_file(path)?;
        Ok(Content::in_scratch(file, &self.budget))
    }

    fn has(&self, names: &Names, path: &str) -> Result<bool> {
        match find(names, path) {
            Some(name) => Ok(!matches!(name, Name::Removed)),
            None => self.base.exists(path),
        }
    }

    /// Returns an existing file. All its handles share one content.
    fn content(&self, names: &mut Names, path: &str) -> Result<Arc<Content>> {
        match find(names, path) {
            Some(Name::File(content)) => Ok(content),
            Some(Name::Directory) => Err(failed(io::ErrorKind::IsADirectory, path)),
            Some(Name::Removed) => Err(failed(io::ErrorKind::NotFound, path)),
            None => {
                let file = self.base.open(path, OpenMode::Read)?;
                let content = Arc::new(Content::over(file, &self.budget)?);
                names.insert(path.into(), Name::File(Arc::clone(&content)));
                Ok(content)
            }
        }
    }

    fn add(&self, names: &mut Names, path: &str, content: &Arc<Content>) -> Result<()> {
        if self.has(names, path)? {
            return Err(failed(io::ErrorKind::AlreadyExists, path));
        }
        names.insert(path.into(), Name::File(Arc::clone(content)));
        Ok(())
    }
}

/// Returns what the overlay has at `path`, or `None` if the file system below decides.
fn find(names: &Names, path: &str) -> Option<Name> {
    let path = Path::new(path);
    let is_hidden = || path.ancestors().any(|ancestor| names.contains_key(ancestor));
    names.get(path).cloned().or_else(|| is_hidden().then_some(Name::Removed))
}

fn failed(kind: io::ErrorKind, path: &str) -> Error {
    Error::io("fs.overlay", kind.into()).with_file(path)
}

impl Fs for Overlay {
    fn backend(&self) -> &'static str {
        self.base.backend()
    }

    fn is_read_only(&self) -> bool {
        true
    }

    fn keeps_new_files_in_memory(&self) -> bool {
        self.scratch_path.is_none()
    }

    fn free_bytes(&self, _: &str) -> Option<u64> {
        self.base.free_bytes(Path::new(self.scratch_path.as_ref()?).parent()?.to_str()?)
    }

    fn boot_id(&self) -> BootId {
        self.base.boot_id()
    }

    fn absolute(&self, path: &str) -> Result<String> {
        self.base.absolute(path)
    }

    fn open(&self, path: &str, mode: OpenMode) -> Result<Arc<dyn File>> {
        let names = &mut *lock(&self.names);
        let creates = match mode {
            OpenMode::Read | OpenMode::ReadWrite => false,
            OpenMode::CreateNew => true,
            OpenMode::OpenOrCreate => !self.has(names, path)?,
        };
        if creates {
            self.add(names, path, &Arc::new(self.new_content()?))?;
        }
        Ok(Arc::new(OverlayFile::new(path, self.content(names, path)?)))
    }

    fn create_like(&self, path: &str, like: &str) -> Result<Arc<dyn File>> {
        if !self.exists(like)? {
            return Err(failed(io::ErrorKind::NotFound, like));
        }
        self.open(path, OpenMode::CreateNew)
    }

    fn create_dir_all(&self, path: &str) -> Result<()> {
        let names = &mut *lock(&self.names);
        for directory in Path::new(path).ancestors().filter_map(Path::to_str) {
            if directory.is_empty() || self.has(names, directory)? {
                break;
            }
            names.insert(directory.into(), Name::Directory);
        }
        Ok(())
    }

    fn list(&self, path: &str) -> Result<Vec<DirEntry>> {
        let names = lock(&self.names);
        let mut entries = match find(&names, path) {
            None => self.base.list(path)?,
            Some(Name::Directory) => Vec::new(),
            Some(Name::File(_)) => return Err(failed(io::ErrorKind::NotADirectory, path)),
            Some(Name::Removed) => return Err(failed(io::ErrorKind::NotFound, path)),
        };
        let directory = Path::new(path);
        entries.retain(|entry| !names.contains_key(&directory.join(&entry.name)));
        for (child, found) in names.iter().filter(|(child, _)| child.parent() == Some(directory)) {
            let name = child.file_name().unwrap_or_default().to_string_lossy().into_owned();
            entries.push(match found {
                Name::File(content) => DirEntry { name, is_dir: false, bytes: content.len() },
                Name::Directory => DirEntry { name, is_dir: true, bytes: 0 },
                Name::Removed => continue,
            });
        }
        entries.sort();
        Ok(entries)
    }

    fn exists(&self, path: &str) -> Result<bool> {
        self.has(&lock(&self.names), path)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        let names = &mut *lock(&self.names);
        let content = self.content(names, from)?;
        names.insert(from.into(), Name::Removed);
        names.insert(to.into(), Name::File(content));
        Ok(())
    }

    fn hard_link(&self, from: &str, to: &str) -> Result<()> {
        let names = &mut *lock(&self.names);
        let content = self.content(names, from)?;
        self.add(names, to, &content)
    }

    fn remove_file(&self, path: &str) -> Result<()> {
        let names = &mut *lock(&self.names);
        if !self.has(names, path)? {
            return Err(failed(io::ErrorKind::NotFound, path));
        }
        names.insert(path.into(), Name::Removed);
        Ok(())
    }

    fn remove_dir_all(&self, path: &str) -> Result<()> {
        let mut names = lock(&self.names);
        names.retain(|name, _| !name.starts_with(path));
        names.insert(path.into(), Name::Removed);
        Ok(())
    }

    fn sync_dir(&self, path: &str) -> Result<()> {
        match self.exists(path)? {
            true => Ok(()),
            false => Err(Error::new(ErrorKind::NotFound, "fs.sync_dir", "").with_file(path)),
        }
    }

    /// Only one engine sees this file system, and its opener holds the real lock.
    fn lock_dir(&self, path: &str) -> Result<Box<dyn DirLock>> {
        self.sync_dir(path)?;
        Ok(Box::new(NoLock))
    }
}

struct NoLock;

impl DirLock for NoLock {}

#[cfg(test)]
mod tests {
    use ferrokit_storage::sim::SimMachine;

    use super::*;

    fn names(fs: &dyn Fs, directory: &str) -> Vec<(String, u64)> {
        fs.list(directory).unwrap().into_iter().map(|entry| (entry.name, entry.bytes)).collect()
    }

    fn machine() -> (SimMachine, Overlay) {
        let machine = SimMachine::new(1);
        let fs = machine.host().fs;
        fs.create_dir_all("d/sub").unwrap();
        for path in ["d/a", "d/b", "d/sub/c"] {
            fs.open(path, OpenMode::CreateNew).unwrap().write_from(0, &[7; 50_000]).unwrap();
        }
        (machine, Overlay::new(fs, 100_000, None))
    }

    #[test]
    fn names_change_only_in_the_overlay() {
        let (machine, fs) = machine();
        let before = names(&machine.fs(), "d");
        fs.rename("d/a", "d//new").unwrap();
        fs.remove_file("d/b").unwrap();
        fs.remove_dir_all("d/sub").unwrap();
        assert!(!fs.exists("d/sub/c").unwrap() && fs.remove_file("d/b").is_err());
        fs.create_dir_all("d/sub/deep").unwrap();
        fs.open("d/b", OpenMode::OpenOrCreate).unwrap().write_from(2, b"x").unwrap();
        assert!(fs.open("d/new", OpenMode::CreateNew).is_err());
        let wanted = [("b", 3), ("new", 50_000), ("sub", 0)];
        assert_eq!(names(&fs, "d/"), wanted.map(|(name, bytes)| (name.to_owned(), bytes)));
        assert_eq!(names(&fs, "d/sub"), [("deep".to_owned(), 0)]);
        assert_eq!(names(&machine.fs(), "d"), before);
    }

    /// Writes to a file and cuts it at random. `model` has its bytes.
    fn change_at_random(machine: &SimMachine, fs: &Overlay, path: &str, mut model: Vec<u8>) {
        let file = fs.open(path, OpenMode::OpenOrCreate).unwrap();
        let other = fs.open(path, OpenMode::Read).unwrap();
        let random = machine.host().env.random;
        let below = |end: usize| random.next_u64() as usize % end;
        for _ in 0..300 {
            let at = below(60_000);
            if below(4) == 0 {
                file.set_len(at as u64).wait().unwrap();
                model.resize(at, 0);
            } else {
                let data = vec![[0, 7, 9][below(3)]; 1 + below(20_000)];
                file.write_from(at as u64, &data).unwrap();
                model.resize(model.len().max(at + data.len()), 0);
                model[at..at + data.len()].copy_from_slice(&data);
            }
            let from = below(model.len() + 1);
            assert!(other.read_now(from as u64, model.len() - from).unwrap() == model[from..]);
            assert!(**other.map(0, model.len()).unwrap() == model[..]);
            assert!(other.read_now(0, model.len() + 1).is_err());
        }
    }

    #[test]
    fn a_file_reads_as_if_it_had_been_changed() {
        let (machine, fs) = machine();
        change_at_random(&machine, &fs, "d/a", vec![7; 50_000]);
        let real = machine.fs().open("d/a", OpenMode::Read).unwrap();
        assert!(real.read_now(0, 50_000).unwrap() == [7; 50_000]);
    }

    #[test]
    fn a_new_file_in_the_scratch_directory_takes_no_memory_and_has_no_name() {
        let (machine, _) = machine();
        let fs = Overlay::new(machine.host().fs, 0, Some("d/sub/scratch".to_owned()));
        for path in ["d/first", "d/second"] {
            change_at_random(&machine, &fs, path, Vec::new());
        }
        assert_eq!(names(&machine.fs(), "d/sub"), [("c".to_owned(), 50_000)]);
        assert!(!machine.fs().exists("d/first").unwrap());
    }

    #[test]
    fn only_changed_bytes_take_memory_and_they_are_bounded() {
        let (_machine, fs) = machine();
        for path in ["d/a", "d/b", "d/sub/c"] {
            let file = fs.open(path, OpenMode::ReadWrite).unwrap();
            file.write_from(0, &[7; 50_000]).unwrap();
            file.allocate(0, 1 << 40).wait().unwrap();
            file.write_from(1 << 30, &vec![0; 200_000]).unwrap();
        }
        let write =
            |path, bytes| fs.open(path, OpenMode::CreateNew)?.write_from(0, &vec![1; bytes]);
        let error = write("d/large", 200_000).unwrap_err();
        assert!(error.kind() == ErrorKind::OutOfSpace && error.to_string().contains("read_only_"));
        fs.remove_file("d/large").unwrap();
        write("d/small", 90_000).unwrap();
    }
}
