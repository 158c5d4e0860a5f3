#!/usr/bin/env python3
"""Runs a full cache of all types in a control group of 1.5 times maxmemory plus 128 MiB, while it builds indexes, writes
snapshots and gets new replicas. Needs root. The pool is in shared memory, so the kernel cannot page it out.

Fails if the server ends, if INFO misses the resident memory by over a tenth, or if a replica or a snapshot fails.
"""

import argparse
import collections
import itertools
import json
import os
import random
import struct
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "bench"))

from cgroups import MemoryGroup
from harness import RawConnection, Word, lab_server, wait_until

MIB = 1 << 20
CONSTANT_MIB = 128
PATIENCE_SECONDS = 600
PARTS = ("used_memory_pool", "used_memory_heap", "used_memory_code")
WORDS = ["".join(random.choices("abcdefghilmnoprstu", k=random.randint(3, 10))) for _ in range(30_000)]
TEXT = " ".join(random.choices(WORDS, k=500_000))
INDEXES = {
    "long": "PREFIX 1 long: SCHEMA t TEXT",
    "short": "PREFIX 1 short: SCHEMA t TEXT SORTABLE n NUMERIC v VECTOR HNSW 6 TYPE FLOAT32 DIM 64 DISTANCE_METRIC L2",
    "json": "ON JSON PREFIX 1 json: SCHEMA $.t AS t TEXT $.tags[*] AS tags TAG",
}
# The answers to queries that ask for too much, and to keys that exist or were just evicted.
REFUSALS = (b"SEARCH_OOM", b"Timeout limit", b"exist")


def text(size: int) -> str:
    start = random.randrange(len(TEXT) - size)
    return TEXT[start : start + size]


def vector() -> bytes:
    return struct.pack("<64f", *(random.random() for _ in range(64)))


def writes(names: int) -> Iterator[list[Word]]:
    """About 600 KB of all types."""
    n = random.randrange(names)
    items = random.sample(WORDS, 200)
    yield ["HSET", f"long:{n}", "t", text(100_000)]
    for part in range(10):
        yield ["HSET", f"short:{n}:{part}", "t", text(1000), "n", n, "v", vector()]
        yield ["VADD", f"vectors:{n}", "FP32", vector(), items[part]]
        yield ["XADD", f"stream:{n}", "*", "t", text(1000)]
        yield ["TS.ADD", f"series:{n}", random.randrange(10**9), part, "ON_DUPLICATE", "LAST", "LABELS", "group", n % 10]
    yield ["JSON.SET", f"json:{n}", "$", json.dumps({"t": text(5000), "tags": items})]
    yield ["SET", f"string:{n}", text(random.randrange(500_000)), "EX", 3600]
    yield ["RPUSH", f"list:{n}", *(text(500) for _ in range(50))]
    yield ["ARSET", f"array:{n}", 0, *items]
    yield ["SADD", f"set:{n}", *items]
    yield ["ZADD", f"zset:{n}", *(word for item in items for word in (str(len(item)), item))]
    yield ["PFADD", f"hll:{n}", *items]
    yield ["BF.INSERT", f"bloom:{n}", "CAPACITY", 20_000, "ITEMS", *items]
    yield ["CF.INSERT", f"cuckoo:{n}", "CAPACITY", 20_000, "ITEMS", *items]
    yield ["CMS.INITBYDIM", f"cms:{n}", 1000, 4]
    yield ["CMS.INCRBY", f"cms:{n}", items[0], 1]
    yield ["TOPK.RESERVE", f"topk:{n}", 10]
    yield ["TOPK.ADD", f"topk:{n}", *items[:20]]
    yield ["TDIGEST.CREATE", f"digest:{n}"]
    yield ["TDIGEST.ADD", f"digest:{n}", *range(50)]


def queries() -> Iterator[list[Word]]:
    for index in INDEXES:
        yield ["FT.SEARCH", index, random.choice(WORDS)]
        yield ["FT.AGGREGATE", index, "*", "LOAD", "*", "WITHCURSOR", "COUNT", 1, "MAXIDLE", 5000]
    yield ["FT.SEARCH", "short", "*=>[KNN 10 @v $v]", "PARAMS", 2, "v", vector(), "DIALECT", 2]
    yield ["FT.SEARCH", "long", "*", "LIMIT", 0, 100_000]
    yield ["FT.SEARCH", "long", "*", "LIMIT", 0, 200]
    yield ["TS.MRANGE", "-", "+", "FILTER", "group=1"]


def info(client: RawConnection, section: str) -> dict[str, str]:
    return dict(line.split(":", 1) for line in client.must("INFO", section).decode().splitlines() if ":" in line)


class Soak:
    def __init__(self, client: RawConnection, group: Path, options: argparse.Namespace) -> None:
        self.client = client
        self.group = group
        self.options = options
        self.process = Path("/proc") / info(client, "server")["process_id"]
        self.started = time.monotonic()
        self.counts: collections.Counter[str] = collections.Counter()
        self.worst_miss = 0.0
        self.peak = 0
        self.heap_peak = 0
        self.waiting_peak = 0

    def elapsed(self) -> float:
        return time.monotonic() - self.started

    def kernel_bytes(self, field: str) -> int:
        return int((self.process / "status").read_text().split(f"{field}:")[1].split()[0]) << 10

    def send(self, requests: list[list[Word]]) -> None:
        self.client.send(*requests)
        for request in requests:
            reply = self.client.receive()
            if reply[:1] == b"-" and not any(refusal in reply for refusal in REFUSALS):
                raise SystemExit(f"{request[:2]}: {reply!r}")
            self.counts["refused queries"] += reply.startswith(b"-SEARCH_OOM")
        self.counts["requests"] += len(requests)

    def charged_bytes(self) -> int:
        """The group's anonymous and shared memory, by the names of both versions of control groups."""
        lines = (line.split() for line in (self.group / "memory.stat").read_text().splitlines())
        return sum(int(value) for name, value in lines if name in ("rss", "anon", "shmem"))

    def measure(self) -> None:
        before = self.charged_bytes()
        memory = info(self.client, "memory")
        least, most = sorted((before, self.charged_bytes()))
        pool, heap, code = (int(memory[part]) for part in PARTS)
        self.heap_peak = max(self.heap_peak, heap)
        self.waiting_peak = max(self.waiting_peak, int(memory["mem_clients_slaves"]))
        self.peak = max(self.peak, most)
        # In a nearly empty server, the pool's reserve alone is over a tenth.
        if least > self.options.maxmemory * MIB // 2:
            miss = (pool + heap) / min(max(pool + heap, least), most) - 1
            unexplained = min((pool + heap + code) / int(memory["used_memory_rss"]) - 1, 0)
            self.worst_miss = max(self.worst_miss, miss, unexplained, key=abs)
            self.counts["samples"] += 1

    def step(self) -> None:
        """Writes a burst, unless the processes have had their share of the time."""
        cpu = info(self.client, "cpu")
        seconds = float(cpu["used_cpu_sys"]) + float(cpu["used_cpu_user"]) + sum(os.times()[:4])
        if seconds < self.options.cpu * self.elapsed():
            for _ in range(20):
                self.send(list(writes(4 * self.options.maxmemory)))
        else:
            self.send([["INCR", "steps"]])
            time.sleep(0.1)
        self.measure()

    def run_for(self, seconds: float) -> None:
        end = min(self.elapsed() + seconds, self.options.seconds)
        while self.elapsed() < end:
            self.step()

    def run_until(self, client: RawConnection, section: str, field: str, value: str) -> None:
        end = self.elapsed() + PATIENCE_SECONDS
        while info(client, section)[field] != value:
            if self.elapsed() > end:
                raise SystemExit(f"timed out while waiting for {field} to be {value}")
            self.step()

    def round(self, index: str, port: int) -> None:
        """Builds an index anew, while a snapshot is written and a new replica synchronises."""
        self.client.must("FT.DROPINDEX", index)
        self.run_for(10)
        self.client.must("FT.CREATE", index, *INDEXES[index].split())
        self.client.must("BGSAVE")
        with lab_server([self.options.binary]) as made:
            replica = made.start_raw()
            replica.must("REPLICAOF", "127.0.0.1", port)
            for _ in range(100):
                self.send(list(writes(4 * self.options.maxmemory)))
                self.measure()
            self.run_until(replica, "replication", "master_link_status", "up")
            self.run_until(self.client, "search", "search_number_of_active_indexes_indexing", "0")
            self.run_until(self.client, "persistence", "rdb_bgsave_in_progress", "0")
            wait_until("the replica to have as many keys", lambda: replica.must("DBSIZE") == self.client.must("DBSIZE"))
        if info(self.client, "persistence")["rdb_last_bgsave_status"] != "ok":
            raise SystemExit("a snapshot has failed")
        self.counts["rounds"] += 1
        for _ in range(4):
            for query in queries():
                self.send([query])
                self.measure()
            self.run_for(20)

    def report(self) -> None:
        print(
            f"{self.elapsed():.0f} s: up to {self.peak // MIB} MiB in the group,",
            f"peak RSS {self.kernel_bytes('VmHWM') // MIB} MiB, heap up to {self.heap_peak // MIB} MiB,",
            f"up to {self.waiting_peak // MIB} MiB waiting for a replica,",
            f"INFO off by up to {self.worst_miss:+.1%}, {info(self.client, 'stats')['evicted_keys']} evicted keys,",
            ", ".join(f"{count} {name}" for name, count in self.counts.items()),
            flush=True,
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("seconds", type=int)
    parser.add_argument("--maxmemory", type=int, default=256, help="in MiB")
    parser.add_argument("--cpu", type=float, default=0.33, help="the average share of a core for all processes")
    parser.add_argument("--with", dest="directives", nargs=argparse.REMAINDER, default=[], help="arguments of the primary")
    options = parser.parse_args()
    cap = options.maxmemory * 3 // 2 + CONSTANT_MIB
    with MemoryGroup(cap) as group, tempfile.TemporaryDirectory(dir="/dev/shm") as shared:
        command = [options.binary, "--pool-path", f"{shared}/pool", "--maxmemory", f"{options.maxmemory}mb"]
        with lab_server(group.around([*command, "--maxmemory-policy", "allkeys-lru", *options.directives])) as primary:
            soak = Soak(primary.start_raw(), group.path, options)
            try:
                for index, definition in INDEXES.items():
                    soak.client.must("FT.CREATE", index, *definition.split())
                while info(soak.client, "stats")["evicted_keys"] == "0":
                    soak.step()
                for index in itertools.cycle(INDEXES):
                    soak.round(index, primary.port)
                    soak.report()
                    if soak.elapsed() >= options.seconds:
                        break
            except ConnectionError:
                raise SystemExit(f"a server has ended after {soak.elapsed():.0f} s:\n{primary.log()[-2000:]}") from None
    if abs(soak.worst_miss) > 0.1 or not soak.counts["samples"]:
        raise SystemExit("INFO does not account for the resident memory within a tenth")
    print(f"passed within {cap} MiB")


if __name__ == "__main__":
    main()
