"""A network namespace for each server, on a bridge, and cuts between them."""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator

from harness.cluster import Member
from harness.expectations import Failed, wait_until

IS_PRIVATE = "CLUSTER_FAULTS_IS_PRIVATE"
CHAIN = "add table ip faults; add chain ip faults input { type filter hook input priority 0; }"


def run(*command: str) -> str:
    ended = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    if ended.returncode != 0:
        raise Failed(f"{' '.join(command)}: {ended.stderr.strip()}")
    return ended.stdout


def enter_private_network() -> None:
    """Starts the script again in a new namespace. Raises `Failed` on a machine that has none."""
    if IS_PRIVATE in os.environ:
        return
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    for program in ("unshare", "nsenter", "ip", "nft"):
        if not shutil.which(program):
            raise Failed(f"{program} is not installed")
    private = ["unshare", "--net"] + (["--user", "--map-root-user"] if os.geteuid() else [])
    run(*private, "sh", "-c", f"ip link add bridge0 type bridge && ip link add host0 type veth && nft '{CHAIN}'")
    os.environ[IS_PRIVATE] = "1"
    os.execvp("unshare", [*private, sys.executable, "-B", *sys.argv])


def make_bridge() -> None:
    """The clients have the bridge's address, which no cut concerns."""
    # Only a new namespace has no link that is up, not even loopback.
    if run("ip", "link", "show", "up").strip():
        raise Failed(f"this network is in use: unset {IS_PRIVATE}")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "bridge0", "type", "bridge")
    run("ip", "address", "add", "10.0.0.254/24", "dev", "bridge0")
    run("ip", "link", "set", "bridge0", "up")


@contextlib.contextmanager
def host(number: int) -> Iterator[tuple[str, list[str]]]:
    """Yields the address of a new namespace, and the command that runs a program in it."""
    # The namespace lasts as long as `cat`, which ends when its input is closed.
    with subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE) as holder:
        own = os.readlink("/proc/self/ns/net")
        wait_until(lambda: os.readlink(f"/proc/{holder.pid}/ns/net") != own, "a namespace exists", pause=0.005)
        address = f"10.0.0.{number}"
        enter = ["nsenter", "--net", "--target", str(holder.pid), "--"]
        run("ip", "link", "add", f"host{number}", "type", "veth", "peer", "name", "eth0", "netns", str(holder.pid))
        run("ip", "link", "set", f"host{number}", "master", "bridge0", "up")
        run(*enter, "ip", "address", "add", f"{address}/24", "dev", "eth0")
        run(*enter, "ip", "link", "set", "eth0", "up")
        run(*enter, "ip", "link", "set", "lo", "up")
        run(*enter, "nft", CHAIN)
        yield address, enter


def drop(senders: Iterable[Member], receivers: Iterable[Member]) -> None:
    addresses = ", ".join(sender.host for sender in senders)
    for receiver in receivers:
        run(*receiver.launcher, "nft", f"add rule ip faults input ip saddr {{ {addresses} }} drop")


def cut(side: list[Member], other_side: list[Member]) -> None:
    drop(side, other_side)
    drop(other_side, side)


def mend(members: Iterable[Member]) -> None:
    for member in members:
        run(*member.launcher, "nft", "flush chain ip faults input")
