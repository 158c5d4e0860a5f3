"""The values that record.py gives to a release: every type, in its small and its large form.

A line is a command in the shell's quoting, and `%` stands for the key. No reply may depend on the day or on chance.
"""

from dataclasses import dataclass

# The year 2100, in Unix milliseconds.
EXPIRY = 4_102_444_800_000
SIZES = {"small": 5, "large": 600}
FUNCTION = (
    "#!lua name=released\n"
    "redis.register_function{function_name='twice', flags={'no-writes'},"
    " callback=function(keys, args) return 2 * args[1] end}"
)


@dataclass
class Sample:
    """A value. A release that lacks one of the commands in `writes` does not get it."""

    name: str
    writes: list[str]
    # Shows what DEBUG DIGEST does not: expiry times, and that elements can be looked up.
    read: str
    # Is sent after the files were packed.
    change: str


def samples(size: int) -> list[Sample]:
    """Values of `size` elements."""

    def each(pattern: str) -> list[str]:
        return [pattern.format(n=n) for n in range(1, size + 1)]

    def words(pattern: str) -> str:
        return " ".join(each(pattern))

    text = "abcde" * size
    members, numbers = words("m{n}"), words("{n}")
    fields = f"HSET % {words('f{n} 10000{n}')} text {text[:80]}"
    stream = [*each("XADD % {n}-1 f v"), "XGROUP CREATE % g 0", "XREADGROUP GROUP g ann COUNT 3 STREAMS % >"]
    members_json = ",".join(each('"f{n}":[{n},1.5,"text",null]'))
    vectors = each("VADD % VALUES 3 {n} 2 -1 m{n} M 4")[:100]
    return [
        Sample("string", [f"SET % {text * (1 + size // 25)} PXAT {EXPIRY}"], "PEXPIRETIME %", "APPEND % x"),
        Sample("number", [f"SET % {size**6}"], "GET %", "INCR %"),
        Sample("bitmap", ["SET % a", f"SETBIT % {size**2} 1"], "BITCOUNT %", "SETBIT % 9 1"),
        Sample("hyperloglog", [f"PFADD % {words('a{n} b{n} c{n} d{n}')}", "PFCOUNT %"], "PFCOUNT %", "PFADD % new"),
        Sample("hash", [fields, f"PEXPIREAT % {EXPIRY}"], "HGET % f3", "HSET % f2 other new 1234567"),
        Sample(
            "expiring-fields",
            [fields, f"HPEXPIREAT % {EXPIRY} FIELDS 2 f1 f2"],
            "HPEXPIRETIME % FIELDS 2 f2 f3",
            "HDEL % f1",
        ),
        Sample("list", [f"RPUSH % {words('{n} an-element-with-the-number-{n}')}"], "LINDEX % -3", "RPUSH % new 7"),
        Sample("set", [f"SADD % {members} 7"], "SMISMEMBER % m3 7 none", "SADD % m2 new"),
        Sample("integers", [f"SADD % {numbers}"], "SMISMEMBER % 3 0", "SADD % 2 -70000"),
        Sample("sorted-set", [f"ZADD % {words('{n}.5 m{n}')} 2 1234567"], "ZRANK % m3", "ZADD % 0 m2 3 new"),
        Sample("stream", [*stream, "XDEL % 4-1"], "XPENDING % g", "XADD % 9000-1 f new"),
        Sample("given-back", [*stream, "XNACK % g FAIL IDS 1 2-1"], "XPENDING % g", "XACK % g 2-1"),
        Sample("producer", ["XADD % IDMP p first * f v", "XCFGSET % IDMP-DURATION 100"], "XLEN %", "XTRIM % MAXLEN 0"),
        Sample("array", [f"ARSET % 0 {members}", "ARSET % 1000000 far"], "ARGET % 1000000", "ARSET % 2 new"),
        Sample("ring", [f"ARRING % {size - 2} {members}"], "ARNEXT %", f"ARRING % {size - 2} new"),
        Sample("json", [f"JSON.SET % $ '{{{members_json}}}'"], "JSON.GET % $.f3", "JSON.ARRAPPEND % $.f2 7"),
        Sample(
            "json-array",
            [f"JSON.SET % $ [{','.join(each('{n},{n}.25,[{n},true,1000000]'))}]"],
            "JSON.GET % $[-2]",
            "JSON.ARRINSERT % $ 2 7",
        ),
        Sample("bloom", [f"BF.INSERT % CAPACITY {size * 30} ITEMS a b"], "BF.MEXISTS % a none", "BF.ADD % new"),
        Sample(
            "valkey-bloom",
            [f"BF.INSERT % CAPACITY {size * 30} SEED {'s' * 32} ITEMS a b"],
            "BF.MEXISTS % a none",
            "BF.ADD % new",
        ),
        Sample("cuckoo", [f"CF.INSERT % CAPACITY {size * 30} ITEMS a b"], "CF.MEXISTS % a none", "CF.DEL % a"),
        Sample("count-min", [f"CMS.INITBYDIM % {size} 8", "CMS.INCRBY % a 3 b 4"], "CMS.QUERY % a", "CMS.INCRBY % b 1"),
        Sample("top-k", [f"TOPK.RESERVE % 3 {size} 4 0.9", "TOPK.ADD % a a"], "TOPK.LIST % WITHCOUNT", "TOPK.ADD % a"),
        Sample("t-digest", ["TDIGEST.CREATE %", f"TDIGEST.ADD % {numbers}"], "TDIGEST.RANK % 3", "TDIGEST.ADD % 7"),
        Sample(
            "series",
            [
                "TS.CREATE % CHUNK_SIZE 128 LABELS key %",
                "TS.CREATE %:sums",
                "TS.CREATERULE % %:sums AGGREGATION sum 30",
                *each("TS.ADD % {n}0 {n}.5"),
            ],
            "TS.MGET FILTER key=%",
            "TS.ADD % 90000 1",
        ),
        Sample("vectors", [*vectors, """VSETATTR % m2 '{"year":1999}'"""], "VSIM % ELE m1 COUNT 2", "VREM % m3"),
        Sample("suggestions", each("FT.SUGADD % m{n} {n} PAYLOAD p"), "FT.SUGGET % m3 WITHPAYLOADS", "FT.SUGDEL % m2"),
    ]


INDEXES = [
    "FT.CREATE books PREFIX 1 book: SCHEMA title TEXT tag TAG n NUMERIC SORTABLE place GEO",
    (
        "FT.CREATE docs ON JSON PREFIX 1 doc: SCHEMA $.n AS n NUMERIC"
        " $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
    ),
    "FT.ALIASADD library books",
]
SEARCHES = [
    "FT.SEARCH library 'run @tag:{t3}' NOCONTENT SORTBY n LIMIT 0 3",
    "FT.SEARCH books '@place:[10 50 100 km]' LIMIT 0 0",
    "FT.SEARCH docs '@n:[10 19]' LIMIT 0 0",
    # As a 32-bit float, AAAA is 12.08.
    "FT.SEARCH docs '*=>[KNN 3 @v $v AS d]' PARAMS 2 v AAAAAAAA NOCONTENT SORTBY d DIALECT 2",
]
# For the releases that have dictionaries. They also have phonetics and shapes.
LATER_INDEXES = [
    "FT.DICTADD names smith jones",
    "FT.CREATE plots PREFIX 1 plot: SCHEMA owner TEXT PHONETIC dm:en",
    "FT.ALTER plots SCHEMA ADD area GEOSHAPE FLAT",
    "HSET plot:1 owner smith area 'POLYGON((0 0, 0 4, 4 4, 4 0, 0 0))'",
]
LATER_SEARCHES = [
    "FT.DICTDUMP names",
    "FT.SEARCH plots @owner:smyth NOCONTENT",
    "FT.SEARCH plots '@area:[CONTAINS $p]' PARAMS 2 p 'POINT(1 1)' NOCONTENT DIALECT 3",
]
SEARCH_CHANGES = ["DEL book:3", "HSET book:1 tag t3 title runs", "DEL doc:12"]


def documents(numbers: range) -> list[str]:
    """The keys of INDEXES."""
    verbs = ["running", "walking", "runs"]
    books = [f"HSET book:{n} title 'a fox {verbs[n % 3]}' tag t{n % 5} n {n} place {n % 20},50" for n in numbers]
    return books + [f"""JSON.SET doc:{n} $ '{{"n":{n},"v":[{n},{n}]}}'""" for n in numbers]


# For the releases that compress strings.
TEXT_READS = ["GETRANGE text:1 0 99", "STRLEN text:1", "PEXPIRETIME text:1", "OBJECT ENCODING text:1"]
TEXT_CHANGES = ["APPEND text:1 x", "SETRANGE text:2 9 x", "RENAME text:3 renamed", "COPY text:4 copied", "DEL text:5"]


def texts(count: int) -> list[str]:
    """Similar strings of about 4 KB, so that a dictionary pays. Training needs 1 MiB of them."""
    states = ["ordered", "paid", "packed", "shipped", "delivered"]
    steps = ",".join(f'{{"state":"{state}","is_confirmed":true,"warehouse":"north"}}' for state in states * 14)
    return [f"""SET text:{n} '{{"order":{n},"steps":[{steps}]}}' PXAT {EXPIRY}""" for n in range(count)]
