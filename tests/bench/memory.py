"""Bytes for each key or element, beside other servers: the part `memory` of figures.py and of table.py."""

import re
import statistics
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from harness import Server


@dataclass(frozen=True)
class Shape:
    name: str
    # The command that stores one key or element, whose number takes the place of each %d.
    form: bytes
    # The most bytes that are wanted for each.
    target: int | None = None
    # Whether the larger count applies, and by how much the count is divided.
    large: bool = False
    fewer: int = 1
    # The bytes are given for each of so many elements of a key.
    elements: int = 1
    # How often the command is sent for each key.
    passes: int = 1


def repeated(form: bytes, count: int) -> bytes:
    """So many words, in which a number takes the place of #."""
    return b" ".join(form.replace(b"#", b"%02d" % number) for number in range(10, 10 + count))


SHAPES = [
    Shape("strings, 16-byte key, 8-byte value", b"SET key:%012d v%07d", 55, large=True),
    Shape("strings, 16-byte key, 16-byte value", b"SET key:%012d val:%012d", 60, large=True),
    Shape("strings, 16-byte key, 64-byte value", b"SET key:%012d v%063d", 115, large=True),
    Shape("strings, 16-byte key, 200-byte value", b"SET key:%012d v%0199d", fewer=2),
    Shape("strings, 16-byte key, 1-KiB value", b"SET key:%012d x%01023d", 1110, large=True, fewer=5),
    Shape("strings, 16-byte key, 10-KB value", b"SET key:%012d x%09999d", fewer=50),
    Shape("strings with an expiry", b"SET key:%012d val:%012d EX 86400"),
    Shape("counters", b"INCRBY key:%012d %d"),
    Shape("hashes of 5 small fields", b"HSET key:%012d f1 %d f2 %d f3 %d f4 %d f5 %d", 120),
    Shape("hashes of 50 fields, per field", b"HSET key:%012d " + repeated(b"field# value-of#", 50), fewer=20, elements=50),
    Shape("hashes of 5 fields of 100 bytes", b"HSET key:%012d " + repeated(b"field# " + b"v" * 100, 5), fewer=5),
    Shape("hashes of 5 fields with an expiry", b"HSETEX key:%012d EX 86400 FIELDS 5 " + repeated(b"f# value#", 5), fewer=4),
    Shape("fields of one hash", b"HSET hash field:%d %d", 60),
    Shape("sets of 5 strings", b"SADD key:%012d " + repeated(b"tag-#", 5), fewer=2),
    Shape("sets of 100 strings, per member", b"SADD key:%012d " + repeated(b"member:#", 100), fewer=50, elements=100),
    Shape("sets of 100 small numbers, per member", b"SADD key:%012d " + repeated(b"#", 100), fewer=50, elements=100),
    Shape("sets of 80 64-bit numbers, per member", b"SADD key:%012d " + repeated(b"#34567890123456789", 80), fewer=50, elements=80),
    # The last of these numbers do not fit a signed integer of 64 bits.
    Shape("sets of 90 19-digit numbers, per member", b"SADD key:%012d " + repeated(b"#34567890123456789", 90), fewer=50, elements=90),
    Shape("members of one set", b"SADD set member:%d", 40),
    Shape("19-digit numbers of one set", b"SADD set 1%018d"),
    Shape("lists of 3 short elements", b"RPUSH key:%012d " + repeated(b"element:#", 3), fewer=2),
    Shape("lists of 64 short elements, per element", b"RPUSH key:%012d " + repeated(b"element:#", 64), fewer=20, elements=64),
    Shape("lists of 64 single pushes, per element", b"RPUSH key:%012d element:10", fewer=50, elements=64, passes=64),
    Shape("elements of one list", b"RPUSH list element:%d", 21),
    Shape("200-byte elements of one list", b"RPUSH list e%0199d", fewer=4),
    Shape("zsets of 10 members", b"ZADD key:%012d " + repeated(b"# member:#", 10), fewer=5),
    Shape("zsets of 100 members, per member", b"ZADD key:%012d " + repeated(b"#.5 member:#", 100), fewer=100, elements=100),
    Shape("members of one zset", b"ZADD zset %d member:%d", 70),
    Shape("streams of one entry", b"XADD key:%012d 1-1 field %d", fewer=20),
    Shape("entries of one stream", b"XADD stream %d-1 field %d", 26),
    Shape("HyperLogLogs of 20 elements", b"PFADD key:%012d " + repeated(b"visitor:#", 20), fewer=5),
]


@dataclass(frozen=True)
class Cost:
    """Growth for each key or element: of used_memory, of the pages in which that lies, and of resident memory."""

    used: float
    pages: float
    resident: float


@dataclass(frozen=True)
class Row:
    name: str
    target: int | None
    # By the server's name. A server that lacks the command is missing.
    costs: dict[str, Cost]

    def ratio(self, name: str, peers: Sequence[str]) -> float | None:
        """A server's used_memory over the better peer's."""
        best = min((self.costs[peer].used for peer in peers if peer in self.costs), default=None)
        return self.costs[name].used / best if best and name in self.costs else None


def cost_of(server: Server, shape: Shape, count: int) -> Cost | None:
    server.renew()
    if server.call(shape.form.split()[0].decode()).startswith(b"-ERR unknown"):
        return None
    resident, before = server.resident_bytes(), server.info("memory")
    for _ in range(shape.passes):
        server.fill(shape.form, count)
    after, grown = server.info("memory"), server.resident_bytes() - resident
    server.renew()
    used, pages = (int(after[field]) - int(before[field]) for field in ("used_memory", "allocator_active"))
    return Cost(*(total / count / shape.elements for total in (used, pages, grown)))


def measure(servers: Sequence[Server], wanted: str, keys: int, large: int) -> Iterator[Row]:
    """Each shape whose name matches, alone in all servers at once."""
    for shape in SHAPES:
        if re.search(wanted, shape.name):
            count = (large if shape.large else keys) // shape.fewer
            with ThreadPoolExecutor(len(servers)) as pool:
                costs = {server.name: pool.submit(cost_of, server, shape, count) for server in servers}
            yield Row(shape.name, shape.target, {name: cost for name, future in costs.items() if (cost := future.result())})


def markdown(rows: Sequence[Row], ours: Sequence[str], peers: Sequence[str]) -> str:
    """Bytes of used_memory in each server, and the ratios of our servers to the better peer, with their median and their worst."""
    names = [*ours, *peers]
    lines = [["bytes for each key or element", *names, *(f"{name} / better peer" for name in ours)], ["---"] * (1 + len(names + [*ours]))]
    for row in rows:
        lines.append([row.name, *(f"{row.costs[name].used:.1f}" if name in row.costs else "-" for name in names),
                      *(f"{ratio:.2f}" if (ratio := row.ratio(name, peers)) else "-" for name in ours)])
    ratios = [[ratio for row in rows if (ratio := row.ratio(name, peers))] for name in ours]
    if all(ratios):
        for title, of in (("**median**", statistics.median), ("**worst**", max)):
            lines.append([title, *[""] * len(names), *(f"{of(column):.2f}" for column in ratios)])
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)
