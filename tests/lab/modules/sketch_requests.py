"""Random sessions with filters and sketches. A session builds the key `k`, and reads it at the end.

They avoid the differences that eagle-server/docs/filters.md lists:

- Top-K sketches have a decay of 1, with which chance plays no part. They get no invalid increment, and no empty item.
- No t-digest is changed, or asked for its INFO, after a read.
- No t-digest with a single observation is read. CF.SCANDUMP gets no position inside a table.
- Sizes stay within EagleDB's limits.
"""

import random
import struct

from harness import Word

Request = list[Word]
# Words that replace an argument, or are put between two.
ODD: list[Word] = [
    "", "x", "0", "1", "2", "-1", "0.5", "1.5", "nan", "inf", "01", "1e-3", "k", "none", "text", "items", "nocreate", "nonscaling",
    "expansion", "capacity", "error", "bucketsize", "weights", "override", "compression",
]


class Generator:
    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)

    def items(self, most: int) -> list[Word]:
        return ["i" * self.chance.choice([0, 0, 3, 11]) + str(self.chance.randrange(40)) for _ in range(self.chance.randint(1, most))]

    def some(self, *options: Request) -> Request:
        return [word for option in options if self.chance.random() < 0.35 for word in option]

    def pairs(self, increments: list[int]) -> Request:
        return [word for item in self.items(4) for word in (item, self.chance.choice(increments))]

    def bloom(self) -> tuple[list[Request], list[Request]]:
        pick = self.chance.choice
        error, capacity, expansion = pick([0.5, 0.1, 0.01, 0.00001]), pick([1, 3, 10, 500]), ["EXPANSION", pick([0, 1, 2, 5])]
        # The header of an early version: 32-bit hashes, or a number of bits that is a power of two.
        early = struct.pack("<QIIIQQQddIQB", 0, 1, pick([0, 1, 4]), 2, 8, 64, 0, 0.01, 9.58, 7, 6, pick([0, 6]))
        options = self.some(["ERROR", error], ["CAPACITY", capacity], expansion, ["NONSCALING"], ["NOCREATE"])
        writes: list[Request] = [pick([
            ["BF.RESERVE", "k", error, capacity, *self.some(expansion, ["NONSCALING"])],
            ["BF.INSERT", "k", *options, "ITEMS", *self.items(5)],
            ["BF.LOADCHUNK", "k", 1, early],
        ])]
        for _ in range(self.chance.randrange(8)):
            writes.append(pick([["BF.ADD", "k", *self.items(1)], ["BF.MADD", "k", *self.items(12)]]))
        field = pick(["CAPACITY", "SIZE", "FILTERS", "ITEMS", "EXPANSION"])
        reads: list[Request] = [["BF.EXISTS", "k", *self.items(1)], ["BF.MEXISTS", "k", *self.items(12)], ["BF.CARD", "k"]]
        reads += [["BF.INFO", "k"], ["BF.INFO", "k", field], ["BF.DEBUG", "k"], ["BF.SCANDUMP", "k", 0]]
        return writes, [*reads, ["BF.SCANDUMP", "k", pick([1, 9, 17, 600])]]

    def cuckoo(self) -> tuple[list[Request], list[Request]]:
        pick = self.chance.choice
        options = self.some(["BUCKETSIZE", pick([1, 2, 3])], ["MAXITERATIONS", pick([1, 5])], ["EXPANSION", pick([0, 1, 2])])
        writes: list[Request] = [pick([["CF.RESERVE", "k", pick([6, 9, 30]), *options]] * 5 + [["CF.ADD", "k", "a"]])]
        for _ in range(self.chance.randrange(20)):
            many = [*self.some(["CAPACITY", 8], ["NOCREATE"]), "ITEMS", *self.items(6)]
            one: Request = [pick(["CF.ADD", "CF.ADDNX", "CF.DEL", "CF.DEL"]), "k", *self.items(1)]
            writes.append(pick([one] * 8 + [["CF.INSERT", "k", *many], ["CF.INSERTNX", "k", *many]] * 3 + [["CF.COMPACT", "k"]]))
        reads: list[Request] = [["CF.EXISTS", "k", *self.items(1)], ["CF.MEXISTS", "k", *self.items(12)], ["CF.COUNT", "k", *self.items(1)]]
        return writes, [*reads, ["CF.INFO", "k"], ["CF.DEBUG", "k"], *(["CF.SCANDUMP", "k", at] for at in (0, 1, 5000))]

    def cms(self) -> tuple[list[Request], list[Request]]:
        pick = self.chance.choice
        by_size = ["CMS.INITBYDIM", pick([1, 7, 200]), pick([1, 3])]
        name, *size = pick([by_size, ["CMS.INITBYPROB", pick([0.3, 0.01]), pick([0.5, 0.25, 0.125, 0.01, 0.001])]])
        writes: list[Request] = [[name, key, *size] for key in "ka"]
        for _ in range(self.chance.randrange(8)):
            weights = self.some(["WEIGHTS", pick([0, 1, 3]), pick([-1, 2, 1 << 40])])
            add: Request = ["CMS.INCRBY", pick("ka"), *self.pairs([0, 1, 5, 70] * 9 + [1 << 31, 1 << 33])]
            writes.append(pick([add, add, ["CMS.MERGE", "k", 2, "k", "a", *weights]]))
        return writes, [["CMS.QUERY", "k", *self.items(12)], ["CMS.INFO", "k"]]

    def topk(self) -> tuple[list[Request], list[Request]]:
        pick = self.chance.choice
        writes: list[Request] = [["TOPK.RESERVE", "k", pick([1, 2, 5, 12]), pick([1, 8, 100]), pick([1, 3]), 1]]
        for _ in range(self.chance.randrange(12)):
            writes.append(pick([["TOPK.ADD", "k", *self.items(12)], ["TOPK.INCRBY", "k", *self.pairs([0, 1, 2, 30])]]))
        reads: list[Request] = [["TOPK.QUERY", "k", *self.items(12)], ["TOPK.COUNT", "k", *self.items(12)], ["TOPK.INFO", "k"]]
        return writes, [*reads, ["TOPK.LIST", "k"], ["TOPK.LIST", "k", "WITHCOUNT"]]

    def tdigest(self) -> tuple[list[Request], list[Request]]:
        pick, most = self.chance.choice, self.chance.choice([1, 4, 40])

        def values(count: int) -> Request:
            return [round(self.chance.gauss(0, 100), 6) for _ in range(self.chance.randint(1, count))]

        def compression() -> Request:
            return pick([[], *(["COMPRESSION", number] for number in (1, 5, 10, 20))])

        writes: list[Request] = [["TDIGEST.CREATE", key, *compression()] for key in "ka"]
        added = [values(most) for _ in range(self.chance.randrange(8))]
        writes += [pick([["TDIGEST.ADD", pick("kka"), *some]] * 15 + [["TDIGEST.RESET", "k"]]) for some in added]
        if self.chance.random() < 0.4:
            writes.append(["TDIGEST.MERGE", "k", *pick([[1, "a"], [2, "a", "k"]]), *self.some(["COMPRESSION", 7], ["OVERRIDE"])])
        places, ranks = [*values(5), *(some[0] for some in added)], [0, 1, 2, *(self.chance.randrange(100) for _ in range(4))]
        fractions = sorted(round(self.chance.random(), 3) for _ in range(5))
        reads: list[Request] = [["TDIGEST.MIN", "k"], ["TDIGEST.MAX", "k"], ["TDIGEST.QUANTILE", "k", 0, *fractions, 1]]
        reads += [[f"TDIGEST.{name}", "k", *places] for name in ("CDF", "RANK", "REVRANK")]
        reads += [[f"TDIGEST.{name}", "k", *ranks] for name in ("BYRANK", "BYREVRANK")]
        return [*writes, ["TDIGEST.INFO", "k"]], [*reads, ["TDIGEST.TRIMMED_MEAN", "k", fractions[0], fractions[-1]]]

    def spoil(self, request: Request) -> Request:
        """The request, or now and then one with a word changed, added or left out."""
        if self.chance.random() > 0.08 or request[0] in ("TOPK.RESERVE", "TOPK.INCRBY", "CF.SCANDUMP"):
            return request
        at = self.chance.randrange(1, len(request))
        odd = self.chance.choice(ODD[1:] if request[0] == "TOPK.ADD" else ODD)
        return [*request[:at], *self.chance.choice([[odd], [], [odd, request[at]]]), *request[at + 1:]]

    def session(self, kind: str) -> tuple[list[Request], list[Request]]:
        """The requests that build the key, and those that read it."""
        writes, reads = getattr(self, kind)()
        return [self.spoil(request) for request in writes], [self.spoil(request) for request in reads]
