//! Describes the changes of a [`Collection`], for the [record of changes](crate::changes).
//!
//! The code that changes an element also adds the step that repeats it. If a command changes the
//! draft and describes nothing, its commit records the whole value.

use ferrokit_protocol::refusal::Result;

use std::ops::Range;

use super::Collection;
use crate::concurrency::Boxed;
use crate::db::described::push_removal;
use crate::drafts::Change;
use crate::layout::changes::{Item, Op, Steps, Subject};
use crate::layout::type_name::KeyType;
use crate::write_path::DESCRIBED_BYTES_MAX;

/// Takes the steps that build a whole value.
pub(crate) trait StepSink: Send {
    /// The next steps.
    fn steps(&mut self) -> &mut Steps;

    /// Passes the steps on. Call it often enough to keep them short, and after the last one.
    fn flush(&mut self) -> Boxed<'_, ()>;
}

/// Keeps all steps, for a caller that knows them to be few.
impl StepSink for Steps {
    fn steps(&mut self) -> &mut Steps {
        self
    }

    fn flush(&mut self) -> Boxed<'_, ()> {
        Box::pin(std::future::ready(Ok(())))
    }
}

impl Collection<'_> {
    /// Whether the changes are described. Otherwise the other methods do nothing.
    #[inline]
    pub(crate) fn is_described(&self) -> bool {
        self.draft.description.is_on
    }

    /// Whether the replicator gets the steps. Only then may they have hidden items. It is `false` in a
    /// join, and for a value that is recorded whole.
    #[inline]
    pub(crate) fn is_shared(&self) -> bool {
        self.draft.description.is_shared
    }

    /// Whether a feed wants the elements as they were.
    #[inline]
    pub(crate) fn wants_old_values(&self) -> bool {
        self.draft.description.wants_old_values
    }

    /// Describes the change of one element; see [`Steps::add`](crate::layout::changes::Steps::add).
    #[inline]
    pub(crate) fn describe(&mut self, command: &str, leading: &[Item<'_>], element: &[Item<'_>]) {
        self.describe_with(|out| out.add(command, leading, element));
    }

    /// Like [`describe`](Self::describe), with the element's old value if that is wanted.
    #[inline]
    pub(crate) fn describe_element(
        &mut self,
        command: &str,
        element: Item<'_>,
        (name, old): (&[u8], Option<&[u8]>),
    ) {
        match old.filter(|_| self.wants_old_values()) {
            Some(old) => self.describe(command, &[], &[element, Item::Before(name, old)]),
            None => self.describe(command, &[], &[element]),
        }
    }

    /// Describes a command that takes no further elements.
    #[inline]
    pub(crate) fn describe_command(&mut self, command: &str, items: &[Item<'_>]) {
        self.describe_with(|out| out.add_alone(command, items));
    }

    /// Lets a function add steps, if the changes are described.
    #[inline]
    pub(crate) fn describe_with(&mut self, add: impl FnOnce(&mut Steps)) {
        if self.is_described() {
            add(&mut self.draft.description.steps);
            self.note_told();
        }
    }

    /// Like [`describe_with`](Self::describe_with), for a description that has to read the collection.
    #[inline]
    pub(crate) async fn describe_by_reading<'a>(
        &'a mut self,
        describe: impl FnOnce(&'a mut Self) -> Boxed<'a, ()>,
    ) -> Result<()> {
        if self.is_described() { describe(self).await } else { Ok(()) }
    }

    /// Describes so many ranks at a time, until the description is too long.
    #[cold]
    pub(super) fn describe_ranks(
        &mut self,
        ranks: Range<usize>,
        at_once: usize,
        describe: for<'a> fn(&'a mut Collection<'_>, Range<usize>) -> Boxed<'a, ()>,
    ) -> Boxed<'_, ()> {
        Box::pin(async move {
            for start in ranks.clone().step_by(at_once) {
                describe(self, start..ranks.end.min(start + at_once)).await?;
                if !self.is_described() {
                    break;
                }
                self.store().pause().await;
            }
            Ok(())
        })
    }

    /// Like [`describe_with`](Self::describe_with). The function gets `old` if a reader wants that.
    #[inline]
    pub(super) fn describe_with_old<T>(
        &mut self,
        old: Option<T>,
        add: impl FnOnce(&mut Steps, Option<T>),
    ) {
        let old = old.filter(|_| self.wants_old_values());
        self.describe_with(|out| add(out, old));
    }

    /// Reads what a command is about to replace, if a reader wants that.
    #[inline]
    pub(crate) async fn read_old<'a, T: Default>(
        &'a mut self,
        read: impl FnOnce(&'a mut Self) -> Boxed<'a, T>,
    ) -> Result<T> {
        if self.wants_old_values() { read(self).await } else { Ok(T::default()) }
    }

    /// Like [`describe_with`](Self::describe_with), for items that only a merge needs.
    #[inline]
    pub(crate) fn describe_for_merge(&mut self, add: impl FnOnce(&mut Steps)) {
        if self.is_shared() {
            self.describe_with(add);
        }
    }

    /// Declares that no reader needs to learn what the command has changed beside its steps.
    #[inline]
    pub(crate) fn describe_nothing(&mut self) {
        self.draft.description.is_told = true;
    }

    /// Makes the commit record the whole value.
    pub(crate) fn describe_whole(&mut self) {
        self.draft.description.give_up();
    }

    /// Declares a step that no command of Redis repeats. The follower of a tap can only run commands,
    /// so it needs the whole value.
    pub(crate) fn describe_whole_for_tap(&mut self) {
        if self.is_described() && self.store().readers().tap.is_some() {
            self.describe_whole();
        }
    }

    /// See [`Store::piece_bytes_max`](crate::Store::piece_bytes_max).
    pub(crate) fn piece_bytes_max(&self) -> usize {
        let store = self.db.store;
        store.piece_bytes_max(store.coverage(self.db.keyspace, self.key).feeds)
    }

    /// Whether the present command has described anything that it has not committed.
    #[inline]
    pub(super) fn has_open_steps(&self) -> bool {
        self.is_described() && self.draft.description.is_told
    }

    /// Refuses a write that only the relay may make to the stream of a feed.
    #[inline]
    pub(crate) fn check_no_feed(&self) -> Result<()> {
        self.db.store.check_no_feed(self.db.keyspace, self.key)
    }

    fn note_told(&mut self) {
        let description = &mut self.draft.description;
        description.is_told = true;
        if description.steps.bytes() > DESCRIBED_BYTES_MAX {
            description.break_off();
        }
    }

    /// Follows the read of the head. The key is locked.
    #[inline]
    pub(super) fn begin_description(&mut self) {
        let coverage = self.db.coverage(self.key);
        if coverage.is_recorded {
            let changes_before = self.draft.changes();
            let description = &mut self.draft.description;
            description.is_on = true;
            description.is_cleared = false;
            description.is_shared = coverage.is_shared;
            description.wants_old_values = coverage.wants_old_values;
            description.expire_at = self.expire_at;
            description.is_told = false;
            description.changes_before = changes_before;
        }
    }

    /// Ends the steps of a command. Another one may follow in the same draft.
    #[inline]
    pub(super) fn end_command(&mut self) {
        if !self.is_described() {
            return;
        }
        let changes = self.draft.changes();
        let is_empty = self.is_empty();
        let description = &mut self.draft.description;
        if changes != description.changes_before && !description.is_told && !is_empty {
            description.give_up();
        }
        description.is_cleared |= is_empty && !description.is_told;
        description.steps.close();
        description.is_told = false;
        description.changes_before = changes;
    }

    /// Whether the steps say all that the commit does. A new key needs a step that makes it.
    #[inline]
    pub(super) fn is_wholly_described(&self) -> bool {
        self.is_described() && (self.exists || self.draft.description.steps.bytes() > 0)
    }

    /// Appends the changes of a commit that is wholly described, and returns the key's new type.
    /// `cause` is that of a removal.
    pub(super) fn push_changes(&self, out: &mut Vec<u8>, cause: Option<&str>) -> Option<KeyType> {
        let description = &self.draft.description;
        let op = if self.exists { Op::Update } else { Op::Create };
        let mut subject = Subject::new(op, self.db.keyspace, self.key);
        subject.key_type = Some(self.kind.into());
        subject.expire_at = self.expire_at;
        subject.had_expiry = description.expire_at.is_some();
        subject.hints.was_absent = self.is_shared() && !self.exists;
        out.reserve(Subject::BYTES_BESIDE_KEY + self.key.len() + description.steps.bytes());
        subject.push_steps(out, &description.steps);
        if self.draft.head.change == Change::Removed {
            subject.hints.is_emptied = self.is_shared() && !description.is_cleared;
            push_removal(out, subject, cause, &[]);
            return None;
        }
        if self.exists && self.expire_at != description.expire_at {
            subject.push_expiry(out);
        }
        subject.key_type
    }
}
