#!/usr/bin/env python3
"""Keeps a copy of the build directory outside the checkout, so that a fresh clone compiles only what has changed.

  build_cache.py restore   fills `target` from the copy, unless it exists
  build_cache.py save      updates the copy

Run it in the root of a checkout. The copy is in $EAGLEDB_BUILD_CACHE, by default ~/.cache/eagledb. An empty value turns it off, and so
does CARGO_TARGET_DIR. The copy has rustc's incremental state, and the list of the jobs that have passed. In another checkout, the runner
of the tests accepts only the passes of jobs without real processes.

Cargo compares the modification times of sources with those of its outputs. So `save` notes the digest and the time of each source.
`restore` gives that time to each source with the same digest, and the present time to all others.
"""

import argparse
import contextlib
import fcntl
import hashlib
import json
import os
import shutil
import subprocess
from pathlib import Path

TARGET = Path("target")
# The directories of cargo. The tests' logs and the linters' virtual environment belong to one checkout.
KEPT = ("debug", "loom")
PASSES = "tests/passed"


def sources() -> dict[str, tuple[str, int]]:
    """The digest and the modification time of each file that git does not ignore."""
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
    paths = (Path(os.fsdecode(name)) for name in listed.split(b"\0"))
    return {str(path): (hashlib.sha256(path.read_bytes()).hexdigest(), path.stat().st_mtime_ns) for path in paths if path.is_file()}


def files_in(build: Path) -> dict[Path, tuple[int, int]]:
    """The size and the modification time of each file that is kept, by its path in the build directory."""
    paths = [Path(directory, file) for name in KEPT for directory, _, names in os.walk(build / name) for file in names]
    paths += build.glob(PASSES)
    statuses = ((path, path.lstat()) for path in paths)
    return {path.relative_to(build): (status.st_size, status.st_mtime_ns) for path, status in statuses}


def mirror(source: Path, copy: Path) -> None:
    """Gives `copy` the files of `source`, with their modification times."""
    wanted, present = files_in(source), files_in(copy)
    for path, state in present.items():
        if wanted.get(path) != state:
            (copy / path).unlink()
    # Each compilation renames its directory of incremental state.
    for directory in {(copy / path).parent for path in present.keys() - wanted.keys()}:
        with contextlib.suppress(OSError):
            directory.rmdir()
    for path, state in wanted.items():
        if present.get(path) != state:
            (copy / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source / path, copy / path, follow_symlinks=False)


def save(cache: Path) -> None:
    # A copy without this list is never restored, so an interruption does no harm.
    (cache / "sources.json").unlink(missing_ok=True)
    mirror(TARGET, cache / "build")
    (cache / "sources.new").write_text(json.dumps(sources()))
    (cache / "sources.new").rename(cache / "sources.json")


def restore(cache: Path) -> None:
    if os.path.lexists(TARGET) or not (cache / "sources.json").exists():
        return
    saved = json.loads((cache / "sources.json").read_text())
    changed = 0
    for path, (digest, _) in sources().items():
        if path in saved and saved[path][0] == digest:
            os.utime(path, ns=(saved[path][1], saved[path][1]))
        else:
            os.utime(path)
            changed += 1
    try:
        mirror(cache / "build", TARGET)
    except BaseException:
        # Cargo would take a half-written file for complete.
        shutil.rmtree(TARGET, ignore_errors=True)
        raise
    print(f"The build directory is restored from {cache}. Files that have changed since: {changed}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=("restore", "save"))
    command = parser.parse_args().command
    default = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "eagledb")
    cache = os.environ.get("EAGLEDB_BUILD_CACHE", str(default))
    if not cache or "CARGO_TARGET_DIR" in os.environ:
        return
    Path(cache).mkdir(parents=True, exist_ok=True)
    with Path(cache, "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        (save if command == "save" else restore)(Path(cache))


if __name__ == "__main__":
    main()
