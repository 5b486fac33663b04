//! [`Moments`]: the state of the reducers that count or sum up numbers.

use ferrokit_module::Result;

use super::Reduction;
use crate::codec::{Decoder, Encoder};

#[derive(Clone, Copy)]
pub(super) struct Moments {
    pub(super) count: f64,
    sum: f64,
    /// The sum of the squared distances from the mean.
    spread: f64,
    pub(super) least: f64,
    pub(super) greatest: f64,
}

impl Moments {
    pub(super) const NONE: Self = Self {
        count: 0.0,
        sum: 0.0,
        spread: 0.0,
        least: f64::INFINITY,
        greatest: f64::NEG_INFINITY,
    };

    pub(super) fn of(number: f64) -> Self {
        Self { count: 1.0, sum: number, spread: 0.0, least: number, greatest: number }
    }

    fn numbers(&mut self) -> [&mut f64; 5] {
        [&mut self.count, &mut self.sum, &mut self.spread, &mut self.least, &mut self.greatest]
    }

    pub(super) fn encode(mut self, out: &mut Encoder) {
        self.numbers().into_iter().for_each(|number| out.float(*number));
    }

    pub(super) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        let mut moments = Self::NONE;
        for number in moments.numbers() {
            *number = input.float()?;
        }
        Ok(moments)
    }

    /// The formula of Chan, Golub and LeVeque.
    pub(super) fn merge(&mut self, other: Self) {
        if self.count > 0.0 && other.count > 0.0 {
            let gap = other.sum / other.count - self.sum / self.count;
            self.spread += gap * gap * self.count * other.count / (self.count + other.count);
        }
        self.spread += other.spread;
        self.count += other.count;
        self.sum += other.sum;
        self.least = self.least.min(other.least);
        self.greatest = self.greatest.max(other.greatest);
    }

    pub(super) fn result(self, reduction: &Reduction) -> f64 {
        match reduction {
            Reduction::Sum => self.sum,
            Reduction::Average => self.sum / self.count,
            Reduction::StandardDeviation => (self.spread / (self.count - 1.0).max(1.0)).sqrt(),
            _ => self.count,
        }
    }
}
