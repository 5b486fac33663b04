//! The fields of records and messages. Numbers have 8 bytes, little-endian. A string has its length
//! in front.

/// Appends fields.
#[derive(Default)]
pub struct FieldWriter(pub(super) Vec<u8>);

impl FieldWriter {
    pub fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn number(&mut self, number: u64) -> &mut Self {
        self.raw(&number.to_le_bytes())
    }

    pub fn flag(&mut self, is_set: bool) -> &mut Self {
        self.raw(&[is_set.into()])
    }

    pub(super) fn string(&mut self, bytes: &[u8]) -> &mut Self {
        self.number(bytes.len() as u64).raw(bytes)
    }

    /// A count, and then the items.
    pub fn list<T: Copy>(&mut self, items: &[T], write: fn(T, &mut Self)) -> &mut Self {
        self.number(items.len() as u64);
        items.iter().for_each(|item| write(*item, self));
        self
    }

    /// A flag, and then the value if there is one.
    pub(super) fn optional<T>(&mut self, value: Option<T>, write: fn(T, &mut Self)) -> &mut Self {
        self.flag(value.is_some());
        value.into_iter().for_each(|value| write(value, self));
        self
    }
}

/// Takes fields. `None` means that the bytes are no such field.
pub struct FieldReader<'a>(pub(super) &'a [u8]);

impl<'a> FieldReader<'a> {
    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    pub fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub fn flag(&mut self) -> Option<bool> {
        self.array().map(|[byte]| byte != 0)
    }

    pub(super) fn string(&mut self) -> Option<&'a [u8]> {
        let len = self.number()?.try_into().ok()?;
        self.0.split_off(..len)
    }

    pub fn list<T>(&mut self, len_max: usize, read: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let len = self.number().filter(|len| *len <= len_max as u64)?;
        (0..len).map(|_| read(self)).collect()
    }

    pub(super) fn optional<T>(&mut self, read: fn(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.flag()? { read(self).map(Some) } else { Some(None) }
    }
}
