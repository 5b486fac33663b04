//! [`Instance`]: runs the functions of a module in slices of fuel, and returns to its first state.

use std::ops::ControlFlow;

use ferrokit_work::{Purpose, Reservation};
use wasmi::{
    Extern, Global, ImportType, Memory, Store, StoreLimits, StoreLimitsBuilder, TypedFunc,
    TypedResumableCall, Val,
};

use crate::imports::{self, SLICE_FUEL, Shared, Suspension};
use crate::outline::{INITIAL_MEMORY_BYTES_MAX, TABLE_ELEMENTS_MAX};
use crate::rewrite::Role;
use crate::{Answer, Call, Host, InvalidModule, Module, Stop};

const OUT_OF_FUEL: Stop = Stop("the function has used up its fuel");
const NO_MEMORY: Stop = Stop("the function needs more memory than 'request-max-memory' has left");
/// So much of a call is not reserved. Even the smallest guest has a page of 64 KiB, and its calls
/// should touch nothing that workers share.
const FREE_BYTES: usize = 256 << 10;

type Entry = TypedFunc<(), ()>;

/// Why a call has no answer of its own.
pub(crate) struct Failure(pub(crate) String);

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Self {
        Self(stop.0.to_owned())
    }
}

impl From<wasmi::Error> for Failure {
    fn from(error: wasmi::Error) -> Self {
        Self(format!("the function has trapped: {error}"))
    }
}

pub(crate) struct Instance {
    pub(crate) module_id: u64,
    /// Boxed, because an instance moves at every call.
    store: Box<Store<Shared>>,
    memory: Memory,
    /// The mutable globals with their first values.
    globals: Vec<(Global, Val)>,
    initializers: Vec<Entry>,
    functions: Vec<Entry>,
    /// The fuel of the call that wasmi has not been given yet.
    reserve: u64,
}

impl Instance {
    /// Runs no code.
    pub(crate) fn new(module: &Module) -> Result<Self, InvalidModule> {
        let shared = Shared { limits: limits(INITIAL_MEMORY_BYTES_MAX), ..Shared::default() };
        let mut store = Box::new(Store::new(module.compiled.engine(), shared));
        store.limiter(|shared| &mut shared.limits);
        let imports = module.compiled.imports().map(|import| link(&mut store, &import));
        let imports = imports.collect::<Result<Vec<_>, _>>()?;
        let instance = wasmi::Instance::new(&mut *store, &module.compiled, &imports)?;

        let view = &*store;
        let exports =
            |role: Role| (0..).map_while(move |at| instance.get_export(view, &role.name(at)));
        let entry = |export: Extern, name: &str| {
            let entry = export.into_func().and_then(|function| function.typed(view).ok());
            entry.ok_or_else(|| InvalidModule(format!("'{name:.100}' has parameters or results")))
        };
        let functions = exports(Role::Function)
            .zip(module.functions())
            .map(|(export, function)| entry(export, &function.name))
            .collect::<Result<_, _>>()?;
        let initializers = exports(Role::Initializer)
            .map(|export| entry(export, "_initialize"))
            .collect::<Result<_, _>>()?;
        let globals = exports(Role::Global).filter_map(Extern::into_global);
        let globals = globals.map(|global| (global, global.get(view))).collect();
        let memory = exports(Role::Memory).find_map(Extern::into_memory);
        let memory = memory.ok_or_else(|| InvalidModule("it defines no memory".into()))?;
        store.data_mut().memory = Some(memory);
        let module_id = module.id;
        Ok(Self { module_id, store, memory, globals, initializers, functions, reserve: 0 })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory.data_size(&*self.store)
    }

    /// The instance must be new or reset.
    pub(crate) async fn run<'a>(
        &mut self,
        call: Call<'_, impl Iterator<Item = &'a [u8]>>,
        host: &mut impl Host,
    ) -> Result<Answer, Failure> {
        let function = self.functions[call.function];
        self.reserve = call.limits.fuel;
        self.store.data_mut().limits = limits(call.limits.memory_bytes);
        self.store.data_mut().call.begin(call)?;
        self.store.set_fuel(0)?;
        self.begin_slice(0)?;
        let mut reserved = Reservation::default();
        self.reserve_memory(&mut reserved)?;
        for index in 0..=self.initializers.len() {
            let entry = self.initializers.get(index).copied().unwrap_or(function);
            if self.execute(entry, host, &mut reserved).await?.is_break() {
                break;
            }
        }
        Ok(self.store.data_mut().call.answer.finish()?)
    }

    /// Makes the instance equal to a new one. Returns false if that is impossible.
    pub(crate) fn reset(&mut self, module: &Module) -> bool {
        let Some(segments) = &module.segments else { return false };
        let (memory, shared) = self.memory.data_and_store_mut(&mut *self.store);
        // A memory cannot shrink.
        if memory.len() != module.memory_bytes {
            return false;
        }
        memory.fill(0);
        for segment in segments {
            // The instantiation has checked the bounds.
            memory[segment.address..][..segment.bytes.len()].copy_from_slice(&segment.bytes);
        }
        shared.call.clear();
        shared.suspension = None;
        let store = &mut *self.store;
        self.globals.iter().all(|(global, value)| global.set(&mut *store, value.clone()).is_ok())
    }

    /// Breaks if the guest has ended the whole call.
    async fn execute(
        &mut self,
        entry: Entry,
        host: &mut impl Host,
        reserved: &mut Reservation,
    ) -> Result<ControlFlow<()>, Failure> {
        let mut progress = entry.call_resumable(&mut *self.store, ())?;
        loop {
            self.reserve_memory(reserved)?;
            progress = match progress {
                TypedResumableCall::Finished(()) => return Ok(ControlFlow::Continue(())),
                TypedResumableCall::OutOfFuel(paused) => {
                    self.begin_slice(paused.required_fuel())?;
                    host.pause().await?;
                    paused.resume(&mut *self.store)?
                }
                TypedResumableCall::HostTrap(paused) => {
                    let Shared { call, suspension, .. } = self.store.data_mut();
                    let returned = match suspension.take() {
                        Some(Suspension::Command) => {
                            let result = host.call(call.request()).await?;
                            call.set_result(result)?;
                            None
                        }
                        Some(Suspension::Pause(returned)) => returned.map(Val::I32),
                        Some(Suspension::Exit) => return Ok(ControlFlow::Break(())),
                        Some(Suspension::Stop(stop)) => return Err(stop.into()),
                        None => return Err(Failure(paused.host_error().to_string())),
                    };
                    if call.fuel >= SLICE_FUEL {
                        self.begin_slice(0)?;
                        host.pause().await?;
                    }
                    paused.resume(&mut *self.store, returned.as_slice())?
                }
            };
        }
    }

    /// Follows each slice, so a guest keeps no memory over a pause that the server lacks.
    fn reserve_memory(&self, reserved: &mut Reservation) -> Result<(), Stop> {
        let bytes = self.memory_bytes() + self.store.data().call.input_bytes();
        let covered = reserved.cover(Purpose::Scripts, bytes.saturating_sub(FREE_BYTES));
        covered.map_err(|_| NO_MEMORY)
    }

    /// Settles the last slice. The new one also has the fuel that the next instruction requires.
    fn begin_slice(&mut self, required: u64) -> Result<(), Failure> {
        let of_imports = std::mem::take(&mut self.store.data_mut().call.fuel);
        let left = (self.reserve + self.store.get_fuel()?).checked_sub(of_imports);
        let left = left.filter(|left| *left >= required).ok_or(OUT_OF_FUEL)?;
        let slice = left.min(required.max(SLICE_FUEL));
        self.reserve = left - slice;
        Ok(self.store.set_fuel(slice)?)
    }
}

fn link(store: &mut Store<Shared>, import: &ImportType<'_>) -> Result<Extern, InvalidModule> {
    let invalid = |why| {
        InvalidModule(format!("the import {:.100}.{:.100} {why}", import.module(), import.name()))
    };
    let function = imports::resolve(store, import.module(), import.name());
    let function = function.ok_or_else(|| invalid("is unknown"))?;
    if import.ty().func() != Some(&function.ty(&*store)) {
        return Err(invalid("has the wrong type"));
    }
    Ok(function.into())
}

fn limits(memory_bytes: usize) -> StoreLimits {
    StoreLimitsBuilder::new().memory_size(memory_bytes).table_elements(TABLE_ELEMENTS_MAX).build()
}
