//! Encodes requests.

use ferrokit_protocol::push_integer;

/// Appends a request with these words.
pub fn push_request(out: &mut Vec<u8>, words: &[impl AsRef<[u8]>]) {
    push_count(out, words.len());
    words.iter().for_each(|word| push_word(out, word.as_ref()));
}

/// Begins a request of so many words.
#[inline]
pub fn push_count(out: &mut Vec<u8>, words: usize) {
    push_header(out, b'*', words);
}

/// Appends one word of a request.
#[inline]
pub fn push_word(out: &mut Vec<u8>, word: &[u8]) {
    push_header(out, b'$', word.len());
    out.extend_from_slice(word);
    out.extend_from_slice(b"\r\n");
}

#[inline]
fn push_header(out: &mut Vec<u8>, kind: u8, count: usize) {
    if let Ok(digit @ ..10) = u8::try_from(count) {
        return out.extend_from_slice(&[kind, b'0' + digit, b'\r', b'\n']);
    }
    out.push(kind);
    push_integer(out, count as i64);
    out.extend_from_slice(b"\r\n");
}

/// Requests that are sent together.
#[derive(Clone, Default)]
pub struct Requests {
    /// Their encoding.
    pub bytes: Vec<u8>,
    /// Their number.
    pub count: usize,
}

impl Requests {
    /// One request.
    pub fn of(words: &[&[u8]]) -> Self {
        let mut requests = Self::default();
        requests.add(words);
        requests
    }

    /// Appends a request.
    pub fn add(&mut self, words: &[&[u8]]) {
        push_request(&mut self.bytes, words);
        self.count += 1;
    }

    /// The same, for words that are not at hand as a slice.
    pub fn with<'w>(mut self, words: impl IntoIterator<Item = &'w [u8]>) -> Self {
        self.add(&Vec::from_iter(words));
        self
    }
}

/// The arguments of AUTH. It has no `Debug`, so that no message can hold the password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Login {
    /// `None` for the default user.
    pub user: Option<Vec<u8>>,
    /// It may be empty.
    pub password: Vec<u8>,
}

impl Login {
    /// An empty name stands for the default user.
    pub fn new(user: &[u8], password: &[u8]) -> Self {
        Self { user: (!user.is_empty()).then(|| user.to_vec()), password: password.to_vec() }
    }

    /// The request that logs in.
    pub fn words(&self) -> Vec<&[u8]> {
        match &self.user {
            Some(user) => vec![b"AUTH", user, &self.password],
            None => vec![b"AUTH", &self.password],
        }
    }
}
