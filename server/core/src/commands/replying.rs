//! [`Replying`]: the fields of maps, and arrays of strings.

use ferrokit_protocol::Reply;

pub trait Replying {
    /// Writes a key of a map. Its value follows.
    fn field(&mut self, name: &str) -> &mut Self;

    /// Writes an array of strings.
    fn bulks(&mut self, strings: impl ExactSizeIterator<Item: AsRef<[u8]>>);
}

impl Replying for Reply {
    fn field(&mut self, name: &str) -> &mut Self {
        self.bulk(name.as_bytes());
        self
    }

    fn bulks(&mut self, strings: impl ExactSizeIterator<Item: AsRef<[u8]>>) {
        self.array(strings.len());
        strings.for_each(|string| self.bulk(string.as_ref()));
    }
}
