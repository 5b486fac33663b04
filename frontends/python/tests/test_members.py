"""The client learns the members of a cluster from one address."""

import contextlib
import os
import re
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest
from gateway import DRAINING, Gateway, Refusal
from node_process import Node

import ferrokit
from ferrokit._addresses import Addresses

Connect = Callable[..., ferrokit.Client]


class Cluster:
    """One node has the data, and serves no clients. So proxies come and go without an election."""

    def __init__(self, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self._directory = directory
        self._cleanup = cleanup
        roles = ["--roles", "coordinator,controller,storage"]
        run("bootstrap", "--replicas", "1", *self._flags("storage"), *roles)
        self.storage = self._start("storage", *roles)

    def add_proxy(self, name: str, *flags: str) -> Node:
        peer = logged(self.storage, "peers are accepted address=")
        return self._start(name, "--roles", "proxy", "--join", peer, *flags)

    def _flags(self, name: str) -> list[str]:
        (self._directory / name).mkdir(exist_ok=True)
        engine = f"lsm:{self._directory / name}/data"
        return ["--engine", engine, "--peer-listen", "127.0.0.1:0", "--log-bytes", "1MiB"]

    def _start(self, name: str, *flags: str) -> Node:
        node = Node(self._directory / name, *self._flags(name), *flags)
        self._cleanup.callback(node.kill)
        return node


def run(*arguments: str) -> None:
    subprocess.run([os.environ["FERROKIT_NODE_BINARY"], *arguments], env={}, check=True, timeout=60)


def logged(node: Node, text: str) -> str:
    return str(re.findall(rf"{text}(\S+)", (node.directory / "log").read_text())[0])


def wait_until(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with contextlib.ExitStack() as cleanup:
        yield Cluster(tmp_path, cleanup)


def test_an_idle_client_follows_the_members_and_outlasts_its_address(
    cluster: Cluster, connect: Connect
) -> None:
    first = cluster.add_proxy("first")
    client = connect(first, members_period=0.05)
    pinned = connect(first, learns_members=False, timeout=1, request_timeout=1)
    watch = client.watch(b"k")
    assert watch.next() is None
    second = cluster.add_proxy("second")
    wait_until(lambda: client.members() == sorted([first.address, second.address]))
    unused = connect(first, members_period=3600)

    first.kill()
    unused.transact(lambda txn: txn.set(b"k", b"v"))
    assert watch.next(timeout=60) == b"v"
    with pytest.raises(ferrokit.UnavailableError):
        pinned.get(b"k")
    assert connect(cluster.storage).get(b"k") == b"v"

    third = cluster.add_proxy("third")
    for removed in (first, second):
        run("cli", "--url", third.url, "decommission", logged(removed, "of a cluster node="))
    wait_until(lambda: client.members() == [third.address])
    assert client.get(b"k") == b"v"


def test_the_given_address_serves_while_the_advertised_one_is_silent(
    cluster: Cluster, connect: Connect, start_gateway: Callable[[Node], Gateway]
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        advertised = f"127.0.0.1:{silent.getsockname()[1]}"
        gateway = start_gateway(cluster.add_proxy("hidden", "--client-address", advertised))
        client = connect(gateway, members_period=0.05)
        wait_until(lambda: client.members() == [advertised])
        client.set(b"k", b"v")
        gateway.refusals["Get"] = [DRAINING] * 3
        start = time.monotonic()
        assert client.get(b"k") == b"v"
        # Each search would take 2 s if it waited for the silent address.
        assert time.monotonic() - start < 4

    other = cluster.add_proxy("other")
    wait_until(lambda: other.address in client.members())
    gateway.refusals["Get"] = [DRAINING] * 2
    assert client.get(b"k") == b"v"
    assert len(gateway.refusals["Get"]) == 1
    client.close()
    wait_until(lambda: all(it.name != "ferrokit-members" for it in threading.enumerate()))


def test_the_given_address_is_tried_last_after_a_timeout(
    cluster: Cluster, connect: Connect, start_gateway: Callable[[Node], Gateway]
) -> None:
    proxy = cluster.add_proxy("proxy")
    gateway = start_gateway(proxy)
    client = connect(gateway, members_period=0.05)
    wait_until(lambda: client.members() == [proxy.address])
    gateway.refusals["Get"] = [Refusal(grpc.StatusCode.DEADLINE_EXCEEDED, None)] * 2
    assert client.get(b"k") is None
    assert len(gateway.refusals["Get"]) == 1


def test_only_a_current_list_takes_members_away() -> None:
    addresses = Addresses(["given:1"])
    addresses.learn(["a:1", "b:1", "unix:/socket"], version=5)
    addresses.learn(["c:1"], version=4)
    addresses.learn([], version=6)
    assert addresses.members() == ["a:1", "b:1", "c:1"]
    addresses.learn(["b:1", "given:1"], version=6)
    assert [it.address for it in addresses.candidates()] == ["given:1", "b:1"]
