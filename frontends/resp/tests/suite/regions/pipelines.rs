//! A pipeline on a stream to which two regions add.

use super::{await_exchange, pair};
use crate::pipelines::{await_error, await_property, drained, entries, numbered, order, property};
use crate::support::{Client, until};

fn add(client: &mut Client, number: u32) -> String {
    client.ask(&format!("XADD in {number} n {number}")).text().to_owned()
}

#[test]
fn entries_that_arrive_behind_the_position_are_delivered_once() {
    let (_servers, [mut eu, mut us]) = pair(&[]);
    order(&mut eu, "PIPELINE.CREATE p FROM in TO STREAM out BATCH 2");
    await_exchange(&mut eu, &mut us);
    order(&mut eu, "REGION PAUSE us");
    (1..=5).for_each(|number| _ = add(&mut us, number));
    add(&mut eu, 6);
    assert_eq!(drained(&mut eu, "out"), numbered([6]));
    order(&mut eu, "PIPELINE.PAUSE p");
    order(&mut eu, "REGION RESUME us");
    await_exchange(&mut eu, &mut us);
    add(&mut eu, 7);
    assert_eq!(property(&mut eu, "lag"), "6");
    order(&mut eu, "PIPELINE.RESUME p");
    assert_eq!(drained(&mut eu, "out"), numbered([6, 1, 2, 3, 4, 5, 7]));
    assert_eq!(property(&mut eu, "gaps"), "0");
}

#[test]
fn a_late_entry_that_is_removed_unread_is_a_gap() {
    let (_servers, [mut eu, mut us]) = pair(&[]);
    order(&mut eu, "PIPELINE.CREATE p FROM in TO STREAM out");
    await_exchange(&mut eu, &mut us);
    order(&mut eu, "REGION PAUSE us");
    let ids = [1, 2, 3].map(|number| add(&mut us, number));
    add(&mut eu, 4);
    await_property(&mut eu, "delivered", "1");
    order(&mut eu, "PIPELINE.PAUSE p");
    order(&mut eu, "REGION RESUME us");
    await_exchange(&mut eu, &mut us);
    order(&mut eu, &format!("XDEL in {}", ids[1]));
    order(&mut eu, "PIPELINE.RESUME p");
    await_error(&mut eu, "removed unread: 1");
    order(&mut eu, "PIPELINE.ALTER p ONGAP CONTINUE");
    assert_eq!(drained(&mut eu, "out"), numbered([4, 1, 3]));
}

#[test]
fn an_entry_before_the_start_is_no_gap() {
    let (_servers, [mut eu, mut us]) = pair(&[]);
    order(&mut eu, "REGION PAUSE us");
    add(&mut us, 1);
    add(&mut eu, 2);
    order(&mut eu, "PIPELINE.CREATE p FROM in TO STREAM out START $");
    order(&mut eu, "REGION RESUME us");
    await_exchange(&mut eu, &mut us);
    add(&mut eu, 3);
    assert_eq!(drained(&mut eu, "out"), numbered([3]));
}

#[test]
fn concurrent_additions_all_arrive() {
    let (_servers, [mut eu, mut us]) = pair(&[]);
    order(&mut eu, "PIPELINE.CREATE p FROM in TO STREAM out BATCH 7");
    await_exchange(&mut eu, &mut us);
    for number in 0..600 {
        order(if number % 3 == 0 { &mut eu } else { &mut us }, &format!("XADD in * n {number}"));
    }
    until("all have arrived", || eu.ask("XLEN in").integer() == 600);
    let mut delivered = drained(&mut eu, "out");
    let mut added = entries(&mut eu, "in");
    delivered.sort();
    added.sort();
    assert_eq!(delivered, added);
}
