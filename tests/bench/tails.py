#!/usr/bin/env python3
"""How long writes take while a server does its large jobs: EagleDB beside other servers, in turns in one run.

usage: tails.py [--scale 1] [--jobs ...] EAGLEDB_BINARY [NAME=BINARY ...]       e.g. valkey=valkey-server

Each server has two million keys of 100 bytes, and takes 20,000 SET of them in a second, whatever else it does. The times run from when
a request was due, so that those behind a slow one count as well. Jobs:

  quiet       nothing
  snapshot    BGSAVE
  replica     an empty server of the same kind becomes its replica
  rewriting   BGREWRITEAOF, with an append-only file (appendfsync everysec)
  growth      the writes are of new keys, until there are a third more
  flush       FLUSHALL ASYNC
  expiry      a million other keys expire in the same second
  deletion    DEL of a set of a million members

For each the 99th percentile and the worst time are printed, in milliseconds: medians of the rounds.
"""

import argparse
import multiprocessing
import os
import random
import statistics
import time

from harness import Server, connect, wait_until, wire

KEYS, RATE, TICK_S = 2_000_000, 20_000, 0.001
VALUE = b"x" * 100
PATIENCE_S = 300


class Writer:
    """A client that writes at a steady rate, in a process of its own."""

    def __init__(self, server, keys, is_new):
        self.is_over, self.times = multiprocessing.Event(), multiprocessing.Queue()
        self.process = multiprocessing.Process(target=self.run, args=(server.port, keys, is_new), daemon=True)
        self.process.start()

    def run(self, port, keys, is_new):
        each, form = int(RATE * TICK_S), wire(b"SET key:%012d " + VALUE, 1)
        chance, waits, next_key = random.Random(1), [], keys
        with connect(port, 600) as connection:
            replies = connection.makefile("rb", 1 << 16)
            due = time.monotonic()
            while not self.is_over.is_set():
                due += TICK_S
                time.sleep(max(0, due - time.monotonic()))
                numbers = range(next_key, next_key + each) if is_new else [chance.randrange(keys) for _ in range(each)]
                next_key += each
                connection.sendall(b"".join(form % number for number in numbers))
                for _ in numbers:
                    reply = replies.readline()
                    assert reply == b"+OK\r\n", reply
                waits.append(time.monotonic() - due)
        waits.sort()
        self.times.put((1000 * waits[len(waits) * 99 // 100], 1000 * waits[-1]))

    def end(self):
        self.is_over.set()
        times = self.times.get()
        self.process.join()
        return times


def quiet(_, __):
    time.sleep(5)


def snapshot(server, _):
    assert server.call("BGSAVE").startswith(b"+Background")
    wait_until("the snapshot", lambda: server.info("persistence")["rdb_bgsave_in_progress"] == "0", PATIENCE_S)


def replica(server, _):
    other = Server(f"{server.name}-replica", server.command, server.port + 1, os.path.dirname(server.dir))
    try:
        other.start()
        assert other.call(f"REPLICAOF 127.0.0.1 {server.port}").startswith(b"+OK")
        wait_until("the replica", lambda: other.info("replication").get("master_link_status") == "up", PATIENCE_S)
    finally:
        other.remove()


def rewriting(server, _):
    assert server.call("BGREWRITEAOF").startswith(b"+Background")
    fields = ("aof_rewrite_in_progress", "aof_rewrite_scheduled")
    wait_until("the rewrite", lambda: {server.info("persistence")[field] for field in fields} == {"0"}, PATIENCE_S)


def growth(_, keys):
    time.sleep(keys / 3 / RATE)


def flush(server, _):
    assert server.call("FLUSHALL ASYNC") == b"+OK"
    time.sleep(3)


def expiry(server, _):
    while not server.call("GET session:000000000001").startswith(b"$-1"):
        time.sleep(0.1)
    time.sleep(4)


def deletion(server, _):
    assert server.call("DEL large") == b":1"
    time.sleep(1)


JOBS = {job.__name__: job for job in (quiet, snapshot, replica, rewriting, growth, flush, expiry, deletion)}


def measure(server, job, keys):
    """The 99th percentile and the worst time of writes while the job runs."""
    server.start()
    if job is rewriting:
        # The one that is measured is the only one.
        assert server.call("CONFIG SET auto-aof-rewrite-percentage 0") == b"+OK"
        assert server.call("CONFIG SET appendonly yes") == b"+OK"
        wait_until("the first rewrite", lambda: server.info("persistence")["aof_rewrite_in_progress"] == "0", PATIENCE_S)
    server.fill(b"SET key:%012d " + VALUE, keys)
    if job is deletion:
        server.fill(b"SADD large member:%012d", keys // 2)
    if job is expiry:
        # Late enough to be there when the writer begins.
        server.fill(b"SET session:%012d x EXAT " + str(int(time.time()) + 15).encode(), keys // 2)
    # What is still to be written of the data would be written meanwhile.
    os.sync()
    time.sleep(1)
    writer = Writer(server, keys, job is growth)
    time.sleep(0.5)
    job(server, keys)
    return writer.end()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("others", nargs="*", metavar="NAME=BINARY")
    parser.add_argument("--jobs", nargs="+", choices=JOBS, default=list(JOBS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--dir", help="where the servers' folders are made")
    parser.add_argument("--port", type=int, default=17841)
    options = parser.parse_args()
    programs = {"eagledb": os.path.abspath(options.binary)} | dict(other.split("=", 1) for other in options.others)
    print("| job | " + " | ".join(f"{name}: p99, worst" for name in programs) + " |\n|---|" + "---|" * len(programs))
    for name in options.jobs:
        rows = {program: [] for program in programs}
        for _ in range(options.rounds):
            for program, binary in programs.items():
                server = Server(program, [binary], options.port, options.dir)
                try:
                    rows[program].append(measure(server, JOBS[name], int(KEYS * options.scale)))
                finally:
                    server.remove()
        cells = [[statistics.median(column) for column in zip(*row)] for row in rows.values()]
        print(f"| {name} | " + " | ".join(f"{p99:.1f}, {worst:.1f}" for p99, worst in cells) + " |", flush=True)


if __name__ == "__main__":
    main()
