//! All loads, and the groups that name several.

use std::fmt::Write;

use super::load::{Load, Step};

const STRINGS: Step = Step::new("SET k:{item} {value}", "+OK");
const HASHES: Step = Step::new("HSET h:{item} name {name} seen {item}", ":2");
const USERS: Step = Step::new(
    "HSET user:{item} name n{item} mail m{item}@example.org city Springfield age 42 visits 1000",
    ":5",
);
const BOARD: Step = Step::new("ZADD board {index} m:{item}", ":1");
const LONG_STRING: Step = Step::new("APPEND k {value}", ":{end}").in_order();
const HASH: Step = Step::new("HSET k f{item} {value}", ":1");
const SET: Step = Step::new("SADD k {value}", ":1");
const SORTED_SET: Step = Step::new("ZADD k {index} {value}", ":1");
const LIST: Step = Step::new("RPUSH k {value}", ":1..").in_order();
const STREAM: Step = Step::new("XADD k {index}-1 f {value}", "${index}-1").in_order();

// A new element sorts next to an old one, so it goes to any place in its collection.
const HSET: Step = Step::new("HSET k f{item}+ {value}", ":1");
const HDEL: Step = Step::new("HDEL k f{item}+", ":1");
const SADD: Step = Step::new("SADD k {value}+", ":1");
const SREM: Step = Step::new("SREM k {value}+", ":1");
const ZADD: Step = Step::new("ZADD k {index} {value}+", ":1");
const ZREM: Step = Step::new("ZREM k {value}+", ":1");
const LPUSH: Step = Step::new("LPUSH k {value}", ":1..");
const RPOP: Step = Step::new("RPOP k", "$<value>");
const XADD: Step = Step::new("XADD k {next}-1 f {value}", "${next}-1").in_order();
const XDEL: Step = Step::new("XDEL k {next}-1", ":1");

const LOADS: &[Load] = &[
    Load::of("set", STRINGS).confirmed_by("GET k:{item}", "${value}"),
    Load::new("get", "GET k:{item}", "${value}").on(STRINGS),
    Load::new("set-ex", "SET k:{item} {value} EX 3600", "+OK")
        .confirmed_by("TTL k:{item}", ":1..3600"),
    Load::new("incr", "INCR n:{item}", ":1..").confirmed_by("GET n:{item}", "${count}"),
    Load::new(
        "mset",
        "MSET a:{tag} {value} b:{tag} {value} c:{tag} {value} d:{tag} {value}",
        "+OK",
    )
    .confirmed_by("MGET a:{tag} d:{tag}", "*2 ${value} ${value}"),
    Load::of("lpush", LPUSH).confirmed_by("LLEN k", ":{sent}"),
    Load::of("rpop", RPOP).preceded_by(LPUSH.request, LPUSH.reply).confirmed_by("LLEN k", ":0"),
    Load::new("hset", "HSET h:{item} name {name} seen {serial}", ":0..2")
        .confirmed_by("HGET h:{item} name", "${name}"),
    Load::new("hgetall", "HGETALL h:{item}", "*4 $name ${name} $seen ${item}").on(HASHES),
    Load::new("sadd", "SADD set m:{item}", ":0..1").confirmed_by("SISMEMBER set m:{item}", ":1"),
    Load::new("zadd", "ZADD board {score} m:{item}", ":0..1")
        .confirmed_by("ZSCORE board m:{item}", "$<number>"),
    Load::of("zrange", Step::new("ZRANGE board 100 109", "$m:{item}").for_each_of(100..110))
        .on(BOARD),
    Load::new("xadd", "XADD events MAXLEN ~ 10000 * body {value}", "$<id>")
        .confirmed_by("XREVRANGE events + - COUNT 1", "*1 *2 $<id> *2 $body $<value>"),
    Load::new("eval", "EVAL {limiter} 2 l:{tag} s:{tag}", ":1..")
        .confirmed_by("HGET s:{tag} last", "${count}"),
    // Strings and caches.
    Load::new("ping", "PING", "+PONG"),
    Load::new("insert", "SET k:{serial} {value}", "+OK").confirmed_by("GET k:{serial}", "${value}"),
    Load::new("overwrite", "SET k:{item} {changed}", "+OK")
        .on(STRINGS)
        .confirmed_by("GET k:{item}", "${changed}"),
    Load::new("cache", "GET k:{item}", "${value}|nil").filled_by("SET k:{item} {value}", "+OK"),
    Load::new("cache-varied", "GET k:{item}", "${varied}|nil")
        .filled_by("SET k:{item} {varied}", "+OK"),
    // Parts of one long string.
    Load::new("setbit", "SETBIT k {bit} {flip}", ":0..1").on(LONG_STRING),
    Load::new("getbit", "GETBIT k {bit}", ":1").on(LONG_STRING),
    Load::new("setrange", "SETRANGE k {first} {changed}", ":{length}")
        .on(LONG_STRING)
        .confirmed_by("GETRANGE k {first} {last}", "${changed}"),
    Load::new("getrange", "GETRANGE k {first} {last}", "${value}").on(LONG_STRING),
    Load::new("append", "APPEND k {value}", ":1..").on(LONG_STRING),
    // Elements of one large collection.
    Load::new("hget", "HGET k f{item}", "${value}").on(HASH),
    Load::new("hset-old", "HSET k f{item} {changed}", ":0")
        .on(HASH)
        .confirmed_by("HGET k f{item}", "${changed}"),
    Load::adding("hset-new", HSET, HDEL).on(HASH),
    Load::removing("hdel", HSET, HDEL).on(HASH),
    Load::new("sismember", "SISMEMBER k {value}", ":1").on(SET),
    Load::adding("sadd-new", SADD, SREM).on(SET),
    Load::removing("srem", SADD, SREM).on(SET),
    Load::new("zscore", "ZSCORE k {value}", "${index}").on(SORTED_SET),
    Load::new("zrank", "ZRANK k {value}", ":{index}").on(SORTED_SET),
    Load::new("zadd-old", "ZADD k {score} {value}", ":0").on(SORTED_SET),
    Load::adding("zadd-new", ZADD, ZREM).on(SORTED_SET),
    Load::removing("zrem", ZADD, ZREM).on(SORTED_SET),
    Load::new("lindex", "LINDEX k {index}", "${value}").on(LIST),
    Load::adding("lpush-long", LPUSH, RPOP).on(LIST),
    Load::removing("rpop-long", LPUSH, RPOP).on(LIST),
    Load::new("xrange", "XRANGE k {index}-1 {index}-1", "*1 *2 ${index}-1 *2 $f ${value}")
        .on(STREAM),
    Load::new("xadd-long", "XADD k MAXLEN ~ {records} * f {value}", "$<id>").on(STREAM),
    Load::removing("xdel", XADD, XDEL).on(STREAM),
    // Others.
    Load::new("hget-users", "HGET user:{item} mail", "$m{item}@example.org").on(USERS),
    Load::removing("spop", SET, Step::new("SPOP k", "$<value>")),
    Load::removing("zpopmin", SORTED_SET, Step::new("ZPOPMIN k", "*2 $<value> $<number>")),
    Load::of("lrange-100", Step::new("LRANGE k 0 99", "${value}").for_each_of(0..100)).on(LIST),
    Load::of("lrange-600", Step::new("LRANGE k 0 599", "${value}").for_each_of(0..600)).on(LIST),
];

const GROUPS: &[(&str, &str)] = &[
    ("core", "set get set-ex incr mset lpush rpop hset hgetall sadd zadd zrange xadd eval"),
    ("parts", "setbit getbit setrange getrange append"),
    ("reads", "get hget-users hget sismember zscore lindex xrange"),
    ("writes", "overwrite hset-old sadd-new zadd-old lpush-long rpop-long xadd-long"),
    (
        "elements",
        "hget hset-new hdel sismember sadd-new srem zrank zadd-new zrem lindex lpush-long \
         rpop-long xrange xadd-long xdel",
    ),
];

/// The load of that name, the loads of that group, or `all`.
pub(super) fn find(name: &str) -> Option<Vec<&'static Load>> {
    if name == "all" {
        return Some(LOADS.iter().collect());
    }
    let group = GROUPS.iter().find(|(group, _)| *group == name);
    let names = group.map_or(name, |(_, names)| names);
    names.split(' ').map(|name| LOADS.iter().find(|load| load.name == name)).collect()
}

/// The loads and groups, for `ferrokit-bench list`.
pub(crate) fn listing() -> String {
    let mut out = "loads of servers\n".to_owned();
    for load in LOADS {
        let data = load.data.map_or(String::new(), |data| format!("; data: {}", data.request));
        let _ = writeln!(out, "  {:14} {}{data}", load.name, load.request.request);
    }
    out += "groups of loads\n";
    for (group, names) in GROUPS {
        let _ = writeln!(out, "  {group:14} {names}");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_means_one_thing() {
        for load in LOADS {
            let found = find(load.name).unwrap();
            assert_eq!(found.len(), 1, "{}", load.name);
            assert_eq!(found[0].request.request, load.request.request, "{}", load.name);
        }
        assert!(GROUPS.iter().all(|(group, _)| find(group).is_some()));
        assert_eq!(find("core").unwrap().len(), 14);
        assert!(find("nosuch").is_none());
    }
}
