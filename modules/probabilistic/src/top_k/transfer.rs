//! [`TopK`]: the type of values, with what DUMP and RESTORE do.

use ferrokit_module::types::{
    PayloadReader, PayloadWriter, TypeName, ValueReader, ValueType, ValueWriter,
};
use ferrokit_module::{Refusal, Result, require};

use super::heap::{self, Entry};
use super::options::Options;
use crate::errors::FOREIGN_PAYLOAD;
use crate::fields::little_endian;
use crate::payload::{self, MALFORMED, number};

const REDIS_VERSION: u16 = 0;
/// A position of Redis' heap: fingerprint (4), length (4), pointer (8), count (4), padding (4).
const POSITION_BYTES: usize = 24;

/// The type of a top-k sketch.
#[derive(Debug, Clone, Copy)]
pub struct TopK;

impl ValueType for TopK {
    const NAME: TypeName = TypeName::new("TopK-TYPE");
    const PAYLOAD_VERSION: u16 = payload::VERSION;

    async fn dump(&self, value: &mut ValueReader<'_>, payload: &mut PayloadWriter) -> Result<()> {
        payload::dump_sorted(value, payload).await
    }

    async fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        match payload.version() {
            payload::VERSION => value.restore_parts(payload).await?,
            REDIS_VERSION => import(payload, value).await?,
            _ => return Err(FOREIGN_PAYLOAD),
        }
        let options = Options::parse(value.state()).ok_or(MALFORMED)?;
        match heap::entries(value).await {
            Err(Refusal::Text(_)) => Err(MALFORMED),
            entries => require(entries?.len() <= options.k as usize, MALFORMED),
        }
    }
}

/// Reads a payload of Redis.
async fn import(payload: &mut PayloadReader<'_>, value: &mut ValueWriter<'_>) -> Result<()> {
    let options = Options {
        k: number(payload)?,
        width: number(payload)?,
        depth: number(payload)?,
        decay: payload.double()?,
    };
    options.check()?;
    let counters = payload.bytes()?;
    require(counters.len() as u64 == options.counters().len, MALFORMED)?;
    options.counters().load(value, 0, &counters).await?;
    let positions = payload.bytes()?;
    require(positions.len() as u64 == u64::from(options.k) * POSITION_BYTES as u64, MALFORMED)?;
    for (position, fields) in (0..).zip(positions.as_chunks::<POSITION_BYTES>().0) {
        let count = little_endian(&fields[16..20]) as u32;
        let mut item = payload.bytes()?;
        require(item.pop() == Some(0), MALFORMED)?;
        // Redis saves an item up to its first zero byte, so two may have become equal.
        if count > 0 && heap::position_of(value, &item).await?.is_none() {
            heap::put(value, position, &Entry { item, count }).await?;
        }
    }
    value.set_state(&options.encode().0);
    Ok(())
}
