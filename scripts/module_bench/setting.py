"""What all cases share: the servers, the load, the CPU time that it costs, and the order of turns."""

import argparse
import contextlib
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from cluster_bench.setting import cpu_seconds, has_children
from redis_cluster import Connection, Member, Refused, Request, encode, free_ports
from redis_peers import Failed

PATIENCE_SECS = 600
EVERYSEC = ["--appendonly", "yes", "--appendfsync", "everysec"]
# A server is at rest if it uses less than this share of a core for this long.
REST_SHARE = 0.01
REST_SECS = 0.25
# This script runs in the environment that has the peers.
PEERS = Path(sys.prefix) / "bin"

# Gets the number of the round, and returns operations for each CPU-second.
Turn = Callable[[int], float]


def check(what: str, replies: Sequence[object], expected: Sequence[object]) -> None:
    for reply, wanted in zip(replies, expected, strict=True):
        if reply != wanted:
            raise Failed(f"{what} is answered with {reply!r:.200}, and not with {wanted!r:.200}")


def is_working(member: Member) -> bool:
    """Also true of a thread that waits for a core or for the device, and so uses no CPU time yet."""
    for thread in Path(f"/proc/{member.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "stat").read_text().rpartition(") ")[2][0] in "RD":
                return True
    return has_children(member)


@dataclass
class Server:
    member: Member
    connections: list[Connection]
    pipeline: int

    def ask(self, request: Request) -> object:
        return self.connections[0].ask(*request)

    def pipelines(self, requests: Sequence[Request]) -> list[tuple[int, bytes]]:
        """The number of requests in each, and their bytes."""
        runs = (requests[start : start + self.pipeline] for start in range(0, len(requests), self.pipeline))
        return [(len(run), encode(run)) for run in runs]

    def exchange(self, pipelines: Sequence[tuple[int, bytes]]) -> list[object]:
        """In waves of one pipeline for each connection. Requests that are a wave apart keep their order."""
        replies: list[object] = []
        for start in range(0, len(pipelines), len(self.connections)):
            wave = list(zip(self.connections, pipelines[start : start + len(self.connections)], strict=False))
            for connection, (_, encoded) in wave:
                connection.socket.sendall(encoded)
            for connection, (count, _) in wave:
                replies += [connection.read() for _ in range(count)]
        for reply in replies:
            if isinstance(reply, Refused):
                raise reply
        return replies

    def load(self, requests: Sequence[Request]) -> list[object]:
        return self.exchange(self.pipelines(requests))

    def rest(self) -> None:
        deadline = time.monotonic() + PATIENCE_SECS
        while time.monotonic() < deadline:
            before = cpu_seconds([self.member])
            time.sleep(REST_SECS)
            if cpu_seconds([self.member]) - before < REST_SHARE * REST_SECS and not is_working(self.member):
                return
        raise Failed(f"{PATIENCE_SECS} s after its load, {self.member.program.name} still works")

    def measure(self, requests: Sequence[Request], barrier: Callable[[], None] = lambda: None) -> tuple[float, list[object]]:
        """Requests for each CPU-second, and the replies. The barrier, and all work until the server rests, count too."""
        pipelines = self.pipelines(requests)
        before = cpu_seconds([self.member])
        replies = self.exchange(pipelines)
        barrier()
        self.rest()
        return len(requests) / (cpu_seconds([self.member]) - before), replies


@dataclass
class Setting:
    """Of one case. Its processes and files end with the stack."""

    options: argparse.Namespace
    stack: contextlib.ExitStack

    def scaled(self, count: int, least: int = 1) -> int:
        return max(round(count * float(self.options.scale)), least)

    @property
    def wave(self) -> int:
        return int(self.options.connections * self.options.pipeline)

    def wants(self, subject: str) -> bool:
        return subject not in self.options.skip

    def start(self, program: Path, arguments: Sequence[str]) -> Server:
        work = self.stack.enter_context(tempfile.TemporaryDirectory(prefix="ferrokit-bench-", dir=self.options.directory))
        member = Member(program, Path(work), free_ports(1)[0], arguments, is_clustered=False)
        self.stack.callback(member.kill)
        member.start()
        connections = [self.stack.enter_context(member.connect(PATIENCE_SECS)) for _ in range(self.options.connections)]
        return Server(member, connections, self.options.pipeline)

    def ferrokit(self) -> Server:
        return self.start(self.options.server, [*EVERYSEC, "--engine", self.options.engine])

    def redis(self) -> Server:
        return self.start(PEERS / "redis-server", EVERYSEC)

    def kvrocks(self) -> Server:
        # It writes its log before it replies, as the others do, but cannot sync it once a second.
        return self.start(PEERS / "kvrocks", ["--dir", ".", "--workers", "2", "--json-storage-format", "json"])

    def take_turns(self, what: str, turns: Mapping[str, Turn]) -> dict[str, list[float]]:
        """The figures of each subject. Another one begins each round."""
        figures: dict[str, list[float]] = {subject: [] for subject in turns}
        for number, subject in self.order(list(turns)):
            figures[subject].append(turns[subject](number))
            print(f"{what}, round {number + 1}: {subject} {figures[subject][-1]:,.0f}", file=sys.stderr)
        return figures

    def order(self, subjects: list[str]) -> Iterator[tuple[int, str]]:
        for number in range(self.options.rounds):
            for place in range(len(subjects)):
                yield number, subjects[(number + place) % len(subjects)]
