#!/usr/bin/env python3
"""Instructions per request of EagleDB beside redis-server 7.0.15, counted by callgrind.

Unlike times these do not depend on what else the machine does, so a change of the hot path shows to the
last few instructions, and slow creep shows at all. Counted is what the server executes in user space, in
all its threads, with one thread that serves clients; what the kernel does for it is not. Each case is run
with few and with many requests, and the difference counts, so that connections come and go for nothing.

usage: instructions.py EAGLEDB_BINARY [--requests 20000] [--keys 100000] [--cases REGEX] [--only eagledb|redis]
                       [--profile DIR] [--cluster] [--check] [-- SERVER_ARGUMENT...]

With --cluster each server is a cluster of one node, which routes every key; where there are several they have a tag.
Needs valgrind, redis-server and redis-benchmark. --profile keeps callgrind's files, to be read with
callgrind_annotate (for source lines, build with CARGO_PROFILE_RELEASE_DEBUG=line-tables-only). --check fails if a target is missed.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys

from harness import Server, wait_until

# Name, arguments of redis-benchmark, most instructions a request may take (pipeline 1, pipeline 16; for a single server).
CASES = [
    ("SET", ["-t", "set"], (2800, 1800)),
    ("GET", ["-t", "get"], (2200, 1200)),
    ("DEL", ["DEL", "key:__rand_int__"], None),
    ("INCR", ["-t", "incr"], None),
    ("HSET", ["-t", "hset"], (3300, 2300)),
    ("SADD", ["-t", "sadd"], None),
    ("ZADD", ["-t", "zadd"], (4600, 3600)),
    ("LPUSH", ["-t", "lpush"], None),
    ("RPOP", ["-t", "rpop"], None),
    ("MSET of 10", ["MSET", *["key:__rand_int__", "xxx"] * 10], (13000, 12000)),
    ("MGET of 10", ["MGET", *["key:__rand_int__"] * 10], None),
    ("XADD", ["XADD", "stream", "*", "field", "__rand_int__"], None),
    ("EVAL of INCR", ["EVAL", "return redis.call('incr', KEYS[1])", "1", "counter:__rand_int__"], None),
]
PIPELINES = [1, 16]
# Valgrind cannot reserve the addresses of a pool as large as a disk, and gives up once a pool file has grown often.
POOL = ["--pool-path", "", "--pool-size", "2gb"]


class Counted(Server):
    """A server that runs under callgrind, which counts only when told to."""

    def __init__(self, name, command, port):
        super().__init__(name, command, port, keeps_log=True)
        self.command[:0] = ["valgrind", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={self.dir}/callgrind.out"]
        self.dumps = 0

    def control(self, *arguments):
        subprocess.run(["callgrind_control", *arguments, str(self.pid)], stdout=subprocess.DEVNULL,
                       stderr=subprocess.DEVNULL, check=True, timeout=120)

    def own_all_slots(self):
        """Makes it a cluster that answers."""
        assert self.call("CLUSTER ADDSLOTSRANGE 0 16383") == b"+OK"
        wait_until(f"the cluster of {self.name}", lambda: self.call("GET key") == b"$-1", 60, 0.1)

    def add_keys(self, keys):
        """Strings that GET finds, and a list that RPOP does not empty."""
        with self.connect() as connection:
            replies = connection.makefile("rb")
            for first in range(0, keys, 1000):
                numbers = range(first, min(first + 1000, keys))
                connection.sendall(b"".join(b"SET key:%012d xxx\r\n" % number for number in numbers))
                for _ in numbers:
                    assert replies.readline() == b"+OK\r\n"

    def load(self, arguments, pipeline, requests, keys):
        subprocess.run(
            ["redis-benchmark", "-p", str(self.port), "-n", str(requests), "-r", str(keys), "-P", str(pipeline),
             "-c", "50", "-q", *arguments],
            stdout=subprocess.DEVNULL, check=True, timeout=1200,
        )

    def count(self, arguments, pipeline, requests, keys):
        """Instructions of one load; the file they are written to."""
        self.control("-z")
        self.load(arguments, pipeline, requests, keys)
        self.control("-d")
        self.dumps += 1
        path = f"{self.dir}/callgrind.out.{self.dumps}"

        def totals():
            with open(path) as dump:
                return re.search(r"^totals: (\d+)", dump.read(), re.MULTILINE)

        wait_until("callgrind's figures", totals, 60, despite=(FileNotFoundError,))
        return int(totals()[1]), path

    def per_request(self, arguments, pipeline, requests, keys):
        few, _ = self.count(arguments, pipeline, requests // 4, keys)
        many, path = self.count(arguments, pipeline, requests + requests // 4, keys)
        return (many - few) / requests, path


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--requests", type=int, default=20_000)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--port", type=int, default=17811)
    parser.add_argument("--cases", default="", help="only the cases whose name this expression matches")
    parser.add_argument("--only", choices=["eagledb", "redis"])
    parser.add_argument("--profile", help="folder for callgrind's files")
    parser.add_argument("--cluster", action="store_true", help="each server is a cluster of one node")
    parser.add_argument("--check", action="store_true", help="fail if a target is missed")
    parser.add_argument("arguments", nargs="*", help="further arguments of EagleDB")
    options = parser.parse_args()
    commands = {
        "eagledb": [os.path.abspath(options.binary), "--worker-threads", "1", *POOL, *options.arguments],
        "redis": ["redis-server"],
    }
    if options.cluster:
        for command in commands.values():
            command += ["--cluster-enabled", "yes"]
    names = [name for name in commands if options.only in (None, name)]
    chosen = [case for case in CASES if re.search(options.cases, case[0])]
    if options.cluster:
        chosen = [(name, [word.replace("key:", "{key}:") for word in words], None) for name, words, _ in chosen]
    servers = []
    missed = []
    try:
        for index, name in enumerate(names):
            servers.append(Counted(name, commands[name], options.port + index))
            servers[-1].start(pause=0.1)
        for server in servers:
            if options.cluster:
                server.own_all_slots()
            server.add_keys(options.keys)
            server.control("-i", "on")
        columns = "".join(f"{name + ' P' + str(pipeline):>14}" for pipeline in PIPELINES for name in names)
        print(f"{'instructions per request':<24}{columns}{'target':>16}")
        for name, arguments, targets in chosen:
            cells = []
            for index, pipeline in enumerate(PIPELINES):
                for server in servers:
                    # Pages and tables are made before anything is counted.
                    server.load(arguments, 16, 2000, options.keys)
                    spent, path = server.per_request(arguments, pipeline, options.requests, options.keys)
                    cells.append(f"{spent:>14.0f}")
                    if options.profile:
                        os.makedirs(options.profile, exist_ok=True)
                        title = f"{server.name}-{name.split()[0]}-{pipeline}"
                        shutil.copy(path, os.path.join(options.profile, title))
                    if targets and server.name == "eagledb" and spent > targets[index]:
                        missed.append(f"{name} at pipeline {pipeline}: {spent:.0f} > {targets[index]}")
            shown = "{} / {}".format(*targets) if targets else ""
            print(f"{name:<24}{''.join(cells)}{shown:>16}", flush=True)
    finally:
        for server in servers:
            server.remove()
    for line in missed:
        print("missed:", line)
    if options.check and missed:
        sys.exit(1)


if __name__ == "__main__":
    main()
