"""The data that the cluster begins with, and the clients that change them."""

import random
import time
from collections import deque

from harness.cluster import Member, tags
from harness.connection import Connection, Word
from harness.expectations import Refused

from .ledger import EXPIRY, PRESENT, Cell, Ledger, Write
from .world import RUNS, World

KINDS = ("string", "hash", "zset", "set", "list")
# DBSIZE is exact up to about 4,000 keys. These numbers are for each run of slots.
PRELOADED_STRINGS = 150
NEW_STRINGS_MAX = 250
PRELOADED_ELEMENTS = {"hash": 2000, "zset": 1500, "set": 700, "list": 2000}
SHORT_LIFE_MS = 700
WAIT_MS = 300


def far_expiry(chance: random.Random) -> bytes:
    return b"%d" % (time.time() * 1000 + chance.randrange(10**8, 10**9))


def set_string(key: str, chance: random.Random) -> Write:
    value = chance.randbytes(chance.choices([10, 300, 70_000], [70, 29, 1])[0])
    expiry = far_expiry(chance) if chance.random() < 0.3 else None
    option = ("PXAT", expiry) if expiry else ()
    return Write(("SET", key, value, *option), {Cell(key): value, Cell(key, EXPIRY): expiry})


def add_parts(kind: str, key: str, parts: list[bytes], chance: random.Random) -> Write:
    words: list[Word] = [{"hash": "HSET", "zset": "ZADD", "set": "SADD", "list": "RPUSH"}[kind], key]
    effects: dict[Cell, bytes | None] = {}
    for part in parts:
        value = b"%d" % chance.randrange(10**9) if kind in ("hash", "zset") else PRESENT
        words += {"hash": [part, value], "zset": [value, part]}.get(kind, [part])
        effects[Cell(key, part)] = value
    return Write(words, effects)


def change(kind: str, cell: Cell, chance: random.Random) -> Write:
    """The second write of a cell."""
    if kind != "set" and chance.random() < 0.5:
        return set_string(cell.key, chance) if kind == "string" else add_parts(kind, cell.key, [cell.part], chance)
    if kind != "string":
        return Write(({"hash": "HDEL", "zset": "ZREM", "set": "SREM"}[kind], *cell), {cell: None})
    request = chance.choice([("DEL", cell.key), ("PEXPIRE", cell.key, SHORT_LIFE_MS)])
    return Write(request, {cell: None, Cell(cell.key, EXPIRY): None})


class Data:
    """The keys of one run of slots. The collections are in its first slot."""

    def __init__(self, run: range) -> None:
        self.run = run
        self.new_strings = 0
        # Cells with one acknowledged write, and their kinds. A writer takes one out to change it.
        self.changeable: deque[tuple[str, Cell]] = deque()

    def key(self, kind: str, name: str, chance: random.Random) -> str:
        return tags()[chance.choice(self.run)] + name if kind == "string" else tags()[self.run.start] + kind

    def preload(self, owner: Member, ledger: Ledger, chance: random.Random) -> None:
        keys = [self.key("string", f"p{number}", chance) for number in range(PRELOADED_STRINGS)]
        writes = [set_string(key, chance) for key in keys]
        cells = [("string", Cell(key)) for key in keys[::2]]
        for kind, count in PRELOADED_ELEMENTS.items():
            key = self.key(kind, "", chance)
            parts = [b"p%06d" % number + b"." * chance.randrange(80) for number in range(count)]
            writes.append(add_parts(kind, key, parts, chance))
            cells += [(kind, Cell(key, part)) for part in parts[::20] if kind != "list"]
            if chance.random() < 0.5:
                expiry = far_expiry(chance)
                writes.append(Write(("PEXPIREAT", key, expiry), {Cell(key, EXPIRY): expiry}))
        with owner.connect() as connection:
            connection.ask_all([write.request for write in writes])
        for write in writes:
            write.is_preloaded = True
            write.acknowledged = 0
            ledger.record(write)
        chance.shuffle(cells)
        self.changeable.extend(cells)


class Writer:
    """Writes to all runs of slots at one server, owner or not, and then sends WAIT."""

    def __init__(self, world: World, server: Member, ledger: Ledger, data: list[Data], seed: int) -> None:
        self.world = world
        self.server = server
        self.ledger = ledger
        self.data = data
        self.chance = random.Random(f"{seed} {server}")
        self.count = 0

    def run(self) -> None:
        while not self.world.ending.wait(0.05):
            try:
                with self.server.connect() as connection:
                    while not self.world.ending.wait(0.03):
                        self.write_and_wait(connection)
            except OSError as error:
                self.world.note_error(self.server, error)

    def write_and_wait(self, connection: Connection) -> None:
        writes = []
        for data in self.data:
            # The probes already try the servers that own nothing, so most writes go where they will count.
            if self.world.owners.get(data.run.start) is self.server or self.chance.random() < 0.1:
                writes.append(self.change_cell(connection, data) or self.create_cell(connection, data))
        acknowledged = [write for write in writes if write.acknowledged <= time.monotonic()]
        if not acknowledged:
            return
        try:
            replicas = connection.ask("WAIT", 1, WAIT_MS)
        except Refused as error:
            self.world.note_error(self.server, error)
            return
        for write in acknowledged:
            write.is_confirmed = replicas != b"0"

    def change_cell(self, connection: Connection, data: Data) -> Write | None:
        if self.chance.random() > 0.25:
            return None
        try:
            kind, cell = data.changeable.popleft()
        except IndexError:
            return None
        write = change(kind, cell, self.chance)
        self.send(connection, write)
        return write

    def create_cell(self, connection: Connection, data: Data) -> Write:
        self.count += 1
        name = f"w{self.server.host}/{self.count}"
        kind = self.chance.choice(KINDS if data.new_strings < NEW_STRINGS_MAX else KINDS[1:])
        key = data.key(kind, name, self.chance)
        if kind == "string":
            write = set_string(key, self.chance)
        else:
            write = add_parts(kind, key, [name.encode()], self.chance)
        if not self.send(connection, write):
            return write
        data.new_strings += kind == "string"
        if kind != "list" and self.chance.random() < 0.3:
            data.changeable.append((kind, next(iter(write.effects))))
        return write

    def send(self, connection: Connection, write: Write) -> bool:
        """Returns whether it was acknowledged. Only MOVED promises that it had no effect."""
        write.server = self.server
        write.began = time.monotonic()
        try:
            connection.ask(*write.request)
        except Refused as error:
            if error.code != "MOVED":
                self.world.note_error(self.server, error)
                self.ledger.record(write)
            return False
        except OSError:
            self.ledger.record(write)
            raise
        write.acknowledged = time.monotonic()
        self.ledger.record(write)
        return True


def preload(world: World, ledger: Ledger, chance: random.Random) -> list[Data]:
    all_data = [Data(run) for run in RUNS]
    for data in all_data:
        data.preload(world.cluster.owner_of(data.run.start), ledger, chance)
    return all_data
