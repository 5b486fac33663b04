"""JSON.SET and JSON.GET of one field."""

import itertools
import json
import random
from collections.abc import Iterator
from dataclasses import dataclass

from redis_cluster import Request

from .setting import Server, Setting, check
from .table import Rates, Row

OPERATIONS = 100_000
# Kvrocks reads and writes the whole document each time, so it gets requests for about so many bytes in a round.
KVROCKS_BYTES = 40_000_000


def text_of(number: int) -> str:
    return f"{number * 0x9E3779B97F4A7C15 % 16**16:016x}"


@dataclass(frozen=True)
class Shape:
    """Documents of string fields, each of which takes 32 bytes of JSON."""

    name: str
    documents: int
    fields: int
    # The fields of each inner object, if there are such.
    section: int = 0

    def steps(self, field: int) -> list[str]:
        name = f"field{field:05}"
        return [f"part{field // self.section}", name] if self.section else [name]

    def document(self, number: int) -> bytes:
        sections: dict[str, dict[str, str]] = {}
        for field in range(self.fields):
            steps = self.steps(field)
            sections.setdefault(steps[0] if self.section else "", {})[steps[-1]] = text_of(number * self.fields + field)
        return json.dumps(sections if self.section else sections[""], separators=(",", ":")).encode()


class Documents:
    """A server with documents of one shape, and what it must hold. A place is a field of one document."""

    def __init__(self, server: Server, shape: Shape, operations: int) -> None:
        self.server = server
        self.shape = shape
        self.operations = operations
        self.paths = [".".join(["$", *shape.steps(field)]) for field in range(shape.fields)]
        self.versions = list(range(shape.documents * shape.fields))
        self.new_versions = itertools.count(len(self.versions))
        self.random = random.Random(1)
        # No place is written twice in a wave, whose order is open.
        self.to_write = itertools.cycle(self.random.sample(self.versions, len(self.versions)))
        server.load([self.creation(number) for number in range(shape.documents)])
        server.rest()

    def creation(self, number: int) -> Request:
        return "JSON.SET", f"doc:{number}", "$", self.shape.document(number)

    def writing(self, key: str, field: int, text: str) -> tuple[Request, bytes]:
        """A request, and its reply."""
        return ("JSON.SET", key, self.paths[field], f'"{text}"'), b"OK"

    def reading(self, key: str, field: int, text: str) -> tuple[Request, bytes]:
        return ("JSON.GET", key, self.paths[field]), f'["{text}"]'.encode()

    def content(self, place: int) -> tuple[str, int, str]:
        number, field = divmod(place, self.shape.fields)
        return f"doc:{number}", field, text_of(self.versions[place])

    def measure(self, exchanges: list[tuple[Request, bytes]]) -> float:
        rate, replies = self.server.measure([request for request, _ in exchanges])
        check(str(exchanges[0][0][0]), replies, [reply for _, reply in exchanges])
        return rate

    def write(self, _: int) -> float:
        exchanges = []
        for place in itertools.islice(self.to_write, self.operations):
            self.versions[place] = next(self.new_versions)
            exchanges.append(self.writing(*self.content(place)))
        return self.measure(exchanges)

    def read(self, _: int) -> float:
        places = self.random.choices(range(len(self.versions)), k=self.operations)
        return self.measure([self.reading(*self.content(place)) for place in places])


class Hashes(Documents):
    """The same fields in hashes."""

    def creation(self, number: int) -> Request:
        return "HSET", f"doc:{number}", *itertools.chain(*json.loads(self.shape.document(number)).items())

    def writing(self, key: str, field: int, text: str) -> tuple[Request, bytes]:
        return ("HSET", key, self.paths[field].removeprefix("$."), text), b"0"

    def reading(self, key: str, field: int, text: str) -> tuple[Request, bytes]:
        return ("HGET", key, self.paths[field].removeprefix("$.")), text.encode()


def rows_of(setting: Setting, shape: Shape, with_hashes: bool) -> Iterator[Row]:
    operations = setting.scaled(OPERATIONS)
    subjects = {"JSON": Documents(setting.ferrokit(), shape, operations)}
    if setting.wants("kvrocks"):
        subjects["Kvrocks"] = Documents(setting.kvrocks(), shape, setting.scaled(KVROCKS_BYTES // (32 * shape.fields), 8))
    if with_hashes:
        subjects["hashes"] = Hashes(setting.ferrokit(), shape, operations)
    writes = {name: subject.write for name, subject in subjects.items()}
    reads = {name: subject.read for name, subject in subjects.items()}
    for verb, turns in ("SET", writes), ("GET", reads):
        name = f"JSON.{verb} of a field, {shape.name}"
        rates = setting.take_turns(name, turns)
        yield Rates(name, rates["JSON"], "Kvrocks", rates.get("Kvrocks", []), 2)
        if with_hashes:
            yield Rates(name, rates["JSON"], f"ferrokit's H{verb}", rates["hashes"], 0.5)


def rows(setting: Setting) -> Iterator[Row]:
    yield from rows_of(setting, Shape("1 kB", setting.scaled(10_000, setting.wave), 32), with_hashes=True)
    large = setting.scaled(16, 2)
    yield from rows_of(setting, Shape("1 MB in 1,000 objects", large, 32_000, section=32), with_hashes=False)
    yield from rows_of(setting, Shape("1 MB in one object", large, 32_000), with_hashes=False)
