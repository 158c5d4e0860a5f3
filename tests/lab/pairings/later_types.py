#!/usr/bin/env python3
"""Random commands on arrays and streams, sent to EagleDB and to Redis 8.8: the replies must be the same.

After each round the arrays cross over by DUMP and RESTORE, and the follower, if one is named, must
have the streams that EagleDB has. Where the two differ on purpose (see the pages on arrays and streams) is left out.

usage: tests/.venv/bin/python tests/lab/pairings/later_types.py EAGLEDB_BINARY REDIS_8_8_BINARY [--follower BINARY] [--seconds N]
"""

import argparse
import contextlib
import random
import time

from harness import Connection, Server, wait_until

STEPS = 300
INDEXES = [*range(12), 40, 41, 300, 1000, 4095, 4096, 2**32, 2**63, 2**64 - 3, 2**64 - 2]
WRONG = ["-1", "x", "", 2**64 - 1, "+3", "limit", "ids", "acked", 0]
VALUES = ["", "a", "Ab", "a.c", "x\ny", 0, -7, 12, 2**61, 2**63 - 1, "1.5", "0.1", "10.1", "-2.0", "1e3", "3.3", "1e30",
          "0.00001", "123456.789", "word " * 30, "long" * 200]
PATTERNS = ["a", "^a", "b$", "[0-9]+", "[^a-z]", r"\d\.\d", "a|x", "(wo)+rd", "a{2,}", "[[:upper:]]", "x.y", "(", "[", "a**", "*", "?"]
IDS = [f"{n}-0" for n in range(1, 30)]
REFERENCES = ["KEEPREF", "DELREF", "ACKED"]


class Caller(Connection):
    """A connection that returns strings as bytes, and statuses, errors and nulls as their lines."""

    __call__ = Connection.call

    def simple(self, line):
        return line

    def string(self, content):
        return content


def start(stack, binary, port, *options):
    """Starts a server that ends with `stack`, and connects to it."""
    command = [binary, "--enable-debug-command", "yes", "--stream-node-max-entries", "4", *options]
    server = stack.enter_context(Server("later-types", command, port, keeps_log=True))
    server.start(pause=0.01)
    return Caller(server.connect())


def array_command(rng):
    def some(pool, most=4):
        return rng.choices(pool, k=rng.randint(1, most))

    def maybe(*words):
        return words if rng.random() < 0.4 else ()

    key = rng.choice("ab")
    # Only the array `a` gets high indexes: Redis takes for ever over the digest of such an array.
    pool = INDEXES if key == "a" else INDEXES[:16]
    i, j, count = rng.choice(pool), rng.choice(pool), rng.randint(1, 9)
    test = rng.choice([("EXACT", rng.choice(VALUES)), ("MATCH", "a"), ("GLOB", "*[b.]*"), ("RE", rng.choice(PATTERNS))])
    name, *rest = rng.choice([
        ("ARSET", i, *some(VALUES, rng.choice([2, 60]))),
        ("ARMSET", *(word for index in some(pool) for word in (index, rng.choice(VALUES)))),
        ("ARINSERT", *some(VALUES)), ("ARRING", rng.choice([1, 5, 5, 12, 50]), *some(VALUES, 7)), ("ARSEEK", i), ("ARNEXT",),
        ("ARDEL", *some(pool)), ("ARDELRANGE", i, j), ("ARGET", i), ("ARMGET", *some(pool)), ("ARLEN",), ("ARCOUNT",),
        ("ARGETRANGE", i, j), ("ARSCAN", i, j, *maybe("LIMIT", count)), ("ARLASTITEMS", 1, *maybe("REV")),
        ("ARLASTITEMS", count, *maybe("REV")), ("ARINFO",),
        ("AROP", i, j, *rng.choice(["SUM", "MIN", "MAX", "AND", "OR", "XOR", "USED", "MATCH a"]).split()),
        ("ARGREP", rng.choice([i, "-"]), rng.choice([j, "+"]), *test, *maybe("MATCH", "1"), *maybe("AND"), *maybe("NOCASE"),
         *maybe("WITHVALUES"), *maybe("LIMIT", count)),
    ])
    return [name, key, *rest]


def stream_command(rng):
    def maybe(*words):
        return words if rng.random() < 0.5 else ()

    group, consumer, references = rng.choice("gh"), rng.choice("cd"), rng.choice(REFERENCES)
    ids = rng.choices(IDS, k=rng.randint(1, 4))
    trim = rng.choice([("MAXLEN", *maybe("~"), rng.randint(0, 20)), ("MINID", *maybe("~"), ids[0])])
    return list(rng.choice([
        *[("XADD", "s", "next", "f", "v")] * 4, ("XADD", "s", references, *trim, "next", "f", "v"),
        ("XGROUP", "CREATE", "s", group, 0, "MKSTREAM"), ("XTRIM", "s", *trim, *maybe(references)),
        ("XREADGROUP", "GROUP", group, consumer, "COUNT", rng.randint(1, 4), *maybe("CLAIM", 10**6), "STREAMS", "s", ">"),
        ("XREADGROUP", "GROUP", group, consumer, "COUNT", 2, "NOACK", "STREAMS", "s", ">"),
        ("XREAD", "STREAMS", "s", "+"), ("XACK", "s", group, *ids), ("XDELEX", "s", *maybe(references), "IDS", len(ids), *ids),
        ("XACKDEL", "s", group, *maybe(references), "IDS", len(ids), *ids),
        ("XNACK", "s", group, rng.choice(["SILENT", "FAIL", "FATAL"]), "IDS", len(ids), *ids, *maybe("FORCE")),
        ("XAUTOCLAIM", "s", group, consumer, 10**6, 0), ("XCLAIM", "s", group, consumer, 0, *ids),
        ("XPENDING", "s", group), ("XPENDING", "s", group, "-", "+", 50), ("XRANGE", "s", "-", "+"), ("XINFO", "GROUPS", "s"),
    ]))


def comparable(words, reply):
    """A reply without its times, and without the figures that describe one server's own structures."""
    if not isinstance(reply, list):
        return reply
    if words[0] == "ARINFO":
        return reply[:8]
    if words[0] == "XPENDING" and len(words) > 3:
        return [[entry, owner, idle == -1, count] for entry, owner, idle, count in reply]
    if words[0] == "XREADGROUP":
        return [entry[:2] + entry[3:] for entry in reply[0][1]]
    if words[0] == "XINFO":
        return [group[:8] for group in reply]
    return reply


def is_on_purpose(words, theirs):
    """Whether a request is one that the two answer differently on purpose."""
    if words[0] == "XNACK":
        # EagleDB drops a pending entry that was deleted.
        return any(theirs("XRANGE", "s", word, word) == [] for word in words if word in IDS)
    if words[0] == "ARLASTITEMS":
        # Redis 8.8.0 has faults here, mended since, if places are empty or the next index is behind the end.
        span, inserts_at = theirs("ARLEN", words[1]), theirs("ARNEXT", words[1])
        return span != theirs("ARCOUNT", words[1]) or not isinstance(inserts_at, int) or inserts_at > span
    return False


def play(seed, ours, theirs):
    rng, added, history = random.Random(seed), 0, []
    for server in (ours, theirs):
        server("FLUSHALL")
    for _ in range(STEPS):
        words = (array_command if seed % 2 else stream_command)(rng)
        if "next" in words:
            added += 1
            words[words.index("next")] = f"{added}-0"
        elif rng.random() < 0.1 and words[0] not in ("XREADGROUP", "XAUTOCLAIM", "XCLAIM", "XINFO", "XGROUP", "XREAD"):
            at = rng.randrange(2, len(words) + 1)
            words[at:at + 1] = rng.choice([[], [rng.choice(WRONG)]])
        if is_on_purpose(words, theirs):
            continue
        history.append(" ".join(str(word)[:20] for word in words))
        got, wanted = (comparable(words, server(*words)) for server in (ours, theirs))
        if got != wanted:
            raise SystemExit("\n".join([*history[-20:], f"seed {seed}", f"ours   {got!s:.600}", f"theirs {wanted!s:.600}"]))


def cross_over(seed, ours, theirs):
    for key in "ab":
        for source, target in ((ours, theirs), (theirs, ours)):
            if source("EXISTS", key):
                assert target("RESTORE", "copy", 0, source("DUMP", key), "REPLACE") == b"+OK", seed
                for name, *rest in (("ARSCAN", 0, 2**64 - 2), ("ARNEXT",)):
                    assert target(name, "copy", *rest) == source(name, key, *rest), seed
    if ours("ARLEN", "b") < 1024:
        assert ours("DEBUG", "DIGEST-VALUE", "b") == theirs("DEBUG", "DIGEST-VALUE", "b"), seed


def same_streams(seed, ours, follower):
    def state(server):
        groups = server("XINFO", "GROUPS", "s")
        # The name, the number of pending entries, the last ID and `entries-read`.
        progress = [[group[n] for n in (1, 5, 7, 9)] for group in groups] if isinstance(groups, list) else groups
        pending = [server("XPENDING", "s", group, "-", "+", 999) for group in "gh"]
        return server("XRANGE", "s", "-", "+"), progress, [[(p[0], p[3]) for p in each] for each in pending if isinstance(each, list)]

    def offset(server: Caller) -> bytes:
        return server("INFO", "replication").split(b"master_repl_offset:")[1].split()[0]

    # WAIT does not count a follower that lacks the arrays of earlier rounds.
    wait_until("the follower", lambda: offset(follower) == offset(ours), 60, 0.01)
    assert state(ours) == state(follower), (seed, state(ours), state(follower))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("redis")
    parser.add_argument("--follower")
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--step", type=int, default=1, help="2 stays with arrays (odd seeds) or streams (even seeds)")
    parser.add_argument("--port", type=int, default=7400, help="the first of three")
    given = parser.parse_args()
    with contextlib.ExitStack() as stack:
        ours = start(stack, given.eagledb, given.port, "--dialect", "redis-8.0", "--repl-diskless-sync-delay", "0")
        theirs = start(stack, given.redis, given.port + 1)
        follower = given.follower and start(stack, given.follower, given.port + 2, "--replicaof", "127.0.0.1", str(given.port))
        if follower:
            wait_until("the follower", lambda: b"master_link_status:up" in follower("INFO", "replication"), 60, 0.01)
        seed, deadline = given.seed, time.monotonic() + given.seconds
        while time.monotonic() < deadline:
            play(seed, ours, theirs)
            if seed % 2:
                cross_over(seed, ours, theirs)
            elif follower:
                same_streams(seed, ours, follower)
            seed += given.step
        print(f"no difference in {(seed - given.seed) // given.step} rounds of {STEPS} commands")


if __name__ == "__main__":
    main()
