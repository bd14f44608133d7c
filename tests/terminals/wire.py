"""A terminal's network namespace, and its link to the servers. The link can delay, drop and count IP packets."""

import collections
import contextlib
import fcntl
import os
import select
import struct
import subprocess
import threading
import time

TUNSETIFF, TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
TCP, SYN = 6, 2


def shell(script: str, prefix: list[str] | None = None) -> str:
    return subprocess.run([*(prefix or []), "bash", "-euc", script], check=True, text=True, stdout=subprocess.PIPE).stdout


def tun(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), TUN_WITHOUT_HEADER))
    return device


class Wire:
    def __init__(self, number: int) -> None:
        self.link = f"terminal{number}"
        self.round_trip = 0.0
        self.open_ports: set[int] | None = None
        self.bytes = 0
        # The terminal's port of each connection, and when that was opened.
        self.connections: dict[int, float] = {}
        self.forgotten: set[int] = set()
        holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
        assert holder.stdout and holder.stdout.readline()
        self.enter = ["nsenter", "--net", "--target", str(holder.pid)]
        self.inner, self.outer = tun("uplink"), tun(self.link)
        shell(f"ip link set uplink netns {holder.pid}; ip link set {self.link} up")
        shell("ip link set lo up; ip link set uplink up", self.enter)
        self.add_address(f"198.18.{number}.2")
        threading.Thread(target=self.forward, daemon=True).start()

    def add_address(self, address: str) -> None:
        self.address = address
        shell(f"ip route add {address} dev {self.link}")
        shell(f"ip address add {address} dev uplink", self.enter)
        self.set_route(True)

    def remove_address(self) -> None:
        """The default route goes with it."""
        shell(f"ip address del {self.address}/32 dev uplink", self.enter)
        shell(f"ip route del {self.address}")

    def set_route(self, exists: bool) -> None:
        shell(f"ip route {'add' if exists else 'del'} default dev uplink", self.enter)

    def forget_connections(self) -> None:
        """Drops their packets from now on, like a NAT that has lost its table."""
        self.forgotten |= set(self.connections)

    def is_connected(self) -> bool:
        return bool(shell(f"ss -Htn state established src {self.address}", self.enter))

    def passes(self, packet: bytes, is_outbound: bool) -> bool:
        if packet[0] != 0x45 or packet[9] != TCP:
            return False
        own, remote = struct.unpack("!HH", packet[20:24])[:: 1 if is_outbound else -1]
        self.bytes += len(packet)
        if packet[33] == SYN:
            self.forgotten.discard(own)
            self.connections.setdefault(own, time.monotonic())
        return own not in self.forgotten and (self.open_ports is None or remote in self.open_ports)

    def forward(self) -> None:
        queue: collections.deque[tuple[float, int, bytes]] = collections.deque()
        while True:
            timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
            for device in select.select([self.inner, self.outer], [], [], timeout)[0]:
                packet, is_outbound = os.read(device, 2048), device == self.inner
                if self.passes(packet, is_outbound):
                    queue.append((time.monotonic() + self.round_trip / 2, self.outer if is_outbound else self.inner, packet))
            while queue and queue[0][0] <= time.monotonic():
                with contextlib.suppress(OSError):
                    os.write(*queue.popleft()[1:])
