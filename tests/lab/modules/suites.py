#!/usr/bin/env python3
"""Runs the tests that redis-py, fakeredis, redis-om and RedisVL have for the commands of modules.

    tests/lab/modules/suites.py target/release/eagledb [TYPE...]

pip fetches their source packages into tests/lab/.modules. `skips.txt` lists the tests that are skipped, each with its reason.
"""

import argparse
import os
import pathlib
import subprocess
import sys

import search_suites
from harness import lab_server

HERE = pathlib.Path(__file__).resolve().parent
INSTALLED = HERE.parent / ".modules"
REDIS_PY, FAKEREDIS = "redis==8.2.1", "fakeredis==2.42.0"
TOOLS = ["pytest", "pytest-asyncio", "pytest-mock", "pytest-timeout", "redis-entraid==1.2.2", "valkey", "ujson", "jsonpath-ng",
         "pyprobables"]

# For each type: the files of redis-py, and those of fakeredis.
TYPES = {
    "json": (["tests/test_json.py", "tests/test_asyncio/test_json.py"], ["test/test_stack/test_json*.py"]),
    "series": (
        ["tests/test_timeseries.py", "tests/test_asyncio/test_timeseries.py"],
        ["test/test_stack/test_timeseries.py", "test/test_stack/test_timeseries_multi_aggregators.py"],
    ),
    "vector-sets": (["tests/test_vsets.py", "tests/test_asyncio/test_vsets.py"], []),
    "sketches": (
        ["tests/test_bloom.py", "tests/test_asyncio/test_bloom.py"],
        [f"test/test_stack/test_{name}.py" for name in ("bloomfilter", "cuckoofilter", "cms", "topk", "tdigest")],
    ),
}


def install() -> pathlib.Path:
    """Installs what is missing; returns the Python that has it."""
    python, done = INSTALLED / "venv/bin/python", INSTALLED / "installed"
    packages = [REDIS_PY, FAKEREDIS, search_suites.REDIS_OM, search_suites.REDISVL]
    wanted = [*packages, *TOOLS, *search_suites.TOOLS]
    if not done.exists() or done.read_text().split() != wanted:
        pip = [python, "-m", "pip", "--quiet", "--disable-pip-version-check"]
        subprocess.run([sys.executable, "-m", "venv", INSTALLED / "venv"], check=True)
        subprocess.run([*pip, "install", "--no-compile", *wanted], check=True)
        sources = ["--no-deps", "--no-binary", "redis,fakeredis,redis-om,redisvl", "--dest", INSTALLED]
        subprocess.run([*pip, "download", *sources, *packages], check=True)
        for package in packages:
            subprocess.run(["tar", "-xf", f"{folder(package)}.tar.gz", "-C", INSTALLED], check=True)
        # The tests of redis-om import a file of theirs from a folder that its package lacks.
        subprocess.run(["ln", "-sfn", "tests_sync", folder(search_suites.REDIS_OM) / "tests"], check=True)
        done.write_text(" ".join(wanted))
    return python


def folder(package: str) -> pathlib.Path:
    return INSTALLED / package.replace("==", "-")


def suite(title: str, package: str, patterns: list[str], arguments: list[str], variables: dict[str, str]) -> bool:
    """Runs pytest on files of a package. Returns whether they pass."""
    print(f"== {title}", flush=True)
    files = [path for pattern in patterns for path in sorted(folder(package).glob(pattern))]
    command = [install(), "-m", "pytest", "-p", "suites_plugin", "-q", "-rsfE", "--tb=short", "--disable-warnings", *arguments, *files]
    environment = {**os.environ, "PYTHONPATH": str(HERE), **variables}
    return bool(files) and subprocess.run(command, cwd=folder(package), env=environment, check=False).returncode == 0


def passes(name: str, command: list[str]) -> bool:
    if name in search_suites.PARTS:
        return search_suites.passes(name, command, install(), REDIS_PY, suite)
    of_redis_py, of_fakeredis = TYPES[name]
    with lab_server(command) as eagledb:
        eagledb.start()
        urls = [f"--{option}=redis://127.0.0.1:{eagledb.port}" for option in ("redis-url", "redis-mod-url")]
        runs = [(REDIS_PY, of_redis_py, [*urls, f"--protocol={protocol}"]) for protocol in (2, 3)]
        if of_fakeredis:
            # The tests of fakeredis choose both protocol versions themselves.
            runs.append((FAKEREDIS, of_fakeredis, ["-m", "real"]))
        variables = {"EAGLEDB_PORT": str(eagledb.port)}
        results = [suite(f"{name}: {package} {words[-1]}", package, files, words, variables) for package, files, words in runs]
        return all(results)


def main() -> int:
    names = [*TYPES, *search_suites.PARTS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("types", nargs="*", metavar="TYPE", help=f"of {', '.join(names)}; by default all")
    options = parser.parse_args()
    if unknown := set(options.types) - set(names):
        parser.error(f"unknown types: {', '.join(unknown)}")
    install()
    command = [os.path.abspath(options.eagledb), "--dialect", "redis-8.0"]
    failed = [name for name in options.types or names if not passes(name, command)]
    print(f"failed: {'; '.join(failed)}" if failed else "all suites pass")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
