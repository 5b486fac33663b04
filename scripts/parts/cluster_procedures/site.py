"""The place where one procedure of docs/server-cluster.md is carried out, on the manual's own ports."""

import os
import random
import re
import shlex
import signal
import ssl
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from harness.cluster import Node
from harness.connection import Connection, Word, as_bytes
from harness.expectations import PATIENCE_SECS, expect, wait_until
from harness.manual import block_under
from harness.process import ENVIRONMENT
from harness.project import ROOT

from .data import Client, Data, fill, read_all

MANUAL = ROOT / "docs/server-cluster.md"
BACKUP_MANUAL = ROOT / "docs/server-cluster-backup.md"
NODE_TIMEOUT_MS = 2000
BLOCK_SECS = 120
SEEDS = ["--cluster-seeds", "127.0.0.1:7001", "127.0.0.1:7002"]
SECRET = ["--cluster-secret", "s3cret"]


def zone_of(port: int) -> str:
    return f"rack-{port % 3}"


def is_running(pid: int) -> bool:
    return Path(f"/proc/{pid}/cwd").exists()


@dataclass(frozen=True)
class Shard:
    primary: int
    replicas: frozenset[int]
    slots: frozenset[int]

    @property
    def ports(self) -> frozenset[int]:
        return self.replicas | {self.primary}


@dataclass
class Site:
    """Servers are named by their ports. They end with the namespace of this process."""

    server: Path
    older_server: Path
    redis: Path
    directory: Path
    dice: random.Random
    tls: ssl.SSLContext | None = None
    password: str = ""
    environment: dict[str, str] = field(init=False)

    def __post_init__(self) -> None:
        programs = self.directory / "bin"
        programs.mkdir()
        (programs / "redis-cli").symlink_to(self.redis.with_name("redis-cli"))
        self.environment = ENVIRONMENT | {"PATH": f"{programs}:{os.environ['PATH']}"}
        self.install(self.server)

    def install(self, program: Path) -> None:
        """Makes it `ferrokit-server`, with a short timeout, and small enough to run many."""
        settings = f"FERROKIT_CLUSTER_NODE_TIMEOUT={NODE_TIMEOUT_MS} FERROKIT_IO_THREADS=1"
        settings += " FERROKIT_ENGINE='hybridlog:./data?memory=32MiB'"
        wrapper = self.directory / "bin/ferrokit-server"
        wrapper.write_text(f'#!/bin/sh\n{settings} exec {shlex.quote(str(program))} "$@"\n')
        wrapper.chmod(0o755)

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            command,
            cwd=self.directory,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=BLOCK_SECS,
            check=False,
        )

    def succeed(self, *command: str) -> str:
        ran = self.run(*command)
        expect(ran.returncode == 0, f"{shlex.join(command)}\n{ran.stdout}{ran.stderr}")
        return ran.stdout

    def follow(self, heading: str, manual: Path = MANUAL) -> None:
        output = self.succeed("sh", "-euc", block_under(manual, heading))
        # redis-cli prints an error reply, and ends with 0.
        errors = [line for line in output.splitlines() if not re.fullmatch("OK|[0-9a-f]*", line)]
        expect(not errors, f"{heading} prints {errors}")

    def command_of(self, port: int, *options: str) -> list[str]:
        (self.directory / str(port)).mkdir(exist_ok=True)
        ports = ["--port", "0", "--tls-port", str(port)] if self.tls else ["--port", str(port)]
        return ["ferrokit-server", *ports, "--dir", str(port), *options]

    def start_alone(self, ports: Iterable[int], *options: str) -> None:
        """Starts servers with no more than these options."""
        ports = list(ports)
        for port in ports:
            self.succeed(*self.command_of(port, "--daemonize", "yes", "--logfile", "log", *options))
        self.wait_for(ports, "loading:0", "INFO")

    def start(self, ports: Iterable[int], *options: str) -> None:
        """Starts servers as the manual does. The options replace its secret."""
        for port in ports:
            self.start_alone(
                [port], "--cluster-enabled", "yes", *SEEDS, "--cluster-zone", zone_of(port), *(options or SECRET)
            )

    def pid_of(self, port: int) -> int:
        return int(self.fields(port, "INFO")["process_id"])

    def stop(self, ports: Iterable[int], how: signal.Signals = signal.SIGTERM) -> None:
        pids = [self.pid_of(port) for port in ports]
        for pid in pids:
            os.kill(pid, how)
        wait_until(lambda: not any(map(is_running, pids)), "the servers have ended")

    def connect(self, port: int) -> Connection:
        connection = Connection("127.0.0.1", port, tls=self.tls)
        if self.password:
            connection.ask("AUTH", self.password)
        return connection

    def ask(self, port: int, *words: Word) -> object:
        with self.connect(port) as connection:
            return connection.ask(*words)

    def text(self, port: int, *words: Word) -> str:
        return as_bytes(self.ask(port, *words)).decode()

    def fields(self, port: int, *words: Word) -> dict[str, str]:
        with self.connect(port) as connection:
            return connection.fields(*words)

    def wait_for(self, ports: Iterable[int], line: str, command: str = "CLUSTER INFO") -> None:
        ports = list(ports)

        def is_shown() -> bool:
            return all(line in self.text(port, *command.split()).splitlines() for port in ports)

        wait_until(is_shown, f"{command} of {ports} shows {line}", PATIENCE_SECS, pause=0.1)

    def members(self, port: int = 7001) -> dict[int, Node]:
        lines = self.text(port, "CLUSTER", "NODES").splitlines()
        return {int(line.split()[1].partition("@")[0].rpartition(":")[2]): Node.parse(line) for line in lines}

    def shards(self, port: int = 7001) -> list[Shard]:
        members = self.members(port)
        shards = []
        for primary, node in sorted(members.items()):
            if node.slots:
                replicas = frozenset(other for other in members if members[other].primary_id == node.id)
                shards.append(Shard(primary, replicas, frozenset(slot for run in node.slots for slot in run)))
        return shards

    def rebalance(self, ports: Iterable[int], replicas: int) -> None:
        ports = list(ports)
        self.wait_for(ports, f"cluster_known_nodes:{len(ports)}")
        self.ask(ports[0], "CLUSTER", "REBALANCE", "REPLICAS", replicas)
        self.wait_for(ports, "cluster_rebalancing:0")
        self.wait_until_whole(ports)

    def wait_until_whole(self, ports: Iterable[int]) -> None:
        ports = list(ports)
        self.wait_for(ports, "cluster_state:ok")
        self.wait_for(ports, "cluster_my_shard_ready:1")

    def client(self, ports: Iterable[int]) -> Client:
        return Client(self.connect, ports)

    def new_data(self, primaries: list[int]) -> Data:
        client = self.client(primaries)
        fill(client)
        data = Data(self.dice, read_all(map(self.connect, primaries)))
        data.add_to_all(client)
        return data

    def primaries(self, port: int = 7001) -> list[int]:
        return [shard.primary for shard in self.shards(port)]

    def check(self, data: Data, port: int = 7001) -> None:
        """Also that every server has deleted what has left it, and that the replicas have the rest."""
        shards = self.shards(port)
        found = read_all(self.connect(shard.primary) for shard in shards)
        data.check(found)

        def is_counted_once() -> bool:
            sizes = [{int(self.text(member, "DBSIZE")) for member in shard.ports} for shard in shards]
            return sum(map(min, sizes)) == sum(map(max, sizes)) == len(found)

        wait_until(is_counted_once, f"the primaries count {len(found)} keys, and so do the replicas")
