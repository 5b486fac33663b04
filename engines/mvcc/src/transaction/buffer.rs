//! [`Buffer`]: the writes of a transaction before its commit, with savepoints.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferrokit_engine::{Capabilities, Entry, Error, Result, Savepoint, Update};

use super::key_map::KeyMap;
use crate::image::Image;
use crate::name::Name;

/// A pure function that changes the value which a key has at the commit. It gets that entry and an
/// empty buffer for the new value. If it fails, so does the commit.
pub type DeferredUpdate =
    Box<dyn Fn(Option<Entry<'_>>, &mut Vec<u8>) -> Result<Update> + Send + Sync>;

/// What a transaction does to one key.
pub(super) enum Pending {
    /// `None` deletes.
    Value(Option<Image>),
    Updates(Vec<DeferredUpdate>),
    /// A value with the offset of its versionstamp.
    Stamped(Image, usize),
}

impl Pending {
    /// Whether the result depends on the stored entry.
    pub(super) fn needs_stored(&self) -> bool {
        matches!(self, Self::Updates(_))
    }

    /// What the key becomes.
    pub(super) fn apply(&self, key: &[u8], stored: Option<Image>) -> Result<Option<Image>> {
        match self {
            Self::Value(image) => Ok(image.clone()),
            Self::Updates(updates) => updates.iter().try_fold(stored, run),
            Self::Stamped(..) => Err(Error::invalid(
                "transaction",
                "a versionstamped value is unknown before the commit",
            )
            .with_key(key)),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Value(Some(image)) | Self::Stamped(image, _) => image.value.len(),
            Self::Value(None) | Self::Updates(_) => 0,
        }
    }
}

pub(super) fn run(current: Option<Image>, update: &DeferredUpdate) -> Result<Option<Image>> {
    let mut value = Vec::new();
    Ok(match update(current.as_ref().map(Image::entry), &mut value)? {
        Update::Keep => current,
        Update::Put { expire_at } => Some(Image::new(&value, expire_at)),
        Update::Delete => None,
    })
}

#[derive(Default)]
pub(super) struct Buffer {
    pub(super) keys: KeyMap<Pending>,
    /// Keys with the offsets of their versionstamps, and their values.
    pub(super) stamped_keys: Vec<(Name, usize, Image)>,
    /// The ranges that count as written.
    pub(super) ranges: Vec<Range<Name>>,
    size: Size,
    /// Empty until there is a savepoint.
    undo: Vec<Undo>,
    /// The valid savepoints, each with the length of `undo` and the size at its time.
    savepoints: Vec<(Savepoint, usize, Size)>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    writes: usize,
    bytes: usize,
}

enum Undo {
    Key(Name, Option<Pending>),
    Update(Name),
    StampedKey,
    Range,
}

impl Buffer {
    pub(super) fn is_empty(&self) -> bool {
        self.size.writes == 0
    }

    pub(super) fn set(
        &mut self,
        limits: &Capabilities,
        name: Name,
        pending: Pending,
    ) -> Result<()> {
        let key_bytes = name.key.len();
        self.grow(limits, &name, pending.bytes())?;
        if !self.savepoints.is_empty() {
            self.undo.push(Undo::Key(name.clone(), self.keys.insert(name, pending)));
        } else if let Some(replaced) = self.keys.insert(name, pending) {
            self.size.writes -= 1;
            self.size.bytes -= key_bytes + replaced.bytes();
        }
        Ok(())
    }

    /// Adds an update of a key that has no other kind of write.
    pub(super) fn defer(
        &mut self,
        limits: &Capabilities,
        name: Name,
        bytes: usize,
        update: DeferredUpdate,
    ) -> Result<()> {
        self.grow(limits, &name, bytes)?;
        if let Some(Pending::Updates(updates)) = self.keys.get_mut(&name) {
            updates.push(update);
            self.log(Undo::Update(name));
        } else {
            self.keys.insert(name.clone(), Pending::Updates(vec![update]));
            self.log(Undo::Key(name, None));
        }
        Ok(())
    }

    pub(super) fn add_stamped_key(
        &mut self,
        limits: &Capabilities,
        name: Name,
        offset: usize,
        image: Image,
    ) -> Result<()> {
        self.grow(limits, &name, image.value.len())?;
        self.stamped_keys.push((name, offset, image));
        self.log(Undo::StampedKey);
        Ok(())
    }

    pub(super) fn add_range(&mut self, limits: &Capabilities, range: Range<Name>) -> Result<()> {
        self.grow(limits, &range.start, range.end.key.len())?;
        self.ranges.push(range);
        self.log(Undo::Range);
        Ok(())
    }

    pub(super) fn savepoint(&mut self) -> Savepoint {
        // Savepoints without a write in between are the same one, so their number is bounded.
        if let Some((savepoint, ..)) = self.savepoints.last().filter(|it| it.1 == self.undo.len()) {
            return *savepoint;
        }
        // One counter for all transactions, so that each refuses the savepoints of the others.
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let savepoint = Savepoint(NEXT.fetch_add(1, Ordering::Relaxed));
        self.savepoints.push((savepoint, self.undo.len(), self.size));
        savepoint
    }

    pub(super) fn rollback_to(&mut self, savepoint: Savepoint) -> Result<()> {
        let Ok(place) = self.savepoints.binary_search_by_key(&savepoint, |it| it.0) else {
            let why = "a rollback has passed this savepoint, or it is another transaction's";
            return Err(Error::invalid("rollback_to", why));
        };
        let (_, kept, size) = self.savepoints[place];
        self.savepoints.truncate(place + 1);
        self.size = size;
        for undo in self.undo.drain(kept..).rev() {
            match undo {
                Undo::Key(name, Some(before)) => _ = self.keys.insert(name, before),
                Undo::Key(name, None) => self.keys.remove(&name),
                Undo::Update(name) => {
                    if let Some(Pending::Updates(updates)) = self.keys.get_mut(&name) {
                        updates.pop();
                    }
                }
                Undo::StampedKey => _ = self.stamped_keys.pop(),
                Undo::Range => _ = self.ranges.pop(),
            }
        }
        Ok(())
    }

    fn log(&mut self, undo: Undo) {
        if !self.savepoints.is_empty() {
            self.undo.push(undo);
        }
    }

    fn grow(&mut self, limits: &Capabilities, name: &Name, value_bytes: usize) -> Result<()> {
        let Capabilities { max_batch_ops, max_batch_bytes, .. } = *limits;
        let bytes = (self.size.bytes + name.key.len()).saturating_add(value_bytes);
        if self.size.writes >= max_batch_ops || bytes > max_batch_bytes {
            let message = format!(
                "a transaction is limited to {max_batch_ops} writes and {max_batch_bytes} bytes"
            );
            return Err(Error::invalid("transaction", message).with_key(&name.key));
        }
        self.size = Size { writes: self.size.writes + 1, bytes };
        Ok(())
    }
}
