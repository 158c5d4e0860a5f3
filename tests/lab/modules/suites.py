#!/usr/bin/env python3
"""Runs the tests that redis-py and fakeredis have for the types of modules, in RESP2 and RESP3.

    tests/lab/modules/suites.py target/release/eagledb [TYPE...]

pip fetches both source packages into tests/lab/.modules. `skips.txt` lists the tests that are skipped, each with its reason.
"""

import argparse
import os
import pathlib
import subprocess
import sys

from harness import server

HERE = pathlib.Path(__file__).resolve().parent
INSTALLED = HERE.parent / ".modules"
REDIS_PY, FAKEREDIS = "redis==8.2.1", "fakeredis==2.42.0"
TOOLS = ["pytest", "pytest-asyncio", "pytest-mock", "pytest-timeout", "redis-entraid==1.2.2", "valkey", "ujson", "jsonpath-ng",
         "pyprobables"]

# For each type: the files of redis-py, and those of fakeredis.
TYPES = {
    "json": (["tests/test_json.py", "tests/test_asyncio/test_json.py"], ["test/test_stack/test_json*.py"]),
    "sketches": (
        ["tests/test_bloom.py", "tests/test_asyncio/test_bloom.py"],
        [f"test/test_stack/test_{name}.py" for name in ("bloomfilter", "cuckoofilter", "cms", "topk", "tdigest")],
    ),
}


def install() -> pathlib.Path:
    """Installs what is missing; returns the Python that has it."""
    python, done = INSTALLED / "venv/bin/python", INSTALLED / "installed"
    wanted = [REDIS_PY, FAKEREDIS, *TOOLS]
    if not done.exists() or done.read_text().split() != wanted:
        pip = [python, "-m", "pip", "--quiet", "--disable-pip-version-check"]
        subprocess.run([sys.executable, "-m", "venv", INSTALLED / "venv"], check=True)
        subprocess.run([*pip, "install", *wanted], check=True)
        sources = ["--no-deps", "--no-binary", "redis,fakeredis", "--dest", INSTALLED]
        subprocess.run([*pip, "download", *sources, REDIS_PY, FAKEREDIS], check=True)
        for package in (REDIS_PY, FAKEREDIS):
            subprocess.run(["tar", "-xf", f"{folder(package)}.tar.gz", "-C", INSTALLED], check=True)
        done.write_text(" ".join(wanted))
    return python


def folder(package: str) -> pathlib.Path:
    return INSTALLED / package.replace("==", "-")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("types", nargs="*", metavar="TYPE", help=f"of {', '.join(TYPES)}; by default all")
    options = parser.parse_args()
    if unknown := set(options.types) - set(TYPES):
        parser.error(f"unknown types: {', '.join(unknown)}")
    python, failed = install(), []
    with server([os.path.abspath(options.eagledb), "--dialect", "redis-8.0"]) as eagledb:
        eagledb.start()
        url = f"redis://127.0.0.1:{eagledb.port}"
        environment = {**os.environ, "PYTHONPATH": str(HERE), "EAGLEDB_PORT": str(eagledb.port)}
        for name in options.types or TYPES:
            of_redis_py, of_fakeredis = TYPES[name]
            urls = [f"--redis-url={url}", f"--redis-mod-url={url}"]
            runs = [(REDIS_PY, of_redis_py, [*urls, f"--protocol={protocol}"]) for protocol in (2, 3)]
            # The tests of fakeredis choose both protocol versions themselves.
            runs.append((FAKEREDIS, of_fakeredis, ["-m", "real"]))
            for package, patterns, arguments in runs:
                files = [path for pattern in patterns for path in sorted(folder(package).glob(pattern))]
                title = f"{name}: {package} {arguments[-1]}"
                print(f"== {title}", flush=True)
                command = [python, "-m", "pytest", "-p", "suites_plugin", "-q", "-rsfE", "--tb=short", "--disable-warnings"]
                command += [*arguments, *files]
                if not files or subprocess.run(command, cwd=folder(package), env=environment, check=False).returncode:
                    failed.append(title)
    print(f"failed: {'; '.join(failed)}" if failed else "all suites pass")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
