"""What the parts share."""

import contextlib
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.foreign_suites import Result, results_in, rows_in, run_pytest, surprises
from harness.project import ROOT
from harness.server import Server, serving

FILES = ROOT / "tests/redis-module-clients"
PLUGINS = Path(__file__).parent / "plugins"
RUN_SECS = 1200


@dataclass(frozen=True)
class Trial:
    """The server under test, and what the command line says about all parts."""

    server: Path
    options: Sequence[str]
    match: str
    test_secs: int
    logs: Path

    @contextlib.contextmanager
    def serving(self) -> Iterator[Server]:
        """An empty server, which must not crash."""
        with (
            tempfile.TemporaryDirectory(prefix="redis-module-clients.") as work,
            serving(self.server, Path(work), *self.options) as server,
        ):
            yield server

    def pytest(
        self, name: str, folder: Path, server: Server, arguments: Sequence[str], variables: Mapping[str, str]
    ) -> list[Result]:
        log = self.logs / f"{name}.log"
        report = server.directory / "report.xml"
        print(f"== {name} ({log})", flush=True)
        arguments = [*arguments, "-k", self.match, f"--timeout={self.test_secs}", "-p", "watchdog_of_server"]
        variables = {**variables, "PYTHONPATH": f"{PLUGINS}:{ROOT}/scripts", "SERVER_PORT": str(server.port)}
        run_pytest(folder, arguments, report, log, RUN_SECS, variables)
        return results_in(report, name_of)


@dataclass(frozen=True)
class Verdict:
    """The lines of a part for the summary, and what is wrong."""

    lines: list[str]
    complaints: list[str]


def name_of(module_and_class: str, case: str) -> str:
    """Words: the folder if it is that of asyncio, the file, the class if there is one, and the test."""
    places = [place for place in module_and_class.split(".") if place not in ("tests", "integration")]
    return " ".join([*places, case.replace(" ", "_")])


def covers(entry: str, test: str) -> bool:
    """Each word of the entry is a word of the test, with or without its parameters, or with `!` is none."""
    words = {*test.split(), *re.sub(r"\[.*\]", "", test).split()}
    return all((word.removeprefix("!") in words) != word.startswith("!") for word in entry.split())


def complaints_about(part: str, results: Sequence[Result], is_whole: bool) -> list[str]:
    allowed = {test: reason for test, reason in rows_in(FILES / f"allowed/{part}.txt", "TEST", "REASON")}
    return surprises(results, allowed, covers, is_whole)
