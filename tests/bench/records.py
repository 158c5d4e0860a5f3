"""Values for benchmarks of compression. The JSON and the text are real, and come from the machine's package managers."""

import os
import random
import subprocess
from collections.abc import Callable
from pathlib import Path


def crate_versions() -> list[bytes]:
    """The entries of Cargo's index, which a build has downloaded."""
    home = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    files = sorted(path for path in home.glob("registry/index/*/.cache/**/*") if path.is_file())
    return [entry for path in files for entry in path.read_bytes().split(b"\0") if entry.startswith(b"{")]


def debian_packages() -> list[bytes]:
    return subprocess.check_output(["apt-cache", "dumpavail"]).strip().split(b"\n\n")


def random_bytes() -> list[bytes]:
    """From 250 bytes to 10 KB, log-uniformly."""
    chance = random.Random(1)
    return [chance.randbytes(int(250 * 40 ** chance.random())) for _ in range(20_000)]


def short_random_bytes() -> list[bytes]:
    """From 100 to 300 bytes."""
    chance = random.Random(1)
    return [chance.randbytes(chance.randint(100, 300)) for _ in range(20_000)]


def equal_random_bytes() -> list[bytes]:
    """2,000 bytes each."""
    chance = random.Random(1)
    return [chance.randbytes(2000) for _ in range(5000)]


KINDS: dict[str, Callable[[], list[bytes]]] = {
    "json": crate_versions,
    "text": debian_packages,
    "random": random_bytes,
    "short-random": short_random_bytes,
    "equal-random": equal_random_bytes,
}


def load(kind: str) -> list[bytes]:
    """The records in a fixed random order."""
    found = KINDS[kind]()
    # A dictionary could hold a large part of fewer.
    if len(found) < 5000:
        raise SystemExit(f"only {len(found)} records of {kind} were found: run `cargo fetch` and `apt-get update`")
    random.Random(1).shuffle(found)
    return found
