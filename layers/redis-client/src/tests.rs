use std::io::{self, ErrorKind};

use tokio::io::{AsyncWriteExt, BufWriter, DuplexStream, duplex};

use super::*;

fn read_value(mut wire: &[u8], bytes_max: usize) -> io::Result<Value> {
    blocking::receive(&mut wire, &mut Decoder::new(1 << 20), |it| it.value(bytes_max))
}

fn failure(wire: &[u8]) -> String {
    read_value(wire, 1 << 21).unwrap_err().to_string()
}

/// Gives the decoder one byte at a time. Only the last may complete something.
fn trickle<T>(decoder: &mut Decoder, wire: &[u8], take: fn(&mut Decoder) -> Result<T, Fault>) -> T {
    for mut byte in wire.chunks(1) {
        assert_eq!(take(decoder).err(), Some(Fault::Incomplete));
        decoder.read_from(&mut byte).unwrap();
    }
    take(decoder).unwrap()
}

/// A connection to a server that has sent this.
async fn answered(wire: &[u8]) -> (Connection<DuplexStream>, DuplexStream) {
    let (stream, mut server) = duplex(1 << 20);
    server.write_all(wire).await.unwrap();
    (Connection { stream, decoder: Decoder::new(usize::MAX) }, server)
}

#[test]
fn a_reply_is_whole_only_with_its_last_byte() {
    let wire = b"*8\r\n:-7\r\n$2\r\n\r\n\r\n*-1\r\n%1\r\n+a\r\n#t\r\n\
                 |1\r\n+b\r\n_\r\n,1.5\r\n=5\r\ntxt:c\r\n!1\r\nd\r\n~0\r\n";
    let value = Value::Array(vec![
        Value::Integer(-7),
        Value::Bulk(b"\r\n".into()),
        Value::Null,
        Value::Map(vec![Value::Status(b"a".into()), Value::Boolean(true)]),
        Value::Double(b"1.5".into()),
        Value::Verbatim(b"c".into()),
        Value::Error(b"d".into()),
        Value::Set(Vec::new()),
    ]);
    assert_eq!(read_value(wire, 1000).unwrap(), value);
    for len in 0..wire.len() {
        assert_eq!(read_value(&wire[..len], 1000).unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }
    let decoder = &mut Decoder::new(100);
    for _ in 0..5 {
        assert_eq!(trickle(decoder, wire, |it| it.value(1000)), value);
        assert_eq!(trickle(decoder, wire, |it| it.reply(1000)), wire);
        assert_eq!(trickle(decoder, b"\n", Decoder::line), "");
        assert_eq!(trickle(decoder, b"$EOF:x\r\n", Decoder::line), "$EOF:x");
    }
}

#[test]
fn malformed_replies_are_refused() {
    for wire in ["$-2\r\n", "$1\r\nab\r\n", ":1x\r\n", "#x\r\n", "+a\n", "=1\r\na\r\n"] {
        assert_eq!(failure(wire.as_bytes()), "a reply is malformed", "{wire:?}");
    }
    for wire in ["HTTP/1.1", "HTTP/1.1\r\n", "\n"] {
        assert_eq!(failure(wire.as_bytes()), "the server does not speak the Redis protocol");
    }
}

#[test]
fn size_and_depth_have_bounds() {
    assert_eq!(failure(b"$9223372036854775807\r\n"), "a reply is too large");
    for kind in ['%', '|'] {
        let endless = format!("{kind}9223372036854775807\r\n{}", "_\r\n".repeat(100_000));
        assert_eq!(failure(endless.as_bytes()), "a reply is too large");
    }
    assert_eq!(failure(&vec![b'+'; 2 << 20]), "a line has no end");
    for level in ["*1\r\n", "|0\r\n"] {
        assert_eq!(failure(level.repeat(1000).as_bytes()), "a reply is nested too deeply");
    }
    let announced = read_value(b"$9223372036854775807\r\n", usize::MAX);
    assert_eq!(announced.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

/// It would take many minutes if each byte made the decoder start again.
#[test]
fn a_slow_reply_takes_linear_time() {
    let text = "x".repeat(500_000);
    let wire = format!("*100002\r\n{}+{text}\r\n$500000\r\n{text}\r\n", "_\r\n".repeat(100_000));
    let reply = trickle(&mut Decoder::new(usize::MAX), wire.as_bytes(), |it| it.reply(usize::MAX));
    assert!(reply == wire.as_bytes());
}

#[tokio::test]
async fn a_pipeline_may_be_longer_than_all_buffers() {
    let words = (0..300).map(|number| vec![number as u8; number * number % 701]);
    let each = Vec::from_iter(words.map(|word| Requests::of(&[&word]).bytes));
    let requests = Requests { bytes: each.concat(), count: each.len() };
    for read_bytes in [1, 7, 100, 5000] {
        let (stream, server) = duplex(500);
        let (mut input, mut output) = tokio::io::split(server);
        tokio::spawn(async move { tokio::io::copy(&mut input, &mut output).await });
        let decoder = Decoder::new(100).with_read_bytes(read_bytes);
        // Like TLS, it holds bytes back until a flush.
        let mut echo = Connection { stream: BufWriter::new(stream), decoder };
        assert_eq!(echo.ask(&requests, requests.bytes.len()).await.unwrap(), each);
        assert!(echo.is_silent());
        let wire = &mut requests.bytes.as_slice();
        for reply in &each {
            let read = blocking::receive(wire, &mut echo.decoder, |it| it.reply(reply.len()));
            assert_eq!(read.unwrap(), *reply);
        }
    }
}

#[tokio::test]
async fn replies_come_in_portions_and_outlast_a_failure() {
    let (mut connection, server) = answered(b":1\r\n:2\r\n-full\r\n").await;
    let mut replies = Vec::new();
    connection.ask_into(b"requests", 4, 100, 5, &mut replies).await.unwrap();
    assert_eq!(replies, [b":1\r\n", b":2\r\n"]);
    assert!(!connection.is_silent());
    drop(server);
    // The reply is there, but its request has not left.
    connection.ask_into(b"request", 1, 100, 100, &mut replies).await.unwrap_err();
    assert_eq!(replies[2], b"-full\r\n");
    assert!(!connection.is_silent());
}

#[tokio::test]
async fn replies_share_their_limit_and_a_push_is_none() {
    for (wire, fault) in [
        (":1\r\n:1234567\r\n", Some(Fault::TooLarge)),
        (":1\r\n+without an end", Some(Fault::TooLarge)),
        ("$13\r\n", Some(Fault::TooLarge)),
        (">1\r\n:1\r\n", None),
    ] {
        let (mut connection, _server) = answered(wire.as_bytes()).await;
        let asked = connection.ask(&Requests { bytes: Vec::new(), count: 2 }, 12).await;
        assert_eq!(Fault::of(&asked.unwrap_err()), fault, "{wire:?}");
    }
}

#[test]
fn a_login_is_an_array_of_strings() {
    let login = Url::split("rediss://ann:p@ss/word%3A%25@[::1]:7000/3").login().unwrap();
    let expected = b"*3\r\n$4\r\nAUTH\r\n$3\r\nann\r\n$11\r\np@ss/word:%\r\n";
    assert_eq!(Requests::of(&login.words()).bytes, expected);
}
