#!/usr/bin/env python3
"""A full cache whose values change their sizes, types and expiry: refused writes, hit rate and longest wait.

usage: shifting.py [--seconds 3600] [--rate 20000] EAGLEDB_BINARY [NAME=BINARY ...]       e.g. redis=redis-server

All servers have the same maxmemory. EagleDB runs once for each of --percents, with a pool-size of which maxmemory is that
part. All get the same requests, a batch at a time and in turns: a key is looked for, and written if it is missing. The keys
follow a Zipf law. Every --phase seconds new keys with another kind of value become popular; a fifth of the requests still
ask for those of the phase before.

A wait is the time of a whole batch, in milliseconds. "requests/s" counts only the time in which the server was waited for.
The exit status is 1 if EagleDB refuses a write, has a lower hit rate than another server, or a wait above --wait-ms.
"""

import argparse
import collections
import functools
import gc
import os
import random
import sys
import time

from harness import Connection, Server, encode

# Requests of a batch, and bytes.
BATCH = 50
BATCH_BYTES = 256 << 10

# The keys of a phase have this many times maxmemory.
DEMAND = 2

# Hit rates differ by chance: both kinds of server draw the keys to evict. In points.
CHANCE = 0.2

CONTENT = bytes(random.Random(1).choices(b"abcdefghijklmnopqrstuvwxyz", k=1 << 20))


def strings(least, most):
    return lambda key, chance: [("SET", key, CONTENT[: int(least * (most / least) ** chance.random())])]


def collection(command, members, size):
    def member(number, length):
        name = b"%d:%s" % (number, CONTENT[:length])
        return {"HSET": (number, CONTENT[:length]), "ZADD": (number, name)}.get(command, (name,))

    def write(key, chance):
        length = chance.randint(size // 2, 3 * size // 2)
        return [(command, key, *(word for number in range(members) for word in member(number, length)))]

    return write


def stream(key, chance):
    return [("XADD", key, "*", "field", CONTENT[: chance.randint(100, 300)]) for _ in range(10)]


# How a value is written, and about how many bytes it has.
KINDS = {
    "strings of 300": (strings(300, 300), 350),
    "strings of 900": (strings(900, 900), 950),
    "large hashes": (collection("HSET", 200, 100), 26_000),
    "strings of 40 to 400 KB": (strings(40_000, 400_000), 160_000),
    "small hashes": (collection("HSET", 10, 30), 450),
    "strings of 50 to 20,000": (strings(50, 20_000), 3400),
    "sorted sets": (collection("ZADD", 200, 40), 20_000),
    "strings of 5,000": (strings(5000, 5000), 5200),
    "lists": (collection("RPUSH", 40, 200), 8500),
    "strings of 1 MB": (strings(500_000, 1_000_000), 720_000),
    "sets": (collection("SADD", 60, 80), 6500),
    "streams": (stream, 2600),
    "strings of 100": (strings(80, 120), 150),
}


class Phase:
    def __init__(self, number, maxmemory, phase_seconds):
        self.number = number
        self.name = list(KINDS)[number % len(KINDS)]
        self.write, self.bytes = KINDS[self.name]
        self.keys = max(DEMAND * maxmemory // self.bytes, 1)
        # In every third phase keys expire, and in every fourth they are written in transactions.
        self.ttl_ms = int(1000 * phase_seconds) if number % 3 == 2 else None
        self.is_atomic = number % 4 == 3

    def draw(self, chance):
        """The number of a key, by a Zipf law with the exponent 0.7."""
        return int(self.keys * chance.random() ** (1 / 0.3))

    def requests(self, number):
        key, chance = self.key(number), random.Random(number)
        requests = self.write(key, chance)
        if self.ttl_ms:
            requests.append(("PEXPIRE", key, chance.randint(self.ttl_ms // 4, 2 * self.ttl_ms)))
        return [("MULTI",), *requests, ("EXEC",)] if self.is_atomic else requests

    def key(self, number):
        return f"key:{self.number}:{number}"


@functools.lru_cache(BATCH)
def encoded(phase, number):
    """The requests that write a key, made once for all servers: their bytes, and how many they are."""
    requests = phase.requests(number)
    return encode(*requests), len(requests)


class Subject(Connection):
    """A server, and what was seen of it."""

    def __init__(self, server):
        super().__init__(server.connect())
        self.name = server.name
        self.lookups = self.hits = self.requests = 0
        self.errors = collections.Counter()
        # How many batches took how many tenths of a millisecond; the longest for each kind of value.
        self.waits, self.waited, self.longest = collections.Counter(), 0, collections.Counter()

    def simple(self, line):
        if line[:1] == b"-":
            self.errors[line.decode().strip()] += 1
            return None
        return super().simple(line)

    def timed(self, data, count, phase):
        began = time.monotonic()
        self.socket.sendall(data)
        replies = [self.receive() for _ in range(count)]
        wait = time.monotonic() - began
        self.requests += count
        self.waits[int(10_000 * wait)] += 1
        self.waited += wait
        self.longest[phase.name] = max(self.longest[phase.name], 1000 * wait)
        return replies

    def serve(self, wanted, lookups, phase):
        found = self.timed(lookups, len(wanted), phase)
        missed = [key for key, reply in zip(wanted, found) if reply != 1]
        self.lookups += len(wanted)
        self.hits += len(wanted) - len(missed)
        if missed:
            parts, counts = zip(*(encoded(of, number) for of, number in missed))
            self.timed(b"".join(parts), sum(counts), phase)

    def hit_rate(self):
        return 100 * self.hits / self.lookups

    def batches_above(self, wait_ms):
        return sum(count for tenths, count in self.waits.items() if tenths >= 10 * wait_ms)

    def wait_ms(self, part):
        left = part * self.waits.total()
        for tenths in sorted(self.waits):
            left -= self.waits[tenths]
            if left <= 0:
                break
        return (tenths + 1) / 10


def drive(subjects, options):
    chance, began, sent, phases = random.Random(1), time.monotonic(), 0, []
    while (now := time.monotonic() - began) < options.seconds:
        if now >= len(phases) * options.phase:
            phases.append(Phase(len(phases), options.maxmemory, options.phase))
            print(f"{now:.0f} s: {phases[-1].name}", file=sys.stderr)
            # What a slow phase has not sent is not made up for.
            sent = max(sent, now * options.rate)
        wanted, size = {}, 0
        while len(wanted) < BATCH and size < BATCH_BYTES:
            phase = phases[-2] if len(phases) > 1 and chance.random() < 0.2 else phases[-1]
            wanted[phase, phase.draw(chance)] = None
            size += phase.bytes
        lookups = encode(*[("TOUCH", phase.key(number)) for phase, number in wanted])
        for subject in subjects:
            subject.serve(wanted, lookups, phases[-1])
        sent += len(wanted)
        time.sleep(max(began + sent / options.rate - time.monotonic(), 0))


def report(ours, others, wait_ms):
    """Prints the table; returns what is missed."""

    def line(*cells):
        print("|", " | ".join(map(str, cells)), "|")

    subjects = ours + others
    line("", *(it.name for it in subjects))
    print("|---" * (1 + len(subjects)) + "|")
    line("requests", *(it.requests for it in subjects))
    line("refused", *(it.errors.total() for it in subjects))
    line("hit rate, %", *(f"{it.hit_rate():.2f}" for it in subjects))
    line("requests/s", *(f"{it.requests / it.waited:.0f}" for it in subjects))
    line("wait p99.9", *(it.wait_ms(0.999) for it in subjects))
    line(f"waits above {wait_ms:g}", *(f"{it.batches_above(wait_ms)} of {it.waits.total()}" for it in subjects))
    for kind in ours[0].longest:
        line(f"longest, {kind}", *(f"{it.longest[kind]:.1f}" for it in subjects))
    missed = []
    for it in ours:
        missed += [f"{it.name}: {count} times {error}" for error, count in it.errors.items()]
        missed += [f"{it.name}: hit rate below {other.name}" for other in others if it.hit_rate() < other.hit_rate() - CHANCE]
        if (longest := max(it.longest.values())) > wait_ms:
            missed.append(f"{it.name}: a wait of {longest:.1f} ms")
    return missed


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("others", nargs="*", metavar="NAME=BINARY")
    parser.add_argument("--seconds", type=float, default=3600)
    parser.add_argument("--rate", type=float, default=20_000, help="keys looked for each second, at most")
    parser.add_argument("--phase", type=float, default=60, help="seconds")
    parser.add_argument("--maxmemory", type=lambda text: int(text) << 20, default="128", help="MiB")
    parser.add_argument("--percents", type=int, nargs="+", default=[60, 95])
    parser.add_argument("--policy", default="allkeys-lru")
    parser.add_argument("--wait-ms", type=float, default=10)
    parser.add_argument("--dir", help="where the servers' folders are made")
    parser.add_argument("--port", type=int, default=17841, help="the first one")
    options = parser.parse_args()
    binary = os.path.abspath(options.binary)
    programs = {f"eagledb {part} %": [binary, "--pool-size", str(options.maxmemory * 100 // part)] for part in options.percents}
    programs |= {name: [program] for name, program in (other.split("=", 1) for other in options.others)}
    limits = ["--maxmemory", str(options.maxmemory), "--maxmemory-policy", options.policy]
    servers = [Server(name, [*line, *limits], options.port + i, options.dir) for i, (name, line) in enumerate(programs.items())]
    # Its pauses would count as waits.
    gc.disable()
    try:
        for server in servers:
            server.start()
        subjects = [Subject(server) for server in servers]
        drive(subjects, options)
    finally:
        for server in servers:
            server.remove()
    missed = report(subjects[: len(options.percents)], subjects[len(options.percents) :], options.wait_ms)
    if missed:
        sys.exit("\n".join(["missed:", *missed]))


if __name__ == "__main__":
    main()
