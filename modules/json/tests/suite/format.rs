//! The stored form and the payloads of DUMP, which later versions must still read.

use ferrokit_json::Json;
use ferrokit_module::Result;
use ferrokit_module::builtin::RestoreOptions;
use ferrokit_module::store::Store;
use ferrokit_module::types::{PayloadWriter, TypeName, ValueReader, ValueType};
use ferrokit_storage::sim::SimMachine;

use crate::{Case, KEY};

/// Stores a state and entries as they are.
fn planted(state: &[u8], entries: &[(&[u8], &[u8])]) -> Case {
    let case = Case::open("memory:", SimMachine::new(1));
    let plant = case.run(async |db| {
        let mut value = db.write_value::<Json>(KEY).await?;
        value.set_state(state);
        for (key, bytes) in entries {
            value.tree_put(key, bytes).await?;
        }
        value.commit("plant").await
    });
    plant.unwrap();
    case
}

#[test]
fn a_whole_document_of_the_first_format_is_read() {
    let state = b"\x01\x22\x25\x01a\x21\x1b\x00\x01\x02\x08\x09\xff\x0a\x2c\x01\
                  \x03\0\0\0\0\0\0\xf8\x3f\x04\0\0\0\0\0\0\0\x80\x01b\x20\x02\xc3\xa9";
    let text = r#"{"a":[null,false,true,0,-1,300,1.5,9223372036854775808],"b":"é"}"#;
    assert_eq!(planted(state, &[]).get(".").unwrap(), text);
    let written =
        Case::with(text).run(async |db| Ok(db.read_value::<Json>(KEY).await?.state().to_vec()));
    assert_eq!(written.unwrap(), state);
}

#[test]
fn a_split_document_of_the_first_format_is_read_and_changed() {
    let state = b"\x02\0\0\0\0\0\x07\x07\x10\0\0\x24\x15\x01\
                  \0\0\0\0\0\x00\x01\0\0\0\0\0\0\0\0\x01\x02\0\0\0";
    let case = planted(
        state,
        &[
            (b"\0\0\0\0\0\x00", b"\x23\x0a\0\0\0\0\0\x02\xa1\x0f\0\0"),
            (b"\0\0\0\0\0\x01", b"\x09\x07\x25\x0a\0\0\0\0\0\x03\x02\0\0\0"),
            (b"\0\0\0\0\0\x02\0\0\0\x00", &[b'x'; 4000]),
            (b"\0\0\0\0\0\x02\0\0\0\x01", b"y"),
            (b"\0\0\0\0\0\x03a", b"\0\0\0\0\0\x06\x02"),
            (b"\0\0\0\0\0\x03b", b"\0\0\0\0\0\x05\x21\xff\x02\0\0\0\x00\x00"),
        ],
    );
    let text = format!(r#"["{}y",7,{{"b":[null,null],"a":true}}]"#, "x".repeat(4000));
    assert_eq!(case.get(".").unwrap(), text);
    case.set("$[2].aa", "1").unwrap();
    assert_eq!(case.get("$[2].*").unwrap(), "[[null,null],true,1]");
}

#[test]
fn a_later_format_and_a_missing_entry_are_errors() {
    assert!(planted(b"\x03\x00", &[]).get("$").unwrap_err().to_string().contains("later version"));
    let dangling = planted(b"\x02\0\0\0\0\0\x01\x09\0\0\0\x25\x0a\0\0\0\0\0\0\x02\0\0\0", &[]);
    assert!(dangling.get("$").unwrap_err().to_string().contains("damaged"));
}

/// Writes its state as the one string of a payload, as another server's module might.
struct Foreign<const VERSION: u16>;

impl<const VERSION: u16> ValueType for Foreign<VERSION> {
    const NAME: TypeName = Json::NAME;
    const PAYLOAD_VERSION: u16 = VERSION;

    async fn dump(&self, value: &mut ValueReader<'_>, payload: &mut PayloadWriter) -> Result<()> {
        payload.bytes(value.state());
        Ok(())
    }
}

fn payload_of<const VERSION: u16>(text: &str) -> Vec<u8> {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let mut store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    store.register_type(Foreign::<VERSION>).unwrap();
    let dumped = Case { store, host, machine }.run(async |db| {
        let mut value = db.write_value::<Foreign<VERSION>>(KEY).await?;
        value.set_state(text.as_bytes());
        value.commit("set").await?;
        db.dump(KEY).await
    });
    dumped.unwrap().unwrap()
}

#[test]
fn a_payload_is_the_text_of_the_document_with_version_3() {
    let case = Case::with("0");
    let options = RestoreOptions { replaces: true, ..Default::default() };
    let restore = |payload: Vec<u8>| case.run(async |db| db.restore(KEY, &payload, &options).await);
    restore(payload_of::<3>(r#"{"b": 1.0, "a": [2]}"#)).unwrap();
    for refused in [
        payload_of::<0>("1"),
        payload_of::<4>("1"),
        payload_of::<3>("[1"),
        payload_of::<3>(&"[".repeat(100_000)),
    ] {
        restore(refused).unwrap_err();
    }
    let dumped = case.run(async |db| db.dump(KEY).await).unwrap().unwrap();
    assert_eq!(dumped, payload_of::<3>(r#"{"b":1.0,"a":[2]}"#));
}
