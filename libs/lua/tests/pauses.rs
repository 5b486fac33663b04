//! Long work pauses, wherever a script does it, and so can be stopped.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use ferrokit_lua::{Call, Chunk, Entry, Host, Interpreter, LogLevel, Options, Protocol, Stop};

/// The pause at which the host stops a script.
const STOPPING_PAUSE: usize = 12;

/// Counts the pauses behind a script's first command.
#[derive(Default)]
struct Counter {
    pauses: Option<usize>,
}

impl Host for Counter {
    async fn call(&mut self, _: &[u8], _: Protocol) -> Result<&[u8], Stop> {
        self.pauses = Some(0);
        Ok(b":1\r\n")
    }

    fn permits(&mut self, _: &[u8]) -> Option<bool> {
        None
    }

    fn log(&mut self, _: LogLevel, _: String) -> Result<(), Stop> {
        Ok(())
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        self.pauses = self.pauses.map(|pauses| pauses + 1);
        if self.pauses == Some(STOPPING_PAUSE) { Err(Stop("stopped")) } else { Ok(()) }
    }
}

/// Returns the reply, and the pauses of `work`.
#[expect(clippy::unwrap_used, reason = "a helper of tests")]
fn run(setup: &str, work: &str) -> (String, usize) {
    let options = Options { memory_bytes_max: 256 << 20, redis_version: "7.2.0" };
    let mut interpreter = Interpreter::new(options).unwrap();
    let code = format!("{setup} redis.call('count') do {work} end");
    let call = Call {
        entry: Entry::Script(Chunk { id: 0, code: code.as_bytes() }),
        name: b"test",
        arguments: std::iter::empty(),
        keys: 0,
        seed: 0,
        protocol: Protocol::Resp2,
        reply_bytes_max: 1 << 10,
    };
    let mut host = Counter::default();
    let mut context = Context::from_waker(Waker::noop());
    let polled = pin!(interpreter.run(call, &mut host)).poll(&mut context);
    let Poll::Ready(answer) = polled else { panic!("the host does not wait") };
    (String::from_utf8_lossy(&answer.reply).into_owned(), host.pauses.unwrap_or(0))
}

/// Each piece of work has too few instructions to be stopped for their number.
fn check_stopped(setup: &str, works: &[&str]) {
    let is_missed = |work: &&&str| !run(setup, work).0.starts_with("-ERR stopped");
    let missed: Vec<_> = works.iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "not stopped: {missed:#?}");
}

#[test]
fn a_search_that_backtracks_is_stopped() {
    check_stopped(
        "local s = ('word '):rep(400)",
        &[
            "s:match('(.*)@(.*)')",
            "s:find('.-@')",
            "s:gmatch('.*@')()",
            "string.gfind(s, '.*@')()",
            "s:gsub('.*@', '')",
            "s:gsub('.*@', {})",
            "s:find(('.?'):rep(12) .. '@')",
            "s:find('(.*)%1@')",
            "s:find('[' .. ('x'):rep(2000) .. ']')",
            "s:find('%f[' .. ('x'):rep(2000) .. ']')",
            "s:rep(3):find('%bw@')",
            "s:gsub('', ('%0'):rep(100))",
            "while true do pcall(s.match, s, '.*@') end",
            "coroutine.wrap(function() s:match('.*@') end)()",
        ],
    );
}

#[test]
fn one_pass_over_a_long_string_is_stopped() {
    check_stopped(
        "local s = ('x'):rep(2^23) local json = '\"' .. s .. '\"' local blank = (' '):rep(2^22)",
        &[
            "s:find('y', 1, true)",
            "s:find('xxy')",
            "s:find('%d')",
            "s:find('^x*')",
            "s:gsub('.', {})",
            "s:upper()",
            "s:lower()",
            "s:reverse()",
            "s:rep(2)",
            "table.concat({s})",
            "redis.sha1hex(s)",
            "cjson.encode(s)",
            "cjson.decode(json)",
            "cjson.decode(blank)",
            "cmsgpack.pack(s)",
            "struct.pack('s', s)",
            "struct.size(blank)",
            "loadstring(blank)",
        ],
    );
}

#[test]
fn one_pass_over_a_large_table_is_stopped() {
    check_stopped(
        "local t = {} for i = 1, 3e5 do t[i] = '' end",
        &[
            "table.sort(t)",
            "table.sort(t, getmetatable)",
            "table.concat(t)",
            "table.insert(t, 1, '')",
            "table.remove(t, 1)",
            "table.maxn(t)",
            "table.foreachi(t, getmetatable)",
            "table.foreach(t, getmetatable)",
            "t[1] = type cjson.encode(t)",
        ],
    );
}

#[test]
fn work_that_needs_little_memory_is_stopped() {
    check_stopped("", &["table.insert({}, -2^31, 1)"]);
    let strings = "local s, t = ('x'):rep(2^20), {} for i = 1, 50 do t[i] = s end";
    check_stopped(strings, &["table.sort(t)"]);
    check_stopped("local t for i = 1, 1e5 do t = {t} end", &["collectgarbage()"]);
}

#[test]
fn few_instructions_on_a_long_string_are_stopped() {
    let setup = "local s = ('1'):rep(2^25)
        local function compare() for i = 1, 200 do local _ = s < '' end end";
    let coroutines = "local function wait(work) coroutine.yield() work() end
        local early, wrapped = coroutine.create(wait), coroutine.wrap(wait)";
    check_stopped(setup, &["compare()", "coroutine.wrap(compare)()"]);
    check_stopped(
        &format!("{coroutines} {setup}"),
        &[
            "wrapped(compare) wrapped()",
            "coroutine.resume(early, compare) error(select(2, coroutine.resume(early)))",
        ],
    );
    check_stopped(
        "local s = ('1'):rep(2^20)",
        &[
            "for i = 1, 20 do local _ = s .. i end",
            "for i = 1, 20 do s:sub(i) end",
            "for i = 1, 20 do s:format() end",
            "for i = 1, 20 do tonumber(s) end",
            "coroutine.wrap(function() for i = 1, 20 do local _ = s .. i end end)()",
        ],
    );
}

#[test]
fn short_work_does_not_pause() {
    let work = "for i = 1, 50 do ('key:' .. i):gsub('%d+', '<%0>'):match('<(.*)>') end
        return #(''):rep(2^31 - 1)";
    assert_eq!(run("", work), (":0\r\n".to_owned(), 0));
}

#[test]
fn pauses_become_rare_again_when_a_long_string_is_collected() {
    let (_, pauses) =
        run("local s = ('x'):rep(2^24) s = nil collectgarbage()", "for i = 1, 1e4 do end");
    assert!(pauses <= 3, "{pauses} pauses");
}

#[test]
fn no_allocation_runs_a_whole_cycle_of_the_collector() {
    let (reply, _) =
        run("collectgarbage('setstepmul', 0)", "return collectgarbage('setstepmul', 400)");
    assert_eq!(reply, ":1000\r\n");
}

#[test]
fn an_error_in_a_replacement_has_its_own_line() {
    let (reply, _) = run("", "string.gsub('a', '.', function()\n\nerror('x') end)");
    assert!(reply.contains("on @user_script:3."), "{reply}");
}
