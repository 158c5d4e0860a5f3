#!/usr/bin/env python3
"""Memory for usual shapes of data: EagleDB's `used_memory` beside that of each peer, and over the better peer's.

    tests/bench/shapes.py target/release/eagledb redis=redis-server valkey=valkey-server

Keys have 12 bytes. All lie in one hash slot, so that its table is as full as those of a database with millions of keys.
"""

import argparse
import os
import re
import statistics
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from harness import Replies, Server

RATIO_MAX = 1.1
MEDIAN_MAX = 0.8


@dataclass
class Shape:
    """`keys` keys, each made by `elements` commands. `words` returns a command from the key and the element's number."""

    name: str
    keys: int
    elements: int
    words: Callable[[str, int], str]

    def commands(self) -> Iterator[str]:
        for key in range(self.keys):
            for element in range(self.elements):
                yield self.words(f"{{k}}{key:09d}", key * self.elements + element)


def text(number: int, length: int) -> str:
    return f"v{number:0{length - 1}d}"[:length]


def scattered(number: int, digits: int) -> int:
    """A number of so many digits, different for each `number`, and far from its neighbours."""
    least = 10 ** (digits - 1)
    return least + number * 0x9E3779B97F4A7C15 % (8 * least + 1)


def uuid(number: int) -> str:
    digits = f"{number * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}"
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))


ELEMENTS: dict[str, Callable[[int], object]] = {
    "short strings": lambda n: text(n, 10),
    "UUIDs": uuid,
    "strings of 100": lambda n: text(n, 100),
    "strings of 1000": lambda n: text(n, 1000),
    "small numbers": lambda n: n % 1000,
    "7-digit numbers": lambda n: scattered(n, 7),
    "19-digit numbers": lambda n: scattered(n, 19),
}

COMMANDS: dict[str, Callable[[str, int, object], str]] = {
    "set": lambda key, n, element: f"SADD {key} {element}",
    "list": lambda key, n, element: f"RPUSH {key} {element}",
    "hash": lambda key, n, element: f"HSET {key} field{n % 100_000} {element}",
    "zset by rank": lambda key, n, element: f"ZADD {key} {n % 1000} {element}",
    "zset by time": lambda key, n, element: f"ZADD {key} {1_700_000_000_000 + n} {element}",
    "stream": lambda key, n, element: f"XADD {key} {1_700_000_000_000 + n}-0 field {element}",
}

COLLECTIONS = [
    ("set", "short strings", [1, 5, 20, 100, 200, 20_000]),
    ("set", "UUIDs", [5, 100, 20_000]),
    ("set", "strings of 100", [5, 200]),
    ("set", "small numbers", [5, 100]),
    ("set", "7-digit numbers", [100, 1000, 20_000]),
    ("set", "19-digit numbers", [5, 100, 1000, 20_000]),
    ("list", "short strings", [1, 5, 30, 64, 100, 200, 700, 1000, 20_000]),
    ("list", "strings of 100", [6, 20, 100, 1000]),
    ("list", "strings of 1000", [1, 3, 10, 100]),
    ("list", "small numbers", [10, 100, 20_000]),
    ("list", "7-digit numbers", [10, 100, 20_000]),
    ("list", "19-digit numbers", [10, 100, 20_000]),
    ("hash", "short strings", [1, 5, 20, 100, 500, 1000, 20_000]),
    ("hash", "strings of 100", [5, 100]),
    ("hash", "small numbers", [10, 100, 20_000]),
    ("hash", "7-digit numbers", [10, 100]),
    ("hash", "19-digit numbers", [10, 100, 20_000]),
    ("zset by rank", "short strings", [1, 5, 20, 100, 200, 20_000]),
    ("zset by rank", "7-digit numbers", [10, 100]),
    ("zset by time", "UUIDs", [5, 100, 20_000]),
    ("zset by time", "19-digit numbers", [10, 100, 20_000]),
    ("stream", "short strings", [1, 10, 20_000]),
    ("stream", "19-digit numbers", [20_000]),
]


def shapes(elements: int) -> Iterator[Shape]:
    for name, element in ELEMENTS.items():
        for ending, expiry in (("", ""), (", expiring", " EX 100000")):
            yield Shape(f"string: {name}{ending}", elements, 1, lambda k, n, e=element, x=expiry: f"SET {k} {e(n)}{x}")
    for kind, name, lengths in COLLECTIONS:
        for length in lengths:
            keys = max(1, elements // length)
            yield Shape(f"{kind}: {length} {name}", keys, length, lambda k, n, c=COMMANDS[kind], e=ELEMENTS[name]: c(k, n, e(n)))


def bytes_taken(server: Server, requests: bytes) -> int:
    """By how much the requests raise `used_memory` of an empty server."""
    server.renew()
    # Whatever a server allocates for its first key is not the data's.
    server.call("SET {k} 1")
    before = server.used_bytes()
    with server.connect() as connection:
        connection.sendall(requests + b"PING\r\n")
        Replies(connection).expect_pong()
    return server.used_bytes() - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("peers", nargs="+", metavar="NAME=PROGRAM")
    parser.add_argument("--cases", default="", help="a regular expression that chooses shapes")
    parser.add_argument("--elements", type=int, default=100_000, help="elements of all keys of a shape together")
    parser.add_argument("--port", type=int, default=7480)
    options = parser.parse_args()
    programs = [("eagledb", os.path.abspath(options.eagledb)), *(peer.split("=", 1) for peer in options.peers)]
    servers = [Server(name, [program, "--latency-tracking", "no"], options.port + number) for number, (name, program) in enumerate(programs)]
    ratios = []
    try:
        for server in servers:
            server.start()
        print(f"{'bytes for each element':<44}" + "".join(f"{server.name:>9}" for server in servers) + f"{'ratio':>7}")
        for shape in shapes(options.elements):
            if not re.search(options.cases, shape.name):
                continue
            requests = "".join(command + "\r\n" for command in shape.commands()).encode()
            ours, *theirs = costs = [bytes_taken(server, requests) / (shape.keys * shape.elements) for server in servers]
            ratios.append(ours / min(theirs))
            verdict = "  missed" if ratios[-1] > RATIO_MAX else ""
            print(f"{shape.name:<44}" + "".join(f"{cost:>9.1f}" for cost in costs) + f"{ratios[-1]:>7.2f}{verdict}", flush=True)
    finally:
        for server in servers:
            server.remove()
    print(f"median {statistics.median(ratios):.2f} (target {MEDIAN_MAX}), highest {max(ratios):.2f} (target {RATIO_MAX})")


if __name__ == "__main__":
    main()
