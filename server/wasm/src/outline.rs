//! [`Outline`]: what must be known of a module before wasmi sees it.
//!
//! Compilation cannot be interrupted, so limits on sizes bound its time. They are constants: a
//! module that was loaded once must load again after a restart, and on every replica.

use std::ops::Range;

use wasmparser::{
    CompositeInnerType, Data, DataKind, ExternalKind, FunctionBody, MemoryType, Operator, Parser,
    Payload, TypeSectionReader,
};

use crate::branches::Branches;
use crate::{InvalidModule, declarations};

pub(crate) const INITIAL_MEMORY_BYTES_MAX: usize = 16 << 20;
pub(crate) const TABLE_ELEMENTS_MAX: usize = 1 << 16;
const MODULE_BYTES_MAX: usize = 2 << 20;
const BODY_BYTES_MAX: usize = 128 << 10;
const FUNCTIONS_MAX: usize = 10_000;
/// Of types, imports, exports, globals, data segments and element segments, each.
const ITEMS_MAX: usize = 1000;
/// Of all functions together. A few bytes can declare thousands.
const LOCALS_MAX: usize = 1 << 20;
/// A call or a branch of two bytes moves all its values.
const PARAMETERS_MAX: usize = 32;
const RESULTS_MAX: usize = 8;
/// The export with which toolchains run the constructors of a library.
const INITIALIZER: &str = "_initialize";

/// Bytes that a fresh memory has.
pub(crate) struct Segment {
    pub(crate) address: usize,
    pub(crate) bytes: Box<[u8]>,
}

/// The module is not validated yet.
#[derive(Default)]
pub(crate) struct Outline<'m> {
    /// The id and the content of each section, except the custom ones.
    pub(crate) sections: Vec<(u8, Range<usize>)>,
    /// The names and indexes of the exported functions, ordered by name.
    pub(crate) functions: Vec<(&'m str, u32)>,
    pub(crate) bodies: Vec<FunctionBody<'m>>,
    /// The functions that run before every call.
    pub(crate) initializers: Vec<u32>,
    pub(crate) mutable_globals: Vec<u32>,
    pub(crate) declarations: Vec<&'m [u8]>,
    pub(crate) segments: Vec<Segment>,
    /// Restoring `segments` and the globals would not make a used instance like a new one.
    pub(crate) needs_new_instances: bool,
    pub(crate) branches: Branches,
    has_memory: bool,
    locals: usize,
}

impl<'m> Outline<'m> {
    pub(crate) fn read(code: &'m [u8]) -> Result<Self, InvalidModule> {
        check(code.len(), MODULE_BYTES_MAX, "bytes")?;
        if !Parser::is_core_wasm(code) {
            return Err(InvalidModule("it is no module in the binary format".into()));
        }
        let mut outline = Self::default();
        for payload in Parser::new(0).parse_all(code) {
            let payload = payload?;
            let section = payload.as_section().filter(|(id, _)| *id != 0);
            outline.sections.extend(section.map(|(id, range)| (id, in_memory(range))));
            outline.note(payload)?;
        }
        if !outline.has_memory {
            return Err(InvalidModule("it defines no memory".into()));
        }
        if outline.functions.is_empty() {
            return Err(InvalidModule("it exports no function".into()));
        }
        outline.functions.sort_unstable();
        Ok(outline)
    }

    fn note(&mut self, payload: Payload<'m>) -> Result<(), InvalidModule> {
        let check_items = |count: u32, what| check(count as usize, ITEMS_MAX, what);
        match payload {
            Payload::TypeSection(types) => {
                check_items(types.count(), "types")?;
                self.note_types(types)?;
            }
            Payload::ImportSection(imports) => check_items(imports.count(), "imports")?,
            Payload::FunctionSection(all) => {
                check(all.count() as usize, FUNCTIONS_MAX, "functions")?;
            }
            Payload::TableSection(tables) => {
                check(tables.count() as usize, 1, "table")?;
                for table in tables {
                    check(table?.ty.initial as usize, TABLE_ELEMENTS_MAX, "elements in its table")?;
                }
            }
            Payload::MemorySection(memories) => {
                memories.into_iter().try_for_each(|memory| self.note_memory(memory?))?;
            }
            Payload::GlobalSection(globals) => {
                check_items(globals.count(), "globals")?;
                // The indexes begin at zero, because a module that imports a global does not link.
                for (index, global) in (0..).zip(globals) {
                    self.mutable_globals.extend(global?.ty.mutable.then_some(index));
                }
            }
            Payload::ExportSection(exports) => {
                check_items(exports.count(), "exports")?;
                for export in exports {
                    let export = export?;
                    match (export.kind, export.name) {
                        (ExternalKind::Func, INITIALIZER) => self.initializers.push(export.index),
                        (ExternalKind::Func, name) => self.functions.push((name, export.index)),
                        _ => {}
                    }
                }
            }
            Payload::StartSection { func, .. } => {
                self.initializers.insert(0, func);
                check(self.initializers.len(), 2, "initializers")?;
            }
            Payload::ElementSection(all) => {
                check_items(all.count(), "element segments")?;
                check(in_memory(all.range()).len(), BODY_BYTES_MAX, "bytes of element segments")?;
            }
            Payload::DataSection(segments) => {
                check_items(segments.count(), "data segments")?;
                segments.into_iter().try_for_each(|data| self.note_data(&data?))?;
            }
            Payload::CodeSectionEntry(body) => {
                self.note_body(&body)?;
                self.bodies.push(body);
            }
            Payload::CustomSection(section) if section.name() == declarations::SECTION => {
                check(section.data().len(), BODY_BYTES_MAX, "bytes of declarations")?;
                self.declarations.push(section.data());
            }
            _ => {}
        }
        Ok(())
    }

    fn note_memory(&mut self, memory: MemoryType) -> Result<(), InvalidModule> {
        self.has_memory = true;
        let page_bytes = 2_usize.saturating_pow(memory.page_size_log2.unwrap_or(16));
        let bytes = page_bytes.saturating_mul(memory.initial as usize);
        check(bytes, INITIAL_MEMORY_BYTES_MAX, "bytes of initial memory")
    }

    fn note_data(&mut self, data: &Data<'_>) -> Result<(), InvalidModule> {
        let DataKind::Active { offset_expr, .. } = &data.kind else { return Ok(()) };
        // Extended constant expressions are off, so a valid address has no further operator.
        let Operator::I32Const { value } = offset_expr.get_operators_reader().read()? else {
            return Err(InvalidModule("the address of a data segment is no constant".into()));
        };
        let address = value.cast_unsigned() as usize;
        self.segments.push(Segment { address, bytes: data.data.into() });
        Ok(())
    }

    fn note_body(&mut self, body: &FunctionBody<'_>) -> Result<(), InvalidModule> {
        check(body.as_bytes().len(), BODY_BYTES_MAX, "bytes in one function")?;
        for group in body.get_locals_reader()? {
            self.locals = self.locals.saturating_add(group?.0 as usize);
        }
        check(self.locals, LOCALS_MAX, "locals")?;
        for operator in body.get_operators_reader()? {
            let operator = operator?;
            self.branches.note(&operator);
            self.needs_new_instances |= matches!(
                operator,
                Operator::TableSet { .. }
                    | Operator::TableGrow { .. }
                    | Operator::TableFill { .. }
                    | Operator::TableCopy { .. }
                    | Operator::TableInit { .. }
                    | Operator::ElemDrop { .. }
                    | Operator::DataDrop { .. }
            );
        }
        Ok(())
    }

    fn note_types(&mut self, types: TypeSectionReader<'_>) -> Result<(), InvalidModule> {
        for group in types {
            for defined in group?.types() {
                if let CompositeInnerType::Func(function) = &defined.composite_type.inner {
                    check(function.params().len(), PARAMETERS_MAX, "parameters in one type")?;
                    check(function.results().len(), RESULTS_MAX, "results in one type")?;
                    self.branches.note_type(function);
                }
            }
        }
        Ok(())
    }
}

/// The parser counts in 64 bits, but the whole module is in memory.
fn in_memory(range: Range<u64>) -> Range<usize> {
    range.start as usize..range.end as usize
}

fn check(count: usize, count_max: usize, what: &str) -> Result<(), InvalidModule> {
    if count > count_max {
        return Err(InvalidModule(format!("it has more than {count_max} {what}")));
    }
    Ok(())
}
