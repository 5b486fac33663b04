//! Gives a module the exports that its host needs, and further checks of its fuel.
//!
//! wasmi shows only what is exported, and a reset must reach the memory and every mutable global.
//! The start function becomes an export too, because an instantiation cannot be suspended.

use wasmparser::Result;

use crate::fuel_checks;
use crate::outline::Outline;

const HEADER_BYTES: usize = 8;
const EXPORT_SECTION: u8 = 7;
const START_SECTION: u8 = 8;
const CODE_SECTION: u8 = 10;

/// What an export of the rewritten module is for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Role {
    Function,
    Initializer,
    Memory,
    Global,
}

impl Role {
    /// The exports of each role are numbered from zero.
    pub(crate) fn name(self, number: usize) -> String {
        format!("{self:?}{number}")
    }

    fn kind(self) -> u8 {
        match self {
            Self::Function | Self::Initializer => 0,
            Self::Memory => 2,
            Self::Global => 3,
        }
    }
}

/// `code` must be valid.
pub(crate) fn rewrite(code: &[u8], outline: &Outline<'_>) -> Result<Vec<u8>> {
    let exports = exports(outline);
    let bodies = bodies(outline)?;
    let mut rewritten = code[..HEADER_BYTES].to_vec();
    for (id, range) in outline.sections.iter().filter(|(id, _)| *id != START_SECTION) {
        let content = match *id {
            EXPORT_SECTION => &exports,
            CODE_SECTION => &bodies,
            _ => &code[range.clone()],
        };
        rewritten.push(*id);
        push_sized(&mut rewritten, content);
    }
    Ok(rewritten)
}

fn bodies(outline: &Outline<'_>) -> Result<Vec<u8>> {
    let mut section = Vec::new();
    push_leb128(&mut section, outline.bodies.len());
    for body in &outline.bodies {
        push_sized(&mut section, &fuel_checks::add_to(body)?);
    }
    Ok(section)
}

fn exports(outline: &Outline<'_>) -> Vec<u8> {
    let functions: Vec<u32> = outline.functions.iter().map(|(_, index)| *index).collect();
    let groups: [(Role, &[u32]); 4] = [
        (Role::Function, &functions),
        (Role::Initializer, &outline.initializers),
        (Role::Memory, &[0]),
        (Role::Global, &outline.mutable_globals),
    ];
    let mut section = Vec::new();
    push_leb128(&mut section, groups.iter().map(|(_, indexes)| indexes.len()).sum());
    for (role, indexes) in groups {
        for (number, index) in indexes.iter().enumerate() {
            push_sized(&mut section, role.name(number).as_bytes());
            section.push(role.kind());
            push_leb128(&mut section, *index as usize);
        }
    }
    section
}

fn push_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    push_leb128(out, bytes.len());
    out.extend_from_slice(bytes);
}

fn push_leb128(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}
