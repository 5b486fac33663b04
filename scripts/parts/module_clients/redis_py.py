"""The tests of redis-py for JSON, search, time series, vector sets and the probabilistic types."""

import dataclasses
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.foreign_suites import PIP, Result, installed, print_tally, tally, unpacking
from parts.cluster_clients.redis_py import PACKAGE, PYTEST

from .common import FILES, Trial, Verdict, complaints_about

# Left to itself, redis-py speaks RESP3, and turns the replies into those of RESP2 with parsers of their own.
PROTOCOLS = {"2": "RESP2", "3": "RESP3", "default": "default"}


@dataclass(frozen=True)
class Part:
    file: str
    # The version of the server that sets the yardstick.
    version: str


PARTS = {
    "json": Part("test_json.py", "7.4.7"),
    "probabilistic": Part("test_bloom.py", "7.4.7"),
    "search": Part("test_search.py", "7.4.7"),
    "timeseries": Part("test_timeseries.py", "7.4.7"),
    "vector-sets": Part("test_vsets.py", "8.8.0"),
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
    only_yardstick: bool

    def results(self, trial: Trial, protocol: str) -> list[Result]:
        part = PARTS[self.part]
        label = PROTOCOLS[protocol]
        arguments = [f"tests/{part.file}", "-p", "gates_of_redis_py", f"--yardstick={part.version}"]
        arguments += ["--only-yardstick"] if self.only_yardstick else [f"tests/test_asyncio/{part.file}"]
        arguments += [f"--protocol={protocol}"] if protocol != "default" else []
        with trial.serving() as server:
            arguments += [f"--redis-url=redis://{server}/0", f"--redis-mod-url=redis://{server}/0"]
            results = trial.pytest(f"{self.part}-{label}", self.folder, server, arguments, {})
        print_tally(results)
        return [dataclasses.replace(result, test=f"{label} {result.test}") for result in results]

    def run(self, trial: Trial) -> Verdict:
        lines = []
        everything = []
        for protocol in self.protocols:
            results = self.results(trial, protocol)
            yardstick = [result for result in results if "yardstick" in result.properties]
            line = f"{self.part} {PROTOCOLS[protocol]}: yardstick {tally(yardstick)}"
            lines.append(line if self.only_yardstick else f"{line}; all {tally(results)}")
            everything += results
        is_whole = not trial.match and not self.only_yardstick and set(self.protocols) == set(PROTOCOLS)
        return Verdict(lines, complaints_about(self.part, everything, is_whole))
