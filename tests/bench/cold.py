#!/usr/bin/env python3
"""More data than memory: EagleDB beside RocksDB and the bare disk, one after the other in a control group. Needs root.

usage: cold.py [--memory 512] [--keys 8000000] [--seconds 20] [--parts ...] EAGLEDB_BINARY [NAME=BINARY ...]

The values have 400 bytes. RocksDB runs under the thin server of rocks.c, which is built here; that takes the packages librocksdb-dev and
gcc, and the disk's figures take fio. Parts:

  disk      random reads of 4 KiB past the cache, with 1, 2 and 64 in flight
  get       random GET by 50 clients, without a pipeline and with one of 16
  hot       2,000 GET a second, of hot keys and, for one in ten, of any; the 99th percentile of the hot ones beside their usual one
  snapshot  the same while BGSAVE reads all keys (EagleDB only)
  set       random SET as GET, and then with a pipeline for --set-seconds: the rate and the size of the files over time
  rocksdb   also measure RocksDB
"""

import argparse
import csv
import json
import os
import random
import selectors
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from cgroups import MemoryGroup
from harness import Server, wire

VALUE_BYTES, CLIENTS = 400, 50
# One key in so many is hot. Each has a page of its own, so together they take a sixth of the memory.
HOT_SHARE, HOT_RATE, HOT_CLIENTS = 400, 2000, 20
GET = wire(b"GET key:%012d", 1)
REPLY_BYTES = len(b"$%d\r\n" % VALUE_BYTES) + VALUE_BYTES + 2


def show(name, what, text):
    print(f"{name:<10} {what:<34} {text}", flush=True)


def disk(options):
    with tempfile.TemporaryDirectory(dir=options.dir) as folder:
        for depth in (1, 2, 64):
            command = ["fio", "--name=disk", f"--directory={folder}", f"--size={options.keys * 448}", "--direct=1", "--rw=randread",
                       "--bs=4k", "--ioengine=libaio", f"--iodepth={depth}", "--iodepth_batch_submit=0", "--time_based",
                       f"--iodepth_batch_complete_max={depth}", f"--runtime={max(2, options.seconds // 4)}", "--output-format=json"]
            read = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)["jobs"][0]["read"]
            show("disk", f"{depth} in flight", f"{read['iops']:8.0f} /s")


def stored_megabytes(server):
    sizes = [0]
    for path in Path(server.dir).iterdir():
        # RocksDB removes files all the time.
        try:
            sizes.append(path.stat().st_blocks * 512)
        except FileNotFoundError:
            continue
    return sum(sizes) >> 20


def benchmark(server, test, pipeline, requests, options):
    """Requests per second, and the 99th percentile and the worst time in milliseconds."""
    command = ["redis-benchmark", "-p", str(server.port), "-t", test, "-n", str(requests), "-r", str(options.keys),
               "-d", str(VALUE_BYTES), "-c", str(CLIENTS), "-P", str(pipeline), "--csv"]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    row = next(csv.DictReader(line for line in output.splitlines() if line.startswith('"')))
    return [float(row[name]) for name in ("rps", "p99_latency_ms", "max_latency_ms")]


def load(server, test, pipeline, options):
    """A short run brings the tables into memory and tells how many requests fill the time. Returns the rate."""
    rate, *_ = benchmark(server, test, pipeline, options.keys // 50, options)
    # RocksDB's threads end with their clients, and their time is not known then.
    before = None if server.name == "rocksdb" else server.cpu_seconds()
    requests = int(rate * options.seconds)
    rate, p99, worst = benchmark(server, test, pipeline, requests, options)
    spent = "" if before is None else f"   {(server.cpu_seconds() - before) / requests * 1e6:5.1f} us of the processor"
    show(server.name, f"{test.upper()}, pipeline {pipeline}", f"{rate:8.0f} /s   p99 {p99:6.1f} ms   worst {worst:7.1f}{spent}")
    return rate


def sustain(server, rate, options):
    steps, began = 5, time.monotonic()
    for _ in range(steps):
        rate, *_ = benchmark(server, "set", 16, int(rate * options.set_seconds / steps), options)
        show(server.name, f"SET, after {time.monotonic() - began:.0f} s", f"{rate:8.0f} /s   {stored_megabytes(server)} MB on disk")


def hot_p99(server, cold_share, goes_on, options):
    """The 99th percentile of GET of hot keys in milliseconds, while `goes_on()`. Each client has one request under way."""
    chance, selector, waits = random.Random(), selectors.SelectSelector(), []
    idle = [server.connect() for _ in range(HOT_CLIENTS)]
    clients = list(idle)
    for client in clients:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    due = time.monotonic()
    while goes_on():
        if idle and time.monotonic() >= due:
            is_hot = chance.random() >= cold_share
            number = chance.randrange(1, options.keys, HOT_SHARE) if is_hot else chance.randint(1, options.keys)
            client = idle.pop(0)
            selector.register(client, selectors.EVENT_READ, (time.monotonic(), is_hot))
            client.sendall(GET % number)
            due = max(due + 1 / HOT_RATE, time.monotonic() - 0.01)
        for key, _ in selector.select(max(0, due - time.monotonic()) if idle else 1):
            assert len(key.fileobj.recv(REPLY_BYTES, socket.MSG_WAITALL)) == REPLY_BYTES
            sent, is_hot = key.data
            if is_hot:
                waits.append(time.monotonic() - sent)
            selector.unregister(key.fileobj)
            idle.append(key.fileobj)
    for client in clients:
        client.close()
    waits.sort()
    return 1000 * waits[len(waits) * 99 // 100]


def for_seconds(seconds):
    end = time.monotonic() + seconds
    return lambda: time.monotonic() < end


def read_hot_keys(server, options):
    """Reads each hot key once. Returns how many pages EagleDB has read from the disk for that."""
    def pages():
        return int(server.info("pool").get("pool_pages_read", 0)) if server.name != "rocksdb" else 0

    before, numbers = pages(), range(1, options.keys, HOT_SHARE)
    with server.connect() as client:
        replies = client.makefile("rb")
        for first in range(0, len(numbers), 100):
            batch = numbers[first:first + 100]
            client.sendall(b"".join(GET % number for number in batch))
            replies.read(len(batch) * REPLY_BYTES)
    return pages() - before


def hot(server, options):
    for _ in range(3):
        read_hot_keys(server, options)
    usual, mixed = (hot_p99(server, share, for_seconds(options.seconds / 2), options) for share in (0, 0.1))
    show(server.name, "hot keys, one in ten cold", f"p99 {mixed:.2f} ms, usually {usual:.2f}")


def snapshot(server, options):
    for _ in range(3):
        read_hot_keys(server, options)
    began, dump = time.monotonic(), Path(server.dir) / "dump.rdb"
    assert server.call("BGSAVE").startswith(b"+Background")
    p99 = hot_p99(server, 0, lambda: not dump.exists(), options)
    took = time.monotonic() - began
    show(server.name, "hot keys during BGSAVE", f"p99 {p99:.2f} ms; {took:.0f} s; {read_hot_keys(server, options)} pages to read again")
    dump.unlink()


def measure(server, options):
    server.start()
    began = time.monotonic()
    server.fill(b"SET key:%012d " + b"x" * VALUE_BYTES, options.keys)
    show(server.name, "fill", f"{options.keys / (time.monotonic() - began):8.0f} /s   {stored_megabytes(server)} MB on disk")
    os.sync()
    if "get" in options.parts:
        for pipeline in (1, 16):
            load(server, "get", pipeline, options)
    if "hot" in options.parts:
        hot(server, options)
    if "snapshot" in options.parts and server.name != "rocksdb":
        snapshot(server, options)
    if "set" in options.parts:
        load(server, "set", 1, options)
        sustain(server, load(server, "set", 16, options), options)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("others", nargs="*", metavar="NAME=BINARY", help="other builds of EagleDB")
    parser.add_argument("--memory", type=int, default=512, help="megabytes")
    parser.add_argument("--keys", type=int, default=8_000_000)
    parser.add_argument("--seconds", type=int, default=20, help="of each load")
    parser.add_argument("--set-seconds", type=int, default=300)
    parser.add_argument("--parts", default="disk,get,hot,snapshot,set,rocksdb", type=lambda text: text.split(","))
    parser.add_argument("--only", metavar="NAME", help="measure only this server")
    parser.add_argument("--dir", help="a folder on the disk that is to be measured")
    parser.add_argument("--port", type=int, default=7790)
    options = parser.parse_args()
    if "disk" in options.parts:
        disk(options)
    with tempfile.TemporaryDirectory() as folder:
        programs = [("eagledb", options.binary), *(other.split("=", 1) for other in options.others)]
        if "rocksdb" in options.parts:
            source, rocks = Path(__file__).with_name("rocks.c"), f"{folder}/rocks"
            subprocess.run(["cc", "-O2", "-pthread", "-o", rocks, source, "-lrocksdb"], check=True)
            programs.append(("rocksdb", rocks))
        for name, program in programs:
            if options.only not in (None, name):
                continue
            with MemoryGroup(options.memory) as group:
                server = Server(name, group.around([os.path.abspath(program)]), options.port, options.dir)
                try:
                    measure(server, options)
                finally:
                    server.remove()


if __name__ == "__main__":
    main()
