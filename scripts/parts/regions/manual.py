"""Runs the examples of the manual as they are written."""

import itertools
import re
import shlex
import time
from collections.abc import Sequence

from harness.expectations import Failed, Refused, expect
from harness.manual import block_under, with_ports
from harness.process import run
from harness.project import ROOT
from harness.server import Server, free_port

from .network import Host
from .sites import Region, Single
from .world import World, join, paused, sync, wait_until_equal, wait_until_settled

PAGE = ROOT / "docs/regions.md"
RULES = ROOT / "docs/regions-rules.md"
TIMELINE = re.compile(r"^\| eu \| us \|\n\|---\|---\|\n((?:\|.*\n)+)", re.MULTILINE)
SYNC = "| *sync* | *sync* |\n"
STEP = re.compile(r"`([^`]+)`(?: → `([^`]+)`)?")
SLEEP = re.compile(r"\*(\d+) ms pass\*")


def shown(reply: object) -> str:
    if isinstance(reply, list):
        return " ".join(map(shown, reply))
    return reply.decode() if isinstance(reply, bytes) else "nil"


def run_cell(region: Region, cell: str) -> None:
    if sleep := SLEEP.fullmatch(cell):
        time.sleep(int(sleep[1]) / 1000)
        return
    step = STEP.fullmatch(cell)
    if not step:
        raise Failed(f"{cell} is no step of a timeline")
    try:
        reply = shown(region.ask(*shlex.split(step[1])))
    except Refused as error:
        expect(error.code == step[2], f"{cell} in {region}: {error}")
        return
    if step[1].startswith("SMEMBERS"):
        reply = " ".join(sorted(reply.split()))
    pattern = re.escape(step[2] or reply).replace("…", r"\d+")
    expect(re.fullmatch(pattern, reply), f"{cell} in {region}: the reply is {reply}")
    # The next write has a later time.
    time.sleep(0.003)


def run_rows(regions: Sequence[Region], rows: str) -> None:
    for row in rows.splitlines():
        for region, cell in zip(regions, row.split("|")[1:-1], strict=True):
            if cell.strip():
                run_cell(region, cell.strip())


def run_timelines(world: World, settles: bool) -> None:
    """The timelines have different keys, so they share their syncs."""
    options = () if settles else ("--region-settle-time", "600000")
    regions = [world.single(name, *options) for name in ("eu", "us")]
    join(*regions)
    text = RULES.read_text()
    tables = [table.split(SYNC) for table in TIMELINE.findall(text)]
    expect(0 < sum(len(table) - 1 for table in tables) == text.count("| *sync* |"), "a timeline has another form")
    for stage in itertools.zip_longest(*tables, fillvalue=""):
        with paused(*regions):
            run_rows(regions, "".join(stage))
        # A merge may cause a repair, which must travel too.
        sync(*regions)
        wait_until_equal(*regions)
        if settles:
            wait_until_settled(*regions)


def timelines(world: World) -> None:
    """Each timeline of docs/regions-rules.md."""
    run_timelines(world, settles=False)


def settled_timelines(world: World) -> None:
    """The same, but all metadata is dropped at each sync."""
    run_timelines(world, settles=True)


def demonstration(world: World) -> None:
    """The first section of docs/regions.md."""
    ports = {7000: free_port(), 7001: free_port()}
    starts = with_ports(block_under(PAGE, "Try it on one machine"), ports)
    for name, port in re.findall(
        r"^ferrokit-server --region (\w+) --port (\d+) --dir \1 --logfile log &$", starts, re.MULTILINE
    ):
        world.started(Single(name, Host(), [Server(world.program, world.work / name, int(port), ["--region", name])]))
    section = with_ports(PAGE.read_text().split("\n## ")[1], ports)
    steps = re.findall(r"^\$ redis-cli (.*)\n((?:[^$`].*\n)*)", section, re.MULTILINE)
    expect(steps and len(world.regions) == len(ports), "the demonstration has another form")
    for words, expected in steps:
        output = run("redis-cli", "--no-raw", *shlex.split(words))
        expect(output == expected, f"redis-cli {words} prints {output!r} instead of {expected!r}")


SCENARIOS = [settled_timelines, timelines, demonstration]
