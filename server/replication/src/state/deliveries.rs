//! When a primary has last given another system writes that no replica had confirmed.
//!
//! A successor cannot tell that it lacks them. So their primary keeps the tick of that moment, and
//! tells when it follows a server that has left its lineage no later.

use ferrokit_engine::Result;
use ferrokit_redis::Store;
use ferrokit_redis::replica::LineageRecord;

use super::fields::FieldReader;
use super::lineage::Lineage;
use super::records::default_if_damaged;

/// Comes before such a delivery. It writes at most once for each tick, and never if the data have
/// not been replicated.
pub async fn note_unconfirmed(store: &Store) -> Result<()> {
    let Some(tick) = read_tick(store, LineageRecord::Tick).await? else { return Ok(()) };
    if read_tick(store, LineageRecord::Delivery).await? == Some(tick) {
        return Ok(());
    }
    store.set_lineage_records(&[(LineageRecord::Delivery, &tick.to_le_bytes())]).await?;
    let engine = store.own_engine();
    engine.sync(engine.capabilities().strongest_durability).await
}

/// Whether the data with the lineage `theirs` may lack something that this store has delivered.
pub(crate) async fn may_lack(store: &Store, own: &Lineage, theirs: &Lineage) -> Result<bool> {
    // A backup that follows its original has inherited the tick, and has delivered nothing.
    let is_failover = theirs.has_taken_over_from(own) || own.has_taken_over_from(theirs);
    let Some(epoch) = own.shared_with(theirs).head().filter(|_| is_failover) else {
        return Ok(false);
    };
    let Some(tick) = read_tick(store, LineageRecord::Delivery).await? else { return Ok(false) };
    let is_of_later_epoch = own.end_of(epoch) < Some(tick);
    Ok(is_of_later_epoch || theirs.end_of(epoch) <= Some(tick))
}

async fn read_tick(store: &Store, record: LineageRecord) -> Result<Option<u64>> {
    let stored = default_if_damaged(store.lineage_record(record).await)?;
    Ok(stored.and_then(|bytes| FieldReader(&bytes).number()))
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::{KvEngineExt, block_on};

    use super::*;
    use crate::state::fixtures::{METADATA, store_with};

    #[test]
    fn the_records_are_those_that_stores_have() {
        let tick = b"\x02\x01\0\0\0\0\0\0";
        let store = store_with(b"delivered", tick);
        assert_eq!(block_on(read_tick(&store, LineageRecord::Delivery)).unwrap(), Some(258));
        let store = store_with(b"tick", tick);
        block_on(note_unconfirmed(&store)).unwrap();
        let written = block_on(store.engine().get(METADATA, b"delivered"));
        assert_eq!(written.unwrap().unwrap(), tick);
    }
}
