//! [`StateEdit`]: overwrites bytes of the state of a module's value, in its [head](super::head).

use std::ops::Range;

use ferrokit_engine::{Edit, Parts, Span, Update};

use super::head::{Head, splice_difference};
use super::kind::Kind;
use crate::commit::Write;
use crate::db::{Db, Decision};
use crate::events::EventClass;
use crate::key_name::KeyHash;
use crate::refusal::Result;
use crate::types::ValueType;
use crate::types::layout::STATE;

/// The state of a value during [`Db::edit_state`].
pub struct StateEdit<'a> {
    state: &'a [u8],
    /// The offset of the state in the head.
    start: usize,
    /// The length of the state after the edit.
    len: usize,
    edit: &'a mut Edit,
}

impl<'a> StateEdit<'a> {
    /// The state, without the writes of this edit.
    #[inline]
    pub fn state(&self) -> &'a [u8] {
        self.state
    }

    /// Overwrites bytes that no earlier write of this edit has covered. Those at both ends that stay
    /// the same are not logged.
    ///
    /// # Panics
    /// If they do not lie within the state.
    #[inline]
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        let old = &self.state[offset..][..bytes.len()];
        splice_difference(self.start + offset, old, bytes, self.edit);
    }

    /// Replaces a range by bytes of any length. Later writes of this edit must lie before it.
    ///
    /// # Panics
    /// If the range does not lie within the state, or the state would become empty.
    #[inline]
    pub fn splice(&mut self, range: Range<usize>, bytes: &[u8]) {
        let old = &self.state[range.clone()];
        self.len = self.len - old.len() + bytes.len();
        assert!(self.len > 0, "an edit cannot remove the state");
        splice_difference(self.start + range.start, old, bytes, self.edit);
    }
}

impl Db<'_> {
    /// Changes bytes of a value's state atomically, and returns what `change` returns. That is one
    /// edit of the engine, and much cheaper than [`write_value`](Self::write_value). `change` may be
    /// called more than once, and must not block.
    ///
    /// `None` means that nothing was done, and the caller should use `write_value`: `change` has
    /// returned `None`, the key holds no such value, this view is inside a transaction, or the
    /// keyspace events of modules are on.
    ///
    /// # Errors
    /// `T` is not registered; the engine's errors.
    #[inline]
    pub async fn edit_state<T: ValueType, R: Send>(
        &mut self,
        key: &[u8],
        change: impl Fn(&mut StateEdit<'_>) -> Option<R> + Sync,
    ) -> Result<Option<R>> {
        self.store.types.require::<T>()?;
        if !self.may_edit_head(EventClass::MODULE) {
            return Ok(None);
        }
        let mut outcome = None;
        let mut if_possible = |current: Option<Parts<'_>>, edit: &mut Edit| {
            outcome = current.and_then(|parts| {
                let bytes = parts.span(Span::ALL)?;
                let mut head = Head::parse(bytes, bytes.len(), Kind::Module(T::NAME))?;
                let state = head.elements_of(STATE)?;
                let mut state_edit =
                    StateEdit { state, start: head.start_of(STATE), len: state.len(), edit };
                let outcome = change(&mut state_edit)?;
                if state_edit.len != state.len() {
                    head.header.sections[STATE].len = state_edit.len;
                    head.write_header(Kind::Module(T::NAME), edit);
                }
                Some(outcome)
            });
            match outcome {
                Some(_) => Update::Put { expire_at: current.and_then(|parts| parts.expire_at) },
                None => Update::Keep,
            }
        };
        let store = self.store;
        let keyspace = self.keyspace;
        let hash = KeyHash::of(keyspace, key);
        let mut write = store.stripes.write(keyspace, key, hash).await;
        if store.is_too_long(key) || self.is_hooked(key) {
            write.abandon();
            return Ok(None);
        }
        let mut update = Update::Keep;
        let mut noting = |current: Option<Parts<'_>>, edit: &mut Edit| {
            update = if_possible(current, edit);
            update
        };
        let options = self.write_options();
        let edited = store.commit(Write::edit(keyspace, key, &[Span::ALL], &mut noting), &options);
        self.tally.join(write.answer(edited).await?.ticket);
        self.finish_write(write, key, Decision { existed: outcome.is_some(), update });
        if outcome.is_some() {
            self.touch_hashed(hash);
            self.tally.changes += 1;
            if T::IS_STATE_FOLLOWED {
                store.followers.note(keyspace, key);
                store.followers.note_value(keyspace, key, Some(T::NAME));
            }
            store.tell_observer_only(keyspace, key, self.client);
        }
        Ok(outcome)
    }
}
