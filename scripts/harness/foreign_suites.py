"""Installs and runs the test suites of clients, and judges their reports. Exactly the tests on a list may fail."""

import collections
import fcntl
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from .expectations import Failed
from .process import ENVIRONMENT

ISOLATED = "FOREIGN_SUITES_ISOLATED"
PIP = ["bin/python", "-m", "pip", "--quiet", "--disable-pip-version-check"]
# A test whose reason begins so may also pass.
RACE = "a race:"

# The name of a test, from the class and the name of a case in a JUnit report.
Naming = Callable[[str, str], str]
# Whether an entry of a list stands for a test.
Covering = Callable[[str, str], bool]


def installed(folder: Path, pins: Sequence[Path], *commands: Sequence[str]) -> Path:
    """The folder in which the commands have installed what the files `pins` list."""
    stamp = folder / "installed"
    wanted = "".join(pin.read_text() for pin in pins)
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        # Several runs may share the folder.
        fcntl.flock(lock, fcntl.LOCK_EX)
        if stamp.exists() and stamp.read_text() == wanted:
            return folder
        for tool in {command[0] for command in commands if "/" not in command[0]}:
            if not shutil.which(tool):
                raise Failed(f"needs {tool}")
        print(f"installing into {folder}", flush=True)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        for pin in pins:
            shutil.copy(pin, folder)
        for command in commands:
            if subprocess.run(command, cwd=folder, check=False).returncode != 0:
                raise Failed(f"{' '.join(command)} has failed")
        stamp.write_text(wanted)
    return folder


def conda_creation(prefix: Path, pin: Path) -> list[str]:
    """The command that installs packages of conda-forge."""
    return ["micromamba", "create", "-y", "-q", "-p", str(prefix), "-c", "conda-forge", "--file", pin.name]


def unpacking(package: str, pin: Path) -> list[list[str]]:
    """The commands that put the sdist of a package into the folder `source`. Only the sdist has the tests."""
    return [
        [*PIP, "download", "--no-deps", "--no-binary", package, "--requirement", pin.name],
        ["sh", "-c", f"mkdir source && tar -xf {package}-*.tar.gz -C source --strip-components 1"],
    ]


def exit_on_signals() -> None:
    """By an exception, so that no process stays behind."""
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))


def isolate(server: Path) -> bool:
    """Starts this script again in a network namespace that has only loopback. True in there, false if there can be none."""
    if ISOLATED in os.environ:
        return True
    # Who is not root needs a user namespace, too.
    for flags in "-n", "-rn":
        probe = subprocess.run(["sh", "-c", f"unshare {flags} ip link set lo up"], capture_output=True, check=False)
        if probe.returncode == 0:
            launcher = ["unshare", flags, "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
            command = [*launcher, sys.executable, *sys.argv, "--server", str(server)]
            os.execvpe(command[0], command, os.environ | {ISOLATED: "1"})
    return False


def run_pytest(
    folder: Path, arguments: Sequence[str], report: Path, log: Path, seconds: int, variables: Mapping[str, str]
) -> None:
    """Runs tests of the sdist in `folder`, and leaves a JUnit report."""
    command = [str(folder / "bin/python"), "-m", "pytest", "-v", "--tb=short", "-p", "no:cacheprovider"]
    command += [f"--junit-xml={report}", *arguments]
    # With RE_CLUSTER the tests of redis-py would turn to another server.
    environment = {name: value for name, value in ENVIRONMENT.items() if not name.startswith(("RE_", "PYTEST"))}
    environment.update(variables)
    with log.open("w") as output:
        ran = subprocess.run(
            command, cwd=folder / "source", env=environment, stdout=output, stderr=output, timeout=seconds, check=False
        )
    # 1 means that tests have failed, and 5 that none was selected.
    if ran.returncode not in (0, 1, 5) or not report.exists():
        last_lines = log.read_text(errors="replace").splitlines()[-3:]
        raise Failed("\n".join([f"pytest has ended with {ran.returncode}; see {log}", *last_lines]))


@dataclass(frozen=True)
class Result:
    test: str
    outcome: str
    message: str
    properties: dict[str, str]


def parse(case: ElementTree.Element, naming: Naming) -> Result:
    test = naming(case.attrib["classname"], case.attrib["name"])
    properties = {entry.attrib["name"]: entry.attrib["value"] for entry in case.iter("property")}
    for tag, outcome in ("failure", "failed"), ("error", "failed"), ("skipped", "skipped"):
        detail = case.find(tag)
        if detail is not None:
            message = detail.get("message") or detail.text or ""
            return Result(test, outcome, message.partition("\n")[0], properties)
    return Result(test, "passed", "", properties)


def results_in(report: Path, naming: Naming) -> list[Result]:
    return [parse(case, naming) for case in ElementTree.parse(report).iter("testcase")]


def rows_in(file: Path, *columns: str) -> list[list[str]]:
    """The lines of a list, without its comments."""
    lines = [line for line in file.read_text().splitlines() if line and not line.startswith("#")]
    for line in lines:
        if len(line.split(" | ")) != len(columns):
            raise Failed(f"{file.name} has a line that is not {' | '.join(columns)}: {line}")
    return [line.split(" | ") for line in lines]


def tally(results: Sequence[Result]) -> str:
    counts = collections.Counter(result.outcome for result in results)
    return f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped"


def print_tally(results: Sequence[Result]) -> None:
    print(f"  {tally(results)}", flush=True)
    skips = collections.Counter(result.message for result in results if result.outcome == "skipped")
    for reason, count in skips.most_common():
        print(f"    {count} skipped: {reason}")


def surprises(results: Sequence[Result], allowed: Mapping[str, str], covers: Covering, is_whole: bool) -> list[str]:
    """How the results differ from `allowed`, which has a reason for each entry."""
    found = []
    unused = set(allowed)
    for result in results:
        entries = [entry for entry in allowed if covers(entry, result.test)]
        if result.outcome != "skipped":
            unused.difference_update(entries)
        if result.outcome == "failed" and not entries:
            found.append(f"{result.test} fails: {result.message[:200]}")
        if result.outcome == "passed" and not all(allowed[entry].startswith(RACE) for entry in entries):
            found.append(f"{result.test} is listed, but has passed")
    if is_whole:
        found += [f"{entry} is listed, but has not run" for entry in sorted(unused)]
    if not any(result.outcome == "passed" for result in results) and (is_whole or not results):
        found.append("no test has passed")
    return found
