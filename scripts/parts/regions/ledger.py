"""Writes whose outcome is known, and the verdict on them.

Each increment of a counter adds another power of four. So the digits of the final value tell how often each one has
counted, and an increment with an unknown outcome hides no other. Each token is a key or an element that is added once,
and perhaps removed by any region that has it.
"""

import contextlib
import itertools
import math
import random
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from harness.connection import Request, as_bytes
from harness.expectations import Refused, expect
from harness.loads import repeating

from .client import Client, InDoubt, NotRun
from .commands import TAGS
from .contents import Content
from .sites import Region

BASE = 4
# A float holds so many exactly.
DIGITS = 24
OPEN_COUNTERS = 24
PAUSE_SECS = 0.03
WAIT_MS = 500
INCREMENTS = [
    "INCRBY {key} {amount}",
    "INCRBYFLOAT {key} {amount}",
    "HINCRBY {key} n {amount}",
    "ZINCRBY {key} {amount} n",
]
# The key, and the commands that add and remove a token.
HOLDERS = [
    ("string:{name}", "SET {key} {name}", "DEL {key}"),
    ("single:{name}", "SADD {key} {name}", "DEL {key}"),
    ("set", "SADD {key} {name}", "SREM {key} {name}"),
    ("hash", "HSET {key} {name} 1", "HDEL {key} {name}"),
    ("zset", "ZADD {key} 1 {name}", "ZREM {key} {name}"),
    ("list", "RPUSH {key} {name}", "LREM {key} 1 {name}"),
]


@dataclass
class Write:
    region: str
    began: float = field(default_factory=time.time)
    ended: float = math.inf
    # How often it may have taken effect.
    effects: tuple[int, ...] = (0, 1)
    is_lost_with_store: bool = False

    def __repr__(self) -> str:
        return f"{self.region} at {clock(self.began)} {self.allowed()}"

    def allowed(self) -> set[int]:
        return {0, *self.effects} if self.is_lost_with_store else set(self.effects)


@dataclass
class Counter:
    key: str
    command: str
    increments: list[Write] = field(default_factory=list)

    def complaints(self, value: object) -> Iterator[str]:
        if isinstance(value, dict):
            value = value[b"n"]
        if isinstance(value, list):
            value = value[1]
        total = int(float(as_bytes(value or b"0")))
        if not 0 <= total < BASE ** len(self.increments):
            yield f"{self.key} is {total} after {len(self.increments)} increments"
        for place, write in enumerate(self.increments):
            digit = total // BASE**place % BASE
            if digit not in write.allowed():
                yield f"{self.key}: increment {place} ({write}) counts {digit} times"


@dataclass
class Token:
    key: str
    name: str
    removal: str
    added: Write
    removed: list[Write] = field(default_factory=list)

    def allowed(self) -> set[int]:
        if any(write.allowed() == {1} for write in self.removed):
            return {0}
        return self.added.allowed() | {0 for write in self.removed if 1 in write.allowed()}

    def complaints(self, value: object) -> Iterator[str]:
        members = list(value) if isinstance(value, dict | list) else [value]
        count = members.count(self.name.encode())
        if count not in self.allowed():
            yield f"{self.key} has {self.name} {count} times; added by {self.added}, removed by {self.removed}"


def clock(unix_secs: float) -> str:
    """As in the servers' logs."""
    return time.strftime("%H:%M:%S", time.gmtime(unix_secs)) + f".{int(unix_secs % 1 * 1000):03}"


class Ledger:
    def __init__(self, seeds: random.Random) -> None:
        self.dice = random.Random(seeds.random())
        self.lock = threading.Lock()
        self.writes: list[Write] = []
        self.counters: list[Counter] = []
        self.tokens: list[Token] = []
        self.open_counters = [self.new_counter() for _ in range(OPEN_COUNTERS)]

    def new_counter(self) -> Counter:
        key = f"{self.dice.choice(TAGS)}counter:{len(self.counters)}"
        self.counters.append(Counter(key, self.dice.choice(INCREMENTS)))
        return self.counters[-1]

    def increment(self, write: Write) -> str:
        # Some counters are hot, and some stay open over many faults.
        index = int(self.dice.random() ** 3 * OPEN_COUNTERS)
        counter = self.open_counters[index]
        amount = BASE ** len(counter.increments)
        counter.increments.append(write)
        if len(counter.increments) == DIGITS:
            self.open_counters[index] = self.new_counter()
        return counter.command.format(key=counter.key, amount=amount)

    def add(self, write: Write) -> str:
        holder, addition, removal = self.dice.choice(HOLDERS)
        name = f"t{len(self.tokens)}"
        key = f"{self.dice.choice(TAGS)}tokens:{holder.format(name=name)}"
        self.tokens.append(Token(key, name, removal, write))
        return addition.format(key=key, name=name)

    def remove(self, write: Write) -> str:
        if not self.tokens:
            return self.add(write)
        token = self.dice.choice(self.tokens[-self.dice.choice((30, 1000)) :])
        token.removed.append(write)
        return token.removal.format(key=token.key, name=token.name)

    def step(self, region: Region, client: Client) -> None:
        client.rest(PAUSE_SECS)
        write = Write(region.name)
        with self.lock:
            self.writes.append(write)
            words = self.dice.choice((self.increment, self.increment, self.add, self.remove))(write).split()
        # A failover may lose what no replica has confirmed.
        confirmation: list[Request] = [["WAIT", 1, WAIT_MS]] if len(region.servers) > 1 else []
        with contextlib.suppress(InDoubt):
            try:
                reply, *confirmed = client.send(words[1], [words, *confirmation])
                expect(not isinstance(reply, Refused), f"{words} in {region}: {reply}")
                if reply == b"0":
                    write.effects = (0,)
                elif confirmed in ([], [b"1"]):
                    write.effects = (1,)
            except NotRun:
                write.effects = (0,)
        write.ended = time.time()

    @contextlib.contextmanager
    def writing(self, region: Region) -> Iterator[None]:
        with contextlib.closing(Client(region)) as client, repeating(lambda: self.step(region, client)):
            yield

    def lose(self, region: Region, since: float) -> None:
        """The region's store is gone, with the writes that had not left it at that time."""
        with self.lock:
            for write in self.writes:
                write.is_lost_with_store |= write.region == region.name and write.ended >= since

    def check(self, found: dict[str, Content]) -> str:
        """Returns a summary."""
        values = {key: content.value for key, content in found.items()}
        entries: Iterator[Counter | Token] = itertools.chain(self.counters, self.tokens)
        complaints = [complaint for entry in entries for complaint in entry.complaints(values.get(entry.key))]
        expect(not complaints, "\n  ".join([f"{len(complaints)} writes have a wrong outcome", *complaints[:20]]))
        increments = [write.allowed() for counter in self.counters for write in counter.increments]
        exact = increments.count({1})
        unknown = increments.count({0, 1})
        removed = sum(token.allowed() == {0} != token.added.allowed() for token in self.tokens)
        kept = sum(token.allowed() == {1} for token in self.tokens)
        summary = (
            f"{exact} increments count once, and {unknown} at most once; {kept} tokens stay, and {removed} stay away"
        )
        expect(exact > unknown and kept and removed, f"the load has shown too little: {summary}")
        return summary
