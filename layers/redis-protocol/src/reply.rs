//! [`Reply`]: encodes replies in RESP2 or RESP3.

use std::ops::ControlFlow;

use ferrokit_work::{FREE_BYTES, Purpose, Reservation};

use crate::integer::push_integer;
use crate::score::push_score;

/// A buffer takes its length twice while it grows, and so does a value with its copy.
const RESERVED_PER_BYTE: usize = 2;
const FREE_LEN: usize = FREE_BYTES / RESERVED_PER_BYTE;
/// A longer buffer is freed once it is sent.
const KEPT_LEN_MAX: usize = 1 << 20;
/// The most that a header and a line end add to a string.
const FRAME_BYTES_MAX: usize = 32;

/// The version of the protocol that a client speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    /// RESP2, with which every client begins.
    #[default]
    Resp2,
    /// RESP3, after `HELLO 3`.
    Resp3,
}

/// An append-only buffer of replies with a size limit.
///
/// Beyond the limit nothing more is stored, and [`has_overflowed`](Self::has_overflowed) returns
/// true. The connection is closed then. A buffer also overflows if the server has no memory for it,
/// which only fails the command.
#[derive(Debug, Default)]
pub struct Reply {
    bytes: Vec<u8>,
    sent: usize,
    protocol: Protocol,
    limit_bytes: usize,
    has_overflowed: bool,
    memory: Reservation,
    /// The length that `memory` allows.
    reserved_len: usize,
    /// Up to this length, a write needs no look at the three fields above.
    checked_len: usize,
}

impl Reply {
    /// An empty buffer that holds at most `limit_bytes` unsent bytes.
    pub fn new(protocol: Protocol, limit_bytes: usize) -> Self {
        Self { protocol, limit_bytes, ..Self::default() }
    }

    /// Prepares an empty buffer for a connection.
    pub fn prepare(&mut self, protocol: Protocol, limit_bytes: usize) {
        self.bytes.clear();
        self.sent = 0;
        self.has_overflowed = false;
        self.protocol = protocol;
        self.set_limit(limit_bytes);
    }

    /// The protocol replies are written in.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Writes in another protocol from now on.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// The bytes that are not sent yet.
    #[inline]
    pub fn unsent(&self) -> &[u8] {
        self.bytes.get(self.sent..).unwrap_or_default()
    }

    /// Notes that `len` bytes were sent.
    pub fn mark_sent(&mut self, len: usize) {
        self.sent += len;
        if self.sent >= self.bytes.len() {
            self.bytes.clear();
            self.sent = 0;
            if self.reserved_len > KEPT_LEN_MAX {
                self.shrink_to(FREE_LEN);
            }
        } else if self.sent >= self.bytes.len() / 2 {
            // The buffer must not grow for a client that always leaves some bytes unread.
            self.bytes.drain(..self.sent);
            self.sent = 0;
        }
        self.renew_checked_len();
    }

    /// Whether a reply did not fit.
    pub fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    /// Notes that a reply did not fit.
    pub fn overflow(&mut self) {
        self.has_overflowed = true;
        self.checked_len = 0;
    }

    /// The capacity of the buffer.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    /// Frees memory beyond `capacity` bytes. The buffer must be empty.
    pub fn shrink_to(&mut self, capacity: usize) {
        self.bytes.shrink_to(capacity);
        self.memory.release();
        self.reserved_len = 0;
        self.renew_checked_len();
    }

    /// The current end, for [`rewind`](Self::rewind) and [`Self::since`].
    #[inline]
    pub fn mark(&self) -> usize {
        self.bytes.len()
    }

    /// Removes what was written since `mark`. None of it may have been sent.
    #[inline]
    pub fn rewind(&mut self, mark: usize) {
        self.bytes.truncate(mark);
    }

    /// The most unsent bytes.
    pub fn limit(&self) -> usize {
        self.limit_bytes
    }

    /// Changes the most unsent bytes.
    #[inline]
    pub fn set_limit(&mut self, limit_bytes: usize) {
        self.limit_bytes = limit_bytes;
        self.renew_checked_len();
    }

    /// Like [`rewind`](Self::rewind), and clears an overflow that happened since `mark`.
    pub fn recover(&mut self, mark: usize) {
        self.rewind(mark);
        self.has_overflowed = false;
    }

    /// What was written since `mark`.
    pub fn since(&self, mark: usize) -> &[u8] {
        self.bytes.get(mark..).unwrap_or_default()
    }

    /// Puts what `write` writes before all that was written since `mark`. So the header of an array
    /// can follow its elements, when their number is known.
    pub fn insert(&mut self, mark: usize, write: impl FnOnce(&mut Self)) {
        let end = self.mark();
        write(self);
        let written = self.mark() - end;
        self.bytes[mark..].rotate_right(written);
    }

    /// Tells a visitor to stop once the buffer has overflowed.
    pub fn while_it_fits(&self) -> ControlFlow<()> {
        if self.has_overflowed { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Appends encoded replies.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        if self.admit(bytes.len()) {
            self.bytes.extend_from_slice(bytes);
        }
    }

    /// `+OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// A status, such as `PONG`.
    pub fn status(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// An error, whose `text` begins with its code. Line breaks within the text become spaces.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text.trim_end_matches(['\r', '\n']).as_bytes());
    }

    /// A number.
    #[inline]
    pub fn integer(&mut self, number: i64) {
        self.header(b':', number);
    }

    /// A number that may need all 64 bits. Beyond 63, it is a big number, and in RESP2 a string.
    pub fn unsigned(&mut self, number: u64) {
        match (i64::try_from(number), self.protocol()) {
            (Ok(number), _) => self.integer(number),
            (Err(_), Protocol::Resp2) => self.bulk(number.to_string().as_bytes()),
            (Err(_), Protocol::Resp3) => self.raw(format!("({number}\r\n").as_bytes()),
        }
    }

    /// A length or count.
    pub fn count(&mut self, count: usize) {
        self.integer(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// A string of bytes.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        if self.admit(bytes.len()) {
            self.bytes.reserve(bytes.len() + 26);
            match bytes.len() {
                len @ ..10 => self.bytes.extend_from_slice(&[b'$', b'0' + len as u8, b'\r', b'\n']),
                len @ ..100 => {
                    let [tens, ones] = [len / 10, len % 10].map(|digit| b'0' + digit as u8);
                    self.bytes.extend_from_slice(&[b'$', tens, ones, b'\r', b'\n']);
                }
                len => self.len_header(b'$', len),
            }
            self.bytes.extend_from_slice(bytes);
            self.bytes.extend_from_slice(b"\r\n");
        }
    }

    /// A string, or null.
    pub fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// A floating-point number other than NaN. RESP2 sends it as a string.
    pub fn double(&mut self, number: f64) {
        self.printed_double(&format!("{number:?}"));
    }

    /// A floating-point number that the caller has printed.
    pub fn printed_double(&mut self, text: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => self.line(b',', text.as_bytes()),
        }
    }

    /// The score of a member of a sorted set. RESP2 sends it as a string.
    pub fn score(&mut self, score: f64) {
        if !self.admit(8) {
            return;
        }
        if self.protocol == Protocol::Resp3 {
            self.bytes.push(b',');
            push_score(&mut self.bytes, score);
        } else {
            // The score is printed in place, and its length is filled in afterwards.
            self.bytes.extend_from_slice(b"$0\r\n");
            let start = self.mark();
            push_score(&mut self.bytes, score);
            let len = (self.mark() - start) as u8;
            self.bytes[start - 3] += len % 10;
            if len >= 10 {
                self.bytes.insert(start - 3, b'0' + len / 10);
            }
        }
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// A score, or null.
    pub fn score_or_null(&mut self, score: Option<f64>) {
        match score {
            Some(score) => self.score(score),
            None => self.null(),
        }
    }

    /// A text for people, which RESP3 marks as such.
    pub fn verbatim(&mut self, text: &str) {
        if self.protocol == Protocol::Resp2 {
            self.bulk(text.as_bytes());
        } else if self.admit(text.len()) {
            self.len_header(b'=', text.len() + 4);
            self.bytes.extend_from_slice(b"txt:");
            self.bytes.extend_from_slice(text.as_bytes());
            self.bytes.extend_from_slice(b"\r\n");
        }
    }

    /// Null in place of a string.
    #[inline]
    pub fn null(&mut self) {
        self.raw(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Null in place of an array.
    pub fn null_array(&mut self) {
        self.raw(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// The header of an array. Its elements follow.
    pub fn array(&mut self, elements: usize) {
        self.len_header(b'*', elements);
    }

    /// The header of an array of pairs, which is flat in RESP2. Each begins with [`Self::pair`].
    pub fn pairs(&mut self, pairs: usize) {
        self.array(if self.protocol == Protocol::Resp2 { pairs * 2 } else { pairs });
    }

    /// The header of one of the [`pairs`](Self::pairs).
    pub fn pair(&mut self) {
        if self.protocol == Protocol::Resp3 {
            self.array(2);
        }
    }

    /// The header of a push, in RESP2 of an array. Its elements follow.
    pub fn push(&mut self, elements: usize) {
        match self.protocol {
            Protocol::Resp2 => self.len_header(b'*', elements),
            Protocol::Resp3 => self.len_header(b'>', elements),
        }
    }

    /// The header of a map, in RESP2 of an array of keys and values. They follow.
    pub fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.len_header(b'*', pairs * 2),
            Protocol::Resp3 => self.len_header(b'%', pairs),
        }
    }

    /// The header of a set, in RESP2 of an array. Its members follow.
    pub fn set(&mut self, members: usize) {
        match self.protocol {
            Protocol::Resp2 => self.len_header(b'*', members),
            Protocol::Resp3 => self.len_header(b'~', members),
        }
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        if self.admit(text.len()) {
            self.bytes.push(kind);
            self.bytes.extend(
                text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }),
            );
            self.bytes.extend_from_slice(b"\r\n");
        }
    }

    fn len_header(&mut self, kind: u8, len: usize) {
        self.header(kind, i64::try_from(len).unwrap_or(i64::MAX));
    }

    #[inline]
    fn header(&mut self, kind: u8, number: i64) {
        if !self.admit(0) {
            return;
        }
        if let 0..10 = number {
            return self.bytes.extend_from_slice(&[kind, b'0' + number as u8, b'\r', b'\n']);
        }
        self.bytes.push(kind);
        push_integer(&mut self.bytes, number);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Whether `len` more bytes, and a header, are within the limit.
    #[inline]
    fn admit(&mut self, len: usize) -> bool {
        let end = self.bytes.len() + len + FRAME_BYTES_MAX;
        end <= self.checked_len || self.admit_up_to(end)
    }

    #[cold]
    fn admit_up_to(&mut self, end: usize) -> bool {
        let fits = !self.has_overflowed && end - self.sent <= self.limit_bytes && self.reserve(end);
        self.has_overflowed = !fits;
        self.renew_checked_len();
        fits
    }

    fn reserve(&mut self, len: usize) -> bool {
        if len <= self.reserved_len.max(FREE_LEN) {
            return true;
        }
        let len = len.max(self.reserved_len + FREE_LEN.max(self.reserved_len / 8));
        let is_reserved = self.memory.cover(Purpose::Replies, RESERVED_PER_BYTE * len).is_ok();
        if is_reserved {
            self.reserved_len = len;
        }
        is_reserved
    }

    #[inline]
    fn renew_checked_len(&mut self) {
        let len_max = self.limit_bytes.saturating_add(self.sent);
        let reserved_len = self.reserved_len.max(FREE_LEN);
        self.checked_len = if self.has_overflowed { 0 } else { len_max.min(reserved_len) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(protocol: Protocol, write: impl Fn(&mut Reply)) -> String {
        let mut reply = Reply::new(protocol, 1 << 20);
        write(&mut reply);
        String::from_utf8(reply.unsent().to_vec()).unwrap()
    }

    #[test]
    fn each_protocol_has_its_own_nulls_maps_sets_and_texts() {
        let write = |reply: &mut Reply| {
            reply.null();
            reply.null_array();
            reply.map(2);
            reply.set(3);
            reply.verbatim("hi");
            reply.integer(-7);
            reply.bulk(b"a\r\n");
        };
        assert_eq!(
            written(Protocol::Resp2, write),
            "$-1\r\n*-1\r\n*4\r\n*3\r\n$2\r\nhi\r\n:-7\r\n$3\r\na\r\n\r\n"
        );
        assert_eq!(
            written(Protocol::Resp3, write),
            "_\r\n_\r\n%2\r\n~3\r\n=6\r\ntxt:hi\r\n:-7\r\n$3\r\na\r\n\r\n"
        );
    }

    #[test]
    fn a_score_is_a_string_or_a_double() {
        let write = |reply: &mut Reply| {
            reply.score(7.0);
            reply.score(-123_456_789.5);
        };
        assert_eq!(written(Protocol::Resp2, write), "$1\r\n7\r\n$12\r\n-123456789.5\r\n");
        assert_eq!(written(Protocol::Resp3, write), ",7\r\n,-123456789.5\r\n");
    }

    #[test]
    fn an_error_stays_on_its_line() {
        let write = |reply: &mut Reply| reply.error("ERR a\r\n+OK");
        assert_eq!(written(Protocol::Resp2, write), "-ERR a  +OK\r\n");
    }

    #[test]
    fn what_was_sent_takes_no_room_though_something_is_always_unsent() {
        let mut reply = Reply::new(Protocol::Resp2, 1 << 20);
        reply.raw(&[0; 100]);
        for number in 0..1000_u32 {
            reply.raw(&number.to_le_bytes().repeat(25));
            reply.mark_sent(99);
            reply.mark_sent(1);
            assert_eq!(reply.unsent(), number.to_le_bytes().repeat(25));
        }
        assert!(reply.capacity() < 1000, "{} bytes for 100", reply.capacity());
    }

    #[test]
    fn beyond_the_limit_nothing_is_kept() {
        let mut reply = Reply::new(Protocol::Resp2, 100);
        reply.bulk(&[0; 1000]);
        assert!(reply.has_overflowed());
        reply.ok();
        assert_eq!((reply.unsent(), reply.capacity()), (b"".as_slice(), 0));
    }
}
