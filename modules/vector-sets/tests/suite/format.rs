//! The stored format stays readable, and damaged payloads do no harm.
//!
//! A payload has the parts of a value as they are stored. `FERROKIT_FIXTURE` names a directory for
//! new ones. Add those of a new format, and keep the old.

use std::ops::ControlFlow;

use ferrokit_module::builtin::RestoreOptions;
use ferrokit_module::{Db, End, Result};
use ferrokit_vector_sets::{
    self as sets, AddOptions, Probe, Quantization, SearchOptions, VectorSetType,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::{Case, KEY, sparse};

const FIXTURES: [(Quantization, &str, &[u8]); 3] = [
    (Quantization::None, "f32", include_bytes!("../fixtures/format-1-f32.dump")),
    (Quantization::Q8, "q8", include_bytes!("../fixtures/format-1-q8.dump")),
    (Quantization::Binary, "bin", include_bytes!("../fixtures/format-1-bin.dump")),
];

fn vector(number: usize) -> Vec<f32> {
    (0..40).map(|at| ((number + 1) * (at + 3) * (at + 1) % 41) as f32 - 20.0).collect()
}

fn options(quantization: Quantization) -> AddOptions<'static> {
    AddOptions { quantization, reduce: Some(24), ..sparse() }
}

fn attributes(number: usize) -> Option<Vec<u8>> {
    [None, Some(b"{}".to_vec()), Some(vec![b' '; 300])].into_iter().nth(number).flatten()
}

/// Elements 0 to 10, and a free node.
fn sample(quantization: Quantization) -> Case {
    let case = Case::in_memory();
    for number in 0..12 {
        let text = attributes(number);
        let options = AddOptions { attributes: text.as_deref(), ..options(quantization) };
        case.add(number, &vector(number), options);
    }
    assert!(case.run(async |db| sets::remove(db, KEY, b"11").await).unwrap());
    case
}

async fn restore(db: &mut Db<'_>, payload: &[u8]) -> Result<bool> {
    db.delete(&[KEY]).await?;
    db.restore(KEY, payload, &RestoreOptions::default()).await
}

#[test]
fn stored_sets_are_read() {
    for (quantization, name, payload) in FIXTURES {
        if let Ok(directory) = std::env::var("FERROKIT_FIXTURE") {
            let new = sample(quantization).run(async |db| db.dump(KEY).await).unwrap().unwrap();
            #[expect(clippy::disallowed_methods, reason = "a file for the repository")]
            std::fs::write(format!("{directory}/format-1-{name}.dump"), new).unwrap();
            continue;
        }
        let case = Case::in_memory();
        assert!(case.run(async |db| restore(db, payload).await).unwrap());
        case.add(11, &vector(11), options(quantization));
        for number in 0..12 {
            let walk =
                SearchOptions { count: 1, width: 8, with_attributes: true, ..Default::default() };
            let best = case.similar(&vector(number), walk).remove(0);
            assert_eq!(best.name, number.to_string().as_bytes(), "{name}");
            assert_eq!((best.score, best.attributes), (1.0, attributes(number)), "{name}");
        }
    }
}

/// Each was imported from Redis 8.8, whose `VEMB` has given these numbers for the vector 1, 2, 3, 4.
#[test]
fn stored_sets_with_a_projection_of_redis_are_read() {
    for (payload, expected) in [
        (&include_bytes!("../fixtures/format-2-hadamard.dump")[..], [5.0, -1.0]),
        (&include_bytes!("../fixtures/format-2-matrix.dump")[..], [7.0, -2.0]),
    ] {
        let case = Case::in_memory();
        assert!(case.run(async |db| restore(db, payload).await).unwrap());
        let options = AddOptions { reduce: Some(2), ..options(Quantization::None) };
        case.add(1, &[1.0, 2.0, 3.0, 4.0], options);
        for name in [b"0", b"1"] {
            let embedding = case.run(async |db| sets::embedding(db, KEY, name).await).unwrap();
            let numbers = embedding.unwrap().numbers;
            let is_close = |at: usize| (numbers[at] - expected[at]).abs() < 1e-5;
            assert!(numbers.len() == 2 && is_close(0) && is_close(1), "{numbers:?}");
        }
    }
}

fn spoil(bytes: &mut Vec<u8>, random: &mut SmallRng) {
    let at = random.random_range(0..bytes.len());
    match random.random_range(0..8) {
        0 => bytes.truncate(at),
        1 => bytes.push(0),
        2 | 3 => bytes[at] = random.random(),
        _ => bytes[at] = random.random_range(0..13),
    }
}

/// Changes one record of the set, and returns its payload.
async fn damaged_payload(db: &mut Db<'_>, random: &mut SmallRng) -> Result<Vec<u8>> {
    let mut value = db.write_value::<VectorSetType>(KEY).await?;
    let is_in_tree = random.random_bool(0.1);
    let mut entries = Vec::new();
    let mut keep = |key: &[u8], record: &[u8]| {
        entries.push((key.to_vec(), record.to_vec()));
        ControlFlow::Continue(())
    };
    if is_in_tree {
        value.tree_visit(0..usize::MAX, End::Front, &mut keep).await?;
    } else {
        value.table_scan(0, usize::MAX, &mut |key, record| _ = keep(key, record)).await?;
    }
    let (key, mut record) = entries.swap_remove(random.random_range(0..entries.len()));
    let mut state = value.state().to_vec();
    spoil(if random.random_bool(0.25) { &mut state } else { &mut record }, random);
    value.set_state(&state);
    match random.random_range(0..20) {
        _ if is_in_tree => value.tree_put(&key, &record).await?,
        0 => value.table_remove(&key).await?,
        _ => value.table_put(&key, &record).await?,
    };
    value.commit("damage").await?;
    Ok(db.dump(KEY).await?.unwrap())
}

async fn use_and_empty(db: &mut Db<'_>, quantization: Quantization) -> Result<()> {
    let info = sets::info(db, KEY).await?.unwrap();
    let input = vec![1.0; info.input_dimensions.unwrap_or(info.dimensions)];
    let reduce = info.input_dimensions.and(Some(info.dimensions));
    let options = AddOptions { degree: info.degree, reduce, ..options(quantization) };
    sets::add(db, KEY, b"11", &input, options).await?;
    for name in (0..12).map(|number| number.to_string().into_bytes()) {
        let walk =
            SearchOptions { count: 2, width: 2, with_attributes: true, ..Default::default() };
        assert!(!sets::similar(db, KEY, Probe::Element(&name), walk).await?.unwrap().is_empty());
        let embedding = sets::embedding(db, KEY, &name).await?.unwrap();
        assert!(!embedding.numbers.iter().any(|number| number.is_nan()));
        sets::links(db, KEY, &name).await?;
        assert!(sets::remove(db, KEY, &name).await?);
    }
    Ok(())
}

#[test]
fn a_damaged_payload_is_refused_or_works() {
    let random = &mut SmallRng::seed_from_u64(1);
    let case = Case::in_memory();
    let mut refused = 0;
    for (quantization, _, payload) in FIXTURES.into_iter().cycle().take(300) {
        let attempt = async |db: &mut Db<'_>| {
            restore(db, payload).await?;
            let damaged = damaged_payload(db, random).await?;
            match restore(db, &damaged).await {
                Ok(_) => use_and_empty(db, quantization).await?,
                Err(refusal) => {
                    assert_eq!(refusal.to_string(), "ERR Bad data format");
                    refused += 1;
                }
            }
            Ok(())
        };
        case.run(attempt).unwrap();
    }
    assert!((50..250).contains(&refused), "{refused}");
}
