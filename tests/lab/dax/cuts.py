"""Cuts the power of a virtual machine under load and checks what is left. usage: cuts.py KERNEL WORKDIR CUTS

Clients count up keys of their own; a key may be found at the last value that was acknowledged, or at the one that was
under way when the power went, and nowhere else. Ends with 77 where the machine does not come up at all.
"""

import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "machine"))
from harness import fields
from machine import Machine

KERNEL, WORK, CUTS = sys.argv[1], sys.argv[2], int(sys.argv[3])
CLIENTS = 4
KEYS = 50

MACHINE = Machine(WORK, KERNEL, "memmap=512M!256M", [
    "-machine", "q35,memory-backend=memory", "-m", "1G",
    "-object", f"memory-backend-file,id=memory,share=on,mem-path={WORK}/memory,size=1G",
])


class Counter(threading.Thread):
    """Counts its keys up: as strings and as fields of a hash."""

    def __init__(self, number):
        super().__init__()
        self.number = number
        self.acknowledged = {}
        self.sent = {}

    def run(self):
        rng = random.Random(self.number)
        try:
            client = MACHINE.client()
            while True:
                n = rng.randrange(KEYS)
                key = f"string:{self.number}:{n}" if n % 2 else f"hash:{self.number} field:{n}"
                value = self.sent[key] = self.acknowledged.get(key, 0) + 1
                client.call("SET" if n % 2 else "HSET", *key.split(), value)
                self.acknowledged[key] = value
        except (OSError, ValueError):
            return

    def check(self, client):
        for key, last in self.acknowledged.items():
            found = int(client.call("GET" if key.startswith("string") else "HGET", *key.split()) or 0)
            assert found in (last, self.sent[key]), f"{key}: {last} acknowledged, {found} found"
            self.acknowledged[key] = found


def main():
    if not MACHINE.boot():
        sys.exit(77)
    states = {}
    for cut in range(CUTS + 1):
        client = MACHINE.client()
        pool = fields(client.call("INFO", "everything"))
        medium = pool["pool_medium"]
        assert medium == "dax", f"the pool lies on {medium}"
        acknowledged = 0
        for counter in states.values():
            counter.check(client)
            acknowledged += len(counter.acknowledged)
        print(f"boot {cut + 1}: pool on {medium}, {acknowledged} keys as acknowledged", flush=True)
        if cut == CUTS:
            break
        counters = []
        for number in range(CLIENTS):
            counter = Counter(number)
            if number in states:
                counter.acknowledged = states[number].acknowledged
                counter.sent = dict(counter.acknowledged)
            states[number] = counter
            counters.append(counter)
        for counter in counters:
            counter.start()
        time.sleep(1 + random.random() * 2)
        MACHINE.cut()
        for counter in counters:
            counter.join()
        writes = sum(sum(counter.acknowledged.values()) for counter in counters)
        assert writes > 0
        assert MACHINE.boot(), "the machine does not start again"
    MACHINE.stop()
    print(f"{CUTS} power cuts, nothing lost ({writes} writes acknowledged)")


try:
    main()
finally:
    MACHINE.cut()
