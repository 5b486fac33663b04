"""What careless tenants do. Each habit has a tenant of its own, and is repeated for ever."""

import contextlib
import multiprocessing
import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence

from harness.connection import Connection
from harness.expectations import Refused, expect
from harness.server import Server

from .logins import create_tenant, log_in

LogIn = Callable[[], Connection]

QUOTAS = ("MAXBYTES", "128mb", "MAXSCRIPTTIME", 2000)
PAUSE_SECS = 1
MIB = 1 << 20


def far_bit(login: LogIn) -> None:
    with login() as client:
        client.ask("SETBIT", "seen", 4_000_000_000, 1)


def long_strings(login: LogIn) -> None:
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(login()) for _ in range(8)]
        for size in (30, 10, 3):
            with contextlib.suppress(Refused):
                readers[0].ask("SET", "long", os.urandom(MIB) * size)
                break
        for reader in readers:
            reader.send([("GET", "long")])
        for reader in readers:
            reader.read()


def huge_transaction(login: LogIn) -> None:
    with login() as client:
        client.ask("MULTI")
        for number in range(400):
            client.send([("SET", number, bytes(MIB))])
            client.read()
        client.ask("EXEC")


def unread_replies(login: LogIn) -> None:
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(login()) for _ in range(8)]
        while int(readers[0].text("XLEN", "events")) < 10_000:
            readers[0].ask_all([("XADD", "events", "*", "text", os.urandom(4000))] * 100)
        for count, reader in enumerate(readers):
            reader.send([("XRANGE", "events", "-", "+", "COUNT", 4**count)] * 100)
        time.sleep(5)


def slow_subscribers(login: LogIn) -> None:
    with contextlib.ExitStack() as stack:
        publisher, *subscribers = [stack.enter_context(login()) for _ in range(20)]
        for subscriber in subscribers:
            subscriber.ask("SUBSCRIBE", "news")
        for _ in range(400):
            publisher.ask("PUBLISH", "news", bytes(100_000))


def half_requests(login: LogIn) -> None:
    with contextlib.ExitStack() as stack:
        for _ in range(200):
            client = stack.enter_context(login())
            client.socket.sendall(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2000000\r\n" + bytes(60_000))
        time.sleep(5)


def greedy_script(login: LogIn) -> None:
    with login() as client:
        client.ask("EVAL", "local t = {} for i = 1, 1e9 do t[i] = string.rep('x', 1000) .. i end", 0)


def slow_pattern(login: LogIn) -> None:
    with login() as client:
        client.ask("EVAL", "return string.match(string.rep('word ', 20000), '(.*)@(.*)')", 0)


def make_nodes(client: Connection, count: int, properties: str) -> None:
    client.ask("DEL", "graph")
    client.ask("GRAPH.QUERY", "graph", f"UNWIND range(1, {count}) AS i CREATE (:Item {{{properties}}})")


def many_queries(login: LogIn) -> None:
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(login()) for _ in range(24)]
        make_nodes(clients[0], 1000, f"text: toString(i) + '{'x' * 400}'")
        for client in clients:
            client.send([("GRAPH.RO_QUERY", "graph", "MATCH (a), (b) RETURN size(collect(a.text + b.text))")])
        for client in clients:
            client.read()


def all_pairs(login: LogIn) -> None:
    with login() as client:
        make_nodes(client, 1000, "n: i")
        note = os.urandom(250).hex()
        client.ask("GRAPH.QUERY", "graph", f"MATCH (a), (b) CREATE (a)-[:KNOWS {{note: '{note}'}}]->(b)")


def runaway_write(login: LogIn) -> None:
    with login() as client, login() as other:
        make_nodes(client, 5000, "n: i")
        number = client.text("CLIENT", "ID")
        client.send([("GRAPH.QUERY", "graph", "MATCH (a), (b), (c) WHERE a.n + b.n + c.n = 0 SET a.odd = true")])
        time.sleep(5)
        other.ask("CLIENT", "KILL", "ID", number)


def index_build(login: LogIn) -> None:
    with login() as client:
        make_nodes(client, 20_000, "embedding: vecf32([x IN range(1, 8) | rand()])")
        options = "{dimension: 8, similarityFunction: 'cosine'}"
        client.ask("GRAPH.QUERY", "graph", f"CREATE VECTOR INDEX FOR (c:Item) ON (c.embedding) OPTIONS {options}")


HABITS = {
    habit.__name__.replace("_", "-"): habit
    for habit in (
        far_bit,
        long_strings,
        huge_transaction,
        unread_replies,
        slow_subscribers,
        half_requests,
        greedy_script,
        slow_pattern,
        many_queries,
        all_pairs,
        runaway_write,
        index_build,
    )
}


def repeat(server: Server, name: str) -> None:
    while True:
        # A careless client deserves its errors.
        with contextlib.suppress(Refused, OSError):
            HABITS[name](lambda: log_in(server, name))
        time.sleep(PAUSE_SECS)


def repeat_all(server: Server, names: Sequence[str]) -> None:
    # On a small machine, the server and the quiet tenant would otherwise wait for these clients' processor time.
    os.nice(19)
    # A mistake in a habit must not pass for a calm run.
    threading.excepthook = lambda failure: (threading.__excepthook__(failure), os._exit(1))
    threads = [threading.Thread(target=repeat, args=(server, name)) for name in names]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


@contextlib.contextmanager
def misbehaving(server: Server, names: Sequence[str]) -> Iterator[None]:
    """Runs the habits in another process, and drops their tenants at the end."""
    for name in names:
        create_tenant(server, name, *QUOTAS)
    process = multiprocessing.get_context("fork").Process(target=repeat_all, args=(server, names))
    process.start()
    try:
        yield
        expect(process.is_alive(), "a habit has failed")
    finally:
        process.kill()
        process.join()
    for name in names:
        server.ask("TENANT", "DROP", name)
