"""The prompt of `cli`."""

import re
import signal
import stat

from harness.expectations import expect, passed, wait_until

from .common import ESCAPED, HOSTILE, Bench
from .window import Window


def wait_for_prompt(window: Window, state: str = "") -> None:
    window.matches(rf"^127\.0\.0\.1:\d+{re.escape(state)}>\Z")


def ask(window: Window, line: str, reply: str, state: str = "") -> None:
    """Expects a reply with this beginning, and then a prompt with this state, such as `[2](TX)`."""
    window.write(line + "\r")
    echo = re.escape(f"> {line}\n{reply}")
    window.matches(rf"{echo}[^>]*^127\.0\.0\.1:\d+{re.escape(state)}>\Z")


def check_editing(bench: Bench) -> None:
    history = bench.work / ".ferrokit_history"
    for product, program in bench.both().items():
        history.unlink(missing_ok=True)
        with bench.serving(program) as server:
            server.ask("SET", "hostile", HOSTILE)
            with bench.window("cli", "-p", server.port) as window:
                wait_for_prompt(window)
                window.write("hincrbyf\t")
                window.matches(r"> hincrbyfloat key field increment\Z")
                window.write("k ")
                window.matches(r"> hincrbyfloat k field increment\Z")
                window.press("C-c")
                wait_for_prompt(window)
                window.write("OBJECT EN\t")
                window.matches(r"> OBJECT ENCODING key\Z")
                window.press("C-u")
                window.write("set k v keep\t")
                window.matches(r"> set k v keepttl \[NX\|XX.*…\Z")
                window.press("C-u")
                ask(window, "help get", "GET key\n")
                ask(window, "get hostile", f'"{ESCAPED}"')
                ask(window, "auth default secret", "OK")
                ask(window, "config set masterauth secret", "OK")
                ask(window, 'auth "secret', "Error: a quote is not closed")
                window.paste("incr pasted\nincr pasted")
                window.press("Enter")
                window.shows("(integer) 1\n(integer) 2")
                wait_for_prompt(window)
                window.write("incr pasted\rincr pasted\r")
                window.shows("(integer) 4")
                wait_for_prompt(window)
                window.press("C-d")
                window.expect_end(0)
            expect(stat.S_IMODE(history.stat().st_mode) == 0o600, "others can read the history")
            expect(
                history.read_text() == "help get\nget hostile\nincr pasted\n", f"the history is {history.read_text()!r}"
            )
            history.write_text("".join(f"echo {number}\n" for number in range(1500)) + "\x1b]2;owned\a\n")
            history.chmod(0o644)
            with bench.window("cli", "-p", server.port) as window:
                wait_for_prompt(window)
                window.press("Up")
                window.matches(r"> echo 1499\Z")
                window.signal(signal.SIGTERM)
                window.expect_end(128 + signal.SIGTERM)
            expect(stat.S_IMODE(history.stat().st_mode) == 0o600, "others can still read the history")
            expect(len(history.read_text().splitlines()) == 1000, "the history has not been cut")
        passed(f"the prompt has hints and completion from {product}, and a history without passwords")


def check_waiting(bench: Bench) -> None:
    for product, protocol in [("ferrokit", "-2"), ("ferrokit", "-3"), ("Redis", "-3")]:
        with (
            bench.serving(bench.both()[product]) as server,
            bench.window("cli", "-p", server.port, "-n", 2, protocol, rows=60) as window,
        ):
            wait_for_prompt(window, "[2]")
            window.write("blpop list 0\r")
            wait_until(lambda: server.info("clients")["blocked_clients"] == "1", "the command blocks")
            window.press("C-c")
            wait_for_prompt(window, "[2]")
            wait_until(lambda: server.info("clients")["blocked_clients"] == "0", "the command no longer blocks")
            window.write("subscribe news\r")
            window.shows("Reading messages")
            server.ask("PUBLISH", "news", HOSTILE)
            window.shows(f'2) "news"\n3) "{ESCAPED}"')
            window.press("C-c")
            wait_for_prompt(window, "[2]")
            window.write("monitor\r")
            window.shows("OK\nReading messages")
            server.ask("GET", "watched")
            window.shows('"GET" "watched"')
            window.press("C-c")
            wait_for_prompt(window, "[2]")
            ask(window, "unsubscribe a b", '1) "unsubscribe"\n2) "a"\n3) (integer) 0\n1) "unsubscribe"', "[2]")
            ask(window, "client reply off", "Error: cli needs a reply", "[2]")
            ask(window, "client info", "id=", "[2]")
            window.matches(rf" db=2 .* resp={protocol[1]}")
            window.write("exit\r")
            window.expect_end(0)
        passed(f"Ctrl-C ends BLPOP, SUBSCRIBE and MONITOR on {product} with {protocol}")


def check_reconnecting(bench: Bench) -> None:
    user = ["--user", "ann", "on", ">secret", "~*", "+@all"]
    with bench.serving(bench.redis, *user) as server, bench.window("cli", "-p", server.port, rows=60) as window:
        wait_for_prompt(window)
        ask(window, "auth ann secret", "OK")
        ask(window, "multi", "OK", "(TX)")
        ask(window, "select 3", "QUEUED", "(TX)")
        ask(window, "exec", "1) OK", "[3]")
        server.kill()
        ask(window, "ping", f"Error: cannot connect to {server}: connection refused", "[3]")
        server.start()
        ask(window, "acl whoami", '"ann"', "[3]")
        server.kill()
        server.start()
        ask(window, "incr counter", "(integer) 1", "[3]")
        expect(set(server.info("keyspace")) == {"db3"}, "the new connection has another database")
        passed("cli reconnects with its user and its database")
        for begin, state in [("multi", "[3](TX)"), ("watch counter", "[3]")]:
            ask(window, begin, "OK", state)
            server.kill()
            server.start()
            ask(window, f"set '{begin}' 1", "Error: lost the connection", "[3]")
            expect(not server.info("keyspace"), "a command has run outside its transaction")
        window.shows("the transaction is lost")
        passed("a command of a lost transaction is not sent")
