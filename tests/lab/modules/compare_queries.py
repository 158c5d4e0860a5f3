"""Compares the keys that generated queries find in EagleDB and in a Redis with search.

Both servers must be running on this machine, and empty. Queries that Redis refuses are only counted: EagleDB's grammar is wider.
"""

import argparse
import json
import random
import re
import sys
from pathlib import Path

import redis

SCHEMA = "i SCHEMA t TEXT u TEXT NOSTEM g TAG INDEXMISSING c TAG CASESENSITIVE n NUMERIC p GEO"
WORDS = ["red", "Car", "cars", "running", "run", "paint", "painted", "Été", "x_y", "e\\-mail", "42", "blue"]
TAGS = ["ab", "Ab", "abc", "new york", "7"]
# Queries that are not compared, each after its dialect.
KNOWN = [
    r"(-|[@|]u).*(Car|cars|run|paint)",  # Before Redis 8, words have no stems below `-`, and have them in NOSTEM fields.
    r'"e\\|mail"',  # Before Redis 8, escapes do not work in quotes.
    r"the.*\|.*\||\|.*the.*\|",  # Before Redis 8, a stop word can end a union.
    r"slop[^}]*}.|.{3}\(blue run\)",  # In Redis, a slop reaches into adjacent clauses and other fields.
    r'@[tu]:.*"\w+ ',  # In Redis, a phrase can match in another field.
    r"^1.*} \|",  # In dialect 1 of Redis, a list of tags goes on after its brace.
]


def document(rng: random.Random) -> dict[str, str]:
    def text() -> str:
        return "".join(word + rng.choice([" ", " ", ", ", "-"]) for word in rng.choices([*WORDS, "the"], k=5))

    fields = {"u": text(), "g": ", ".join(rng.sample(TAGS, 2)), "c": rng.choice(TAGS), "n": str(rng.randint(-3, 3)),
              "p": f"{rng.randint(0, 3)},{rng.randint(0, 3)}"}
    return {"t": text()} | {name: value for name, value in fields.items() if rng.random() < 0.7}


def clause(rng: random.Random, dialect: int) -> str:
    (one, two), number = rng.sample(WORDS, 2), rng.randint(-3, 3)
    clauses = [one] * 6 + [
        "the", f'"{one}"', f'"{one} {two}"', "pa*", "*ed", "*ai*", "%rad%", "%%blo%%",
        f"(blue run)=>{{$slop:{abs(number)};$inorder:{rng.choice(['true', 'false'])}}}", f"{one}=>{{$weight:2}}",
        f"@{rng.choice('gc')}:{{{rng.choice(TAGS)}|{rng.choice([*TAGS, 'ab*'])}}}",
        f"@n:[({number} +inf]", f"@n:[-3 {number}]", "@p:[1 1 130 km]"]
    if dialect > 1:
        clauses += ["w'r?n*'", "ismissing(@g)", f"@n{rng.choice(['==', '!=', '<', '>='])}{number}", '@g:{"new york"}']
    return rng.choice(clauses)


def query(rng: random.Random, dialect: int, depth: int) -> str:
    if depth == 0:
        return clause(rng, dialect)
    form = rng.choice(["{} {}", "{} {}", "{} | {}", "{} | {}", "-{}", "{} ~{}", "({})", "@t:{}", "@u:{}", "@t|u:({})"])
    return form.format(query(rng, dialect, depth - 1), query(rng, dialect, rng.randrange(depth)))


def comparable_query(rng: random.Random, dialect: int) -> str:
    while True:
        text = query(rng, dialect, rng.randrange(4))
        if not any(re.search(known, f"{dialect} {text}") for known in KNOWN):
            return text


def found(server: redis.Redis, text: str, dialect: int) -> str | None:
    try:
        return "".join(sorted(server.execute_command("FT.SEARCH", "i", text, "NOCONTENT", "LIMIT", 0, 99, "DIALECT", dialect)[1:]))
    except redis.ResponseError:
        return None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("eagledb_port", type=int)
    parser.add_argument("redis_port", type=int)
    parser.add_argument("--count", type=int, default=5000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--record", type=Path, help="write the cases in which both agree, as in tests/cases/search-queries")
    options = parser.parse_args()
    rng = random.Random(options.seed)
    servers = [redis.Redis(port=port, protocol=2, decode_responses=True) for port in (options.eagledb_port, options.redis_port)]
    if any(server.dbsize() for server in servers):
        parser.error("both servers must be empty")
    setup = [["FT.CREATE", *SCHEMA.split()]]
    setup += [["HSET", key, *(word for pair in document(rng).items() for word in pair)] for key in "abcdefghijklmnopqrstuvwx"]
    for server in servers:
        for request in setup:
            server.execute_command(*request)
    equal, refused = [], 0
    for _ in range(options.count):
        dialect = rng.randint(1, 2)
        text = comparable_query(rng, dialect)
        ours, theirs = (found(server, text, dialect) for server in servers)
        if theirs is None:
            refused += 1
        elif ours == theirs:
            equal.append([str(dialect), text, theirs])
        else:
            print(f"dialect {dialect}: {text}    EagleDB: {ours}  Redis: {theirs}")
    for server in servers:
        server.execute_command("FT.DROPINDEX", "i", "DD")
    if options.record:
        options.record.write_text("".join(json.dumps(line) + "\n" for line in setup + equal))
    differing = options.count - len(equal) - refused
    print(f"{len(equal)} equal, {differing} different, {refused} refused by Redis")
    return 1 if differing else 0


if __name__ == "__main__":
    sys.exit(main())
