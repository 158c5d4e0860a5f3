"""Random sessions of commands on time series. They avoid the differences that eagle-server/docs/time-series.md lists.

They also avoid three faults of RedisTimeSeries 8.8: it miscounts samples after TS.ALTER lowers CHUNK_SIZE, its `twa` of an open bucket is
wrong after TS.DEL, and a destination keeps its old last timestamp if a late sample gives it a newer bucket.
"""

import random
from collections.abc import Iterator

from harness import Word

Request = list[Word]
AGGREGATORS = ["min", "max", "sum", "avg", "count", "first", "last", "range", "std.p", "std.s", "var.p", "var.s",
               "countnan", "countall", "twa"]
POLICIES = ["block", "first", "last", "MIN", "max", "sum"]
MATCHERS = ["a=1", "a=2", "b=(1,3)", "a!=1", "b=", "c!=", "c!=(1,2)", "c=()", "a=(1,2,3)"]
JUNK = ["", "-1", "x", "1.5", "0", "99999999999999999999", "-", "+"]


class Generator(random.Random):
    def maybe(self, *words: Word, chance: float = 0.3) -> Request:
        return list(words) if self.random() < chance else []

    def value(self, has_nan: bool = False) -> str:
        values = [self.randrange(-5, 30), round(self.uniform(-3, 30), self.randrange(8)), self.uniform(0, 9)]
        return str(self.choice([*values, "nan"] if has_nan else values))

    def labels(self) -> Request:
        return ["LABELS", *(word for name in self.sample("abc", self.randint(1, 3)) for word in (name, self.randint(1, 3)))]

    def layout(self) -> Request:
        return [*self.maybe("CHUNK_SIZE", self.choice([48, 128]), chance=0.6), *self.maybe("ENCODING", "uncompressed")]

    def settings(self) -> Request:
        return self.layout() + self.policies()

    def policies(self) -> Request:
        return [*self.maybe("DUPLICATE_POLICY", self.choice(POLICIES), chance=0.7), *self.maybe("IGNORE", 5, 7.5)]

    def range(self, has_nan: bool = False) -> Request:
        start = self.randrange(100, 250)
        words: Request = [self.choice(["-", start]), self.choice(["+", start + self.randrange(150)])]
        filters = self.maybe("FILTER_BY_VALUE", 1, 20, chance=0.2)
        filters += self.maybe("FILTER_BY_TS", *self.sample(range(100, 300), 40), chance=0.1)
        words += self.maybe("COUNT", self.randint(1, 9)) + filters
        if self.random() < 0.75:
            names = self.sample(AGGREGATORS[:-1] if filters or has_nan else AGGREGATORS, self.choice([1, 1, 1, 3]))
            words += self.maybe("ALIGN", self.choice(["start", "+", 7, 1000]))
            words += ["AGGREGATION", ",".join(names), self.choice([7, 10, 25, 60])]
            empty = self.maybe("EMPTY")
            words += ([] if empty and "twa" in names else self.maybe("BUCKETTIMESTAMP", self.choice("-~+"))) + empty
        return words

    def samples(self) -> Iterator[Request]:
        has_nan, retention, time = self.random() < 0.4, self.maybe("RETENTION", 70), 100
        yield ["TS.CREATE", "k", *retention, *self.settings(), *self.maybe(*self.labels())]
        for _ in range(20):
            time += self.choice([0, 1, 3, 5, 5, 40])
            earlier = self.randint(100, time)
            yield self.choice([
                ["TS.ADD", "k", time, self.value(has_nan), *self.maybe("ON_DUPLICATE", self.choice(POLICIES))],
                ["TS.MADD", "k", earlier, self.value(has_nan), "k", time, self.value(), *self.maybe("none", 1, 1)],
                ["TS.MADD", "k", time, self.value(), "k", time + 1, self.value(has_nan)],
                [self.choice(["TS.INCRBY", "TS.DECRBY"]), "k", self.value(), "TIMESTAMP", time],
                ["TS.ALTER", "k", *self.policies()] if retention else ["TS.DEL", "k", earlier, earlier + 9],
            ])
        yield from (["TS.GET", "k"], ["TS.INFO", "k"])
        for _ in range(15):
            yield [self.choice(["TS.RANGE", "TS.REVRANGE"]), "k", *self.range(has_nan)]

    def rules(self) -> Iterator[Request]:
        is_ordered, time = self.random() < 0.5, 100
        yield ["TS.CREATE", "k", "DUPLICATE_POLICY", "last", *self.layout()]
        for target in "xy":
            name = self.choice([name for name in AGGREGATORS if is_ordered or name not in ("countnan", "twa")])
            yield ["TS.CREATE", target, *self.layout()]
            yield ["TS.CREATERULE", "k", target, "AGGREGATION", name, self.choice([10, 25]), *self.maybe(self.randrange(40))]
        for _ in range(16):
            time += self.choice([1, 3, 5, 30])
            yield ["TS.ADD", "k", time, self.value(is_ordered)]
            if not is_ordered and self.random() < 0.4:
                yield ["TS.ADD", "k", earlier := self.randint(101, time), self.value()]
                if self.random() < 0.4:
                    yield ["TS.DEL", "k", earlier, earlier + self.randrange(50)]
        yield ["TS.MADD", "k", time + 1, 1, "k", time + 30, 2, "k", time + 60, 3]
        latest = [] if is_ordered else ["LATEST"]
        yield from (["TS.RANGE", "x", "-", "+", *latest], ["TS.REVRANGE", "y", "-", "+", *latest], ["TS.GET", "x", *latest])
        for _ in range(4):
            one, other = self.sample("kxyz", 2)
            yield self.choice([
                ["DEL", one], ["RENAMENX", one, other], ["TS.CREATE", one], ["TS.DELETERULE", one, other],
                ["TS.CREATERULE", one, other, "AGGREGATION", "sum", 5],
            ])
            yield from (["TS.INFO", key] for key in "kxyz")

    def queries(self) -> Iterator[Request]:
        for key in "kxyzw":
            yield ["TS.CREATE", key, *self.labels()]
            yield ["TS.MADD", *(word for time in self.sample(range(100, 300, 10), 5) for word in (key, time, self.randrange(30)))]
        for _ in range(10):
            one, other = self.sample("kxyzw", 2)
            if self.random() < 0.3:
                yield self.choice([["DEL", one], ["RENAMENX", one, other], ["TS.ALTER", one, *self.labels()], ["COPY", one, other]])
            matchers = self.sample(MATCHERS, self.randint(1, 2))
            selection = [*self.choice([[], ["WITHLABELS"], ["SELECTED_LABELS", "A", "c", "__source__"]]), "FILTER", *matchers]
            grouping = self.maybe("GROUPBY", self.choice("ab"), "REDUCE", self.choice(AGGREGATORS), chance=0.5)
            yield self.choice([["TS.QUERYINDEX", *matchers], ["TS.MGET", *selection]])
            yield [self.choice(["TS.MRANGE", "TS.MREVRANGE"]), *self.range(), *selection, *grouping]

    def numbers(self) -> Iterator[Request]:
        time = 0
        for _ in range(20):
            time += self.getrandbits(self.randrange(58)) + 1
            yield ["TS.ADD", "k", time, f"{self.value()}e{self.choice([0, self.randint(-8, 12), self.randint(-300, 300)])}"]
        yield ["TS.RANGE", "k", "-", "+"]

    def mistakes(self) -> Iterator[Request]:
        yield from (["SET", "x", "text"], ["TS.ADD", "k", 150, 1, "LABELS", "a", 1], ["TS.CREATE", "y"])
        for _ in range(30):
            request: Request = self.choice([
                ["TS.CREATE", "z", "RETENTION", 5, *self.settings(), *self.labels()], ["TS.ALTER", "k", *self.settings()],
                ["TS.ADD", "w", 5, 1], ["TS.MADD", "w", 6, 1], ["TS.DEL", "w", 1, 9], ["TS.GET", "k", "LATEST"],
                ["TS.CREATERULE", "k", "y", "AGGREGATION", "avg", 5, 1], ["TS.RANGE", "k", *self.range(True)],
                ["TS.MRANGE", 1, 500, "SELECTED_LABELS", "a", "FILTER", "a=1", "GROUPBY", "a", "REDUCE", "sum"],
                ["TS.MGET", "FILTER", "a=1"],
            ])
            at = self.randrange(1, len(request))
            yield request[:at] + self.maybe(self.choice(JUNK), *request[at + 1:], chance=0.7)

    def session(self, number: int) -> list[Request]:
        kinds = [self.samples, self.rules, self.queries, self.numbers, self.mistakes]
        return [["FLUSHALL"], *kinds[number % len(kinds)]()]
