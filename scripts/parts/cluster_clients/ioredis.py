"""The tests of ioredis that need a real cluster. Its other tests of clusters talk to mocks."""

import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from harness.expectations import Failed
from harness.foreign_suites import installed, results_in
from harness.process import ENVIRONMENT

from . import common, outcomes

REPOSITORY = "https://github.com/redis/ioredis"
COMMIT = common.FILES / "ioredis.txt"
NEEDED = ["lib", "test", "package.json", "package-lock.json", "tsconfig.json"]
# The tests name them. They are free, as the tests have a network namespace of their own.
PORTS = range(3000, 3006)
SUITE_SECS = 600


def install(repository: str) -> Path:
    # The package on npm has no tests.
    return installed(
        common.CACHE / "ioredis",
        [COMMIT],
        ["git", "clone", "--quiet", "--no-checkout", "--", repository, "source"],
        ["git", "-C", "source", "checkout", "--quiet", COMMIT.read_text().strip(), "--", *NEEDED],
        [*common.npm_ci(), "--prefix", "source"],
    )


def name_of(group: str, test: str) -> str:
    """Without the protocol, under each of which a group runs."""
    return re.sub(r" \(RESP[^)]*\)", "", f"{group}: {test}")


@dataclass(frozen=True)
class Suite:
    folder: Path

    def run(self, trial: common.Trial) -> None:
        report = trial.work / "report.xml"
        log = self.folder / "mocha.log"
        command = ["node_modules/.bin/mocha", "test/cluster/**/*.ts"]
        command += ["--reporter", "xunit", "--reporter-option", f"output={report}"]
        environment = ENVIRONMENT | {"TS_NODE_TRANSPILE_ONLY": "true", "NODE_ENV": "test"}
        with trial.cluster(ports=PORTS), log.open("w") as output:
            subprocess.run(
                command,
                cwd=self.folder / "source",
                env=environment,
                stdout=output,
                stderr=output,
                timeout=SUITE_SECS,
                check=False,
            )
        if not report.exists():
            raise Failed(f"mocha has written no report; see {log}")
        outcomes.judge("ioredis", results_in(report, name_of), log, is_whole=True)
