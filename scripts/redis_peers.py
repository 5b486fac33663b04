"""Real servers for the scripts that run the procedures of the manual beside Redis and Valkey."""

import argparse
import contextlib
import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
DATA = ROOT / "frontends/resp/tests/suite/moving/data.txt"
LIBRARY = "#!lua name=tools\nredis.register_function('answer', function() return 42 end)"
PATIENCE_SECS = 30
# Without settings that could lead to another store.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("FERROKIT_", "REDIS"))}


@dataclass(frozen=True)
class Peer:
    name: str
    package: str
    # The version of Redis whose data it has; see DATA.
    level: float
    # The format of export that holds these data.
    format: str


PEERS = [
    Peer("redis-7.2", "redis-server=7.2", 7.2, "common"),
    Peer("redis-8.8", "redis-server=8.8", 8.8, "redis"),
    Peer("valkey-9.1", "valkey-server=9.1", 7.4, "valkey"),
]


class Failed(Exception):
    """A step did not have its expected outcome."""


class Server:
    """A running server, and a connection to it."""

    def __init__(self, port: int, process: subprocess.Popen[bytes] | None = None) -> None:
        self.port = port
        self.process = process
        with socket.create_connection(("127.0.0.1", port), PATIENCE_SECS) as connection:
            self.stream = connection.makefile("rwb")

    def ask(self, *words: str | bytes | int) -> object:
        self.stream.write(b"*%d\r\n" % len(words))
        for word in words:
            encoded = word if isinstance(word, bytes) else str(word).encode()
            self.stream.write(b"$%d\r\n%b\r\n" % (len(encoded), encoded))
        self.stream.flush()
        return self.read()

    def read(self) -> object:
        line = self.stream.readline().rstrip(b"\r\n")
        kind = line[:1]
        rest = line[1:]
        if kind in (b"$", b"*") and rest == b"-1":
            return None
        if kind == b"$":
            return self.stream.read(int(rest) + 2)[:-2]
        if kind == b"*":
            return [self.read() for _ in range(int(rest))]
        if kind in (b"+", b":"):
            return rest
        raise Failed(f"the server on port {self.port} answers {line!r}")

    def kill(self) -> None:
        if not self.process:
            raise Failed("only the connection that started a server can kill it")
        self.process.kill()
        self.process.wait()

    def fill(self, level: float) -> None:
        for line in DATA.read_text().splitlines():
            if not line or line.startswith("#"):
                continue
            since, count, *words = line.split()
            for run in range(1, int(count) + 1 if float(since) <= level else 0):
                self.ask(*(expand(word, run) for word in words))
        if level >= 7.0:
            self.ask("FUNCTION", "LOAD", LIBRARY)


def expand(word: str, run: int) -> str:
    count, caret, text = word.replace("#", str(run)).rpartition("^")
    return text * int(count) if caret else text


@contextlib.contextmanager
def serving(program: Path, directory: Path, *options: str, file: str = "", port: int | None = None) -> Iterator[Server]:
    """Runs a server. One with a configuration file gets only its address from the command line."""
    directory.mkdir(exist_ok=True)
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = port or int(probe.getsockname()[1])
    start = [str(directory / file)] if file else ["--save", ""]
    command = [str(program), *start, "--port", str(port), "--bind", "127.0.0.1", *options]
    log = directory / "log"
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=directory, env=ENVIRONMENT, stdout=output, stderr=output)
    try:
        yield connect(port, process, log)
    finally:
        process.terminate()
        process.wait(PATIENCE_SECS)


def connect(port: int, process: subprocess.Popen[bytes], log: Path) -> Server:
    deadline = time.monotonic() + PATIENCE_SECS
    while process.poll() is None and time.monotonic() < deadline:
        # Until it listens, and has loaded its data.
        with contextlib.suppress(OSError, Failed):
            server = Server(port, process)
            server.ask("PING")
            return server
        time.sleep(0.02)
    raise Failed(f"a server did not start:\n{log.read_text()}")


def install(peer: Peer) -> Path:
    prefix = ROOT / "target/peers" / peer.name
    program = prefix / "bin" / peer.package.partition("=")[0]
    if not program.exists():
        if not shutil.which("micromamba"):
            raise Failed(f"needs micromamba, or --{peer.name}")
        create = ["micromamba", "create", "-y", "-q", "-p", str(prefix), "-c", "conda-forge", peer.package]
        subprocess.run(create, check=True)
    return program


def add_peer_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--server", type=Path, metavar="BIN", help="ours (default: builds it)")
    for peer in PEERS:
        parser.add_argument(f"--{peer.name}", dest=peer.name, type=Path, metavar="BIN", help="the peer's server")


def our_server(options: argparse.Namespace) -> Path:
    if not options.server:
        subprocess.run(["cargo", "build", "--locked", "-p", "ferrokit-server"], cwd=ROOT, check=True)
    return Path(options.server or ROOT / "target/debug/ferrokit-server").absolute()


def peers_of(options: argparse.Namespace) -> list[tuple[Peer, Path]]:
    return [(peer, (getattr(options, peer.name) or install(peer)).absolute()) for peer in PEERS]


def as_bytes(reply: object) -> bytes:
    if not isinstance(reply, bytes):
        raise Failed(f"{reply!r} is no string")
    return reply


def with_ports(lines: str, ports: dict[int, int]) -> str:
    return re.sub(r"\b\d{4}\b", lambda number: str(ports.get(int(number[0]), number[0])), lines)


@dataclass
class Procedures:
    """Runs the manual's procedures with one peer, in one directory."""

    ours: Path
    theirs: Path
    peer: Peer
    work: Path

    def shell(self, lines: str, ports: dict[int, int]) -> None:
        """Runs lines of the manual, with the ports of this trial."""
        client = self.theirs.with_name(self.theirs.name.replace("-server", "-cli"))
        programs = 'ferrokit-server() { "$OURS" "$@"; }; redis-cli() { "$CLIENT" "$@"; }\n'
        variables = {"OURS": str(self.ours), "CLIENT": str(client), "format": self.peer.format, "redis_dir": "old"}
        ran = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", programs + with_ports(lines, ports)],
            cwd=self.work,
            env=ENVIRONMENT | variables,
            capture_output=True,
            text=True,
            timeout=PATIENCE_SECS,
            check=False,
        )
        if ran.returncode != 0:
            raise Failed(f"{lines}\n{ran.stdout}{ran.stderr}")

    def block(self, page: Path, heading: str, ports: dict[int, int]) -> str:
        """The first block of code under a heading."""
        found = re.search(rf"^#+ {heading}\n.*?^```\w+\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL)
        if not found:
            raise Failed(f"{page.name} has no procedure under {heading!r}")
        return with_ports(found[1], ports)

    def follow(self, page: Path, heading: str, ports: dict[int, int]) -> None:
        self.shell(self.block(page, heading, {}), ports)
