//! [`Labels`]: the names and values by which queries find a series.

use std::collections::HashSet;
use std::fmt;

use ferrokit_module::{Result, require};

use crate::errors;
use crate::fields::{Fields, Put};

const BYTES_MAX: usize = 64 << 10;

/// Pairs of a name and a value, in the order in which they were given.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Labels(Box<[u8]>);

impl Labels {
    /// Labels of these names and values.
    ///
    /// # Errors
    /// A name or a value is empty; a name is repeated; they have more than 64 KiB.
    pub fn new(
        pairs: impl IntoIterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
    ) -> Result<Self> {
        let mut bytes = Vec::new();
        for (name, value) in pairs {
            for text in [name.as_ref(), value.as_ref()] {
                require(bytes.len() + 4 + text.len() <= BYTES_MAX, errors::LONG_LABELS)?;
                bytes.put_string(text);
            }
        }
        let labels = Self(bytes.into());
        require(labels.are_valid(), errors::BAD_LABELS)?;
        Ok(labels)
    }

    /// The names with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut fields = Fields(&self.0);
        std::iter::from_fn(move || Some((fields.string()?, fields.string()?)))
    }

    /// The value of a label.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.iter().find(|(it, _)| *it == name).map(|(_, value)| value)
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Redis lets a name repeat. Its first value counts here.
    pub(crate) fn of_redis<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Result<Self> {
        let mut names = HashSet::new();
        let pairs = pairs.filter(|(name, value)| !name.is_empty() && !value.is_empty());
        Self::new(pairs.filter(|(name, _)| names.insert(*name)))
    }

    pub(crate) fn from_stored(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }

    pub(crate) fn stored(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn are_valid(&self) -> bool {
        let mut names = HashSet::new();
        let bytes: usize = self.iter().map(|(name, value)| 8 + name.len() + value.len()).sum();
        bytes == self.0.len()
            && bytes <= BYTES_MAX
            && self.iter().all(|it| !it.0.is_empty() && !it.1.is_empty() && names.insert(it.0))
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = String::from_utf8_lossy;
        f.debug_map().entries(self.iter().map(|(name, value)| (text(name), text(value)))).finish()
    }
}
