"""Clients of a FerrokitCluster that write all the time, and know what must have survived."""

import binascii
import collections
import contextlib
import itertools
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.connection import Connection, Request, as_bytes, as_list
from harness.expectations import Refused, expect, passed
from harness.foreign_suites import PIP, installed
from harness.project import TARGET
from parts.cluster_clients.redis_py import PACKAGE

from .resources import Resource

PORT = 6379
SLOT_COUNT = 16384
REPLY_SECONDS = 20
WAIT_MILLIS = 500
# After a redirection or a closed connection. Any other error reply fails the request.
ATTEMPTS = 4
WRITER_COUNT = 3
WRITE_PAUSE_SECONDS = 0.02
REDIS_PY_CLIENT = Path(__file__).with_name("redis_py_client.py")


class Client:
    """A strict cluster client, which begins at the cluster's service."""

    def __init__(self, cluster: Resource, login: Sequence[str] = (), tls: ssl.SSLContext | None = None) -> None:
        self.service = cluster.service
        self.login = login or [password_of(cluster)]
        self.tls = tls
        self.connections: dict[str, Connection] = {}
        self.ranges: list[tuple[range, str]] = []

    def connect(self, host: str) -> Connection:
        connection = Connection(host, PORT, REPLY_SECONDS, self.tls)
        connection.ask("AUTH", *self.login)
        return connection

    def host_of(self, key: str) -> str:
        if not self.ranges:
            with self.connect(self.service) as connection:
                for first, last, primary, *_ in map(as_list, as_list(connection.ask("CLUSTER", "SLOTS"))):
                    slots = range(int(as_bytes(first)), int(as_bytes(last)) + 1)
                    self.ranges.append((slots, as_bytes(as_list(primary)[0]).decode()))
        slot = binascii.crc_hqx(key.encode(), 0) % SLOT_COUNT
        return next((host for slots, host in self.ranges if slot in slots), self.service)

    def ask_all(self, key: str, requests: Sequence[Request]) -> list[object]:
        """One pipeline, on the primary of the key."""
        host = ""
        for _ in range(ATTEMPTS - 1):
            try:
                return self.ask_on(host or self.host_of(key), requests)
            except Refused as error:
                if error.code != "MOVED":
                    raise
                host = str(error).split()[2].rpartition(":")[0]
            except OSError:
                host = ""
        return self.ask_on(host or self.host_of(key), requests)

    def ask_on(self, host: str, requests: Sequence[Request]) -> list[object]:
        try:
            connection = self.connections.pop(host, None) or self.connect(host)
            replies = connection.ask_all(requests)
        except (OSError, Refused):
            self.ranges = []
            raise
        self.connections[host] = connection
        return replies

    def write(self, key: str) -> bool:
        """Returns whether WAIT has confirmed the write."""
        self.ask_all(key, [["SET", key, value_of(key)]])
        connection = next(reversed(self.connections.values()))
        try:
            return connection.ask("WAIT", 1, WAIT_MILLIS) != b"0"
        except OSError:
            return False
        except Refused as error:
            # A planned handover may have made it a replica since the write.
            if "WAIT cannot be used with replica" not in str(error):
                raise
            return False

    def missing(self, keys: Sequence[str]) -> list[str]:
        self.ranges = []
        by_host = collections.defaultdict(list)
        for key in keys:
            by_host[self.host_of(key)].append(key)
        missing = []
        for host, part in by_host.items():
            with self.connect(host) as connection:
                for start in range(0, len(part), 1000):
                    batch = part[start : start + 1000]
                    values = connection.ask_all([["GET", key] for key in batch])
                    missing += [key for key, value in zip(batch, values, strict=True) if value != value_of(key)]
        return missing

    def expect_all(self, keys: Sequence[str]) -> None:
        missing = self.missing(keys)
        expect(keys and not missing, f"{len(missing)} of {len(keys)} writes are lost, such as {missing[:5]}")


def install_redis_py() -> Path:
    """Returns a Python that has it."""
    commands = [[sys.executable, "-m", "venv", "."], [*PIP, "install", "--requirement", PACKAGE.name]]
    return installed(TARGET / "operator-on-pods/redis-py", [PACKAGE], *commands) / "bin/python"


def password_of(cluster: Resource) -> str:
    return cluster.secret(f"{cluster.name}-password", "password")


def value_of(key: str) -> bytes:
    return key.encode() * 10


class Ledger:
    """The writes to one cluster that must never be lost."""

    def __init__(self, cluster: Resource, redis_py: Path) -> None:
        """`redis_py` is a Python that has that library."""
        self.cluster = cluster
        self.redis_py = redis_py
        self.confirmed: list[str] = []
        self.numbers = itertools.count()

    @contextlib.contextmanager
    def planned(self, what: str) -> Iterator[None]:
        """No request may fail, and even the writes that WAIT has not confirmed must stay."""
        with self.writing(what, keeps_all=True, may_fail=False), self.redis_py_at_work():
            yield

    @contextlib.contextmanager
    def writing(self, what: str, keeps_all: bool = False, may_fail: bool = True) -> Iterator[None]:
        began = time.monotonic()
        count_before = len(self.confirmed)
        is_over = threading.Event()
        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(self.keep_writing, is_over, keeps_all) for _ in range(WRITER_COUNT)]
            try:
                time.sleep(1)
                yield
            finally:
                is_over.set()
        failures = [failure for writer in writers for failure in writer.result()]
        count = len(self.confirmed) - count_before
        expect(count, f"{what}: no write was confirmed: {failures[:3]}")
        expect(may_fail or not failures, f"{what}: {len(failures)} requests have failed: {failures[:5]}")
        Client(self.cluster).expect_all(self.confirmed)
        passed(f"{what} ({time.monotonic() - began:.0f} s, {count} writes kept, {len(failures)} requests failed)")

    def keep_writing(self, is_over: threading.Event, keeps_all: bool) -> list[str]:
        client = Client(self.cluster)
        failures = []
        while not is_over.wait(WRITE_PAUSE_SECONDS):
            key = f"key:{next(self.numbers)}"
            try:
                if client.write(key) or keeps_all:
                    self.confirmed.append(key)
            except (OSError, Refused) as error:
                failures.append(f"{time.strftime('%X')} {error!r}")
                is_over.wait(0.2)
        return failures

    @contextlib.contextmanager
    def redis_py_at_work(self) -> Iterator[None]:
        command = [str(self.redis_py), str(REDIS_PY_CLIENT), self.cluster.service, password_of(self.cluster)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            expect(process.stdout and process.stdout.readline(), "redis-py has not connected")
            yield
        expect(process.returncode == 0, "a request of redis-py has failed")
