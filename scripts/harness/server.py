"""A real server of RESP: ferrokit, Redis, Valkey and Sentinel alike."""

import contextlib
import random
import socket
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .connection import Connection, Word
from .expectations import PATIENCE_SECS, Failed, wait_until
from .process import Process

# The servers of a cluster talk to each other so far above their ports.
BUS_OFFSET = 10000
# Both ports lie below those of outgoing connections, so a server finds them free after a restart.
UNUSED_PORTS = iter(random.SystemRandom().sample(range(12000, 22000), 10000))


@dataclass(eq=False)
class Server:
    """A server keeps its address and its directory over restarts."""

    program: Path
    directory: Path
    port: int
    options: Sequence[str] = ()
    host: str = "127.0.0.1"
    # A command that becomes the server, such as nsenter.
    launcher: Sequence[str] = ()
    # The name of a configuration file in the directory.
    file: str = ""
    process: Process | None = field(default=None, init=False)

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

    def arguments(self) -> list[str]:
        first = [str(self.directory / self.file)] if self.file else ["--save", ""]
        return [*first, "--port", str(self.port), "--bind", self.host, *self.options]

    def launch(self) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        self.process = Process([*self.launcher, self.program, *self.arguments()], self.log)

    def has_started(self) -> bool:
        self.check_alive()
        # Sentinel has no such field.
        return self.info("persistence").get("loading", "0") == "0"

    def wait_until_started(self) -> None:
        wait_until(self.has_started, f"{self} has started", pause=0.02)

    def start(self) -> None:
        self.launch()
        self.wait_until_started()

    def check_alive(self) -> None:
        if self.process:
            self.process.check_alive()

    def stop(self) -> None:
        if self.process:
            self.process.stop()
        self.process = None

    def kill(self) -> None:
        if self.process:
            self.process.kill()
        self.process = None

    def connect(self, seconds: float = PATIENCE_SECS) -> Connection:
        return Connection(self.host, self.port, seconds)

    def ask(self, *words: Word) -> object:
        """Each request has a new connection. SELECT, MULTI and WAIT need `connect`."""
        with self.connect() as connection:
            return connection.ask(*words)

    def text(self, *words: Word) -> str:
        with self.connect() as connection:
            return connection.text(*words)

    def fields(self, *words: Word) -> dict[str, str]:
        with self.connect() as connection:
            return connection.fields(*words)

    def info(self, *sections: str) -> dict[str, str]:
        return self.fields("INFO", *sections)


@contextlib.contextmanager
def serving(program: Path, directory: Path, *options: str, file: str = "", port: int = 0) -> Iterator[Server]:
    """Runs a server, which must not crash. It is stopped in order, or killed after a failure."""
    server = Server(program, directory, port or free_port(), options, file=file)
    try:
        server.start()
        try:
            yield server
        finally:
            server.check_alive()
        server.stop()
    finally:
        server.kill()


def free_port() -> int:
    """No port is given twice, so a replica of a dead server never meets a stranger."""
    for port in UNUSED_PORTS:
        with contextlib.suppress(OSError):
            socket.create_server(("127.0.0.1", port)).close()
            socket.create_server(("127.0.0.1", port + BUS_OFFSET)).close()
            return port
    raise Failed("there is no free port")


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]
