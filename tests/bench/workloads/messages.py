"""Workers that wait for jobs, and subscribers. One client sends without a pipeline, so each request wakes those who wait."""

from dataclasses import replace

from .model import MESSAGES, Case, Data, Role, Traffic, command, commands, once

SIZE, WORKERS, SUBSCRIBERS, PATTERNS = 200, 20, 10, 2000


def case(name: str, line: str, *others: Traffic, load: tuple[Traffic, ...] = ()) -> Case:
    return Case(f"messages-{name}", MESSAGES, Traffic(commands(line), clients=1, sizes=(SIZE, SIZE)), Data(load), others)


def workers(count: int, *lines: str) -> Traffic:
    return Traffic(commands(*lines), count, role=Role.BLOCKED)


def queues() -> list[Case]:
    push = "LPUSH jobs __data__"
    read = "XREADGROUP GROUP workers worker:__client__ COUNT 1 BLOCK 2000 NOACK STREAMS events >"
    group = (once("XGROUP CREATE events workers 0 MKSTREAM"),)
    return [
        case("brpop", push, workers(WORKERS, "BRPOP jobs 2")),
        case("blmove", push, workers(WORKERS, "BLMOVE jobs active:__client__ RIGHT LEFT 2", "LPOP active:__client__")),
        case("bzpopmin", "ZADD jobs __now__ job:__serial__", workers(WORKERS, "BZPOPMIN jobs 2")),
        *(case(f"xreadgroup-{count}-consumers", "XADD events MAXLEN ~ 1000 * payload __data__", workers(count, read), load=group)
          for count in (8, 200)),
    ]


def channels() -> list[Case]:
    """No pattern matches the channel. They differ at the start, at the end, or in the middle."""
    publish = "PUBLISH chat:room:lobby:messages __data__"
    subscribers = Traffic(commands("SUBSCRIBE chat:room:lobby:messages"), SUBSCRIBERS, role=Role.LISTENING)

    def patterns(pattern: str) -> Traffic:
        subscribe = command(f"PSUBSCRIBE {pattern}", ratio=PATTERNS // 20, pattern="P")
        return Traffic((subscribe,), clients=20, keys=PATTERNS, role=Role.LISTENING)

    shapes = {"prefixes": "chat:room:__key__:*", "suffixes": "chat:*:__key__", "infixes": "chat:*:__key__:*"}
    return [
        case("publish-to-1", publish, replace(subscribers, clients=1)),
        case(f"publish-to-{SUBSCRIBERS}", publish, subscribers),
        *(case(f"publish-beside-{PATTERNS}-{name}", publish, subscribers, patterns(pattern)) for name, pattern in shapes.items()),
    ]


def cases() -> list[Case]:
    return [*queues(), *channels()]
