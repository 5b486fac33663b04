//! Finds the parts and the ends of replies in RESP3, without building them.

use ferrokit_protocol::parse_integer;

/// A line of a reply, with the string that follows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Token<'r> {
    /// A string, a number, a boolean or a null, as it is written.
    Scalar(&'r [u8]),
    Error(&'r [u8]),
    /// So many values follow. Each pair of a map is two.
    Aggregate(usize),
    /// The same, for a message that answers no request.
    Push(usize),
}

/// Takes the next token, if it is complete.
pub(crate) fn take_token<'r>(input: &mut &'r [u8]) -> Option<Token<'r>> {
    let mut rest = *input;
    let line = rest.split_off(..=rest.iter().position(|byte| *byte == b'\n')?)?;
    let (kind, text) = line.get(..line.len().checked_sub(2)?)?.split_first()?;
    let count = parse_integer(text).and_then(|count| usize::try_from(count).ok());
    let token = match (kind, count) {
        (b'$' | b'=', Some(len)) => {
            Token::Scalar(rest.split_off(..len.checked_add(2)?)?.get(..len)?)
        }
        (b'*' | b'~', Some(count)) => Token::Aggregate(count),
        (b'%', Some(count)) => Token::Aggregate(count.saturating_mul(2)),
        (b'>', Some(count)) => Token::Push(count),
        (b'-', _) => Token::Error(text),
        _ => Token::Scalar(text),
    };
    *input = rest;
    Some(token)
}

/// At any depth, in their order.
pub(crate) fn scalars_of(mut reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || take_token(&mut reply)).filter_map(|token| match token {
        Token::Scalar(text) => Some(text),
        _ => None,
    })
}

/// Follows a growing buffer until it has some replies.
pub(crate) struct Countdown {
    /// The bytes that were looked at.
    pub(crate) len: usize,
    /// The values that are still to come, at any depth.
    values: usize,
}

impl Countdown {
    pub(crate) fn new(replies: usize) -> Self {
        Self { len: 0, values: replies }
    }

    pub(crate) fn is_complete(&mut self, buffer: &[u8]) -> bool {
        let mut rest = buffer.get(self.len..).unwrap_or_default();
        while self.values > 0
            && let Some(token) = take_token(&mut rest)
        {
            self.values = match token {
                Token::Scalar(_) | Token::Error(_) => self.values - 1,
                Token::Aggregate(count) => (self.values - 1).saturating_add(count),
                Token::Push(count) => self.values.saturating_add(count),
            };
        }
        self.len = buffer.len() - rest.len();
        self.values == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_end_at_their_last_byte_and_a_push_is_none() {
        let replies = b"%1\r\n$4\r\n\r\n\r\n\r\n*2\r\n_\r\n*0\r\n>1\r\n+news\r\n$-1\r\n-ERR x\r\n";
        let mut countdown = Countdown::new(3);
        assert!((0..replies.len()).all(|len| !countdown.is_complete(&replies[..len])));
        assert!(countdown.is_complete(&[replies.as_slice(), b"+more\r\n"].concat()));
        assert_eq!(countdown.len, replies.len());
    }
}
