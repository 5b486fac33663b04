//! [`Branches`]: estimates how much code the branches of a module become.
//!
//! A branch of two bytes is compiled into a copy of each value that it carries. So a module could
//! take over a hundred times its size in memory.

use wasmparser::{BlockType, FuncType, Operator};

/// So many copies are allowed beyond one for each byte of the module.
const SPARE_COPIES: usize = 1 << 16;

#[derive(Default)]
pub(crate) struct Branches {
    count: usize,
    /// The most values that one can carry.
    values_max: usize,
    parameters_by_type: Vec<usize>,
}

impl Branches {
    pub(crate) fn note_type(&mut self, defined: &FuncType) {
        self.parameters_by_type.push(defined.params().len());
        self.values_max = self.values_max.max(defined.results().len());
    }

    pub(crate) fn note(&mut self, operator: &Operator<'_>) {
        match operator {
            Operator::Br { .. } | Operator::BrIf { .. } => self.count += 1,
            Operator::BrTable { targets } => self.count += targets.len() as usize + 1,
            Operator::Loop { blockty: BlockType::FuncType(index) } => {
                let parameters = self.parameters_by_type.get(*index as usize);
                self.values_max = self.values_max.max(parameters.copied().unwrap_or_default());
            }
            _ => {}
        }
    }

    pub(crate) fn are_excessive(&self, module_bytes: usize) -> bool {
        self.count * self.values_max > module_bytes + SPARE_COPIES
    }
}
