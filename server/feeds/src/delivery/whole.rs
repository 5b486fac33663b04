//! `WHOLE`: replaces the changes of a feed by the present values of their keys.
//!
//! A value may be newer than its entry. But each later change has an entry too, so the last message
//! of a key has its last value.

use std::collections::HashMap;

use ferrokit_redis::feeds::WholeValue;
use ferrokit_redis::streams::StreamEntry;
use ferrokit_redis::{Db, Result};

use super::step::{BATCH_BYTES, bytes_of, concerns_all_keys, field_of};
use crate::pipelines::transform::Verdict;

/// Returns as many entries as fill a batch. Those with a verdict need no function.
pub(super) async fn read(
    db: &mut Db<'_>,
    entries: Vec<StreamEntry>,
) -> Result<Vec<(StreamEntry, Option<Verdict>)>> {
    let key_of = |entry: &StreamEntry| field_of(entry, b"key").unwrap_or_default().to_vec();
    let with_keys = entries.iter().filter(|entry| !concerns_all_keys(entry));
    let last_ids: HashMap<_, _> = with_keys.map(|entry| (key_of(entry), entry.id)).collect();
    let mut restated = Vec::new();
    let mut bytes = 0;
    for mut entry in entries {
        let key = key_of(&entry);
        let verdict = if concerns_all_keys(&entry) {
            (field_of(&entry, b"op") == Some(b"m")).then_some(Verdict::Drop)
        } else if last_ids.get(&key) == Some(&entry.id) {
            restate(db, &mut entry, key).await?
        } else {
            Some(Verdict::Drop)
        };
        bytes += if verdict.is_none() { bytes_of(&entry.fields) } else { 0 };
        restated.push((entry, verdict));
        if bytes >= BATCH_BYTES {
            break;
        }
    }
    Ok(restated)
}

async fn restate(
    db: &mut Db<'_>,
    entry: &mut StreamEntry,
    key: Vec<u8>,
) -> Result<Option<Verdict>> {
    let fail = |why: &str| Ok(Some(Verdict::Fail(why.to_owned())));
    let (op, value) = match db.whole_value(&key, BATCH_BYTES).await? {
        WholeValue::Absent => ("d", Vec::new()),
        WholeValue::Fields(fields) => ("r", fields),
        WholeValue::TooLarge => return fail("WHOLE takes values of up to 512 KiB"),
        WholeValue::Shapeless => return fail("WHOLE cannot show a value of this type"),
    };
    entry.fields = vec![("op".into(), op.into()), ("key".into(), key)];
    entry.fields.extend(value);
    Ok(None)
}
