//! The operators and functions of paths, and writes whose matches lie within each other.

use ferrokit_json::{self as json, Arithmetic, Number, Path, Value};
use ferrokit_module::{Db, Result};

use crate::{Case, KEY, array_of};

const DOCUMENT: &str = r#"{"a":7,"b":-2.5,"name":"Zoë","a~":1,"size":4,"digits":[3,1,2],"none":[],
    "box":{"w":1,"h":2},"most":9223372036854775807,
    "items":[{"id":1,"tags":["x","y"],"text":"tea"},{"id":2,"tags":["y","z"],"text":"steam"},
             {"id":3,"tags":[],"text":""}]}"#;

#[test]
fn a_path_computes_values() {
    let case = Case::with(DOCUMENT);
    for (path, expected) in [
        ("$.a + 1", "[8]"),
        ("$.a+1", "[]"),
        ("$.a - 1 - 2", "[4]"),
        ("1 + $.a * 2 % 4", "[3]"),
        ("($.a + 1) / 2", "[4.0]"),
        ("-$.a * +$.b", "[17.5]"),
        ("$.a / 0", "[]"),
        ("$.a % 0", "[]"),
        ("$.name + 1", "[]"),
        ("$.most + 1", "[9.223372036854776e+18]"),
        ("$.b * 1e308", "[]"),
        ("($.digits)", "[[3,1,2]]"),
        ("$.name.length()", "[3]"),
        ("length($.box)", "[2]"),
        ("$.a.length()", "[]"),
        ("length($.box, 1)", "[]"),
        ("count($..id)", "[3]"),
        ("$.absent.count()", "[0]"),
        ("value($.a)", "[7]"),
        ("value($..id)", "[]"),
        ("$['box']~", r#"["w","h"]"#),
        ("$['digits']~", "[]"),
        ("$.a~", "[1]"),
        ("$.items[0,1].keys().count()", "[6]"),
        ("$.box.keys().last()", r#"["h"]"#),
        ("$.b.abs()", "[2.5]"),
        ("$.b.ceiling() * 10 + $.b.floor()", "[-23.0]"),
        ("$.a.floor()", "[7]"),
        ("concat($.name, '!', $.items[0].text)", r#"["Zoë!tea"]"#),
        ("concat($.name, $.a)", "[]"),
        ("$.digits.first()", "[3]"),
        ("$.digits.last()", "[2]"),
        ("$.digits.index(-2.9)", "[1]"),
        ("$.digits.index(3)", "[]"),
        ("$.digits.min()", "[1]"),
        ("$.digits.max()", "[3]"),
        ("$.digits.sum()", "[6]"),
        ("$.digits.avg()", "[2.0]"),
        ("0 * $.a + stddev([2,4,4,4,5,5,7,9])", "[2.0]"),
        ("$.box.*.stddev()", "[0.5]"),
        ("$..id.sum()", "[6]"),
        ("$.none.sum()", "[]"),
        ("$.items.sum()", "[]"),
        ("$.digits.append($.a, $.box.*)", "[3,1,2,7,[1,2]]"),
        ("$.digits.append($.absent)", "[]"),
        ("$.items[?@.id > 2].id.append(null)", "[3,null]"),
        ("$.name.match('Z.*')", "[true]"),
    ] {
        assert_eq!(case.get(path).unwrap(), expected, "{path}");
    }
}

#[test]
fn a_filter_has_operators_and_functions() {
    let case = Case::with(DOCUMENT);
    for (filter, ids) in [
        ("@.id + 1 == 3", "[2]"),
        ("(@.id + 1) * 2 == $.size", "[1]"),
        ("(@.id > 1) && (@.text)", "[2,3]"),
        ("-@.id < -2", "[3]"),
        ("@.id / 0 == 1", "[]"),
        ("!!@.tags[0]", "[1,2]"),
        ("@.id in [1, 3.0]", "[1,3]"),
        ("@.id nin [1]", "[2,3]"),
        ("'z' in @.tags", "[2]"),
        ("@.id in $.box.*", "[1,2]"),
        ("@.id in $.a", "[]"),
        ("@.id nin $.a", "[1,2,3]"),
        (r#"@.tags subsetof ["y","x"]"#, "[1,3]"),
        (r#"@.tags anyof ["z","w"]"#, "[2]"),
        (r#"@.tags noneof ["z"]"#, "[1,3]"),
        (r#"@.text noneof ["z"]"#, "[]"),
        ("@.text size 3.9", "[1]"),
        ("@.tags sizeof 2", "[1,2]"),
        ("@~ size 3", "[1,2,3]"),
        ("@.text empty true", "[3]"),
        ("@.tags empty false", "[1,2]"),
        ("@.id empty false", "[]"),
        ("length(@.text) > 3", "[2]"),
        ("@.tags.first() == 'y'", "[2]"),
        ("count(@.tags.*) == 0", "[3]"),
        ("match(@.text, 'tea|s')", "[1]"),
        ("search(@.text, 'tea') && !match(@.text, 'tea')", "[2]"),
        ("search(@.text, '(')", "[]"),
    ] {
        assert_eq!(case.get(&format!("$.items[?{filter}].id")).unwrap(), ids, "{filter}");
    }
}

#[test]
fn functions_look_into_long_values() {
    let numbers = array_of(3000, |number| number.to_string());
    let case = Case::with(&format!(r#"{{"n":{numbers},"t":"{}"}}"#, "é".repeat(5000)));
    assert_eq!(case.get("$.n.sum() + $.n.last()").unwrap(), "[4501499]");
    assert_eq!(case.get("concat($.t, $.t).length()").unwrap(), "[10000]");
    assert_eq!(case.get("$.n.append($.*).last().first().length()").unwrap(), "[3000]");
}

#[test]
fn expressions_have_limits_and_name_nothing_to_change() {
    for path in
        ["$.a +", "$['box']~.w", "$['box']~~", "$.box.keys()~", "$.a.unknown()", "$.a + @.b"]
    {
        assert!(Path::parse(path).is_err(), "{path}");
    }
    for opening in ["(", "- ", "abs("] {
        let refusal = Path::parse(format!("$.a + {}", opening.repeat(10_000))).unwrap_err();
        assert!(refusal.to_string().contains("32 levels"), "{opening}: {refusal}");
    }
    let refusal = Path::parse(format!("$.a{}", ".abs()".repeat(33))).unwrap_err();
    assert!(refusal.to_string().contains("32 calls"), "{refusal}");

    let case = Case::with(DOCUMENT);
    let deepest = format!("{}$.a{}{}", "abs(".repeat(32), ".abs()".repeat(32), ")".repeat(32));
    // Unoptimized, this takes the 2 MiB that a test has.
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(4 << 20);
        let check = || assert_eq!(Case::with(DOCUMENT).get(&deepest).unwrap(), "[7]");
        thread.spawn_scoped(scope, check).unwrap();
    });
    assert_eq!(case.get(&format!("$.a{}", " + 1".repeat(10_000))).unwrap(), "[10007]");
    let path = Path::parse("$.a + 1").unwrap();
    assert!(case.set(path.text(), "1").unwrap_err().to_string().contains("computes"));
    assert!(case.run(async |db| json::delete(db, KEY, &path).await).is_err());
    assert_eq!(case.get("$.a").unwrap(), "[7]");
}

/// The document after a change of all that a path selects.
fn changed<T>(
    document: &str,
    path: &str,
    change: impl AsyncFnOnce(&mut Db<'_>, &Path) -> Result<T>,
) -> String {
    let case = Case::with(document);
    case.run(async |db| change(db, &Path::parse(path)?).await).unwrap();
    case.get(".").unwrap()
}

#[test]
fn a_patch_reaches_matches_within_matches() {
    for (patch, expected) in [
        (r#"{"seen":1}"#, r#"{"r":{"by":1,"r":{"by":2,"r":{"seen":1},"seen":1},"seen":1}}"#),
        (r#"{"by":null}"#, r#"{"r":{"r":{"r":{}}}}"#),
        (r#"{"r":null}"#, r#"{"r":{"by":1}}"#),
        ("[5]", r#"{"r":[5]}"#),
    ] {
        let patch = Value::parse(patch).unwrap();
        let merge = async |db: &mut Db<'_>, path: &Path| json::merge(db, KEY, path, &patch).await;
        assert_eq!(changed(r#"{"r":{"by":1,"r":{"by":2,"r":3}}}"#, "$..r", merge), expected);
    }
}

#[test]
fn every_other_change_reaches_them_too() {
    const NESTED: &str = r#"[[1,[true,["a",2]]]]"#;
    let nine = &[Value::parse("9").unwrap()];
    let one = Number::Integer(1);
    let results = [
        changed(NESTED, "$..*", async |db, it| json::append_elements(db, KEY, it, nine).await),
        changed(NESTED, "$..*", async |db, it| json::insert(db, KEY, it, 0, nine).await),
        changed(NESTED, "$..*", async |db, it| json::pop(db, KEY, it, 0).await),
        changed(NESTED, "$..*", async |db, it| json::trim(db, KEY, it, 1, 1).await),
        changed(NESTED, "$..*", async |db, it| json::toggle(db, KEY, it).await),
        changed(NESTED, "$..*", async |db, it| json::append_text(db, KEY, it, "b").await),
        changed(NESTED, "$..*", async |db, it| {
            json::calculate(db, KEY, it, Arithmetic::Add, one).await
        }),
        changed(NESTED, "$[0]..[0]", async |db, it| json::delete(db, KEY, it).await),
        changed(NESTED, "$..[1]", async |db, it| json::clear(db, KEY, it).await),
    ];
    let expected = [
        r#"[[1,[true,["a",2,9],9],9]]"#,
        r#"[[9,1,[9,true,[9,"a",2]]]]"#,
        "[[[[2]]]]",
        "[[[[2]]]]",
        r#"[[1,[false,["a",2]]]]"#,
        r#"[[1,[true,["ab",2]]]]"#,
        r#"[[2,[true,["a",3]]]]"#,
        "[[[[2]]]]",
        "[[1,[]]]",
    ];
    assert_eq!(results, expected);
}
