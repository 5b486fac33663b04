"""`top`: its tabs, and its conduct towards the server and the terminal."""

import os
import signal

from harness.cluster import formed
from harness.connection import as_list
from harness.expectations import expect, passed, wait_until
from harness.server import Server

from .common import ESCAPED, HOSTILE, Bench, calls, expect_run, load
from .window import Window

QUOTED = f'"{ESCAPED}"'


def wait_for_samples(server: Server, count: int) -> None:
    """Each sample has two calls of INFO, and each look at them is a third."""
    awaited = calls(server, "info") + 2 * count

    def has_sampled() -> bool:
        nonlocal awaited
        awaited += 1
        return calls(server, "info") >= awaited

    wait_until(has_sampled, f"top has taken {count} samples", pause=0.2)


def check_tabs(bench: Bench) -> None:
    for product, program in bench.both().items():
        with bench.serving(program, "--slowlog-log-slower-than", "0") as server:
            # A slow start leaves many entries of the wait for it.
            server.ask("SLOWLOG", "RESET")
            for number in range(40):
                server.ask("SET", f"key:{number}", HOSTILE)
            server.ask("CONFIG", "SET", "slowlog-log-slower-than", 10**9)
            with bench.top(server) as window:
                window.matches(rf"\A {product} [\d.]+ +{server} · primary .* live$")
                window.matches(r"memory +[\d.]+ [KM]iB █")
                window.matches(r"cloud +0 B" if product == "ferrokit" else "cloud +not on this server")
                with load(server, [["GET", "key:1"], ["OBJECT", "ENCODING", "key:1"]]):
                    walk_through_tabs(window, server)
                if product == "ferrokit":
                    server.ask("CONFIG", "SET", "maxmemory", 1)
                    window.shows("! Writes are refused: the data exceeds maxmemory.")
                window.press("p")
                window.shows("paused", "p resume")
                window.resize(50, 10)
                window.shows("top needs a window of 72×16.")
                window.press("q")
                window.expect_end(0)
        passed(f"top shows {product} in small and large windows, and escapes its slow log")


def walk_through_tabs(window: Window, server: Server) -> None:
    window.matches(r"keys +40 +hit rate +100%")
    window.matches(r"Latency p99 ─+ [\d.]+ [µm]?s")
    for command in ("get", "object encoding"):
        window.matches(rf"^│ {command} +[1-9]\S*( +[\d.]+ [µm]?s){{3}}")
    expect(calls(server, "client|list") == 0, "top has asked for a list that it does not show")
    window.press("4")
    window.matches(r"loader .* (get|object)")
    window.press("Tab")
    window.shows("1–18 of", f"SET key:39 {QUOTED[:15]}")
    window.press("End")
    window.shows("SET key:0 ")
    window.resize(160, 50)
    window.press("Home")
    window.shows(f"SET key:39 {QUOTED}")
    window.press("1")
    window.shows("╭ CPU ", "no replicas", "Press s to sample", "loader", "SET key:39")


def hot_keys_run(server: Server) -> dict[object, object]:
    words = as_list(as_list(server.ask("HOTKEYS", "GET"))[0])
    return dict(zip(words[::2], words[1::2], strict=True))


def check_sampling(bench: Bench) -> None:
    for product, program in bench.both().items():
        with bench.serving(program) as server, bench.top(server) as window, load(server, [["GET", HOSTILE]]):
            window.shows("live")
            window.press("3")
            window.shows("Press s to sample")
            server.ask("HOTKEYS", "START", "METRICS", 1, "NET")
            window.shows("another client is sampling", QUOTED)
            window.press("s")
            window.shows("A run is in progress.")
            expect(hot_keys_run(server)[b"tracking-active"] == b"1", "top has stopped another client's run")
            server.ask("HOTKEYS", "STOP")
            window.press("s")
            window.shows("discards these results of another client")
            window.press("n", "y")
            wait_for_samples(server, 2)
            expect(calls(server, "hotkeys|start") == 1, "top has started a run without consent")
            window.press("s")
            window.shows("Press y to start it.")
            window.press("y")
            window.matches(r"[\d.]+ [µm]s +[\d.]+ (B|KiB) +\"\\x1b\]2;owned")
            window.press("q")
            window.expect_end(0)
            wait_until(
                lambda: hot_keys_run(server)[b"tracking-active"] == b"0", "the run has ended by itself", pause=0.5
            )
        passed(f"top samples the keys of {product} only when asked, and spares another client's run")


def check_operations(bench: Bench) -> None:
    with bench.serving(bench.ours, "--busy-reply-threshold", "600000") as server, bench.top(server) as window:
        window.matches(r"Data ─+ requests [\d.]+ \w*B")
        expect(calls(server, "operation|list") == 0, "top has asked for a list that it does not show")
        window.resize(160, 24)
        window.press("7")
        window.shows("No long command is running.", "requests hold")
        with server.connect() as connection:
            client = connection.text("CLIENT", "ID")
            connection.send([["EVAL", "while true do end", 0, HOSTILE]])
            window.matches(rf"│ +{client} +127\S+ +default +default +[\d.]+ m?s +[\d.]+ \w*B +eval while true")
            window.shows(ESCAPED)
            server.ask("OPERATION", "KILL", client)
            window.shows("No long command is running.")
        server.ask("ACL", "SETUSER", "viewer", "on", "nopass", "+info")
        with bench.top(server, "--user", "viewer") as restricted:
            restricted.shows("primary")
            restricted.press("7")
            restricted.shows("This user may not run OPERATION LIST.")
    with bench.serving(bench.redis) as server, bench.top(server) as window:
        window.shows("primary")
        window.press("7")
        window.shows("This server has no OPERATION LIST.")
    passed("top shows the running commands, or says why it cannot")


def check_outages(bench: Bench) -> None:
    with bench.serving(bench.ours) as server, bench.top(server) as window:
        window.shows("live", "Busiest commands")
        server.kill()
        window.shows("reconnecting", f"! Cannot connect to {server}: connection refused.")
        server.start()
        with load(server, [["INCR", "counter"]]):
            window.matches(r"^│ incr +[1-9]")
        passed("top survives a restart")
        try:
            os.kill(server.pid, signal.SIGSTOP)
            window.shows("! The server has not answered for")
            window.press("5")
            window.shows("╭ Slow log")
            os.kill(server.pid, signal.SIGCONT)
            window.shows("live")
            os.kill(server.pid, signal.SIGSTOP)
            window.shows("! The server has not answered for")
            window.press("q")
            window.expect_end(0)
        finally:
            os.kill(server.pid, signal.SIGCONT)
        passed("the keys work while the server hangs")


def check_restricted_user(bench: Bench) -> None:
    for product, program in bench.both().items():
        with bench.serving(program) as server:
            server.ask("ACL", "SETUSER", "viewer", "on", "nopass", "+info")
            server.ask("ACL", "SETUSER", "lister", "on", "nopass", "+client|list")
            with bench.top(server, "--user", "viewer") as window:
                window.shows("primary", "LATENCY HISTOGRAM")
                for key, command in [("3", "HOTKEYS GET"), ("4", "CLIENT LIST"), ("5", "SLOWLOG GET")]:
                    window.press(key)
                    window.shows(f"This user may not run {command}.")
                wait_for_samples(server, 5)
                statistics = server.info("commandstats")["cmdstat_slowlog|get"]
                refusals = int(statistics.partition("rejected_calls=")[2].partition(",")[0])
                expect(refusals < 4, f"top has tried a forbidden command {refusals} times")
            with bench.top(server, "--user", "lister") as window:
                window.shows("This user may not run INFO.")
                window.press("4")
                window.matches(r"lister .* client list")
        passed(f"a restricted user of {product} sees what is allowed, and what is missing")


def check_topology(bench: Bench) -> None:
    with bench.serving(bench.ours) as primary, bench.serving(bench.ours) as replica:
        replica.ask("REPLICAOF", primary.host, primary.port)
        with bench.top(primary) as window:
            window.shows("live")
            window.press("6")
            window.matches(rf"{primary} \* +primary.*\n│ └ {replica} +replica +online +0 B")
        with bench.top(replica) as window:
            window.shows("· replica ·")
            primary.kill()
            window.press("6")
            window.shows("! This replica has no link to its primary.")
            window.matches(rf"{primary} +primary +link down")
    passed("top shows replicas, and a lost primary")
    for product, program in bench.both().items():
        with formed(program, bench.folder(), shards=2) as cluster, bench.top(cluster.members[0]) as window:
            first, second, third, fourth = cluster.members
            window.shows("live")
            window.press("6")
            window.shows("16384 of 16384 slots online")
            window.matches(
                rf"{first} \* +primary +online +8192 +0-8191.*\n│ └ {third} .*\n│ {second} .*\n│ └ {fourth} "
            )
        passed(f"top shows the shards of {product}")


def check_endings(bench: Bench) -> None:
    with bench.serving(bench.ours) as server:
        for number in (None, signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            with bench.top(server) as window:
                window.shows("live")
                expect(window.variable("alternate_on") == "1", "top draws on the main screen")
                if number:
                    window.signal(number)
                else:
                    window.press("C-c")
                window.expect_end(128 + number if number else 0)
        passed("top restores the terminal after Ctrl-C and after signals")
        with bench.top(server) as window:
            window.shows("live")
        wait_until(lambda: server.info("clients")["connected_clients"] == "1", "top has ended with its terminal")
        expect_run(bench.run("top", "-p", server.port), 2, complaint="it needs a terminal")
    with bench.top(server) as window:
        window.shows("connection refused")
        window.expect_end(1)
    passed("top ends without a terminal, and without a server at its start")
