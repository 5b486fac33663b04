//! [`Interpreter`]: compiles and runs scripts and libraries of functions, one at a time.

use std::collections::BTreeMap;
use std::mem::take;

use crate::ffi::{Reference, Stack, State, Value};
use crate::run_state::RunState;
use crate::sandbox::Sandbox;
use crate::to_resp::Origin;
use crate::{Answer, Function, Host, Protocol};

/// Below this limit no table reaches the size at which Lua raises an error of its own.
const MEMORY_BYTES_MAX: usize = 1 << 30;
/// The most of the request buffer that is kept between runs.
const KEPT_BYTES: usize = 16 << 10;

/// The settings of an interpreter.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The limit of Lua's memory, including garbage. At most 1 GiB.
    pub memory_bytes_max: usize,
    /// `redis.REDIS_VERSION`, such as `7.2.0`.
    pub redis_version: &'static str,
}

/// The source text of a script or a library.
#[derive(Debug, Clone, Copy)]
pub struct Chunk<'c> {
    /// The key under which the compiled code is kept. No other text may have the same.
    pub id: u64,
    /// The text, without a shebang.
    pub code: &'c [u8],
}

/// What to run.
#[derive(Debug, Clone, Copy)]
pub enum Entry<'c> {
    /// A script, which finds its arguments in `KEYS` and `ARGV`.
    Script(Chunk<'c>),
    /// The function at an index of what [`Interpreter::load`] returns for a library.
    Function(Chunk<'c>, usize),
}

/// One run of a script or a function.
#[derive(Debug)]
pub struct Call<'c, I> {
    /// What to run. It is compiled or loaded first, if this interpreter does not have it.
    pub entry: Entry<'c>,
    /// The name that errors show.
    pub name: &'c [u8],
    /// The keys, then the other arguments.
    pub arguments: I,
    /// How many of the arguments are keys.
    pub keys: usize,
    /// The seed of `math.random`.
    pub seed: u64,
    /// The protocol of the answer.
    pub protocol: Protocol,
    /// A longer answer is replaced by an error.
    pub reply_bytes_max: usize,
}

/// A sandboxed Lua state with the code that it has compiled. Its errors are texts for clients,
/// which begin with an error code.
pub struct Interpreter {
    state: State,
    sandbox: Sandbox,
    scripts: BTreeMap<u64, Reference>,
    libraries: BTreeMap<u64, Vec<Reference>>,
}

impl Interpreter {
    /// An interpreter without scripts.
    ///
    /// # Errors
    /// If the options are invalid, or the system has no memory for a stack.
    pub fn new(options: Options) -> Result<Self, String> {
        let mut state = State::new(options.memory_bytes_max)
            .map_err(|error| format!("ERR Lua cannot start: {error}"))?;
        let sandbox = Sandbox::install(&mut state, options.redis_version)
            .filter(|_| options.memory_bytes_max <= MEMORY_BYTES_MAX)
            .ok_or_else(|| format!("ERR Lua cannot start with {options:?}"))?;
        state.reset_collector();
        state.release_memory();
        Ok(Self { state, sandbox, scripts: BTreeMap::new(), libraries: BTreeMap::new() })
    }

    /// Lua's memory, including garbage.
    pub fn memory_bytes(&self) -> usize {
        self.state.bytes()
    }

    /// Gives back the memory that its calls have reserved of a server. Call it before a rest.
    pub fn release_memory(&mut self) {
        self.state.release_memory();
    }

    /// Compiles a script.
    ///
    /// # Errors
    /// Its syntax error.
    pub fn compile(&mut self, script: Chunk<'_>) -> Result<(), String> {
        self.script(script).map(drop)
    }

    /// Runs the code of a library. Returns the functions that it registers, ordered by name.
    ///
    /// # Errors
    /// If the code does not compile, fails or is stopped.
    pub async fn load(
        &mut self,
        library: Chunk<'_>,
        host: &mut impl Host,
    ) -> Result<Vec<Function>, String> {
        self.reset();
        let mut stack = self.state.stack();
        self.sandbox.prepare(&mut stack, self.sandbox.loading);
        if !stack.compile(library.code, c"@user_function") {
            return Err(format!("ERR Error compiling function: {}", pop_message(&mut stack)));
        }
        stack.run().registered = Some(BTreeMap::new());
        let has_returned = self.state.begin(Some(host)).await;
        let mut stack = self.state.stack();
        if !has_returned {
            let text = error_text(&mut stack);
            return Err(format!(
                "ERR Error registering functions: {}",
                String::from_utf8_lossy(&text)
            ));
        }
        let (functions, callbacks) =
            stack.run().registered.take().unwrap_or_default().into_values().unzip();
        self.libraries.insert(library.id, callbacks);
        Ok(functions)
    }

    /// Runs a script or a function. Dropping the future stops it.
    pub async fn run<'a>(
        &mut self,
        mut call: Call<'_, impl ExactSizeIterator<Item = &'a [u8]>>,
        host: &mut impl Host,
    ) -> Answer {
        let function = match call.entry {
            Entry::Script(script) => self.script(script),
            Entry::Function(library, index) => self.function(library, index, host).await,
        };
        let function = match function {
            Ok(function) => function,
            Err(text) => return Answer::failure(text.as_bytes(), Origin::Script),
        };
        self.reset();
        let mut stack = self.state.stack();
        stack.run().random = call.seed;
        stack.run().answer_form = (call.protocol, call.reply_bytes_max);
        self.sandbox.prepare(&mut stack, self.sandbox.running);
        stack.push_kept(function);
        if !push_strings(&mut stack, call.arguments.by_ref().take(call.keys))
            || !push_strings(&mut stack, call.arguments)
        {
            return Answer::failure(b"ERR not enough memory", Origin::Script);
        }
        let is_script = matches!(call.entry, Entry::Script(_));
        stack.push_kept(self.sandbox.running);
        for (name, index) in [("KEYS", 3), ("ARGV", 4)] {
            if is_script {
                stack.push_copy(index)
            } else {
                stack.push_nil()
            }
            stack.set_field(name);
        }
        stack.truncate(if is_script { 2 } else { 4 });

        self.state.begin_and_finish(Some(host), Answer::encode).await;
        let mut stack = self.state.stack();
        let answer = stack.run().answer.take();
        let answer = answer.unwrap_or_else(|| failure(&mut stack, call.name));
        stack.truncate(0);
        let request = &mut stack.run().request;
        request.clear();
        request.shrink_to(KEPT_BYTES);
        answer
    }

    fn script(&mut self, script: Chunk<'_>) -> Result<Reference, String> {
        if let Some(function) = self.scripts.get(&script.id) {
            return Ok(*function);
        }
        let mut stack = self.state.stack();
        if !stack.compile(script.code, c"@user_script") {
            let message = pop_message(&mut stack);
            return Err(format!("ERR Error compiling script (new function): {message}"));
        }
        Ok(*self.scripts.entry(script.id).or_insert(stack.keep()))
    }

    async fn function(
        &mut self,
        library: Chunk<'_>,
        index: usize,
        host: &mut impl Host,
    ) -> Result<Reference, String> {
        if !self.libraries.contains_key(&library.id) {
            self.load(library, host).await?;
        }
        let function = self.libraries.get(&library.id).and_then(|functions| functions.get(index));
        function.copied().ok_or_else(|| "ERR Function not found".to_owned())
    }

    /// Undoes what the previous run has set.
    fn reset(&mut self) {
        let stack = self.state.stack();
        let previous = take(&mut *stack.run());
        *stack.run() = RunState { request: previous.request, ..RunState::default() };
        if previous.has_used_collector {
            self.state.reset_collector();
        }
    }
}

/// Pushes an array. Returns false at the memory limit.
fn push_strings<'a>(
    stack: &mut Stack<'_>,
    strings: impl ExactSizeIterator<Item = &'a [u8]>,
) -> bool {
    stack.push_table(strings.len());
    for (index, string) in strings.enumerate() {
        if !stack.has_room(string.len()) {
            return false;
        }
        stack.push_bytes(string);
        stack.set_element(index + 1);
    }
    true
}

fn pop_message(stack: &mut Stack<'_>) -> String {
    let message = String::from_utf8_lossy(&stack.text(-1).unwrap_or_default()).into_owned();
    stack.pop();
    message
}

/// The text of the error with which a call has ended.
fn error_text(stack: &mut Stack<'_>) -> Vec<u8> {
    match stack.value(2) {
        Value::Table => {
            stack.field(2, "err");
            stack.text(-1).map_or_else(|| b"ERR unknown error".to_vec(), Vec::from)
        }
        Value::Boolean(boolean) => format!("ERR {boolean}").into_bytes(),
        other => {
            [b"ERR ", stack.text(2).as_deref().unwrap_or(other.type_name().as_bytes())].concat()
        }
    }
}

fn failure(stack: &mut Stack<'_>, name: &[u8]) -> Answer {
    let mut text = error_text(stack);
    if let Some(position) = &stack.run().failed_at {
        text.extend([b" script: ", name, b", on ", position.as_bytes(), b"."].concat());
    }
    let origin = if stack.value(2) == Value::Table { Origin::of(stack, 2) } else { Origin::Script };
    Answer::failure(&text, origin)
}
