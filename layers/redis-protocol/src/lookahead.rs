//! [`Lookahead`]: requests that were parsed before their turn.
//!
//! A pipeline is parsed ahead so that its keys can be prefetched. The results are kept, so that no
//! request is parsed again when it runs.

use std::collections::VecDeque;
use std::ops::Range;

use crate::arguments::{Arguments, Command, Place};
use crate::parse::{ParseLimits, Parsed, ProtocolError, parse_within};

/// The most requests that are parsed ahead, and how many arguments each may have. These bound the
/// work, which the connection's turn does not. The parser skips the bytes of an argument.
const REQUESTS_MAX: usize = 15;
const ARGUMENTS_MAX: u32 = 128;

/// Consecutive whole requests, the next one to run first.
#[derive(Default)]
pub struct Lookahead {
    /// The length of each request, and its part of `places`.
    requests: VecDeque<(usize, Range<usize>)>,
    places: Vec<Place>,
    parser: Arguments,
}

impl Lookahead {
    /// Parses the first requests of `input`, and shows the first argument of each to `visit`.
    /// Returns how many bytes they take.
    pub fn fill<'i>(
        &mut self,
        limits: &ParseLimits,
        input: &'i [u8],
        mut visit: impl FnMut(&'i [u8]),
    ) -> usize {
        self.fill_with(limits, input, |arguments, request| {
            let first = arguments.place(1).and_then(|(at, len)| request.get(at..at + len));
            first.into_iter().for_each(&mut visit);
        })
    }

    /// Like [`fill`](Self::fill), but shows all arguments of each request, and the input from its
    /// start on.
    pub fn fill_with<'i>(
        &mut self,
        limits: &ParseLimits,
        input: &'i [u8],
        mut visit: impl FnMut(&Arguments, &'i [u8]),
    ) -> usize {
        self.clear();
        let limits = &ParseLimits { arguments: limits.arguments.min(ARGUMENTS_MAX), ..*limits };
        let mut at = 0;
        // An inline request ends the lookahead, since its arguments are not in the input.
        while self.requests.len() < REQUESTS_MAX
            && let Some(rest @ [b'*', ..]) = input.get(at..)
            && let Ok(Parsed::Request { len }) = parse_within(limits, rest, &mut self.parser)
        {
            visit(&self.parser, rest);
            let start = self.places.len();
            self.places.extend_from_slice(&self.parser.places);
            self.requests.push_back((len, start..self.places.len()));
            at += len;
        }
        self.parser.reset();
        at
    }

    /// The requests that are still ahead, given the input from the first of them on. Each comes as a
    /// function from an index to its argument, and with the number of those.
    pub fn requests<'i>(
        &self,
        mut input: &'i [u8],
    ) -> impl Iterator<Item = (impl Fn(usize) -> Option<&'i [u8]>, usize)> {
        self.requests.iter().map(move |(len, places)| {
            let request = input.split_off(..*len).unwrap_or_default();
            let places = &self.places[places.clone()];
            let argument = move |index: usize| {
                let Place { start, len } = places.get(index)?;
                request.get(*start as usize..)?.get(..*len as usize)
            };
            (argument, places.len())
        })
    }

    /// Whether no request is ahead.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// The request with this index among those ahead, and its length. `input` begins with it.
    #[inline]
    pub fn get<'a>(&'a self, index: usize, input: &'a [u8]) -> Option<(Command<'a>, usize)> {
        let (len, places) = self.requests.get(index)?;
        Some((Command::of(input, self.places.get(places.clone())?), *len))
    }

    /// Forgets so many of the first requests, which have run.
    #[inline]
    pub fn skip(&mut self, count: usize) {
        self.requests.drain(..count.min(self.requests.len()));
    }

    /// Like [`parse_within`], but takes the next request from the lookahead if it is there.
    #[inline]
    pub fn parse(
        &mut self,
        limits: &ParseLimits,
        input: &[u8],
        arguments: &mut Arguments,
    ) -> Result<Parsed, ProtocolError> {
        let Some((len, places)) = self.requests.pop_front() else {
            return parse_within(limits, input, arguments);
        };
        arguments.reset();
        arguments.places.extend_from_slice(&self.places[places]);
        Ok(Parsed::Request { len })
    }

    /// Forgets the requests. It must be called when parsing continues elsewhere or within other
    /// limits.
    #[inline]
    pub fn clear(&mut self) {
        self.requests.clear();
        self.places.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INCR: &[u8] = b"*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n";

    #[test]
    fn a_request_that_was_parsed_ahead_is_not_parsed_again() {
        let limits = ParseLimits::default();
        let mut lookahead = Lookahead::default();
        let mut arguments = Arguments::new();
        lookahead.fill(&limits, INCR, |_| {});
        let parsed = lookahead.parse(&limits, b"*?\r\n", &mut arguments);
        assert_eq!(parsed, Ok(Parsed::Request { len: INCR.len() }));
        assert_eq!(arguments.command(INCR).at(1), b"k");
        assert!(lookahead.parse(&limits, b"*?\r\n", &mut arguments).is_err());
    }

    #[test]
    fn it_passes_a_long_argument_but_not_many() {
        let long = format!("*2\r\n$4\r\nECHO\r\n$5000\r\n{:5000}\r\n", "");
        let many = format!("*200\r\n{}", "$1\r\nk\r\n".repeat(200));
        let input = [long.as_bytes(), INCR, many.as_bytes()].concat();
        let len = Lookahead::default().fill(&ParseLimits::default(), &input, |_| {});
        assert_eq!(len, long.len() + INCR.len());
    }

    #[test]
    fn it_ends_before_an_inline_partial_or_invalid_request() {
        let mut lookahead = Lookahead::default();
        for end in [b"GET a\r\n".as_slice(), b"*2\r\n$3\r\nGE", b"*?\r\n"] {
            let input = [INCR, INCR, end].concat();
            let mut keys = Vec::new();
            let len = lookahead.fill(&ParseLimits::default(), &input, |key| keys.push(key));
            assert_eq!(len, 2 * INCR.len());
            assert_eq!(keys, [b"k", b"k"]);
        }
    }
}
