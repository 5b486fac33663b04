"""Everything that was written, and the comparison with what the servers have in the end.

A *cell* is a string, or one field, member or element of a collection. Each is written at most twice, so that later
writes seldom hide a lost one.
"""

import math
import threading
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from harness.cluster import Member, slot_of
from harness.connection import Request, as_bytes, as_list
from harness.expectations import Failed

from .world import clock

READS: dict[bytes, Request] = {
    b"string": ("MGET",),
    b"hash": ("HGETALL",),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    b"set": ("SMEMBERS",),
    b"list": ("LRANGE", 0, -1),
}
# The part of a key that holds its expiry, if it has one.
EXPIRY = b"(expiry)"
# The value of a member of a set, or of an element of a list.
PRESENT = b"present"


class Cell(NamedTuple):
    key: str
    # Empty for a string.
    part: bytes = b""


@dataclass
class Write:
    request: Request
    # None stands for a cell that is gone afterwards.
    effects: dict[Cell, bytes | None]
    is_preloaded: bool = False
    server: Member | None = None
    began: float = 0
    # Stays infinite if the outcome is unknown.
    acknowledged: float = math.inf
    # A WAIT behind it has answered at least 1.
    is_confirmed: bool = False

    def __str__(self) -> str:
        if self.is_preloaded:
            return "preloaded"
        outcome = "unanswered" if self.acknowledged == math.inf else f"acknowledged at {clock(self.acknowledged)}"
        return f"{self.request[0]!s} at {self.server}, {outcome}{', confirmed by WAIT' * self.is_confirmed}"


@dataclass
class Contents:
    """Of one server."""

    keys: set[str] = field(default_factory=set)
    cells: dict[Cell, bytes] = field(default_factory=dict)
    lists: dict[str, list[bytes]] = field(default_factory=dict)

    def add(self, key: str, kind: bytes, words: list[bytes], expiry: bytes) -> None:
        self.keys.add(key)
        if expiry != b"-1":
            self.cells[Cell(key, EXPIRY)] = expiry
        if kind == b"string":
            self.cells[Cell(key)] = words[0]
        elif kind in (b"hash", b"zset"):
            self.cells |= {Cell(key, part): value for part, value in zip(words[::2], words[1::2], strict=True)}
        else:
            self.cells |= {Cell(key, part): PRESENT for part in words}
        if kind == b"list":
            self.lists[key] = words


def read_contents(server: Member) -> Contents:
    contents = Contents()
    with server.connect() as connection:
        connection.ask("READONLY")
        for key in as_list(connection.ask("KEYS", "*")):
            name = as_bytes(key).decode()
            kind, expiry = map(as_bytes, connection.ask_all([("TYPE", name), ("PEXPIRETIME", name)]))
            if kind not in READS:
                raise Failed(f"{server} lists {name} of slot {slot_of(name)}, whose type is {kind!r}")
            command, *arguments = READS[kind]
            words = as_list(connection.ask(command, name, *arguments))
            contents.add(name, kind, [as_bytes(word) for word in words], expiry)
    return contents


class Ledger:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.writes: list[Write] = []
        self.by_cell: dict[Cell, list[Write]] = defaultdict(list)
        # The times in which every acknowledged write has to last, even without WAIT.
        self.lossless: list[tuple[float, float]] = []

    def record(self, write: Write) -> None:
        with self.lock:
            self.writes.append(write)
            for cell in write.effects:
                self.by_cell[cell].append(write)

    def must_last(self, write: Write) -> bool:
        is_safe = any(start <= write.began and write.acknowledged <= end for start, end in self.lossless)
        return write.is_preloaded or write.is_confirmed or is_safe

    def wrong_cells(self, cells: dict[Cell, bytes]) -> Iterator[tuple[Write | None, str]]:
        """Yields each with the write that had to last, if there is one."""
        for cell in sorted(cells.keys() | self.by_cell.keys()):
            writes = self.by_cell.get(cell, [])
            allowed: set[bytes | None] = {None}
            lasting = None
            for write in writes:
                if self.must_last(write):
                    allowed.clear()
                    lasting = write
                allowed.add(write.effects[cell])
            value = cells.get(cell)
            if value not in allowed:
                history = "; then ".join(map(str, writes)) or "never written, or answered with MOVED"
                found = "missing" if value is None else repr(value[:40])
                yield lasting, f"{cell.key} {cell.part.decode()} of slot {slot_of(cell.key)} is {found}: {history}"

    def wrong_lists(self, lists: dict[str, list[bytes]]) -> Iterator[str]:
        for key, elements in lists.items():
            if doubled := [element for element, count in Counter(elements).items() if count > 1]:
                yield f"{key} of slot {slot_of(key)} has {len(doubled)} elements more than once, first {doubled[0]!r}"
                continue
            latest_start = -math.inf
            for element in elements:
                for write in self.by_cell.get(Cell(key, element), []):
                    if write.acknowledged < latest_start:
                        yield f"{key} of slot {slot_of(key)} has {element!r} behind a later element: {write}"
                    latest_start = max(latest_start, write.began)
            preloaded = [element for element in elements if element.startswith(b"p")]
            if preloaded != sorted(preloaded):
                yield f"{key} of slot {slot_of(key)} has its preloaded elements in another order"
