//! [`Resp`]: the protocol of Redis, version 2.

use ferrokit_redis_client::{Token, push_count, push_request, push_word};

use super::protocol::{Decoded, LINE_BYTES_MAX, Malformed, Protocol, Reply, number};
use super::reader::malformed;

/// The protocol of Redis, Valkey and ferrokit.
#[derive(Debug, Clone, Copy)]
pub(super) struct Resp;

impl Resp {
    /// Appends a command whose words are separated by spaces. Each `?` takes the next argument.
    pub(super) fn write_line(command: &str, arguments: &[&[u8]], out: &mut Vec<u8>) {
        let mut arguments = arguments.iter().copied();
        push_count(out, command.split(' ').count());
        for word in command.split(' ') {
            let argument = if word == "?" { arguments.next() } else { None };
            push_word(out, argument.unwrap_or(word.as_bytes()));
        }
    }
}

impl Protocol for Resp {
    fn write_get(&self, key: &[u8], out: &mut Vec<u8>) {
        push_request(out, &[b"GET", key]);
    }

    fn write_set(&self, key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        push_request(out, &[b"SET", key, value]);
    }

    fn write_increment(&self, key: &[u8], out: &mut Vec<u8>) {
        push_request(out, &[b"INCR", key]);
    }

    fn write_set_many(&self, keys: usize, out: &mut Vec<u8>) -> bool {
        push_count(out, 1 + 2 * keys);
        push_word(out, b"MSET");
        true
    }

    fn write_pair(&self, key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        push_word(out, key);
        push_word(out, value);
    }

    fn decode<'a>(
        &self,
        bytes: &'a [u8],
        value_bytes_max: usize,
    ) -> Result<Option<Decoded<'a>>, Malformed> {
        let mut rest = bytes;
        let Token { kind, text, .. } = match Token::take(&mut rest, LINE_BYTES_MAX, value_bytes_max)
        {
            Ok(token) => token,
            Err(fault) => return malformed(fault).map_or(Ok(None), Err),
        };
        let reply = match kind {
            b'+' if text == b"OK" => Reply::Stored,
            b'-' => Reply::Error(text),
            b':' => Reply::Integer(number(text).ok_or(Malformed("a number that is none"))?),
            b'_' if bytes.starts_with(b"$") => Reply::Missing,
            b'$' => Reply::Value { key: None, value: text },
            _ => return Err(Malformed("a line of an unexpected kind")),
        };
        Ok(Some(Decoded { reply, bytes: bytes.len() - rest.len() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(write: impl FnOnce(&mut Vec<u8>)) -> String {
        let mut out = Vec::new();
        write(&mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn requests_are_arrays_of_bulk_strings() {
        let get = written(|out| Resp.write_get(b"key", out));
        assert_eq!(get, "*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n");
        let set = written(|out| Resp.write_set(b"k", b"value", out));
        assert_eq!(set, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nvalue\r\n");
        let increment = written(|out| Resp.write_increment(b"k", out));
        assert_eq!(increment, "*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n");
        let set_many = written(|out| {
            assert!(Resp.write_set_many(2, out));
            Resp.write_pair(b"a", b"1", out);
            Resp.write_pair(b"b", b"22", out);
        });
        assert_eq!(set_many, "*5\r\n$4\r\nMSET\r\n$1\r\na\r\n$1\r\n1\r\n$1\r\nb\r\n$2\r\n22\r\n");
    }

    #[test]
    fn a_reply_is_read_when_its_last_byte_is_there_and_not_before() {
        let value = |value| Reply::Value { key: None, value };
        for (text, reply) in [
            (&b"+OK\r\n"[..], Reply::Stored),
            (b"-ERR no\r\n", Reply::Error(b"ERR no")),
            (b":0\r\n", Reply::Integer(0)),
            (b":18446744073709551615\r\n", Reply::Integer(u64::MAX)),
            (b"$-1\r\n", Reply::Missing),
            (b"$0\r\n\r\n", value(b"")),
            (b"$4\r\n\r\n\r\n\r\n", value(b"\r\n\r\n")),
        ] {
            for cut in 0..text.len() {
                assert_eq!(Resp.decode(&text[..cut], 10), Ok(None), "{text:?} cut at {cut}");
            }
            let more = [text, b"+OK\r\n"].concat();
            let bytes = text.len();
            assert_eq!(Resp.decode(&more, 10), Ok(Some(Decoded { reply, bytes })));
        }
    }

    #[test]
    fn what_cannot_become_a_reply_is_refused_at_once() {
        for text in [
            &b"\r\n"[..],
            b"+OK\n",
            b"hello\r\n",
            b"*1\r\n",
            b":-1\r\n",
            b":\r\n",
            b":18446744073709551616\r\n",
            b"$x\r\n",
            b"$-2\r\n",
            b"$99999999999999999999\r\n",
            b"$11\r\n",
            b"$1\r\nabc",
        ] {
            assert!(Resp.decode(text, 10).is_err(), "{text:?}");
        }
        assert_eq!(Resp.decode(&[b'+'; 4095], 10), Ok(None));
        assert!(Resp.decode(&[b'+'; 4096], 10).is_err(), "an endless line");
    }
}
