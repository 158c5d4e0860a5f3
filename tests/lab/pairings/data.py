"""The data of the pairings: clients that write all types, and a digest that does not depend on the kind of server."""

import collections
import hashlib
import itertools
import threading
import time

import redis
from redis.cluster import ClusterNode, RedisCluster
from redis.crc import key_slot
from redis.exceptions import RedisClusterException

# What a client may meet while nodes come and go.
FAULTS = (redis.RedisError, RedisClusterException, OSError)
DAY_S = 86400


def tags_of(slots):
    """A hash tag for each of these slots."""
    return [next(f"{{{n}}}" for n in itertools.count() if key_slot(str(n).encode()) == slot) for slot in slots]


def writes(key, number, fields_expire):
    """Writes of each type to the keys that end in `key`. Scores are whole numbers: versions spell others in different ways."""
    field = number % 7
    yield "INCR", f"count:{key}"
    yield "RPUSH", f"list:{key}", number
    yield "HSET", f"hash:{key}", field, number
    yield "ZADD", f"zset:{key}", number // 7, number % 9
    yield "SADD", f"numbers:{key}", number
    yield "SADD", f"set:{key}", f"member-{number}"
    yield "SET", f"string:{key}", "x" * (number % 300), "EX", DAY_S
    yield "SETBIT", f"bits:{key}", number % 999, 1
    yield "GEOADD", f"geo:{key}", number % 90, number % 60, field
    yield "XADD", f"stream:{key}", "*", "number", number
    yield "EVAL", READ_AS_GROUP, 1, f"stream:{key}", field
    if fields_expire:
        yield "HSETEX", f"timed:{key}", "EX", DAY_S, "FIELDS", 1, field, number
        yield "HSET", f"timed:{key}", "lasts", number, "brief", number
        yield "HPEXPIRE", f"timed:{key}", 50, "FIELDS", 1, "brief"
        yield "HINCRBYFLOAT", f"timed:{key}", field, 1


READ_AS_GROUP = """
if redis.call('EXISTS', KEYS[1]) == 0 then return 0 end
if #redis.call('XINFO', 'GROUPS', KEYS[1]) == 0 then redis.call('XGROUP', 'CREATE', KEYS[1], 'group', 0) end
redis.call('XREADGROUP', 'GROUP', 'group', ARGV[1], 'STREAMS', KEYS[1], '>')
"""


class Load:
    """A client that writes all the time, to the keys that end in one of `names`."""

    def __init__(self, ports, tls, names, fields_expire):
        self.ends, self.written, self.failures = False, 0, []
        # The acknowledged increments of each counter.
        self.counts = collections.Counter()
        self.client = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", port) for port in ports], **tls.client)
        self.thread = threading.Thread(target=self.write, args=(names, fields_expire), daemon=True)
        self.thread.start()

    def write(self, names, fields_expire):
        for number, name in enumerate(itertools.cycle(names)):
            for words in writes(name, number, fields_expire):
                if self.ends:
                    return
                try:
                    self.client.execute_command(*words)
                    self.written += 1
                    if words[0] == "INCR":
                        self.counts[words[1]] += 1
                except FAULTS as fault:
                    self.failures.append(f"{words[0]}: {fault}")
                    time.sleep(0.01)
                time.sleep(0.001)

    def end(self):
        self.ends = True
        self.thread.join()


def has_brief_fields(client):
    """Whether a node shows a field that is about to expire. One node would be read before that, and the other after it."""
    client.execute_command("READONLY")
    keys = client.execute_command("KEYS", "timed:*")
    return any(client.execute_command("HPTTL", key, "FIELDS", 1, "brief")[0] >= 0 for key in keys)


def contents(client, fields_expire):
    """All keys of a node with their values, their expiry and that of their fields. `client` returns replies as they come."""
    def call(*words):
        return client.execute_command(*words)

    def hash_of(key):
        flat = call("HGETALL", key)
        names = flat[::2]
        times = call("HPEXPIRETIME", key, "FIELDS", len(names), *names) if fields_expire and names else names
        return sorted(zip(names, flat[1::2], times))

    def stream_of(key):
        groups = [group[1] for group in call("XINFO", "GROUPS", key)]
        return call("XRANGE", key, "-", "+"), [(group, call("XPENDING", key, group)) for group in groups]

    readers = {b"string": lambda key: call("GET", key), b"list": lambda key: call("LRANGE", key, 0, -1),
               b"set": lambda key: sorted(call("SMEMBERS", key)), b"hash": hash_of, b"stream": stream_of,
               b"zset": lambda key: call("ZRANGE", key, 0, -1, "WITHSCORES")}
    call("READONLY")
    return {key: (call("PEXPIRETIME", key), readers[call("TYPE", key)](key)) for key in call("KEYS", "*")}


def digest(found):
    return hashlib.sha256(repr(sorted(found.items())).encode()).hexdigest()
