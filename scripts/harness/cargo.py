"""What the scripts that call cargo share."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

from .process import run
from .project import TARGET

# By the `links` of their crates, whose build scripts only compile C. A release that is compared may have others
# than the checkout.
C_LIBRARIES = ["bzip2", "lua", "lz4", "numkong", "z", "zstd"]
LIBRARY_KINDS = {"lib", "rlib", "proc-macro"}
# Cargo may wait for another build's lock.
SECONDS = 3600


def cargo(*arguments: str | Path, cwd: Path) -> None:
    """Runs cargo with its output on the terminal."""
    subprocess.run(["cargo", *arguments], cwd=cwd, check=True)


def members(workspace: Path) -> list[dict[str, Any]]:
    metadata = json.loads(run("cargo", "metadata", "--no-deps", "--format-version=1", cwd=workspace, seconds=SECONDS))
    return list(metadata["packages"])


def without_c_libraries() -> list[str]:
    """Options for a command that links nothing. They override the build scripts."""
    host = run("rustc", "--print=host-tuple", seconds=SECONDS).strip()
    return [f"--config=target.{host}.{library}.rustc-link-lib=[]" for library in C_LIBRARIES]


def linted_externs(packages: list[str]) -> list[str]:
    """Options that give rustc the libraries of these packages, as `make clippy` has last checked them."""
    crates = {package.replace("-", "_") for package in packages}
    # Cargo gives each library a folder of its own. So many options would exceed the length of an argument.
    gathered = TARGET / "linted"
    shutil.rmtree(gathered, ignore_errors=True)
    gathered.mkdir()
    options = {f"-Ldependency={gathered}"}
    for line in (TARGET / "linted.jsonl").read_text().splitlines():
        artifact = json.loads(line)
        if artifact["reason"] != "compiler-artifact" or artifact["profile"]["test"]:
            continue
        target = artifact["target"]
        file = Path(artifact["filenames"][0])
        # An rlib is the copy that build scripts use.
        if not LIBRARY_KINDS.intersection(target["kind"]) or file.suffix == ".rlib":
            continue
        (gathered / file.name).symlink_to(file)
        if target["name"] in crates:
            options.add(f"--extern={target['name']}={file}")
    return sorted(options)
