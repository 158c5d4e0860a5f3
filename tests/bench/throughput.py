"""Requests per second and processor time for each, beside other servers: the parts `throughput` and `cluster` of figures.py."""

import re
import statistics
import subprocess
import time

from harness import Server
from servers import SUBSCRIBERS, Subscribers, load

# Wanted beside the best of the other servers: requests per second at least, and processor time for each at most.
RATE_MIN, CPU_MAX = 1.5, 0.6

# The subscribers of each server, while a case publishes.
AUDIENCES = {}


def strings(server, options):
    server.fill(b"SET key:%012d xxx", options.keys - 1)


def full_cache(server, options):
    # Room for about two fifths of the keys.
    assert server.call(f"CONFIG SET maxmemory {max(64 * options.keys, 8 << 20)} maxmemory-policy allkeys-lru") == b"+OK"
    server.fill(b"SET key:%012d " + b"x" * 100, options.keys // 2)


def elements(server, options):
    # As many as are taken away by all runs.
    each = sum(requests_of(pipeline, options) for pipeline in PIPELINES)
    server.fill(b"LPUSH mylist xxx", options.rounds * each)


def ranked(server, options):
    server.fill(b"ZADD ranked %d member:%d", 100_000)


def listeners(server, options):
    AUDIENCES[server] = Subscribers(server.port, "channel", SUBSCRIBERS)


PIPELINES = (1, 16, 64)
KEY = "key:__rand_int__"
# Name, arguments of redis-benchmark, and what prepares the data.
CASES = [
    ("GET", ["-t", "get"], strings),
    ("SET", ["-t", "set"], strings),
    ("SET, full cache", ["-t", "set", "-d", "100"], full_cache),
    ("MSET of 10", ["-t", "mset"], None),
    ("MGET of 10", ["MGET", *[KEY] * 10], strings),
    ("INCR", ["-t", "incr"], None),
    ("HSET, one hash", ["-t", "hset"], None),
    ("SADD, one set", ["-t", "sadd"], None),
    ("ZADD, one sorted set", ["ZADD", "zset", "__rand_int__", "member:__rand_int__"], None),
    ("ZRANGE of 10", ["ZRANGE", "ranked", "1000", "1009"], ranked),
    ("LPUSH, one list", ["-t", "lpush"], None),
    ("RPOP, one list", ["-t", "rpop"], elements),
    ("XADD, one stream", ["XADD", "stream", "*", "field", "__rand_int__"], None),
    ("EVAL of INCR", ["EVAL", "return redis.call('incr', KEYS[1])", "1", "counter:__rand_int__"], None),
    (f"PUBLISH to {SUBSCRIBERS}", ["PUBLISH", "channel", "message"], listeners),
]


def requests_of(pipeline, options):
    """A second or two of them."""
    return options.requests * (1 if pipeline == 1 else 6)


class Table:
    """Ratios of the first server and the best of the others."""

    def __init__(self, verdicts):
        self.verdicts, self.rows = verdicts, {}
        print(f"{'case':<36} {'':>10} {'requests/s':>12} {'CPU us/op':>10}")

    def measure(self, name, servers, arguments, pipeline, options):
        requests = requests_of(pipeline, options)
        if AUDIENCES:
            # A message to ten is eleven times the work.
            requests //= 4
        if "--cluster" in arguments:
            # Then redis-benchmark looks only every 250 ms whether it is done.
            requests *= 5
        runs = [[] for _ in servers]
        for _ in range(options.rounds):
            for server, run in zip(servers, runs):
                run.append(load(server, arguments, pipeline, requests, options.keys, AUDIENCES.get(server)))
        title = f"{name}, pipeline {pipeline}"
        medians = [[statistics.median(column) for column in zip(*run)] for run in runs]
        for server, (rate, cpu) in zip(servers, medians):
            print(f"{title:<36} {server.name:>10} {rate:>12.0f} {cpu:>10.2f}")
        (rate, cpu), *others = medians
        faster = rate / max(rate for rate, _ in others)
        dearer = cpu / min(cpu for _, cpu in others)
        print(f"{title:<36} {'ratio':>10} {faster:>12.2f} {dearer:>10.2f}", flush=True)
        self.verdicts.judge(f"requests per second, {title}", faster, RATE_MIN, at_most=False)
        self.verdicts.judge(f"CPU, {title}", dearer, CPU_MAX)
        self.rows.setdefault(name, []).append((faster, dearer))

    def end(self):
        print("\n| | requests per second, P1 / P16 / P64 | CPU for each |\n|---|---|---|")
        for name, ratios in self.rows.items():
            cells = [" / ".join(f"{ratio:.2f}" for ratio in column) for column in zip(*ratios)]
            print(f"| {name} | {' | '.join(cells)} |")


def throughput(servers, options, verdicts):
    table = Table(verdicts)
    for name, arguments, prepare in CASES:
        if not re.search(options.cases, name):
            continue
        for server in servers:
            server.flush()
            if prepare:
                prepare(server, options)
        for pipeline in PIPELINES:
            table.measure(name, servers, arguments, pipeline, options)
        for server in servers:
            if server in AUDIENCES:
                AUDIENCES.pop(server).end()
            server.call("CONFIG SET maxmemory 0")
            server.flush()
    table.end()


class Cluster:
    """Three nodes of a server, for clients that know each key's node."""

    def __init__(self, server, port, parent):
        self.name, self.port = server.name, port
        command = [*server.command, "--cluster-enabled", "yes"]
        self.nodes = [Server(server.name, command, port + number, parent) for number in range(3)]

    def start(self):
        for node in self.nodes:
            node.start()
        addresses = [f"127.0.0.1:{node.port}" for node in self.nodes]
        create = ["redis-cli", "--cluster", "create", *addresses, "--cluster-yes"]
        subprocess.run(create, stdout=subprocess.DEVNULL, check=True)
        # Until all nodes know of it.
        while any(node.call("GET key").startswith(b"-CLUSTERDOWN") for node in self.nodes):
            time.sleep(0.1)

    def cpu_seconds(self):
        return sum(node.cpu_seconds() for node in self.nodes)

    def remove(self):
        for node in self.nodes:
            node.remove()


def cluster(servers, options, verdicts):
    print("\nthree nodes, clients that send each key to its node")
    clusters = [Cluster(server, options.port + 10 * (1 + number), options.dir) for number, server in enumerate(servers)]
    try:
        for nodes in clusters:
            nodes.start()
        table = Table(verdicts)
        for name in ("set", "get"):
            for pipeline in PIPELINES:
                table.measure(f"{name.upper()}, cluster", clusters, ["--cluster", "-t", name], pipeline, options)
        table.end()
    finally:
        for nodes in clusters:
            nodes.remove()
