//! The steps of a [`Run`] that read and edit parts of values. Their spans and splices are drawn
//! from a seed, because they depend on the value's length.

use ferrokit_engine::{EditBatch, ErrorKind, Update};

use super::{Outcome, Run, same};
use crate::parts::{SeenParts, edited, random_edit, random_spans};
use crate::random::Rng;
use crate::world::key;

impl Run {
    /// How much a splice may add to a value. Tiny engines then cut some values into pieces.
    fn growth(&self) -> usize {
        (self.world.capabilities().max_value_bytes / 32).clamp(1, 2000)
    }

    pub(super) fn get_parts(&mut self, keyspace: usize, n: usize, seed: u64) -> Outcome {
        let stored = self.reference.get(self.index(keyspace), &key(n), self.now);
        let spans = random_spans(&mut Rng::new(seed), stored.map_or(0, |(value, _)| value.len()));
        let found = self.world.try_parts(self.id(keyspace), &key(n), &spans);
        let found = found.map_err(|error| error.to_string())?;
        self.trace.push(format!("{found:?}"));
        same("parts", &found, &stored.map(|(value, at)| SeenParts::expected(value, *at, &spans)))
    }

    pub(super) fn edit(&mut self, keyspace: usize, n: usize, seed: u64) -> Outcome {
        let mut rng = Rng::new(seed);
        let index = self.index(keyspace);
        let before = self.reference.get(index, &key(n), self.now).cloned();
        let (old, kept) = before.clone().unwrap_or_default();
        let spans = random_spans(&mut rng, old.len());
        let edit = random_edit(&mut rng, old.len(), self.growth());
        let later = self.now.plus(1 + rng.below(60) as u64);
        let expire_at = *rng.pick(&[kept, kept, None, Some(later)]);
        let name = (self.id(keyspace), &key(n)[..]);
        let options = self.options(rng.one_in(2));
        let offered = self.world.try_edit(name, &spans, &edit, Update::Put { expire_at }, &options);
        let offered = offered.map_err(|error| error.to_string())?;
        self.reference.put(index, key(n), (edited(&old, &edit), expire_at));
        self.changed(options.durability);
        self.trace.push(format!("{offered:?}"));
        same(
            "what edit was offered",
            &offered,
            &before.map(|_| SeenParts::expected(&old, kept, &spans)),
        )
    }

    /// Edits some of the keys that are present, and deletes key `deleted` of the first keyspace.
    pub(super) fn edit_batch(&mut self, deleted: usize, seed: u64) -> Outcome {
        let Some(batches) = self.world.engine().as_edit_batches() else { return Ok(()) };
        let mut rng = Rng::new(seed);
        let mut batch = EditBatch::new();
        let mut after = self.reference.clone();
        batch.writes.delete(self.id(0), &key(deleted));
        after.delete(0, &key(deleted));
        for index in 0..self.keyspaces {
            for (key, (old, kept)) in after.present(index, self.now) {
                if rng.one_in(3) {
                    let edit = random_edit(&mut rng, old.len(), self.growth());
                    let expire_at = *rng.pick(&[kept, kept, None, Some(self.now.plus(30))]);
                    batch.edit(self.id(index), &key, edit.splices(), expire_at);
                    after.put(index, key, (edited(&old, &edit), expire_at));
                }
            }
        }
        let is_refused = rng.one_in(8);
        if is_refused {
            batch.edit(self.id(0), b"absent", Default::default(), None);
        }
        let options = self.options(rng.one_in(2));
        let refusal = self.world.wait(batches.write_edits(&batch, &options)).err();
        if !is_refused {
            self.reference = after;
            self.changed(options.durability);
        }
        let kind = refusal.as_ref().map(ferrokit_engine::Error::kind);
        same(&format!("{refusal:?}"), &kind, &is_refused.then_some(ErrorKind::NotFound))
    }
}
