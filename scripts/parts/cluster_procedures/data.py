"""A cluster client, and keys of all types of which it knows what they must hold."""

import contextlib
import itertools
import random
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from harness.cluster import slot_of
from harness.connection import Connection, Request, Word, as_bytes, as_list
from harness.expectations import Refused, expect, wait_until
from harness.sample_data import DATA, expand

MOST_REDIRECTIONS = 20
KEYS_OF_EACH_TYPE = 25
# A debug build must keep up.
PAUSE_SECS = 0.01

# The request that adds a number to a key, by the key's type.
ADDITIONS: dict[str, Callable[[str, int], Request]] = {
    "string": lambda key, number: ["APPEND", key, f"{number} "],
    "list": lambda key, number: ["RPUSH", key, number],
    "set": lambda key, number: ["SADD", key, number],
    "hash": lambda key, number: ["HSET", key, number, ""],
    "zset": lambda key, number: ["ZADD", key, number, number],
    "stream": lambda key, number: ["XADD", key, "*", "number", number],
}


class Client:
    """Follows MOVED among servers on loopback. Any other error is the caller's, ASK too."""

    def __init__(self, connect: Callable[[int], Connection], ports: Iterable[int]) -> None:
        self.connect = connect
        self.seeds = itertools.cycle(list(ports))
        self.connections: dict[int, Connection] = {}
        self.owners: dict[int, int] = {}

    def ask_all(self, key: str, requests: list[Request]) -> list[object]:
        slot = slot_of(key)
        port = self.owners.pop(slot, 0) or next(self.seeds)
        for _ in range(MOST_REDIRECTIONS):
            try:
                if port not in self.connections:
                    self.connections[port] = self.connect(port)
                replies = self.connections[port].ask_all(requests)
            except Refused as error:
                if error.code != "MOVED":
                    raise
                port = int(str(error).rpartition(":")[2])
            except OSError:
                if broken := self.connections.pop(port, None):
                    broken.close()
                raise
            else:
                self.owners[slot] = port
                return replies
        raise Refused(f"LOOP {key} is redirected without end")

    def ask(self, *words: Word) -> object:
        return self.ask_all(str(words[1]), [words])[0]


def contents(server: Connection, key: str) -> list[object]:
    """All that a key holds, in an order that is the same on every server."""
    kind = as_bytes(server.ask("TYPE", key)).decode()
    value: object
    if kind == "string":
        value = server.ask("GET", key)
    elif kind == "list":
        value = server.ask("LRANGE", key, 0, -1)
    elif kind == "set":
        value = sorted(map(as_bytes, as_list(server.ask("SMEMBERS", key))))
    elif kind == "zset":
        value = server.ask("ZRANGE", key, 0, -1, "WITHSCORES")
    elif kind == "hash":
        names = sorted(map(as_bytes, as_list(server.ask("HKEYS", key))))
        expiries = server.ask("HPEXPIRETIME", key, "FIELDS", len(names), *names)
        value = [names, server.ask("HMGET", key, *names), expiries]
    else:
        groups = [as_bytes(as_list(group)[1]) for group in as_list(server.ask("XINFO", "GROUPS", key))]
        value = [server.ask("XRANGE", key, "-", "+"), {it: server.ask("XPENDING", key, it) for it in groups}]
    return [kind, value, server.ask("PEXPIRETIME", key)]


def numbers_in(kind: object, value: object) -> list[int]:
    """What ADDITIONS have added, given the contents of their key."""
    if kind == "string":
        return [int(word) for word in as_bytes(value).split()]
    elements = as_list(value)
    if kind == "zset":
        elements = elements[::2]
    elif kind == "hash":
        elements = as_list(elements[0])
    elif kind == "stream":
        elements = [as_list(as_list(entry)[1])[1] for entry in as_list(elements[0])]
    return [int(as_bytes(element)) for element in elements]


def read_all(primaries: Iterable[Connection]) -> dict[str, list[object]]:
    found: dict[str, list[object]] = {}
    for primary in primaries:
        with contextlib.closing(primary):
            for name in as_list(primary.ask("KEYS", "*")):
                key = as_bytes(name).decode()
                expect(key not in found, f"two shards show the key {key}")
                found[key] = contents(primary, key)
    return found


def fill(client: Client) -> None:
    """Writes all forms of all types, from database 0 of DATA."""
    for line in DATA.read_text().splitlines():
        if not line or line.startswith("#"):
            continue
        _, count, *words = line.split()
        if words[0] == "SELECT":
            return
        requests: list[Request] = [[expand(word, run) for word in words] for run in range(1, int(count) + 1)]
        client.ask_all(words[1], requests)


@dataclass
class Data:
    """Keys that stay as they are, and keys to which numbers are added."""

    dice: random.Random
    constant: dict[str, list[object]]
    # The key of each number.
    sent: list[str] = field(default_factory=list)
    acknowledged: set[int] = field(default_factory=set)
    # Refused with an error, so without an effect.
    refused: set[int] = field(default_factory=set)

    def add(self, client: Client, kind: str, index: int, replicas: int = 0) -> None:
        key = f"load:{kind}:{index}"
        number = len(self.sent)
        self.sent.append(key)
        try:
            client.ask_all(key, [ADDITIONS[kind](key, number)])
        except Refused:
            self.refused.add(number)
            raise
        if replicas:
            owner = client.connections[client.owners[slot_of(key)]]
            try:
                if int(as_bytes(owner.ask("WAIT", replicas, 1000))) < replicas:
                    return
            except Refused:
                return
        self.acknowledged.add(number)

    def add_to_all(self, client: Client) -> None:
        for kind, index in itertools.product(ADDITIONS, range(KEYS_OF_EACH_TYPE)):
            self.add(client, kind, index)

    @contextlib.contextmanager
    def written(self, client: Client, replicas: int = 0) -> Iterator[Counter[str]]:
        """Writes from before the block until writes succeed after it. Counts the errors by their text.

        With `replicas`, a write counts as acknowledged only if WAIT has said so.
        """
        errors: Counter[str] = Counter()
        is_over = threading.Event()

        def write() -> None:
            while not is_over.wait(PAUSE_SECS):
                kind = self.dice.choice(list(ADDITIONS))
                try:
                    self.add(client, kind, self.dice.randrange(KEYS_OF_EACH_TYPE), replicas)
                except Refused as error:
                    errors[str(error)] += 1
                except OSError:
                    # The write may have happened or not.
                    continue

        def wait_for_writes() -> None:
            wanted = len(self.acknowledged) + 10
            wait_until(lambda: len(self.acknowledged) >= wanted or writer.done(), "writes succeed")

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                wait_for_writes()
                yield errors
                wait_for_writes()
            finally:
                is_over.set()
            writer.result()

    def lose(self, slots: set[int]) -> None:
        """From now on, no earlier write to these slots may be found."""
        self.constant = {key: value for key, value in self.constant.items() if slot_of(key) not in slots}
        lost = {number for number, key in enumerate(self.sent) if slot_of(key) in slots}
        self.acknowledged -= lost
        self.refused |= lost

    def check(self, found: dict[str, list[object]]) -> None:
        constant = {key: value for key, value in found.items() if not key.startswith("load:")}
        changed = [key for key in constant | self.constant if constant.get(key) != self.constant.get(key)]
        expect(not changed, f"these keys are lost, changed or new: {changed}")
        present: set[int] = set()
        for key in found.keys() - constant.keys():
            kind, value, _ = found[key]
            numbers = numbers_in(kind, value)
            expect(kind in ("set", "hash") or numbers == sorted(set(numbers)), f"{key} has {numbers}")
            expect(all(self.sent[number] == key for number in numbers), f"{key} has writes of other keys")
            present.update(numbers)
        lost = {number: self.sent[number] for number in self.acknowledged - present}
        expect(not lost, f"these acknowledged writes are lost: {lost}")
        surplus = {number: self.sent[number] for number in self.refused & present}
        expect(not surplus, f"these writes must not be there: {surplus}")
