"""Moves a slot with its keys from node to node, again and again, until it is ended. usage: move.py WORD PORT...

WORD is a hash tag: the slot is its."""

import itertools
import sys
import time

from redis import Redis
from redis.exceptions import ResponseError

nodes = [Redis(port=int(port)) for port in sys.argv[2:]]
slot = nodes[0].execute_command("CLUSTER KEYSLOT", sys.argv[1])
names = [node.execute_command("CLUSTER MYID").decode() for node in nodes]
print(f"slot {slot}", flush=True)


def keys(node):
    return node.execute_command("CLUSTER GETKEYSINSLOT", slot, 100)


def owner():
    for number, node in enumerate(nodes):
        # Only its owner takes a slot for one of its own.
        for first, last, primary, *_ in node.execute_command("CLUSTER SLOTS"):
            port = primary[1] if isinstance(primary, (list, tuple)) else int(primary.rsplit(":")[1])
            if first <= slot <= last and str(port) == sys.argv[2 + number]:
                return number
    raise SystemExit("nobody has the slot")


for moved in itertools.count(1):
    source = owner()
    target = (source + 1) % len(nodes)
    nodes[target].execute_command("CLUSTER SETSLOT", slot, "IMPORTING", names[source])
    nodes[source].execute_command("CLUSTER SETSLOT", slot, "MIGRATING", names[target])
    while found := keys(nodes[source]):
        try:
            nodes[source].execute_command("MIGRATE", "127.0.0.1", sys.argv[2 + target], "", 0, 5000, "KEYS", *found)
        except ResponseError as error:
            print(error, flush=True)
    for number in (target, source, *range(len(nodes))):
        nodes[number].execute_command("CLUSTER SETSLOT", slot, "NODE", names[target])
    print(f"moved {moved}", flush=True)
    time.sleep(1)
