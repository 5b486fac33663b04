"""What the scripts that call cargo share."""

import json
import subprocess
from pathlib import Path
from typing import Any

from .process import run

# By the `links` of their crates, whose build scripts only compile C. A release that is compared may have others
# than the checkout.
C_LIBRARIES = ["bzip2", "lua", "lz4", "numkong", "z", "zstd"]


def cargo(*arguments: str | Path, cwd: Path) -> None:
    """Runs cargo with its output on the terminal."""
    subprocess.run(["cargo", *arguments], cwd=cwd, check=True)


def members(workspace: Path) -> list[dict[str, Any]]:
    metadata = json.loads(run("cargo", "metadata", "--no-deps", "--format-version=1", cwd=workspace))
    return list(metadata["packages"])


def without_c_libraries() -> list[str]:
    """Options for a command that links nothing. They override the build scripts."""
    host = run("rustc", "--print=host-tuple").strip()
    return [f"--config=target.{host}.{library}.rustc-link-lib=[]" for library in C_LIBRARIES]
