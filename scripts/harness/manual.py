"""Runs the blocks of code in the manual as they are written."""

import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from .expectations import PATIENCE_SECS, Failed
from .peers import Peer
from .process import ENVIRONMENT


def block_under(page: Path, heading: str) -> str:
    """The first block of code in a section."""
    section = re.search(rf"^#+ {heading}\n(.*?)(^## |\Z)", page.read_text(), re.MULTILINE | re.DOTALL)
    block = section and re.search(r"^```\w+\n(.*?)^```", section[1], re.MULTILINE | re.DOTALL)
    if not block:
        raise Failed(f"{page.name} has no procedure under {heading!r}")
    return block[1]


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

    def follow(self, page: Path, heading: str, ports: dict[int, int]) -> None:
        self.shell(block_under(page, heading), ports)
