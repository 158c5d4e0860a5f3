#!/usr/bin/env python3
"""Replays access traces against full caches: misses, missed bytes and keys per gigabyte.

usage: misses.py [--only web07 ...] [--values json ...] TRACES EAGLEDB_BINARY [NAME=BINARY ...]

TRACES is a folder of files NAME.trace.xz, each a sequence of big-endian 32-bit keys. The peers are Redis 8.8 and Valkey 9.1 unless
others are named. A key is read, and written if it is missing. Each key of the trace stands for so many keys that maxmemory holds a
tenth of all bytes. The values are those of records.py. EagleDB has `preset cache`, and each peer runs with LRU and with LFU.

The peers' maxmemory follows EagleDB's resident memory, unless `--equal maxmemory` is given. Resident memory leaves out the program and
its libraries.

LRU has a clock of seconds, so a faster replay than the default makes it look worse than it is.
"""

import argparse
import contextlib
import lzma
import random
import struct
import time
from pathlib import Path

import records
from harness import Connection, Server, free_ports
from servers import peers

# Keys of a batch, and measurements of memory in a replay.
BATCH = 200
LOOKS = 40

PORTS = free_ports()


class Cache:
    """A server, and what was seen of it."""

    def __init__(self, name: str, command: list[str], policy: str, maxmemory: int) -> None:
        self.name, self.policy, self.maxmemory = name, policy, maxmemory
        self.server = Server(name, [*command, "--maxmemory", str(maxmemory), "--maxmemory-policy", policy], next(PORTS))
        self.misses = self.missed_bytes = 0
        self.resident: list[int] = []
        self.keys: list[int] = []

    def look(self, model: "Cache | None") -> None:
        """Measures the memory, and steers it toward that of the model."""
        resident, counts = 0, False
        for line in Path(f"/proc/{self.server.pid}/smaps").read_text().splitlines():
            if not line.split()[0].endswith(":"):
                counts = "/" not in line or self.server.dir in line
            elif counts and line.startswith("Rss:"):
                resident += int(line.split()[1]) << 10
        if model and int(self.server.info("stats")["evicted_keys"]):
            self.maxmemory += (model.resident[len(self.resident)] - resident) // 2
            self.server.call(f"CONFIG SET maxmemory {self.maxmemory}")
        self.resident.append(resident)
        self.keys.append(int(self.server.call("DBSIZE")[1:]))


class Replay:
    def __init__(self, path: Path, kind: str, options: argparse.Namespace) -> None:
        with lzma.open(path) as file:
            self.trace = [key for (key,) in struct.iter_unpack(">I", file.read(4 * options.requests))]
        chance, keys = random.Random(2), sorted(set(self.trace))
        values = records.load(kind)
        self.copies = max(round(10 * options.maxmemory * len(values) / sum(map(len, values)) / len(keys)), 1)
        self.entries = {key: [(b"key:%d:%d" % (key, copy), chance.choice(values)) for copy in range(self.copies)] for key in keys}
        self.bytes = sum(len(value) for key in self.trace for _, value in self.entries[key])
        self.seconds = options.seconds

    def run(self, caches: list[Cache], model: Cache | None) -> None:
        with contextlib.ExitStack() as stack:
            for cache in caches:
                stack.callback(cache.server.remove)
                cache.server.start()
            clients = [Connection(cache.server.connect()) for cache in caches]
            began, step = time.monotonic(), max(BATCH // self.copies, 1)
            for first in range(0, len(self.trace), step):
                entries = [entry for key in self.trace[first : first + step] for entry in self.entries[key]]
                reads = b"".join(b"GET %s\r\n" % key for key, _ in entries)
                for cache, client in zip(caches, clients, strict=True):
                    client.socket.sendall(reads)
                    missed = {}
                    for key, value in entries:
                        if client.input.readline() == b"$-1\r\n":
                            missed[key] = value
                        else:
                            assert client.input.read(len(value) + 2).startswith(value), key
                    client.pipeline(*((b"SET", key, value) for key, value in missed.items()))
                    cache.misses += len(missed)
                    cache.missed_bytes += sum(map(len, missed.values()))
                    if first * LOOKS >= len(cache.resident) * len(self.trace):
                        cache.look(None if cache is model else model)
                time.sleep(max(began + self.seconds * first / len(self.trace) - time.monotonic(), 0))

    def report(self, title: str, caches: list[Cache], ours: Cache) -> None:
        for cache in caches:
            resident, keys = cache.resident[LOOKS // 2 :], cache.keys[LOOKS // 2 :]
            print(
                f"| {title} | {cache.name} {cache.policy}",
                f"{cache.misses / len(self.trace) / self.copies:.1%} ({cache.misses / ours.misses:.2f})",
                f"{cache.missed_bytes / self.bytes:.1%} ({cache.missed_bytes / ours.missed_bytes:.2f})",
                f"{sum(resident) / len(resident) / 2**20:.1f}",
                f"{sum(keys) / sum(resident) * 2**30:,.0f} |",
                sep=" | ",
                flush=True,
            )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("traces", type=Path)
    parser.add_argument("binary")
    parser.add_argument("others", nargs="*", metavar="NAME=BINARY")
    parser.add_argument("--only", nargs="+", metavar="TRACE")
    parser.add_argument("--values", nargs="+", choices=records.KINDS, default=list(records.KINDS))
    parser.add_argument("--equal", choices=["resident", "maxmemory"], default="resident")
    parser.add_argument("--maxmemory", type=lambda text: int(text) << 20, default="64", help="MiB")
    parser.add_argument("--peer-extra", type=lambda text: int(text) << 20, default="0", help="MiB more for the peers, which use 1 when empty")
    parser.add_argument("--requests", type=int, default=200_000, help="of each trace, at most")
    parser.add_argument("--seconds", type=float, default=180, help="of a replay, at least")
    options = parser.parse_args()
    others = dict(other.split("=", 1) for other in options.others or peers())
    names = options.only or sorted(path.name.removesuffix(".trace.xz") for path in options.traces.glob("*.trace.xz"))
    if not names:
        parser.error(f"{options.traces} has no traces")
    print("| trace | values | equal | server | misses (ratio) | missed bytes (ratio) | resident MiB | keys per GiB |")
    print("|---" * 8 + "|")
    for trace in names:
        for kind in options.values:
            replay, limit = Replay(options.traces / f"{trace}.trace.xz", kind, options), options.maxmemory
            ours = Cache("eagledb", [options.binary, "--preset", "cache"], "allkeys-density", limit)
            theirs = limit + options.peer_extra
            caches = [ours, *(Cache(name, [others[name]], f"allkeys-{policy}", theirs) for name in others for policy in ("lru", "lfu"))]
            replay.run(caches, ours if options.equal == "resident" else None)
            replay.report(f"{trace} | {kind} | {options.equal}", caches, ours)


if __name__ == "__main__":
    main()
