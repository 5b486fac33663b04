//! [`Chunk`]: a step of SCANDUMP and LOADCHUNK.
//!
//! As in Redis, the first chunk is a header, and has the iterator 1. The others are the bytes of the
//! filter's arrays, one array after the other. Their iterator is 1 plus the offset of their end.

use ferrokit_module::changes::{Item, Steps};
use ferrokit_module::types::{StepWriter, ValueReader, ValueType, ValueWriter};
use ferrokit_module::{Db, Result, require};

use crate::array::Array;
use crate::errors::CHUNK_OUTSIDE;

/// The iterator of the header.
pub(crate) const HEADER: u64 = 1;
/// The most bytes of an array in a chunk that this module writes.
pub(crate) const BYTES_MAX: u64 = 1 << 20;

/// A part of a filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// Asks for the next chunk, and tells the loader where this one belongs.
    pub iterator: u64,
    /// The bytes.
    pub data: Vec<u8>,
}

/// The chunk behind the one with this iterator. `None` at the end of the arrays.
pub(crate) async fn read(
    value: &mut ValueReader<'_>,
    arrays: &[Array],
    iterator: u64,
) -> Result<Option<Chunk>> {
    let Some((array, offset)) = locate(arrays, iterator) else { return Ok(None) };
    let len = BYTES_MAX.min(array.len - offset);
    let mut data = vec![0; len as usize];
    array.read(value, offset, &mut data).await?;
    Ok(Some(Chunk { iterator: iterator + len, data }))
}

/// Adds the LOADCHUNK that `command` names to the steps for feeds.
pub(crate) fn add_step(steps: &mut Steps, command: &str, iterator: u64, data: &[u8]) {
    let iterator = iterator.to_string();
    steps.add_alone(command, &[Item::Argument(iterator.as_bytes()), Item::Value(data)]);
}

/// Lists the chunks of arrays for feeds, without the stripes of zeros.
pub(crate) async fn list_steps(
    value: &mut ValueReader<'_>,
    arrays: &[Array],
    command: &str,
    out: &mut StepWriter<'_>,
) -> Result<()> {
    let mut array_start = HEADER;
    for array in arrays {
        let stripes = array.used_stripes(value).await?;
        let count_max = (value.step_bytes_max() / array.stripe_bytes).max(1);
        let runs = stripes.chunk_by(|(offset, len), (next, _)| offset + *len as u64 == *next);
        for run in Vec::from_iter(runs.flat_map(|run| run.chunks(count_max))) {
            let (offset, _) = run[0];
            let mut data = vec![0; run.iter().map(|(_, len)| len).sum()];
            array.read(value, offset, &mut data).await?;
            add_step(out.steps(), command, array_start + offset + data.len() as u64, &data);
            out.flush().await?;
        }
        array_start += array.len;
    }
    Ok(())
}

/// Stores a chunk of any length, and describes it as a `command`.
pub(crate) async fn write(
    value: &mut ValueWriter<'_>,
    arrays: &[Array],
    (iterator, data): (u64, &[u8]),
    command: &str,
) -> Result<()> {
    let len = data.len() as u64;
    let place = iterator.checked_sub(len).and_then(|previous| locate(arrays, previous));
    let (array, offset) = place.ok_or(CHUNK_OUTSIDE)?;
    require(len <= array.len - offset, CHUNK_OUTSIDE)?;
    let piece_bytes = value.step_bytes_max();
    value.describe(|steps| {
        let mut end = iterator - len;
        for piece in data.chunks(piece_bytes) {
            end += piece.len() as u64;
            add_step(steps, command, end, piece);
        }
    });
    array.load(value, offset, data).await
}

/// Makes a filter that has only its state. It replaces one of its type.
pub(crate) async fn begin<T: ValueType>(
    db: &mut Db<'_>,
    key: &[u8],
    state: &[u8],
    event: &'static str,
) -> Result<()> {
    let keys = db.key_set([key]);
    let mut scope = db.begin(keys).await;
    let mut inside = db.within(&mut scope);
    // Only this way of opening refuses another type.
    drop(inside.write_value::<T>(key).await?);
    let mut value = inside.replace_value::<T>(key).await?;
    value.set_state(state);
    value.commit(event).await?;
    db.commit(scope).await
}

/// The array and the offset at which the chunk behind an iterator begins.
fn locate(arrays: &[Array], iterator: u64) -> Option<(Array, u64)> {
    let mut offset = iterator.checked_sub(HEADER)?;
    for array in arrays {
        if offset < array.len {
            return Some((*array, offset));
        }
        offset -= array.len;
    }
    None
}
