"""The cases of the PyPI package redis-benchmarks-specification, which is downloaded and read, never installed or run."""

import json
import re
import shlex
import subprocess
import sys
import tempfile
import zipfile
from dataclasses import replace
from pathlib import Path
from typing import Any

from . import memtier
from .model import (
    PACKAGE,
    WORK,
    CannotRun,
    Case,
    Command,
    Data,
    Role,
    Traffic,
    command,
    commands,
    once,
)
from .scaling import shrink

NAME, VERSION = "redis-benchmarks-specification", "0.3.47"

Suite = dict[str, Any]

# Sending one of these again for a key adds nothing to the data.
IDEMPOTENT = {"SET", "SETEX", "HSET", "HSETEX", "HMSET", "SADD", "ZADD", "SETBIT", "RESTORE", "HPEXPIRE"}
# A run of minutes passes over a range up to this size several times, and so mostly meets keys that exist.
REVISITED_KEYS = 10_000_001
CREATING = IDEMPOTENT | {"INCR", "INCRBY", "INCRBYFLOAT", "LPUSH", "RPUSH", "XADD"}
# Every server starts with the values that the cases give these directives.
AT_START = {"save", "enable-debug-command", "rdbchecksum"}


def suites() -> dict[str, Suite]:
    """The package's YAML files by name. They take seconds to parse, so they are kept as JSON."""
    kept = WORK / f"{NAME}-{VERSION}.json"
    if not kept.exists():
        try:
            import yaml
        except ImportError:
            raise SystemExit("The package's cases need PyYAML: pip install pyyaml") from None
        loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
        WORK.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=WORK) as directory:
            subprocess.run([sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--only-binary", ":all:", "--dest", directory,
                            f"{NAME}=={VERSION}"], check=True)
            with zipfile.ZipFile(next(Path(directory).glob("*.whl"))) as wheel:
                files = [name for name in wheel.namelist() if re.search(r"/test-suites/(?!defaults).*\.yml$", name)]
                parsed = {Path(name).stem.removeprefix("memtier_benchmark-"): yaml.load(wheel.read(name), loader) for name in files}
            partial = Path(directory, "suites.json")
            partial.write_text(json.dumps(parsed, default=str))
            partial.rename(kept)
    return json.loads(kept.read_text())


def as_preload(traffic: Traffic) -> Traffic:
    """The same data from one client, without the requests that would only repeat others."""
    requests = traffic.requests or traffic.keys
    draws = max(each.draws for each in traffic.commands)
    in_order = all(each.pattern in "PS" for each in traffic.commands)
    if draws and in_order and all(each.name in IDEMPOTENT and each.ratio == 1 for each in traffic.commands):
        requests = min(requests, traffic.keys * len(traffic.commands))
    # Clients that each load the start of their own part of the range leave keys all over it.
    step = max(1, traffic.keys * traffic.cycle // (requests * draws)) if draws and traffic.clients > 1 else 1
    ordered = tuple(replace(each, pattern="S") if each.pattern == "P" else each for each in traffic.commands)
    return replace(traffic, commands=ordered, clients=1, pipeline=1, step=step, requests=requests)


def first_pass(traffic: Traffic) -> Traffic | None:
    """The keys that a timed run on an empty server creates in its first seconds."""
    if traffic.requests or traffic.keys > REVISITED_KEYS or len(traffic.commands) > 1:
        return None
    write = traffic.commands[0]
    if write.name not in CREATING or b"__key__" not in write.words[1]:
        return None
    return as_preload(replace(traffic, commands=(replace(write, pattern="S"),)))


def initial_commands(database: Suite) -> list[Command]:
    lines = database.get("init_commands", [])
    lines = [lines] if isinstance(lines, str) else lines
    found = [command(line) if isinstance(line, str) else command("", *map(str, line)) for line in lines]
    if "init_lua" in database:
        found.append(command("EVAL", database["init_lua"], "0"))
    return found


def listeners(tool: str, arguments: str) -> tuple[list[Traffic], list[Command]]:
    """The clients of a tool that only listens, and the commands that prepare the server for them."""
    words = shlex.split(arguments)
    options = {name.lstrip("-"): value for name, value in zip(words[::2], words[1::2])}
    if tool == "pubsub-sub-bench":
        first, last = int(options["channel-minimum"]), int(options["channel-maximum"])
        channels = int(options.get("max-number-channels-per-subscriber", 1))
        subscribe = command(f"SUBSCRIBE {options['subscriber-prefix']}__key__", ratio=channels, pattern="P")
        return [Traffic((subscribe,), int(options["clients"]), first_key=first, keys=last - first + 1, role=Role.LISTENING)], []
    if tool == "bcast-listener":
        count, track = int(options["listener-count"]), f"CLIENT TRACKING ON BCAST PREFIX {options['tracking-prefix']}"
        if "acl-user-patterns" not in options:
            return [Traffic(commands("HELLO 3", track), count, role=Role.LISTENING)], []
        patterns = options["acl-user-patterns"].split(";")
        users = [command(f"ACL SETUSER listener{number} on nopass +@all ~{pattern}") for number, pattern in enumerate(patterns)]
        return [Traffic(commands(f"HELLO 3 AUTH listener{number} any", track), count // len(users), role=Role.LISTENING)
                for number in range(len(users))], users
    raise CannotRun(f"its traffic is that of the program {tool}; the applications' cases have such queues")


def clients_of(suite: Suite) -> tuple[Traffic, list[Traffic], list[Command]]:
    """The counted clients, the others, and the commands that prepare the server for them."""
    counted, others, preparations = [], [], []
    configs = suite.get("clientconfigs") or [suite["clientconfig"]]
    for config in configs:
        if config["tool"] != "memtier_benchmark":
            groups, needed = listeners(config["tool"], config["arguments"])
            others += groups
            preparations += needed
            continue
        invocation = memtier.parse(config["arguments"])
        traffic = invocation.traffic
        if any(each.name in ("BLPOP", "BRPOP", "BZPOPMIN") or b"BLOCK" in each.words for each in traffic.commands):
            others.append(replace(traffic, role=Role.BLOCKED))
        elif invocation.rate == 1 and len(configs) > 1:
            # At one request a second these clients are idle for the length of a measurement.
            others.append(replace(traffic, role=Role.LISTENING))
        else:
            counted.append(traffic)
    if len(counted) != 1:
        raise CannotRun("the sender counts the requests of one kind of client only")
    return counted[0], others, preparations


def case_of(name: str, suite: Suite) -> Case:
    database = suite["dbconfig"]
    if not any(re.fullmatch(r"oss-standalone(-\d+-io-threads)?", topology) for topology in suite["redis-topologies"]):
        wanted = "a cluster" if "cluster" in suite["redis-topologies"][0] else "a replica"
        raise CannotRun(f"it needs {wanted}, and this table is of single servers")
    if "dataset" in database:
        raise CannotRun("its data is a snapshot on the internet, not a part of the package")
    traffic, others, preparations = clients_of(suite)
    bulk: Traffic | None
    if "preload_tool" in database:
        bulk = as_preload(memtier.parse(database["preload_tool"]["arguments"]).traffic)
    else:
        bulk = first_pass(traffic)
    preloads = [bulk] if bulk else []
    if initial := initial_commands(database) + preparations:
        preloads.append(once(*initial))
    config = tuple(sorted((key, str(value)) for key, value in database["configuration-parameters"].items() if key not in AT_START))
    pause = max((int(each.words[2]) / 1000 for each in bulk.commands if each.name == "HPEXPIRE"), default=0) if bulk else 0
    once_after = None
    if database.get("rdb_checks", {}).get("operation") == "load":
        # The request loads a snapshot into an empty server.
        once_after = commands("SAVE", "FLUSHALL SYNC")
    elif traffic.requests == 1:
        once_after = ()
    return Case(name, PACKAGE, traffic, Data(tuple(preloads), config, pause), tuple(others), once_after)


def cases(wanted: re.Pattern[str], full: bool) -> tuple[list[Case], dict[str, str]]:
    """The cases whose names match, and the reasons of those among them that cannot run."""
    found, left_out = [], {}
    for name, suite in sorted(suites().items()):
        if wanted.search(name):
            try:
                case = case_of(name, suite)
                found.append(case if full else shrink(case))
            except CannotRun as reason:
                left_out[name] = str(reason)
    return found, left_out
