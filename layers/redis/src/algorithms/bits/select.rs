//! BITOP DIFF, DIFF1, ANDOR and ONE: [`Selection`] chooses bits by the sources that have them.

use ferrokit_protocol::refusal::{Refusal, Result};

/// The operations of BITOP that do not fold their sources one by one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum BitSelection {
    /// DIFF: ones that only the first source has.
    OnlyFirst,
    /// DIFF1: ones that another source has, and the first has not.
    OnlyOthers,
    /// ANDOR: ones that the first source and another have.
    FirstAndOther,
    /// ONE: ones that exactly one source has.
    ExactlyOne,
}

impl BitSelection {
    /// Parses the name of an operation on `sources` keys. `None` for any other name.
    ///
    /// # Errors
    /// The operation needs more sources.
    pub fn parse(name: &[u8], sources: usize) -> Result<Option<Self>> {
        let named = [
            ("DIFF", Self::OnlyFirst),
            ("DIFF1", Self::OnlyOthers),
            ("ANDOR", Self::FirstAndOther),
            ("ONE", Self::ExactlyOne),
        ];
        match named.into_iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes())) {
            Some((name, selection)) if selection != Self::ExactlyOne && sources < 2 => {
                let text =
                    format!("ERR BITOP {name} must be called with at least two source keys.");
                Err(Refusal::Text(text.into()))
            }
            found => Ok(found.map(|(_, selection)| selection)),
        }
    }
}

/// The result of a selection over the sources added so far, in any order. It is as long as the
/// longest source.
#[derive(Debug)]
pub(crate) struct Selection {
    operation: BitSelection,
    /// The ones of the first source. For ONE, those that several sources have.
    marked: Vec<u8>,
    /// The ones of the other sources. For ONE, those of all.
    any: Vec<u8>,
}

impl Selection {
    pub(crate) fn new(operation: BitSelection) -> Self {
        Self { operation, marked: Vec::new(), any: Vec::new() }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new(self.operation);
    }

    /// Adds the source with this index.
    pub(crate) fn add(&mut self, index: usize, source: &[u8]) {
        let len = self.any.len().max(source.len());
        self.marked.resize(len, 0);
        self.any.resize(len, 0);
        let counts = self.operation == BitSelection::ExactlyOne;
        if index == 0 && !counts {
            return self.marked[..source.len()].copy_from_slice(source);
        }
        for ((marked, any), byte) in self.marked.iter_mut().zip(&mut self.any).zip(source) {
            *marked |= if counts { *any & byte } else { 0 };
            *any |= byte;
        }
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        for (any, marked) in self.any.iter_mut().zip(self.marked) {
            *any = match self.operation {
                BitSelection::OnlyFirst => marked & !*any,
                BitSelection::OnlyOthers | BitSelection::ExactlyOne => *any & !marked,
                BitSelection::FirstAndOther => marked & *any,
            };
        }
        self.any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_chosen_by_the_sources_that_have_them() {
        let select = |operation| {
            let mut selection = Selection::new(operation);
            selection.add(2, &[0b1010_1010, 1]);
            selection.add(0, &[0b1111_0000]);
            selection.add(1, &[0b1100_1100]);
            selection.finish()
        };
        assert_eq!(select(BitSelection::OnlyFirst), [0b0001_0000, 0]);
        assert_eq!(select(BitSelection::OnlyOthers), [0b0000_1110, 1]);
        assert_eq!(select(BitSelection::FirstAndOther), [0b1110_0000, 0]);
        assert_eq!(select(BitSelection::ExactlyOne), [0b0001_0110, 1]);
    }
}
