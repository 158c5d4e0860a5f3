"""Clients that write to a cluster without pause, and record each acknowledged write."""

import binascii
import contextlib
import functools
import random
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from harness import Connection, ErrorReply, wait_until

Address = tuple[str, int]
KEYS = [f"list:{number}" for number in range(200)]

# Threads wait too, and SystemExit would end them without a message.
wait_for = functools.partial(wait_until, seconds=600, pause=0.5, despite=(OSError, ErrorReply), error=AssertionError)


@dataclass
class Access:
    """How clients connect. A change applies to new connections."""

    seeds: Callable[[], list[Address]]
    password: str = ""
    tls: ssl.SSLContext | None = None

    def connect(self, address: Address) -> Connection:
        plain = socket.create_connection(address, timeout=1)
        plain.settimeout(10)
        connection = Connection(self.tls.wrap_socket(plain) if self.tls else plain)
        if self.password:
            connection.call("AUTH", "default", self.password)
        return connection


class Client:
    """Reads the slots again after each error, through a new connection to a seed."""

    def __init__(self, access: Access) -> None:
        self.access = access
        self.ranges: list[Any] = []
        self.connections: dict[Address, Connection] = {}

    def call(self, command: str, key: str, *words: str) -> Any:
        slot = binascii.crc_hqx(key.encode(), 0) % 16384
        try:
            self.ranges = self.ranges or self.access.connect(random.choice(self.access.seeds())).call("CLUSTER", "SLOTS")
            address = next((node[0], node[1]) for first, last, node, *_ in self.ranges if first <= slot <= last)
            if address not in self.connections:
                self.connections[address] = self.access.connect(address)
            return self.connections[address].call(command, key, *words)
        except (OSError, ErrorReply, IndexError, StopIteration) as error:
            self.ranges = []
            self.connections.clear()
            raise ErrorReply(repr(error)) from error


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
                except ErrorReply as error:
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
