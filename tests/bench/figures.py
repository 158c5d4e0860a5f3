#!/usr/bin/env python3
"""Figures of EagleDB beside other servers, measured in turns in one run: Redis 8.8 and Valkey 9.1, or those that --redis names, as
often as there are some (--redis valkey=valkey-server --redis redis=redis-server).

Where time is involved both servers are loaded one after the other, several times over, so that a drift of the
machine hits both, and only ratios count. Parts:

  throughput  requests per second, server CPU per request (processor time of its threads from /proc), at pipeline 1, 16 and 64,
              and their ratios to the best of the others
  cluster     the same of three nodes, with clients that send each key to its node
  memory      bytes per key and per element
  restart     time from start to the first right reply after kill -9, for data sets of several sizes
  snapshot    peak memory during BGSAVE under overwriting, beside idle
  counts      the engine by itself: index bytes per key, load factor of a full segment, memory of a snapshot
  speed       the engine by itself: longest stall of a growing slot, undo log on and off, two threads beside one,
              prefetching
  crashes     kill -9 runs of the server, and images of crashes tried by the tests of the engine

All but counts, memory and crashes need a quiet machine. What the last three need is built before anything is measured
(--build does only that); their programs are eagle-core/examples/figures and the tests themselves. What has a target is
shown with it, and counted at the end if it is missed. `--scale 10` makes all data ten times smaller: a trial run.
`--short` is all cases of throughput alone, in two rounds of short runs: about three minutes beside two others.

usage: figures.py [--parts throughput,memory,...|all] [--cases REGEX] [--rounds 3] [--scale 1] [--short] EAGLEDB_BINARY
           [-- --worker-threads 1]
"""

import argparse
import os
import re
import signal
import statistics
import subprocess
import sys
import time

import memory
from harness import Server
from servers import peers
from throughput import cluster, throughput

PARTS = ["throughput", "cluster", "memory", "restart", "snapshot", "counts", "speed", "crashes"]
# Starts of each server whose restart is measured.
RESTARTS = 25
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


class Verdicts:
    """Figures that miss their target."""

    def __init__(self):
        self.judged, self.missed = 0, []

    def judge(self, what, value, target, at_most=True):
        """A figure beside its target, for the end of its line."""
        if target is None:
            return ""
        self.judged += 1
        sign = "<=" if at_most else ">="
        # As it is printed: a target with two digits is not missed in the third.
        if (round(value, 2) > target) if at_most else (round(value, 2) < target):
            self.missed.append(f"{what}: {value:.2f}, wanted {sign} {target}")
            return f"  MISSED, wanted {sign} {target}"
        return f"  {sign} {target}"


def bytes_for_each(servers, options, verdicts):
    """Bytes per key or element, each kind of data alone in the server: used_memory of all (for EagleDB that is pool bytes
    all in), the pages in which that lies, and what the better peer grows by in resident memory."""
    print(f"\n{'bytes per key or element':<40} {'eagledb':>8} {'pages':>8} {'peer':>8} {'ratio':>6} {'peer resident':>15}")
    for row in memory.measure(servers, options.cases, options.keys, options.large):
        ours, *others = row.costs.values()
        if others:
            best = min(others, key=lambda cost: cost.used)
            verdict = verdicts.judge(f"bytes, {row.name}", ours.used, row.target)
            print(f"{row.name:<40} {ours.used:>8.1f} {ours.pages:>8.1f} {best.used:>8.1f} {ours.used / best.used:>6.2f} "
                  f"{best.resident:>15.1f}{verdict}", flush=True)


def restart(options, verdicts):
    """A server for each size, killed and started in turns."""
    print("\nstart until the first right reply after kill -9 (eagledb)")
    sizes = [0] + [int(number) // options.scale for number in options.restart_keys.split(",")]
    servers = {}
    try:
        for keys in sizes:
            server = Server("eagledb", [os.path.abspath(options.binary), *options.arguments], options.port, options.dir)
            servers[keys] = server
            server.start()
            server.fill(b"SET key:%012d val:%012d", keys)
            assert server.call("DBSIZE") == b":%d" % keys
            server.stop(signal.SIGKILL)
        # What is still to be written of the data would be written meanwhile.
        os.sync()
        times, spent = {keys: [] for keys in sizes}, {keys: [] for keys in sizes}
        for _ in range(RESTARTS):
            for keys, server in servers.items():
                question = (f"GET key:{keys:012d}", b"val:%012d" % keys) if keys else ("PING", b"+PONG")
                times[keys].append(server.start(*question))
                spent[keys].append(server.cpu_seconds())
                assert server.call("DBSIZE") == b":%d" % keys
                server.stop(signal.SIGKILL)
    finally:
        for server in servers.values():
            server.remove()
    medians = {keys: statistics.median(times[keys]) for keys in sizes}
    for keys in sizes:
        quarters = statistics.quantiles(times[keys])
        print(f"{keys:>10} keys: {medians[keys] * 1000:.2f} ms (median of {RESTARTS}; half of them within "
              f"{quarters[0] * 1000:.2f} to {quarters[2] * 1000:.2f}); "
              f"processor time {statistics.median(spent[keys]) * 1000:.1f} ms", flush=True)
    empty = medians.pop(0)
    beside = 1000 * (max(medians.values()) - empty)
    ratio = max(medians.values()) / min(medians.values())
    verdict = verdicts.judge("restart, ms beside process start", beside, 100)
    print(f"beside the start of an empty server: {beside:.1f} ms{verdict}")
    verdict = verdicts.judge("restart, slowest / fastest", ratio, 1.2)
    print(f"slowest / fastest: {ratio:.2f}{verdict}", flush=True)


def snapshot(servers, options, verdicts):
    """Peak memory during a BGSAVE of 100-byte strings that are overwritten meanwhile, over memory before it all."""
    print(f"\n{'BGSAVE under overwriting':<24} {'idle MiB':>9} {'writing':>9} {'peak MiB':>9} {'ratio':>6} "
          f"{'seconds':>8} {'overwritten':>12}")
    for server in servers:
        server.flush()
        server.fill(b"SET key:%012d v%099d", options.large - 1)
        idle = server.family_bytes()
        writer = subprocess.Popen(
            ["redis-benchmark", "-p", str(server.port), "-n", "1000000000", "-r", str(options.large), "-P", "16", "-q",
             "SET", "key:__rand_int__", "v" * 100], stdout=subprocess.DEVNULL)
        try:
            time.sleep(2)
            writing = peak = server.family_bytes()
            commands = lambda server=server: int(server.info("stats")["total_commands_processed"])
            began, before = time.monotonic(), commands()
            assert server.call("BGSAVE") == b"+Background saving started"
            while server.info("persistence")["rdb_bgsave_in_progress"] != "0":
                peak = max(peak, server.family_bytes())
                time.sleep(0.05)
            seconds, overwritten = time.monotonic() - began, commands() - before
            assert server.info("persistence")["rdb_last_bgsave_status"] == "ok"
            assert writer.poll() is None, "nobody has written"
        finally:
            writer.kill()
            writer.wait()
        target = 1.10 if server.name == "eagledb" else None
        verdict = verdicts.judge("BGSAVE, peak / idle", peak / idle, target)
        print(f"{server.name:<24} {idle >> 20:>9} {writing >> 20:>9} {peak >> 20:>9} {peak / idle:>6.2f} {seconds:>8.1f} "
              f"{overwritten:>12}{verdict}", flush=True)
        server.flush()


# Of the engine by itself: the figure's name (a regular expression), its target, and whether that is a maximum.
ENGINE = [
    (r"index bytes per key", 16.5, True),
    (r"all in, 16-byte values", 60, True),
    (r"segment that splits / room, mean", 0.90, False),
    (r"peak with a snapshot / idle", 1.10, True),
    (r"longest write, ms$", 1, True),
    (r"1, 0 % writes$", 1.8, False),
    (r"1, 5 % writes$", 1.7, False),
    (r"1, 50 % writes$", 1.5, False),
    (r"16 GETs without / with", 1.4, False),
]
UNDO = [("HSET of a large hash", 1.10), ("ZADD of a large sorted set", 1.10), ("EXEC of 10 SETs", 1.05)]

# Flags of the compiler, and the folder in `target`, for the engine as it is and without its undo log.
LOGGED, UNLOGGED = ("", "figures"), ("--cfg no_undo_log", "figures-unlogged")


def cargo(*arguments, flags="", **further):
    environment = {**os.environ, **({"RUSTFLAGS": flags} if flags else {})}
    return subprocess.run(["cargo", *arguments], cwd=ROOT, env=environment, check=True, **further)


def build_engine(variant):
    flags, folder = variant
    cargo("build", "--quiet", "--release", "-p", "eagle-core", "--example", "figures", "--target-dir",
          os.path.join("target", folder), flags=flags)


def engine(parts, options, verdicts=None, variant=LOGGED):
    """Runs the engine's own measurements; what they print, by name. It is shown as it comes if there are verdicts."""
    program = os.path.join(ROOT, "target", variant[1], "release", "examples", "figures")
    command = [program, f"scale={options.scale}", *parts]
    figures = {}
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout:
            _, what, value = line.split("\t")
            figures[what] = float(value)
            if verdicts:
                target = next((target for target in ENGINE if re.search(target[0], what)), (None, None, True))
                verdict = verdicts.judge(what, float(value), *target[1:])
                print(f"{what:<58} {float(value):>10.3f}{verdict}", flush=True)
    if process.returncode:
        raise SystemExit(f"{' '.join(command)} failed")
    return figures


def speed(options, verdicts):
    print("\nthe engine by itself: speed")
    engine(["stall", "scaling", "ring", "prefetch"], options, verdicts)
    runs = {what: [] for what, _ in UNDO}
    # In turns, so that a drift of the machine hits both.
    for _ in range(options.rounds):
        logged = engine(["undo"], options)
        unlogged = engine(["undo"], options, variant=UNLOGGED)
        for what, _ in UNDO:
            runs[what].append(logged[f"{what}, us"] / unlogged[f"{what}, us, no log"])
    for what, target in UNDO:
        ratio = statistics.median(runs[what])
        verdict = verdicts.judge(f"{what}, undo log on / off", ratio, target)
        print(f"{what + ', undo log on / off':<58} {ratio:>10.3f}{verdict}", flush=True)


def counts(options, verdicts):
    print("\nthe engine by itself: memory")
    engine(["index", "load-factor", "snapshot"], options, verdicts)


# Tests of the engine that look at images of crashes, by a part of their names.
CRASH_TESTS = ["crash", "mutation", "lines_may_persist", "missing_flush_or_fence"]


def crashes(options):
    """Kills the server again and again, and runs the crash tests; what these count."""
    print("\nkill -9 and crash images")
    tests = cargo("test", "--quiet", "-p", "eagle-core", "--lib", "--", "--nocapture", *CRASH_TESTS,
                  stdout=subprocess.PIPE, text=True).stdout
    images = sum(int(count) for count in re.findall(r"crash images: (\d+)", tests))
    mutants = re.search(r"(\d+) mutants, (\d+) images of them", tests)
    print(f"{images:>12} images of crashes tried, each before or after; no violation, no leaked byte")
    if mutants:
        print(f"{mutants[2]:>12} images of {mutants[1]} mutants of the engine")
    os.environ["EAGLEDB_BIN"] = os.path.abspath(options.binary)
    os.environ["EAGLEDB_KILL_ROUNDS"] = str(options.kills)
    killed = cargo("test", "--quiet", "-p", "eagledb-tests", "--test", "kill9", "--", "--nocapture", "every_ack",
                   stdout=subprocess.PIPE, text=True).stdout
    runs = re.findall(r"(\d+) kills, (\d+) commands acknowledged", killed)
    kills, commands = (sum(int(run[column]) for run in runs) for column in (0, 1))
    print(f"{kills:>12} times killed in {len(runs)} runs, {commands} commands acknowledged, none lost", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--parts", default="throughput,memory,restart", help=f"of {', '.join(PARTS)}; or all")
    parser.add_argument("--cases", default="", help="only the throughput and memory cases whose name this expression matches")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=int, default=1, help="makes all data so many times smaller")
    parser.add_argument("--requests", type=int, default=100_000, help="of a run at pipeline 1; six times as many otherwise")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--large", type=int, default=5_000_000)
    parser.add_argument("--restart-keys", default="10000,1000000,20000000")
    parser.add_argument("--kills", type=int, default=100, help="rounds of kill -9, on disk and on tmpfs")
    parser.add_argument("--dir", help="where the servers' folders are made")
    parser.add_argument("--port", type=int, default=17801)
    parser.add_argument("--short", action="store_true", help="changes the defaults of --parts, --rounds and --requests")
    parser.add_argument("--build", action="store_true", help="only build what is needed")
    parser.add_argument("--redis", action="append", metavar="[NAME=]PROGRAM",
                        help="what to compare with; snapshot compares with the first")
    words = sys.argv[1:]
    own = words.index("--") if "--" in words else len(words)
    if parser.parse_args(words[:own]).short:
        parser.set_defaults(parts="throughput", rounds=2, requests=30_000)
    options = parser.parse_args(words[:own])
    options.arguments = words[own + 1:]
    options.keys //= options.scale
    options.large //= options.scale
    parts = PARTS if options.parts == "all" else options.parts.split(",")
    if unknown := set(parts) - set(PARTS):
        raise SystemExit(f"no such part: {', '.join(sorted(unknown))}")
    if {"counts", "speed"} & set(parts) or options.build:
        build_engine(LOGGED)
    if "speed" in parts or options.build:
        build_engine(UNLOGGED)
    if "crashes" in parts or options.build:
        cargo("test", "--quiet", "--no-run", "-p", "eagle-core", "--lib")
        cargo("test", "--quiet", "--no-run", "-p", "eagledb-tests", "--test", "kill9")
    if options.build:
        return
    verdicts = Verdicts()
    eagledb = Server("eagledb", [os.path.abspath(options.binary), *options.arguments], options.port, options.dir)
    named = [other.split("=", 1) if "=" in other else (os.path.basename(other), other) for other in options.redis or peers()]
    others = [Server(name, [program], options.port + 1 + number, options.dir) for number, (name, program) in enumerate(named)]
    servers = [eagledb, *others]
    began = time.monotonic()
    try:
        if {"throughput", "memory", "snapshot"} & set(parts):
            for server in servers:
                server.start()
        if "throughput" in parts:
            throughput(servers, options, verdicts)
        if "memory" in parts:
            bytes_for_each(servers, options, verdicts)
        if "snapshot" in parts:
            snapshot(servers[:2], options, verdicts)
        for server in servers:
            server.remove()
        if "cluster" in parts:
            cluster(servers, options, verdicts)
        if "restart" in parts:
            restart(options, verdicts)
        if "speed" in parts:
            speed(options, verdicts)
        if "counts" in parts:
            counts(options, verdicts)
        if "crashes" in parts:
            crashes(options)
    finally:
        for server in servers:
            server.remove()
    print(f"\n{time.monotonic() - began:.0f} s; {len(verdicts.missed)} of {verdicts.judged} targets missed")
    for line in verdicts.missed:
        print(f"  {line}")


if __name__ == "__main__":
    main()
