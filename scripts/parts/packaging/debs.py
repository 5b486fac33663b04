"""Builds the Debian packages, and installs, runs, upgrades and purges them.

There is no systemd. `Unit` starts a service as its file says, and a `systemctl` that only takes
notes shows what the scripts of a package ask for.
"""

import os
import shlex
import shutil
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

from harness.connection import Connection
from harness.expectations import PATIENCE_SECS, expect, not_checked, passed
from harness.process import run
from harness.project import ROOT

from . import sandbox

CONFIGURATIONS = {
    "ferrokit-server": Path("/etc/ferrokit/ferrokit-server.conf"),
    "ferrokit-node": Path("/etc/ferrokit/ferrokit-node.toml"),
}
# In the range of DynamicUser.
USER = 61234
REQUESTS = Path("/run/systemctl.log")
OWN_LINE = "# A line of the operator.\n"


def build(server: Path, node: Path, work: Path) -> None:
    # The compression within a cargo-deb that is not optimized takes minutes.
    quickly = ["--compress-system", "--compress-type", "gz", "--fast"]
    for package, binary in zip(CONFIGURATIONS, (server, node), strict=True):
        command = [str(ROOT / "packaging/build-deb"), package, "--binary", str(binary), "--"]
        for revision in ("1", "2"):
            output = work / f"{package}-{revision}.deb"
            run(*command, *quickly, "--deb-revision", revision, "--output", output, seconds=900)
    passed("building the packages")


class Unit:
    def __init__(self, package: str) -> None:
        self.file = Path(f"/usr/lib/systemd/system/{package}.service")
        lines = [line for line in self.file.read_text().splitlines() if not line.startswith("#")]
        self.settings = dict(line.split("=", 1) for line in lines if "=" in line)
        self.state = Path("/var/lib") / self.settings["StateDirectory"]

    def run(self, use: Callable[[], None]) -> None:
        """Starts the service, waits until it says that it is ready, uses it, and stops it."""
        self.state.mkdir(int(self.settings["StateDirectoryMode"], 8), exist_ok=True)
        os.chown(self.state, USER, USER)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind("\0notify")
            manager.settimeout(PATIENCE_SECS)
            with subprocess.Popen(
                [*sandbox.as_user(USER), *shlex.split(self.settings["ExecStart"])],
                cwd=self.settings["WorkingDirectory"].replace("%S", "/var/lib"),
                env={"NOTIFY_SOCKET": "@notify", "PATH": "/usr/bin:/bin"},
                umask=int(self.settings["UMask"], 8),
                stderr=subprocess.PIPE,
                text=True,
            ) as service:
                try:
                    while b"READY=1" not in manager.recv(4096):
                        pass
                    reload = self.settings["ExecReload"].replace("$MAINPID", str(service.pid))
                    run(*shlex.split(reload))
                    use()
                finally:
                    service.terminate()
                    _, log = service.communicate(timeout=PATIENCE_SECS)
                    expect(service.returncode == 0, f"{self.file.name} has failed:\n{log}")


def write_to_server() -> None:
    with Connection("127.0.0.1", 6379) as connection:
        connection.ask("SET", "key", "kept")


def read_from_server() -> None:
    with Connection("127.0.0.1", 6379) as connection:
        expect(connection.ask("GET", "key") == b"kept", "the server has lost its data")


def write_to_node() -> None:
    run("/usr/bin/ferrokit-node", "cli", "set", "key", "kept")


def read_from_node() -> None:
    value = run("/usr/bin/ferrokit-node", "cli", "get", "key")
    expect(value.strip() == "kept", "the node has lost its data")


def prepare_system() -> None:
    """Makes the sandbox look like a whole Debian with systemd, and without ferrokit."""
    # Images of containers leave out manuals, and forbid restarts.
    shutil.rmtree("/etc/dpkg/dpkg.cfg.d", ignore_errors=True)
    Path("/usr/sbin/policy-rc.d").unlink(missing_ok=True)
    Path("/run/systemd/system").mkdir(parents=True)
    systemctl = Path("/usr/bin/systemctl")
    systemctl.write_text(f'#!/bin/sh\necho "$@" >>{REQUESTS}\n')
    systemctl.chmod(0o755)
    os.environ["PATH"] = "/usr/sbin:/usr/bin:/sbin:/bin"
    for name in [name for name in os.environ if name.startswith("FERROKIT_")]:
        del os.environ[name]
    dpkg("--purge", *CONFIGURATIONS)
    for state in ("/var/lib/ferrokit", "/var/lib/ferrokit-node"):
        shutil.rmtree(state, ignore_errors=True)


def dpkg(*arguments: str | Path) -> str:
    """Returns what was asked of systemd meanwhile."""
    REQUESTS.write_text("")
    run("dpkg", "--no-triggers", *arguments)
    return REQUESTS.read_text()


def check(work: Path) -> None:
    if not (work / "ferrokit-server-1.deb").exists():
        return
    prepare_system()
    requests = dpkg("--install", *work.glob("*-1.deb"))
    expect("daemon-reload" in requests and "start" not in requests, f"it asked for {requests}")
    units = {package: Unit(package) for package in CONFIGURATIONS}
    files = [Path(name) for name in run("dpkg", "--listfiles", *CONFIGURATIONS).split()]
    files = [file for file in files if file.is_file()]
    for package in CONFIGURATIONS:
        expect(Path(f"/usr/share/man/man1/{package}.1.gz") in files, f"{package} has no man page")
        for name in ("alerts.yaml", "dashboard.json"):
            expect(Path(f"/usr/share/{package}/{name}") in files, f"{package} has no {name}")
    if shutil.which("systemd-analyze"):
        run("systemd-analyze", "verify", "--man=no", *(unit.file for unit in units.values()))
    else:
        not_checked("the syntax of the units", "there is no systemd-analyze")
    units["ferrokit-server"].run(write_to_server)
    units["ferrokit-node"].run(write_to_node)
    passed("installing both packages, and starting them as their units say")

    for file in CONFIGURATIONS.values():
        file.write_text(file.read_text() + OWN_LINE)
    requests = dpkg("--install", *work.glob("*-2.deb"))
    for package, file in CONFIGURATIONS.items():
        expect(f"try-restart {package}" in requests, f"{package} is not restarted: {requests}")
        expect(file.read_text().endswith(OWN_LINE), f"the upgrade has replaced {file}")
    units["ferrokit-server"].run(read_from_server)
    units["ferrokit-node"].run(read_from_node)
    passed("an upgrade restarts the services, and keeps configuration and data")

    requests = dpkg("--purge", *CONFIGURATIONS)
    left = [file for file in files if file.exists()]
    left.extend(Path("/etc/systemd/system").glob("**/ferrokit-*"))
    expect(not left, f"the purge has left {left}")
    for package, unit in units.items():
        expect(f"stop {package}" in requests, f"{package} is not stopped: {requests}")
        expect(any(unit.state.iterdir()), f"the purge has removed the data of {package}")
    passed("a purge stops the services, and leaves only the data")
