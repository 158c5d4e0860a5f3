#!/usr/bin/env python3
"""Kills a server that has 20 times more data than memory, again and again, and looks whether anything is lost. Needs root.

usage: cold_kills.py [--seconds 3600] [--memory 96] [--period 120] EAGLEDB_BINARY

Each key's value is made of its number and version, and has a length that changes with them. Clients write and read random keys;
every reply is checked. After each kill -9, which comes amid writes, `eagledb pool check` runs, and the keys that were written
last are read. At the end all keys are.
"""

import argparse
import array
import collections
import os
import random
import signal
import subprocess
import time

from cgroups import MemoryGroup
from harness import Server, encode

RATIO, MEAN_BYTES, BATCH, CLIENTS = 20, 500, 32, 8
# One key in so many is a field of a large hash, of which there are so many.
FIELD_SHARE, HASHES = 16, 50


def value(number, version):
    unit = b"%09d.%05d," % (number, version)
    return unit * (10 + (number + version) % 48)


def place(number):
    """The prefix of the commands for a key, and the words that name it."""
    if number % FIELD_SHARE == 0:
        return b"H", (b"hash:%d" % (number // FIELD_SHARE % HASHES), b"%d" % number)
    return b"", (b"key:%d" % number,)


def write(number, version):
    prefix, name = place(number)
    return encode([prefix + b"SET", *name, value(number, version)])


def read(number):
    prefix, name = place(number)
    return encode([prefix + b"GET", *name])


class Client:
    """Has the keys whose number leaves its own remainder, so that it knows their order."""

    def __init__(self, server, versions):
        self.connection, self.versions = server.connect(), versions
        self.replies, self.sent = self.connection.makefile("rb"), []

    def send(self, steps):
        """Each step is a key's number, and whether it is written. No number comes twice."""
        self.sent = steps
        requests = (write(number, self.versions[number] + 1) if writes else read(number) for number, writes in steps)
        self.connection.sendall(b"".join(requests))

    def receive(self, unsure=()):
        """Checks the replies. A key that is `unsure` may have one version more than was acknowledged."""
        for number, writes in self.sent:
            line = self.replies.readline()
            if writes:
                assert line in (b"+OK\r\n", b":0\r\n", b":1\r\n"), line
                self.versions[number] += 1
                continue
            assert line[:1] == b"$" and line != b"$-1\r\n", f"key {number} is lost: {line}"
            found = self.replies.read(int(line[1:]) + 2)[:-2]
            if number in unsure and found == value(number, self.versions[number] + 1):
                self.versions[number] += 1
            assert found == value(number, self.versions[number]), f"key {number} has {found[:16]}, not version {self.versions[number]}"
        self.sent = []


def go_through(server, versions, numbers, writes, unsure=()):
    client = Client(server, versions)
    for first in range(0, len(numbers), 500):
        client.send([(number, writes) for number in numbers[first:first + 500]])
        client.receive(unsure)


def work_until_killed(server, versions, seconds, rate, chance):
    """Returns the keys that were written last, and those of them that were not acknowledged."""
    clients = [Client(server, versions) for _ in range(CLIENTS)]
    recent, end = collections.deque(maxlen=30_000), time.monotonic() + seconds
    while time.monotonic() < end:
        # The kill comes at full speed.
        if rate and time.monotonic() < end - 2:
            time.sleep(CLIENTS * BATCH / rate)
        for remainder, client in enumerate(clients):
            client.receive()
            numbers = chance.sample(range(remainder, len(versions), CLIENTS), BATCH)
            client.send([(number, chance.random() < 0.5) for number in numbers])
            recent.extend(number for number, writes in client.sent if writes)
    server.stop(signal.SIGKILL)
    return sorted(set(recent)), {number for client in clients for number, writes in client.sent if writes}


def check_pool(server, options):
    done = subprocess.run([options.binary, "pool", "check", f"{server.dir}/eagle.pool"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    # The check has read all of it, outside of the server's limit.
    with open(f"{server.dir}/eagle.pool", "rb") as pool:
        os.fsync(pool.fileno())
        os.posix_fadvise(pool.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def soak(server, options):
    keys, chance = (RATIO * options.memory << 20) // MEAN_BYTES, random.Random(options.seed)
    versions = array.array("I", [0]) * keys
    server.start()
    go_through(server, versions, range(keys), writes=True)
    began, kills = time.monotonic(), 0
    while (left := options.seconds - (time.monotonic() - began)) > 0:
        seconds = min(left, chance.uniform(0.5, 1.5) * options.period)
        recent, unsure = work_until_killed(server, versions, seconds, options.rate, chance)
        kills += 1
        if kills % options.check_every == 0:
            check_pool(server, options)
        took = server.start()
        go_through(server, versions, recent, writes=False, unsure=unsure)
        pool = server.info("pool")
        print(f"{time.monotonic() - began:5.0f} s: kill {kills}, started in {1000 * took:.0f} ms; {sum(versions) - keys} writes; "
              f"{int(pool['pool_used_bytes']) >> 20} MB of data, {int(pool['pool_memory_bytes']) >> 20} in memory, "
              f"{os.stat(f'{server.dir}/eagle.pool').st_blocks >> 11} on disk", flush=True)
    go_through(server, versions, range(keys), writes=False)
    server.stop()
    check_pool(server, options)
    print(f"{kills} kills: all {keys} keys are as they were acknowledged, and the pool is in order")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--seconds", type=int, default=3600)
    parser.add_argument("--memory", type=int, default=96, help="megabytes")
    parser.add_argument("--period", type=int, default=120, help="mean seconds between two kills")
    parser.add_argument("--check-every", type=int, default=1, help="check the pool after one kill in so many")
    parser.add_argument("--rate", type=int, help="the most requests a second, but for the last two before a kill")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--dir", help="a folder on a disk")
    parser.add_argument("--port", type=int, default=7791)
    options = parser.parse_args()
    with MemoryGroup(options.memory) as group:
        server = Server("eagledb", group.around([options.binary]), options.port, options.dir)
        try:
            soak(server, options)
        finally:
            server.remove()


if __name__ == "__main__":
    main()
