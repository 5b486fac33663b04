"""The options of a client, and the addresses in its URL."""

import re
import threading
from dataclasses import dataclass, field

from ._errors import InvalidArgumentError

_SCHEME = "cluster://"
_DEFAULT_PORT = 7420
_ADDRESS = re.compile(r"(?P<host>[\w.-]+|\[[0-9a-fA-F:.]+\])(:(?P<port>\d{1,5}))?", re.ASCII)
# gRPC counts a deadline in nanoseconds of 64 bits, and one that overflows has passed at once.
_LONGEST_TIMEOUT = min(threading.TIMEOUT_MAX, 1e9)


@dataclass(frozen=True)
class Tls:
    """The certificates of a client, in PEM."""

    ca_pem: bytes
    """The authorities that may have signed a node's certificate."""
    certificate_pem: bytes | None = None
    """For mutual TLS: the client's certificate."""
    key_pem: bytes | None = field(default=None, repr=False)
    """For mutual TLS: the key of that certificate."""
    server_name: str | None = None
    """The name in a node's certificate, if it is not the host in the URL."""

    def __post_init__(self) -> None:
        if not isinstance(self.ca_pem, bytes) or b"-----BEGIN" not in self.ca_pem:
            raise InvalidArgumentError("ca_pem must be the bytes of a PEM file")
        if (self.certificate_pem is None) != (self.key_pem is None):
            raise InvalidArgumentError("certificate_pem and key_pem must be given together")


@dataclass(frozen=True)
class Options:
    """The checked arguments of `connect`."""

    token: str | None = field(repr=False)
    tls: Tls | None
    timeout: float
    request_timeout: float
    learns_members: bool
    members_period: float

    def __post_init__(self) -> None:
        for seconds in (self.timeout, self.request_timeout):
            if not 0 < seconds <= _LONGEST_TIMEOUT:
                raise InvalidArgumentError("a timeout must be above 0, and finite")
        if not 0 < self.members_period <= _LONGEST_TIMEOUT:
            raise InvalidArgumentError("members_period must be above 0, and finite")
        if self.token is not None and not (self.token.isascii() and self.token.isprintable()):
            raise InvalidArgumentError("a token must be printable ASCII, without a line break")


def parse_url(url: str) -> list[str]:
    """Returns at least one `host:port`."""
    malformed = InvalidArgumentError("the URL must look like cluster://host:port,host:port")
    if not url.startswith(_SCHEME):
        raise malformed
    addresses = []
    for text in url.removeprefix(_SCHEME).split(","):
        address = parse_address(text)
        if address is None:
            raise malformed
        addresses.append(address)
    return addresses


def parse_address(text: str) -> str | None:
    """Returns `host:port`, or None for a text that is no address."""
    parts = _ADDRESS.fullmatch(text)
    if parts is None:
        return None
    port = int(parts["port"] or _DEFAULT_PORT)
    return f"{parts['host']}:{port}" if 0 < port < 2**16 else None
