//! Atomic changes of one string that Redis has no command for: compare-and-swap, and updates by a
//! caller's own function.

use ferrokit_engine::{Entry, Update};

use crate::db::Db;
use crate::events::Event;
use crate::refusal::Result;
use crate::strings::{Expiry, StringEntry};
use crate::value::StringWriter;

/// The decision of a rewrite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rewrite {
    /// The key stays as it is.
    Keep,
    /// The key gets the written bytes as its value, with this expiry.
    Put(Expiry),
    /// The key is removed.
    Delete,
}

impl Db<'_> {
    /// Changes a string in one atomic step, and returns whether the key was changed. `rewrite` gets
    /// the current string, may write a new one, and returns the decision. It may run more than
    /// once; the last run counts.
    ///
    /// # Errors
    /// `WRONG_TYPE`; those of `rewrite`, and nothing has changed then; the engine's errors.
    pub async fn rewrite_string(
        &mut self,
        key: &[u8],
        mut rewrite: impl FnMut(Option<StringEntry<'_>>, &mut StringWriter<'_>) -> Result<Rewrite>
        + Send,
    ) -> Result<bool> {
        let mut outcome = Ok(Rewrite::Keep);
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            let mut writer = StringWriter::new(out);
            outcome = current
                .map(StringEntry::of)
                .transpose()
                .and_then(|current| rewrite(current, &mut writer));
            writer.finish();
            match outcome {
                Ok(Rewrite::Put(expiry)) => {
                    let kept = current.and_then(|entry| entry.expire_at);
                    Update::Put { expire_at: expiry.applied_to(kept) }
                }
                Ok(Rewrite::Delete) => Update::Delete,
                Ok(Rewrite::Keep) | Err(_) => Update::Keep,
            }
        };
        let is_changed = self.update(key, &mut change).await?;
        match outcome? {
            Rewrite::Put(expiry) => {
                self.happened(Event::string("set"), key);
                if matches!(expiry, Expiry::At(_)) {
                    self.notify(Event::generic("expire"), key);
                }
            }
            Rewrite::Delete if is_changed => self.happened(Event::generic("del"), key),
            Rewrite::Delete | Rewrite::Keep => {}
        }
        Ok(is_changed)
    }
}
