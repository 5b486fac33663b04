"""A TCP relay in front of a node, which can lose an answer or go silent."""

import contextlib
import socket
import threading
from collections.abc import Callable

HTTP2_FRAME_HEADER_BYTES = 9
HTTP2_DATA = 0


class Relay:
    def __init__(self, target: str) -> None:
        host, port = target.split(":")
        self._target = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = [self._listener]
        self._on_loss: Callable[[], object] | None = None
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.lost_answers = 0
        self.is_silent = False
        _spawn(self._accept)

    def lose_next_answer(self, then: Callable[[], object] = lambda: None) -> None:
        """Cuts the connection instead of passing on the next message of the node."""
        self._on_loss = then

    def close(self) -> None:
        _cut(*self._sockets)
        for each in self._sockets:
            each.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                self._sockets.append(client)
                self._connect(client)

    def _connect(self, client: socket.socket) -> None:
        try:
            node = socket.create_connection(self._target)
        except OSError:
            _cut(client)
            return
        self._sockets.append(node)
        for each in (client, node):
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        _spawn(self._pass_requests, client, node)
        _spawn(self._pass_answers, node, client)

    def _pass_requests(self, client: socket.socket, node: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := client.recv(65536):
                if not self.is_silent:
                    node.sendall(data)
        _cut(client, node)

    def _pass_answers(self, node: socket.socket, client: socket.socket) -> None:
        with contextlib.suppress(OSError), node.makefile("rb") as frames:
            while header := frames.read(HTTP2_FRAME_HEADER_BYTES):
                payload = frames.read(int.from_bytes(header[:3], "big"))
                if header[3] == HTTP2_DATA and self._on_loss is not None:
                    on_loss, self._on_loss = self._on_loss, None
                    self.lost_answers += 1
                    on_loss()
                    break
                client.sendall(header + payload)
        _cut(client, node)


def _spawn(function: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=function, args=arguments, daemon=True).start()


def _cut(*sockets: socket.socket) -> None:
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)
