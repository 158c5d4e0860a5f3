"""Cuts the power of a virtual machine with an ordinary disk, and checks what is left. usage: cuts.py KERNEL WORKDIR POLICY CUTS

Under `always` everything that was confirmed must be there after each cut, under `everysec` all but the last two seconds. At the end
of `always` the disk fails instead: the server has to say so and end. Ends with 77 where the machine does not come up at all.
"""

import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "machine"))
from disk import Disk
from harness import ErrorReply
from load import Load
from machine import Machine

KERNEL, WORK, POLICY, CUTS = sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4])
CLIENTS = 6
LOST_SECONDS_MAX = 2
FAILURE = "Can't persist AOF for fsync error when the AOF fsync policy is 'always'"

DISK = Disk(os.path.join(WORK, "disk"), os.path.join(WORK, "disk.socket"))
MACHINE = Machine(WORK, KERNEL, f"fsync={POLICY}", [
    "-machine", "q35", "-m", "768M",
    "-blockdev", f"driver=nbd,node-name=disk,server.type=unix,server.path={WORK}/disk.socket",
    "-device", "virtio-blk-pci,drive=disk",
], waits=True)


def rewrite(is_over):
    """Rewrites the files again and again."""
    try:
        client = MACHINE.client()
        while not is_over.wait(random.random()):
            try:
                client.call("BGREWRITEAOF")
            except ErrorReply:
                pass  # One is under way.
    except (OSError, ValueError):
        pass


def run(loads, until):
    """Has clients write until the machine is gone."""
    is_over = threading.Event()
    rewriter = threading.Thread(target=rewrite, args=(is_over,))
    rewriter.start()
    for load in loads:
        load.begin(MACHINE)
    until()
    when = time.monotonic()
    MACHINE.cut()
    is_over.set()
    for thread in [rewriter, *(load.thread for load in loads)]:
        thread.join()
    return when


def check(loads, when):
    before = when if POLICY == "always" else when - LOST_SECONDS_MAX
    client = MACHINE.client()
    return sum(load.check(client, before) for load in loads)


def main():
    seed = random.randrange(1 << 32)
    rng = random.Random(seed)
    print(f"{POLICY}, seed {seed}", flush=True)
    if not MACHINE.boot():
        sys.exit(77)
    loads = [Load(number) for number in range(CLIENTS)]
    for cut in range(1, CUTS + 1):
        # Long enough for what `everysec` must have kept.
        time_needed = (0.3 if POLICY == "always" else 2.2) + rng.random()

        def wait(time_needed=time_needed):
            time.sleep(time_needed)
            DISK.stop_after(rng.randrange(12))

        when = run(loads, wait)
        DISK.cut(rng)
        assert MACHINE.boot(), "the machine does not start again"
        changes = check(loads, when)
        print(f"cut {cut}: {changes} changes, {DISK.flushes} flushes, {DISK.lost} sectors lost so far", flush=True)
    assert changes > 0
    if POLICY == "always":
        DISK.fails = True
        when = run(loads, lambda: MACHINE.process.wait(60))
        DISK.fails = False
        with open(MACHINE.console, errors="replace") as console:
            assert FAILURE in console.read(), "the server does not say that the disk fails"
        DISK.cut(rng)
        assert MACHINE.boot(), "the machine does not start again"
        check(loads, when)
        print("a disk that fails: the server has ended, and nothing is lost")
    MACHINE.stop()
    print(f"{POLICY}: {CUTS} power cuts, {changes} changes, nothing lost that was to be kept")


try:
    main()
finally:
    MACHINE.cut()
