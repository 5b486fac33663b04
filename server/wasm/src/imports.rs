//! The functions that a guest can import. Stored libraries depend on them, so none may change.
//!
//! None of them waits. It leaves a [`Suspension`] and returns an error, which makes wasmi hand the
//! resumable call back.

use wasmi::{Error, Func, Memory, Store, StoreLimits};

use crate::Stop;
use crate::answer::Part;
use crate::call_state::{CallState, Span};

/// The fuel between two pauses: some tens of microseconds.
pub(crate) const SLICE_FUEL: u64 = 20_000;
const NAMESPACE: &str = "ferrokit_v1";
const FUEL_PER_IMPORT: u64 = 50;

/// Why an imported function has left the interpreter.
pub(crate) enum Suspension {
    /// The request is ready.
    Command,
    /// The slice is over. The function is done, and this is what it returns.
    Pause(Option<i32>),
    /// The guest has ended the call, and its answer is complete.
    Exit,
    Stop(Stop),
}

/// What the imported functions of an instance share.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) call: CallState,
    /// Set before any code runs.
    pub(crate) memory: Option<Memory>,
    pub(crate) limits: StoreLimits,
    pub(crate) suspension: Option<Suspension>,
}

type Caller<'c> = wasmi::Caller<'c, Shared>;
type InputReader = fn(&mut CallState, &mut [u8], u32, Span) -> Result<i32, Stop>;
type SpanUser = fn(&mut CallState, &mut [u8], Span) -> Result<(), Stop>;

/// `None` if the interface has no such function.
pub(crate) fn resolve(store: &mut Store<Shared>, namespace: &str, name: &str) -> Option<Func> {
    if namespace != NAMESPACE {
        return None;
    }
    Some(match name {
        "key" => with_index(store, CallState::key),
        "argument" => with_index(store, CallState::argument),
        "call" => Func::wrap(store, call),
        "result_next" => Func::wrap(store, result_next),
        "result_bytes" => with_span(store, CallState::result_bytes),
        "reply_null" => Func::wrap(store, |it: Caller<'_>| reply(it, Part::Null)),
        "reply_integer" => {
            Func::wrap(store, |it: Caller<'_>, number: i64| reply(it, Part::Integer(number)))
        }
        "reply_double" => {
            Func::wrap(store, |it: Caller<'_>, number: f64| reply(it, Part::Double(number)))
        }
        "reply_string" => with_span(store, CallState::reply_string),
        "reply_status" => with_span(store, CallState::reply_status),
        "reply_error" => with_span(store, CallState::reply_error),
        "reply_array" => Func::wrap(store, |it: Caller<'_>, len: u32| reply(it, Part::Array(len))),
        "reply_map" => Func::wrap(store, |it: Caller<'_>, len: u32| reply(it, Part::Map(len))),
        "fail" => Func::wrap(store, fail),
        _ => return None,
    })
}

fn with_index(store: &mut Store<Shared>, read: InputReader) -> Func {
    Func::wrap(store, move |mut caller: Caller<'_>, index: u32, address: u32, len: u32| {
        let (memory, shared) = split(&mut caller);
        let outcome = read(&mut shared.call, memory, index, Span { address, len });
        shared.conclude(outcome, outcome.ok())
    })
}

fn with_span(store: &mut Store<Shared>, work: SpanUser) -> Func {
    Func::wrap(store, move |mut caller: Caller<'_>, address: u32, len: u32| {
        let (memory, shared) = split(&mut caller);
        let outcome = work(&mut shared.call, memory, Span { address, len });
        shared.conclude(outcome, None)
    })
}

fn call(mut caller: Caller<'_>, address: u32, count: u32) -> Result<(), Error> {
    let (memory, shared) = split(&mut caller);
    let outcome = shared.call.set_request(memory, address, count);
    shared.suspend(outcome.map_or_else(Suspension::Stop, |()| Suspension::Command))
}

fn result_next(mut caller: Caller<'_>, address: u32) -> Result<i32, Error> {
    let (memory, shared) = split(&mut caller);
    let outcome = shared.call.result_next(memory, address);
    shared.conclude(outcome, outcome.ok())
}

fn reply(mut caller: Caller<'_>, part: Part<'_>) -> Result<(), Error> {
    let shared = caller.data_mut();
    let outcome = shared.call.answer.push(part);
    shared.conclude(outcome, None)
}

fn fail(mut caller: Caller<'_>, address: u32, len: u32) -> Result<(), Error> {
    let (memory, shared) = split(&mut caller);
    shared.call.answer.clear();
    let outcome = shared.call.reply_error(memory, Span { address, len });
    shared.suspend(outcome.map_or_else(Suspension::Stop, |()| Suspension::Exit))
}

fn split<'c>(caller: &'c mut Caller<'_>) -> (&'c mut [u8], &'c mut Shared) {
    match caller.data().memory {
        Some(memory) => memory.data_and_store_mut(caller),
        None => (&mut [], caller.data_mut()),
    }
}

impl Shared {
    /// wasmi looks at its fuel only where a block begins, and one block can call thousands of
    /// imports. So they end the slice themselves.
    fn conclude<T>(&mut self, outcome: Result<T, Stop>, returned: Option<i32>) -> Result<T, Error> {
        self.call.fuel += FUEL_PER_IMPORT;
        match outcome {
            Err(stop) => self.suspend(Suspension::Stop(stop)),
            Ok(_) if self.call.fuel >= SLICE_FUEL => self.suspend(Suspension::Pause(returned)),
            Ok(value) => Ok(value),
        }
    }

    fn suspend<T>(&mut self, suspension: Suspension) -> Result<T, Error> {
        self.suspension = Some(suspension);
        // The error that is cheapest to make.
        Err(Error::i32_exit(0))
    }
}
