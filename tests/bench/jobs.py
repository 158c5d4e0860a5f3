#!/usr/bin/env python3
"""The server's processor time for each job of real BullMQ and Celery, with their own workers, beside Redis 8.8 and Valkey 9.1.

Each server runs in the production set-up of table.py. Its wake-ups are counted before the jobs, while it is idle.
The libraries are installed into .work, by npm and pip.

  jobs.py NEW
  jobs.py before=OLD after=NEW --libraries BullMQ --rounds 6
"""

import argparse
import contextlib
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from harness import Server, free_ports
from servers import peers
from table import named
from workloads import bullmq, setups
from workloads.model import WORK
from workloads.report import medians

INSTALLED, DRIVERS = WORK / "jobs", Path(__file__).resolve().parent / "workloads"
NPM, PIP = [f"bullmq@{bullmq.VERSION}"], ["celery==5.7.0", "redis==8.1.0", "packaging", "django==5.2.20"]
# The program that runs a library, and the jobs of a round.
LIBRARIES = {
    "BullMQ": (["node", str(DRIVERS / "bullmq_jobs.cjs")], 5000),
    "Celery": ([str(INSTALLED / "venv/bin/python"), str(DRIVERS / "celery_jobs.py")], 1000),
}
WARM_UP_SHARE = 5
IDLE_SECONDS = 3

Figures = dict[str, float]


def title(library: str, node: str = "primary") -> str:
    return f"{library}: µs of the {node} for a job"


def wakeups(server: Server) -> int:
    statuses = Path(f"/proc/{server.pid}/task").glob("*/status")
    return sum(int(re.findall(r"(?m)^voluntary_ctxt_switches:\s+(\d+)", status.read_text())[0]) for status in statuses)


def install() -> None:
    stamp, wanted = INSTALLED / "versions", " ".join(NPM + PIP)
    if stamp.exists() and stamp.read_text() == wanted:
        return
    subprocess.run([sys.executable, "-m", "venv", "--clear", INSTALLED / "venv"], check=True)
    subprocess.run([INSTALLED / "venv/bin/pip", "install", "--quiet", "--disable-pip-version-check", *PIP], check=True)
    subprocess.run(["npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", INSTALLED, *NPM], check=True)
    stamp.write_text(wanted)


@contextlib.contextmanager
def working(library: str, server: setups.Single) -> Iterator[Callable[[int], None]]:
    """Starts the library's workers. Yields a function that lets so many jobs run."""
    command = [*LIBRARIES[library][0], f"redis://app:secret@127.0.0.1:{server.port}"]
    environment = os.environ | {"NODE_PATH": str(INSTALLED / "node_modules"), "PYTHONDONTWRITEBYTECODE": "1"}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment) as driver:
        def run(jobs: int) -> None:
            assert driver.stdout
            print(jobs, file=driver.stdin, flush=True)
            if driver.stdout.readline() != "done\n":
                raise SystemExit(f"{library} has failed with {server.name}")

        yield run


def measure(name: str, command: list[str], libraries: list[str], divisor: int = 1) -> Figures:
    """One round for one server."""
    install()
    server = setups.make(setups.PRODUCTION, name, command, free_ports(), None)
    figures: Figures = {}
    try:
        server.renew()
        # BullMQ asks for the version and the policy, and wants no eviction.
        for line in ("ACL SETUSER app +info", "CONFIG SET maxmemory-policy noeviction"):
            assert server.call(line) == b"+OK", line
        time.sleep(IDLE_SECONDS)
        woken = wakeups(server)
        time.sleep(IDLE_SECONDS)
        figures["wake-ups of the idle primary in a second"] = max(1, wakeups(server) - woken) / IDLE_SECONDS
        for library in libraries:
            jobs = LIBRARIES[library][1] // divisor
            with working(library, server) as run:
                run(jobs // WARM_UP_SHARE)
                before = server.spent(forks=False)
                run(jobs)
                for node, then, now in zip(("primary", "replica"), before, server.spent(forks=False)):
                    figures[title(library, node)] = (now - then) / jobs * 1e6
    finally:
        server.remove()
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+", metavar="[NAME=]EAGLEDB")
    parser.add_argument("--libraries", nargs="+", choices=LIBRARIES, default=list(LIBRARIES))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--no-peers", action="store_true")
    options = parser.parse_args()
    servers = named(options.binaries + ([] if options.no_peers else peers()))
    found: dict[str, list[Figures]] = {name: [] for name in servers}
    for number in range(options.rounds):
        for name in list(servers)[::-1 if number % 2 else 1]:
            found[name].append(measure(name, servers[name], options.libraries))
    print(medians(found, decimals=0))


if __name__ == "__main__":
    main()
