"""A wide-area network on one machine.

Each region has a network namespace, and the script's namespace routes between them. It sends their packets through a
TUN device, where a thread delays or drops them. So servers use their true addresses, and TCP meets the true round
trip. The script's own connections are neither delayed nor cut.
"""

import collections
import contextlib
import fcntl
import io
import os
import select
import socket
import struct
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from harness.expectations import wait_until
from harness.foreign_suites import ISOLATED
from harness.loads import repeating
from harness.process import run

TUNSETIFF = 0x400454CA
IFF_TUN_WITHOUT_HEADER = 0x1001
# With much larger packets, Linux does not open the receive window.
MTU = 1500
TABLE = 100


class Unavailable(Exception):
    """The machine lacks what a scenario needs."""


@dataclass(frozen=True)
class Host:
    address: str = "127.0.0.1"
    # The command that runs a program there.
    launcher: tuple[str, ...] = ()


def ip(words: str, launcher: tuple[str, ...] = ()) -> None:
    run(*launcher, "ip", *words.split())


class Network:
    """It lasts as long as the stack. A namespace can have only one."""

    def __init__(self, stack: contextlib.ExitStack, delay_secs: float) -> None:
        self.stack = stack
        # In each direction.
        self.delay_secs = delay_secs
        self.hosts = 0
        # Sources and destinations, as in the header of a packet.
        self.cuts: set[bytes] = set()
        self.in_flight: collections.deque[tuple[float, bytes]] = collections.deque()
        if ISOLATED not in os.environ:
            raise Unavailable("the script has no network namespace of its own")
        if not os.access("/dev/net/tun", os.W_OK):
            raise Unavailable("/dev/net/tun is not writable")
        self.device = stack.enter_context(io.FileIO("/dev/net/tun", "r+"))
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN_WITHOUT_HEADER))
        for name, value in {"ip_forward": "1", "conf/all/rp_filter": "0", "conf/wan/rp_filter": "0"}.items():
            Path("/proc/sys/net/ipv4", name).write_text(value)
        ip(f"link set wan mtu {MTU} txqueuelen 10000 up")
        ip(f"route add default dev wan table {TABLE}")
        stack.enter_context(repeating(self.carry))

    def new_host(self) -> Host:
        self.hosts += 1
        subnet = f"10.0.{self.hosts}"
        link = f"region{self.hosts}"
        # The namespace lasts as long as `cat`, which ends when its input is closed.
        holder = self.stack.enter_context(subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE))
        own = os.readlink("/proc/self/ns/net")
        wait_until(lambda: os.readlink(f"/proc/{holder.pid}/ns/net") != own, "a namespace exists", pause=0.005)
        there = ("nsenter", "--net", "--target", str(holder.pid), "--")
        ip(f"link add {link} mtu {MTU} up type veth peer name eth0 mtu {MTU} netns {holder.pid}")
        ip(f"address add {subnet}.254/24 dev {link}")
        ip(f"rule add iif {link} table {TABLE}")
        ip(f"address add {subnet}.1/24 dev eth0", there)
        ip("link set eth0 up", there)
        ip("link set lo up", there)
        ip(f"route add 10.0.0.0/16 via {subnet}.254", there)
        return Host(f"{subnet}.1", there)

    def drop(self, source: Host, destination: Host) -> None:
        self.cuts.add(socket.inet_aton(source.address) + socket.inet_aton(destination.address))

    def mend(self) -> None:
        self.cuts.clear()

    def carry(self) -> None:
        while self.in_flight and self.in_flight[0][0] <= time.monotonic():
            packet = self.in_flight.popleft()[1]
            is_ipv4 = packet[0] >> 4 == 4
            if is_ipv4 and packet[12:20] not in self.cuts:
                self.device.write(packet)
        pause = self.in_flight[0][0] - time.monotonic() if self.in_flight else 0.1
        if select.select([self.device], [], [], max(pause, 0))[0]:
            self.in_flight.append((time.monotonic() + self.delay_secs, self.device.read(MTU)))
