//! [`Options`]: the settings of a sketch, which are also its state.

use ferrokit_module::types::ValueReader;
use ferrokit_module::{Result, require};

use crate::array::Array;
use crate::errors::{
    DAMAGED, NO_TOP_K, TOO_LARGE, TOP_K_COUNT, TOP_K_DECAY, TOP_K_DEPTH, TOP_K_WIDTH,
};
use crate::fields::{Record, state_fields};

/// The most rows.
pub const DEPTH_MAX: u32 = 4096;
/// A fingerprint and a count.
pub(super) const COUNTER_BYTES: usize = 8;

/// The settings of a sketch.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Options {
    /// The items that it keeps.
    pub k: u32,
    /// The counters of a row. There should be several times `k`.
    pub width: u32,
    /// The rows.
    pub depth: u32,
    /// Another item lowers a counter with this probability to the power of its count.
    pub decay: f64,
}

impl Options {
    /// The defaults of Redis, which suit only a small `k`.
    pub fn new(k: u32) -> Self {
        Self { k, width: 8, depth: 7, decay: 0.9 }
    }

    pub(super) fn check(&self) -> Result<()> {
        require(self.k > 0, TOP_K_COUNT)?;
        require(self.width > 0, TOP_K_WIDTH)?;
        require((1..=DEPTH_MAX).contains(&self.depth), TOP_K_DEPTH)?;
        require(self.decay > 0.0 && self.decay <= 1.0, TOP_K_DECAY)?;
        require(self.counters().is_addressable(), TOO_LARGE)
    }

    pub(super) fn of(value: &ValueReader<'_>) -> Result<Self> {
        require(value.exists(), NO_TOP_K)?;
        Self::parse(value.state()).ok_or(DAMAGED)
    }

    pub(super) fn parse(state: &[u8]) -> Option<Self> {
        let mut fields = state_fields(state)?;
        let options = Self {
            k: fields.u32()?,
            width: fields.u32()?,
            depth: fields.u32()?,
            decay: fields.f64()?,
        };
        (fields.is_empty() && options.check().is_ok()).then_some(options)
    }

    pub(super) fn encode(&self) -> Record {
        let mut record = Record::of_state();
        record.put(self.k.to_le_bytes());
        record.put(self.width.to_le_bytes());
        record.put(self.depth.to_le_bytes());
        record.put(self.decay.to_le_bytes());
        record
    }

    /// The rows, one after the other.
    pub(super) fn counters(&self) -> Array {
        Array::new(0, u64::from(self.width) * u64::from(self.depth) * COUNTER_BYTES as u64)
    }
}
