//! Guests in the text format, on a host that has no store.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod fuzzing;
mod interface;
mod isolation;
mod limits;
mod loading;

use ferrokit_protocol::Protocol;
use ferrokit_wasm::{Answer, Call, Host, Limits, Module, Sandbox, Stop};

use self::fuzzing::{IMPORTS, RESULT, block_on};

#[derive(Default)]
struct Server {
    result: Vec<u8>,
    requests: Vec<String>,
    pauses: usize,
    kills_at_pause: Option<usize>,
}

impl Host for Server {
    async fn call(&mut self, request: &[u8]) -> Result<&[u8], Stop> {
        self.requests.push(shown(request));
        Ok(&self.result)
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        self.pauses += 1;
        if self.kills_at_pause == Some(self.pauses) { Err(Stop("killed")) } else { Ok(()) }
    }
}

struct Guest {
    module: Module,
    sandbox: Sandbox,
    server: Server,
    limits: Limits,
    protocol: Protocol,
}

impl Guest {
    fn new(body: &str) -> Self {
        Self::with("", body)
    }

    /// The module has one page of memory, these fields, and the function `f`.
    fn with(fields: &str, body: &str) -> Self {
        let text = format!(
            r#"{IMPORTS} (memory 1) {fields}
            (func $number (param i32) (call $integer (i64.extend_i32_s (local.get 0))))
            (func $f (export "f") {body})"#
        );
        Self::of(&wat::parse_str(text).unwrap())
    }

    fn of(code: &[u8]) -> Self {
        Self {
            module: Module::compile(code).unwrap(),
            sandbox: Sandbox::default(),
            server: Server { result: RESULT.to_vec(), ..Server::default() },
            limits: Limits { fuel: 400_000, memory_bytes: 256 << 10 },
            protocol: Protocol::Resp2,
        }
    }

    /// The first word is a key.
    fn answer(&mut self, words: &[&str]) -> Answer {
        let call = Call {
            module: &self.module,
            function: 0,
            arguments: words.iter().map(|word| word.as_bytes()),
            keys: 1,
            protocol: self.protocol,
            limits: self.limits,
        };
        block_on(self.sandbox.run(call, &mut self.server))
    }

    fn ask(&mut self, words: &[&str]) -> String {
        shown(&self.answer(words).reply)
    }

    #[track_caller]
    fn expect_failure(&mut self, part: &str) {
        let reply = self.ask(&["key", "argument"]);
        assert!(reply.starts_with("-ERR ") && reply.contains(part), "{reply}, not {part}");
    }
}

/// With `|` for each line break.
fn shown(encoded: &[u8]) -> String {
    String::from_utf8_lossy(encoded).replace("\r\n", "|")
}

/// A call of an import with these numbers.
fn call(import: &str, numbers: &[i32]) -> String {
    let operands = Vec::from_iter(numbers.iter().map(|number| format!("(i32.const {number})")));
    format!("(call ${import} {})", operands.join(" "))
}
