//! How filters come and go: DUMP, RESTORE, SCANDUMP and LOADCHUNK. The chunks are those of Redis.

use ferrokit_module::types::{
    PayloadReader, PayloadWriter, StepWriter, TypeName, ValueReader, ValueType, ValueWriter,
};
use ferrokit_module::{Db, Result, require};

use super::Reader;
use super::buckets::Probe;
use super::state::State;
use crate::chunks::{self, Chunk, HEADER};
use crate::errors::{BAD_CHUNK, FOREIGN_PAYLOAD, NO_FILTER};
use crate::fields::{Fields, Record};
use crate::payload::{self, MALFORMED, number};

const LOAD: &str = "cf.loadchunk";
const REDIS_VERSION: u16 = 4;

/// The type of a cuckoo filter.
#[derive(Debug, Clone, Copy)]
pub struct CuckooFilter;

impl ValueType for CuckooFilter {
    const NAME: TypeName = TypeName::new("MBbloomCF");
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
        let mut header = Record::default();
        state.encode_header(&mut header);
        chunks::add_step(out.steps(), LOAD, HEADER, &header.0);
        chunks::list_steps(value, &state.arrays(), LOAD, out).await
    }

    fn likely_entries(&self, state: &[u8], items: &[&[u8]], visit: &mut dyn FnMut(&[u8])) {
        let Some(state) = State::parse(state) else { return };
        let newest = state.filters - 1;
        for offset in items.iter().flat_map(|item| Probe::of(item).offsets(&state, newest)) {
            visit(&state.array(newest).block_at(offset).key());
        }
    }
}

impl Reader<'_> {
    /// CF.SCANDUMP: the chunk behind the one with this iterator, or with 0 the first. `None` at the
    /// end. The filter must not change between the calls.
    ///
    /// # Errors
    /// The key is absent.
    pub async fn next_chunk(&mut self, iterator: u64) -> Result<Option<Chunk>> {
        let state = self.state.as_ref().ok_or(NO_FILTER)?;
        if iterator > 0 {
            return chunks::read(&mut self.value, &state.arrays(), iterator).await;
        }
        let mut header = Record::default();
        state.encode_header(&mut header);
        Ok(Some(Chunk { iterator: HEADER, data: header.0.into_vec() }))
    }
}

/// CF.LOADCHUNK: stores a chunk from this module or from Redis. The first one replaces the filter.
///
/// # Errors
/// The chunk is malformed, or does not fit the filter; the key is absent at a later chunk.
pub async fn load_chunk(db: &mut Db<'_>, key: &[u8], iterator: u64, data: &[u8]) -> Result<()> {
    if iterator == HEADER {
        let state = State::parse_header(Fields(data)).ok_or(BAD_CHUNK)?;
        return chunks::begin::<CuckooFilter>(db, key, &state.encode().0, LOAD).await;
    }
    let mut value = db.write_value::<CuckooFilter>(key).await?;
    require(value.exists(), NO_FILTER)?;
    let arrays = State::of(&value)?.arrays();
    chunks::write(&mut value, &arrays, (iterator, data), LOAD).await?;
    value.commit(LOAD).await
}

pub(crate) fn fuzz(bytes: &[u8]) {
    if let Some(state) = State::parse_header(Fields(bytes)) {
        assert_eq!(State::parse(&state.encode().0).map(|it| it.info()), Some(state.info()));
    }
}

/// Reads a payload of Redis.
async fn import(payload: &mut PayloadReader<'_>, value: &mut ValueWriter<'_>) -> Result<()> {
    let state = State {
        filters: number(payload)?,
        buckets: payload.unsigned()?,
        items: payload.unsigned()?,
        deleted: payload.unsigned()?,
        bucket_size: number(payload)?,
        max_iterations: number(payload)?,
        expansion: number(payload)?,
    };
    let state = state.if_valid().ok_or(MALFORMED)?;
    for filter in 0..state.filters {
        let buckets = payload.unsigned()?;
        let slots = payload.bytes()?;
        let array = state.array(filter);
        require(buckets == state.buckets_of(filter) && slots.len() as u64 == array.len, MALFORMED)?;
        array.load(value, 0, &slots).await?;
    }
    value.set_state(&state.encode().0);
    Ok(())
}
