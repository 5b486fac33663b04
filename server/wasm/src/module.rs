//! [`Module`]: validated and compiled code, which all threads share.

use std::fmt::{self, Display};
use std::sync::atomic::{AtomicU64, Ordering};

use wasmi::{CompilationMode, Config, CustomFuelCosts, Engine, OperatorCost};

use crate::call_state::BYTES_PER_FUEL;
use crate::declarations::{self, Function};
use crate::fuel_checks::FUEL_PER_NOP;
use crate::instance::Instance;
use crate::outline::{Outline, Segment};
use crate::rewrite::rewrite;

const CALL_DEPTH_MAX: usize = 1000;
/// Of the locals and operands of all frames. They do not lie on the thread's stack.
const STACK_BYTES_MAX: usize = 512 << 10;

/// Why a module was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidModule(pub(crate) String);

impl Display for InvalidModule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl std::error::Error for InvalidModule {}

impl From<wasmparser::BinaryReaderError> for InvalidModule {
    fn from(error: wasmparser::BinaryReaderError) -> Self {
        Self(error.to_string())
    }
}

impl From<wasmi::Error> for InvalidModule {
    fn from(error: wasmi::Error) -> Self {
        Self(error.to_string())
    }
}

/// A library of functions.
pub struct Module {
    pub(crate) id: u64,
    pub(crate) compiled: wasmi::Module,
    /// The content of a fresh memory. `None` if an instance cannot be reset.
    pub(crate) segments: Option<Vec<Segment>>,
    /// The memory with which a call begins.
    pub(crate) memory_bytes: usize,
    functions: Vec<Function>,
}

impl Module {
    /// Compiles a module in the binary format, and runs none of its code.
    ///
    /// # Errors
    /// If it is not valid, exceeds a limit, or does not fit the interface.
    pub fn compile(code: &[u8]) -> Result<Self, InvalidModule> {
        Self::from_outline(code, Outline::read(code)?)
    }

    /// Like [`Self::compile`], for a module that is not stored yet and so can still be refused.
    ///
    /// # Errors
    /// Also if its compiled code would be out of proportion to its size.
    pub fn compile_new(code: &[u8]) -> Result<Self, InvalidModule> {
        let outline = Outline::read(code)?;
        if outline.branches.are_excessive(code.len()) {
            return Err(InvalidModule("its branches carry too many values".into()));
        }
        Self::from_outline(code, outline)
    }

    fn from_outline(code: &[u8], outline: Outline<'_>) -> Result<Self, InvalidModule> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        // An engine never frees code, so each module has its own.
        let engine = Engine::new(&config());
        // The rewrite could hide an error, and would shift the offsets in the others.
        wasmi::Module::validate(&engine, code)?;
        let names: Vec<&str> = outline.functions.iter().map(|(name, _)| *name).collect();
        let mut module = Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            functions: declarations::read(&names, &outline.declarations)?,
            compiled: wasmi::Module::new(&engine, rewrite(code, &outline)?)?,
            segments: (!outline.needs_new_instances).then_some(outline.segments),
            memory_bytes: 0,
        };
        // This also checks the imports, the exports and the segments.
        module.memory_bytes = Instance::new(&module)?.memory_bytes();
        Ok(module)
    }

    /// The exported functions, ordered by name.
    pub fn functions(&self) -> &[Function] {
        &self.functions
    }
}

/// WebAssembly 2.0 without SIMD, and custom page sizes. A further feature may bring state that
/// [`Outline`] must know.
fn config() -> Config {
    let mut config = Config::default();
    config
        .wasm_multi_memory(false)
        .wasm_tail_call(false)
        .wasm_extended_const(false)
        .wasm_custom_page_sizes(true)
        .allow_start_fn(false)
        // Otherwise the first call would pay for the compilation, and could fail in it.
        .compilation_mode(CompilationMode::Eager)
        .consume_fuel(true)
        .operator_cost(OperatorCost {
            nop: FUEL_PER_NOP,
            // These two are slow even when they fail.
            memory_grow: 255,
            table_grow: 255,
            ..Default::default()
        })
        .fuel_cost(CustomFuelCosts {
            bytes_copied_per_fuel: BYTES_PER_FUEL as u32,
            fuel_per_bytes_translated: 0,
            fuel_per_bytes_validated: 0,
        })
        .set_max_recursion_depth(CALL_DEPTH_MAX)
        .set_max_stack_height(STACK_BYTES_MAX);
    config
}
