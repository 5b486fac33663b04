"""Namespaces in which the system's directories can be changed without a trace."""

import os
import shutil
import subprocess
from pathlib import Path

from harness.expectations import expect
from harness.process import run

# All processes inside end with the first one.
UNSHARE = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
OVERLAID = ["/etc", "/usr", "/var", "/bin", "/sbin", "/lib"]


def is_possible() -> bool:
    if os.geteuid() != 0 or not all(map(shutil.which, ["unshare", "setpriv", "ip"])):
        return False
    return subprocess.run([*UNSHARE, "true"], check=False, capture_output=True).returncode == 0


def enter(work: Path) -> None:
    """Covers the directories. The process must have been started by UNSHARE."""
    expect(os.getpid() == 1, "these are not namespaces of its own")
    os.umask(0o022)
    layers = work / "layers"
    layers.mkdir()
    run("mount", "-t", "tmpfs", "layers", layers)
    for directory in map(Path, OVERLAID):
        if directory.is_symlink():
            continue
        upper = layers / directory.name
        scratch = layers / f"{directory.name}.scratch"
        upper.mkdir()
        scratch.mkdir()
        options = f"lowerdir={directory},upperdir={upper},workdir={scratch}"
        run("mount", "-t", "overlay", "-o", options, "overlay", directory)
    # This hides the machine's systemd from the scripts of the packages.
    run("mount", "-t", "tmpfs", "-o", "mode=755", "run", "/run")
    run("ip", "link", "set", "lo", "up")


def as_user(user: int) -> list[str]:
    """The beginning of a command that runs without privileges."""
    identity = [f"--reuid={user}", f"--regid={user}", "--clear-groups"]
    return ["setpriv", *identity, "--no-new-privs", "--bounding-set=-all"]
