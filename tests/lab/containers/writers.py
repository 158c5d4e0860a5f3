"""Clients that write to a cluster without pause, and record each acknowledged write."""

import binascii
import contextlib
import random
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

Address = tuple[str, int]
KEYS = [f"list:{number}" for number in range(200)]


class Refusal(Exception):
    """An error reply."""


@dataclass
class Access:
    """How clients connect. A change applies to new connections."""

    seeds: Callable[[], list[Address]]
    password: str = ""
    tls: ssl.SSLContext | None = None


class Connection:
    def __init__(self, address: Address, access: Access) -> None:
        plain = socket.create_connection(address, timeout=1)
        plain.settimeout(10)
        self.socket = access.tls.wrap_socket(plain) if access.tls else plain
        self.replies = self.socket.makefile("rb")
        if access.password:
            self.call("AUTH", "default", access.password)

    def call(self, *words: str) -> Any:
        self.socket.sendall((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
        return self.read()

    def read(self) -> Any:
        line = self.replies.readline().decode()
        if not line.endswith("\r\n"):
            raise ConnectionError("the connection was closed")
        if line[0] == "-":
            raise Refusal(line[1:-2])
        if line[0] == "*":
            return [self.read() for _ in range(int(line[1:]))]
        if line[0] == "$":
            return self.replies.read(int(line[1:]) + 2)[:-2].decode()
        return line[1:-2]


class Client:
    """Reads the slots again after each error, through a new connection to a seed."""

    def __init__(self, access: Access) -> None:
        self.access = access
        self.ranges: list[Any] = []
        self.connections: dict[Address, Connection] = {}

    def call(self, command: str, key: str, *words: str) -> Any:
        slot = binascii.crc_hqx(key.encode(), 0) % 16384
        try:
            self.ranges = self.ranges or Connection(random.choice(self.access.seeds()), self.access).call("CLUSTER", "SLOTS")
            address = next((node[0], int(node[1])) for first, last, node, *_ in self.ranges if int(first) <= slot <= int(last))
            if address not in self.connections:
                self.connections[address] = Connection(address, self.access)
            return self.connections[address].call(command, key, *words)
        except (OSError, Refusal, IndexError, StopIteration) as error:
            self.ranges = []
            self.connections.clear()
            raise Refusal(repr(error)) from error


def wait_for(what: str, condition: Callable[[], object], seconds: int = 600) -> None:
    end = time.monotonic() + seconds
    while True:
        with contextlib.suppress(OSError, Refusal):
            if condition():
                return
        assert time.monotonic() < end, f"waited in vain for {what}"
        time.sleep(0.5)


class Writers:
    def __init__(self, access: Access) -> None:
        self.access = access
        self.acknowledged: list[tuple[str, str]] = []
        # The longest time that a write has taken in this step, with its retries, and its last error.
        self.slowest = (0.0, "")

    def write(self, stop: threading.Event) -> None:
        client = Client(self.access)
        while not stop.wait(0.03):
            write = (random.choice(KEYS), random.randbytes(8).hex())
            began = time.monotonic()
            cause = ""
            while time.monotonic() < began + 600:
                try:
                    client.call("RPUSH", *write)
                    self.acknowledged.append(write)
                    break
                except Refusal as error:
                    cause = str(error)
                    time.sleep(0.1)
            self.slowest = max(self.slowest, (time.monotonic() - began, cause))

    def check(self) -> bool:
        client = Client(self.access)
        stored = {(key, value) for key in KEYS for value in client.call("LRANGE", key, "0", "-1")}
        lost = set(self.acknowledged) - stored
        assert not lost, f"{len(lost)} of {len(self.acknowledged)} acknowledged writes are lost"
        return True

    def wait_for_writes(self) -> None:
        count = len(self.acknowledged) + 100
        wait_for("more writes", lambda: len(self.acknowledged) > count)

    @contextlib.contextmanager
    def step(self, name: str, seconds_max: float = 5) -> Iterator[None]:
        """Writes during a step. Fails if any write so far is lost, or if one has taken longer than `seconds_max`."""
        began = time.monotonic()
        self.slowest = (0.0, "")
        stop = threading.Event()
        threads = [threading.Thread(target=self.write, args=[stop], daemon=True) for _ in range(3)]
        for thread in threads:
            thread.start()
        self.wait_for_writes()
        yield
        self.wait_for_writes()
        stop.set()
        for thread in threads:
            thread.join()
        wait_for("all keys to be readable", self.check)
        seconds, cause = self.slowest
        print(f"{name}: {time.monotonic() - began:.0f} s; all {len(self.acknowledged)} writes are there, the slowest took {seconds:.1f} s")
        assert seconds <= seconds_max, f"an outage: {cause}"
