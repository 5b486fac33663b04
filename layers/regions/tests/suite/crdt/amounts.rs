//! The arithmetic of increments.

use ferrokit_redis::decimal::{self, Number};
use ferrokit_redis::hyperloglog::{HyperLogLog, View};
use ferrokit_redis::score::{parse_score, push_score};
use ferrokit_regions::crdt::Arithmetic::{self, Decimal, Json, Score};
use ferrokit_regions::crdt::{Amount, Bytes, Cell, Epoch, Head, Stamp, Time, Writer};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

fn stamp(writer: u64, time: u64) -> Stamp {
    Stamp { time: Time(time), writer: Writer(writer), epoch: Epoch(8 + time / 10) }
}

/// What the command of a single server stores.
fn incremented(arithmetic: Arithmetic, before: &[u8], operand: &[u8]) -> Option<Vec<u8>> {
    if arithmetic == Decimal {
        return decimal::add(Number::parse(before)?, Number::parse(operand)?)
            .map(String::into_bytes);
    }
    let sum = Some(parse_score(before)? + parse_score(operand)?).filter(|sum| !sum.is_nan())?;
    let mut text = Vec::new();
    push_score(&mut text, sum);
    Some(text)
}

#[test]
fn one_writer_gets_the_values_of_a_single_server() {
    let operands = [
        "1",
        "-7",
        "0",
        "0.1",
        "-0.1",
        "0.12345678901234567",
        "9e19",
        "1e30",
        "-1e30",
        "1e308",
        "-1e308",
        "-inf",
    ];
    let mut random = SmallRng::seed_from_u64(ferrokit_testing::seed());
    for case in 0..ferrokit_testing::effort(110, 3000_usize) {
        let arithmetic = [Decimal, Score][case % 2];
        let mut cell = Cell::default();
        let mut before = b"0".to_vec();
        for time in 1..25 {
            let operand = operands[..2 + case % 11].choose(&mut random).unwrap();
            let Some(after) = incremented(arithmetic, &before, operand.as_bytes()) else {
                continue;
            };
            cell.add(stamp(1, time), Amount::between(arithmetic, Some(&before), &after).unwrap());
            assert_eq!(str::from_utf8(&cell.value().unwrap()), str::from_utf8(&after), "{cell:?}");
            before = after;
        }
    }
}

#[test]
fn concurrent_increments_add_up() {
    const LARGEST: &str = "9223372036854775807";
    for (arithmetic, base, results, expected) in [
        (Decimal, "0", [LARGEST, LARGEST], "18446744073709551614"),
        (Decimal, "1", [LARGEST, "-9223372036854775808"], "0"),
        (Decimal, "1", ["0.1", "0.2"], "1.3"),
        (Decimal, "0.5", ["2", "-3.5"], "-1"),
        (Decimal, "text", ["1", "0.5"], "text"),
        (Score, "1", ["inf", "-inf"], "inf"),
        (Score, "1", ["0.5", "2"], "3.5"),
        (Json, "1", ["2", "3"], "6"),
        (Json, "1", ["2.0", "3"], "6.0"),
        (Json, "0", ["1e308", "1e308"], "1.7976931348623157e308"),
        (Json, "\"1\"", ["1", "2"], "\"1\""),
    ] {
        let mut cell = Cell::base(Epoch(4), Some(Bytes::from_slice(base.as_bytes())));
        for (writer, result) in (1..).zip(results) {
            cell.add(
                stamp(writer, 1),
                Amount::between(arithmetic, None, result.as_bytes()).unwrap(),
            );
        }
        assert_eq!(str::from_utf8(&cell.value().unwrap()), Ok(expected));
    }
}

fn counter(before: Option<&[u8]>, elements: std::ops::Range<u32>) -> HyperLogLog {
    let mut counter = HyperLogLog::of(before).unwrap();
    for element in elements {
        counter.add(&element.to_le_bytes(), 200).unwrap();
    }
    counter
}

fn pfadd(cell: &mut Cell, stamp: Stamp, elements: std::ops::Range<u32>) -> Cell {
    let before = cell.value();
    let after = counter(before.as_deref(), elements);
    cell.add(stamp, Amount::registers(before.as_deref(), after.as_bytes()).unwrap())
}

fn has_registers_of(cell: &Cell, elements: std::ops::Range<u32>) -> bool {
    View::of(&cell.value().unwrap()).unwrap().registers()
        == counter(None, elements).view().registers()
}

#[test]
fn concurrent_hyperloglogs_give_their_union() {
    for count in [20, 4000] {
        let mut cell = Cell::default();
        pfadd(&mut cell, stamp(1, 1), 0..count);
        cell.join(&pfadd(&mut Cell::default(), stamp(2, 1), 10..2 * count), &Head::default());
        assert!(has_registers_of(&cell, 0..2 * count));
    }
}

#[test]
fn a_removal_takes_only_the_registers_that_it_has_seen() {
    let mut cell = Cell::default();
    let removal = pfadd(&mut cell, stamp(1, 1), 0..10).remove(stamp(2, 2));
    pfadd(&mut cell, stamp(1, 3), 10..20);
    cell.join(&removal, &Head::default());
    assert!(has_registers_of(&cell, 10..20));
}

/// Joins a delta by way of its bytes, and returns their number.
fn transfer(delta: &Cell, to: &mut Cell) -> usize {
    let mut bytes = Vec::new();
    delta.encode(&mut bytes);
    to.join(&Cell::decode(&bytes).unwrap(), &Head::default());
    bytes.len()
}

#[test]
fn the_delta_of_a_full_hyperloglog_is_short() {
    let mut cell = Cell::default();
    let mut peer = pfadd(&mut cell, stamp(1, 1), 0..10_000);
    assert!(transfer(&pfadd(&mut cell, stamp(1, 2), 10_000..10_005), &mut peer) < 1000);
    assert!(has_registers_of(&peer, 0..10_005));
}

#[test]
fn the_deltas_of_appends_stay_short_however_long_an_epoch_lasts() {
    let at = |writer, time| Stamp { time: Time(time), ..stamp(writer, 1) };
    let mut cell = Cell::default();
    let mut peer = Cell::default();
    let mut removal = Cell::default();
    let item = |time| format!("\"{time:050}\"");
    for time in 1..200 {
        let delta = cell.add(at(1, time), Amount::items(Time(time), &[item(time).as_bytes()]));
        assert!(transfer(&delta, &mut peer) < 1000);
        match time {
            75 => removal = peer.remove(at(2, time)),
            100 => _ = transfer(&removal, &mut cell),
            _ => {}
        }
    }
    assert_eq!(cell, peer);
    let expected = format!("[{}]", Vec::from_iter((76..200).map(item)).join(","));
    assert_eq!(str::from_utf8(&cell.value().unwrap()), Ok(expected.as_str()));
}
