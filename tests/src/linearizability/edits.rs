//! Histories of edits and partial reads. A value has the number of its last write at both ends, so
//! a torn read shows.

use ferrokit_engine::{Edit, EditBatch, Span, Update};

use super::Recorder;
use super::history::Observed;
use crate::parts::SeenParts;
use crate::random::Rng;
use crate::world::{KS, World, key};

const ENDS: [Span; 2] = [Span::at(0, 8), Span::last(8)];

/// Returns the length of key `n`'s values: one key is long.
fn value_len(world: &World, n: usize) -> usize {
    if n == 0 { world.long_len() } else { world.long_len().min(200) }
}

fn number_of(seen: SeenParts) -> u64 {
    assert_eq!(seen.parts[0], seen.parts[1], "a torn value");
    u64::from_le_bytes(seen.parts[0][..].try_into().unwrap())
}

/// Runs and records one operation.
pub(super) fn step(world: &World, recorder: &mut Recorder<'_>, rng: &mut Rng) {
    let n = rng.below(3);
    let number = recorder.next_number();
    let key = key(n);
    let bytes = number.to_le_bytes();
    let mut edit = Edit::new();
    if rng.one_in(16) {
        // These splices move bytes, so the value may have to be copied.
        edit.splice(8, 0, b"x").splice(0, 1, b"");
    }
    edit.write(0, &bytes).write(value_len(world, n) - 8, &bytes);
    let call = recorder.call();
    let observed = match rng.below(32) {
        0 => Observed::Delete { existed: Some(world.delete(&key)) },
        1..=4 if world.engine().as_edit_batches().is_some() => {
            match world.try_write_edits(EditBatch::new().edit(KS, &key, edit.splices(), None)) {
                Ok(_) => Observed::Put { number, existed: Some(true) },
                Err(error) => {
                    assert_eq!(error.kind(), ferrokit_engine::ErrorKind::NotFound, "{error}");
                    Observed::Get { saw: None }
                }
            }
        }
        1..=15 => {
            let put = Update::Put { expire_at: None };
            let offered = world.try_edit((KS, &key), &ENDS, &edit, put, &world.write_options());
            Observed::Update { saw: offered.unwrap().map(number_of), number }
        }
        16..=22 => {
            let ends = world.get(&key).map(|value| SeenParts::expected(&value, None, &ENDS));
            Observed::Get { saw: ends.map(number_of) }
        }
        _ => Observed::Get { saw: world.try_parts(KS, &key, &ENDS).unwrap().map(number_of) },
    };
    recorder.returned(call, n, observed);
}
