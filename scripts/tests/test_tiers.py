"""Runs .ci/run and check-tiers in a checkout whose steps only print."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MAKEFILE = """
.PHONY: build
build:
\t@echo building
test: build
\techo testing
ring:
\t@echo 'test other ... SKIPPED: ring::reads; no ring' >&2
wrong build-features:
\t@false
"""
TIERS = """
ci build test
ci ring
thorough/first build-features ring
thorough/second wrong test
"""


class Tiers(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for folder in (".ci", "scripts/harness"):
            shutil.copytree(ROOT / folder, self.root / folder)
        shutil.copy(ROOT / "scripts/check-tiers", self.root / "scripts")
        for name, text in {"Makefile": MAKEFILE, ".ci/tiers": TIERS, "README.md": "echo testing"}.items():
            (self.root / name).write_text(text)
        for name in (".ci/install", "cargo"):
            (self.root / name).write_text("#!/bin/sh\n")
            (self.root / name).chmod(0o755)

    def output(self, command: str, status: int) -> str:
        variables = {"PATH": f"{self.root}:{os.environ['PATH']}"}
        ended = subprocess.run(command.split(), cwd=self.root, env=variables, capture_output=True, check=False)
        text = (ended.stdout + ended.stderr).decode()
        self.assertEqual(ended.returncode, status, text)
        return text

    def test_the_table_names_what_was_skipped(self) -> None:
        steps, table = self.output(".ci/run", 0).split(" s in all")
        self.assertEqual(steps.count("building"), 1)
        self.assertRegex(table, r"test +ok .*\nring +skips .*\n +SKIPPED: ring::reads; no ring\n")

    def test_only_a_failed_build_ends_a_part(self) -> None:
        _, table = self.output(".ci/run --thorough", 1).split(" s in all")
        self.assertRegex(table, r"(?s)build-features +FAILED.*ring +NOT RUN.*wrong +FAILED.*test +ok")

    def test_parts_and_steps_are_chosen_by_name(self) -> None:
        self.assertNotIn("build-features", self.output(".ci/run --thorough second", 1))
        self.assertIn("first second", self.output(".ci/run --thorough third", 2))
        self.assertIn("testing", self.output(".ci/run wrong test", 1))

    def test_a_step_outside_the_tiers_is_found(self) -> None:
        self.output("scripts/check-tiers", 0)
        (self.root / "Makefile").write_text(MAKEFILE + "kill9:\n")
        self.assertIn("kill9 is in no tier", self.output("scripts/check-tiers", 1))

    def test_another_test_command_is_found(self) -> None:
        (self.root / "README.md").write_text("echo testing more")
        self.assertIn("no line of the README", self.output("scripts/check-tiers", 1))
