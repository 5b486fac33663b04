//! The put of a stored value under a [`Condition`].

use ferrokit_engine::{Parts, Update};
use ferrokit_protocol::refusal::Result;

use super::{Db, Intent};
use crate::concurrency::Boxed;
use crate::write_path::{Condition, Expiry};

/// An edit reads the value that it replaces. Above this length, locking the key for a put is cheaper.
const REPLACED_BY_EDIT_BYTES_MAX: usize = 4 << 10;

impl Db<'_> {
    /// Stores an encoded value if a condition holds, without reading a long value before it. Returns
    /// whether the key existed. Sends a notification only if the key is new.
    pub(crate) async fn put_if(
        &mut self,
        key: &[u8],
        stored: &[u8],
        condition: Condition,
        expiry: Expiry,
    ) -> Result<bool> {
        // Only that way tells the replicator whether the lifetime is kept.
        if self.is_shared(key) {
            return self.put_locked_if(key, stored, condition, expiry).await;
        }
        if self.needs_page(key, stored) {
            return self.put_paged_if(key, stored, condition, expiry).await;
        }
        if self.overlay.is_some() {
            return self.put_locked_if(key, stored, condition, expiry).await;
        }
        let mut existed = false;
        let mut change = |current: Option<Parts<'_>>, edit: &mut ferrokit_engine::Edit| {
            existed = current.is_some();
            let len = current.map_or(0, |parts| parts.value_len());
            if !condition.holds(existed) || len > REPLACED_BY_EDIT_BYTES_MAX {
                return Update::Keep;
            }
            edit.splice(0, len, stored);
            Update::Put { expire_at: expiry.applied_to(current.and_then(|parts| parts.expire_at)) }
        };
        if self.edit_entry(key, &[], &mut change).await? || !condition.holds(existed) {
            return Ok(existed);
        }
        self.put_locked_if(key, stored, condition, expiry).await
    }

    fn put_locked_if<'a>(
        &'a mut self,
        key: &'a [u8],
        stored: &'a [u8],
        condition: Condition,
        expiry: Expiry,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut scope = self.begin(self.key_set([key])).await;
            let mut db = self.within(&mut scope);
            let before = db.peek_expiry(key).await?;
            if condition.holds(before.is_some()) {
                let expire_at = expiry.applied_to(before.flatten());
                db.intending(Intent::of_set(expiry)).put_stored(key, stored, expire_at).await?;
            } else if before.is_some() {
                db.touch(key);
            }
            self.commit(scope).await?;
            Ok(before.is_some())
        })
    }
}
