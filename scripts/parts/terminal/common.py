"""What the parts share: the programs, hostile data, and a light load."""

import contextlib
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.connection import Request
from harness.expectations import PATIENCE_SECS, expect
from harness.process import ENVIRONMENT
from harness.server import Server, serving

from .window import Window

# It would set the window's title to "owned", and turn the text round.
HOSTILE = b"\x1b]2;owned\x07\xff" + "\u202e".encode()
ESCAPED = r"\x1b]2;owned\a\xff\xe2\x80\xae"

Argument = str | int | Path


@dataclass(frozen=True)
class Bench:
    ours: Path
    redis: Path
    tools: Path
    work: Path

    def folder(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.work))

    def environment(self, more: Mapping[str, str] | None = None) -> dict[str, str]:
        inherited = {name: value for name, value in ENVIRONMENT.items() if name not in ("TMUX", "NO_COLOR")}
        return {**inherited, "HOME": str(self.work), **(more or {})}

    def serving(self, program: Path, *options: str) -> contextlib.AbstractContextManager[Server]:
        return serving(program, self.folder(), *options)

    def both(self) -> dict[str, Path]:
        """The servers, by the name under which `top` shows them."""
        return {"ferrokit": self.ours, "Redis": self.redis}

    def command(self, tool: Argument, *arguments: Argument) -> list[str]:
        return [str(word) for word in (self.tools, tool, "-t", PATIENCE_SECS, *arguments)]

    @contextlib.contextmanager
    def window(self, *arguments: Argument, columns: int = 80, rows: int = 24) -> Iterator[Window]:
        window = Window(self.folder(), self.environment())
        window.open(self.command(*arguments), columns, rows)
        try:
            yield window
        finally:
            window.close()

    def top(self, server: Server, *options: Argument) -> contextlib.AbstractContextManager[Window]:
        return self.window("top", "-p", server.port, "-i", "0.3", *options)

    def run(
        self, *arguments: Argument, stdin: bytes = b"", env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[bytes]:
        """Runs a tool without a terminal."""
        command = self.command(*arguments)
        environment = self.environment(env)
        return subprocess.run(
            command, input=stdin, env=environment, capture_output=True, timeout=PATIENCE_SECS, check=False
        )


def expect_run(run: subprocess.CompletedProcess[bytes], code: int, output: bytes = b"", complaint: str = "") -> None:
    """The output must be exact. The standard error must contain the complaint, and be empty without one."""
    has_complaint = complaint.encode() in run.stderr if complaint else not run.stderr
    expect(
        (run.returncode, run.stdout) == (code, output) and has_complaint, f"expected {code, output, complaint} of {run}"
    )


@contextlib.contextmanager
def load(server: Server, requests: Sequence[Request]) -> Iterator[None]:
    """Repeats some requests twenty times a second, from a client with the name `loader`."""
    stop = threading.Event()

    def repeat() -> None:
        with server.connect() as connection:
            connection.ask("CLIENT", "SETNAME", "loader")
            while not stop.wait(0.05):
                connection.ask_all(requests)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def calls(server: Server, command: str) -> int:
    statistics = server.info("commandstats").get(f"cmdstat_{command}", "calls=0")
    return int(statistics.partition(",")[0].removeprefix("calls="))
