//! The entry point of the fuzz target. It is no part of the API.

use std::sync::{Arc, OnceLock};

use ferrokit_engine::{
    Edit, Entry, ErrorKind, KeyspaceId, KvEngine, KvEngineExt, KvRead, Parts, ReadOptions, Result,
    SweepCursor, UnixMillis, Update, WriteOptions,
};
use ferrokit_storage::pmem::{ShadowPmem, Survival};
use ferrokit_storage::sim::SimMachine;
use ferrokit_storage::{Host, Pmem, PmemProvider};

use crate::tools::verify_region;
use crate::{DashConfig, DashEngine};

const POOL_BYTES: u64 = 384 << 10;
const KEYS: u32 = 40;

struct OneRegion(Arc<ShadowPmem>);

impl PmemProvider for OneRegion {
    fn open(&self, _: &str, _: u64) -> Result<Arc<dyn Pmem>> {
        Ok(Arc::clone(&self.0) as _)
    }
}

/// A sound pool, and the indexes of its words that are not 0.
struct Sound {
    image: Vec<u64>,
    used_words: Vec<usize>,
}

/// Damages a small pool of persistent memory, which has no checksums, and then uses it in every way.
/// Each 11 bytes of `damage` select a word and change it. Returns whether the damage was reported.
///
/// # Panics
/// If an error is not a `Corruption` with an offset, or one that damage explains.
pub fn use_damaged_pool(damage: &[u8]) -> bool {
    static SOUND: OnceLock<Sound> = OnceLock::new();
    let sound = SOUND.get_or_init(|| sound_pool().unwrap_or_else(|error| panic!("{error}")));
    let mut image = sound.image.clone();
    for [low, high, how, bits @ ..] in damage.as_chunks::<11>().0 {
        let used_word = |index: usize| sound.used_words[index % sound.used_words.len()];
        let word = used_word(u16::from_le_bytes([*low, *high]).into()) + usize::from(how >> 7);
        let bits = u64::from_le_bytes(*bits);
        image[word] = match how % 4 {
            0 => bits,
            1 => image[word] ^ 1 << (bits % 64),
            2 => sound.image[used_word(bits as usize)],
            _ => 0,
        };
    }
    let verified = verify_region(Arc::new(ShadowPmem::from_image(image.clone())));
    let mut errors = verified.map_or_else(|error| vec![error], |verified| verified.damage);
    let host = SimMachine::new(2).host();
    let region = OneRegion(Arc::new(ShadowPmem::from_image(image)));
    match DashEngine::open_on(&host, DashConfig::default(), &region) {
        Ok(engine) => errors.extend(use_all(&host, &engine).filter_map(Result::err)),
        Err(error) => errors.push(error),
    }
    for error in &errors {
        // A damaged length makes the pool look full or a value too long, and a version too old.
        let is_explained = matches!(
            error.kind(),
            ErrorKind::OutOfSpace | ErrorKind::InvalidArgument | ErrorKind::Unsupported
        );
        assert!(
            is_explained || error.kind() == ErrorKind::Corruption && error.offset().is_some(),
            "{error}"
        );
    }
    !errors.is_empty()
}

fn sound_pool() -> Result<Sound> {
    let host = SimMachine::new(1).host();
    let region = OneRegion(Arc::new(ShadowPmem::new(POOL_BYTES)));
    let engine = DashEngine::open_on(&host, DashConfig::default(), &region)?;
    (0..KEYS).try_for_each(|number| put(&host, &engine, number))?;
    host.wait(engine.close())?;
    let image = region.0.crash_state().image(Survival::Fenced);
    let used_words = (0..image.len() - 1).filter(|word| image[*word] != 0).collect();
    Ok(Sound { image, used_words })
}

/// The values are zeros, so that damage falls on the structure.
fn put(host: &Host, engine: &DashEngine, number: u32) -> Result<()> {
    let value = vec![0; [0, 20, 300, 2500][number as usize % 4]];
    let expire_at = number.is_multiple_of(5).then_some(UnixMillis(u64::MAX));
    let options = WriteOptions::default();
    host.wait(engine.put(
        KeyspaceId(number % 2),
        &number.to_le_bytes(),
        &value,
        expire_at,
        &options,
    ))
    .map(drop)
}

fn use_all(host: &Host, engine: &DashEngine) -> impl Iterator<Item = Result<()>> {
    let options = WriteOptions::default();
    let mut results = Vec::new();
    for number in 0..KEYS {
        let keyspace = KeyspaceId(number % 2);
        let key = number.to_le_bytes();
        let mut change = |_: Option<Parts<'_>>, edit: &mut Edit| {
            edit.write(1, b"edited");
            Update::Put { expire_at: None }
        };
        results.push(host.wait(engine.get(keyspace, &key)).map(drop));
        results.push(match number % 3 {
            0 => host.wait(engine.delete(keyspace, &key, &options)).map(drop),
            1 => host.wait(engine.edit(keyspace, &key, &[], &options, &mut change)).map(drop),
            _ => put(host, engine, number),
        });
        if number == KEYS / 2 {
            host.settle();
        }
    }
    let mut visit = |_: &[u8], _: Entry<'_>| {};
    let start = SweepCursor::start();
    let sweep = engine.sweep(KeyspaceId(0), &start, 1000, &ReadOptions::default(), &mut visit);
    results.push(host.wait(sweep).map(drop));
    results.push(host.wait(engine.keyspace_len(KeyspaceId(1))).map(drop));
    results.push(host.wait(engine.clear_keyspace(KeyspaceId(1), &options)).map(drop));
    host.settle();
    results.extend((0..8).map(|number| put(host, engine, number)));
    results.push(host.wait(engine.close()));
    results.into_iter()
}
