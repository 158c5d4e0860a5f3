#!/usr/bin/env python3
"""Processor time for a request, and memory for a key, of one or more EagleDB binaries beside Redis 8.8 and Valkey 9.1.

The cases are those of the PyPI package redis-benchmarks-specification, traffic of applications (app-...), waiting workers and subscribers
(messages-...), and commands that are easily costly (costly-...). A case's figure is the better peer's time over EagleDB's. README.md has
the method.

  table.py before=OLD after=NEW --minutes 12                       the whole table
  table.py NEW --cases 'app-bullmq|cjson'                          some cases
  table.py NEW --cases '^costly-keys$' --no-peers --seconds 10 --perf    a profile of one case
  table.py NEW --setup production --cases '^cache-' --seconds 4    with a replica, a file, maxmemory and a user
  table.py NEW --parts memory
"""

import argparse
import os
import re
import resource
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import memory
from harness import free_ports
from servers import peers
from workloads import applications, bullmq, cache, costly, messages, sender, setups, specification
from workloads.measuring import WARM_UP, Bench
from workloads.model import WORK, Case
from workloads.report import NOT_REACHED, Report
from workloads.sharing import in_series

# With --minutes, each server is measured for a time between these, in seconds.
SHORTEST, LONGEST = 0.03, 0.3
WRITE_EVERY = 5
MEMORY_KEYS, MEMORY_KEYS_FULL = 300_000, 1_000_000


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="*", metavar="[NAME=]EAGLEDB", help="may have arguments, in the same word")
    parser.add_argument("--peer", action="append", metavar="NAME=PROGRAM", help="instead of Redis 8.8 and Valkey 9.1; may be repeated")
    parser.add_argument("--no-peers", action="store_true")
    parser.add_argument("--cases", default="", metavar="REGEX", help="only the cases and shapes of data whose names match")
    parser.add_argument("--parts", default="memory,cpu", choices=["memory,cpu", "memory", "cpu"], metavar="memory|cpu")
    parser.add_argument("--seconds", type=float, default=0.1, help="of measurement for each case and server (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=2, help="into which a measurement is cut (default: %(default)s)")
    parser.add_argument("--setup", default=setups.DEFAULT, choices=setups.NAMES, help="the last two are variants of production")
    parser.add_argument("--minutes", type=float, help="fits the length of the measurements to this time for the run, and ends it then")
    parser.add_argument("--full", action="store_true", help="loads all data that a case names, which is up to tens of gigabytes")
    parser.add_argument("--perf", action="store_true", help="records a profile of the first server for each case, beside the results")
    parser.add_argument("--list", action="store_true", help="prints the names of the cases, and downloads what they need")
    parser.add_argument("--out", type=Path, default=WORK / "results", help="the directory for table.md and table.json")
    parser.add_argument("--dir", help="where the servers' directories are made")
    options = parser.parse_intermixed_args()
    if not options.binaries and not options.list:
        parser.error("name a binary of EagleDB")
    return options


def named(programs: Sequence[str]) -> dict[str, list[str]]:
    """The command of each [NAME=]PROGRAM."""
    found = {}
    for program in programs:
        name, line = program.split("=", 1) if re.match(r"[\w.-]+=", program) else ("eagledb", program)
        words = shlex.split(line)
        if name in found or not shutil.which(words[0]):
            raise SystemExit(f"{program}: each server needs a name of its own and a program that exists")
        found[name] = words
    return found


def select(options: argparse.Namespace) -> tuple[list[Case], dict[str, str]]:
    wanted = re.compile(options.cases)
    cases, left_out = specification.cases(wanted, options.full)
    own = [*cache.cases(), *applications.cases(), *messages.cases(), *costly.cases()]
    if shutil.which("npm"):
        own += bullmq.cases()
    else:
        left_out["app-bullmq-*"] = "npm is not installed"
    return [case for case in own if wanted.search(case.name)] + cases, left_out


class Pace:
    """Shares the time that is left among the cases that are left, after the time that loading has taken for each case so far."""

    # The estimate starts as if so many cases had taken this many seconds for each server beside their measurements.
    PRIOR_CASES, PRIOR_SECONDS = 100, 0.15

    def __init__(self, deadline: float, cases: int, servers: int) -> None:
        self.began, self.deadline, self.cases, self.servers = time.monotonic(), deadline, cases, servers
        self.done, self.granted = 0, 0.0

    def next_seconds(self) -> float:
        now, turns = time.monotonic(), self.servers * (1 + WARM_UP)
        beside = now - self.began - self.granted * turns + self.PRIOR_CASES * self.PRIOR_SECONDS * self.servers
        spare = 0.95 * (self.deadline - now) / (self.cases - self.done) - beside / (self.done + self.PRIOR_CASES)
        seconds = min(LONGEST, max(SHORTEST, spare / turns))
        self.done += 1
        self.granted += seconds
        return seconds


def run_cases(cases: Sequence[Case], bench: Bench, report: Report, options: argparse.Namespace, deadline: float | None) -> None:
    pace = Pace(deadline, len(cases), len(bench.servers)) if deadline else None
    written = time.monotonic()
    for series in in_series(cases):
        for case in series:
            if deadline and time.monotonic() > deadline:
                return
            began = time.monotonic()
            if case is series[0]:
                bench.load(case.data)
            result = bench.measure(case, pace.next_seconds() if pace else options.seconds)
            result.took = time.monotonic() - began
            report.results.append(result)
            del report.left_out[case.name]
            print(f"{len(report.results):>3}/{len(cases)} {report.line(result)}", flush=True)
            if time.monotonic() - written > WRITE_EVERY:
                report.write(options.out)
                written = time.monotonic()


def main() -> None:
    began = time.monotonic()
    options = read_options()
    cases, left_out = select(options) if "cpu" in options.parts else ([], {})
    sender.program()
    if options.list:
        print(*(case.name for case in cases), *(f"{name}: cannot run: {reason}" for name, reason in left_out.items()), sep="\n")
        return
    ours, theirs = named(options.binaries), named([] if options.no_peers else options.peer or peers())
    if ours.keys() & theirs.keys():
        raise SystemExit("each server needs a name of its own")
    report = Report(list(ours), list(theirs), left_out | {case.name: NOT_REACHED for case in cases})
    report.notes["command"] = f"`{shlex.join(sys.argv)}`"
    report.notes["machine"] = f"{os.cpu_count()} cores, load {os.getloadavg()[0]:.1f} at the start"
    options.out.mkdir(parents=True, exist_ok=True)
    # Some cases have thousands of clients.
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    servers = []
    try:
        ports = free_ports()
        for name, words in (ours | theirs).items():
            report.notes[name] = subprocess.run([words[0], "--version"], capture_output=True, text=True, check=True).stdout.strip()
            servers.append(setups.make(options.setup, name, [*words, "--enable-debug-command", "local"], ports, options.dir))
        if "memory" in options.parts and options.setup == setups.DEFAULT:
            keys = MEMORY_KEYS_FULL if options.full else MEMORY_KEYS
            for row in memory.measure(servers, options.cases, keys, keys):
                report.memory.append(row)
            if report.memory:
                print(memory.markdown(report.memory, report.ours, report.peers), flush=True)
        with tempfile.TemporaryDirectory() as directory:
            bench = Bench(servers, Path(directory), options.out if options.perf else None, options.rounds)
            run_cases(cases, bench, report, options, began + 60 * options.minutes if options.minutes else None)
    except KeyboardInterrupt:
        raise SystemExit("interrupted") from None
    finally:
        for server in servers:
            server.remove()
        report.notes["length of the run"] = f"{time.monotonic() - began:.0f} s"
        report.write(options.out)
        print(f"\n{report.summary()}\n{len(report.results)} cases ran, {sum(bool(result.failures) for result in report.results)} of them "
              f"not on all servers, and {len(report.left_out)} did not; {report.notes['length of the run']}; {options.out / 'table.md'}")


if __name__ == "__main__":
    main()
