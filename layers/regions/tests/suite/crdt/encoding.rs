//! The bytes of deltas.

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::hyperloglog::HyperLogLog;
use ferrokit_regions::Result;
use ferrokit_regions::crdt::{
    Amount, Bytes, Cell, Delta, Element, EncodedDelta, Epoch, Head, Kind, Rank, Stamp, Time, Writer,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::histories::History;
use super::replica::Replica;

const STAMP: Stamp = Stamp { time: Time(0x11), writer: Writer(0x22), epoch: Epoch(8) };

fn encode(deltas: &[Delta]) -> Vec<u8> {
    let mut commit = Vec::new();
    deltas.iter().for_each(|delta| delta.encode(&mut commit));
    commit
}

fn decode(commit: &[u8]) -> Result<Vec<Delta>> {
    EncodedDelta::split(commit).map(|delta| delta?.decode()).collect()
}

fn string(cell: Cell) -> Delta {
    let mut delta = Delta::new(KeyspaceId(1), b"k");
    delta.cells.push((Element { kind: Kind::String, name: Bytes::new() }, cell));
    delta
}

fn samples(seed: u64) -> Vec<Delta> {
    let mut counter = HyperLogLog::new();
    counter.add(&seed.to_le_bytes(), 3000).unwrap();
    let amounts = [
        Amount::registers(None, counter.as_bytes()).unwrap(),
        Amount::integer(i128::MIN),
        Amount::within_array(b"[1,[2.5]]", b"[2,[3.0]]").unwrap(),
    ];
    let mut samples = amounts.map(|amount| string(Cell::default().add(STAMP, amount))).to_vec();
    for case in 0..6 {
        let deltas = History::random(seed ^ case, case % 2 == 0).deltas;
        let mut all = Replica::default();
        deltas.iter().for_each(|delta| all.join(delta));
        all.settle(Epoch(12));
        samples.push(all.state());
        samples.extend(deltas);
    }
    samples
}

#[test]
fn a_set_has_its_stamp_once_in_a_format_that_stays() {
    let mut delta = string(Cell::default().assign(STAMP, Rank::Normal, Bytes::from_slice(b"v")));
    delta.head.delete(STAMP);
    delta.head.set_lifetime(STAMP, None);
    let parts: [&[u8]; 4] = [
        &[44, 1, 1, b'k'],
        &[8, 1, 5, 0x22, 0, 0, 0, 0, 0, 0, 0, 0x10, 0, 0, 0, 0, 0, 0, 0, 8],
        &[0, 8, 1, 0, 1, 1, 0, 1, 0, 0],
        &[0, 0, 8, 1, 2, 1, 1, 3, 1, b'v', 0],
    ];
    assert_eq!(encode(&[delta]), parts.concat());
}

#[test]
fn what_is_encoded_comes_back() {
    let samples = samples(ferrokit_testing::seed());
    assert_eq!(decode(&encode(&samples)).unwrap(), samples);
    for delta in samples {
        let mut bytes = Vec::new();
        delta.head.encode(&mut bytes);
        assert_eq!(Head::decode(&bytes).unwrap(), delta.head);
        for (_, mut cell) in delta.cells {
            cell.hide();
            bytes.clear();
            cell.encode(&mut bytes);
            assert_eq!(Cell::decode(&bytes).unwrap(), cell);
            assert!((0..bytes.len()).all(|len| Cell::decode(&bytes[..len]).is_err()));
        }
    }
}

#[test]
fn a_delta_without_its_value_is_refused() {
    assert!(decode(&encode(&[string(Cell::base(Epoch(4), None))])).unwrap_err().is_damage());
}

#[test]
fn damaged_bytes_are_refused_or_can_be_joined() {
    let seed = ferrokit_testing::seed();
    let mut random = SmallRng::seed_from_u64(seed);
    for intact in samples(seed).iter().cycle().take(ferrokit_testing::effort(3000, 50_000)) {
        let mut bytes = encode(std::slice::from_ref(intact));
        let at = random.random_range(0..bytes.len());
        let noise = [0, 1, 0xff, random.random()][random.random_range(0..4)];
        bytes[at..].iter_mut().take(random.random_range(1..10)).for_each(|byte| *byte = noise);
        let Ok(deltas) = decode(&bytes) else { continue };
        for mut delta in deltas {
            delta.head.join(&intact.head);
            for ((_, cell), (_, other)) in delta.cells.iter_mut().zip(&intact.cells) {
                cell.join(other, &delta.head);
                cell.settle(Epoch(1000), &delta.head);
            }
            let joined = [delta];
            assert_eq!(decode(&encode(&joined)).unwrap(), joined);
        }
    }
}
