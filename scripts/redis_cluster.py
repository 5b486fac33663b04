"""Clusters of real servers for the scripts: ferrokit, Redis and Valkey alike."""

import binascii
import contextlib
import functools
import itertools
import random
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from redis_peers import ENVIRONMENT, PATIENCE_SECS, Failed, as_bytes

SLOTS = 16384
BUS_OFFSET = 10000

Word = str | bytes | int
Request = Sequence[Word]


class Refused(Failed):
    """An error reply. The connection is still in step."""

    @property
    def code(self) -> str:
        return str(self).partition(" ")[0]


def slot_of(key: str) -> int:
    tag, brace, _ = key.partition("{")[2].partition("}")
    return binascii.crc_hqx((tag if tag and brace else key).encode(), 0) % SLOTS


@functools.cache
def tags() -> dict[int, str]:
    """A hash tag for each slot, with its braces."""
    found: dict[int, str] = {}
    for number in itertools.takewhile(lambda _: len(found) < SLOTS, itertools.count()):
        found.setdefault(slot_of(str(number)), f"{{{number}}}")
    return found


def as_list(reply: object) -> list[object]:
    if not isinstance(reply, list):
        raise Failed(f"{reply!r} is no array")
    return reply


def wait_until(holds: Callable[[], object], what: str, seconds: float = PATIENCE_SECS, pause: float = 0.05) -> None:
    """A server that is away or answers an error counts as "not yet"."""
    deadline = time.monotonic() + seconds
    while True:
        complaint = ""
        try:
            if holds():
                return
        except (OSError, Refused) as error:
            complaint = f": {error}"
        if time.monotonic() > deadline:
            raise Failed(f"waited {seconds} s in vain until {what}{complaint}")
        time.sleep(pause)


def encode(requests: Iterable[Request]) -> bytes:
    parts = []
    for words in requests:
        parts.append(b"*%d\r\n" % len(words))
        for word in words:
            encoded = word if isinstance(word, bytes) else str(word).encode()
            parts.append(b"$%d\r\n%b\r\n" % (len(encoded), encoded))
    return b"".join(parts)


class Connection:
    """Unlike `redis_peers.Server` it reaches any address, pipelines, and tells errors from a lost connection."""

    def __init__(self, host: str, port: int, seconds: float = PATIENCE_SECS) -> None:
        self.socket = socket.create_connection((host, port), seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.socket.makefile("rb")

    def close(self) -> None:
        self.replies.close()
        self.socket.close()

    def send(self, requests: Iterable[Request]) -> None:
        self.socket.sendall(encode(requests))

    def read(self) -> object:
        """Bytes (numbers too), a list, None, or a `Refused`."""
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError("the server has closed the connection")
        kind = line[:1]
        rest = line[1:-2]
        if kind in (b"+", b":"):
            return rest
        if kind == b"-":
            return Refused(rest.decode(errors="replace"))
        if rest == b"-1":
            return None
        if kind == b"*":
            return [self.read() for _ in range(int(rest))]
        if kind != b"$":
            raise Failed(f"{line!r} is no reply")
        string = self.replies.read(int(rest) + 2)
        if len(string) < int(rest) + 2:
            raise ConnectionResetError("the server has closed the connection within a reply")
        return string[:-2]

    def ask_all(self, requests: Sequence[Request]) -> list[object]:
        """One pipeline. Raises the first error reply, after all replies are read."""
        self.send(requests)
        replies = [self.read() for _ in requests]
        for reply in replies:
            if isinstance(reply, Refused):
                raise reply
        return replies

    def ask(self, *words: Word) -> object:
        return self.ask_all([words])[0]


@dataclass(frozen=True)
class Node:
    """A line of CLUSTER NODES."""

    id: str
    flags: frozenset[str]
    # Of a replica; otherwise "-".
    primary_id: str
    slots: tuple[range, ...]

    @staticmethod
    def parse(line: str) -> "Node":
        words = line.split()
        bounds = [word.split("-") for word in words[8:] if not word.startswith("[")]
        slots = tuple(range(int(ends[0]), int(ends[-1]) + 1) for ends in bounds)
        return Node(words[0], frozenset(words[2].split(",")), words[3], slots)

    def owns(self, slot: int) -> bool:
        return any(slot in run for run in self.slots)


@dataclass(eq=False)
class Member:
    """A server, which keeps its address and its directory over restarts."""

    program: Path
    directory: Path
    port: int
    options: Sequence[str] = ()
    host: str = "127.0.0.1"
    # A command that becomes the server, such as nsenter.
    launcher: Sequence[str] = ()
    is_clustered: bool = True
    id: str = field(default="", init=False)
    process: subprocess.Popen[bytes] | None = field(default=None, init=False)

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def log(self) -> Path:
        return self.directory / "log"

    @property
    def pid(self) -> int:
        if not self.process:
            raise Failed(f"{self} does not run")
        return self.process.pid

    def launch(self) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        command = [*self.launcher, str(self.program), "--port", str(self.port), "--bind", self.host, "--save", ""]
        command += ["--cluster-enabled", "yes"] if self.is_clustered else []
        command += self.options
        with self.log.open("a") as output:
            self.process = subprocess.Popen(command, cwd=self.directory, env=ENVIRONMENT, stdout=output, stderr=output)

    def check_alive(self) -> None:
        if self.process and self.process.poll() is not None:
            raise Failed(f"{self} has ended with {self.process.returncode}:\n{self.log.read_text()[-3000:]}")

    def wait_until_started(self) -> None:
        def is_loaded() -> bool:
            self.check_alive()
            if self.is_clustered:
                self.id = self.text("CLUSTER", "MYID")
            return self.fields("INFO", "persistence")["loading"] == "0"

        wait_until(is_loaded, f"{self} has started", pause=0.02)

    def start(self) -> None:
        self.launch()
        self.wait_until_started()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def stop(self) -> None:
        """The orderly way."""
        if self.process:
            self.process.send_signal(signal.SIGTERM)
            self.process.wait(PATIENCE_SECS)
        self.process = None

    def connect(self, seconds: float = PATIENCE_SECS) -> contextlib.closing[Connection]:
        return contextlib.closing(Connection(self.host, self.port, seconds))

    def ask(self, *words: Word) -> object:
        with self.connect() as connection:
            return connection.ask(*words)

    def text(self, *words: Word) -> str:
        return as_bytes(self.ask(*words)).decode()

    def fields(self, *words: Word) -> dict[str, str]:
        """Of INFO or CLUSTER INFO."""
        return dict(line.split(":", 1) for line in self.text(*words).splitlines() if ":" in line)

    def nodes(self) -> dict[str, Node]:
        """The cluster as this server sees it, by id."""
        nodes = map(Node.parse, self.text("CLUSTER", "NODES").splitlines())
        return {node.id: node for node in nodes}

    def is_ready(self) -> bool:
        self.check_alive()
        info = self.fields("CLUSTER", "INFO")
        # Only ferrokit says whether its replicas could take over.
        if info["cluster_state"] != "ok" or info.get("cluster_my_shard_ready") == "0":
            return False
        return self.fields("INFO", "replication").get("master_link_status", "up") == "up"


@dataclass
class Cluster:
    members: list[Member]

    def running(self) -> list[Member]:
        return [member for member in self.members if member.process]

    def start(self) -> None:
        """Starts the servers that do not run, all at once."""
        missing = [member for member in self.members if not member.process]
        for member in missing:
            member.launch()
        for member in missing:
            member.wait_until_started()

    def kill(self) -> None:
        for member in self.members:
            member.kill()

    def form(self, shards: int, seconds: float = PATIENCE_SECS) -> None:
        """The first servers become primaries with equal runs of slots. The others follow them in turn."""
        first = self.members[0]
        primaries = self.members[:shards]
        for index, primary in enumerate(primaries):
            primary.ask("CLUSTER", "ADDSLOTSRANGE", SLOTS * index // shards, SLOTS * (index + 1) // shards - 1)
        for member in self.members[1:]:
            first.ask("CLUSTER", "MEET", member.host, member.port)
        ids = {member.id for member in self.members}
        wait_until(lambda: all(set(member.nodes()) == ids for member in self.members), "all have met", seconds)
        for replica, primary in zip(self.members[shards:], itertools.cycle(primaries)):
            replica.ask("CLUSTER", "REPLICATE", primary.id)
        self.wait_until_ready(seconds)

    def is_ready(self) -> bool:
        """All running servers serve, and agree on roles and slots. No replica lacks its link."""
        running = self.running()
        ids = [member.id for member in running]
        views = set()
        for member in running:
            nodes = [node for node in member.nodes().values() if node.id in ids]
            if len(nodes) < len(ids) or any(node.flags & {"fail", "fail?"} for node in nodes):
                return False
            views.add(frozenset((node.id, node.primary_id, node.slots) for node in nodes))
        return len(views) == 1 and all(member.is_ready() for member in running)

    def wait_until_ready(self, seconds: float = PATIENCE_SECS) -> None:
        wait_until(self.is_ready, "the cluster is ready", seconds, pause=0.1)

    # The following give the view of the first running server.

    def primaries(self) -> list[Member]:
        nodes = self.running()[0].nodes()
        return [member for member in self.members if "master" in nodes[member.id].flags]

    def replicas_of(self, primary: Member) -> list[Member]:
        nodes = self.running()[0].nodes()
        return [member for member in self.members if nodes[member.id].primary_id == primary.id]

    def owner_of(self, slot: int) -> Member:
        nodes = self.running()[0].nodes()
        for member in self.members:
            if nodes[member.id].owns(slot):
                return member
        raise Failed(f"slot {slot} has no owner")


def free_ports(count: int) -> list[int]:
    """With their ports for other servers, all below those of outgoing connections, so a restart finds them free."""
    ports = []
    for port in random.SystemRandom().sample(range(12000, 22000), 1000):
        try:
            with socket.create_server(("127.0.0.1", port)), socket.create_server(("127.0.0.1", port + BUS_OFFSET)):
                ports.append(port)
        except OSError:
            continue
        if len(ports) == count:
            return ports
    raise Failed(f"there are no {count} free ports")


@contextlib.contextmanager
def started(members: list[Member]) -> Iterator[Cluster]:
    """Runs servers that have not met yet, and kills them in the end."""
    cluster = Cluster(members)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


@contextlib.contextmanager
def formed(program: Path, work: Path, *options: str, shards: int = 3, replicas: int = 1) -> Iterator[Cluster]:
    """Runs a ready cluster on loopback, with so many replicas in each shard."""
    # Otherwise Redis and Valkey let each replica wait for five seconds.
    delay = () if program.name.startswith("ferrokit") else ("--repl-diskless-sync-delay", "0")
    ports = free_ports(shards * (1 + replicas))
    with started([Member(program, work / str(port), port, (*delay, *options)) for port in ports]) as cluster:
        cluster.form(shards)
        yield cluster
