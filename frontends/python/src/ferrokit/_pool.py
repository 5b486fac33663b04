"""Chooses the node that gets the calls."""

import contextlib
import threading
import weakref

import grpc

from . import _wire as wire
from ._addresses import Addresses, Candidate
from ._connection import Connection
from ._errors import FerrokitError, InvalidArgumentError, UnavailableError, UnreachableError
from ._failure import Failure
from ._link import Link
from ._options import Options
from ._search import attempts
from ._timing import Deadline

# A learned address may be out of the client's reach, so a search waits only briefly for it.
_LEARNED_ADDRESS_SECONDS = 2.0
# A node names the members from memory, and the client can work without them.
_MEMBERS_SECONDS = 2.0


class Pool:
    """Keeps to one node until it fails, then turns to the next address of the same store."""

    def __init__(self, addresses: list[str], options: Options) -> None:
        self.options = options
        self.limits = wire.Limits()
        self.addresses = Addresses(addresses)
        # One thread searches, and the others wait for its result. It guards the next three.
        self._search_lock = threading.Lock()
        self._follows_members = False
        self._store_id: bytes | None = None
        self._first_address: str | None = None
        # Never held during a call. It guards the rest.
        self._lock = threading.Lock()
        self._current: Link | None = None
        self._links_in_use: weakref.WeakSet[Link] = weakref.WeakSet()
        self._closed = threading.Event()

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

    def note_failure(self, link: Link, failure: Failure) -> None:
        """Sends no more calls to a node in trouble. Those of other threads may get answers."""
        if failure.is_referral or failure.is_timeout:
            self.addresses.set_aside(link.address)
        with self._lock:
            if failure.needs_reconnect and self._current is link:
                self._current = None

    def review_members(self) -> None:
        """Learns of joins and removals, and leaves a node that has failed."""
        deadline = Deadline(self.options.timeout)
        link = self.link(deadline)
        self._learn_members(link, deadline)
        # A removed node still names members, but hears of no further changes.
        try:
            link.connection.status(self.options.request_timeout)
        except grpc.RpcError as rpc_error:
            self.note_failure(link, Failure.of(rpc_error))

    def close(self) -> None:
        with self._lock:
            self._closed.set()
            self._current = None
            links = list(self._links_in_use)
        for link in links:
            link.close()

    def _current_link(self) -> Link | None:
        with self._lock:
            if self._closed.is_set():
                raise InvalidArgumentError("the client is closed")
            return self._current

    def _search(self, deadline: Deadline) -> Link:
        candidates = self.addresses.candidates()
        # A silent address must leave time for the others.
        given = sum(not candidate.is_learned for candidate in candidates)
        share = self.options.timeout / min(len(candidates), given + 1)
        errors: dict[Candidate, FerrokitError] = {}
        for candidate, attempt in attempts(candidates, lambda it: self._open(it, share, deadline)):
            try:
                link = attempt.result()
                self._check_store(link, candidate)
            except FerrokitError as error:
                errors[candidate] = error
                continue
            self._choose(link)
            if self.options.learns_members and self._learn_members(link, deadline):
                self._follow_members()
            return link
        raise _combine(errors, is_first_search=self._store_id is None)

    def _open(self, candidate: Candidate, share: float, deadline: Deadline) -> Link:
        self.addresses.note_attempt(candidate.address)
        timeout = min(share, self.options.request_timeout, deadline.seconds_left())
        if candidate.is_learned:
            timeout = min(timeout, _LEARNED_ADDRESS_SECONDS)
        try:
            return Link(candidate.address, self.options, timeout)
        except grpc.RpcError as rpc_error:
            failure = Failure.of(rpc_error)
            if failure.is_referral and self.options.learns_members:
                self._ask_for_others(candidate.address, deadline)
            raise failure.error from rpc_error

    def _check_store(self, link: Link, candidate: Candidate) -> None:
        if link.store_id == self._store_id:
            return
        if self._store_id is None:
            self._first_address = link.address
        elif link.address != self._first_address or candidate.is_learned:
            link.close()
            raise UnavailableError("the node has another store")
        # An operator may replace the store at the first address, for example from a backup.
        self._store_id = link.store_id
        self.addresses.forget_members()

    def _ask_for_others(self, address: str, deadline: Deadline) -> None:
        """A node that serves no data may still name those that do."""
        connection = Connection(address, self.options)
        with contextlib.closing(connection), contextlib.suppress(grpc.RpcError):
            answer = connection.members(self._members_timeout(deadline))
            self.addresses.learn(answer.addresses, version=None)

    def _learn_members(self, link: Link, deadline: Deadline) -> bool:
        """Returns False for a node that belongs to no cluster."""
        try:
            answer = link.connection.members(self._members_timeout(deadline))
        except grpc.RpcError as rpc_error:
            return rpc_error.code() != grpc.StatusCode.UNIMPLEMENTED
        self.addresses.learn(answer.addresses, answer.version)
        return True

    def _members_timeout(self, deadline: Deadline) -> float:
        return min(_MEMBERS_SECONDS, self.options.request_timeout, deadline.seconds_left() / 2)

    def _follow_members(self) -> None:
        if not self._follows_members:
            self._follows_members = True
            arguments = (weakref.ref(self), self._closed, self.options.members_period)
            thread = threading.Thread(target=_review, args=arguments, name="ferrokit-members")
            thread.daemon = True
            thread.start()

    def _choose(self, link: Link) -> None:
        with self._lock:
            if self._closed.is_set():
                link.close()
                raise InvalidArgumentError("the client is closed")
            self._current = link
            self._links_in_use.add(link)
            self.limits = link.limits


def _review(reference: weakref.ref[Pool], closed: threading.Event, period: float) -> None:
    """Runs until the client is closed or dropped."""
    while not closed.wait(period) and (pool := reference()):
        # The program learns of a lasting failure from its own calls.
        with contextlib.suppress(FerrokitError):
            pool.review_members()
        del pool


def _combine(errors: dict[Candidate, FerrokitError], is_first_search: bool) -> FerrokitError:
    """One error for all addresses, of the kind that gives the most hope for those of the URL."""
    message = "; ".join(f"{it.address}: {error}" for it, error in errors.items())
    kinds = [type(error) for it, error in errors.items() if not it.is_learned]
    if UnavailableError in kinds:
        return UnavailableError(message)
    refusals = [kind for kind in kinds if kind is not UnreachableError]
    # At the start, a node's refusal says more than an address that is down. Later that address
    # may be one that has served this client, and that comes back.
    if not refusals or (UnreachableError in kinds and not is_first_search):
        return UnreachableError(message)
    return refusals[0](message)
