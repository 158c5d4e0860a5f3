"""BullMQ's traffic: the Lua scripts of its npm package, which is downloaded, with the arguments that its Queue and Worker send.

Each client has a queue of its own, so that the ID of its job is the number of its cycle and need not be read from a reply.
"""

import functools
import hashlib
import json
import re
import struct
import subprocess
import tarfile
from dataclasses import replace

from .model import APPLICATIONS, WORK, Case, Command, Data, Traffic, command, once

VERSION = "5.81.5"
CLIENTS = 10
QUEUE = "bull:q__client__:"
TOKEN = "0b6a3f0e-5c1d-4a52-9d57-3f1c2b7e8a90:1"
PAYLOAD = json.dumps({"to": "user__cycle__@example.com", "template": "welcome", "locale": "en", "variables": {"plan": "team", "seats": 12}})
WORKER_KEYS = "wait active prioritized events stalled limiter delayed paused meta pc"

Packable = None | bool | int | float | str | list["Packable"] | dict[str, "Packable"]


def pack(value: Packable) -> bytes:
    """MessagePack of small values."""
    match value:
        case None:
            return b"\xc0"
        case bool():
            return b"\xc3" if value else b"\xc2"
        case int():
            return bytes([value]) if 0 <= value < 128 else struct.pack(">Bi", 0xD2, value)
        case float():
            return struct.pack(">Bd", 0xCB, value)
        case str():
            size = len(value.replace("__client__", "0000"))
            return (bytes([0xA0 + size]) if size < 32 else bytes([0xD9, size])) + value.encode()
        case list():
            return struct.pack(">BH", 0xDC, len(value)) + b"".join(map(pack, value))
        case dict():
            return struct.pack(">BH", 0xDE, len(value)) + b"".join(pack(key) + pack(item) for key, item in value.items())


@functools.cache
def scripts() -> dict[str, str]:
    """The scripts by name, with their includes resolved, as the package has them in template literals."""
    archive = WORK / f"bullmq-{VERSION}.tgz"
    if not archive.exists():
        WORK.mkdir(exist_ok=True)
        subprocess.run(["npm", "pack", "--silent", "--ignore-scripts", f"bullmq@{VERSION}"], cwd=WORK, check=True,
                       stdout=subprocess.DEVNULL)
    found = {}
    with tarfile.open(archive) as package:
        for member in package:
            if (name := re.fullmatch(r"package/dist/cjs/scripts/(\w+)-\d+\.js", member.name)) and (file := package.extractfile(member)):
                source = file.read().decode()
                found[name[1]] = source[source.index("`") + 1:source.rindex("`")]
    return found


def digest(script: str) -> str:
    return hashlib.sha1(script.encode()).hexdigest()


def call(script: str, keys: str, *arguments: str | bytes) -> Command:
    """The keys are given without the queue's prefix, and `.` is the prefix alone."""
    names = [QUEUE + key.strip(".") for key in keys.split()]
    return command(f"EVALSHA {digest(scripts()[script])} {len(names)}", *names, *arguments)


def add(script: str, keys: str, **options: Packable) -> Command:
    job = pack([QUEUE, "", "mail", 1.79e12, None, None, None, None, None])
    return call(script, keys, job, PAYLOAD, pack({"attempts": 0, **options}))


def finish(keep: int, target: str = "completed", field: str = "returnvalue", value: str = '{"sent":true}') -> Command:
    options: dict[str, Packable] = {
        "token": TOKEN, "name": None, "keepJobs": {"count": keep}, "limiter": None, "lockDuration": 30000, "attempts": 0,
        "maxMetricsSize": "", "fpof": False, "cpof": False, "idof": False, "rdof": False,
    }
    return call("moveToFinished", f"{WORKER_KEYS} {target} __cycle__ metrics:{target} marker", "__cycle__", "__now__", field, value, target,
                "1", QUEUE, pack(options), "")


def take(limiter: Packable = None) -> Command:
    options = pack({"token": TOKEN, "lockDuration": 30000, "limiter": limiter, "name": None})
    return call("moveToActive", f"{WORKER_KEYS} marker", QUEUE, "__now__", options)


def cycle(*steps: Command, pipeline: int = 1) -> Traffic:
    return Traffic(steps, CLIENTS, pipeline)


def cases() -> list[Case]:
    standard = add("addStandardJob", "wait paused meta id completed delayed active events marker")
    prioritized = add("addPrioritizedJob", "marker meta id prioritized delayed completed active events pc", priority=3)
    delayed = add("addDelayedJob", "marker meta id delayed completed events", delay=100_000)
    progress = call("updateProgress", "__cycle__ events meta", "__cycle__", "50")
    extend = call("extendLock", "__cycle__:lock stalled", TOKEN, "30000", "__cycle__")
    counts = call("getCounts", ".", "active", "completed", "delayed", "failed", "paused", "prioritized", "wait", "waiting-children")
    traffic = {
        "add": cycle(standard),
        "add-bulk": cycle(standard, pipeline=50),
        "add-delayed": cycle(delayed),
        "add-prioritized": cycle(prioritized),
        "process": cycle(standard, take(), finish(0)),
        "process-keep-10": cycle(standard, take(), finish(10)),
        "process-prioritized": cycle(prioritized, take(), finish(0)),
        "process-rate-limited": cycle(standard, take({"max": 1_000_000, "duration": 1000}), finish(0)),
        "process-with-progress": cycle(standard, take(), progress, extend, finish(0)),
        "process-failing": cycle(standard, take(), finish(100, "failed", "failedReason", "the mail server refused")),
        "add-and-count": cycle(standard, counts),
    }
    by_digest = {digest(script).encode(): script for script in scripts().values()}
    meta = replace(once(f"HSET {QUEUE}meta opts.maxLenEvents 10000 version bullmq:{VERSION}"), clients=CLIENTS, requests=CLIENTS)

    def data(clients: Traffic) -> Data:
        return Data((once(*(command("SCRIPT LOAD", by_digest[each.words[1]]) for each in clients.commands)), meta))

    return [Case(f"app-bullmq-{name}", APPLICATIONS, clients, data(clients)) for name, clients in traffic.items()]
