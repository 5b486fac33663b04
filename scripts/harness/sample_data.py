"""Keys of all types, the same as in the server's own tests."""

from .project import ROOT
from .server import Server

DATA = ROOT / "frontends/resp/tests/suite/moving/data.txt"
LIBRARY = "#!lua name=tools\nredis.register_function('answer', function() return 42 end)"


def fill_server(server: Server, level: float) -> None:
    """Writes what the version `level` of Redis can hold."""
    with server.connect() as connection:
        for line in DATA.read_text().splitlines():
            if not line or line.startswith("#"):
                continue
            since, count, *words = line.split()
            for run in range(1, int(count) + 1 if float(since) <= level else 0):
                connection.ask(*(expand(word, run) for word in words))
        if level >= 7.0:
            connection.ask("FUNCTION", "LOAD", LIBRARY)


def expand(word: str, run: int) -> str:
    count, caret, text = word.replace("#", str(run)).rpartition("^")
    return text * int(count) if caret else text
