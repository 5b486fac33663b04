//! The binary form of definitions, of saved indexes, and of the answers of shards.
//!
//! An integer is in LEB128. Bytes and lists follow their length.

use ferrokit_module::Result;
use ferrokit_primitives::leb128;

use crate::refusals::DAMAGED;

#[derive(Default)]
pub(crate) struct Encoder(pub(crate) Vec<u8>);

impl Encoder {
    pub(crate) fn integer(&mut self, number: u64) {
        leb128::push(&mut self.0, number);
    }

    pub(crate) fn count(&mut self, count: usize) {
        self.integer(count as u64);
    }

    pub(crate) fn flag(&mut self, flag: bool) {
        self.integer(flag.into());
    }

    /// Eight bytes, for a number whose bits are all alike.
    pub(crate) fn word(&mut self, word: u64) {
        self.0.extend(word.to_le_bytes());
    }

    pub(crate) fn float(&mut self, number: f64) {
        self.word(number.to_bits());
    }

    pub(crate) fn bytes(&mut self, bytes: impl AsRef<[u8]>) {
        leb128::push_bytes(&mut self.0, bytes.as_ref());
    }

    pub(crate) fn list<I>(&mut self, items: I, mut write: impl FnMut(&mut Self, I::Item))
    where
        I: IntoIterator<IntoIter: ExactSizeIterator>,
    {
        let items = items.into_iter();
        self.count(items.len());
        items.for_each(|item| write(self, item));
    }
}

pub(crate) struct Decoder<'a>(pub(crate) &'a [u8]);

impl<'a> Decoder<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn integer(&mut self) -> Result<u64> {
        leb128::take(&mut self.0).ok_or(DAMAGED)
    }

    pub(crate) fn count<T: TryFrom<u64>>(&mut self) -> Result<T> {
        self.integer()?.try_into().map_err(|_| DAMAGED)
    }

    pub(crate) fn flag(&mut self) -> Result<bool> {
        Ok(self.integer()? != 0)
    }

    pub(crate) fn word(&mut self) -> Result<u64> {
        let (word, rest) = self.0.split_first_chunk().ok_or(DAMAGED)?;
        self.0 = rest;
        Ok(u64::from_le_bytes(*word))
    }

    pub(crate) fn float(&mut self) -> Result<f64> {
        self.word().map(f64::from_bits)
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8]> {
        leb128::take_bytes(&mut self.0).ok_or(DAMAGED)
    }

    pub(crate) fn vec(&mut self) -> Result<Vec<u8>> {
        self.bytes().map(<[u8]>::to_vec)
    }

    pub(crate) fn string(&mut self) -> Result<String> {
        String::from_utf8(self.vec()?).map_err(|_| DAMAGED)
    }

    /// A list of at most one item.
    pub(crate) fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.flag()?.then(|| read(self)).transpose()
    }

    /// Each item must take at least one byte.
    pub(crate) fn list<T, C: FromIterator<T>>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<C> {
        (0..self.integer()?).map(|_| read(self)).collect()
    }
}
