"""Generated commands of one client, and what they must have led to.

Each change is a transaction that also stores its number. So the dataset says how many there were, and the rest follows.
"""

import random
import threading
import time

KEYS = 6
KINDS = ("string", "hash", "list", "set", "zset")


def generate(rng, client):
    """A command, and the kind of its key."""
    kind = rng.choice(KINDS)
    key = f"{client}:{kind}:{rng.randrange(KEYS)}"
    member = f"m{rng.randrange(20)}"
    text = rng.choice("abcdefgh") * (rng.randrange(6000) if rng.random() < 0.1 else rng.randrange(40))
    if rng.random() < 0.04:
        return ["DEL", key]
    return {
        "string": lambda: rng.choice([["SET", key, text], ["SET", key, text], ["APPEND", key, text[:50]]]),
        "hash": lambda: rng.choice([["HSET", key, member, text], ["HDEL", key, member]]),
        "list": lambda: rng.choice([["RPUSH", key, text], ["LPOP", key]]),
        "set": lambda: rng.choice([["SADD", key, member], ["SREM", key, member]]),
        "zset": lambda: rng.choice([["ZADD", key, rng.randrange(100), member], ["ZREM", key, member]]),
    }[kind]()


def apply(state, command):
    name, key, *rest = command
    if name in ("SET", "APPEND"):
        state[key] = (state.get(key, "") if name == "APPEND" else "") + rest[0]
    elif name == "DEL":
        state.pop(key, None)
    elif name == "HSET":
        state.setdefault(key, {})[rest[0]] = rest[1]
    elif name == "ZADD":
        state.setdefault(key, {})[rest[1]] = str(rest[0])
    elif name in ("HDEL", "ZREM"):
        state.get(key, {}).pop(rest[0], None)
    elif name == "RPUSH":
        state.setdefault(key, []).append(rest[0])
    elif name == "LPOP":
        state.get(key, [])[:1] = []
    elif name == "SADD":
        state.setdefault(key, set()).add(rest[0])
    elif name == "SREM":
        state.get(key, set()).discard(rest[0])
    if name != "SET" and name != "APPEND" and not state.get(key):
        state.pop(key, None)


def found(client, key):
    """What the server has under a key, as `apply` has it."""
    kind = key.split(":")[1]
    if kind == "string":
        return client.call("GET", key)
    if kind == "list":
        return client.call("LRANGE", key, 0, -1)
    if kind == "set":
        return set(client.call("SMEMBERS", key))
    pairs = client.call("HGETALL", key) if kind == "hash" else client.call("ZRANGE", key, 0, -1, "WITHSCORES")
    return dict(zip(pairs[::2], pairs[1::2]))


class Load:
    def __init__(self, number):
        self.number = number
        self.rng = random.Random(number)
        self.state = {}
        # Changes that `state` has; and later ones, with when each was confirmed.
        self.count = 0
        self.sent = []
        self.confirmed = []
        self.window = (1, 1, 16)[number % 3]

    def begin(self, machine):
        self.thread = threading.Thread(target=self.run, args=(machine,))
        self.thread.start()

    def run(self, machine):
        try:
            client = machine.client()
            while True:
                batch = [generate(self.rng, self.number) for _ in range(self.window)]
                requests = []
                for command in batch:
                    self.sent.append(command)
                    number = self.count + len(self.sent)
                    requests += [["MULTI"], command, ["SET", f"{self.number}:at", number], ["EXEC"]]
                client.send(*requests)
                for _ in batch:
                    replies = [client.receive() for _ in range(4)]
                    assert replies[0] == "OK" and len(replies[3]) == 2, replies
                    self.confirmed.append(time.monotonic())
        except (OSError, ValueError):
            return

    def check(self, client, before):
        """What was confirmed `before` this time must be there; how many changes there are."""
        at = int(client.call("GET", f"{self.number}:at") or 0)
        least = self.count + sum(when <= before for when in self.confirmed)
        most = self.count + len(self.sent)
        assert least <= at <= most, f"client {self.number}: {least} changes confirmed, {most} sent, {at} found"
        for command in self.sent[:at - self.count]:
            apply(self.state, command)
        for kind in KINDS:
            for number in range(KEYS):
                key = f"{self.number}:{kind}:{number}"
                there, expected = found(client, key) or None, self.state.get(key) or None
                assert there == expected, f"{key} after {at} changes: {there!r}, not {expected!r}"
        self.count, self.sent, self.confirmed = at, [], []
        return at
