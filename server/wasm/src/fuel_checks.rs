//! Adds checks of the fuel to long stretches of code.
//!
//! wasmi charges for a whole body when it enters it, and can pause only there. So a recursion would
//! pay on its way in, and run a thousand bodies without a pause on its way out.

use wasmparser::{FunctionBody, Operator, Result};

/// The price of a check. It ends a slice even if all other instructions are paid for.
pub(crate) const FUEL_PER_NOP: u8 = 32;
/// `loop nop end`, which runs once.
const CHECK: [u8; 4] = [0x03, 0x40, 0x01, 0x0b];
const UNCHECKED_INSTRUCTIONS_MAX: usize = 512;

/// The body, with checks that no branch can avoid. It must be valid.
pub(crate) fn add_to(body: &FunctionBody<'_>) -> Result<Vec<u8>> {
    let code = body.as_bytes();
    let mut checked = Vec::new();
    let mut copied = 0;
    let mut paths = Paths { to_here: 0, to_ends: vec![0] };
    for operator in body.get_operators_reader()?.into_iter_with_offsets() {
        let (operator, offset) = operator?;
        if paths.to_here >= UNCHECKED_INSTRUCTIONS_MAX {
            let position = (offset - body.range().start) as usize;
            checked.extend_from_slice(&code[copied..position]);
            checked.extend(CHECK);
            copied = position;
            paths.to_here = 0;
        }
        paths.follow(&operator)?;
    }
    checked.extend_from_slice(&code[copied..]);
    Ok(checked)
}

/// Upper bounds of the instructions since the last check. wasmi itself checks where a loop repeats.
struct Paths {
    to_here: usize,
    /// By the branches to each open block. The innermost is last.
    to_ends: Vec<usize>,
}

impl Paths {
    fn follow(&mut self, operator: &Operator<'_>) -> Result<()> {
        self.to_here += 1;
        match operator {
            Operator::Block { .. } | Operator::Loop { .. } => self.to_ends.push(0),
            Operator::If { .. } => self.to_ends.push(self.to_here),
            Operator::Else => {
                self.join();
                self.to_ends.push(self.to_here);
            }
            Operator::End => self.join(),
            Operator::Br { relative_depth } | Operator::BrIf { relative_depth } => {
                self.branch(*relative_depth);
            }
            Operator::BrTable { targets } => {
                self.branch(targets.default());
                for depth in targets.targets() {
                    self.branch(depth?);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn branch(&mut self, depth: u32) {
        if let Some(to_end) = self.to_ends.iter_mut().nth_back(depth as usize) {
            *to_end = self.to_here.max(*to_end);
        }
    }

    fn join(&mut self) {
        let by_branches = self.to_ends.pop().unwrap_or_default();
        self.to_here = self.to_here.max(by_branches);
    }
}
