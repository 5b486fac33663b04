"""Makes requests from the templates of the server's tests, which have every write command."""

import random
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.connection import Connection, Request, Word, as_bytes, as_list

TEMPLATES = Path(__file__).parents[3] / "frontends/resp/tests/suite/feeds/requests.txt"
CHOICES = {
    "new": [">"],
    "member": ["a", "b", "c", "d", "1", "2"],
    "value": [*"12345", "long" * 500],
    "path": ["$.n", "$.list", "$.list[0]", "$.list[1:4]", "$.object", "$.object.*", "$..n", "$['a\"b.c']"],
    "json": ["1", "2.5", "null", "[]", '[1,[2],{"n":3}]', "{}", '{"object":{"a":{"b":null}},"text":null}'],
}


@dataclass(frozen=True)
class Template:
    family: str
    text: str
    is_filling: bool

    @property
    def command(self) -> str:
        return self.text.split()[0]


def templates() -> Iterator[Template]:
    def repeated(match: re.Match[str]) -> str:
        return "".join(match[2].replace("%", str(number)) for number in range(int(match[1])))

    family = ""
    for line in TEMPLATES.read_text().splitlines():
        if line.startswith("["):
            family = line.strip("[]")
        elif line and not line.startswith("#"):
            text = re.sub(r"«(\d+):(.*?)»", repeated, line.removeprefix("+ ").removesuffix(" | long"))
            yield Template(family, text, line.startswith("+"))


@dataclass(frozen=True)
class Maker:
    dice: random.Random
    connection: Connection
    key: str
    other: str
    # Where MIGRATE sends its key.
    port: int

    def request(self, template: Template) -> Request:
        return [self.word(text) for text in template.text.split(" ")]

    def word(self, text: str) -> Word:
        if text == "<payload>":
            return as_bytes(self.connection.ask("DUMP", self.key) or b"")
        return re.sub("<(.*?)>", lambda match: str(self.fill(match[1])), text)

    def fill(self, name: str) -> object:
        now = int(time.time() * 1000)
        times = {"now": now, "millis": now + 600_000, "seconds": now // 1000 + 600}
        known = {"key": self.key, "other": self.other, "port": self.port, **times}
        if name in known:
            return known[name]
        if name == "id":
            entries = as_list(self.connection.ask("XRANGE", self.key, "-", "+", "COUNT", 6))
            return as_bytes(as_list(self.dice.choice(entries))[0]).decode() if entries else "1-1"
        if bounds := re.fullmatch(r"(-?\d+)\.\.(-?\d+)", name):
            return self.dice.randint(int(bounds[1]), int(bounds[2]))
        # A shared key has no filter whose chunks could be read.
        return 1 if "SCANDUMP" in name else self.dice.choice(CHOICES.get(name) or name.split("/"))
