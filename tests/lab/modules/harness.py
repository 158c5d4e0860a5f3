"""Servers in temporary folders, and a client that keeps the bytes of each reply."""

import contextlib
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence

Word = str | bytes | int


class Client:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def send(self, *requests: Sequence[Word]) -> None:
        out = []
        for request in requests:
            words = [word if isinstance(word, bytes) else str(word).encode() for word in request]
            out.append(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
        self.socket.sendall(b"".join(out))

    def receive(self) -> bytes:
        line = self.input.readline()
        if not line:
            raise ConnectionError("the server has closed the connection")
        if line[:1] in b"$=" and int(line[1:]) >= 0:
            return line + self.input.read(int(line[1:]) + 2)
        if line[:1] in b"*~>%":
            count = int(line[1:]) * (2 if line[:1] == b"%" else 1)
            return line + b"".join(self.receive() for _ in range(count))
        return line

    def read_until(self, end: bytes) -> bytes:
        """The bytes before `end`, which ends a line."""
        found = b""
        while not found.endswith(end):
            found += (line := self.input.readline())
            if not line:
                raise ConnectionError("the server has closed the connection")
        return found.removesuffix(end)

    def call(self, *words: Word) -> bytes:
        self.send(words)
        return self.receive()

    def must(self, *words: Word) -> bytes:
        """Returns a string without its header, and any other reply whole. An error ends the run."""
        reply = self.call(*words)
        if reply[:1] == b"-":
            raise SystemExit(f"{str(words)[:200]}: {reply!r}")
        return bulk(reply)


def bulk(reply: bytes) -> bytes:
    return reply.partition(b"\r\n")[2][:-2] if reply[:1] in b"$=" and reply != b"$-1\r\n" else reply


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not holds():
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out while waiting for {what}")
        time.sleep(0.05)


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Server:
    def __init__(self, command: Sequence[str]) -> None:
        self.port = free_port()
        self.dir = tempfile.mkdtemp(prefix="modules-")
        self.command = [*command, "--port", str(self.port), "--bind", "127.0.0.1", "--dir", self.dir, "--save", ""]
        self.command += ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0", "--logfile", "log"]
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> Client:
        self.process = process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL)

        def is_ready() -> bool:
            if process.poll() is not None:
                raise SystemExit(f"{' '.join(self.command)} has ended:\n{self.log()[-2000:]}")
            with contextlib.suppress(OSError):
                return Client(self.port).call("PING") == b"+PONG\r\n"
            return False

        wait_until("the server to start", is_ready)
        return Client(self.port)

    def log(self) -> str:
        with open(f"{self.dir}/log", errors="replace") as file:
            return file.read()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()


@contextlib.contextmanager
def server(command: Sequence[str]) -> Iterator[Server]:
    """A server that is not started yet. It is killed, and its folder removed, at the end."""
    made = Server(command)
    try:
        yield made
    finally:
        made.kill()
        shutil.rmtree(made.dir, ignore_errors=True)
