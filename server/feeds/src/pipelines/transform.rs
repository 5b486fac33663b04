//! [`Transform`]: runs a pipeline's function on its entries, in the sandbox of scripts.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Clock;
use ferrokit_lua::{
    Answer, Call, Chunk, Entry, Host, Interpreter, LogLevel, Options, Protocol, Stop,
};
use ferrokit_protocol::{Arguments, ParseLimits, Parsed, parse_within, shown};
use ferrokit_redis::Refusal;
use ferrokit_redis::streams::StreamEntry;
use ferrokit_server_core::commands::redaction::REDACTED;
use ferrokit_server_core::configuration::REDIS_VERSION;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::scripts::{self, Library, Scripts, refusal, wasm};
use ferrokit_server_core::system::rounds::next_round;
use ferrokit_server_federation::parameters::FederationSettings;

use crate::parameters::PipelineSettings;

/// The memory of the interpreter bounds its answer.
const ANSWER_LIMITS: ParseLimits = ParseLimits {
    arguments: i32::MAX as u32,
    bulk_bytes: u32::MAX,
    line_bytes: 64 << 10,
    request_bytes: u32::MAX as usize,
};

/// The code of a pipeline that calls a loaded function. It is no valid Lua, so a server that does
/// not know it stalls the pipeline, rather than deliver entries unchanged.
const WASM_PREFIX: &[u8] = b"#!wasm function=";

/// What a function makes of an entry.
pub(crate) enum Verdict {
    Keep,
    Drop,
    Replace(Vec<(Vec<u8>, Vec<u8>)>),
    Fail(String),
}

/// The command that the user of a pipeline with this code must be allowed to run.
pub(crate) fn command_for(code: &[u8]) -> &'static str {
    if code.starts_with(WASM_PREFIX) { "fcall" } else { "eval" }
}

/// The function of a pipeline.
pub(crate) enum Transform {
    Lua(Box<LuaTransform>),
    /// The name is looked up for each entry, so the library can be replaced.
    Wasm {
        name: Vec<u8>,
        sandbox: wasm::Sandbox,
    },
}

impl Transform {
    /// # Errors
    /// If the code does not compile, or names no WebAssembly function.
    pub(crate) fn new(
        code: &[u8],
        settings: &Settings,
        scripts: &Scripts,
    ) -> Result<Self, Refusal> {
        if !code.starts_with(b"#!wasm") {
            return Ok(Self::Lua(Box::new(LuaTransform::new(code, settings)?)));
        }
        let advice = Refusal::text("ERR load the library, and give '#!wasm function=NAME'");
        let name = code.strip_prefix(WASM_PREFIX).ok_or(advice)?.trim_ascii_end();
        wasm_function(scripts.libraries.load().find(name).as_ref(), name)?;
        Ok(Self::Wasm { name: name.to_vec(), sandbox: wasm::Sandbox::default() })
    }

    /// # Errors
    /// If no interpreter can be made, or the function is gone. That is no fault of the entry.
    pub(crate) async fn apply(
        &mut self,
        entry: &StreamEntry,
        settings: &Settings,
        scripts: &Scripts,
        clock: &dyn Clock,
    ) -> Result<Verdict, Refusal> {
        let id = entry.id.to_string();
        let mut arguments = vec![id.as_bytes()];
        arguments.extend(entry.fields.iter().flat_map(|(name, value)| [&**name, &**value]));
        let answer = match self {
            Self::Lua(function) => function.run(&arguments, settings, clock).await?,
            Self::Wasm { name, sandbox } => {
                let found = scripts.libraries.load().find(name);
                let (module, function) = wasm_function(found.as_ref(), name)?;
                let arguments = arguments.into_iter();
                let protocol = ferrokit_protocol::Protocol::Resp2;
                let call = wasm::Call { module, function, arguments, keys: 1, protocol, settings };
                sandbox.run(call, &mut Confinement::new(settings, clock)).await
            }
        };
        Ok(verdict_of(&answer.reply))
    }
}

fn wasm_function<'l>(
    found: Option<&'l (Arc<Library>, usize)>,
    name: &[u8],
) -> Result<(&'l wasm::Module, usize), Refusal> {
    let function = found.and_then(|(library, index)| Some((library.module.as_ref()?, *index)));
    function.ok_or_else(|| refusal(format!("ERR no WebAssembly function '{}'", shown(name))))
}

/// A Lua function with its interpreter.
pub(crate) struct LuaTransform {
    /// The function, and the code that calls it.
    script: Vec<u8>,
    interpreter: Interpreter,
    memory_bytes_max: usize,
}

impl LuaTransform {
    fn new(body: &[u8], settings: &Settings) -> Result<Self, Refusal> {
        // The head has no line break, so that errors have the line numbers of the body.
        let head = b"local function transform(entry, id) ".as_slice();
        let script = [head, body, b"\nend\n", include_bytes!("transform.lua")].concat();
        let memory_bytes_max = memory_limit(settings);
        let mut interpreter = new_interpreter(memory_bytes_max)?;
        // A body that compiles alone cannot close the function around it.
        interpreter.compile(Chunk { id: 0, code: body }).map_err(refusal)?;
        interpreter.compile(chunk(&script)).map_err(refusal)?;
        Ok(Self { script, interpreter, memory_bytes_max })
    }

    /// The first argument is the id of the entry.
    async fn run(
        &mut self,
        arguments: &[&[u8]],
        settings: &Settings,
        clock: &dyn Clock,
    ) -> Result<Answer, Refusal> {
        let limit = memory_limit(settings);
        // Garbage counts towards the limit, and that of one entry must not fail the next.
        if limit != self.memory_bytes_max || self.interpreter.memory_bytes() > limit / 4 {
            self.interpreter = new_interpreter(limit)?;
            self.memory_bytes_max = limit;
        }
        let call = Call {
            entry: Entry::Script(chunk(&self.script)),
            name: b"pipeline",
            arguments: arguments.iter().copied(),
            keys: 1,
            // A repeated entry gets the same random numbers.
            seed: xxhash_rust::xxh3::xxh3_64(arguments[0]),
            protocol: Protocol::Resp2,
            reply_bytes_max: limit,
        };
        Ok(self.interpreter.run(call, &mut Confinement::new(settings, clock)).await)
    }
}

fn chunk(code: &[u8]) -> Chunk<'_> {
    Chunk { id: 1, code }
}

fn memory_limit(settings: &Settings) -> usize {
    settings.pipeline().lua_max_memory.get() as usize
}

fn new_interpreter(memory_bytes_max: usize) -> Result<Interpreter, Refusal> {
    Interpreter::new(Options { memory_bytes_max, redis_version: REDIS_VERSION }).map_err(refusal)
}

/// Reads the reply of `transform.lua` or of a WebAssembly function.
fn verdict_of(reply: &[u8]) -> Verdict {
    const UNUSABLE: &str = "ERR the function must reply 1, 0, null, or names and values as strings";
    let mut arguments = Arguments::new();
    match reply {
        b":1\r\n" => return Verdict::Keep,
        b":0\r\n" | b"$-1\r\n" => return Verdict::Drop,
        [b'-', error @ ..] => {
            return Verdict::Fail(String::from_utf8_lossy(error.trim_ascii_end()).into_owned());
        }
        [b'*', b'1'..=b'9', ..] => {
            if let Ok(Parsed::Request { .. }) = parse_within(&ANSWER_LIMITS, reply, &mut arguments)
                && arguments.command(reply).len().is_multiple_of(2)
            {
                let mut words = arguments.command(reply).from(0).map(<[u8]>::to_vec);
                return Verdict::Replace(
                    std::iter::from_fn(|| words.next().zip(words.next())).collect(),
                );
            }
        }
        _ => {}
    }
    Verdict::Fail(UNUSABLE.to_owned())
}

/// The host of a function: it runs no command, and ends the function at a deadline.
struct Confinement<'c> {
    settings: &'c Settings,
    clock: &'c dyn Clock,
    deadline: Duration,
}

impl<'c> Confinement<'c> {
    fn new(settings: &'c Settings, clock: &'c dyn Clock) -> Self {
        let time_max = Duration::from_millis(settings.pipeline().lua_time_limit.get_unsigned());
        Self { settings, clock, deadline: clock.monotonic() + time_max }
    }
}

impl Host for Confinement<'_> {
    async fn call(&mut self, _: &[u8], _: Protocol) -> Result<&[u8], Stop> {
        Err(Stop("the function of a pipeline cannot run commands"))
    }

    fn permits(&mut self, _: &[u8]) -> Option<bool> {
        Some(false)
    }

    fn log(&mut self, level: LogLevel, message: String) -> Result<(), Stop> {
        let redacts = self.settings.federation().key_policies.get().redacts_pipelines();
        scripts::log(level, if redacts { REDACTED } else { &message });
        Ok(())
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        let paused_at = self.clock.monotonic();
        if paused_at > self.deadline {
            return Err(Stop("the function has exceeded pipeline-lua-time-limit"));
        }
        // The pipeline may have been stopped.
        next_round().await;
        // The time of the other pipelines on this thread does not count.
        self.deadline += self.clock.monotonic().saturating_sub(paused_at);
        Ok(())
    }
}
