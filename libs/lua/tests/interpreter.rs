//! The sandbox and the libraries, with a host that answers most commands later.

use std::future::poll_fn;
use std::hint::black_box;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use ferrokit_lua::{Call, Chunk, Entry, Host, Interpreter, LogLevel, Options, Protocol, Stop};

/// Answers a request with itself, and `address` with a place on its stack. It stops a script that
/// pauses too often.
#[derive(Default)]
struct Echo {
    reply: Vec<u8>,
    pauses: usize,
}

impl Host for Echo {
    async fn call(&mut self, request: &[u8], _: Protocol) -> Result<&[u8], Stop> {
        assert!(!request.ends_with(b"panic\r\n"), "a fault of the host");
        if request.ends_with(b"address\r\n") {
            let local = black_box(0_u8);
            self.reply = format!(":{}\r\n", (&raw const local).addr()).into_bytes();
            return Ok(&self.reply);
        }
        let mut answers = [Poll::Pending].into_iter();
        poll_fn(|_| answers.next().unwrap_or(Poll::Ready(()))).await;
        self.reply = request.to_vec();
        Ok(&self.reply)
    }

    fn permits(&mut self, _: &[u8]) -> Option<bool> {
        None
    }

    fn log(&mut self, _: LogLevel, _: String) -> Result<(), Stop> {
        Ok(())
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        self.pauses += 1;
        if self.pauses > 50 { Err(Stop("stopped")) } else { Ok(()) }
    }
}

/// Runs scripts in one interpreter. Each reply must contain the text beside its script. A script
/// is dropped when it waits for the tenth time.
#[expect(clippy::unwrap_used, reason = "a helper of tests")]
fn check(cases: &[(&str, &str)]) {
    let options = Options { memory_bytes_max: 16 << 20, redis_version: "7.2.0" };
    let mut interpreter = Interpreter::new(options).unwrap();
    for (id, (code, expected)) in (0..).zip(cases) {
        let call = Call {
            entry: Entry::Script(Chunk { id, code: code.as_bytes() }),
            name: b"test",
            arguments: std::iter::empty(),
            keys: 0,
            seed: id,
            protocol: Protocol::Resp3,
            reply_bytes_max: 1 << 17,
        };
        let mut host = Echo::default();
        let mut run = pin!(interpreter.run(call, &mut host));
        let reply = (0..10).find_map(|_| {
            match run.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(answer) => Some(String::from_utf8_lossy(&answer.reply).into_owned()),
                Poll::Pending => None,
            }
        });
        let reply = reply.as_deref().unwrap_or("dropped");
        assert!(reply.contains(expected), "{code}: {reply:.200}");
    }
}

#[test]
fn a_script_can_wait_or_be_dropped_at_any_depth() {
    check(&[
        ("return ('ab'):gsub('.', function(c) return redis.call(c .. c)[1] end)", "aabb"),
        ("coroutine.wrap(function() while true do pcall(redis.call, 1) end end)()", "dropped"),
        ("return #redis.call('x', ('x'):rep(7990):byte(1, -1))", ":7991"),
    ]);
}

#[test]
fn a_command_runs_on_the_stack_of_its_script() {
    let deeper = "select(2, pcall(redis.call, 'address'))";
    check(&[(&format!("return {deeper} < redis.call('address') and 'below'"), "below")]);
}

#[test]
#[should_panic(expected = "a fault of the host")]
fn a_script_cannot_catch_a_panic_of_its_host() {
    check(&[("pcall(redis.call, 'panic') return 7", "")]);
}

#[test]
fn the_environment_is_read_only() {
    let writes = [
        "x = 1",
        "string.len = nil",
        "rawset(_G, 'x', 1)",
        "rawget(_G, 'math').pi = 3",
        "table.insert(redis, 1)",
        "setmetatable(cjson, nil)",
        "getmetatable('').__index.len = nil",
        "getmetatable(_G).__index.x = 1",
        "loadstring('x = 1')()",
    ];
    check(&writes.map(|code| (code, "Attempt to modify a readonly table")));
    let absent = ["io()", "debug()", "require()", "setfenv()", "newproxy()", "dofile()"];
    check(&absent.map(|code| (code, "nonexistent global variable")));
}

#[test]
fn no_state_reaches_the_next_script() {
    check(&[
        ("select(2, pairs(math)).pi = 9 KEYS[1] = 1 redis.setresp(3) return true", "#t"),
        ("return {math.pi, #KEYS, true}", ":3\r\n:0\r\n:1"),
        ("collectgarbage('setpause', 1e6) return cjson.encode_max_depth(1)", ":1"),
        ("return {cjson.encode_max_depth(), collectgarbage('setpause', 200)}", ":1000\r\n:160"),
    ]);
}

#[test]
fn bytecode_is_refused() {
    check(&[
        ("\x1bLua", "unexpected symbol"),
        ("assert(loadstring(string.dump(function() end)))", "unexpected symbol"),
        ("assert(load(string.dump(function() end):gmatch('.')))", "unexpected symbol"),
        ("return load(('return 7'):gmatch('.'))()", ":7"),
    ]);
}

#[test]
fn a_script_cannot_catch_its_stop() {
    let loops = [
        "while true do pcall(function() while true do end end) end",
        "local function f() while true do end end xpcall(f, f)",
        "local function f() for i = 1, 9 do coroutine.resume(coroutine.create(f)) end end f()",
        "local t = {} for i = 1, 9 do t[i] = t end cmsgpack.pack(t)",
    ];
    check(&loops.map(|code| (code, "-ERR stopped")));
}

#[test]
fn recursion_and_memory_are_bounded() {
    check(&[
        ("local function f() return 1 + f() end f()", "stack overflow"),
        ("local function f() ('x'):gsub('.', f) end f()", "C stack overflow"),
        ("local t = {} t[1], t[2] = t, t return t", "reached lua stack limit"),
        ("local t = {} t.map = {t} return t", "reached lua stack limit"),
        ("local t = {} for i = 1, 60 do t = {t, t} end return t", "too large"),
        ("return #('a'):rep(1e5):match(('a?'):rep(1e5))", ":100000"),
        ("('a'):rep(3e5):find(('a?'):rep(3e5))", "not enough memory"),
        ("unpack({}, -2^31, 2^31 - 1)", "too many results"),
        ("cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e5))", "too many nested"),
        ("cjson.encode_max_depth(1e9) local t = {} t.t = t cjson.encode(t)", "excessive nesting"),
        (r"cmsgpack.unpack(('\129'):rep(1e5))", "not enough memory"),
        (r"cmsgpack.unpack('\221\255\255\255\255')", "Missing bytes"),
        (r"cmsgpack.unpack('\129\192\1')", "table index is nil"),
        ("local s = 'x' while true do s = s .. s end", "not enough memory"),
        ("return 1", ":1"),
    ]);
}

#[test]
fn the_libraries_give_the_results_of_redis() {
    check(&[
        (
            "return cjson.encode({1/3, 1e15, 'a/b', {}, cjson.null})",
            r#"[0.33333333333333,1e+15,"a\/b",{},null]"#,
        ),
        (r#"return cjson.decode([[{"a": ["\ud83d\ude00"]}]]).a[1]"#, "\u{1f600}"),
        ("cjson.decode('[1,]')", "Expected value but found T_ARR_END at character 4"),
        (r"return cmsgpack.pack({-129, 256}) == '\146\209\255\127\205\1\0'", ":1"),
        (
            "return {struct.unpack('>i3Bc0', struct.pack('>i3Bc0', -2, 1, 'x'))}",
            ":-2\r\n$1\r\nx\r\n:6",
        ),
        ("return bit.tohex(bit.rshift(-1, 4), -8)", "0FFFFFFF"),
        ("return table.concat(redis.call(0.1, 1e15, 1e100), ' ')", "0.1 1000000000000000 1e+100"),
    ]);
}

#[test]
fn bit_operations_round_large_numbers_as_redis_does() {
    check(&[
        ("return {bit.tobit(2^52 + 3), bit.tobit(1/0)}", ":2\r\n:0\r\n"),
        ("return bit.tobit(1e20)", ":2025163840\r\n"),
        ("return {bit.tobit(-2.5), bit.tobit(2^32 - 1)}", ":-2\r\n:-1\r\n"),
    ]);
}

#[test]
fn a_table_with_keys_beyond_31_bits_is_a_json_object() {
    check(&[
        ("return cjson.encode({[1700000000000] = 1})", r#"{"1700000000000":1}"#),
        ("return cjson.encode({[2^31 - 1] = 1})", "excessively sparse array"),
    ]);
}

#[test]
fn fractions_in_json_are_those_of_redis() {
    check(&[
        ("return cjson.encode({1.5, 1e-4, 1e-5, 0.1 + 0.2})", "[1.5,0.0001,1e-05,0.3]"),
        ("return cjson.encode(cjson.decode('[-.5]'))", "[-0.5]"),
        ("return cjson.decode('.5')", "invalid token"),
    ]);
}

#[test]
fn foreach_visits_a_library() {
    check(&[("return table.foreach(bit, function(_, value) return type(value) end)", "function")]);
}
