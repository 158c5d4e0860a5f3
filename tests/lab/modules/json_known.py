"""Where EagleDB is known to differ from a JSON module. `eagle-server/docs/json.md` tells users of these differences."""

import dataclasses
import json
import re
from collections.abc import Callable

from harness import bulk
from json_requests import BAD_PATHS, BAD_VALUES, READS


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

    def kind(self) -> tuple[object, ...]:
        """Only the smallest difference of each kind is shown."""
        forms = [reply[:28] if reply[:1] == b"-" else reply[:1] for reply in (self.ours, self.theirs)]
        steps = self.has(r"\?"), self.has(r"\.\."), self.has(r"^\$")
        return (*forms,) if self.both_refuse() else (self.request[0], *forms, *steps)

    def both_refuse(self) -> bool:
        return self.ours[:1] == self.theirs[:1] == b"-" and self.our_state == self.their_state

    def __str__(self) -> str:
        states = "" if self.our_state == self.their_state else f"\n    ours   {self.our_state!r}\n    theirs {self.their_state!r}"
        return f"{self.document}  {' '.join(self.request)!r}\n    ours {self.ours!r}  theirs {self.theirs!r}{states}"


def has_other_order(case: Case) -> bool:
    is_many = case.request[0] == "JSON.GET" and len(case.paths()) > 1 and case.ours[:1] == case.theirs[:1] == b"$"
    return is_many and len(case.ours) == len(case.theirs) and json.loads(bulk(case.ours)) == json.loads(bulk(case.theirs))


def has_number_array(text: str) -> bool:
    return re.search(r"\[[-+.,\deE]+\]", text) is not None


def has_nesting(case: Case) -> bool:
    """Whether a container of the document lies in another one, or could be selected with it."""
    return case.document.count("[") + case.document.count("{") > 1


def has_two_faults(case: Case) -> bool:
    is_bad = case.request[1] != "k" or any(word in [*BAD_VALUES, "more", "YY"] for word in case.request[3:])
    return case.both_refuse() and is_bad


def is_refused_by_valkey(case: Case) -> bool:
    """Some commands reply nil in place of the error."""
    has_nil = case.request[0] in ("JSON.TYPE", "JSON.OBJKEYS", "JSON.MGET") and case.theirs.endswith((b"$-1\r\n", b"_\r\n"))
    errors = (b"-SYNTAXERR Invalid JSON path", b"-WRONGTYPE JSON element is not an array", b"-OUTOFBOUNDARIES", b"-ERROR Cannot insert")
    return has_nil or case.theirs.startswith(errors)


# Steps that may select several values.
SEVERAL = r"[*,:?]|\.\."

Rule = tuple[str, Callable[[Case], bool]]

BOTH: list[Rule] = [
    ("a malformed path is always refused, and the error has other words",
     lambda case: any(path in BAD_PATHS for path in case.paths()) and case.ours.startswith((b"-Error occurred at", b"-SYNTAXERR"))),
    ("of two faults in a request, another one is reported", has_two_faults),
    ("JSON.MSET sets a key that is named twice in the order of the arguments",
     lambda case: case.request[0] == "JSON.MSET" and case.request[1:2] == case.request[4:5]),
]

REDIS: list[Rule] = [
    ("RedisJSON lists the results of several paths in a random order", has_other_order),
    ("RedisJSON refuses some changes of an array of numbers",
     lambda case: case.theirs == b"-ERR bad object type\r\n" and has_number_array(case.document)),
    ("RedisJSON rounds a result to the width in which it has stored an array of numbers",
     lambda case: case.request[0].startswith("JSON.NUM") and has_number_array(case.document) and case.has(r"[]*]$")),
    ("RedisJSON fails to clear a value inside another one that it has cleared",
     lambda case: case.request[0] == "JSON.CLEAR" and case.has(r"\.\.") and case.theirs == b"-ERR Path does not exist\r\n"),
    ("RedisJSON keeps a part of the changes of a command that fails",
     lambda case: case.ours == case.theirs and case.ours[:1] == b"-" and case.has(SEVERAL)),
    ("a legacy path changes several arrays, and the reply is about another one",
     lambda case: case.request[0] in ("JSON.ARRINSERT", "JSON.ARRPOP", "JSON.ARRTRIM") and case.has(SEVERAL) and not case.has(r"^\$")
     and case.our_state == case.their_state and b"-" not in case.ours[:1] + case.theirs[:1]),
]

VALKEY: list[Rule] = [
    ("valkey-json refuses a path if one of its branches or tests does not fit the document",
     lambda case: case.has(SEVERAL) and is_refused_by_valkey(case)),
    ("valkey-json sends several replies to JSON.RESP with a legacy path",
     lambda case: case.request[0] == "JSON.RESP" and case.has(SEVERAL) and case.theirs.startswith(case.ours)),
    ("valkey-json passes over empty objects for JSON.OBJKEYS with a legacy path",
     lambda case: case.request[0] == "JSON.OBJKEYS" and case.has(SEVERAL) and case.ours == b"*0\r\n"),
    ("`..` selects a value inside another one: valkey-json changes the outer one first, and may lose or repeat the inner change",
     lambda case: case.request[0][5:] not in READS and case.has(r"\.\.") and case.ours[:1] == case.theirs[:1] and has_nesting(case)),
    ("valkey-json checks NX and XX before the value",
     lambda case: case.request[0] == "JSON.SET" and case.request[3] in BAD_VALUES and case.theirs in (b"$-1\r\n", b"_\r\n")),
    ("valkey-json calculates with -0 and the lowest integer as floats",
     lambda case: case.request[0].startswith("JSON.NUM") and re.search(rb"-0\b(?!\.)|-9.2233720368547758e", case.theirs) is not None),
]


def explain(case: Case) -> str | None:
    return next((reason for reason, holds in BOTH + (REDIS if case.is_redis else VALKEY) if holds(case)), None)
