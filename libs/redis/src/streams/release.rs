//! XNACK: pending entries are released, so that any consumer can claim them at once.
//!
//! A released entry belongs to the consumer with the empty name, and was delivered at time 0.

use super::directory::Consumer;
use super::entries;
use super::groups::GroupRefusal;
use super::id::StreamId;
use super::pending::{Delivery, Pending};
use crate::db::Db;
use crate::refusal::Result;
use crate::value::Type;

const NOBODY: &[u8] = b"";

/// What a release does to an entry's number of deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recount {
    /// SILENT: the last delivery does not count.
    Decrement,
    /// FAIL: the number stays.
    Keep,
    /// FATAL and RETRYCOUNT: it becomes this one.
    Set(u64),
}

/// How entries are released.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReleaseOptions {
    /// What becomes of their numbers of deliveries.
    pub recount: Recount,
    /// FORCE: an entry of the stream need not be pending.
    pub is_forced: bool,
}

impl Db<'_> {
    /// XNACK: returns how many entries were released.
    ///
    /// # Errors
    /// The group does not exist; `WRONG_TYPE`; the engine's errors.
    pub async fn stream_release(
        &mut self,
        key: &[u8],
        group: &[u8],
        ids: &[StreamId],
        options: ReleaseOptions,
    ) -> Result<usize> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        let group = GroupRefusal::Claiming.require(&mut stream, key, group).await?.owner;
        let mut nobody = Consumer::find(&mut stream, group, NOBODY).await?.map(|it| it.owner);
        let mut released = 0;
        for (done, &id) in ids.iter().enumerate() {
            stream.pace(done).await;
            let old = Pending::find(&mut stream, group, id).await?;
            let old_count = match old {
                Some(old) => old.delivery.count,
                None if options.is_forced && entries::find(&mut stream, id).await?.is_some() => 0,
                None => continue,
            };
            let consumer = match nobody {
                Some(owner) => owner,
                None => {
                    let owner = Consumer::register(&mut stream, NOBODY).await?;
                    let consumer = Consumer { owner, seen_at: 0, active_at: None };
                    consumer.save(&mut stream, group, NOBODY).await?;
                    *nobody.insert(owner)
                }
            };
            let count = match options.recount {
                Recount::Decrement => old_count.saturating_sub(1),
                Recount::Keep => old_count,
                Recount::Set(count) => count,
            };
            let delivery = Delivery { id, delivered_at: 0, count };
            Pending { consumer, delivery }.save(&mut stream, group, old).await?;
            released += 1;
        }
        if released > 0 {
            stream.without_waking().commit().await?;
        }
        Ok(released)
    }
}
