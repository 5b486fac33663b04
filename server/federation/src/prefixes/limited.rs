//! [`Limited`]: the keys that a transaction is about to write, and the check of their limits.

use std::collections::BTreeMap;

use ferrokit_engine::{KeyspaceId, UnixMillis};
use ferrokit_module::Outcome;
use ferrokit_protocol::shown;
use ferrokit_redis::keys::{ExpireConditions, KeyInfo};
use ferrokit_redis::refusal::unless_damaged;
use ferrokit_redis::{Db, Refusal, Result, Type, WriteStamp};

use super::Rules;

pub(super) type Key = (KeyspaceId, Box<[u8]>);

/// A key before the write.
#[derive(Default)]
pub struct Before {
    stamp: Option<WriteStamp>,
    value_bytes: u64,
}

pub struct Limited<'r> {
    rules: &'r Rules,
    pub before: BTreeMap<Key, Before>,
    /// The write adds no data, so sizes are not checked.
    pub(super) only_tidies: bool,
}

impl<'r> Limited<'r> {
    pub fn new(rules: &'r Rules) -> Self {
        Self { rules, before: BTreeMap::new(), only_tidies: false }
    }

    /// Notes a key before its write. The view must be within the transaction.
    pub async fn add(&mut self, db: &mut Db<'_>, key: &[u8]) -> Outcome {
        let policy = self.rules.policy_of(key);
        if !policy.has_limits() {
            return Ok(());
        }
        db.store().pause().await;
        let mut before = Before { stamp: db.write_stamp(key), value_bytes: 0 };
        // A damaged value can be replaced.
        if let Some(bytes_max) = policy.value_bytes_max.filter(|_| !self.only_tidies)
            && let Some(info) = unless_damaged(db.key_info(key).await)?.flatten()
        {
            before.value_bytes = value_bytes(db, key, &info, bytes_max).await?;
        }
        self.before.insert((db.keyspace(), key.into()), before);
        Ok(())
    }

    /// Shortens the lifetimes of the keys that were written since.
    ///
    /// # Errors
    /// If one has grown beyond its size. The transaction must not commit then.
    pub async fn enforce(&self, db: &mut Db<'_>) -> Outcome {
        for ((database, key), before) in &self.before {
            let db = &mut db.at(*database).unnoticed();
            let policy = self.rules.policy_of(key);
            // A feed has limits of its own.
            let is_exempt = !policy.has_limits() || db.store().is_feed(*database, key);
            if is_exempt || db.write_stamp(key) == before.stamp {
                continue;
            }
            db.store().pause().await;
            let Some(info) = db.key_info(key).await? else { continue };
            if let Some(bytes_max) = policy.value_bytes_max.filter(|_| !self.only_tidies) {
                let bytes = value_bytes(db, key, &info, bytes_max).await?;
                // A value from before the policy may shrink step by step.
                if bytes > bytes_max.max(before.value_bytes) {
                    return Err(too_large(key, bytes, bytes_max));
                }
            }
            let latest = policy.lifetime_ms_max.map(|ms| UnixMillis(db.now().0 + ms));
            if let Some(latest) = latest.filter(|it| info.expire_at.is_none_or(|at| at > *it)) {
                db.expire(key, latest, ExpireConditions::default()).await?;
            }
        }
        Ok(())
    }
}

/// It is exact above `bytes_max`. The stored form of a string may have a mark, which does not count.
async fn value_bytes(db: &mut Db<'_>, key: &[u8], info: &KeyInfo, bytes_max: u64) -> Result<u64> {
    if info.kind != Some(Type::String) || info.value_bytes as u64 <= bytes_max {
        return Ok(info.value_bytes as u64);
    }
    let hits = db.tally().hits;
    let len = Box::pin(db.strlen(key)).await?;
    db.tally().hits = hits;
    Ok(len as u64)
}

fn too_large(key: &[u8], bytes: u64, bytes_max: u64) -> Refusal {
    let text = format!(
        "POLICY The value of '{}' would have {bytes} bytes, and its max-size is {bytes_max}; \
         nothing was written",
        shown(key)
    );
    Refusal::Text(text.into())
}
