#!/usr/bin/env python3
"""Atomic slot migration: its rate, the longest wait of other clients, kill -9 at random moments, and Valkey in both directions.

    tests/bench/moves.py [--eagledb PATH] [--valkey PATH] [--keys N] [--large-mb N] [--kills N]

Exits with 1 if a write was refused or lost, or if data differ after a move.
"""

import argparse
import multiprocessing
import random
import signal
import time

from harness import Server, wait_until

# The first node has all slots but the last, which the second has. Keys with these tags are in slots 3300 and 15495.
MOVING, STAYING = "{b}", "{a}"
SLOTS = "0 15000"


def ask(server, line):
    """The whole reply to an inline command, without the lines that give lengths."""
    with server.connect() as connection:
        connection.sendall(line.encode() + b"\r\nQUIT\r\n")
        lines = connection.makefile("rb").read().decode().split("\r\n")[:-2]
    return [line for line in lines if line[:1] not in ("*", "$")]


def join(first, second):
    for server, slots in ((first, "0 16382"), (second, "16383 16383")):
        server.start()
        server.call(f"CLUSTER ADDSLOTSRANGE {slots}")
    first.call(f"CLUSTER MEET 127.0.0.1 {second.port}")
    wait_until("the cluster", lambda: all(one.call("CLUSTER INFO") == b"cluster_state:ok" for one in (first, second)), 600, 0.005)


def begin(source, target):
    reply = source.call(f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOTS} NODE {target.call('CLUSTER MYID').decode()}")
    if reply != b"+OK":
        raise SystemExit(f"{source.name}: {reply}")


def finish(source, target):
    """Waits until the target serves the slots, and the source sends clients there."""

    def has_moved():
        job = ask(source, "CLUSTER GETSLOTMIGRATIONS")[:24]
        if "failed" in job:
            raise SystemExit(f"the move has failed: {job}")
        probe = f"EXISTS {MOVING}"
        return target.call(probe).startswith(b":") and source.call(probe).startswith(b"-MOVED")

    wait_until("the move", has_moved, 600, 0.005)


class Counter(multiprocessing.Process):
    """A client that increments one key, follows redirections, and checks each value against the last."""

    def __init__(self, servers, key):
        super().__init__(daemon=True)
        self.servers, self.key = {server.port: server for server in servers}, key
        self.stop, self.longest, self.faults = multiprocessing.Event(), multiprocessing.Value("d"), multiprocessing.Value("i")
        self.start()

    def run(self):
        port, last, unknown, replies = next(iter(self.servers)), None, 0, None
        while not self.stop.wait(0.001):
            began = time.monotonic()
            try:
                replies = replies or self.servers[port].connect().makefile("rwb")
                replies.write(f"INCR {self.key}\r\n".encode())
                replies.flush()
                reply = replies.readline()
            except OSError:
                reply = b""
            self.longest.value = max(self.longest.value, time.monotonic() - began)
            if reply.startswith(b":"):
                value = int(reply[1:])
                self.faults.value += last is not None and not last < value <= last + 1 + unknown
                last, unknown = value, 0
            elif reply.startswith(b"-MOVED"):
                port, replies = int(reply.rsplit(b":", 1)[1]), None
            elif not reply:
                unknown, replies = unknown + 1, None
            elif not reply.startswith((b"-CLUSTERDOWN", b"-LOADING")):
                self.faults.value += 1

    def end(self):
        """The longest wait in milliseconds."""
        self.stop.set()
        self.join()
        if self.faults.value or self.exitcode:
            raise SystemExit(f"{self.faults.value} writes of {self.key} were refused or lost")
        return 1000 * self.longest.value


def script(server, text, *arguments):
    reply = server.call(f'EVAL "{text}" 1 {MOVING} {" ".join(map(str, arguments))}')
    if reply.startswith(b"-"):
        raise SystemExit(f"{server.name}: {reply}")
    return reply


def fill_small(server, keys):
    """Makes small keys in all slots. Returns how many the server has then."""
    server.call(f"DEBUG POPULATE {keys}")
    return int(server.call("DBSIZE")[1:])


def fill_types(server):
    script(
        server,
        "local k = KEYS[1] for i = 1, 2000 do redis.call('RPUSH', k .. 'list', i) redis.call('SADD', k .. 'set', 'm' .. i) "
        "redis.call('ZADD', k .. 'zset', i / 4, i) redis.call('HSET', k .. 'hash', i, i) "
        "redis.call('XADD', k .. 'stream', i .. '-1', 'f', i) end redis.call('XGROUP', 'CREATE', k .. 'stream', 'g', 0) "
        "redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 5, 'STREAMS', k .. 'stream', '>') "
        "redis.call('HPEXPIREAT', k .. 'hash', 9999999999999, 'FIELDS', 1, 7) "
        "redis.call('SET', k .. 'string', string.rep('x', 3000000), 'PXAT', 9999999999999)",
    )


def contents(server):
    """What `fill_types` has made, in a form that is the same on all servers."""
    reads = (
        "LRANGE #list 0 -1", "SMEMBERS #set", "ZRANGE #zset 0 -1 WITHSCORES", "HGETALL #hash", "XRANGE #stream - +",
        "XPENDING #stream g", "HPEXPIRETIME #hash FIELDS 2 7 8", "GET #string", "PEXPIRETIME #string",
    )
    return [sorted(ask(server, read.replace("#", MOVING))) for read in reads]


def timed_move(what, source, target):
    """Moves the slots beside two writers, and prints what that took."""
    counters = [Counter((source, target), f"{tag}counter") for tag in (STAYING, MOVING)]
    before, began = int(target.call("DBSIZE")[1:]), time.monotonic()
    begin(source, target)
    finish(source, target)
    seconds = time.monotonic() - began
    others, own = (counter.end() for counter in counters)
    keys = int(target.call("DBSIZE")[1:]) - before
    print(
        f"{what}, {source.name} to {target.name}: {keys} keys in {seconds:.2f} s, {keys / seconds:,.0f} a second; "
        f"longest wait {others:.1f} ms in a slot that stays, {own:.1f} ms in one that moves",
        flush=True,
    )


def there_and_back(first, second, options):
    fill_small(first, options.keys)
    fill_types(first)
    expected = contents(first)
    for source, target in ((first, second), (second, first)):
        timed_move("small keys", source, target)
        if contents(target) != expected:
            raise SystemExit(f"the data differ on {target.name}")


def large_key(first, second, options):
    for part in range(options.large_mb):
        script(first, "for i = 1, 1000 do redis.call('HSET', KEYS[1], ARGV[1] .. ':' .. i, string.rep('x', 1000)) end", part)
    timed_move(f"one hash of {options.large_mb} MB", first, second)
    if second.call(f"HLEN {MOVING}") != b":%d" % (1000 * options.large_mb):
        raise SystemExit("the hash has lost fields")


def kills(first, second, options):
    """Kills either side at a random moment of a move, which must go on by itself."""
    keys = fill_small(first, 5000) + 1
    counter = Counter((first, second), f"{MOVING}counter")
    began = time.monotonic()
    begin(first, second)
    finish(first, second)
    seconds, source, target = time.monotonic() - began, second, first
    for _ in range(options.kills):
        begin(source, target)
        time.sleep(random.uniform(0, 1.2 * seconds))
        victim = random.choice((source, target))
        victim.stop(signal.SIGKILL)
        victim.start()
        finish(source, target)
        found = sum(int(server.call("DBSIZE")[1:]) for server in (source, target))
        if found != keys:
            raise SystemExit(f"there are {found} keys, not {keys}")
        source, target = target, source
    counter.end()
    print(f"{options.kills} kills: no acknowledged write was lost", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--eagledb", default="target/release/eagledb")
    parser.add_argument("--valkey", help="valkey-server 9; without it, that part is left out")
    parser.add_argument("--port", type=int, default=7700, help="the first of two ports")
    parser.add_argument("--keys", type=int, default=2_000_000)
    parser.add_argument("--large-mb", type=int, default=800)
    parser.add_argument("--kills", type=int, default=20)
    options = parser.parse_args()
    ours, theirs = ("EagleDB", options.eagledb), ("Valkey", options.valkey)
    runs = [(there_and_back, ours, options.keys), (large_key, ours, options.large_mb), (kills, ours, options.kills)]
    runs.append((there_and_back, theirs, options.valkey))
    common = ["--cluster-enabled", "yes", "--enable-debug-command", "yes"]
    for run, other, is_wanted in runs:
        if is_wanted:
            servers = [Server(name, [path, *common], options.port + place) for place, (name, path) in enumerate((ours, other))]
            try:
                join(*servers)
                run(*servers, options)
            finally:
                for server in servers:
                    server.remove()


if __name__ == "__main__":
    main()
