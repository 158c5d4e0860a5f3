#!/usr/bin/env python3
"""Processor time of each command on small and large compressed keys, beside Redis and beside EagleDB without compression.

    tests/bench/compressed.py EAGLEDB [EAGLEDB...] [--redis redis-server] [--only TEXT] [--top N]

The commands are those of tests/cases/compressed/commands. One client sends one request at a time, to one key after another. The servers
take turns, and each figure is the least of three rounds, so a busy machine changes the ratios little. The compressor is paused, so keys
stay cold. The table is sorted by the last binary's time divided by that of Redis, worst first. A command that Redis lacks is compared with
the last binary without compression.
"""

import argparse
import contextlib
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import (
    Connection,
    RawConnection,
    Server,
    Word,
    connect,
    encode,
    free_port,
    wait_until,
)

CASES = Path(__file__).parent.parent / "cases/compressed"
ROUNDS = 3
# A round has this many requests, unless it has taken `ROUND_SECONDS` by then.
REQUESTS = 32
ROUND_SECONDS = 0.15
# The number of elements for which `$elements` stands.
ELEMENTS = 200
# Copies the keys from database 1, in the form that they have there.
RESTORE = "redis.call('SELECT', 1) for i = 1, tonumber(ARGV[1]) do redis.call('COPY', 'k' .. i, 'k' .. i, 'DB', 0) end"


@dataclass(frozen=True)
class Form:
    name: str
    section: str
    keys: int
    elements: int
    element_bytes: int


FORMS = [
    Form("string 500 B", "string", 32, 5, 100),
    Form("string 100 KB", "string", 32, 1000, 100),
    Form("hyperloglog", "hyperloglog", 32, 2000, 20),
    Form("hash 10", "hash", 32, 10, 50),
    Form("hash 200", "hash", 32, 200, 60),
    Form("set 120", "set", 32, 120, 50),
    Form("zset 120", "zset", 32, 120, 50),
    Form("zset 1,000", "zset", 32, 1000, 0),
    Form("json 1 KB", "json", 32, 15, 60),
    Form("list 100", "list", 32, 100, 100),
    Form("list 100,000", "list", 2, 80_000, 100),
    Form("stream 100", "stream", 32, 100, 100),
    Form("stream 50,000", "stream", 2, 50_000, 100),
]


def lines_of(section: str) -> Iterator[str]:
    current = ""
    for line in (CASES / "commands").read_text().splitlines():
        if line.startswith("["):
            current = line.strip("[]")
        elif line and not line.startswith("#") and current in ("any", section):
            yield line


def request(line: str, form: Form, names: Sequence[str], number: int) -> list[Word]:
    keys = [f"k{key + 1}" for key in range(form.keys)]
    some = names[:ELEMENTS]
    meanings: dict[str, Sequence[Word]] = {
        "$key": [keys[number % form.keys]],
        "$keys": keys,
        "$nkeys": [form.keys],
        "$element": [names[number % len(names)]],
        "$elements": some,
        "$nelements": [len(some)],
        "$middle": [form.elements // 2],
        "$len": [form.elements],
    }
    words: list[Word] = []
    for word in line.lstrip("+! ").split():
        name, *rest = word.split(":")
        if name == "$each":
            words += [part for key in keys for part in (key, *rest)]
        elif name == "$keys" and rest:
            words += rest * form.keys
        else:
            words += meanings.get(word, [word])
    return words


class Contender:
    """A server with the keys of one form."""

    def __init__(self, server: Server, compresses: bool) -> None:
        self.server, self.compresses = server, compresses
        self.client: RawConnection = server.start_raw()
        self.is_changed = True

    def fill(self, form: Form) -> list[str]:
        """Returns the names of elements, or none if the server lacks the type."""
        self.client.must("FLUSHALL")
        self.is_changed = True
        if form.section == "json" and self.client.call("JSON.TYPE", "none").startswith(b"-"):
            return []
        filler = Connection(connect(self.server.port))
        filler.call("SELECT", 1)
        script = (CASES / "fill.lua").read_text()
        names: list[str] = filler.call("EVAL", script, 0, form.section, form.keys, form.elements, form.element_bytes)
        if self.compresses:
            self.client.must("DEBUG", "PAUSE-CRON", 0)
            plain = sum(filler.call("MEMORY", "USAGE", f"k{key + 1}") for key in range(form.keys))
            sizes = [plain]

            def is_cold() -> bool:
                sizes.append(sum(filler.call("DEBUG", "STORED-BYTES", f"k{key + 1}") for key in range(form.keys)))
                return sizes[-1] < plain * 0.8 and sizes[-6:].count(sizes[-1]) == 6

            wait_until(f"the compression of {form.name}", is_cold, pause=0.5)
            self.client.must("DEBUG", "PAUSE-CRON", 1)
        filler.socket.close()
        return names

    def seconds(self, line: str, form: Form, names: Sequence[str]) -> float | None:
        """The processor time of one request in one round, or `None` if the server refuses it."""
        if self.is_changed:
            self.client.must("FLUSHDB", "SYNC")
            self.client.must("EVAL", RESTORE, 0, form.keys)
        self.is_changed = b"+write" in self.client.call("COMMAND", "INFO", command_of(line))
        count = REQUESTS if line.startswith("+") or not self.is_changed else min(REQUESTS, form.keys) if "$key " in f"{line} " else 1
        requests = [encode(request(line, form, names, number), ["ECHO", "end of reply"]) for number in range(count)]
        began, before, done = time.monotonic(), self.server.cpu_seconds(), 0
        for bytes_ in requests:
            if self.call(bytes_).startswith(b"-") and not line.startswith("!"):
                return None
            done += 1
            if time.monotonic() - began > ROUND_SECONDS:
                break
        return (self.server.cpu_seconds() - before) / done

    def call(self, request_and_echo: bytes) -> bytes:
        """Returns the first bytes of the reply. Parsing a long reply would take much longer than the server needs for it."""
        self.client.socket.sendall(request_and_echo)
        first = last = self.client.socket.recv(1 << 20)
        while not last.endswith(b"\r\nend of reply\r\n"):
            received = self.client.socket.recv(1 << 20)
            if not received:
                raise SystemExit(f"{self.server.name} has closed the connection")
            last = last[-32:] + received
        return first


def command_of(line: str) -> str:
    first, second, *_ = line.lstrip("+! ").split()
    return f"{first}|{second}" if first in ("XGROUP", "XINFO", "OBJECT", "MEMORY") else first


Row = tuple[float, str, str, list[float | None]]


def measure(contenders: Sequence[Contender], form: Form, only: str) -> Iterator[Row]:
    lines = [line for line in lines_of(form.section) if only.lower() in f"{form.name} {line}".lower()]
    names = [contender.fill(form) for contender in contenders] if lines else []
    for line in lines:
        rounds = [
            [contender.seconds(line, form, own) if own else None for contender, own in zip(contenders, names, strict=True)]
            for _ in range(ROUNDS)
        ]
        least = [min(filter(None, times), default=None) for times in zip(*rounds, strict=True)]
        base, last = least[0] or least[1], least[-1]
        if not base or not last:
            raise SystemExit(f"EagleDB refuses {line} on {form.name}")
        yield last / base, form.name, line.lstrip("+! "), least


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+")
    parser.add_argument("--redis", default="redis-server")
    parser.add_argument("--only", default="", help="only the rows whose key and command have this text")
    parser.add_argument("--top", type=int, help="print only so many rows")
    options = parser.parse_args()
    common = ["--appendonly", "no", "--enable-debug-command", "yes", "--hll-sparse-max-bytes", "0"]
    eagledb = [*common, "--worker-threads", "1", "--compression"]
    commands = [("redis", [options.redis, *common]), ("plain", [options.binaries[-1], *eagledb, "no"])]
    commands += [(Path(binary).name, [binary, *eagledb, "yes"]) for binary in options.binaries]
    with contextlib.ExitStack() as stack:
        contenders = [Contender(stack.enter_context(Server(name, line, free_port())), line[-1] == "yes") for name, line in commands]
        rows = sorted((row for form in FORMS for row in measure(contenders, form, options.only)), key=lambda row: -row[0])
    print(f"{'ratio':>6} {'key':14}", *(f"{name[:9]:>9}" for name, _ in commands), " microseconds")
    for ratio, key, line, times in rows[: options.top]:
        print(f"{ratio:6.1f} {key:14}", *(f"{seconds * 1e6:9.0f}" if seconds else f"{'-':>9}" for seconds in times), "", line)
    print(f"{sum(row[0] > 2 for row in rows)} of {len(rows)} rows take more than twice the time")


if __name__ == "__main__":
    main()
