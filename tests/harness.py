"""What the scripts of tests/bench and tests/lab share: servers, connections, requests, and waiting for a condition.

Each folder whose scripts import this module has a symbolic link to it. It needs only the standard library.
"""

import contextlib
import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Self

Word = str | bytes | int | float

PATIENCE_SECONDS = 120
# The file in a server's folder that has its log, if it keeps one.
LOG = "server.log"
# `Server.fill` sends this many requests in a batch, and has two batches under way.
BATCH = 2000


def wait_until(
    what: str,
    holds: Callable[[], object],
    seconds: float = PATIENCE_SECONDS,
    pause: float = 0.05,
    *,
    despite: tuple[type[Exception], ...] = (),
    error: type[BaseException] = SystemExit,
) -> float:
    """Returns the seconds until `holds()` was true, or raises `error` after `seconds`. The exceptions in `despite` count as false."""
    began = time.monotonic()
    while True:
        with contextlib.suppress(*despite):
            if holds():
                return time.monotonic() - began
        if time.monotonic() - began > seconds:
            raise error(f"timed out after {seconds} s while waiting for {what}")
        time.sleep(pause)


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def free_port() -> int:
    """A port that the kernel chooses. It may be too high to have a cluster bus 10,000 above it."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


def free_ports() -> Iterator[int]:
    """Ports that nobody listens on, below those that the kernel gives to clients."""
    return filter(is_free, random.sample(range(10_000, 17_000), 1000))


def connect(port: int, timeout: float | None = PATIENCE_SECONDS) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port), timeout)


def bulk_string(content: bytes) -> bytes:
    return b"$%d\r\n%s\r\n" % (len(content), content)


def array_header(length: int) -> bytes:
    return b"*%d\r\n" % length


def encode(*requests: Sequence[Word]) -> bytes:
    """The requests in RESP. Each is a sequence of words."""
    parts = []
    for words in requests:
        parts.append(array_header(len(words)))
        parts += [bulk_string(word if isinstance(word, bytes) else str(word).encode()) for word in words]
    return b"".join(parts)


def wire(form: bytes, count: int) -> bytes:
    """A template for a request with `%d` in it. It is in RESP if its words are as long for 1 as for `count`, and inline otherwise."""
    words = []
    for word in form.split():
        least, most = (word % ((number,) * word.count(b"%")) for number in (1, count))
        if len(least) != len(most):
            return form + b"\r\n"
        words.append(b"$%d\r\n" % len(least) + word + b"\r\n")
    return array_header(len(words)) + b"".join(words)


def bulk(reply: bytes) -> bytes:
    """A raw string reply without its header. Any other reply stays whole."""
    return reply.partition(b"\r\n")[2][:-2] if reply[:1] in b"$=" and reply != b"$-1\r\n" else reply


def fields(info: str) -> dict[str, str]:
    """The fields in a reply of INFO."""
    return dict(line.split(":", 1) for line in info.splitlines() if ":" in line)


class ErrorReply(Exception):
    """An error reply of the server."""


class Connection:
    """A client of RESP2. A reply is text, a number, `None` or a list, and an error reply raises `ErrorReply`."""

    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected
        self.input = connected.makefile("rb", 1 << 20)

    def send(self, *requests: Sequence[Word]) -> None:
        self.socket.sendall(encode(*requests))

    def call(self, *words: Word) -> Any:
        self.send(words)
        return self.receive()

    def pipeline(self, *requests: Sequence[Word]) -> list[Any]:
        """Sends all requests at once, and returns their replies."""
        self.send(*requests)
        return [self.receive() for _ in requests]

    def receive(self) -> Any:
        line = self.read_line()[:-2]
        kind, rest = line[:1], line[1:]
        if kind == b":":
            return int(rest)
        if kind not in b"$*" or rest == b"-1":
            return self.simple(line)
        if kind == b"$":
            return self.string(self.read(int(rest) + 2)[:-2])
        return [self.receive() for _ in range(int(rest))]

    def simple(self, line: bytes) -> Any:
        """The value of a status, an error or a null. The line begins with its type."""
        if line[:1] == b"-":
            raise ErrorReply(line[1:].decode())
        return line[1:].decode() if line[:1] == b"+" else None

    def string(self, content: bytes) -> Any:
        """The value of a bulk string."""
        return content.decode()

    def read_line(self) -> bytes:
        line = self.input.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("the server has closed the connection")
        return line

    def read(self, size: int) -> bytes:
        content = self.input.read(size)
        if len(content) < size:
            raise ConnectionError("the server has closed the connection")
        return content


class RawConnection(Connection):
    """A client of RESP2 or RESP3 that returns the bytes of each reply, for comparisons."""

    def __init__(self, port: int) -> None:
        super().__init__(connect(port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def receive(self) -> bytes:
        line = self.read_line()
        if line[:1] in b"$=" and int(line[1:]) >= 0:
            return line + self.read(int(line[1:]) + 2)
        if line[:1] in b"*~>%":
            count = int(line[1:]) * (2 if line[:1] == b"%" else 1)
            return line + b"".join(self.receive() for _ in range(count))
        return line

    def read_until(self, end: bytes) -> bytes:
        """The bytes before `end`, which ends a line."""
        found = b""
        while not found.endswith(end):
            found += self.read_line()
        return found.removesuffix(end)

    def must(self, *words: Word) -> bytes:
        """Returns a string without its header, and any other reply whole. An error ends the run."""
        reply = self.call(*words)
        if reply[:1] == b"-":
            raise SystemExit(f"{str(words)[:200]}: {reply!r}")
        return bulk(reply)


class Replies:
    """Skips the replies to batches of requests without parsing them. Each batch ends with a PING."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection, self.unread = connection, bytearray()

    def expect_pong(self) -> None:
        """Reads up to the end of a batch, in which nothing may have failed."""
        end = b"+PONG\r\n"
        while (found := self.unread.find(end)) < 0:
            received = self.connection.recv(1 << 20)
            if not received:
                raise SystemExit(f"the server closed the connection: {bytes(self.unread[-200:])!r}")
            self.unread += received
        batch = self.unread[:found]
        assert not batch.startswith(b"-") and b"\r\n-" not in batch, bytes(batch[:200])
        del self.unread[: found + len(end)]


class Server:
    """A process of EagleDB, Redis or Valkey on 127.0.0.1, which writes no snapshots by itself.

    Its folder is `folder`, or else a new one in `parent`. With `keeps_log`, all its output goes to `LOG` in that folder. Without, its
    standard output is dropped. A `with` block does not start the server, but kills it and removes the folder at the end.
    """

    def __init__(
        self, name: str, command: Sequence[str], port: int, parent: str | None = None, *, folder: str = "", keeps_log: bool = False
    ) -> None:
        self.name, self.command, self.port, self.keeps_log = name, list(command), port, keeps_log
        self.dir = folder or tempfile.mkdtemp(prefix=f"server-{name}-", dir=parent)
        self.process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()

    def launch(self) -> None:
        """Starts the process, and does not wait for it."""
        line = [*self.command, "--port", str(self.port), "--dir", self.dir, "--save", "", "--bind", "127.0.0.1"]
        if self.keeps_log:
            with Path(self.dir, LOG).open("ab") as log:
                self.process = subprocess.Popen(line, stdout=log, stderr=log)
        else:
            self.process = subprocess.Popen(line, stdout=subprocess.DEVNULL)

    def wait_ready(self, is_ready: Callable[[], object], pause: float = 0.05) -> None:
        """Waits until `is_ready()`. Fails at once if the process ends."""

        def has_started() -> object:
            if self.running().poll() is not None:
                raise SystemExit(f"{self.name} did not start: {' '.join(self.command)}\n{self.log()[-2000:]}")
            return is_ready()

        wait_until(f"{self.name} to start", has_started, pause=pause)

    def start(self, request: str = "PING", reply: bytes = b"+PONG", pause: float = 0.0001) -> float:
        """Returns the seconds until the server gives that reply. The default pause is short, because benchmarks measure this time."""
        began = time.monotonic()
        self.launch()
        self.wait_ready(lambda: self.call(request) == reply, pause)
        return time.monotonic() - began

    def start_raw(self) -> RawConnection:
        """Starts the server, and connects to it."""
        self.start(pause=0.05)
        return RawConnection(self.port)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.wait(60)
            self.process = None

    def kill(self) -> None:
        self.stop(signal.SIGKILL)

    def remove(self) -> None:
        self.kill()
        shutil.rmtree(self.dir, ignore_errors=True)

    def renew(self) -> None:
        """Starts the server again without its files. A server that is only emptied keeps memory from before."""
        self.kill()
        for file in Path(self.dir).iterdir():
            file.unlink()
        self.start()

    def running(self) -> subprocess.Popen[bytes]:
        assert self.process, f"{self.name} is not started"
        return self.process

    @property
    def pid(self) -> int:
        return self.running().pid

    def log(self) -> str:
        path = Path(self.dir, LOG)
        return path.read_text(errors="replace") if path.exists() else ""

    def connect(self) -> socket.socket:
        return connect(self.port, 600)

    def call(self, line: str) -> Any:
        """Runs an inline command on a new connection.

        Returns bytes: the first line of the reply, or of its content if it is a string. Returns `None` if the connection fails.
        """
        try:
            with self.connect() as connection:
                connection.sendall(line.encode() + b"\r\n")
                replies = connection.makefile("rb")
                reply = replies.readline().strip()
                return replies.readline().strip() if reply[:1] == b"$" and reply != b"$-1" else reply
        except OSError:
            return None

    def info(self, section: str) -> dict[str, str]:
        with self.connect() as connection:
            connection.sendall(b"INFO %s\r\nQUIT\r\n" % section.encode())
            return fields(connection.makefile("rb").read().decode())

    def fill(self, form: bytes, count: int) -> None:
        """Runs the command `form` for each number from 1 to `count`, which replaces all its `%d`. No request may fail."""
        request = wire(form, count)
        places = request.count(b"%")
        with self.connect() as connection:
            replies, waiting = Replies(connection), 0
            for first in range(1, count + 1, BATCH):
                numbers = range(first, min(first + BATCH, count + 1))
                arguments = tuple(number for number in numbers for _ in range(places))
                connection.sendall(request * len(numbers) % arguments + b"PING\r\n")
                waiting += 1
                if waiting == 2:
                    replies.expect_pong()
                    waiting -= 1
            for _ in range(waiting):
                replies.expect_pong()

    def flush(self) -> None:
        """Empties the server, and waits until it has freed the memory."""
        assert self.call("FLUSHALL") == b"+OK"
        used = 0

        def is_steady() -> bool:
            nonlocal used
            before, used = used, self.used_bytes()
            return abs(used - before) <= 1 << 16

        wait_until(f"{self.name} to free its memory", is_steady, 60, 0.3)

    def used_bytes(self) -> int:
        return int(self.info("memory")["used_memory"])

    def cpu_seconds(self) -> float:
        """The processor time of all threads, including those that have ended, to the nanosecond."""
        # The ID that clock_getcpuclockid(3) gives for the process.
        return time.clock_gettime(~self.pid << 3 | 2)

    def resident_bytes(self) -> int:
        return int(Path(f"/proc/{self.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def family_bytes(self) -> int:
        """The memory of the process and its children. Shared pages count once."""
        total = 0
        children = subprocess.run(["pgrep", "-P", str(self.pid)], capture_output=True, text=True, check=False).stdout.split()
        for process in [str(self.pid), *children]:
            with contextlib.suppress(OSError), open(f"/proc/{process}/smaps_rollup") as smaps:
                total += sum(int(line.split()[1]) for line in smaps if line.startswith("Pss:")) * 1024
        return total


def lab_server(command: Sequence[str]) -> Server:
    """A server on a free port that allows DEBUG, serves a replica at once, and writes a log. It is not started yet."""
    options = ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0", "--logfile", LOG]
    return Server("lab", [*command, *options], free_port())
