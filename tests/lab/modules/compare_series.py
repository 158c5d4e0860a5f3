#!/usr/bin/env python3
"""Compares EagleDB with a Redis 8.8 that has RedisTimeSeries: replies, payloads, files and replication, in both directions.

    tests/lab/modules/compare_series.py target/release/eagledb redis-server /path/to/redistimeseries.so
"""

import argparse
import json
import os
import re
import shutil
import sys

from harness import RawConnection, Server, lab_server, wait_until
from series_requests import AGGREGATORS, Generator, Request


def comparable(reply: bytes) -> bytes:
    """Leaves out the sizes in TS.INFO. Doubles of RESP3 are compared by their values."""
    reply = re.sub(rb"(memoryUsage|chunkCount)\r\n:\d+", rb"\1", reply)
    return re.sub(rb"(?m)^,(.*)\r", lambda found: b",%r\r" % float(found[1]), reply)


def replies(client: RawConnection, requests: list[Request]) -> list[bytes]:
    client.send(*requests)
    return [client.receive() for _ in requests]


def compare_replies(ours: RawConnection, theirs: RawConnection, options: argparse.Namespace) -> bool:
    generator, compared, differences, cases = Generator(options.seed), 0, 0, []
    for number in range(options.sessions):
        protocol, requests = 2 + number % 2, generator.session(number)
        both = [replies(client, [["HELLO", protocol], *requests])[1:] for client in (ours, theirs)]
        for at, (request, found, due) in enumerate(zip(requests, *both, strict=True)):
            compared += 1
            if comparable(found) != comparable(due):
                differences += 1
                if differences <= options.show:
                    history = "; ".join(" ".join(map(str, words)) for words in requests[:at] if "RANGE" not in str(words[0]))
                    report = f"after {history}\n  {' '.join(map(str, request))}\n  EagleDB {found!r}\n  Redis   {due!r}"
                    print(report.replace("\\r\\n", " "))
                break
            if found == due and number < 40:
                cases.append(json.dumps([protocol, list(map(str, request)), due.decode()], separators=(",", ":")) + "\n")
    if options.record:
        with open(options.record, "w") as file:
            file.writelines(cases)
    print(f"{compared} requests, {differences} sessions with a difference")
    return differences == 0


def create(client: RawConnection, prefix: str) -> None:
    for encoding in ("compressed", "uncompressed"):
        client.must("TS.CREATE", f"{prefix}{encoding}", "ENCODING", encoding, "RETENTION", 5000, "LABELS", "all", 1)
        client.must("TS.CREATE", f"{prefix}empty {encoding}", "ENCODING", encoding, "IGNORE", 1, 2.5, "LABELS", "all", 1)
    for name in AGGREGATORS:
        client.must("TS.CREATE", prefix + name, "LABELS", "all", 1, "name", name)
        client.must("TS.CREATERULE", f"{prefix}compressed", prefix + name, "AGGREGATION", name, 700, 3)
    client.must("TS.ADD", f"{prefix}now", "*", 1, "LABELS", "all", 1)
    extend(client, [f"{prefix}compressed", f"{prefix}uncompressed"], 1000)


def extend(client: RawConnection, keys: list[str], start: int) -> None:
    generator = Generator(start)
    for key in keys:
        times = sorted(generator.sample(range(start, start + 9000), 1500))
        samples = [(key, time, generator.value(True) if time < start + 6000 else time / 100) for time in times]
        client.must("TS.MADD", *(word for sample in samples for word in sample))


def assert_equal(way: str, source: RawConnection, target: RawConnection) -> None:
    due, found = (client.must("TS.MRANGE", "-", "+", "WITHLABELS", "FILTER", "all=1") for client in (source, target))
    if due != found or len(due) < 10_000:
        at = max(0, len(os.path.commonprefix([due, found])) - 100)
        raise SystemExit(f"{way}: {due[at:at + 200]!r} became {found[at:at + 200]!r}")
    print(f"{way}: equal")


def compare_copies(direction: str, source: Server, command: list[str]) -> None:
    client = RawConnection(source.port)
    client.must("FLUSHALL")
    create(client, "")
    client.must("SAVE")
    with lab_server(command) as target:
        shutil.copy(f"{source.dir}/dump.rdb", target.dir)
        assert_equal(f"a snapshot {direction}", client, other := target.start_raw())
        other.must("RESTORE", "uncompressed", 0, client.must("DUMP", "uncompressed"), "REPLACE")
        assert_equal(f"a payload {direction}", client, other)
        for each in (client, other):
            extend(each, ["compressed", "uncompressed", "empty compressed", "empty uncompressed"], 10_000)
        assert_equal(f"open buckets and chunks {direction}", client, other)
    client.must("CONFIG", "SET", "aof-use-rdb-preamble", "no", "appendonly", "yes")
    idle = [b"aof_rewrite_in_progress:0", b"aof_rewrite_scheduled:0"]
    wait_until("the rewrite", lambda: all(line in client.must("INFO", "persistence") for line in idle))
    create(client, "later ")
    client.must("CONFIG", "SET", "appendonly", "no")
    with lab_server([*command, "--appendonly", "yes"]) as target:
        shutil.copytree(f"{source.dir}/appendonlydir", f"{target.dir}/appendonlydir")
        assert_equal(f"an append-only file {direction}", client, target.start_raw())
    with lab_server(command) as target:
        other = target.start_raw()
        other.must("REPLICAOF", "127.0.0.1", source.port)
        wait_until("the replica", lambda: b"master_link_status:up" in other.must("INFO", "replication"))
        create(client, "streamed ")
        extend(client, ["compressed"], 19_000)
        if client.must("WAIT", 1, 60_000) != b":1\r\n":
            raise SystemExit("the replica does not count as a whole copy")
        assert_equal(f"replication {direction}", client, other)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("server", help="redis-server")
    parser.add_argument("module", help="the library of RedisTimeSeries")
    parser.add_argument("--sessions", type=int, default=2000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--show", type=int, default=5, help="the most differences to print")
    parser.add_argument("--only", choices=["replies", "copies"])
    parser.add_argument("--record", metavar="FILE", help="write the first sessions, as in tests/cases/time_series")
    options = parser.parse_args()
    reference = [options.server, "--loadmodule", os.path.abspath(options.module)]
    eagledb, is_equal = [os.path.abspath(options.eagledb), "--dialect", "redis-8.0"], True
    with lab_server(reference) as theirs, lab_server([*eagledb, "--repl-modules", "timeseries"]) as ours:
        clients = ours.start_raw(), theirs.start_raw()
        if options.only != "copies":
            is_equal = compare_replies(*clients, options)
        if options.only != "replies":
            compare_copies("to EagleDB", theirs, eagledb)
            compare_copies("from EagleDB", ours, reference)
    return 0 if is_equal else 1


if __name__ == "__main__":
    sys.exit(main())
