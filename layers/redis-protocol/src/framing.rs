//! Whether encoded bytes are exactly one reply.

use crate::integer::parse_integer;

/// Whether `bytes` are one whole reply of either protocol, with all its elements and nothing more.
pub fn is_one_reply(bytes: &[u8]) -> bool {
    skip_reply(bytes).is_some_and(<[u8]>::is_empty)
}

/// The bytes behind the first reply.
fn skip_reply(mut bytes: &[u8]) -> Option<&[u8]> {
    let mut missing: usize = 1;
    while missing > 0 {
        let (kind, rest) = bytes.split_first()?;
        let (line, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'\r')?);
        bytes = rest.strip_prefix(b"\r\n")?;
        missing -= 1;
        // A length of -1 is a null.
        let Some(len) = parse_integer(line).and_then(|len| usize::try_from(len).ok()) else {
            continue;
        };
        match kind {
            b'$' | b'=' | b'!' => bytes = bytes.get(len..)?.strip_prefix(b"\r\n")?,
            b'*' | b'~' | b'>' => missing = missing.checked_add(len)?,
            b'%' => missing = missing.checked_add(len.checked_mul(2)?)?,
            _ => {}
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_whole_only_with_its_last_byte() {
        let reply = b"*5\r\n:7\r\n$3\r\n\r\n*\r\n$-1\r\n%1\r\n+a\r\n*0\r\n_\r\n";
        assert!(is_one_reply(reply));
        assert!((0..reply.len()).all(|len| !is_one_reply(&reply[..len])));
        assert!(!is_one_reply(b"+OK\r\n+OK\r\n"));
    }
}
