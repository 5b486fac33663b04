//! The commands that edit only a head agree with those that use a draft.

use ferrokit_engine::{KeyspaceId, block_on};
use ferrokit_storage::sim::SimMachine;

use super::hashes::in_head::{get_fields_in_head, set_fields_in_head};
use super::lists::in_head::{pop_in_head, push_in_head};
use super::{hashes, lists};
use crate::collection::{Deque, End};
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

/// The twin gets the same commands by way of a draft.
#[test]
fn most_pushes_and_pops_edit_only_the_head_and_agree_with_a_draft() {
    let host = SimMachine::new(7).host();
    let mut tally = Tally::default();
    let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    let mut db = store.db(KeyspaceId(0), ClientId(0), &mut tally);
    let below = |bound: u64| host.env.random.next_u64() % bound;
    let mut in_head = 0;
    block_on(async {
        for step in 0..12_000 {
            let end = [End::Front, End::Back][below(2) as usize];
            let mut twin = db.write_collection(b"twin", Type::List).await.unwrap();
            // The list grows to some pages and is emptied again, four times.
            if below(10) < [8, 1][step / 1500 % 2] {
                let value = format!("{step:00$}", [5, 40, 200][below(41) as usize / 20]);
                lists::push_all(&mut twin, end, &[value.as_bytes()]).await.unwrap();
                twin.commit().await.unwrap();
                let len = Deque::len(&twin);
                drop(twin);
                let pushed = push_in_head(&mut db, b"list", end, value.as_bytes()).await.unwrap();
                in_head += usize::from(pushed.is_some());
                let pushed = match pushed {
                    Some(len) => len,
                    None => db.list_push(b"list", end, &[value.as_bytes()], false).await.unwrap(),
                };
                assert_eq!(pushed, len, "step {step}");
            } else {
                let mut expected = Vec::new();
                let mut popped = Vec::new();
                Deque::pop(&mut twin, end, 1, &mut |it| expected = it.to_vec()).await.unwrap();
                twin.commit().await.unwrap();
                drop(twin);
                match pop_in_head(&mut db, b"list", end).await.unwrap() {
                    Some(element) => (popped, in_head) = (element.to_vec(), in_head + 1),
                    None => _ = db.list_pop(b"list", end, 1, &mut |it| popped = it.to_vec()).await,
                }
                assert_eq!(popped, expected, "step {step}");
            }
            let mut sizes = Vec::new();
            for key in [b"list", b"twin"] {
                let list = db.read_collection(key, Type::List).await.unwrap();
                sizes.push((Deque::len(&list), Deque::bytes(&list)));
            }
            assert_eq!(sizes[0], sizes[1], "step {step}");
        }
    });
    assert!(in_head > 9000, "{in_head}");
}

/// The twin gets the same fields by way of a draft.
#[test]
fn a_small_hash_is_written_and_read_in_its_head_and_agrees_with_a_draft() {
    let host = SimMachine::new(8).host();
    let mut tally = Tally::default();
    let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    let mut db = store.db(KeyspaceId(0), ClientId(0), &mut tally);
    let below = |bound: u64| (host.env.random.next_u64() % bound) as usize;
    let mut in_head = 0;
    block_on(async {
        for step in 0..600_u32 {
            let keys = [b"hash", b"twin"].map(|name| [name, &[(step / 20) as u8][..]].concat());
            let texts: Vec<_> = (0..=below(4))
                .map(|_| (below(30).to_string().repeat(1 + below(3)), "ab".repeat(below(33))))
                .collect();
            let fields: Vec<_> =
                texts.iter().map(|it| (it.0.as_bytes(), it.1.as_bytes())).collect();
            let mut twin = db.write_collection(&keys[1], Type::Hash).await.unwrap();
            let added = hashes::put_all(&mut twin, &fields).await.unwrap();
            twin.commit().await.unwrap();
            drop(twin);
            let set = set_fields_in_head(&mut db, &keys[0], &fields).await.unwrap();
            in_head += usize::from(set.is_some());
            match set {
                Some(set) => assert_eq!(set, added),
                None => assert_eq!(db.hash_set(&keys[0], &fields).await.unwrap(), added),
            }
            let mut stored = Vec::new();
            for key in &keys {
                db.peek(key, &mut |entry| stored.push(entry.value.to_vec())).await.unwrap();
            }
            assert_eq!(stored[0], stored[1], "step {step}");
            let (field, value) = fields[fields.len() - 1];
            let mut compare = |found: Option<&[u8]>| assert_eq!(found, Some(value));
            assert!(get_fields_in_head(&mut db, &keys[0], &[field], &mut compare).await.unwrap());
        }
    });
    assert!(in_head > 300, "{in_head}");
}
