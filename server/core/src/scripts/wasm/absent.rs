//! A server without the feature `wasm` refuses every module, so it has none to call.

use ferrokit_engine::Env;
use ferrokit_lua::{Answer, Function, Host};
use ferrokit_redis::{Refusal, Result};

use super::Call;

pub enum Module {}

pub async fn compile(_: &[u8], _: &Env, _: bool) -> Result<(Module, Vec<Function>)> {
    Err(Refusal::text(
        "ERR Engine 'wasm' not found: the server was built without the feature wasm, which \
         ferrokit-server has by default",
    ))
}

#[derive(Default)]
pub struct Sandbox(());

impl Sandbox {
    pub fn memory_bytes(&self) -> usize {
        0
    }

    pub async fn run<I>(&mut self, call: Call<'_, I>, _: &mut impl Host) -> Answer {
        match *call.module {}
    }
}
