"""Random writes of all types that have a merge rule."""

import json
import random
import re
import time

from harness.connection import Request, Word

# They lie in different quarters of the slots.
TAGS = ["{a}", "{b}", "{c}", "{d}"]
# What a random command may get for the value that it meets.
EXPECTED_ERRORS = re.compile(
    "WRONGTYPE|wrong Redis type|no such key|out of range|not an integer|not a (valid )?float|at the root|n.t exist"
)
SCRIPT = "redis.call('rpush', KEYS[2], redis.call('incr', KEYS[1])) return redis.call('ltrim', KEYS[2], -9, -1)"
# The load turns to new keys after so long. Otherwise later writes would cover up a difference.
GENERATION_SECS = 3
LONGEST_SHORT_LIFE_MS = 1500


def strings(dice: random.Random, key: str, other: str) -> list[Request]:
    text = f"v{dice.randrange(1000)}" * dice.choice((1, 1, 40))
    return [
        ["SET", key, text],
        ["SET", key, text, dice.choice(("NX", "XX", "KEEPTTL"))],
        ["SET", key, text, "PX", lifetime_ms(dice)],
        ["MSET", key, text, other, text],
        ["APPEND", key, text],
        ["SETRANGE", key, dice.randrange(9), text],
        ["SETBIT", key, dice.randrange(99), 1],
        ["GETDEL", key],
    ]


def numbers(dice: random.Random, key: str, other: str) -> list[Request]:
    amount = dice.randrange(-9, 99)
    return [["INCR", key], ["DECRBY", key, amount], ["INCRBYFLOAT", other, str(amount / 10)], ["SET", key, amount]]


def hashes(dice: random.Random, key: str, other: str) -> list[Request]:
    pairs = [(name, dice.randrange(99)) for name in names(dice)]
    return [
        ["HSET", key, *(word for pair in pairs for word in pair)],
        ["HSETNX", other, *pairs[0]],
        ["HINCRBY", key, *pairs[0]],
        ["HINCRBYFLOAT", key, pairs[0][0], "0.1"],
        ["HDEL", key, *names(dice)],
    ]


def sets(dice: random.Random, key: str, other: str) -> list[Request]:
    members = names(dice)
    return [
        ["SADD", key, *members],
        ["SADD", other, *members],
        ["SREM", key, *members],
        ["SPOP", key],
        ["SMOVE", key, other, members[0]],
        ["SUNIONSTORE", key, key, other],
    ]


def sorted_sets(dice: random.Random, key: str, other: str) -> list[Request]:
    pairs = [(str(dice.randrange(99) / 10), name) for name in names(dice)]
    return [
        ["ZADD", key, *(word for pair in pairs for word in pair)],
        ["ZADD", key, dice.choice(("GT", "INCR")), *pairs[0]],
        ["ZINCRBY", key, *pairs[0]],
        ["ZREM", key, *names(dice)],
        ["ZPOPMIN", key],
        ["ZREMRANGEBYSCORE", key, 2, 4],
        ["ZUNIONSTORE", key, 2, key, other],
    ]


def lists(dice: random.Random, key: str, other: str) -> list[Request]:
    items = names(dice)
    return [
        ["LPUSH", key, *items],
        ["RPUSH", key, *items],
        ["RPUSH", other, *items],
        [dice.choice(("LPOP", "RPOP")), key],
        ["LINSERT", key, dice.choice(("BEFORE", "AFTER")), items[0], dice.randrange(1000)],
        ["LSET", key, dice.randrange(-2, 2), items[0]],
        ["LREM", key, dice.randrange(-1, 2), items[0]],
        ["LTRIM", key, 1, 30],
        ["LMOVE", key, other, "LEFT", "RIGHT"],
    ]


def streams(dice: random.Random, key: str, other: str) -> list[Request]:
    entry: Request = ["*", "field", dice.randrange(1000)]
    return [["XADD", key, *entry], ["XADD", other, "MAXLEN", 4, *entry], ["XTRIM", key, "MAXLEN", dice.randrange(5)]]


def sketches(dice: random.Random, key: str, other: str) -> list[Request]:
    return [["PFADD", key, *names(dice)], ["PFADD", key, dice.randrange(1000)], ["PFMERGE", key, other]]


def documents(dice: random.Random, key: str, other: str) -> list[Request]:
    number = dice.randrange(99)
    path = dice.choice(("$.a", "$.b", "$.c", "$.a.a", "$.a.b"))
    value = dice.choice((number, f"v{number}", [number], {"a": number}, {}))
    whole = json.dumps({"a": {"a": value}, "b": number, "c": []})
    return [
        ["JSON.SET", key, "$", whole],
        ["JSON.SET", other, "$", whole, "NX"],
        ["JSON.SET", key, path, json.dumps(value)],
        ["JSON.MERGE", key, "$", json.dumps({"a": {"b": value}, "d": None})],
        ["JSON.DEL", key, path],
        ["JSON.NUMINCRBY", key, "$..b", number],
        ["JSON.ARRAPPEND", key, "$.c", number],
    ]


def any_type(dice: random.Random, key: str, other: str) -> list[Request]:
    return [
        [dice.choice(("DEL", "UNLINK")), key],
        ["PEXPIRE", key, lifetime_ms(dice)],
        ["PEXPIRE", key, lifetime_ms(dice), dice.choice(("NX", "GT", "LT"))],
        ["PERSIST", key],
        ["RENAME", key, other] if dice.random() < 0.5 else ["COPY", key, other, "REPLACE"],
    ]


FAMILIES = [strings, numbers, hashes, sets, sorted_sets, lists, streams, sketches, documents]


def names(dice: random.Random) -> list[Word]:
    """Now and then so many that a value leaves its compact form."""
    if dice.random() < 0.02:
        return [f"m{number}" for number in range(150)]
    return [f"m{dice.randrange(5)}" for _ in range(dice.randint(1, 3))]


def lifetime_ms(dice: random.Random) -> int:
    return dice.randint(1, LONGEST_SHORT_LIFE_MS) + dice.choice((0, 10**9))


def random_command(dice: random.Random, stem: str) -> Request:
    family = dice.choice(FAMILIES)
    # Some keys get values of several types. A command for strings would damage a HyperLogLog.
    name = "mixed" if dice.random() < 0.1 and family is not sketches else family.__name__
    age = dice.choice((0, 0, 0, 0, 1, dice.randrange(12)))
    generation = int(time.monotonic() / GENERATION_SECS) - age
    keys = [f"{stem}{name}:{generation}:{side}" for side in ("ab" if dice.random() < 0.8 else "ba")]
    return dice.choice((any_type if dice.random() < 0.2 else family)(dice, *keys))


def random_requests(dice: random.Random, stem: str) -> list[Request]:
    """A command, a transaction or a script, on keys that begin with the stem."""
    chance = dice.random()
    if chance < 0.02:
        return [["EVAL", SCRIPT, 2, f"{stem}runs", f"{stem}latest"]]
    if chance < 0.15:
        return [["MULTI"], *(random_command(dice, stem) for _ in range(4)), ["EXEC"]]
    return [random_command(dice, stem)]
