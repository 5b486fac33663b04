"""A program in a window of its own tmux server."""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness.expectations import PATIENCE_SECS, expect, wait_until

# It records the modes of the terminal around the program, and then keeps the window open.
WRAPPER = """
trap : INT
stty -g > before
sh -c 'echo $$ > pid; exec "$@"' sh "$@"
code=$?
stty -g > after
echo "[ended with $code]"
exec cat
"""


class Window:
    def __init__(self, folder: Path, environment: Mapping[str, str]) -> None:
        self.folder = folder
        self.environment = environment

    def tmux(self, *words: str | Path) -> str:
        command = ["tmux", "-u", "-f", "/dev/null", "-S", self.folder / "socket", *words]
        return subprocess.check_output(command, env=self.environment, encoding="utf-8", timeout=PATIENCE_SECS)

    def open(self, command: Sequence[str | Path], columns: int, rows: int) -> None:
        size = ["-x", str(columns), "-y", str(rows)]
        session = ["new-session", "-d", "-c", str(self.folder), *size, "sh", "-c", WRAPPER, "sh"]
        self.tmux("start-server", ";", "set-option", "-g", "status", "off", ";", *session, *command)

    def close(self) -> None:
        self.tmux("kill-server")

    def resize(self, columns: int, rows: int) -> None:
        self.tmux("resize-window", "-x", str(columns), "-y", str(rows))

    def screen(self) -> str:
        return self.tmux("capture-pane", "-p", "-J")

    def variable(self, name: str) -> str:
        return self.tmux("display-message", "-p", f"#{{{name}}}").strip()

    def press(self, *keys: str) -> None:
        self.tmux("send-keys", *keys)

    def write(self, text: str) -> None:
        self.tmux("send-keys", "-l", "--", text)

    def paste(self, text: str) -> None:
        self.tmux("set-buffer", text, ";", "paste-buffer", "-p")

    def signal(self, number: int) -> None:
        os.kill(int((self.folder / "pid").read_text()), number)

    def matches(self, pattern: str) -> re.Match[str]:
        """Waits until the screen matches. Spaces at the ends of lines, and empty lines at its end, are left out."""
        screen = ""

        def search() -> re.Match[str] | None:
            return re.search(pattern, screen, re.MULTILINE)

        def is_shown() -> bool:
            nonlocal screen
            screen = "\n".join(line.rstrip() for line in self.screen().splitlines()).rstrip()
            return bool(search())

        wait_until(is_shown, lambda: f"the screen matches {pattern!r}:\n{screen}\n", pause=0.1)
        found = search()
        assert found
        return found

    def shows(self, *texts: str) -> None:
        for text in texts:
            self.matches(re.escape(text))

    def expect_end(self, code: int) -> None:
        """The program ends, and leaves the terminal as it has found it."""
        actual = int(self.matches(r"\[ended with (\d+)\]")[1])
        expect(actual == code, f"the exit code is {actual} instead of {code}:\n{self.screen()}")
        before, after = ((self.folder / name).read_text() for name in ("before", "after"))
        expect(before == after, f"the modes of the terminal were {before}and are {after}")
        expect(self.variable("alternate_on") == "0", "the alternate screen is still on")
        expect(self.variable("cursor_flag") == "1", "the cursor is still hidden")
        expect(self.variable("pane_title") != "owned", "an escape sequence has reached the terminal")
