"""A sink and a region that are away, while the default tenant writes what they should get."""

import contextlib
import http.server
import json
import os
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness.expectations import expect, passed, wait_until
from harness.server import Server, free_port

KEYS = 1000
WRITES_AT_ONCE = 10
PAUSE_SECS = 0.05
DRAIN_SECS = 300


class Backlogs:
    def __init__(self, server: Server) -> None:
        self.server = server
        self.region = Server(server.program, server.directory.with_name("region"), free_port(), ["--region", "far"])
        self.sink_port = free_port()
        self.server_options = ["--region", "near", "--pipeline-sinks", f"out=webhook:http://127.0.0.1:{self.sink_port}/"]
        self.written = 0
        self.delivered: set[str] = set()

    def is_in_step(self) -> bool:
        return self.server.ask("REGION", "WAIT", 1, 500) == b"1"

    @contextlib.contextmanager
    def growing(self) -> Iterator[None]:
        self.region.start()
        self.region.ask("REGION", "ADD", self.server.host, self.server.port)
        wait_until(self.is_in_step, "the regions are linked")
        self.region.stop()
        self.server.ask("CDC.CREATE", "feed", "PREFIX", "order:", "ONFULL", "REFUSE")
        self.server.ask("PIPELINE.CREATE", "p", "FROM", "feed", "TO", "SINK", "out", "BACKOFF", 500)
        is_over = threading.Event()
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(self.write_until, is_over)
            try:
                yield
            finally:
                is_over.set()
            writing.result()

    def write_until(self, is_over: threading.Event) -> None:
        with self.server.connect() as client:
            while not is_over.wait(PAUSE_SECS):
                numbers = range(self.written, self.written + WRITES_AT_ONCE)
                client.ask_all([("SET", f"order:{number % KEYS}", os.urandom(500).hex()) for number in numbers])
                self.written += WRITES_AT_ONCE

    def drain(self) -> None:
        """Brings both peers back, and sends the server no command that would help."""
        delivered = self.delivered

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                batch = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                delivered.update(message["id"] for message in batch)
                self.send_response(200)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        with http.server.HTTPServer(("127.0.0.1", self.sink_port), Handler) as sink:
            threading.Thread(target=sink.serve_forever, daemon=True).start()
            self.region.start()
            wait_until(lambda: len(delivered) >= self.written, "the sink has all changes", DRAIN_SECS)
            sink.shutdown()
        wait_until(self.is_in_step, "the region has caught up", DRAIN_SECS)
        keys = [f"order:{number}" for number in range(KEYS)]
        expect(self.region.ask("MGET", *keys) == self.server.ask("MGET", *keys), "the regions differ")
        passed(f"the sink and the region have got all {self.written} changes")
