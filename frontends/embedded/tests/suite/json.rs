//! The handle of JSON documents.

use ferrokit::json::{Condition, Kind, Number};
use ferrokit::{ErrorKind, block_on};

#[test]
fn a_document_is_read_and_changed_by_paths() {
    let kv = ferrokit::blocking::open("memory:").unwrap();
    let document = kv.json("document");
    assert_eq!(document.get("$").unwrap(), None);
    assert!(document.set("$", r#"{"n":1,"on":true,"text":"a","list":[1,2]}"#).unwrap());
    assert!(!document.set_if("$.n", "5", Condition::IfAbsent).unwrap());
    assert_eq!(
        document.incr_by("$['n','on']", 2).unwrap(),
        [Ok(Number::Integer(3)), Err(Kind::Boolean)]
    );
    assert_eq!(document.toggle("$.on").unwrap(), [Ok(false)]);
    assert_eq!(document.append("$.text", "\"b").unwrap(), [Ok(3)]);
    assert_eq!(document.push("$.list", "3").unwrap(), [Ok(3)]);
    assert_eq!(document.insert("$.list", 0, "0").unwrap(), [Ok(4)]);
    assert_eq!(document.position("$.list", "2").unwrap(), [Ok(Some(2))]);
    assert_eq!(document.trim("$.list", 1, -1).unwrap(), [Ok(3)]);
    assert!(document.merge("$", r#"{"on":null,"more":{}}"#).unwrap());
    let text = document.get("$").unwrap().unwrap().to_json();
    assert_eq!(text, r#"{"n":3,"text":"a\"b","list":[1,2,3],"more":{}}"#);

    assert_eq!(document.set("$[", "1").unwrap_err().kind(), ErrorKind::Refused);
    kv.set("string", "1").unwrap();
    assert_eq!(kv.json("string").get("$").unwrap_err().kind(), ErrorKind::WrongType);
    assert_eq!(document.remove("$").unwrap(), 1);
    assert_eq!(document.select("$").unwrap(), []);
}

#[test]
fn a_transaction_commits_or_discards_the_changes_of_a_document() {
    block_on(async {
        let kv = ferrokit::open("memory:").await.unwrap();
        kv.json("document").set("$", &format!("{:?}", [7; 5000])).await.unwrap();
        for (commits, len) in [(false, 5000), (true, 4999)] {
            let mut transaction = kv.transaction(["document"]).await;
            transaction.json("document").pop("$", 2500).await.unwrap();
            if commits {
                transaction.commit().await.unwrap();
            }
            assert_eq!(kv.json("document").lengths("$", Kind::Array).await.unwrap(), [Ok(len)]);
        }
    });
}

#[test]
fn serde_types_go_in_and_come_out() -> ferrokit::Result<()> {
    let document = ferrokit::blocking::open("memory:")?.json("document");
    assert_eq!(document.get_as::<u8>("$")?, None);
    let value = ("a \"text\"".to_owned(), u64::MAX, i64::MIN, 0.1 + 0.2, vec![2]);
    document.set_from("$", &value)?;
    assert_eq!(document.get_as("$")?, Some(value));
    assert!(!document.set_if_from("$[0]", "other", Condition::IfAbsent)?);
    document.push_from("$[4]", &3)?;
    document.insert_from("$[4]", 0, &0)?;
    document.merge_from("$[4][0]", &1)?;
    assert_eq!(document.select_as::<u8>("$[4][*]")?, [1, 2, 3]);
    assert_eq!(ferrokit::json::from_value::<u8>(&document.select("$[4][2]")?[0])?, 3);
    let error = document.get_as::<u8>("$[0]").unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Codec);
    assert!(error.to_string().contains("$[0] of \"document\""), "{error}");
    Ok(())
}
