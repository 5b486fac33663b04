//! [`Extreme`]: the state of MIN and MAX.

use ferrokit_module::Result;

use super::moments::Moments;
use crate::codec::{Decoder, Encoder};
use crate::value::Value;

/// Comes before a text, in the place of the count of [`Moments`]. So shards of a version that
/// knows only numbers are still understood.
const TEXT_MARK: f64 = -1.0;

/// Texts count only in a group that has no number.
pub(super) struct Extreme {
    is_greatest: bool,
    numbers: Moments,
    text: Option<Vec<u8>>,
}

impl Extreme {
    pub(super) const MIN: Self = Self { is_greatest: false, numbers: Moments::NONE, text: None };
    pub(super) const MAX: Self = Self { is_greatest: true, numbers: Moments::NONE, text: None };

    /// Returns by about how many bytes the state has grown.
    pub(super) fn add(&mut self, value: &Value) -> usize {
        match (value.as_number(), value) {
            (Some(number), _) => self.numbers.merge(Moments::of(number)),
            (None, Value::Text(text)) => return self.add_text(text),
            (None, _) => {}
        }
        0
    }

    fn add_text(&mut self, text: &[u8]) -> usize {
        let before = self.text.as_deref();
        let wins = |known: &[u8]| if self.is_greatest { text > known } else { text < known };
        if !before.is_none_or(wins) {
            return 0;
        }
        let growth = text.len().saturating_sub(before.map_or(0, <[u8]>::len));
        self.text = Some(text.to_vec());
        growth
    }

    /// Adds what [`encode`](Self::encode) has written.
    pub(super) fn merge(&mut self, input: &mut Decoder<'_>) -> Result<()> {
        if Decoder(input.0).float()? == TEXT_MARK {
            input.float()?;
            self.add_text(input.bytes()?);
        } else {
            self.numbers.merge(Moments::decode(input)?);
        }
        Ok(())
    }

    pub(super) fn encode(self, out: &mut Encoder) {
        match self.text.filter(|_| self.numbers.count == 0.0) {
            Some(text) => {
                out.float(TEXT_MARK);
                out.bytes(text);
            }
            None => self.numbers.encode(out),
        }
    }

    pub(super) fn finish(self) -> Value {
        match self.text.filter(|_| self.numbers.count == 0.0) {
            Some(text) => Value::Text(text),
            None if self.is_greatest => self.numbers.greatest.into(),
            None => self.numbers.least.into(),
        }
    }
}
