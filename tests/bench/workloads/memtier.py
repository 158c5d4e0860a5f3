"""Turns the arguments of memtier_benchmark into traffic."""

import shlex
from dataclasses import dataclass, replace

from .model import CannotRun, Command, Traffic, split

SHORT = {"-c": "--clients", "-t": "--threads", "-n": "--requests", "-d": "--data-size", "-R": "--random-data"}
SWITCHES = {"--random-data", "--scan-incremental-iteration", "--hide-histogram", "--distinct-client-seed", "--randomize"}
# The options that take a value, with memtier_benchmark's defaults.
DEFAULTS = {
    "--clients": "50", "--threads": "4", "--requests": "", "--test-time": "", "--pipeline": "1", "--ratio": "1:10",
    "--key-pattern": "R:R", "--key-prefix": "memtier-", "--key-minimum": "0", "--key-maximum": "10000000", "--data-size": "32",
    "--data-size-range": "", "--data-size-pattern": "R", "--expiry-range": "", "--rate-limiting": "0", "--reconnect-interval": "0",
    "--run-count": "", "--print-percentiles": "", "--thread-conn-start-max-jitter-micros": "",
}
DEFAULT_REQUESTS = 10_000


@dataclass(frozen=True)
class Invocation:
    # Its number of requests is None if it runs for a time.
    traffic: Traffic
    # Requests per second of each client, or 0 for no limit.
    rate: int


def read_options(arguments: str) -> tuple[dict[str, str], list[Command]]:
    options, commands = dict(DEFAULTS), []
    words = iter(shlex.split(arguments))
    for word in words:
        # Some cases have quotes that leave stray words, which memtier_benchmark ignores too.
        if not word.startswith("-"):
            continue
        name, equals, value = word.partition("=")
        name = SHORT.get(name, name)
        if name in SWITCHES:
            options[name] = "yes"
            continue
        if not equals:
            value = next(words)
        if name == "--command":
            commands.append(Command(split(value)))
        elif name == "--command-ratio":
            commands[-1] = replace(commands[-1], ratio=int(value))
        elif name == "--command-key-pattern":
            commands[-1] = replace(commands[-1], pattern=value)
        elif name in options:
            options[name] = value
        else:
            raise CannotRun(f"the sender lacks memtier_benchmark's option {name}")
    return options, commands


def sets_and_gets(options: dict[str, str]) -> list[Command]:
    write = "SET __key__ __data__"
    if options["--expiry-range"]:
        least, most = map(int, options["--expiry-range"].split("-"))
        write = f"SETEX __key__ {(least + most) // 2} __data__"
    kinds = zip((write, "GET __key__"), options["--ratio"].split(":"), options["--key-pattern"].split(":"))
    return [Command(split(line), int(ratio), pattern) for line, ratio, pattern in kinds if int(ratio)]


def following_the_cursor(scan: Command) -> Command:
    place = 1 if scan.name == "SCAN" else 2
    return replace(scan, words=(*scan.words[:place], b"__cursor__", *scan.words[place + 1:]))


def parse(arguments: str) -> Invocation:
    options, commands = read_options(arguments)
    if commands and options["--key-pattern"] == "P:P":
        commands = [replace(command, pattern="P") for command in commands]
    commands = commands or sets_and_gets(options)
    if "--scan-incremental-iteration" in options:
        commands = [following_the_cursor(command) for command in commands]
    key = options["--key-prefix"].encode() + b"__key__"
    commands = [replace(command, words=tuple(word.replace(b"__key__", key) for word in command.words)) for command in commands]
    clients = int(options["--clients"]) * int(options["--threads"])
    first = int(options["--key-minimum"])
    keys = int(options["--key-maximum"]) - first + 1
    if options["--requests"] == "allkeys":
        requests = keys
    elif options["--test-time"]:
        requests = None
    else:
        requests = clients * int(options["--requests"] or DEFAULT_REQUESTS)
    least, _, most = (options["--data-size-range"] or options["--data-size"]).partition("-")
    traffic = Traffic(tuple(commands), clients, int(options["--pipeline"]), first, keys, sizes=(int(least), int(most or least)),
                      random_data="--random-data" in options, requests=requests, reconnects=options["--reconnect-interval"] != "0")
    return Invocation(traffic, int(options["--rate-limiting"]))
