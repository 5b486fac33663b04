//! A payload of RedisTimeSeries is read whole, or refused.
//!
//! `redis-stack-7.4-raw.bin` is the key `raw` of the RDB file in the server's tests, which check its
//! contents, with the footer of DUMP.

use std::sync::{Arc, Mutex};

use ferrokit_module::Result;
use ferrokit_module::store::Store;
use ferrokit_module::types::{
    PayloadItem, PayloadReader, PayloadWriter, TypeName, ValueReader, ValueType, ValueWriter,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::case::{Case, sample, seeds};

const RAW: &[u8] = include_bytes!("redis-stack-7.4-raw.bin");

#[derive(Clone, PartialEq)]
enum Item {
    Integer(u64),
    Double(f64),
    Bytes(Vec<u8>),
}

/// RESTORE shows the test the items of a payload, and DUMP makes a payload of them.
#[derive(Clone, Default)]
struct Items(Arc<Mutex<Vec<Item>>>);

impl ValueType for Items {
    const NAME: TypeName = TypeName::new("TSDB-TYPE");
    const PAYLOAD_VERSION: u16 = 8;

    async fn dump(&self, _: &mut ValueReader<'_>, payload: &mut PayloadWriter) -> Result<()> {
        for item in &*self.0.lock().unwrap() {
            match item {
                Item::Integer(number) => payload.unsigned(*number),
                Item::Double(number) => payload.double(*number),
                Item::Bytes(bytes) => payload.bytes(bytes),
            }
        }
        Ok(())
    }

    async fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        while let Some(kind) = payload.peek()? {
            self.0.lock().unwrap().push(match kind {
                PayloadItem::Integer => Item::Integer(payload.unsigned()?),
                PayloadItem::Double => Item::Double(payload.double()?),
                _ => Item::Bytes(payload.bytes()?),
            });
        }
        value.set_state(b"any");
        Ok(())
    }
}

/// The fixture with a change of its items.
fn changed(change: impl FnOnce(&mut Vec<Item>)) -> Vec<u8> {
    let Case { host, machine, .. } = Case::in_memory();
    let mut store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    let items = Items::default();
    store.register_type(items.clone()).unwrap();
    let forge = Case { store, host, machine };
    forge.restore("raw", RAW).unwrap();
    change(&mut items.0.lock().unwrap());
    forge.dump("raw")
}

/// The index of a rule's first item.
fn rule(items: &[Item], destination: &str) -> usize {
    items.iter().position(|it| *it == Item::Bytes(destination.into())).unwrap()
}

#[test]
fn a_rule_may_have_unknown_figures_but_no_unknown_aggregator() {
    let case = Case::in_memory();
    case.restore("plain", RAW).unwrap();
    let longer = changed(|items| {
        for destination in ["sum", "twa"] {
            items.insert(rule(items, destination) + 5, Item::Integer(1));
        }
    });
    case.restore("longer", &longer).unwrap();
    assert_eq!(case.samples("longer"), case.samples("plain"));

    let unknown = changed(|items| {
        let aggregator = rule(items, "sum") + 3;
        items[aggregator] = Item::Integer(14);
    });
    assert!(case.restore("raw", &unknown).unwrap_err().to_string().contains("unknown aggregator"));
}

#[test]
fn a_series_may_count_a_sample_that_redis_has_lost() {
    const NEWEST_TIME: usize = 4;
    const SAMPLES: usize = 6;
    let case = Case::in_memory();
    case.restore("plain", RAW).unwrap();
    let shifted = |distance: i64| {
        changed(|items| {
            for index in [NEWEST_TIME, SAMPLES] {
                let Item::Integer(number) = &mut items[index] else { panic!("item {index}") };
                *number = number.wrapping_add_signed(distance);
            }
        })
    };
    case.restore("lossy", &shifted(1)).unwrap();
    assert_eq!(case.samples("lossy"), case.samples("plain"));
    case.restore("again", &case.dump("lossy")).unwrap();
    assert!(case.restore("raw", &shifted(-1)).is_err());
}

fn damage(items: &mut Vec<Item>, random: &mut SmallRng) {
    let index = random.random_range(0..items.len());
    match (&mut items[index], random.random_range(0..5)) {
        (_, 0) => _ = items.remove(index),
        (Item::Integer(number), 1) => *number = u64::MAX >> random.random_range(0..2),
        (Item::Integer(number), _) => *number ^= 1 << random.random_range(0..8),
        (Item::Double(number), _) => *number = f64::from_bits(random.random()),
        (Item::Bytes(bytes), 1) => bytes.truncate(bytes.len() / 2),
        (Item::Bytes(bytes), _) => {
            let index = random.random_range(0..bytes.len());
            bytes[index] ^= 1 << random.random_range(0..8);
        }
    }
}

#[test]
fn a_damaged_payload_is_refused_or_makes_a_sound_series() {
    let case = Case::in_memory();
    for seed in seeds(1) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let mut accepted = 0;
        for _ in 0..300 {
            if case.restore("raw", &changed(|items| damage(items, random))).is_err() {
                continue;
            }
            accepted += 1;
            // The server's own format has the strictest checks.
            case.restore("again", &case.dump("raw")).unwrap();
            _ = case.change("raw", sample(20_000, 1.0));
            assert!(case.samples("raw").is_sorted_by(|a, b| a.0 < b.0));
        }
        assert!((30..270).contains(&accepted), "{accepted}");
    }
}
