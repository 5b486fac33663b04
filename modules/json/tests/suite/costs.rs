//! A change logs about what it changes, and what is removed is freed.

use ferrokit_json::{self as json, Path, Value};
use ferrokit_module::{Db, Result};
use ferrokit_storage::sim::SimMachine;

use crate::{Case, KEY, array_of, object_of};

fn logged_by(case: &Case, command: impl AsyncFnOnce(&mut Db<'_>) -> Result<()>) -> u64 {
    let logged = || case.store.engine().stats().get("log_bytes").unwrap();
    let before = logged();
    case.run(command).unwrap();
    logged() - before
}

#[test]
fn a_change_of_a_field_logs_little_in_any_shape() {
    let nested = |inner, _| format!(r#"{{"padding":"{}","a":{inner}}}"#, "p".repeat(1500));
    let deep_path = format!("${}", ".a".repeat(100));
    for (document, path) in [
        (object_of(100, |number| format!("{number}")), "$.name50"),
        (object_of(20_000, |number| format!("{number}")), "$.name12345"),
        (array_of(100_000, |number| format!("{number}")), "$[54321]"),
        (array_of(20_000, |number| format!(r#"{{"id":{number},"a":[1]}}"#)), "$[12345].a[0]"),
        (format!(r#"{{"a":1,"text":"{}","b":2}}"#, "t".repeat(1 << 20)), "$.a"),
        ((0..100).fold("1".to_owned(), nested), &deep_path),
    ] {
        let case = Case::open("hybridlog:data?memory=64MiB", SimMachine::new(1));
        case.set("$", &document).unwrap();
        let parsed = Path::parse(path).unwrap();
        let value = Value::parse(r#""a longer value""#).unwrap();
        let set = async |db: &mut Db<'_>| {
            json::set(db, KEY, &parsed, &value, json::Condition::Always).await.map(drop)
        };
        let logged = logged_by(&case, set);
        println!("{path:.20}: {logged} bytes");
        assert!((1..400).contains(&logged), "{path}: {logged} bytes");
        assert_eq!(case.get(path).unwrap(), r#"["a longer value"]"#);
    }
}

#[test]
fn insertions_and_removals_in_the_middle_of_an_array_log_little() {
    let case = Case::open("hybridlog:data?memory=64MiB", SimMachine::new(1));
    case.set("$", &array_of(100_000, |number| format!("{number}"))).unwrap();
    let root = Path::root();
    let values = [Value::parse("0.5").unwrap()];
    let logged = logged_by(&case, async |db| {
        for _ in 0..600 {
            json::insert(db, KEY, &root, 50_000, &values).await?;
        }
        for _ in 0..400 {
            json::pop(db, KEY, &root, 20_000).await?;
        }
        Ok(())
    });
    println!("{} bytes each", logged / 1000);
    assert!(logged / 1000 < 400, "{logged}");
    assert_eq!(
        case.get("$[19999,20000,49599,49600,50200]").unwrap(),
        "[19999,20400,49999,0.5,50000]"
    );
}

#[test]
fn a_field_grows_and_shrinks_through_all_forms() {
    let case = Case::with(r#"{"a":[0,{"b":"","c":1}],"d":2}"#);
    let lengths = (220..270).chain(4040..4110);
    for len in lengths.clone().chain(lengths.rev()) {
        let text = format!("\"{}\"", "t".repeat(len));
        case.set("$.a[1].b", &text).unwrap();
        assert_eq!(case.get(".").unwrap(), format!(r#"{{"a":[0,{{"b":{text},"c":1}}],"d":2}}"#));
    }
    assert_eq!(case.entries(), 0);
}

#[test]
fn a_document_that_shrinks_is_one_entry_again() {
    let case = Case::with(&object_of(1000, |number| format!("{number}")));
    assert_eq!(case.entries(), 1000);
    assert_eq!(case.delete("$[?(@ > 1)]"), 998);
    assert_eq!(case.entries(), 0);
    assert_eq!(case.get(".").unwrap(), r#"{"name0":0,"name1":1}"#);
}

#[test]
fn replacing_a_large_value_again_and_again_takes_no_more_room() {
    let case = Case::with(r#"{"kept":1}"#);
    let long = format!("\"{}\"", "t".repeat(9000));
    let value =
        format!("[{},{}]", object_of(400, |_| "0.5".into()), array_of(40, |_| long.clone()));
    let mut sizes = Vec::new();
    for _ in 0..12 {
        case.set("$.replaced", &value).unwrap();
        sizes.push(case.run(async |db| db.value_size(KEY).await).unwrap().unwrap());
    }
    assert!(sizes.iter().all(|size| *size < 3 * value.len()), "{sizes:?}");
    case.delete("$.replaced");
    assert_eq!(case.entries(), 0);
}
