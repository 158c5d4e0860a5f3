"""A control group that limits the memory of the servers that are started in it. It is made below that of this process, and needs root."""

import contextlib
import os
from pathlib import Path

ROOT = Path("/sys/fs/cgroup")


class MemoryGroup:
    def __init__(self, megabytes):
        lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
        own = {controllers: path.lstrip("/") for _, controllers, path in lines}
        is_first = "memory" in own
        # In the second version a group with processes has no children with limits, so this one goes beside it.
        above = ROOT / "memory" / own["memory"] if is_first else (ROOT / own[""]).parent if own[""] else ROOT
        self.path = above / f"eagledb-bench-{os.getpid()}"
        limits = {"memory.limit_in_bytes": megabytes << 20, "memory.swappiness": 0}
        if not is_first:
            limits = {"memory.max": megabytes << 20, "memory.swap.max": 0}
        (name, limit), (swap_name, swap) = limits.items()
        try:
            self.path.mkdir()
            (self.path / name).write_text(str(limit))
        except OSError as error:
            raise SystemExit(f"a control group with a limit of memory cannot be made: {error}") from None
        with contextlib.suppress(OSError):
            (self.path / swap_name).write_text(str(swap))

    def around(self, command):
        """A command line that runs `command` in the group, as the same process."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self.path / "cgroup.procs"), *command]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.path.rmdir()
