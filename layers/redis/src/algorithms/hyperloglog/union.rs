//! The union of several HyperLogLogs, for PFMERGE and for PFCOUNT of several keys: [`Union`].

use super::{
    Encoding, HEADER_BYTES, HyperLogLog, HyperLogLogError, REGISTERS, Unpacked, View, dense,
    estimate,
};

/// The maximum of each register over several HyperLogLogs.
#[derive(Debug)]
pub struct Union {
    registers: Box<Unpacked>,
    has_dense: bool,
}

impl Default for Union {
    fn default() -> Self {
        Self::new()
    }
}

impl Union {
    /// An empty union.
    pub fn new() -> Self {
        Self { registers: Box::new([0; REGISTERS]), has_dense: false }
    }

    /// Adds a HyperLogLog.
    ///
    /// # Errors
    /// [`HyperLogLogError::Foreign`], [`HyperLogLogError::Corrupted`].
    pub fn add(&mut self, value: &[u8]) -> Result<(), HyperLogLogError> {
        let view = View::of(value)?;
        self.has_dense |= view.encoding() == Encoding::Dense;
        view.unpack_into(&mut self.registers)
    }

    /// Estimates how many distinct elements were added to any of the HyperLogLogs.
    pub fn count(&self) -> u64 {
        estimate::cardinality(&dense::histogram_of(&self.registers))
    }

    /// Merges the union into `target`, which becomes dense if any added HyperLogLog is dense.
    ///
    /// # Errors
    /// [`HyperLogLogError::Corrupted`].
    pub fn merge_into(
        &self,
        target: &mut HyperLogLog,
        sparse_bytes_max: usize,
    ) -> Result<(), HyperLogLogError> {
        if self.has_dense {
            target.make_dense()?;
        }
        if target.encoding == Encoding::Dense {
            let mut merged = *self.registers;
            target.view().unpack_into(&mut merged)?;
            dense::pack(&merged, &mut target.value[HEADER_BYTES..]);
        } else {
            for (index, &number) in self.registers.iter().enumerate() {
                if number > 0 {
                    target.raise(index, number, sparse_bytes_max)?;
                }
            }
        }
        target.invalidate();
        Ok(())
    }
}
