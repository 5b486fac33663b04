"""Addresses, logins, TLS, and servers that misbehave."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

from harness.expectations import expect, passed
from harness.process import run
from harness.server import free_port

from .common import ESCAPED, HOSTILE, Argument, Bench, expect_run


def check_logins(bench: Bench) -> None:
    path = bench.work / "server.sock"
    with bench.serving(bench.ours, "--unixsocket", str(path)) as server:
        server.ask("ACL", "SETUSER", "ann", "on", ">p@ss", "~*", "+@all")
        server.ask("CONFIG", "SET", "requirepass", "secret")
        cli = ("cli", "-p", str(server.port))
        whoami = ("ACL", "WHOAMI")
        expect_run(bench.run(*cli, *whoami), 1, complaint="NOAUTH")
        expect_run(bench.run(*cli, "-a", "secret", *whoami), 0, b"default\n", "Warning: others can see")
        expect_run(
            bench.run(*cli, *whoami, env={"REDISCLI_AUTH": "wrong"}), 1, complaint="refuses the login: WRONGPASS"
        )
        expect_run(bench.run("cli", "-s", path, "--user", "ann", *whoami, env={"REDISCLI_AUTH": "p@ss"}), 0, b"ann\n")
        expect_run(bench.run(*cli, "--askpass", stdin=b"secret\nPING\n"), 0, b"PONG\n")
        url = ("cli", "--no-auth-warning", "-u", f"redis://ann:p%40ss@{server}/5")
        client = bench.run(*url, "CLIENT", "INFO").stdout
        expect(b" db=5 " in client and b" user=ann " in client, f"the URL has given the client {client!r}")
        expect_run(bench.run(*url, "-n", 999, "PING"), 1, complaint="refuses the database")
        with bench.top(server) as window:
            window.shows("needs a password")
            window.expect_end(1)
        with bench.top(server, "--askpass") as window:
            window.shows("Password:")
            window.write("secret\r")
            window.shows("primary")
            window.press("q")
            window.expect_end(0)
            expect("secret" not in window.screen(), "the password was shown")
        with bench.top(server, "--askpass") as window:
            window.shows("Password:")
            window.press("C-c")
            window.expect_end(1)
    passed("both tools log in by options, URL, environment and prompt")


def certificate(folder: Path, name: str, *options: str | Path) -> tuple[Path, Path]:
    """A certificate and its key."""
    paths = folder / f"{name}.pem", folder / f"{name}.key"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj"
    run(*request.split(), f"/CN={name}", "-out", paths[0], "-keyout", paths[1], *options)
    return paths


def check_tls(bench: Bench) -> None:
    authorities = bench.folder()
    authority, authority_key = certificate(authorities, "authority")
    stranger, _ = certificate(bench.work, "stranger")
    extensions = "-addext subjectAltName=DNS:localhost -addext basicConstraints=critical,CA:FALSE"
    own, key = certificate(bench.work, "own", "-CA", authority, "-CAkey", authority_key, *extensions.split())
    files = ["--tls-cert-file", str(own), "--tls-key-file", str(key), "--tls-ca-cert-file", str(authority)]
    identity: list[Argument] = ["--cert", own, "--key", key]
    for product, program in bench.both().items():
        port = free_port()
        with bench.serving(program, "--tls-port", str(port), *files):
            cli: list[Argument] = ["cli", "-p", port, "--tls", *identity]
            value = b"x" * 300_000
            expect_run(bench.run(*cli, "--cacert", authority, "-x", "ECHO", stdin=value), 0, value + b"\n")
            expect_run(bench.run(*cli, "--cacertdir", authorities, "--sni", "localhost", "PING"), 0, b"PONG\n")
            expect_run(
                bench.run(*cli, "--cacert", authority, "--sni", "other", "PING"), 1, complaint="not valid for name"
            )
            expect_run(bench.run(*cli, "--cacert", stranger, "PING"), 1, complaint="UnknownIssuer")
            system = {"SSL_CERT_FILE": str(authority)}
            expect_run(bench.run(*cli, "-h", "localhost", "PING", env=system), 0, b"PONG\n")
            expect_run(bench.run(*cli, "PING", env=system), 1, complaint="not valid for name")
            expect_run(bench.run("cli", "-p", port, "--tls", "--cacert", authority, "PING"), 1, complaint=f":{port}")
            expect_run(bench.run("cli", "-p", port, "PING"), 1, complaint="lost the connection")
            with bench.window("top", "-u", f"rediss://127.0.0.1:{port}", "--cacert", authority, *identity) as window:
                window.shows(product, "primary", "peak")
        passed(f"both tools reach {product} by TLS, and check its certificate")


@contextlib.contextmanager
def answering(answer: bytes | None) -> Iterator[int]:
    """The port of a server that gives one client this answer and hangs up. With `None`, it stays silent."""

    def serve() -> None:
        with contextlib.suppress(OSError), listener.accept()[0] as client:
            client.recv(4096)
            client.sendall(answer or b"")

    with socket.create_server(("127.0.0.1", 0)) as listener:
        if answer is not None:
            threading.Thread(target=serve, daemon=True).start()
        yield listener.getsockname()[1]


def check_bad_servers(bench: Bench) -> None:
    for answer, complaint in [
        (b"HTTP/1.1 400 Bad Request\r\n", "does not speak the Redis protocol"),
        (b"$99999999999999\r\n", "a reply is too large"),
        (b"*99999999999999\r\n:1\r\n", "the server has closed it"),
        (b"*1\r\n" * 1000, "nested too deeply"),
        (b"-ERR " + HOSTILE + b"\r\n", ESCAPED),
    ]:
        with answering(answer) as port:
            expect_run(bench.run("cli", "-p", port, "PING"), 1, complaint=complaint)
    with answering(b"-ERR " + HOSTILE + b"\r\n") as port:
        expect_run(bench.run("cli", "-p", port, "-3", "PING"), 1, complaint=r"refuses RESP3: ERR \x1b]2;owned\a")
    with answering(None) as port:
        expect_run(bench.run("cli", "-p", port, "-t", "0.2", "-3", "PING"), 1, complaint="the server does not answer")
        with bench.window("top", "-p", port, "-t", "0.2") as window:
            window.shows("the server does not answer")
            window.expect_end(1)
    passed("a bad server gives a clear error")
