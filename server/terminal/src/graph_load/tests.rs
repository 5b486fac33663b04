//! From files to the text of the queries. The server's tests run those queries.

#![expect(clippy::disallowed_methods, reason = "the tool reads real files")]

use super::*;
use crate::client::Value;

/// The queries for files such as `("nodes P", bytes)`, a row at a time. Node IDs count from 101.
fn queries(files: &[(&str, &[u8])], flags: &str) -> std::result::Result<Vec<String>, String> {
    let directory = tempfile::tempdir().unwrap();
    let prefix = format!("{}/", directory.path().display());
    let mut words =
        Vec::from_iter(format!("g --batch 1 {flags}").split_whitespace().map(Into::into));
    for (name, bytes) in files {
        let (kind, label) = name.split_once(' ').unwrap();
        let path = format!("{prefix}{label}.csv");
        std::fs::write(&path, bytes).unwrap();
        words.extend([format!("--{kind}").into(), path.into()]);
    }
    let job = Job::parse(Arguments::new(words), &mut Options::default()).unwrap().unwrap();
    let bar = ProgressBar::hidden();
    let checked = check::check(&job, &bar).map_err(|it| it.to_string().replace(&prefix, ""))?;
    let mut sent = Vec::new();
    let mut query = |text: &str| {
        sent.push(text.to_owned());
        let number = if text.ends_with("id(n)") { 100 + sent.len() as i64 } else { 1 };
        let row = Value::Array(vec![Value::Integer(number)]);
        Ok(Value::Array(vec![Value::Null, Value::Array(vec![row])]))
    };
    Loader::new(&job, &mut query).load(&checked, &bar).unwrap();
    Ok(sent)
}

fn rows(files: &[(&str, &[u8])], flags: &str) -> String {
    let all = queries(files, flags).unwrap();
    all.iter().map(|it| &it["CYPHER rows=[".len()..it.rfind("] UNWIND").unwrap()]).collect()
}

fn utf16(text: &str, split: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(split).collect()
}

#[test]
fn every_way_to_save_a_file_gives_the_same_queries() {
    let plain = "id,name\n1,Zoë €\n2,Bo\n";
    assert_eq!(rows(&[("nodes P", plain.as_bytes())], ""), r#"[1,"Zoë €"][2,"Bo"]"#);
    let expected = queries(&[("nodes P", plain.as_bytes())], "");
    let marked = format!("\u{feff}{plain}");
    let mut variants = vec![
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        utf16(plain, u16::to_le_bytes),
        marked.into(),
        b"id,name\n1,Zo\xeb \x80\n2,Bo".into(),
        "\n\"id\",\"name\"\n\"1\", \"Zoë €\" \n2,Bo".into(),
        format!("sep=~\n{}", plain.replace(',', "~")).into(),
    ];
    variants.extend([";", "\t", "|", " , "].map(|it| plain.replace(',', it).into()));
    variants.extend(["\r\n", "\r", "\n\n,\n", ",,\n"].map(|it| plain.replace('\n', it).into()));
    for bytes in variants {
        assert_eq!(queries(&[("nodes P", &bytes)], ""), expected, "{}", bytes.escape_ascii());
    }
}

#[test]
fn a_character_may_span_two_reads() {
    let long = "😀".repeat(20_000);
    let text = format!("id\n{long}");
    for bytes in [utf16(&text, u16::to_le_bytes), text.into()] {
        assert!(rows(&[("nodes P", &bytes)], "") == format!("[\"{long}\"]"));
    }
}

#[test]
fn a_column_gets_the_type_that_loses_nothing() {
    for (first, second, expected) in [
        ("-1", "", "[-1][null]"),
        ("1", "2.5", "[1.0][2.5]"),
        ("1.234", "1e-07", "[1.234][1e-7]"),
        ("TRUE", "false", "[true][false]"),
    ] {
        let text = format!("_id;x\na;{first}\nb;{second}");
        assert_eq!(rows(&[("nodes P", text.as_bytes())], ""), expected);
    }
    for pair in [
        "1 007",
        "1 +49",
        "1 true",
        "1 12E3",
        "1 -inf",
        "1 1.234",
        "1 1,5",
        "1 99999999999999999999",
        "0.5 9007199254740993",
    ] {
        let (first, second) = pair.split_once(' ').unwrap();
        let text = format!("_id;x\na;{first}\nb;{second}");
        assert_eq!(rows(&[("nodes P", text.as_bytes())], ""), format!("[{first:?}][{second:?}]"));
    }
}

#[test]
fn text_stays_text() {
    let sent = queries(&[("nodes A:B`", b"a`}\n\" \\\"\"]],\n\"")], "").unwrap();
    let clauses = "UNWIND $rows AS row CREATE (n:`A`:`B``` {`a``}`: row[0]}) RETURN id(n)";
    assert_eq!(sent, [format!("CYPHER rows=[[\" \\\\\\\"]],\n\"]] {clauses}")]);
}

#[test]
fn titles_and_options_overrule_the_guesses() {
    let typed = br"a:STRING;k:ID;:IGNORE;b:int;c:ARRAY
        1;2;3;04;[1, 'it\'s', [f(), '']]";
    assert_eq!(rows(&[("nodes P", typed)], ""), r#"["1","2",4,[1,"it's",["f()",""]]]"#);
    let flags = "--id-type integer --separator ; --encoding latin-1";
    assert_eq!(rows(&[("nodes P", "k:ID;a,b\n1;é".as_bytes())], flags), r#"[1,"Ã©"]"#);
}

#[test]
fn edges_find_their_ends() {
    let load =
        |edges| [("edges E", edges), ("nodes P", &b":ID\n1\n01"[..]), ("nodes Q", b":ID(N)\n1\n2")];
    assert_eq!(rows(&load(b"a,b,w\n01,2,7"), ""), "[][][][][102,104,7]");
    assert_eq!(rows(&load(b"w,Target,Source\n7,01,2"), ""), "[][][][][104,102,7]");
    assert_eq!(rows(&load(b":END_ID(P),:START_ID(N)\n1,1"), ""), "[][][][][103,101]");
    for (edges, start) in [
        ("a,b\n1,2", "E.csv:2: both N and P have the ID '1'"),
        ("a,b\n2,3", "E.csv:2: no node has the ID '3'"),
        (":START_ID(P),:END_ID\n2,2", "E.csv:2: no node of P has"),
        (":START_ID,b\n2,2", "E.csv:1: the header needs :START_ID and :END_ID"),
    ] {
        let error = queries(&load(edges.as_bytes()), "").unwrap_err();
        assert!(error.starts_with(start), "{error}");
    }
}

#[test]
fn the_check_names_file_and_line() {
    let deep = format!("a:ARRAY\n{}{}", "[".repeat(17), "]".repeat(17));
    for (bytes, start) in [
        (&b""[..], "1: the file is empty"),
        (b"1,Ann", "1: the first row must name"),
        (b"a,b;c", "1: the separator is unclear"),
        (b"a,a", "1: two columns"),
        (b"a,:LABEL", "1: the title ':LABEL'"),
        (b"PK\x03\x04\0", "1: a zero byte"),
        (b"a,b\r\n1,\"x\r\ny\"\r\n\r\n1,z", "5: an earlier node"),
        (b"a,b\n1,\"x\n2,y\n", "2: a quote is never closed"),
        (b"a,b\n1,\"x\"y", "2: text follows"),
        (b"a,b\n1", "2: the row has 1"),
        (b"People\na;b\n1;2", "2: the row has 2"),
        (b",b\n1,2", "2: column 1 has no title"),
        (b"a,b\n,2", "2: the node has no ID"),
        (b"a:INT\n1.5", "2: '1.5' in the column 'a' is no INTEGER"),
        (b"a:ARRAY\n[1] x", "2: '[1] x' in"),
        (deep.as_bytes(), "2: '[[["),
        (b"a\n\xc3\xa9\n\xe8", "3: this is not valid UTF-8"),
        (b"a\n\xe8\n\xc3\xa9", "3: this is UTF-8, but"),
        (b"a\0\n\0b", "2: this is not valid UTF-16"),
    ] {
        let error = queries(&[("nodes P", bytes)], "").unwrap_err();
        assert!(error.starts_with(&format!("P.csv:{start}")), "{error}");
    }
}
