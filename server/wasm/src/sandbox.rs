//! [`Sandbox`]: runs calls one at a time, each on an instance that is as good as new.

use ferrokit_protocol::Protocol;

use crate::instance::{Failure, Instance};
use crate::{Answer, Host, Module, Stop};

const IDLE_INSTANCES_MAX: usize = 16;
const IDLE_BYTES_MAX: usize = 8 << 20;
/// Clearing a larger memory takes as long as a slice of fuel.
const SMALL_MEMORY_BYTES_MAX: usize = 256 << 10;

/// What one call may use.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// About one unit for each instruction.
    pub fuel: u64,
    /// Of the guest's memory. It also limits the arguments, each command and result, and the reply.
    pub memory_bytes: usize,
}

/// One call of a function.
pub struct Call<'c, I> {
    /// The module that exports it.
    pub module: &'c Module,
    /// An index of [`Module::functions`].
    pub function: usize,
    /// The keys, then the other arguments.
    pub arguments: I,
    /// How many of the arguments are keys.
    pub keys: usize,
    /// The protocol of the answer.
    pub protocol: Protocol,
    /// What the call may use.
    pub limits: Limits,
}

/// Runs functions of any modules. No call can tell which others have run before it.
#[derive(Default)]
pub struct Sandbox {
    /// All are reset. The last one was used last.
    idle: Vec<Instance>,
}

impl Sandbox {
    /// The memories of the instances that are kept.
    pub fn memory_bytes(&self) -> usize {
        self.idle.iter().map(Instance::memory_bytes).sum()
    }

    /// Runs a function. Dropping the future stops it.
    ///
    /// # Panics
    /// If the module has no function with that index.
    pub async fn run<'a>(
        &mut self,
        call: Call<'_, impl Iterator<Item = &'a [u8]>>,
        host: &mut impl Host,
    ) -> Answer {
        let name = &call.module.functions()[call.function].name;
        self.try_run(call, host).await.unwrap_or_else(|why| Answer::failure(&why.0, name))
    }

    async fn try_run<'a>(
        &mut self,
        call: Call<'_, impl Iterator<Item = &'a [u8]>>,
        host: &mut impl Host,
    ) -> Result<Answer, Failure> {
        let module = call.module;
        if module.memory_bytes > call.limits.memory_bytes {
            return Err(Stop("the module's memory is larger than the memory limit").into());
        }
        let position = self.idle.iter().rposition(|idle| idle.module_id == module.id);
        // Between two pauses, the host sees the time for making or clearing the instance.
        let is_slow = position.is_none() || module.memory_bytes > SMALL_MEMORY_BYTES_MAX;
        if is_slow {
            host.pause().await?;
        }
        let mut instance = match position {
            Some(position) => self.idle.remove(position),
            None => Instance::new(module).map_err(|why| Failure(why.0))?,
        };
        let outcome = instance.run(call, host).await;
        if module.memory_bytes <= IDLE_BYTES_MAX && instance.reset(module) {
            self.idle.push(instance);
        }
        if position.is_none() {
            self.trim();
        }
        // A host that has stopped the call is not asked again.
        let answer = outcome?;
        if is_slow {
            host.pause().await?;
        }
        Ok(answer)
    }

    fn trim(&mut self) {
        while self.idle.len() > IDLE_INSTANCES_MAX || self.memory_bytes() > IDLE_BYTES_MAX {
            self.idle.remove(0);
        }
    }
}
