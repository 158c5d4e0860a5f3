"""Generates JSON documents, and requests about them."""

import json
import random
from typing import Any

NAMES = ["a", "b", "c", "d"]
ODD_NAMES = ["a b", "é", "x-y", "0", "q'", "k.l"]
NUMBERS = ["0", "1", "2", "3", "-1", "7", "100", "-300", "1.5", "2.0", "-0.25", "0.1", "2.50", "1e3", "3.14159"]
ODD_NUMBERS = ["9223372036854775807", "-9223372036854775808", "18446744073709551615", "1E+2", "1e308", "-0", "-0.0", "0.0",
               "1e-7", "0.00001", "1e16", "123456789.123456789", "0.30000000000000004", "100000000000000000000"]
STRINGS = ['"a"', '"b"', '""', '"abc"', '"é"', '"a\\"b"', '"\\n\\u0001"', '"\\ud83d\\ude00"', '"a/b\\\\"']
BAD_VALUES = ["", "x", "[1", '{"a"}', "[1,]", '{"a":1,}', "01", "1.", "-", '"a', "tru", "1 2", '"\\x"', "{1:2}", "[1 2]", "'a'"]
BAD_PATHS = ["$.", "$[", "$.a[", "$[1", "$['a", "$[?(@.a", "$..", "a[", "$[a]", "$[]", "$[0:2:0]"]

PATH_ONLY = ["DEL", "FORGET", "CLEAR", "TYPE", "RESP", "TOGGLE", "STRLEN", "ARRLEN", "OBJKEYS", "OBJLEN", "ARRPOP"]
COMMANDS = PATH_ONLY + ["GET"] * 4 + ["SET"] * 3 + ["MGET", "MSET", "NUMINCRBY", "NUMMULTBY", "STRAPPEND", "ARRAPPEND",
                                                   "ARRINSERT", "ARRINDEX", "ARRTRIM"]
READS = {"GET", "MGET", "TYPE", "RESP", "STRLEN", "ARRLEN", "OBJKEYS", "OBJLEN", "ARRINDEX"}
# The type of value that a command is for. Most generated paths lead to one.
TARGETS: dict[str, Any] = {"ARR": list, "OBJ": dict, "STR": str, "NUM": (int, float), "TOG": bool, "MER": dict}


class Generator(random.Random):
    def __init__(self, seed: int, is_redis: bool) -> None:
        super().__init__(seed)
        self.is_redis = is_redis

    def one_in(self, count: int) -> bool:
        return self.randrange(count) == 0

    def number(self) -> str:
        return self.choice(ODD_NUMBERS if self.one_in(8) else NUMBERS)

    def name(self) -> str:
        return self.choice(ODD_NAMES if self.one_in(12) else NAMES)

    def scalar(self) -> str:
        return self.choice([self.number(), self.number(), self.choice(STRINGS), self.choice(["true", "false", "null"])])

    def value(self, depth: int) -> str:
        if depth == 0 or self.one_in(depth * depth + 1):
            return self.scalar()
        children = [self.value(depth - 1) for _ in range(self.randrange(5))]
        if self.one_in(2):
            return f"[{','.join(children)}]"
        members = {self.name(): child for child in children}
        return "{" + ",".join(f"{json.dumps(name, ensure_ascii=False)}:{child}" for name, child in members.items()) + "}"

    def argument(self) -> str:
        return self.choice(BAD_VALUES) if self.one_in(25) else self.value(self.randrange(3))

    def index(self) -> str:
        return self.choice(["x", "1.5"]) if self.one_in(40) else str(self.choice([0, 0, 1, 1, 2, 3, 9, -1, -1, -2, -9]))

    def test(self) -> str:
        left = self.choice(["@", f"@.{self.choice(NAMES)}", f"@.{self.choice(NAMES)}"] + ["@[0]"] * self.is_redis)
        if self.one_in(6) and left != "@":
            return left
        if self.is_redis and self.one_in(10):
            return f'{left} =~ "{self.choice(["a", "^a.c$", "(?i)B"])}"'
        right = self.choice(["1", "2", "0", "1.5", '"a"', "'b'", "true", "false", "null", "$.a", "$.b"])
        return f"{left}{self.choice(['==', '!=', '<', '<=', '>', '>=', ' == '])}{right}"

    def filter(self) -> str:
        text = self.test()
        while self.one_in(4):
            text = f"({text})" if self.one_in(3) else text
            text += self.choice(["&&", "||", " && ", " || "]) + self.test()
        return f"[?({text})]"

    def step(self, key: str | int, size: int) -> str:
        """A step that mostly selects the child `key` of a container with `size` children."""
        if self.one_in(5):
            wide = [".*", "[*]", self.filter(), self.filter(), f"..{self.choice(NAMES)}", "..*"]
            if isinstance(key, int):
                ends = ["", "", "0", "1", "2", "-1", "-2", "9"]
                span = f"{self.choice(ends)}:{self.choice(ends)}"
                return self.choice([*wide, f"[{span}]", f"[{span}:2]", f"[{key},{self.randrange(-2, 3)}]"])
            return self.choice([*wide, f'["{key}","{self.choice(NAMES)}"]'])
        if isinstance(key, int):
            return f"[{key - size if self.one_in(4) else key}]"
        if key in NAMES and not self.one_in(5):
            return f".{key}"
        return f'["{key}"]' if "'" in key or self.one_in(2) else f"['{key}']"

    def path(self, document: Any, command: str) -> str:
        if self.one_in(60):
            return self.choice(BAD_PATHS)
        for _ in range(1 if self.one_in(5) else 8):
            value, steps = document, ""
            while isinstance(value, (list, dict)) and value and not self.one_in(4):
                key = self.choice(list(value)) if isinstance(value, dict) else self.randrange(len(value))
                value, steps = value[key], steps + self.step(key, len(value))
            if isinstance(value, TARGETS.get(command[:3], object)):
                break
        while self.one_in(3 if command in ("SET", "MSET", "MERGE") else 8):
            steps += self.step(self.choice([self.name(), self.name(), 0, 7]), 8)
        if self.one_in(3):
            is_bare = steps[:1] == "." and steps[1:2].isalpha() and self.one_in(2)
            return steps[1:] if is_bare else steps or "."
        return "$" + steps

    def request(self, document: Any) -> list[str]:
        """A request about the key `k`, which has this document. `none` is missing, and `text` has a string."""
        command = self.choice(COMMANDS + ["MERGE", "MERGE", "NUMPOWBY"] * self.is_redis)
        key = self.choice(["none", "none", "text"]) if self.one_in(15) else "k"
        rest = [self.path(document, command)]
        if command == "GET":
            rest += [self.path(document, command) for _ in range(self.choice([0, 0, 0, 0, 1, 2]))]
            rest = ["INDENT", "\t", "NEWLINE", "\n", "SPACE", " "] * self.one_in(5) + rest * (not self.one_in(12))
        elif command == "MGET":
            rest = [self.choice(["k", "none", "text"]), *rest]
        elif command in ("SET", "MERGE", "MSET"):
            rest.append(self.argument())
            if command == "SET" and self.one_in(3):
                rest.append(self.choice(["NX", "XX", "nx", "xx", "YY"]))
            elif command == "MSET" and self.one_in(2):
                rest += ["none", self.choice(["$", "$", "$.a"]), self.argument()]
        elif command.startswith("NUM"):
            rest.append(self.argument() if self.one_in(15) else self.number())
        elif command == "STRAPPEND":
            rest = rest * (not self.one_in(10)) + [self.argument() if self.one_in(8) else self.choice(STRINGS)]
        elif command in ("ARRAPPEND", "ARRINSERT"):
            rest += [self.index()] * (command == "ARRINSERT") + [self.argument() for _ in range(self.randrange(1, 3))]
        elif command == "ARRINDEX":
            rest += [self.argument() if self.one_in(4) else self.scalar()] + [self.index() for _ in range(self.randrange(3))]
        elif command == "ARRTRIM":
            rest += [self.index(), self.index()]
        elif command == "ARRPOP" and self.one_in(2):
            rest.append(self.index())
        elif self.one_in(12):
            rest = [*rest, "more"] if self.one_in(4) else []
        return [f"JSON.{command}", key, *rest]

    def large(self) -> str:
        """A document that EagleDB stores in many pieces."""
        items = ",".join(self.value(2) for _ in range(1500))
        members = ",".join(f'"m{number}":{self.value(2)}' for number in range(1500))
        floats = ",".join(f"{self.uniform(-1, 1):.6f}1" for _ in range(1500))
        return f'{{"a":[{items}],"b":{{{members}}},"c":[{floats}],"d":"{"x" * 9000}"}}'
