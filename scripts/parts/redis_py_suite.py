"""The tests of redis-py that need one server without modules. Their gates of versions stay as they are."""

import dataclasses
import sys
from pathlib import Path

from harness.foreign_suites import PIP, Result, installed, results_in, run_pytest, unpacking
from harness.project import ROOT, TARGET
from harness.server import Server

from .cluster_clients.redis_py import PACKAGE, PYTEST
from .module_clients.common import PLUGINS, name_of

FILES = ROOT / "tests/redis-py-suite"
CACHE = TARGET / "redis-py-suite"
# Some tests name it. It is free, as the tests have a network namespace of their own.
PORT = 6379
SERVER_OPTIONS = ["--enable-debug-command", "yes"]
# These need modules, a cluster, a replica, certificates or several servers.
LEFT_OUT_MARKS = ["redismod", "onlycluster", "replica", "ssl", "cp_integration", "multidb_integration"]
MARKS = " and ".join(f"not {mark}" for mark in LEFT_OUT_MARKS)
MODULES = ["bloom", "json", "search", "timeseries", "vsets"]
# The tests of credentials import the packages of Microsoft Entra ID.
LEFT_OUT = [*MODULES, "cluster", "cluster_transaction", "credentials", "ssl"]
# The other folders need a cloud or further packages, and test the client against mocks of other systems.
FOLDERS = ["tests", "tests/test_asyncio", "tests/test_parsers"]
TEST_SECS = 60
RUN_SECS = 1800


def install(cache: Path) -> Path:
    needs = FILES / "needs.txt"
    return installed(
        cache / "redis-py",
        [PYTEST, needs, PACKAGE],
        [sys.executable, "-m", "venv", "."],
        [*PIP, "install", "--requirement", PYTEST.name, "--requirement", needs.name],
        *unpacking("redis", PACKAGE),
    )


def run(folder: Path, server: Server, protocol: str, match: str, log: Path) -> list[Result]:
    """Runs the suite that is installed in `folder`. `protocol` is 2, 3 or `default`."""
    source = folder / "source"
    files = [file for place in FOLDERS for file in sorted((source / place).glob("test_*.py"))]
    arguments = [str(it.relative_to(source)) for it in files if it.stem.removeprefix("test_") not in LEFT_OUT]
    arguments += ["-m", MARKS, "-k", match, f"--timeout={TEST_SECS}", "-p", "watchdog_of_server"]
    arguments += [f"--redis-url=redis://localhost:{server.port}/0", f"--redis-mod-url=redis://{server}/0"]
    arguments += [f"--protocol={protocol}"] if protocol != "default" else []
    variables = {"PYTHONPATH": f"{PLUGINS}:{ROOT}/scripts", "SERVER_PORT": str(server.port)}
    report = server.directory / "report.xml"
    print(f"== redis-py, protocol {protocol} ({log})", flush=True)
    run_pytest(folder, arguments, report, log, RUN_SECS, variables)
    return [dataclasses.replace(it, test=f"protocol-{protocol} {it.test}") for it in results_in(report, name_of)]
