//! Commands that count distinct elements: PFADD, PFCOUNT, PFMERGE, PFDEBUG. The algorithms are in
//! [`hyperloglog`].

use ferrokit_engine::Entry;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::strings::{Edit, StringEntry};
use crate::algorithms::hyperloglog::{Encoding, HyperLogLog, Union, View};
use crate::concurrency::pace::note_work;
use crate::db::{Counting, Db, Intent, ManyVisitor};
use crate::listeners::events::Event;

const PF_ADD: Event = Event::string("pfadd");
const RAISING: &Intent = &Intent::counting(Counting::Registers);
/// Reading the registers of a sketch takes as long as so many operations on small values.
const WORK_PER_SKETCH: usize = 32;
const SKETCHES_PER_READ: usize = 8;

/// Unites the visited HyperLogLogs. The first refusal in the order of the keys counts.
#[derive(Default)]
struct UnionVisitor {
    union: Union,
    refused: Option<(usize, Refusal)>,
}

impl UnionVisitor {
    fn finish(self) -> Result<Union> {
        self.refused.map_or(Ok(self.union), |(_, refusal)| Err(refusal))
    }
}

impl ManyVisitor for UnionVisitor {
    fn restart(&mut self) {
        *self = Self::default();
    }

    fn visit(&mut self, index: usize, entry: Entry<'_>) {
        note_work(WORK_PER_SKETCH);
        let added = StringEntry::of(entry).and_then(|string| Ok(self.union.add(string.bytes)?));
        if let Err(refusal) = added
            && self.refused.as_ref().is_none_or(|(first, _)| index < *first)
        {
            self.refused = Some((index, refusal));
        }
    }

    fn keys_per_read(&self) -> usize {
        SKETCHES_PER_READ
    }

    fn refused_at(&self) -> Option<usize> {
        self.refused.as_ref().map(|(index, _)| *index)
    }
}

impl Db<'_> {
    /// PFADD: returns whether the HyperLogLog changed. Without elements it creates an empty one if
    /// the key is absent.
    ///
    /// # Errors
    /// `WRONG_TYPE`, those of a string that is no HyperLogLog; the engine's errors.
    pub async fn pf_add(&mut self, key: &[u8], elements: &[&[u8]]) -> Result<bool> {
        let bytes_max = self.store().sparse_sketch_bytes_max();
        let is_changed = self
            .intending(RAISING)
            .edit_string(key, |current, out| {
                if let Some(current) = current {
                    let view = View::of(current)?;
                    if !elements.iter().any(|element| view.may_change_by(element)) {
                        return Ok(Edit::Keep(false));
                    }
                }
                let mut sketch = HyperLogLog::of(current)?;
                let mut is_changed = current.is_none();
                for element in elements {
                    is_changed |= sketch.add(element, bytes_max)?;
                }
                if !is_changed {
                    return Ok(Edit::Keep(false));
                }
                sketch.invalidate();
                out.extend(sketch.as_bytes());
                Ok(Edit::Put(true))
            })
            .await?;
        if is_changed {
            self.happened(PF_ADD, key);
        }
        Ok(is_changed)
    }

    /// PFCOUNT: estimates how many distinct elements were added to any of the keys. The count of a
    /// single key is cached in its value.
    ///
    /// # Errors
    /// `WRONG_TYPE`, those of a string that is no HyperLogLog; the engine's errors.
    pub async fn pf_count(&mut self, keys: &[&[u8]]) -> Result<u64> {
        let [key] = keys else {
            let mut uniting = UnionVisitor::default();
            self.look_up_many(keys, &mut uniting).await?;
            return Ok(uniting.finish()?.count());
        };
        let mut cached = Ok(None);
        let may_cache = !self.store.is_replica() && !self.store.shares(self.keyspace, key);
        let mut look = |bytes: &[u8]| {
            cached = View::of(bytes).and_then(|view| match view.cached_cardinality() {
                None if !may_cache => view.count().map(Some),
                known => Ok(known),
            });
        };
        if !self.get(key, &mut look).await? {
            return Ok(0);
        }
        if let Some(cardinality) = cached? {
            return Ok(cardinality);
        }
        let (cardinality, is_stored) = self
            .edit_string(key, |current, out| {
                let Some(current) = current else { return Ok(Edit::Keep((0, false))) };
                let cardinality = View::of(current)?.count()?;
                let mut sketch = HyperLogLog::of(Some(current))?;
                sketch.cache(cardinality);
                out.extend(sketch.as_bytes());
                Ok(Edit::Put((cardinality, true)))
            })
            .await?;
        if is_stored {
            self.modified(key);
        }
        Ok(cardinality)
    }

    /// PFMERGE: adds the sources to the destination, which is created if it is absent.
    ///
    /// # Errors
    /// `WRONG_TYPE`, those of a string that is no HyperLogLog; the engine's errors.
    pub async fn pf_merge(&mut self, destination: &[u8], sources: &[&[u8]]) -> Result<()> {
        let bytes_max = self.store().sparse_sketch_bytes_max();
        let keys: Vec<&[u8]> =
            std::iter::once(destination).chain(sources.iter().copied()).collect();
        let mut scope = self.begin(self.key_set(keys.iter().copied())).await;
        let mut db = self.within(&mut scope);
        let mut uniting = UnionVisitor::default();
        db.look_up_many(&keys, &mut uniting).await?;
        let union = match uniting.finish() {
            Ok(union) => union,
            Err(refusal) => {
                // The commit also sends the notifications of missed keys.
                self.commit(scope).await?;
                return Err(refusal);
            }
        };
        db.intending(RAISING)
            .edit_string(destination, |current, out| {
                let mut sketch = HyperLogLog::of(current)?;
                union.merge_into(&mut sketch, bytes_max)?;
                out.extend(sketch.as_bytes());
                Ok(Edit::Put(()))
            })
            .await?;
        db.happened(PF_ADD, destination);
        self.commit(scope).await
    }

    /// PFDEBUG TODENSE: returns whether it was sparse. `None` if the key is absent.
    ///
    /// # Errors
    /// `WRONG_TYPE`, those of a string that is no HyperLogLog; the engine's errors.
    pub async fn pf_make_dense(&mut self, key: &[u8]) -> Result<Option<bool>> {
        if self.is_shared(key) {
            return Err(self.store.no_merge("the regions choose the encoding of a shared key"));
        }
        self.edit_string(key, |current, out| {
            let Some(current) = current else { return Ok(Edit::Keep(None)) };
            if View::of(current)?.encoding() == Encoding::Dense {
                return Ok(Edit::Keep(Some(false)));
            }
            let mut sketch = HyperLogLog::of(Some(current))?;
            sketch.make_dense()?;
            out.extend(sketch.as_bytes());
            Ok(Edit::Put(Some(true)))
        })
        .await
    }

    /// Reads the HyperLogLog of a key. `None` if the key is absent.
    ///
    /// # Errors
    /// `WRONG_TYPE`, those of a string that is no HyperLogLog, those of `look`; the engine's
    /// errors.
    pub async fn pf_look<T: Send>(
        &mut self,
        key: &[u8],
        mut look: impl FnMut(View<'_>) -> Result<T> + Send,
    ) -> Result<Option<T>> {
        let mut seen = None;
        let mut visit =
            |bytes: &[u8]| seen = Some(View::of(bytes).map_err(Refusal::from).and_then(&mut look));
        self.get(key, &mut visit).await?;
        seen.transpose()
    }
}
