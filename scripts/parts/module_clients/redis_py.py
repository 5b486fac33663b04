"""The tests of redis-py for JSON, search, time series, vector sets and the probabilistic types."""

import contextlib
import dataclasses
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.expectations import Refused
from harness.foreign_suites import PIP, Result, installed, print_tally, tally, unpacking
from parts.cluster_clients.redis_py import PACKAGE, PYTEST

from .common import FILES, Trial, Verdict, complaints_about

# Left to itself, redis-py speaks RESP3, and turns the replies into those of RESP2 with parsers of their own.
PROTOCOLS = {"2": "RESP2", "3": "RESP3", "default": "default"}
PARTS = {
    "json": "test_json.py",
    "probabilistic": "test_bloom.py",
    "search": "test_search.py",
    "timeseries": "test_timeseries.py",
    "vector-sets": "test_vsets.py",
}


def install(cache: Path) -> Path:
    needs = FILES / "redis-py-needs.txt"
    return installed(
        cache / "redis-py-suite",
        [PYTEST, needs, PACKAGE],
        [sys.executable, "-m", "venv", "."],
        [*PIP, "install", "--requirement", PYTEST.name, "--requirement", needs.name],
        *unpacking("redis", PACKAGE),
    )


@dataclass(frozen=True)
class Suite:
    folder: Path
    part: str
    protocols: Sequence[str]
    has_asyncio: bool

    def results(self, trial: Trial, protocol: str) -> list[Result]:
        file = PARTS[self.part]
        label = PROTOCOLS[protocol]
        arguments = [f"tests/{file}", "-p", "setting_of_redis_py"]
        arguments += [f"tests/test_asyncio/{file}"] if self.has_asyncio else []
        arguments += [f"--protocol={protocol}"] if protocol != "default" else []
        with trial.serving() as server:
            # The tests expect the layout of the reported version. Redis has no such parameter.
            with contextlib.suppress(Refused):
                server.ask("CONFIG", "SET", "search-profile-layout", "8")
            arguments += [f"--redis-url=redis://{server}/0", f"--redis-mod-url=redis://{server}/0"]
            results = trial.pytest(f"{self.part}-{label}", self.folder, server, arguments, {})
        print_tally(results)
        return [dataclasses.replace(result, test=f"{label} {result.test}") for result in results]

    def run(self, trial: Trial) -> Verdict:
        lines = []
        everything = []
        for protocol in self.protocols:
            results = self.results(trial, protocol)
            lines.append(f"{self.part} {PROTOCOLS[protocol]}: {tally(results)}")
            everything += results
        is_whole = not trial.match and self.has_asyncio and set(self.protocols) == set(PROTOCOLS)
        return Verdict(lines, complaints_about(self.part, everything, is_whole))
