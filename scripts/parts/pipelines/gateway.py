"""TLS, SASL and a quota in front of a broker of the mock cluster, which has none of them."""

import base64
import contextlib
import hashlib
import hmac
import io
import socket
import socketserver
import ssl
import struct
import threading
from collections.abc import Generator

PRODUCE = 0
SASL_HANDSHAKE = 17
API_VERSIONS = 18
SASL_AUTHENTICATE = 36
SASL_AUTHENTICATION_FAILED = 58
# The lowest and the highest version of Produce, Metadata and those three.
VERSIONS = {PRODUCE: (3, 7), 3: (0, 4), SASL_HANDSHAKE: (1, 1), API_VERSIONS: (0, 3), SASL_AUTHENTICATE: (1, 1)}
USER = b"ferrokit"
PASSWORD = b"a secret"
ITERATIONS = 4096
# It is sent each message of the client, and yields its challenges. It returns the last, or None for a wrong password.
Login = Generator[bytes, bytes, bytes | None]


def plain() -> Login:
    message = yield b""
    return b"" if message.split(b"\0")[1:] == [USER, PASSWORD] else None


def scram(digest: str) -> Login:
    """RFC 5802."""
    client_first = (yield b"").split(b",", 2)[2]
    nonce = client_first.partition(b",r=")[2] + b"gateway"
    server_first = b"r=%b,s=%b,i=%d" % (nonce, base64.b64encode(b"salt"), ITERATIONS)
    client_final, _, proof = (yield server_first).rpartition(b",p=")
    signed = b",".join([client_first, server_first, client_final])
    salted = hashlib.pbkdf2_hmac(digest, PASSWORD, b"salt", ITERATIONS)
    client_key = hmac.digest(salted, b"Client Key", digest)
    signature = hmac.digest(hashlib.new(digest, client_key).digest(), signed, digest)
    if base64.b64decode(proof) != bytes(one ^ other for one, other in zip(client_key, signature, strict=True)):
        return None
    return b"v=" + base64.b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest))


def read_frame(stream: io.BufferedIOBase) -> bytes:
    if len(head := stream.read(4)) < 4:
        raise ConnectionResetError("the connection has ended")
    return stream.read(int.from_bytes(head))


def framed(payload: bytes) -> bytes:
    return len(payload).to_bytes(4) + payload


class Gateway(socketserver.ThreadingTCPServer):
    """It passes requests on only after a login."""

    daemon_threads = True

    def __init__(self, tls: ssl.SSLContext, broker: str) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.tls = tls
        self.throttle_ms = 0
        self.produce_requests = 0
        self.broker_port = int(broker.rpartition(":")[2])
        self.port: int = self.socket.getsockname()[1]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        with contextlib.suppress(OSError), self.tls.wrap_socket(request, server_side=True) as client:
            requests = client.makefile("rb")
            if not self.log_in(client, requests):
                return
            with socket.create_connection(("127.0.0.1", self.broker_port)) as broker:
                responses = broker.makefile("rb")
                while True:
                    asked = read_frame(requests)
                    broker.sendall(framed(asked))
                    response = read_frame(responses)
                    if int.from_bytes(asked[:2]) == PRODUCE:
                        self.produce_requests += 1
                        response = response[:-4] + self.throttle_ms.to_bytes(4)
                    client.sendall(framed(response))

    @staticmethod
    def log_in(client: socket.socket, requests: io.BufferedIOBase) -> bool:
        login = plain()
        is_valid = None
        while is_valid is None:
            frame = read_frame(requests)
            api, _, correlation, client_id_bytes = struct.unpack_from(">hhih", frame)
            body = frame[10 + client_id_bytes :]
            if api == API_VERSIONS:
                ranges = b"".join(struct.pack(">hhhb", key, *versions, 0) for key, versions in VERSIONS.items())
                response = struct.pack(">hb", 0, len(VERSIONS) + 1) + ranges + struct.pack(">ib", 0, 0)
            elif api == SASL_HANDSHAKE:
                login = plain() if body[2:] == b"PLAIN" else scram(f"sha{int(body[-3:])}")
                next(login)
                response = struct.pack(">hi", 0, 1) + body
            elif api == SASL_AUTHENTICATE:
                try:
                    challenge = login.send(body[4:])
                except StopIteration as end:
                    is_valid = end.value is not None
                    challenge = end.value or b""
                error = SASL_AUTHENTICATION_FAILED if is_valid is False else 0
                response = struct.pack(">hh", error, -1) + framed(challenge) + struct.pack(">q", 0)
            else:
                return False
            client.sendall(framed(struct.pack(">i", correlation) + response))
        return is_valid
