"""A client of RESP2."""

import socket
import ssl
from collections.abc import Iterable, Sequence
from typing import Self

from .expectations import PATIENCE_SECS, Failed, Refused

Word = str | bytes | int
Request = Sequence[Word]


class Connection:
    """An error reply raises `Refused`, and a lost connection `OSError`."""

    def __init__(self, host: str, port: int, seconds: float = PATIENCE_SECS, tls: ssl.SSLContext | None = None) -> None:
        self.socket = socket.create_connection((host, port), seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.replies = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.replies.close()
        self.socket.close()

    def send(self, requests: Iterable[Request]) -> None:
        self.socket.sendall(encode(requests))

    def read(self) -> object:
        """Bytes (numbers too), a list, None, or a `Refused`."""
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError("the server has closed the connection")
        kind = line[:1]
        rest = line[1:-2]
        if kind in (b"+", b":"):
            return rest
        if kind == b"-":
            return Refused(rest.decode(errors="replace"))
        if rest == b"-1":
            return None
        if kind == b"*":
            return [self.read() for _ in range(int(rest))]
        if kind != b"$":
            raise Failed(f"{line!r} is no reply")
        string = self.replies.read(int(rest) + 2)
        if len(string) < int(rest) + 2:
            raise ConnectionResetError("the server has closed the connection within a reply")
        return string[:-2]

    def ask_all(self, requests: Sequence[Request]) -> list[object]:
        """One pipeline. Raises the first error reply, after all replies are read."""
        self.send(requests)
        replies = [self.read() for _ in requests]
        for reply in replies:
            if isinstance(reply, Refused):
                raise reply
        return replies

    def ask(self, *words: Word) -> object:
        return self.ask_all([words])[0]

    def text(self, *words: Word) -> str:
        return as_bytes(self.ask(*words)).decode(errors="replace")

    def fields(self, *words: Word) -> dict[str, str]:
        """The reply of INFO or CLUSTER INFO."""
        return dict(line.split(":", 1) for line in self.text(*words).splitlines() if ":" in line)


def encode(requests: Iterable[Request]) -> bytes:
    parts = []
    for words in requests:
        parts.append(b"*%d\r\n" % len(words))
        for word in words:
            encoded = word if isinstance(word, bytes) else str(word).encode()
            parts.append(b"$%d\r\n%b\r\n" % (len(encoded), encoded))
    return b"".join(parts)


def as_bytes(reply: object) -> bytes:
    if not isinstance(reply, bytes):
        raise Failed(f"{reply!r} is no string")
    return reply


def as_list(reply: object) -> list[object]:
    if not isinstance(reply, list):
        raise Failed(f"{reply!r} is no array")
    return reply
