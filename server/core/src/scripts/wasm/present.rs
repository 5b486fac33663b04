//! Compiles and calls modules with `ferrokit-wasm`.

use std::fmt::Display;

use ferrokit_engine::Env;
use ferrokit_lua::{Answer, Flags, Function, Host, Protocol, check_name};
use ferrokit_redis::{Refusal, Result};
pub use ferrokit_wasm::Module;
use ferrokit_wasm::{Limits, Stop};
use tokio::sync::{Semaphore, oneshot};

use super::Call;
use crate::scripts::refusal;

/// Limits the threads that compile, in the whole process.
static COMPILERS: Semaphore = Semaphore::const_new(2);

/// Compiles on a new thread, since that cannot give way to other clients. The worker's blocking
/// thread will not do: a full sync there may wait for keys that the caller's EXEC holds.
pub async fn compile(code: &[u8], env: &Env, is_stored: bool) -> Result<(Module, Vec<Function>)> {
    let permit = COMPILERS.acquire().await;
    let code = code.to_vec();
    let (sender, compiled) = oneshot::channel();
    let compile = if is_stored { Module::compile } else { Module::compile_new };
    let work = move || {
        // The client may be gone.
        let _ = sender.send(compile(&code));
        drop(permit);
    };
    env.spawner.spawn("wasm-compile", Box::new(work)).map_err(not_compiled)?;
    let compiled = compiled.await.map_err(|_| not_compiled("the compiler has failed"))?;
    let module = compiled.map_err(not_compiled)?;
    let functions = module.functions().iter().map(checked).collect::<Result<_>>()?;
    Ok((module, functions))
}

fn not_compiled(why: impl Display) -> Refusal {
    refusal(format!("ERR Error compiling module: {why}"))
}

fn checked(function: &ferrokit_wasm::Function) -> Result<Function> {
    let name = &function.name;
    let invalid = |why: &str| refusal(format!("ERR Error registering '{name:.100}': {why}"));
    let flags = function.flags.iter().try_fold(Flags::default(), |all, it| all.with(it.as_bytes()));
    Ok(Function {
        name: check_name(name.as_bytes()).map_err(invalid)?.to_owned(),
        description: function.description.clone().map(String::into_bytes),
        flags: flags.ok_or_else(|| invalid("unknown flag given"))?,
    })
}

#[derive(Default)]
pub struct Sandbox(ferrokit_wasm::Sandbox);

impl Sandbox {
    pub fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    pub async fn run<'a>(
        &mut self,
        call: Call<'_, impl Iterator<Item = &'a [u8]>>,
        host: &mut impl Host,
    ) -> Answer {
        let Call { module, function, arguments, keys, protocol, settings } = call;
        let limits = Limits {
            fuel: settings.wasm_max_fuel.get_unsigned(),
            memory_bytes: settings.wasm_max_memory.get() as usize,
        };
        let call = ferrokit_wasm::Call { module, function, arguments, keys, protocol, limits };
        let answer = self.0.run(call, &mut GuestHost(host)).await;
        Answer { reply: answer.reply, has_failed: answer.has_failed, new_errors: answer.new_errors }
    }
}

/// The host of a script, as that of a guest.
struct GuestHost<'h, H>(&'h mut H);

impl<H: Host> ferrokit_wasm::Host for GuestHost<'_, H> {
    async fn call(&mut self, request: &[u8]) -> Result<&[u8], Stop> {
        self.0.call(request, Protocol::Resp2).await.map_err(|stop| Stop(stop.0))
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        self.0.pause().await.map_err(|stop| Stop(stop.0))
    }
}
