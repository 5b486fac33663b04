//! Compares the functions that replace Lua's own with their originals, which a bare state has.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use ferrokit_testing::{effort, seed};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::ffi::{Reference, State};
use crate::sandbox::Sandbox;
use crate::{Host, LogLevel, Protocol, Stop};

/// Shows all results of the expression in place of `CALL`, or its error.
const FRAME: &str = r"
    local function show(...)
      local text = ''
      for index = 1, select('#', ...) do
        local value = select(index, ...)
        text = text .. type(value) .. ':' .. (type(value) == 'table' and '' or tostring(value)) .. ' '
      end
      return text
    end
    local function all(iterator)
      local text = ''
      repeat
        local results = show(iterator())
        text = text .. results .. '|'
      until results == ''
      return text
    end
    local function numbers(len)
      local t = {}
      for i = 1, len do t[i] = i * 7919 % 10007 end
      return t
    end
    local function contents(t, ...)
      local sum = 0
      for key, value in pairs(t) do sum = sum + key * value end
      return #t, sum, ...
    end
    local s, p, r, n = ...
    n = tonumber(n)
    return show(pcall(function() return show(CALL) end))";

const PATTERN_CALLS: &[&str] = &[
    "s:find(p)",
    "s:find(p, n)",
    "s:find(p, n, true)",
    "s:match(p)",
    "string.match(s, p, n)",
    "all(s:gmatch(p))",
    "s:gsub(p, r)",
    "s:gsub(p, r, n)",
    "s:gsub(p, show, n)",
    "s:gsub(p, function(first) return first ~= 'a' and #tostring(first) / 2 end)",
    "s:gsub(p, {a = r, b = false, ab = 1.5, [1] = 'one', [2] = true, ['('] = {}})",
    "s:gsub(p, setmetatable({}, {__index = show}))",
];

const SUBJECT_PARTS: &[&[u8]] =
    &[b"a", b"a", b"a", b"b", b"b", b"ab", b"(", b")", b" ", b"1", b"Z", b"\0", b"]", b"-", b"^"];
const CLASSES: &str = "a a a b b . . %a %A %d %s %S %w %W %z %Z %p %( %) %] %- [ab] [^a] [a-z] \
    [%d%s] []] [^]] [a-] [%a-z] [^%z] ^ $ ]";
const OTHER_ITEMS: &str = "() %1 %2 %b() %bab %baa %f[%w] %f[^a] %f[%z]";
const SYNTAX: &[u8] = b"ab%%%[[]]^$-()*+?.bf012\0\xe9";
const TEMPLATE_PARTS: &[&[u8]] = &[b"x", b"%0", b"%1", b"%1", b"%2", b"%%", b"%", b"\0", b"%a"];

struct Patient;

impl Host for Patient {
    async fn call(&mut self, _: &[u8], _: Protocol) -> Result<&[u8], Stop> {
        Err(Stop("no commands"))
    }

    fn permits(&mut self, _: &[u8]) -> Option<bool> {
        None
    }

    fn log(&mut self, _: LogLevel, _: String) -> Result<(), Stop> {
        Ok(())
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        Ok(())
    }
}

/// A state with some compiled calls.
struct Side {
    state: State,
    calls: Vec<Reference>,
}

impl Side {
    fn new(calls: &[&str], is_sandboxed: bool) -> Self {
        let mut state = State::new(256 << 20).unwrap();
        if is_sandboxed {
            Sandbox::install(&mut state, "7.2.0").unwrap();
        }
        let mut stack = state.stack();
        let compile = |call: &&str| {
            assert!(stack.compile(FRAME.replace("CALL", call).as_bytes(), c"@test"), "{call}");
            stack.keep()
        };
        let calls = calls.iter().map(compile).collect();
        Self { state, calls }
    }

    fn run(&mut self, call: usize, arguments: &[&[u8]]) -> String {
        let mut stack = self.state.stack();
        stack.truncate(0);
        stack.push_handler(|_| Ok(1));
        stack.push_kept(self.calls[call]);
        arguments.iter().for_each(|argument| stack.push_bytes(argument));
        let mut context = Context::from_waker(Waker::noop());
        assert_eq!(
            pin!(self.state.begin(Some(&mut Patient))).poll(&mut context),
            Poll::Ready(true)
        );
        self.state.stack().text(2).unwrap().escape_ascii().to_string()
    }
}

/// Returns a function that makes all the calls on both sides.
fn comparer<'c>(calls: &'c [&str]) -> impl FnMut([&[u8]; 4]) + 'c {
    let mut ours = Side::new(calls, true);
    let mut original = Side::new(calls, false);
    move |arguments| {
        for (index, call) in calls.iter().enumerate() {
            let found = ours.run(index, &arguments);
            let expected = original.run(index, &arguments);
            let shown =
                || arguments.map(|argument| format!("{:.80}", argument.escape_ascii().to_string()));
            assert!(found == expected, "{call} of {:?}:\n{found:.400}\n{expected:.400}", shown());
        }
    }
}

fn joined(random: &mut SmallRng, parts: &[&[u8]], count_max: usize) -> Vec<u8> {
    let count = random.random_range(0..=count_max);
    (0..count).flat_map(|_| parts.choose(random).unwrap().to_vec()).collect()
}

fn word<'w>(random: &mut SmallRng, words: &'w str) -> &'w str {
    words.split(' ').collect::<Vec<_>>().choose(random).unwrap()
}

fn items(random: &mut SmallRng, count_max: usize) -> String {
    let count = random.random_range(1..=count_max);
    let item = |_| match random.random_range(0..8) {
        0 => word(random, OTHER_ITEMS).to_owned(),
        1 | 2 if count_max > 1 => format!("({})", items(random, count_max / 2)),
        _ => [word(random, CLASSES), word(random, "  * + - ?")].concat(),
    };
    (0..count).map(item).collect()
}

/// Most patterns are well formed, so that many match. The others are any mix of special bytes.
fn pattern(random: &mut SmallRng) -> Vec<u8> {
    if random.random_ratio(1, 3) {
        return joined(random, &SYNTAX.chunks(1).collect::<Vec<_>>(), 8);
    }
    [word(random, "   ^"), &items(random, 4), word(random, "   $")].concat().into_bytes()
}

#[test]
fn random_patterns_give_the_results_of_lua() {
    let random = &mut SmallRng::seed_from_u64(seed());
    let mut compare = comparer(PATTERN_CALLS);
    for _ in 0..effort(4000, 300_000) {
        let subject = joined(random, SUBJECT_PARTS, 10);
        let template = joined(random, TEMPLATE_PARTS, 3);
        let number = random.random_range(-12..12).to_string();
        compare([&subject, &pattern(random), &template, number.as_bytes()]);
    }
}

#[test]
fn classes_and_sets_have_the_bytes_of_lua() {
    let mut compare = comparer(&["s:gsub(p, '')"]);
    let subject: Vec<u8> = (0..=255).collect();
    for byte in 0..=255 {
        for pattern in
            [&[b'%', byte][..], &[b'[', b'%', byte, b']'], &[b'[', byte, b'-', 200, b']']]
        {
            compare([&subject, pattern, b"", b"0"]);
        }
    }
    let members = b"a%-]^";
    for number in 0..5_usize.pow(5) {
        let set = (0..5).map(|place| members[number / 5_usize.pow(place) % 5]);
        let pattern: Vec<u8> = (*b"[").into_iter().chain(set).chain(*b"]").collect();
        compare([b"a%-]^&_Zb", &pattern, b"", b"0"]);
    }
}

#[test]
fn results_do_not_depend_on_the_borders_of_chunks() {
    let mut compare = comparer(&[
        "s:find(p, 1, true)",
        "s:find(p)",
        "s:match('%b<>')",
        "s:match('^<(a*)(.-)$')",
        "s:gsub(p, r)",
        "s:gsub(p, string.upper)",
        "s:gsub('.', {x = s})",
        "s:upper(), s:upper():lower(), s:reverse(), s:rep(3), p:rep(n)",
    ]);
    for border in [1024, 4096, 16384, 32768] {
        for len in border - 5..border + 2 {
            let subject = format!("<{}xyz>Q\u{e9}", "a".repeat(len));
            compare([subject.as_bytes(), b"xyz", b"%0%0", len.to_string().as_bytes()]);
        }
    }
}

#[test]
fn odd_arguments_give_the_results_of_lua() {
    let functions = "string.find string.match string.gsub string.rep string.upper string.lower \
        string.reverse table.concat table.maxn table.remove table.sort table.foreach table.foreachi";
    let values = "nil true '' 'a1' '2' '.' 1 2 -1 0 1.9 12312 0/0 -1/0 2^32+2 2^63 {} \
        {3,1.5,'x'} {2,1,[-1]='y',[0]=0/0,[9.5]=1} rawequal";
    let random = &mut SmallRng::seed_from_u64(seed());
    let call = |_| {
        let count = random.random_range(0..=4);
        let arguments: Vec<_> = (0..count).map(|_| word(random, values)).collect();
        format!("{}({})", word(random, functions), arguments.join(", "))
    };
    let calls: Vec<String> = (0..effort(3000, 20_000)).map(call).collect();
    comparer(&calls.iter().map(String::as_str).collect::<Vec<_>>())([b""; 4]);
}

#[test]
fn rare_calls_give_the_results_of_lua() {
    comparer(&[
        "all(string.gmatch(12312, 12)), all(string.gfind('^a^a', '^a'))",
        "string.gmatch('a')",
        "('a'):rep(40):match(('(a)'):rep(32))",
        "('a'):rep(40):match(('(a)'):rep(33))",
        "('a'):rep(5000):find(('a?'):rep(5000))",
        "('a'):find({})",
        "('a'):gsub('a', function() error('inside') end)",
        "('a'):gsub('a', function() error('caller', 3) end)",
        "coroutine.resume(coroutine.create(function() ('a'):gsub('a', coroutine.yield) end))",
        "coroutine.wrap(function(...) return coroutine.yield(...) end)(1, nil)",
        "coroutine.wrap(function() error('inside') end)()",
        "coroutine.wrap(1)",
        "coroutine.resume(1)",
        "collectgarbage(), collectgarbage('stop'), collectgarbage('restart')",
        "collectgarbage('step', 1e6), collectgarbage('count') > 0",
        "collectgarbage('setpause', 150), collectgarbage('setstepmul', 300)",
        "collectgarbage('other')",
        "collectgarbage('count', {})",
        "(function(t) t[1] = {} collectgarbage() return t[1] end)(setmetatable({}, {__mode = 'v'}))",
        "loadstring((' '):rep(254) .. 'return 12345')()",
        "loadstring('return +', 'name\\0rest')",
        "table.insert({}, 'x', 1)",
    ])([b""; 4]);
}

#[test]
fn long_shifts_and_sorts_give_the_results_of_lua() {
    let mut compare = comparer(&[
        "(function(t) return contents(t, table.insert(t, n, 5)) end)(numbers(9000))",
        "(function(t) return contents(t, table.remove(t, n)) end)(numbers(9000))",
        "(function(t) t[2] = nil return contents(t, table.remove(t, n)) end)(numbers(9000))",
        "(function(t) t[-3] = 1 return contents(t, table.insert(t, n, 5)) end)(numbers(9))",
        "(function(t) return contents(t, table.sort(t)) end)(numbers(9000))",
        "(function(t) t[n] = 'x' return table.sort(t) end)(numbers(9000))",
    ]);
    for position in ["-9000", "0", "1", "2", "807", "808", "809", "810", "9000", "9001", "20000"] {
        compare([b"", b"", b"", position.as_bytes()]);
    }
}

#[test]
fn numbers_are_joined_as_lua_writes_them() {
    let random = &mut SmallRng::seed_from_u64(seed());
    let mut compare = comparer(&["table.concat({n, -n, n / 3, math.floor(n)}, n)"]);
    for number in
        ["0", "nan", "inf", "1e14", "99999999999999.5", "0.0001", "0.000099999999999999999"]
    {
        compare([b"", b"", b"", number.as_bytes()]);
    }
    for _ in 0..effort(2000, 200_000) {
        let digits = random.random::<u64>() >> random.random_range(0..64);
        let number = format!("{digits}e{}", random.random_range(-25..8));
        compare([b"", b"", b"", number.as_bytes()]);
    }
}
