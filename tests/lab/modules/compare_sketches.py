#!/usr/bin/env python3
"""Compares EagleDB with a Redis 8.8 that has RedisBloom: replies, payloads, chunks, files and replication, in both directions.

    tests/lab/modules/compare_sketches.py target/release/eagledb redis-server /path/to/redisbloom.so
"""

import argparse
import collections
import json
import os
import shutil
import sys

from harness import RawConnection, Server, bulk, lab_server, wait_until
from sketch_requests import Generator, Request

KINDS = ["bloom", "cuckoo", "cms", "topk", "tdigest"]
ITEMS = [f"item{number}" for number in range(3000)]
# For each key: the requests that build it, and those that read it. The key is put after the command's name.
VALUES: dict[str, tuple[list[Request], list[Request]]] = {
    "bloom": ([["BF.MADD", *ITEMS[:1500]]], [["BF.MEXISTS", *ITEMS], ["BF.DEBUG"]]),
    "large bloom": ([["BF.RESERVE", 0.001, 10_000_000], ["BF.MADD", *ITEMS[:1500]]], [["BF.MEXISTS", *ITEMS], ["BF.INFO"]]),
    "cuckoo": ([["CF.INSERT", "ITEMS", *ITEMS[:2500]], ["CF.DEL", ITEMS[0]]], [["CF.MEXISTS", *ITEMS], ["CF.INFO"]]),
    "large cuckoo": ([["CF.RESERVE", 300_000], ["CF.INSERT", "ITEMS", *ITEMS[:1500]]], [["CF.MEXISTS", *ITEMS], ["CF.INFO"]]),
    "cms": ([["CMS.INITBYDIM", 30_001, 3], ["CMS.INCRBY", *(word for item in ITEMS[::2] for word in (item, 7))]], [["CMS.QUERY", *ITEMS]]),
    "topk": ([["TOPK.RESERVE", 20, 5000, 4, 1], ["TOPK.ADD", *ITEMS, *ITEMS[:9]]], [["TOPK.LIST", "WITHCOUNT"], ["TOPK.COUNT", *ITEMS]]),
    "empty topk": ([["TOPK.RESERVE", 3]], [["TOPK.LIST"], ["TOPK.INFO"]]),
    "tdigest": ([["TDIGEST.CREATE"], ["TDIGEST.ADD", *range(20)]], [["TDIGEST.QUANTILE", 0, 0.1, 0.5, 1], ["TDIGEST.CDF", 7]]),
    "single tdigest": ([["TDIGEST.CREATE"], ["TDIGEST.ADD", 5]], [["TDIGEST.MIN"], ["TDIGEST.MAX"]]),
}


def text(word: object) -> str:
    return word.decode("latin-1") if isinstance(word, bytes) else str(word)


class Pair:
    """Sends each request to both servers, and counts the differences."""

    def __init__(self, ours: RawConnection, theirs: RawConnection, show: int) -> None:
        self.ours, self.theirs, self.show = ours, theirs, show
        self.differences: collections.Counter[str] = collections.Counter()
        self.session: list[tuple[list[str], str]] = []
        self.count = 0

    def differ(self, name: str, details: str) -> None:
        self.differences[name] += 1
        if self.differences[name] <= self.show:
            earlier = "; ".join(" ".join(request) for request, _ in self.session)
            print(f"{name}: {details[:900]}\n  after {earlier[-600:]!a}")

    def agree(self, *request: object) -> bool:
        words = [text(word).encode("latin-1") for word in request]
        ours, theirs = self.ours.call(*words), self.theirs.call(*words)
        self.count += 1
        if ours != theirs:
            self.differ(text(request[0]), f"{request}\n  EagleDB {ours!r}\n  Redis   {theirs!r}")
        self.session.append(([text(word) for word in request], text(theirs)))
        return ours == theirs

    def run(self, kind: str, writes: list[Request], reads: list[Request]) -> bool:
        """Runs a session. Then both load Redis's payload and read again, and Redis loads EagleDB's payload."""
        self.session = []
        if not all(self.agree(*request) for request in [["FLUSHALL"], ["SET", "text", "plain"], *writes]):
            return False
        if b"Observations\r\n:1\r\n" in self.theirs.call("TDIGEST.INFO", "k"):
            return True
        if not all(self.agree(*request) for request in reads):
            return False
        if self.theirs.call("EXISTS", "k") == b":0\r\n":
            return True
        ours, theirs = self.ours.must("DUMP", "k"), self.theirs.must("DUMP", "k")
        if not all(self.agree(*request) for request in [["RESTORE", "k", 0, theirs, "REPLACE"], *reads]):
            return False
        self.theirs.must("RESTORE", "k", 0, ours, "REPLACE")
        # A top-K payload has addresses, and EagleDB does not merge a t-digest that it saves.
        if kind == "topk":
            return all(self.agree(*request) for request in reads)
        if kind != "tdigest" and self.theirs.must("DUMP", "k") != theirs:
            self.differ("DUMP", f"{ours!r}\n  {theirs!r}")
        return True


def compare_replies(ours: RawConnection, theirs: RawConnection, options: argparse.Namespace) -> bool:
    generator, pair, recorded = Generator(options.seed), Pair(ours, theirs, options.show), []
    for number in range(options.sessions):
        kind, protocol = KINDS[number % len(KINDS)], 2 + number // len(KINDS) % 2
        for client in (ours, theirs):
            client.must("HELLO", protocol)
        if pair.run(kind, *generator.session(kind)) and number < 100:
            recorded += [json.dumps([protocol, *case], separators=(",", ":")) + "\n" for case in pair.session]
    if options.record:
        with open(options.record, "w") as file:
            file.writelines(recorded)
    print(f"{pair.count} requests, differences: {dict(pair.differences) or 'none'}")
    return not pair.differences


def fill(client: RawConnection, suffix: str) -> None:
    for key, (writes, _) in VALUES.items():
        for name, *rest in writes:
            client.must(name, key + suffix, *rest)


def assert_equal(way: str, source: RawConnection, target: RawConnection, keys: list[str], suffix: str = "") -> None:
    for key in keys:
        for name, *rest in VALUES[key][1]:
            due, found = (client.must(name, key + suffix, *rest) for client in (source, target))
            if due != found:
                raise SystemExit(f"{way}: {name} {key}: {due[:200]!r} became {found[:200]!r}")
    print(f"{way}: equal")


def copy_chunks(source: RawConnection, target: RawConnection, family: str, key: str) -> None:
    position = 0
    while True:
        _, number, data = source.must(f"{family}.SCANDUMP", key, position).split(b"\r\n", 2)
        if (position := int(number[1:])) == 0:
            return
        target.must(f"{family}.LOADCHUNK", key, position, bulk(data))


def compare_copies(direction: str, source: Server, command: list[str]) -> None:
    client, keys = RawConnection(source.port), list(VALUES)
    client.must("FLUSHALL")
    fill(client, "")
    client.must("SAVE")
    with lab_server(command) as target:
        shutil.copy(f"{source.dir}/dump.rdb", target.dir)
        assert_equal(f"a snapshot {direction}", client, target.start_raw(), keys)
    client.must("CONFIG", "SET", "aof-use-rdb-preamble", "no", "appendonly", "yes")
    idle = [b"aof_rewrite_in_progress:0", b"aof_rewrite_scheduled:0"]
    wait_until("the rewrite", lambda: all(line in client.must("INFO", "persistence") for line in idle))
    fill(client, " later")
    client.must("CONFIG", "SET", "appendonly", "no")
    with lab_server([*command, "--appendonly", "yes"]) as target:
        shutil.copytree(f"{source.dir}/appendonlydir", f"{target.dir}/appendonlydir")
        other = target.start_raw()
        assert_equal(f"the base of an append-only file {direction}", client, other, keys)
        assert_equal(f"the writes of an append-only file {direction}", client, other, keys, " later")
    with lab_server(command) as target:
        other, filters = target.start_raw(), [key for key in keys if key.endswith(("bloom", "cuckoo"))]
        for key in filters:
            copy_chunks(client, other, "BF" if key.endswith("bloom") else "CF", key)
        assert_equal(f"chunks {direction}", client, other, filters)
        other.must("REPLICAOF", "127.0.0.1", source.port)
        wait_until("the replica", lambda: b"master_link_status:up" in other.must("INFO", "replication"))
        fill(client, " streamed")
        if client.must("WAIT", 1, 60_000) != b":1\r\n":
            raise SystemExit("the replica does not count as a whole copy")
        assert_equal(f"a full synchronisation {direction}", client, other, keys)
        assert_equal(f"the replication stream {direction}", client, other, keys, " streamed")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("server", help="redis-server")
    parser.add_argument("module", help="the library of RedisBloom")
    parser.add_argument("--sessions", type=int, default=2000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--show", type=int, default=2, help="the most differences to print for one command")
    parser.add_argument("--only", choices=["replies", "copies"])
    parser.add_argument("--record", metavar="FILE", help="write the first sessions, as in tests/cases/sketches")
    options = parser.parse_args()
    reference = [options.server, "--loadmodule", os.path.abspath(options.module)]
    eagledb, is_equal = [os.path.abspath(options.eagledb), "--dialect", "redis-8.0"], True
    with lab_server(reference) as theirs, lab_server([*eagledb, "--repl-modules", "bf"]) as ours:
        clients = ours.start_raw(), theirs.start_raw()
        if options.only != "copies":
            is_equal = compare_replies(*clients, options)
        if options.only != "replies":
            compare_copies("to EagleDB", theirs, eagledb)
            compare_copies("from EagleDB", ours, reference)
    return 0 if is_equal else 1


if __name__ == "__main__":
    sys.exit(main())
