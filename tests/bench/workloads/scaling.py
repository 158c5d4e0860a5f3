"""Makes the data of a case small enough to be loaded in a fraction of a second.

The preload is cut to the bounds below, and the key ranges and maxmemory shrink by the same factor. Values, the number of elements in
each of many keys, and the share of requests that find their key stay as they are.
"""

from dataclasses import replace

from .model import Case, Command, Traffic

# Redis doubles its table at 131,072 keys, and has finished rehashing by this number.
MOST_REQUESTS = 220_000
MOST_WORDS, MOST_BYTES = 1_500_000, 48 << 20
# Where a preload passes over its keys many times, so many keys remain, and each gets fewer elements.
FEW_KEYS = 1000


def stored_bytes(preload: Traffic) -> float:
    """The bytes that a request of the preload stores. SETBIT stores all bytes up to its offset."""
    first = preload.commands[0]
    if first.name == "SETBIT" and first.draws == 2:
        return preload.keys / 16
    return preload.mean_bytes()


def with_fewer_keys(traffic: Traffic, factor: float) -> Traffic:
    if factor == 1 or traffic.keys <= FEW_KEYS:
        return traffic
    keys = max(2, int(traffic.keys * factor))
    # Whether a command with two sequential keys reaches all numbers depends on the range being odd.
    return replace(traffic, keys=keys + (keys - traffic.keys) % 2)


def with_fewer_deliveries(initial: Traffic) -> Traffic:
    """Bounds the entries that the initial commands deliver to consumer groups."""
    def count_at(command: Command) -> int:
        return command.words.index(b"COUNT") + 1 if command.name == "XREADGROUP" and b"COUNT" in command.words else 0

    total = sum(int(command.words[place]) for command in initial.commands if (place := count_at(command)))
    if total <= MOST_REQUESTS:
        return initial

    def smaller(command: Command) -> Command:
        if not (place := count_at(command)):
            return command
        count = max(1, int(command.words[place]) * MOST_REQUESTS // total)
        return replace(command, words=(*command.words[:place], b"%d" % count, *command.words[place + 1:]))

    return replace(initial, commands=tuple(map(smaller, initial.commands)))


def shrink(case: Case) -> Case:
    preloads = [with_fewer_deliveries(preload) for preload in case.data.preloads]
    case = replace(case, data=replace(case.data, preloads=tuple(preloads)))
    if not preloads or not (bulk := preloads[0]).requests or bulk.requests == bulk.cycle:
        return case
    most = int(min(MOST_REQUESTS, MOST_WORDS / bulk.mean_words(), MOST_BYTES / stored_bytes(bulk)))
    if bulk.requests <= most:
        return case
    factor = most / bulk.requests
    first = bulk.commands[0]
    # Random numbers in one key, such as the offsets of a bitmap, keep their range.
    keeps_range = not first.draws or (first.pattern == "R" and b"__key__" not in first.words[1])
    of_keys = 1 if keeps_range else max(factor, min(bulk.keys, most, FEW_KEYS) / bulk.keys)
    preloads[0] = replace(with_fewer_keys(bulk, of_keys), requests=most)
    traffic = with_fewer_keys(case.traffic, of_keys)
    if traffic.requests:
        traffic = replace(traffic, requests=max(1, int(traffic.requests * factor)))
    config = tuple((key, str(int(int(value) * factor)) if key == "maxmemory" else value) for key, value in case.data.config)
    return replace(case, traffic=traffic, data=replace(case.data, preloads=tuple(preloads), config=config), scale=factor)
