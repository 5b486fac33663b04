"""What applications send, as templates of requests.

These are not the loads of the benchmarks. They mix commands, favour some keys, and vary the size of values.
The commands of modules are left out: code that never runs here is optimized as without a profile.

    {key}, {item}   a number, mostly a low one
    {member}        one of some hundred numbers
    {few}           one of a few numbers
    {number}        any number
    {word}          a short text
    {value}         a text of up to some kilobytes
"""

import random
import string

from harness.connection import Request

KEYS = 60_000
MEMBERS = 400
VALUE_BYTES = [8, 24, 24, 60, 60, 150, 150, 150, 400, 400, 900, 3000]

UNLOCK = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
ENQUEUE = (
    "local id = redis.call('INCR', KEYS[1]) redis.call('HSET', KEYS[2], 'id', id, 'data', ARGV[1]) "
    "redis.call('EXPIRE', KEYS[2], 900) redis.call('LPUSH', KEYS[3], id) return redis.call('RPOP', KEYS[3])"
)
SCRIPTS = {"{unlock}": UNLOCK, "{enqueue}": ENQUEUE}

# Each template has its weight. Commands that are separated by ` ; ` are sent together.
APPLICATIONS: dict[str, dict[str, float]] = {
    "cache": {
        "GET page:{key}": 12,
        "SET page:{key} {value}": 5,
        "SET page:{key} {value} PX 9{number}": 4,
        "SETEX page:{key} 1200 {value}": 2,
        "MGET page:{key} page:{key} page:{key}": 2,
        "MSET page:{key} {value} page:{key} {value}": 2,
        "DEL page:{key}": 1,
        "EXISTS page:{key}": 1,
        "TTL page:{key}": 1,
        "EXPIRE page:{key} 300": 1,
    },
    "counters": {
        "INCR views:{key}": 5,
        "INCRBY views:{key} {few}": 2,
        "DECR stock:{key}": 1,
        "HINCRBY totals:{few} country:{item} 1": 2,
        "MULTI ; INCR calls:{key} ; EXPIRE calls:{key} 60 ; EXEC": 1,
        "SETBIT seen:{few} {item} 1": 1,
        "PFADD visitors:{few} {word}": 1,
    },
    "sessions": {
        "HSET user:{key} mail {word} visits {number} theme {few}": 4,
        "HSET user:{key} cart {value}": 2,
        "HGET user:{key} mail": 3,
        "HMGET user:{key} mail theme": 1,
        "HGETALL user:{key}": 4,
        "HDEL user:{key} cart": 1,
        "HSET directory:{few} {item} {word}": 2,
        "HGET directory:{few} {item}": 2,
    },
    "queues": {
        "RPUSH jobs:{few} {value}": 4,
        "LPUSH jobs:{few} {value}": 4,
        "LPOP jobs:{few}": 3,
        "RPOP jobs:{few}": 3,
        "LLEN jobs:{few}": 1,
        "LRANGE jobs:{few} 0 19": 1,
        "LMOVE jobs:{few} jobs:{few} RIGHT LEFT": 1,
        "LPUSH recent:{key} {word} ; LTRIM recent:{key} 0 29": 1,
    },
    "tags": {
        "SADD readers:{few} user:{item}": 5,
        "SISMEMBER readers:{few} user:{item}": 3,
        "SREM readers:{few} user:{item}": 1,
        "SADD tags:{key} tag{few}": 2,
        "SMEMBERS tags:{key}": 1,
        "SCARD readers:{few}": 1,
    },
    "rankings": {
        "ZADD scores:{few} {number} player:{item}": 6,
        "ZINCRBY scores:{few} 2.5 player:{item}": 2,
        "ZSCORE scores:{few} player:{item}": 2,
        "ZRANK scores:{few} player:{item}": 1,
        "ZRANGE scores:{few} 1{few}0 1{few}9": 2,
        "ZRANGE scores:{few} 0 24 REV WITHSCORES": 1,
        "ZRANGEBYSCORE scores:{few} {number} +inf LIMIT 0 5": 1,
        "ZREM scores:{few} player:{item}": 1,
        "ZADD due:{key} {number} {word} ; ZPOPMIN due:{key}": 1,
    },
    "events": {
        "XADD log:{few} MAXLEN ~ 3000 * kind {word} data {value}": 5,
        "XADD audit:{few} * user {item}": 2,
        "XREVRANGE log:{few} + - COUNT 5": 1,
        "XREADGROUP GROUP workers worker:{few} COUNT 8 NOACK STREAMS audit:{few} >": 1,
        "XREADGROUP GROUP auditors auditor:{few} COUNT 2 STREAMS audit:{few} >": 0.5,
        "XPENDING audit:{few} auditors - + 5 ; XACK audit:{few} auditors {number}-0": 0.5,
        "XRANGE log:{few} - + COUNT 20": 0.5,
        "PUBLISH news:{few} {value}": 1,
    },
    "groups": {
        "SADD club:{few} m{member} m{member} ; SREM club:{few} m{member}": 4,
        "SADD guests m{member} ; SADD numbers:{few} {member}": 2,
        "SMISMEMBER club:{few} m{member} m{member} m{member} m{member}": 2,
        "SINTERCARD 2 club:{few} guests": 0.2,
        "SDIFF club:{few} guests": 0.1,
        "SUNION tags:{key} tags:{key}": 1,
        "SRANDMEMBER readers:{few} 12": 1,
        "SSCAN readers:{few} {item}": 1,
        "SPOP tags:{key}": 1,
        "SORT numbers:{few} LIMIT 0 10": 0.1,
    },
    "reports": {
        "ZADD day:{few} {number} m{member} {few} m{member}": 4,
        "ZADD top:{few} {number} m{member} ; ZREMRANGEBYRANK top:{few} 0 -41": 2,
        "ZMSCORE scores:{few} player:{item} player:{item} player:{item}": 2,
        "ZRANGE top:{few} 0 -1 WITHSCORES": 1,
        "ZREVRANGEBYSCORE scores:{few} {number} -inf WITHSCORES LIMIT 0 40": 1,
        "ZCOUNT scores:{few} {number} +inf": 1,
        "ZREVRANK day:{few} m{member}": 1,
        "ZRANGESTORE best:{few} scores:{few} 0 199": 0.1,
        "ZUNIONSTORE week 2 day:{few} top:{few}": 0.1,
        "ZINTER 2 day:{few} top:{few}": 0.2,
        "ZSCAN day:{few} {item}": 0.5,
        "ZMPOP 2 due:{key} top:{few} MIN": 1,
    },
    "upkeep": {
        "SCAN 0 MATCH user:* COUNT 30": 0.5,
        "EXISTS page:{key} user:{key} views:{key} tags:{key}": 2,
        "TYPE user:{key} ; PTTL user:{key}": 2,
        "GETEX page:{key} EX 600": 2,
        "APPEND trail:{key} {word} ; GETRANGE trail:{key} 0 15": 2,
        "UNLINK trail:{key} recent:{key}": 1,
        "HSCAN directory:{few} {item}": 1,
        "HEXISTS user:{key} cart ; HKEYS user:{key}": 1,
        "HSET otp:{key} code {word} ; HEXPIRE otp:{key} 600 FIELDS 1 code": 2,
        "WATCH page:{key} ; MULTI ; HSETNX user:{key} since {number} ; SET page:{key} {word} ; EXEC": 2,
        "LINDEX jobs:{few} {member} ; LPOS recent:{key} {word}": 1,
        "LMPOP 2 recent:{key} jobs:{few} LEFT": 1,
        "BITCOUNT seen:{few} ; PFCOUNT visitors:{few}": 0.5,
    },
    "scripts": {
        "SET lock:{key} {few} NX PX 30000": 1,
        "EVAL {unlock} 1 lock:{key} {few}": 2,
        "EVAL {enqueue} 3 ids:{key} job:{key} waiting:{key} {value}": 2,
    },
}
FEW = 4
PREPARATION: list[Request] = [
    ["XGROUP", "CREATE", f"audit:{few}", group, "$", "MKSTREAM"]
    for few in range(FEW)
    for group in ["workers", "auditors"]
]
# These go on if their keys are evicted.
CACHING = ["cache", "counters", "sessions"]


class Fields(dict[str, object]):
    """Draws a value for each field of a template."""

    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        self.text = "".join(dice.choices(string.ascii_letters, k=2 * max(VALUE_BYTES)))
        # The requests of a pipeline mostly have one collection, and values of a similar size.
        self.few = 0
        self.value_bytes = 0

    def begin_pipeline(self) -> None:
        self.few = self.dice.randrange(FEW) if self.dice.random() < 0.2 else self.few
        self.value_bytes = self.dice.choice(VALUE_BYTES)

    def __missing__(self, name: str) -> object:
        match name:
            case "key" | "item":
                return int(KEYS * self.dice.random() ** 2)
            case "member":
                return self.dice.randrange(MEMBERS)
            case "few":
                return self.few
            case "number":
                return self.dice.randrange(100_000, 1_000_000)
            case "word":
                return self.text_of(self.dice.randint(5, 30))
            case "value":
                return self.text_of(self.value_bytes + self.dice.randrange(8))
        raise KeyError(name)

    def text_of(self, length: int) -> str:
        start = self.dice.randrange(len(self.text) - length)
        return self.text[start : start + length]

    def requests_of(self, template: str) -> list[Request]:
        return [
            [SCRIPTS.get(word) or word.format_map(self) for word in command.split()]
            for command in template.split(" ; ")
        ]
