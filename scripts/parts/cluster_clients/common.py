"""What the parts share."""

import contextlib
import re
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import Cluster, Member, started
from harness.expectations import Failed
from harness.process import ENVIRONMENT
from harness.project import ROOT
from harness.server import free_ports

FILES = ROOT / "tests/redis-cluster-clients"
CACHE = ROOT / "target/redis-cluster-clients"
TOOL_SECS = 120


def is_ours(server: Path) -> bool:
    return server.name.startswith("ferrokit")


@dataclass(frozen=True)
class Trial:
    """The server under test, and an empty directory."""

    server: Path
    options: Sequence[str]
    work: Path

    @contextlib.contextmanager
    def servers(self, ports: Sequence[int], *options: str) -> Iterator[Cluster]:
        """They have not met yet. None may crash."""
        # Otherwise Redis and Valkey let each replica wait for five seconds.
        delay = () if is_ours(self.server) else ("--repl-diskless-sync-delay", "0")
        members = [
            Member(self.server, self.work / str(port), port, (*delay, *self.options, *options)) for port in ports
        ]
        with started(members) as cluster:
            try:
                yield cluster
            finally:
                for member in members:
                    member.check_alive()

    @contextlib.contextmanager
    def cluster(self, *options: str, ports: Sequence[int] = ()) -> Iterator[Cluster]:
        """Three primaries with a replica each."""
        with self.servers(ports or free_ports(6), *options) as cluster:
            cluster.form(3)
            yield cluster


def npm_ci() -> list[str]:
    if not shutil.which("npm"):
        raise Failed("needs Node.js 26 or later, with npm")
    return ["npm", "ci", "--ignore-scripts", "--omit=optional", "--no-audit", "--no-fund"]


def manage(tool: Path, *words: object) -> str:
    """The output of `redis-cli --cluster`, which must not complain."""
    command = [str(tool), "--cluster", *map(str, words), "--cluster-yes"]
    ran = subprocess.run(
        command,
        # Without colours.
        env=ENVIRONMENT | {"TERM": "dumb"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TOOL_SECS,
        check=False,
    )
    # It goes on after some errors, and then ends with 0. Only its warning that all is on one host is expected.
    if ran.returncode != 0 or re.search(r"\[ERR\]|replied with error|\[WARNING\](?!.*same host)", ran.stdout):
        raise Failed(f"{' '.join(command)} has complained, and ended with {ran.returncode}:\n{ran.stdout[-3000:]}")
    return ran.stdout


def reshard(tool: Path, entry: object, sources: str, target: str, slots: int) -> None:
    """Moves the lowest slots of the sources."""
    manage(tool, "reshard", entry, "--cluster-from", sources, "--cluster-to", target, "--cluster-slots", slots)
