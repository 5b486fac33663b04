"""Puts the tools on the PATH, and installs those that are missing."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from harness.expectations import not_checked
from harness.process import run
from harness.project import ROOT

TOOLS = ROOT / "target/check-packaging"
# cargo-deb is built from source, which takes long on a busy machine.
INSTALL_SECONDS = 7200


def provide(program: str, install: Callable[[Path], object], needed_for: str) -> bool:
    """`install` puts the program into bin/ of the directory that it gets."""
    prefix = TOOLS / program
    os.environ["PATH"] += f":{prefix}/bin"
    try:
        if not shutil.which(program):
            TOOLS.mkdir(parents=True, exist_ok=True)
            install(prefix)
    except (OSError, subprocess.SubprocessError) as error:
        not_checked(needed_for, f"{program} cannot be installed: {error}")
        return False
    return True


def provide_promtool() -> bool:
    # conda-forge's Prometheus lacks promtool. Installing Debian's would start a server.
    def install(prefix: Path) -> None:
        with tempfile.TemporaryDirectory() as name:
            directory = Path(name)
            try:
                run("apt-get", "download", "prometheus", cwd=directory, seconds=INSTALL_SECONDS)
            except subprocess.SubprocessError:
                run("apt-get", "update", seconds=INSTALL_SECONDS)
                run("apt-get", "download", "prometheus", cwd=directory, seconds=INSTALL_SECONDS)
            run("dpkg-deb", "--extract", next(directory.glob("*.deb")), directory, seconds=INSTALL_SECONDS)
            run("install", "-D", directory / "usr/bin/promtool", prefix / "bin/promtool")

    return provide("promtool", install, "the alert rules and the dashboard's queries")


def provide_helm() -> bool:
    def install(prefix: Path) -> None:
        create = ["micromamba", "create", "--yes", "--quiet", "--channel", "conda-forge"]
        run(*create, "--prefix", prefix, "kubernetes-helm", seconds=INSTALL_SECONDS)

    return provide("helm", install, "the Helm chart")


def provide_cargo_deb() -> bool:
    # Not optimized, which would take longer than its few runs.
    def install(prefix: Path) -> None:
        cargo = ["cargo", "install", "cargo-deb", "--locked", "--debug", "--no-default-features"]
        cargo += ["--config=profile.dev.debug=false", "--config=profile.dev.codegen-units=1"]
        run(*cargo, "--root", prefix, cwd=Path("/"), seconds=INSTALL_SECONDS)

    return provide("cargo-deb", install, "the Debian packages")
