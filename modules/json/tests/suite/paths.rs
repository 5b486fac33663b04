//! What paths select, and their limits.

use ferrokit_json::{self as json, Path, Value, fuzz_path};
use proptest::prelude::*;

use crate::{Case, KEY, array_of};

const SHOP: &str = r#"{"limit":10,"pattern":"^t","a b":1,"$ref":2,"é-x:y":3,"digits":[0,1,2,3,4,5],
    "items":[{"name":"tea","price":8,"tags":["hot"]},{"name":"Toast","price":12.5,"sold":true},
             {"name":"it's","price":10.0,"size":{"w":1,"h":2},"sold":null}]}"#;

#[test]
fn paths_select_what_they_say() {
    let case = Case::with(SHOP);
    for (path, expected) in [
        ("limit", "10"),
        (".items[-1].size.w", "1"),
        (r#"["items"][0]['name']"#, r#""tea""#),
        ("$ref", "2"),
        ("..price", "8"),
        ("$.é-x:y", "[3]"),
        (r#"$.[ 'a b' , "\u0024ref" ]"#, "[1,2]"),
        ("$.digits[6]", "[]"),
        ("$.digits[-99999999999999999999]", "[]"),
        ("$.digits[4,0,4]", "[4,0,4]"),
        ("$.digits[:2]", "[0,1]"),
        ("$.digits[-2:]", "[4,5]"),
        ("$.digits[1:99:2]", "[1,3,5]"),
        ("$.digits[::-2]", "[5,3,1]"),
        ("$.digits[4:1:-1]", "[4,3,2]"),
        ("$.digits[3:1]", "[]"),
        ("$.digits[::0]", "[]"),
        ("$..size.*", "[1,2]"),
        ("$.items..[0].name", r#"["tea"]"#),
        ("$.items[2]..*", r#"["it's",10.0,{"w":1,"h":2},null,1,2]"#),
        ("$.digits[?(@ > 1 && @ <= 3 || @ == 5)]", "[2,3,5]"),
        ("$.digits[?@>1&&(@<3||@>=5)]", "[2,5]"),
        ("$.items[?(@.price == $.limit)].price", "[10.0]"),
        ("$.items[?(@.sold)].price", "[12.5,10.0]"),
        ("$.items[?(!@.sold)].price", "[8]"),
        ("$.items[?(@.sold != true)].price", "[8,10.0]"),
        ("$.items[?(@.sold == null)].price", "[10.0]"),
        (r"$.items[?(@.name == 'it\'s')].price", "[10.0]"),
        ("$.items[?(@.name < 'j')].price", "[12.5,10.0]"),
        ("$.items[?(@.name > 1)]", "[]"),
        (r#"$.items[?(@.name =~ "(?i)^t")].price"#, "[8,12.5]"),
        ("$.items[?(@.name =~ $.pattern)].price", "[8]"),
        (r#"$.items[?(@.size == {"h":2.0,"w":1})].price"#, "[10.0]"),
        ("$.items[?(@.tags[?(@ == 'hot')])].price", "[8]"),
        ("$..[?(@.h == 2)].w", "[1]"),
    ] {
        assert_eq!(case.get(path).unwrap(), expected, "{path}");
    }
}

#[test]
fn filters_and_searches_look_into_long_values() {
    let long = "t".repeat(9000);
    let case = Case::with(&format!(r#"[{{"n":1,"t":"{long}a"}},{{"n":2,"t":"{long}b"}}]"#));
    assert_eq!(case.get("$[?(@.t =~ 'b$')].n").unwrap(), "[2]");
    assert_eq!(case.get("$[?(@ == $[0])].n").unwrap(), "[1]");
    let sought = Value::parse(format!(r#"{{"t":"{long}b","n":2}}"#)).unwrap();
    let found = case.run(async |db| json::index_of(db, KEY, &Path::root(), &sought, 0, None).await);
    assert_eq!(found.unwrap().unwrap(), [Ok(Some(1))]);
}

#[test]
fn faulty_paths_are_refused() {
    for path in [
        "",
        "$.",
        "$..",
        "$[",
        "$[]",
        "$[1",
        "$[-]",
        "$[a]",
        "$['a]",
        "$.a]",
        "$.a b",
        "$[?(@.a]",
        "$[?(1)]",
        "$[?(@.a = 1)]",
        "$[?(@ =~ '(')]",
        "$[?(@ =~ '(a{999}){999}')]",
    ] {
        assert!(Path::parse(path).is_err(), "{path}");
    }
}

#[test]
fn paths_have_limits() {
    let error = |path: String| Path::parse(path).unwrap_err().to_string();
    for opening in ["(", "!", "@[?"] {
        assert!(error(format!("$[?{}", opening.repeat(10_000))).contains("32 levels"));
    }
    assert!(error(".a".repeat(40_000)).contains("64 KiB"));
    assert!(error(format!("$[?{}@]", "@=~'a'&&".repeat(17))).contains("16 regular"));

    let case = Case::with(&format!(
        "{}{}{}",
        "[".repeat(40),
        array_of(1500, |_| "1".into()),
        "]".repeat(40)
    ));
    assert_eq!(
        case.get(&format!("${}[0]{}", "[?@".repeat(32), "]".repeat(32))).unwrap().len(),
        3081
    );
    let explosive = format!("${}{}..x", "[0]".repeat(27), "[0,0]".repeat(13));
    assert!(case.get(&explosive).unwrap_err().to_string().contains("too often"));
}

#[test]
fn no_write_makes_a_document_too_deep() {
    let nested = |levels| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
    let is_too_deep = |error: ferrokit_module::Refusal| error.to_string().contains("128 levels");
    let case = Case::with(r#"{"a":[]}"#);
    assert!(is_too_deep(case.set("$", &nested(129)).unwrap_err()));
    assert!(is_too_deep(case.set("$.a", &nested(128)).unwrap_err()));
    assert!(is_too_deep(case.set("$.new", &nested(128)).unwrap_err()));
    let path = Path::parse("$.a").unwrap();
    let values = [Value::parse(nested(127)).unwrap()];
    let appended = case.run(async |db| json::append_elements(db, KEY, &path, &values).await);
    assert!(is_too_deep(appended.unwrap_err()));
    let patch = Value::parse(nested(128)).unwrap();
    assert!(is_too_deep(
        case.run(async |db| json::merge(db, KEY, &path, &patch).await).unwrap_err()
    ));
    assert!(case.set("$.a", &nested(127)).unwrap());
}

#[test]
fn no_path_causes_a_panic() {
    let case = Case::with(SHOP);
    let tokens = r#"\.|\.\.|\[|\]|\[\?|\*|@|\$|,|:|-|1|9{20}|items|digits|'a'|"|\\|\(|\)|!|==|<|=~|&&| |é|~| \+ | in |\.sum\(\)|\.append\(|count\("#;
    let paths = prop::string::string_regex(&format!(r"\$?({tokens}){{0,12}}")).unwrap();
    proptest!(ProptestConfig::with_cases(2000), |(path in paths)| {
        fuzz_path(path.as_bytes());
        _ = case.get(&path);
    });
}
