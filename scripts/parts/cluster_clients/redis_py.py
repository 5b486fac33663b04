"""The cluster tests of redis-py."""

import sys
from dataclasses import dataclass
from pathlib import Path

from harness.foreign_suites import PIP, installed, results_in, run_pytest, unpacking

from . import common, outcomes

FILES = [
    "test_cluster.py",
    "test_cluster_transaction.py",
    "test_pubsub.py",
    "test_asyncio/test_cluster.py",
    "test_asyncio/test_cluster_transaction.py",
    "test_asyncio/test_pubsub.py",
]
# Tests with a "fixed client" talk to mocks. The others need modules, certificates, or a server without a cluster.
MARKS = "not fixed_client and not redismod and not ssl and not onlynoncluster"
# Some tests name them. They are free, as the tests have a network namespace of their own.
PORTS = range(16379, 16385)
FILE_SECS = 1200
PYTEST = common.FILES / "pytest.txt"
PACKAGE = common.FILES / "redis-py.txt"


def install() -> Path:
    return installed(
        common.CACHE / "redis-py",
        [PYTEST, PACKAGE],
        [sys.executable, "-m", "venv", "."],
        [*PIP, "install", "--requirement", PYTEST.name],
        *unpacking("redis", PACKAGE),
        # The list of allowed failures covers the tests that ask for up to 8.0.
        [
            "sed",
            "-i",
            's/REDIS_INFO\\["version"\\] = version/REDIS_INFO["version"] = "8.0.0"/',
            "source/tests/conftest.py",
        ],
    )


def name_of(module_and_class: str, case: str) -> str:
    """Without the parameters, which have results of their own."""
    test = case.partition("[")[0]
    owner = module_and_class.rpartition(".")[2]
    return f"{owner}::{test}" if owner.startswith("Test") else test


@dataclass(frozen=True)
class Suite:
    folder: Path
    file: str
    match: str

    @property
    def log(self) -> Path:
        return self.folder / (self.file.replace("/", ".") + ".log")

    def run(self, trial: common.Trial) -> None:
        report = trial.work / "report.xml"
        with trial.cluster("--enable-debug-command", "yes", ports=PORTS) as cluster:
            url = f"redis://{cluster.members[0]}/0"
            arguments = [
                f"tests/{self.file}",
                "-m",
                MARKS,
                "-k",
                self.match,
                f"--redis-url={url}",
                f"--redis-mod-url={url}",
            ]
            run_pytest(self.folder, arguments, report, self.log, FILE_SECS, {})
        outcomes.judge(self.file, results_in(report, name_of), self.log, is_whole=not self.match)
