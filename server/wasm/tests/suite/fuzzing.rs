//! The body of the fuzz target `wasm_host`, which the tests run too.

use std::pin::pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};

use ferrokit_protocol::{Protocol, is_one_reply};
use ferrokit_wasm::{Call, Host, Limits, Module, Sandbox, Stop};

pub(crate) const IMPORTS: &str = include_str!("imports.wat");
pub(crate) const RESULT: &[u8] =
    b"*6\r\n:-7\r\n$3\r\na\r\n\r\n$-1\r\n+OK\r\n*1\r\n-NO x\r\n*-1\r\n";
const LIMITS: Limits = Limits { fuel: 100_000, memory_bytes: 256 << 10 };

pub(crate) fn puppet() -> Vec<u8> {
    wat::parse_str([IMPORTS, include_str!("puppet.wat")].concat()).unwrap()
}

/// The input is a module, or else the steps of the puppet.
pub(crate) fn fuzz(input: &[u8]) {
    static PUPPET: LazyLock<Module> = LazyLock::new(|| Module::compile(&puppet()).unwrap());
    if !input.starts_with(b"\0asm") {
        check(&PUPPET, input);
    } else if let Ok(module) = Module::compile(input) {
        check(&module, b"\x02\x08\x02\0\x03\x28\0\0\x08\0\x40\0");
    }
}

/// A call ends with exactly one reply, and a second call does the same as the first.
fn check(module: &Module, steps: &[u8]) {
    let mut sandbox = Sandbox::default();
    let mut run = || {
        let mut host = Recorder::default();
        let call = Call {
            module,
            function: 0,
            arguments: steps.chunks(4).chain([steps]),
            keys: steps.len() / 4,
            protocol: if steps.len().is_multiple_of(2) { Protocol::Resp2 } else { Protocol::Resp3 },
            limits: LIMITS,
        };
        let answer = block_on(sandbox.run(call, &mut host));
        assert!(is_one_reply(&answer.reply), "{}", answer.reply.escape_ascii());
        assert!(answer.reply.len() <= LIMITS.memory_bytes);
        (answer, host.requests)
    };
    assert_eq!(run(), run());
}

#[derive(Default)]
struct Recorder {
    requests: Vec<Vec<u8>>,
}

impl Host for Recorder {
    async fn call(&mut self, request: &[u8]) -> Result<&[u8], Stop> {
        assert!(is_one_reply(request) && request.len() <= LIMITS.memory_bytes);
        self.requests.push(request.to_vec());
        // Every second result is cut off.
        let lost = if self.requests.len() % 2 == 1 { 0 } else { request.len() % RESULT.len() };
        Ok(&RESULT[..RESULT.len() - lost])
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        Ok(())
    }
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("the host does not wait"),
    }
}
