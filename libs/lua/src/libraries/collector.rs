//! `collectgarbage`, in steps between which the script can pause.

use super::Functions;
use crate::ffi::{Collector, Raise, Returned, Stack, Value};

pub(super) const FUNCTIONS: Functions = &[("collectgarbage", collect_garbage)];

/// The work of the collector for one KiB of allocations.
const STEP_WORK: usize = 4096;
/// With a higher multiplier, or with none, each allocation could run a whole cycle.
const STEP_MULTIPLIER_MAX: i32 = 1000;

fn collect_garbage(stack: &mut Stack<'_>) -> Returned {
    stack.run().has_used_collector = true;
    let is_default = stack.value(1) == Value::Nil;
    let option = if is_default { b"collect".into() } else { stack.text_argument(1)? };
    let argument = stack.integer_argument_or(2, 0).map(|argument| argument as i32);
    let request = match &*option {
        b"collect" => return argument.and_then(|_| collect(stack)),
        b"count" => {
            return argument
                .and_then(|_| stack.return_number(stack.memory_bytes() as f64 / 1024.0));
        }
        b"step" => {
            stack.push_boolean(step(stack, argument? as u32)?);
            return Ok(1);
        }
        b"stop" => argument.map(|_| Collector::Stop)?,
        b"restart" => argument.map(|_| Collector::Restart)?,
        b"setpause" => Collector::SetPause(argument?),
        b"setstepmul" => Collector::SetStepMultiplier(match argument? {
            percent @ 1..=STEP_MULTIPLIER_MAX => percent,
            _ => STEP_MULTIPLIER_MAX,
        }),
        other => {
            let message = format!("invalid option '{}'", String::from_utf8_lossy(other));
            return Err(Raise::Argument(1, message));
        }
    };
    stack.return_number(stack.ask_collector(request))
}

fn collect(stack: &Stack<'_>) -> Returned {
    // The cycle in progress keeps what it has marked already, so a second one follows.
    step(stack, u32::MAX)?;
    step(stack, u32::MAX)?;
    stack.return_number(0)
}

/// Returns whether a cycle has ended.
fn step(stack: &Stack<'_>, kib: u32) -> Result<bool, Raise> {
    for _ in 0..=kib {
        stack.spend(STEP_WORK)?;
        if stack.ask_collector(Collector::Step(0)) == 1 {
            return Ok(true);
        }
    }
    Ok(false)
}
