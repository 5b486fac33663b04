"""Chooses the node that gets the calls."""

import threading
import weakref

import grpc

from . import _wire as wire
from ._errors import FerrokitError, InvalidArgumentError, UnavailableError, UnreachableError
from ._failure import Failure
from ._link import Link
from ._options import Options
from ._timing import Deadline


class Pool:
    """Keeps to one node until it fails, then turns to the next address of the same store."""

    def __init__(self, addresses: list[str], options: Options) -> None:
        self.options = options
        self.limits = wire.Limits()
        self._addresses = addresses
        # One thread searches, and the others wait for its result. It guards the next three.
        self._search_lock = threading.Lock()
        self._next_index = 0
        self._store_id: bytes | None = None
        self._first_address: str | None = None
        # Never held during a call. It guards the rest.
        self._lock = threading.Lock()
        self._current: Link | None = None
        self._links_in_use: weakref.WeakSet[Link] = weakref.WeakSet()
        self._is_closed = False

    def link(self, deadline: Deadline) -> Link:
        """The chosen node. If there is none, each address is tried once."""
        if link := self._current_link():
            return link
        if not self._search_lock.acquire(timeout=deadline.seconds_left()):
            raise UnavailableError("no node answered in time")
        try:
            return self._current_link() or self._search(deadline)
        finally:
            self._search_lock.release()

    def abandon(self, link: Link) -> None:
        """Sends no more calls to a node. Those of other threads may still get their answers."""
        with self._lock:
            if self._current is link:
                self._current = None

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            self._current = None
            links = list(self._links_in_use)
        for link in links:
            link.close()

    def _current_link(self) -> Link | None:
        with self._lock:
            if self._is_closed:
                raise InvalidArgumentError("the client is closed")
            return self._current

    def _search(self, deadline: Deadline) -> Link:
        errors: dict[str, FerrokitError] = {}
        for _ in self._addresses:
            address = self._addresses[self._next_index]
            self._next_index = (self._next_index + 1) % len(self._addresses)
            try:
                link = self._open(address, deadline)
            except grpc.RpcError as rpc_error:
                errors[address] = Failure.of(rpc_error).error
            except UnavailableError as error:
                errors[address] = error
            else:
                return self._choose(link)
        raise _combine(errors, is_first_search=self._store_id is None)

    def _open(self, address: str, deadline: Deadline) -> Link:
        # A silent address must leave time for the others.
        share = self.options.timeout / len(self._addresses)
        timeout = min(share, self.options.request_timeout, deadline.seconds_left())
        link = Link(address, self.options, timeout)
        if self._first_address is None:
            self._first_address = address
        # An operator may replace the store at the first address, for example from a backup.
        if address == self._first_address:
            self._store_id = link.store_id
        if link.store_id != self._store_id:
            link.close()
            raise UnavailableError("the node has another store")
        return link

    def _choose(self, link: Link) -> Link:
        with self._lock:
            if self._is_closed:
                link.close()
                raise InvalidArgumentError("the client is closed")
            self._current = link
            self._links_in_use.add(link)
            self.limits = link.limits
        return link


def _combine(errors: dict[str, FerrokitError], is_first_search: bool) -> FerrokitError:
    """One error for all addresses, of the kind that gives the most hope."""
    message = "; ".join(f"{address}: {error}" for address, error in errors.items())
    kinds = [type(error) for error in errors.values()]
    if UnavailableError in kinds:
        return UnavailableError(message)
    refusals = [kind for kind in kinds if kind is not UnreachableError]
    # At the start, a node's refusal says more than an address that is down. Later that address
    # may be one that has served this client, and that comes back.
    if not refusals or (UnreachableError in kinds and not is_first_search):
        return UnreachableError(message)
    return refusals[0](message)
