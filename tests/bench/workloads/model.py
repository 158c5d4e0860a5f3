"""A case: the data that it needs, and the traffic that is measured.

These placeholders in the words of a command are filled in for each request:

  __key__     a number of the key range, drawn anew at each place    __same__    the number that the client drew last
  __data__    a value                                                __serial__  a number that is never used again
  __client__  the client's number, in four digits                    __cycle__   counts the client's passes over its commands, from 1
  __now__     the time in milliseconds                               __cursor__  the cursor of the client's last reply
"""

import re
import zlib
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

# Downloads, the compiled sender and results. Git ignores the directory.
WORK = Path(__file__).resolve().parent.parent / ".work"

PACKAGE, APPLICATIONS, COSTLY, CACHE, MESSAGES = "package", "applications", "costly", "cache", "messages"

Words = tuple[bytes, ...]


class CannotRun(Exception):
    """The reason why a case has no figure, at all or for one server."""


@dataclass(frozen=True)
class Command:
    words: Words
    # How often a client sends the command before it goes on to the next one.
    ratio: int = 1
    # Keys are Random, Gaussian, Zipfian, Sequential, or sequential from a different start for each client (Parallel).
    pattern: str = "R"

    @property
    def name(self) -> str:
        return self.words[0].decode().upper()

    @property
    def draws(self) -> int:
        return sum(word.count(b"__key__") for word in self.words)


class Role(Enum):
    COUNTED = "C"
    # Sends a blocking command again whenever it is answered.
    BLOCKED = "B"
    # Sends its commands once, and then only reads.
    LISTENING = "L"


@dataclass(frozen=True)
class Traffic:
    """Clients that each send the same commands in a cycle, a whole pipeline at a time."""

    commands: tuple[Command, ...]
    clients: int = 50
    pipeline: int = 1
    first_key: int = 1
    keys: int = 100_000
    # The distance between sequential keys.
    step: int = 1
    sizes: tuple[int, int] = (32, 32)
    random_data: bool = False
    # Of a preload, its length. Of measured traffic, the most that the data allows, if there is a bound.
    requests: int | None = None
    role: Role = Role.COUNTED
    reconnects: bool = False

    @property
    def cycle(self) -> int:
        return sum(command.ratio for command in self.commands)

    def mean_words(self) -> float:
        return sum(command.ratio * len(command.words) for command in self.commands) / self.cycle

    def mean_bytes(self) -> float:
        value = sum(self.sizes) / 2 - len(b"__data__")
        total = sum(command.ratio * (len(word) + value * word.count(b"__data__")) for command in self.commands for word in command.words)
        return total / self.cycle


@dataclass(frozen=True)
class Data:
    """The state of a server before a case. Cases with equal data may share it."""

    preloads: tuple[Traffic, ...] = ()
    config: tuple[tuple[str, str], ...] = ()
    # Seconds to wait after the preloads, for fields that are meant to have expired.
    pause: float = 0


@dataclass(frozen=True)
class Case:
    name: str
    group: str
    traffic: Traffic
    data: Data = Data()
    # Clients beside the counted ones, whose cost belongs to the counted requests.
    others: tuple[Traffic, ...] = ()
    # The case is a single request, such as SAVE, after these commands.
    once_after: tuple[Command, ...] | None = None
    # The share of the case's own data that is loaded.
    scale: float = 1

    @property
    def is_held_out(self) -> bool:
        """A fifth of the cases is never profiled, and shows whether tuning for the others carries over."""
        return self.group != CACHE and zlib.crc32(self.name.encode()) % 5 == 0

    @property
    def is_lua(self) -> bool:
        scripts = sum(command.ratio for command in self.traffic.commands if command.name in ("EVAL", "EVALSHA", "FCALL"))
        return 2 * scripts >= self.traffic.cycle


WORD = re.compile(rb'''"((?:\\.|[^"\\])*)"(?!\S)|'((?:\\.|[^'\\])*)'(?!\S)|(\S+)''', re.DOTALL)
ESCAPE = re.compile(rb"\\(x[0-9a-fA-F]{2}|.)", re.DOTALL)


def unescape(match: re.Match[bytes]) -> bytes:
    escaped = match[1]
    return bytes([int(escaped[1:], 16)]) if len(escaped) == 3 else {b"n": b"\n", b"r": b"\r", b"t": b"\t"}.get(escaped, escaped)


def split(line: str) -> Words:
    """The words of a command, which may have quotes and escapes as in redis-cli."""
    return tuple(ESCAPE.sub(unescape, b"".join(groups)) for groups in WORD.findall(line.encode()))


def command(line: str, *more: str | bytes, ratio: int = 1, pattern: str = "R") -> Command:
    """A command from a line, and further words that are taken as they are."""
    return Command(split(line) + tuple(word.encode() if isinstance(word, str) else word for word in more), ratio, pattern)


def commands(*lines: str | Command) -> tuple[Command, ...]:
    return tuple(command(line) if isinstance(line, str) else line for line in lines)


def once(*lines: str | Command) -> Traffic:
    """A preload that sends each command once."""
    return Traffic(commands(*lines), clients=1, requests=len(lines))


def each_key(keys: int, *lines: str | Command, size: int = 32, random_data: bool = False, passes: int = 1) -> Traffic:
    """A preload that sends the commands for each key in turn."""
    ordered = tuple(Command(each.words, pattern="S") for each in commands(*lines))
    return Traffic(ordered, clients=1, keys=keys, sizes=(size, size), random_data=random_data, requests=passes * keys * len(lines))
