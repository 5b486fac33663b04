"""Loads that run on other threads."""

import contextlib
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass

from harness.expectations import Refused, expect, wait_until
from harness.loads import repeating

from .client import Client, InDoubt, NotRun
from .commands import EXPECTED_ERRORS, TAGS, random_requests
from .sites import Region

# A debug build must keep up.
PAUSE_SECS = 0.02


@dataclass
class Tally:
    """The acknowledged writes of a load."""

    count: int = 0

    def advance(self, more: int = 50) -> None:
        goal = self.count + more
        wait_until(lambda: self.count >= goal, f"the load has made {more} further writes")


@contextlib.contextmanager
def counting(region: Region) -> Iterator[Tally]:
    """Increments the key `counter`. No request may fail."""
    tally = Tally()

    def step() -> None:
        connection.ask("INCR", "counter")
        tally.count += 1
        time.sleep(PAUSE_SECS)

    with region.primary_of("counter").connect() as connection, repeating(step):
        yield tally


@contextlib.contextmanager
def scribbling(region: Region, seeds: random.Random, prefix: str = "") -> Iterator[Tally]:
    """Sends random commands of all types, also while servers fail."""
    dice = random.Random(seeds.random())
    tally = Tally()

    def step() -> None:
        stem = prefix + dice.choice(TAGS)
        requests = random_requests(dice, stem)
        with contextlib.suppress(NotRun, InDoubt):
            last = client.send(stem, requests)[-1]
            errors = [str(it) for it in (last if isinstance(last, list) else [last]) if isinstance(it, Refused)]
            expect(all(map(EXPECTED_ERRORS.search, errors)), f"{requests} in {region}: {errors}")
            tally.count += not errors
        client.rest(PAUSE_SECS)

    with contextlib.closing(Client(region)) as client, repeating(step):
        yield tally
