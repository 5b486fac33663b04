"""The addresses of the URL and of the cluster's members, and the order in which they are tried."""

import random
import threading
import time
from collections.abc import Iterable
from typing import NamedTuple

from ._options import parse_address

# How long an address stays behind the others.
_SET_ASIDE_SECONDS = 30.0
# Learned addresses may all be out of reach, and must not keep a search from ending.
_LEARNED_PER_SEARCH = 3

_random = random.SystemRandom()


class Candidate(NamedTuple):
    address: str
    is_learned: bool
    """The cluster has named it, and the URL does not."""


class Addresses:
    """Threads may share it."""

    def __init__(self, given: list[str]) -> None:
        self._lock = threading.Lock()
        # It begins with the address after the last that was tried.
        self._given = given
        self._members: set[str] = set()
        self._version = 0
        self._set_aside_at: dict[str, float] = {}

    def candidates(self) -> list[Candidate]:
        """Those of the URL, then learned ones, then those set aside, the latest last."""
        with self._lock:
            oldest = time.monotonic() - _SET_ASIDE_SECONDS
            aside = {address: at for address, at in self._set_aside_at.items() if at > oldest}
            self._set_aside_at = aside
            learned = list(self._members.difference(self._given))
            # The clients of a failed node must not all turn to the same other one.
            _random.shuffle(learned)
            learned.sort(key=lambda address: aside.get(address, oldest))
            chosen = self._given + learned[:_LEARNED_PER_SEARCH]
            chosen.sort(key=lambda address: aside.get(address, oldest))
            return [Candidate(address, address not in self._given) for address in chosen]

    def note_attempt(self, address: str) -> None:
        """Lets the next search begin with another address of the same kind."""
        with self._lock:
            if address in self._given:
                after = self._given.index(address) + 1
                self._given = self._given[after:] + self._given[:after]
            else:
                self._set_aside_at[address] = time.monotonic()

    def set_aside(self, address: str) -> None:
        """A node without a majority still answers a search, which would not pass it over."""
        with self._lock:
            self._set_aside_at[address] = time.monotonic()

    def members(self) -> list[str]:
        with self._lock:
            return sorted(self._members)

    def learn(self, addresses: Iterable[str], version: int | None) -> None:
        """A list that is older than the known one, or has no version, takes no member away."""
        named = set(filter(None, map(parse_address, addresses)))
        with self._lock:
            if named and version is not None and version >= self._version:
                self._version = version
                self._members.clear()
            self._members |= named

    def forget_members(self) -> None:
        with self._lock:
            self._version = 0
            self._members.clear()
