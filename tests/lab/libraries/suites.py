#!/usr/bin/env python3
"""Runs the tests of redis-py and phpredis on a single server, and then where an application should see no difference.

    tests/lab/libraries/suites.py target/release/eagledb [--library NAME] [--place NAME]

The places are a forwarding node without slots (proxy), a forwarding replica, and a namespace at another node. Each test that passes on
the single server must pass there, unless `differences.txt` gives a reason. pip fetches redis-py into tests/lab/.libraries, and
redis-tests/peers.sh fetches phpredis.
"""

import argparse
import contextlib
import fnmatch
import os
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from xml.etree import ElementTree

from harness import free_port, lab_server, wait_until

HERE = pathlib.Path(__file__).resolve().parent
INSTALLED = HERE.parent / ".libraries"
REDIS_PY = "redis==5.2.1"
REDIS_PY_FILES = ["commands", "encoding", "function", "hash", "lock", "pipeline", "pubsub", "scripting"]
PLACES = {
    "proxy": ["--cluster-routing", "proxy"],
    "replica": ["--cluster-routing", "proxy"],
    "namespace": ["--user-namespaces", "default=suite"],
}
PASSED_MIN = 100

# For each test that has run: its failure, or an empty text.
Results = dict[str, str]


def redis_py(port: int) -> Results:
    python, source = INSTALLED / "venv/bin/python", INSTALLED / REDIS_PY.replace("==", "-")
    if not source.exists():
        subprocess.run([sys.executable, "-m", "venv", INSTALLED / "venv"], check=True)
        pip = [str(python), "-m", "pip", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, "install", "--no-compile", REDIS_PY, "pytest", "pytest-timeout", "packaging"], check=True)
        subprocess.run([*pip, "download", "--no-deps", "--no-binary", "redis", "--dest", INSTALLED, REDIS_PY], check=True)
        subprocess.run(["tar", "-xf", f"{source}.tar.gz", "-C", INSTALLED], check=True)
    with tempfile.NamedTemporaryFile() as report:
        command = [str(python), "-m", "pytest", "-p", "one_server_plugin", "--timeout=30", "--tb=line", f"--junitxml={report.name}"]
        command += [f"--{option}=redis://127.0.0.1:{port}/0" for option in ("redis-url", "redis-mod-url")]
        command += ["--protocol=3", "-m", "not onlycluster and not redismod", "tests/test_cache.py::TestCache"]
        # In a namespace, its CONFIG SET requirepass goes to the owner, and locks the forwarding node out for all later tests.
        command += ["--deselect=tests/test_commands.py::TestRedisCommands::test_auth"]
        command += [f"tests/test_{name}.py" for name in REDIS_PY_FILES]
        variables = {**os.environ, "PYTHONPATH": str(HERE), "EAGLEDB_PORT": str(port)}
        subprocess.run(command, cwd=source, env=variables, stdout=subprocess.DEVNULL, check=False)
        cases = ElementTree.parse(report.name).iter("testcase")
    return {
        f"{case.get('classname', '').rpartition('.')[2]}.{case.get('name')}": " ".join(part.get("message") or part.tag for part in case)
        for case in cases
    }


def phpredis(port: int) -> Results:
    folder = subprocess.check_output([HERE.parents[2] / "redis-tests/peers.sh", "--phpredis"], text=True).strip()
    command = [f"{folder}/bin/php", str(HERE / "phpredis.php"), f"{folder}/source/tests", str(port)]
    lines = subprocess.run(command, stdout=subprocess.PIPE, text=True, errors="replace", check=False).stdout.splitlines()
    return {words[1]: words[2] for line in lines if (words := line.split("\t", 2))[0] == "result"}


LIBRARIES = {"redis-py": redis_py, "phpredis": phpredis}


@contextlib.contextmanager
def cluster(command: list[str], place: str) -> Iterator[int]:
    """Two nodes, of which one has all slots. Yields the port of the other."""
    command = [*command, *PLACES[place], "--cluster-enabled", "yes", "--cluster-databases", "16", "--cluster-node-timeout", "60000"]
    bus = free_port()
    with lab_server([*command, "--cluster-port", str(free_port())]) as asked, lab_server([*command, "--cluster-port", str(bus)]) as owner:
        near, far = asked.start_raw(), owner.start_raw()
        far.must("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        near.must("CLUSTER", "MEET", "127.0.0.1", owner.port, bus)
        wait_until("the cluster", lambda: all(b"cluster_state:ok" in node.must("CLUSTER", "INFO") for node in (near, far)))
        if place == "replica":
            near.must("CLUSTER", "REPLICATE", far.must("CLUSTER", "MYID"))
            wait_until("the replica", lambda: b"master_link_status:up" in near.must("INFO", "replication"))
        yield asked.port


def is_excused(place: str, test: str) -> bool:
    lines = [line.split() for line in (HERE / "differences.txt").read_text().splitlines() if line and not line.startswith("#")]
    return any(place in places.split(",") and fnmatch.fnmatchcase(test, pattern) for places, *patterns in lines for pattern in patterns)


def passes(library: str, command: list[str], places: list[str]) -> bool:
    with lab_server(command) as single:
        single.start()
        due = [test for test, failure in LIBRARIES[library](single.port).items() if not failure]
    print(f"{library}, single server: {len(due)} pass", flush=True)
    is_well = len(due) >= PASSED_MIN
    for place in places:
        with cluster(command, place) as port:
            results = LIBRARIES[library](port)
        differing = {test: failure for test in due if (failure := results.get(test, "it has not run"))}
        failed = [test for test in differing if not is_excused(place, test)]
        for test in failed:
            print(f"  {test}: {differing[test][:200]!r}")
        known = len(differing) - len(failed)
        print(f"{library}, {place}: {len(due) - len(differing)} pass, {known} differ as known, {len(failed)} fail", flush=True)
        is_well &= not failed
    return is_well


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("--library", choices=LIBRARIES, action="append")
    parser.add_argument("--place", choices=PLACES, action="append")
    options = parser.parse_args()
    command = [os.path.abspath(options.eagledb), "--dialect", "redis-8.0"]
    results = [passes(library, command, options.place or list(PLACES)) for library in options.library or LIBRARIES]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
