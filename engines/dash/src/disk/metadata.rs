//! [`Metadata`]: the state of a directory and its second copy, of which one may be damaged.

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::{join, remove_if_present};
use ferrokit_storage::{Fs, Log, OpenMode};

use super::{Disk, REPAIRED_FILE};
use crate::pool::page_file::{CHECKSUMS_FILE, POOL_FILE, PageFile};
use crate::pool::patches::Patches;
use crate::pool::second_copy::{COPY_FILE, SecondCopy, VitalPages};
use crate::pool::state::{Announcement, Form, STATE_FILE, State};

pub(crate) struct Metadata {
    pub(crate) state: State,
    pub(crate) vital: VitalPages,
    /// What is wrong with one of the two files.
    pub(crate) damage: Option<Error>,
}

impl Metadata {
    pub(crate) fn new(state: State) -> Self {
        Self { state, vital: VitalPages::new(), damage: None }
    }

    /// `None` if the directory has no store. Blocks.
    pub(crate) fn read(fs: &dyn Fs, directory: &str) -> Result<Option<Self>> {
        let repaired = join(directory, REPAIRED_FILE);
        if fs.exists(&repaired)? {
            let message = "a repair was interrupted; run `ferrokit repair` again";
            return Err(Error::corruption("dash.open", message, &repaired, 0));
        }
        let (copy, damage) = read_copy(fs, directory)?;
        let state = match read_state(fs, directory) {
            // The copy lacks the announcement, so a faulty read must not make it count.
            Err(error) if error.kind() == ErrorKind::Corruption => read_state(fs, directory),
            state => state,
        };
        match (state, copy) {
            (Ok(state), copy) => Ok(state.map(|state| {
                let vital = copy.filter(|it| it.serves(&state)).map(|it| it.pages);
                Self { state, vital: vital.unwrap_or_default(), damage }
            })),
            (Err(error), Some(copy)) if error.kind() == ErrorKind::Corruption => {
                Ok(Some(Self { state: copy.state, vital: copy.pages, damage: Some(error) }))
            }
            (Err(error), _) => Err(error),
        }
    }
}

/// The state is a store's first file, and a checkpoint's last one.
fn read_state(fs: &dyn Fs, directory: &str) -> Result<Option<State>> {
    let state = State::read(fs, directory)?;
    for name in [POOL_FILE, CHECKSUMS_FILE, COPY_FILE].into_iter().filter(|_| state.is_none()) {
        if fs.exists(&join(directory, name))? {
            let message =
                "the file is missing: this is an unfinished checkpoint, or a damaged store";
            return Err(Error::corruption("dash.open", message, &join(directory, STATE_FILE), 0));
        }
    }
    Ok(state)
}

/// The second copy, or its damage.
fn read_copy(fs: &dyn Fs, directory: &str) -> Result<(Option<SecondCopy>, Option<Error>)> {
    match SecondCopy::read(fs, directory) {
        Err(error) if error.kind() == ErrorKind::Corruption => Ok((None, Some(error))),
        copy => Ok((copy?, None)),
    }
}

impl Disk {
    /// Replaces the second copy. A full device goes without one until it has space again. Blocks.
    pub(super) fn write_copy(&self, log: &Log, copy: &SecondCopy) -> Result<()> {
        let fs = &*self.fs;
        match log.reserve().with_room(|| copy.write(fs, &self.directory)) {
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                tracing::warn!(%error, "the pool has no second copy of its header");
                remove_if_present(fs, &join(&self.directory, COPY_FILE))
            }
            written => written,
        }
    }

    /// Makes the second copy agree with the state. No write-back runs meanwhile. Blocks.
    pub(super) fn update_copy(&self, log: &Log) -> Result<()> {
        let state = self.state();
        if state.announced != Announcement::default() {
            // Pages may be torn. The write-back that completes them writes the copy.
            return Ok(());
        }
        let pages = match read_copy(&*self.fs, &self.directory)?.0 {
            Some(old) if old.state == state => return Ok(()),
            Some(old) if old.serves(&state) => old.pages,
            _ if state.form != Form::Logged => VitalPages::new(),
            _ => {
                let file = PageFile::open(&*self.fs, &self.directory, state.form, OpenMode::Read)?;
                file.read_vital(&state, &Patches::default())?.0
            }
        };
        self.write_copy(log, &SecondCopy { state, pages })
    }
}
