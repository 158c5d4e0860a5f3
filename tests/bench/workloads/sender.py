"""Compiles sender.c, writes its plans, and drives it."""

import functools
import hashlib
import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from harness import array_header, bulk_string

from .model import WORK, CannotRun, Command, Traffic

KINDS = {b"key": b"K", b"same": b"=", b"data": b"D", b"client": b"C", b"cycle": b"Y", b"serial": b"S", b"now": b"N", b"cursor": b"U"}
PLACEHOLDER = re.compile(b"__(%s)__" % b"|".join(KINDS))


@functools.cache
def program(name: str = "sender") -> Path:
    source = Path(__file__).with_name(f"{name}.c")
    built = WORK / f"{name}-{hashlib.sha256(source.read_bytes()).hexdigest()[:12]}"
    if not built.exists():
        WORK.mkdir(exist_ok=True)
        partial = built.with_suffix(f".{os.getpid()}")
        subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-o", partial, source, "-lm", "-lssl"], check=True)
        partial.rename(built)
    return built


def text(content: bytes) -> bytes:
    return b"T %d\n%s" % (len(content), content)


def encode(command: Command) -> bytes:
    """A command in the protocol, cut at the words that have placeholders."""
    parts, fixed = [], [array_header(len(command.words))]
    for word in command.words:
        pieces = PLACEHOLDER.split(word)
        if len(pieces) == 1:
            fixed.append(bulk_string(word))
            continue
        if fixed:
            parts.append(text(b"".join(fixed)))
            fixed = []
        inner = [KINDS[piece] + b" 0\n" if index % 2 else text(piece) for index, piece in enumerate(pieces) if piece]
        parts += [b"W %d\n" % len(inner), *inner]
    if fixed:
        parts.append(text(b"".join(fixed)))
    return b"%d %s %d\n%s" % (command.ratio, command.pattern.encode(), len(parts), b"".join(parts))


def write_plan(path: Path, groups: Sequence[Traffic]) -> None:
    with path.open("wb") as plan:
        plan.write(b"%d\n" % len(groups))
        for group in groups:
            numbers = (group.clients, group.pipeline, group.reconnects, group.first_key, group.keys, group.step, *group.sizes,
                       group.random_data, len(group.commands))
            plan.write(b"%s %s\n" % (group.role.value.encode(), b" ".join(b"%d" % number for number in numbers)))
            plan.writelines(encode(command) for command in group.commands)


class Endpoint(NamedTuple):
    port: int
    # The command with which each client logs in.
    login: str = ""
    has_tls: bool = False


class Sender:
    """The clients of a plan, connected to one server. A failure, such as an error reply, raises CannotRun."""

    def __init__(self, to: Endpoint, plan: Path) -> None:
        arguments = [str(to.port), str(plan), to.login and f"{to.login}\r\n", "tls" if to.has_tls else "plain"]
        self.process = subprocess.Popen([str(program()), *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        assert self.process.stdin and self.process.stdout
        self.input, self.output = self.process.stdin, self.process.stdout
        self.answer()

    def answer(self) -> str:
        word, _, rest = self.output.readline().decode(errors="replace").strip().partition(" ")
        if word not in ("ready", "done"):
            self.close()
            raise CannotRun(rest.partition(", with args")[0][:120] or "the sender ended")
        return rest

    def send(self, requests: int, clients: int) -> tuple[float, int]:
        """Returns the seconds until all replies had come, and how many were null, empty, zero or negative."""
        self.input.write(b"%d %d 0\n" % (requests, clients))
        seconds, empty = self.answer().split()
        return float(seconds), int(empty)

    def send_at_rate(self, requests: int, clients: int, rate: int) -> tuple[int, list[float]]:
        """Returns the number of misses, each of which has added a request, and the p50, p99 and p99.9 of the latency in seconds."""
        self.input.write(b"%d %d %d\n" % (requests, clients, rate))
        _, misses, *latencies = self.answer().split()
        return int(misses), [float(latency) for latency in latencies]

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self.input.close()
        self.output.close()
