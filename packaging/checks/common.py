"""What all checks use: commands, expectations and a client of the server."""

import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PATIENCE_SECONDS = 40


def passed(what: str) -> None:
    print(f"ok: {what}", flush=True)


def not_checked(what: str, why: str) -> None:
    print(f"NOT CHECKED: {what}; {why}", file=sys.stderr, flush=True)


def expect(holds: object, complaint: str) -> None:
    if not holds:
        raise AssertionError(complaint)


def wait_until(holds: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        expect(time.monotonic() < deadline, f"waited in vain until {what}")
        time.sleep(0.05)


def run(*command: str | Path, cwd: Path = ROOT, seconds: int = 120) -> str:
    """The output of a command. If it fails, the error has all that it wrote."""
    ended = subprocess.run(
        command, cwd=cwd, check=False, capture_output=True, text=True, timeout=seconds
    )
    if ended.returncode != 0:
        words = " ".join(map(str, command))
        raise subprocess.SubprocessError(f"{words} failed:\n{ended.stdout}{ended.stderr}")
    return ended.stdout


def ask(host: str, port: int, *requests: str, tls: ssl.SSLContext | None = None) -> str:
    """Sends inline requests on a new connection. Returns the last reply, which is no array."""
    connection = socket.create_connection((host, port), timeout=PATIENCE_SECONDS)
    if tls:
        connection = tls.wrap_socket(connection, server_hostname=host)
    reply = ""
    with connection, connection.makefile("rb") as replies:
        for request in requests:
            connection.sendall(f"{request}\r\n".encode())
            reply = replies.readline().decode().rstrip()
            if reply.startswith("$") and reply != "$-1":
                reply = replies.read(int(reply[1:]) + 2)[:-2].decode()
    return reply
