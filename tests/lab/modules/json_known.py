"""Where EagleDB is known to differ from a JSON module. `eagle-server/docs/json.md` tells users of these differences."""

import dataclasses
import json
import re
from collections.abc import Callable

from harness import bulk


@dataclasses.dataclass
class Case:
    is_redis: bool
    document: str
    request: list[str]
    ours: bytes
    theirs: bytes
    our_state: bytes
    their_state: bytes

    def paths(self) -> list[str]:
        if self.request[0] == "JSON.GET":
            return self.request[8:] if "INDENT" in self.request else self.request[2:]
        return self.request[-1:] if self.request[0] == "JSON.MGET" else self.request[2:3]

    def has(self, pattern: str) -> bool:
        return any(re.search(pattern, path) for path in self.paths())

    def size(self) -> int:
        return len(self.document) + len("".join(self.request))

    def both_refuse(self) -> bool:
        return self.ours[:1] == self.theirs[:1] == b"-" and self.our_state == self.their_state

    def __str__(self) -> str:
        states = "" if self.our_state == self.their_state else f"\n    ours   {self.our_state!r}\n    theirs {self.their_state!r}"
        return f"{self.document}  {' '.join(self.request)!r}\n    ours {self.ours!r}  theirs {self.theirs!r}{states}"


def has_other_order(case: Case) -> bool:
    is_many = case.request[0] == "JSON.GET" and len(case.paths()) > 1 and case.ours[:1] == case.theirs[:1] == b"$"
    return is_many and len(case.ours) == len(case.theirs) and json.loads(bulk(case.ours)) == json.loads(bulk(case.theirs))


Rule = tuple[str, Callable[[Case], bool]]

REDIS: list[Rule] = [
    ("RedisJSON lists the results of several paths in a random order", has_other_order),
]

VALKEY: list[Rule] = [
]


def explain(case: Case) -> str | None:
    return next((reason for reason, holds in (REDIS if case.is_redis else VALKEY) if holds(case)), None)
