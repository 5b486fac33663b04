//! How filters come and go: DUMP, RESTORE, SCANDUMP and LOADCHUNK, also in the formats of Redis.

use ferrokit_module::changes::Steps;
use ferrokit_module::types::{
    PayloadReader, PayloadWriter, StepWriter, TypeName, ValueReader, ValueType, ValueWriter,
};
use ferrokit_module::{Db, Result, require};

use super::classic::{Chain, SubFilter};
use super::state::{Shape, State};
use super::{ERROR_RATE_MAX, Options, Reader};
use crate::chunks::{self, Chunk, HEADER};
use crate::errors::{BAD_CHUNK, FOREIGN_PAYLOAD, NO_FILTER};
use crate::fields::{Fields, Record};
use crate::payload::{self, MALFORMED, number};
use crate::steps::{add_words, text_of};

const LOAD: &str = "bf.loadchunk";
const REDIS_VERSION: u16 = 4;
/// The options of Redis' filters since RedisBloom 2: 64-bit hashes, and sizes that are not rounded to
/// a power of two.
const SCALING: u32 = 5;
const NON_SCALING: u32 = 13;
/// Redis keeps this expansion for a filter that has none.
const UNUSED_EXPANSION: u32 = 2;
/// The header of a blocked filter is this and its state. Redis has its number of items here.
const BLOCKED_HEADER: &[u8] = b"ferrokit";

/// The type of a Bloom filter.
#[derive(Debug, Clone, Copy)]
pub struct BloomFilter;

impl ValueType for BloomFilter {
    const NAME: TypeName = TypeName::new("MBbloom--");
    /// No index depends on a filter.
    const IS_STATE_FOLLOWED: bool = false;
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
        State::parse(value.state()).map(drop).ok_or(MALFORMED)
    }

    async fn list_steps(
        &self,
        value: &mut ValueReader<'_>,
        out: &mut StepWriter<'_>,
    ) -> Result<()> {
        let state = State::of(value)?;
        chunks::add_step(out.steps(), LOAD, HEADER, &header_of(&state));
        let blocked = match &state.shape {
            Shape::Classic(chain) => {
                return chunks::list_steps(value, &chain.arrays(), LOAD, out).await;
            }
            Shape::Blocked(blocked) => blocked,
        };
        chunks::list_steps(value, &[blocked.array()], LOAD, out).await?;
        let fingerprints = &blocked.fingerprints;
        let bytes_max = value.step_bytes_max();
        let mut first = 0;
        while let Some((end, data)) = fingerprints.read_chunk(value, first, bytes_max).await? {
            chunks::add_step(out.steps(), LOAD, HEADER + blocked.array().len + end, &data);
            out.flush().await?;
            first = end;
        }
        Ok(())
    }

    fn likely_entries(&self, state: &[u8], items: &[&[u8]], visit: &mut dyn FnMut(&[u8])) {
        if let Some(State { shape: Shape::Blocked(blocked), .. }) = State::parse(state) {
            items.iter().for_each(|item| visit(&blocked.block_of_item(item).key()));
        }
    }
}

impl Reader<'_> {
    /// BF.SCANDUMP: the chunk behind the one with this iterator, or with 0 the first. `None` at the
    /// end. The filter must not change between the calls.
    ///
    /// # Errors
    /// The key is absent.
    pub async fn next_chunk(&mut self, iterator: u64) -> Result<Option<Chunk>> {
        let state = self.state.as_ref().ok_or(NO_FILTER)?;
        if iterator == 0 {
            return Ok(Some(Chunk { iterator: HEADER, data: header_of(state) }));
        }
        let value = &mut self.value;
        let blocked = match &state.shape {
            Shape::Classic(chain) => return chunks::read(value, &chain.arrays(), iterator).await,
            Shape::Blocked(blocked) => blocked,
        };
        // Behind the blocks, the iterator counts buckets.
        let blocks_end = HEADER + blocked.array().len;
        let Some(first) = iterator.checked_sub(blocks_end) else {
            return chunks::read(value, &[blocked.array()], iterator).await;
        };
        let read = blocked.fingerprints.read_chunk(value, first, usize::MAX).await?;
        Ok(read.map(|(end, data)| Chunk { iterator: blocks_end + end, data }))
    }
}

/// BF.LOADCHUNK: stores a chunk from this module or from Redis. The first one replaces the filter.
///
/// # Errors
/// The chunk is malformed, or does not fit the filter; the key is absent at a later chunk.
pub async fn load_chunk(db: &mut Db<'_>, key: &[u8], iterator: u64, data: &[u8]) -> Result<()> {
    if iterator == HEADER {
        let state = parse_header(data).ok_or(BAD_CHUNK)?;
        return chunks::begin::<BloomFilter>(db, key, &state.encode().0, LOAD).await;
    }
    let mut value = db.write_value::<BloomFilter>(key).await?;
    require(value.exists(), NO_FILTER)?;
    match State::of(&value)?.shape {
        Shape::Classic(chain) => {
            chunks::write(&mut value, &chain.arrays(), (iterator, data), LOAD).await?
        }
        Shape::Blocked(blocked) => match iterator.saturating_sub(HEADER + blocked.array().len) {
            0 => chunks::write(&mut value, &[blocked.array()], (iterator, data), LOAD).await?,
            end => {
                blocked.fingerprints.write_chunk(&mut value, end, data).await?;
                // Feeds get the whole filter in place of a chunk that is too long for them.
                if data.len() <= 2 * value.step_bytes_max() {
                    value.describe(|steps| chunks::add_step(steps, LOAD, iterator, data));
                }
            }
        },
    }
    value.commit(LOAD).await
}

/// Describes a new filter. The BF.RESERVE of a client makes only a blocked one.
pub(super) fn describe_creation(steps: &mut Steps, options: &Options, state: &State) {
    if matches!(state.shape, Shape::Classic(_)) {
        return chunks::add_step(steps, LOAD, HEADER, &header_of(state));
    }
    let Options { error_rate, capacity, expansion, .. } = *options;
    let error_rate = text_of(error_rate.min(ERROR_RATE_MAX));
    let growth =
        if expansion == 0 { "NONSCALING".into() } else { format!("EXPANSION {expansion}") };
    add_words(steps, "bf.reserve", &format!("{error_rate} {capacity} {growth}"));
}

pub(crate) fn fuzz(bytes: &[u8]) {
    for state in [State::parse(bytes), parse_header(bytes)].into_iter().flatten() {
        assert_eq!(parse_header(&header_of(&state)).map(|it| it.info()), Some(state.info()));
    }
}

fn header_of(state: &State) -> Vec<u8> {
    let Shape::Classic(chain) = &state.shape else {
        return [BLOCKED_HEADER, &state.encode().0].concat();
    };
    let (options, expansion) = match state.expansion {
        0 => (NON_SCALING, UNUSED_EXPANSION),
        expansion => (SCALING, expansion),
    };
    let mut header = Record::default();
    header.put(state.info().items.to_le_bytes());
    header.put((chain.sub_filters().len() as u32).to_le_bytes());
    header.put(options.to_le_bytes());
    header.put(expansion.to_le_bytes());
    for sub_filter in chain.sub_filters() {
        header.put((sub_filter.bits / 8).to_le_bytes());
        header.put(sub_filter.bits.to_le_bytes());
        header.put(sub_filter.items.to_le_bytes());
        header.put(sub_filter.error_rate.to_le_bytes());
        header.put(sub_filter.bits_per_item.to_le_bytes());
        header.put(sub_filter.hashes.to_le_bytes());
        header.put(sub_filter.capacity.to_le_bytes());
        // The exponent of a size that is a power of two.
        header.put([0]);
    }
    header.0.into_vec()
}

fn parse_header(header: &[u8]) -> Option<State> {
    if let Some(state) = header.strip_prefix(BLOCKED_HEADER) {
        return State::parse(state);
    }
    let mut fields = Fields(header);
    let _items = fields.u64()?;
    let count = fields.u32()?;
    let expansion = expansion_of(fields.u32()?, fields.u32()?)?;
    let sub_filters = (0..count).map(|_| parse_sub_filter(&mut fields)).collect::<Option<_>>()?;
    let shape = Shape::Classic(Chain::of(sub_filters)?);
    fields.is_empty().then_some(State { expansion, shape })
}

fn parse_sub_filter(fields: &mut Fields<'_>) -> Option<SubFilter> {
    let bytes = fields.u64()?;
    let sub_filter = SubFilter {
        bits: fields.u64()?,
        items: fields.u64()?,
        error_rate: fields.f64()?,
        bits_per_item: fields.f64()?,
        hashes: fields.u32()?,
        capacity: fields.u64()?,
    };
    let exponent = fields.u8()?;
    (exponent == 0 && sub_filter.bits / 8 == bytes).then_some(sub_filter)
}

/// `None` for the options of a filter that places its bits in another way.
fn expansion_of(options: u32, expansion: u32) -> Option<u32> {
    match options {
        SCALING => Some(expansion),
        NON_SCALING => Some(0),
        _ => None,
    }
}

/// Reads a payload of Redis.
async fn import(payload: &mut PayloadReader<'_>, value: &mut ValueWriter<'_>) -> Result<()> {
    let _items = payload.unsigned()?;
    let count: u16 = number(payload)?;
    let expansion = expansion_of(number(payload)?, number(payload)?).ok_or(FOREIGN_PAYLOAD)?;
    let mut sub_filters = Vec::new();
    for index in 0..count.into() {
        let capacity = payload.unsigned()?;
        let error_rate = payload.double()?;
        let hashes = number(payload)?;
        let bits_per_item = payload.double()?;
        let bits = payload.unsigned()?;
        let exponent = payload.unsigned()?;
        let bytes = payload.bytes()?;
        let items = payload.unsigned()?;
        require(exponent == 0 && bits == 8 * bytes.len() as u64, FOREIGN_PAYLOAD)?;
        let sub_filter = SubFilter { capacity, error_rate, bits_per_item, hashes, bits, items };
        sub_filter.array(index).load(value, 0, &bytes).await?;
        sub_filters.push(sub_filter);
    }
    let shape = Shape::Classic(Chain::of(sub_filters).ok_or(MALFORMED)?);
    value.set_state(&State { expansion, shape }.encode().0);
    Ok(())
}
