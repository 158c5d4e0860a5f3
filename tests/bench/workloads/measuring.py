"""Loads the data of a case into all servers at once, and then measures the servers in turns with the same requests."""

import contextlib
import signal
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path

from .model import CannotRun, Case, Data, Traffic, once
from .sender import Endpoint, Sender, write_plan
from .setups import Single
from .sharing import Effect, effect, needs_new_servers

# The warm-up's length, as a share of the measurement's.
WARM_UP = 0.2
# Where one pipeline costs more seconds than this, only as many clients send as can be served in the time of the measurement.
HEAVY_PIPELINE = 0.0005
PRELOAD_BYTES, PRELOAD_REQUESTS = 256 << 10, 1000
REST_LOOKS, REST_SECONDS = 30, 0.01
# A case with fewer pipelines is repeated, unless each server has worked on it for so many seconds.
ENOUGH_PIPELINES, ENOUGH_SECONDS = 10, 0.3


@dataclass
class Sample:
    requests: int = 0
    # Seconds of the server's processor time, and of the clock.
    cpu: float = 0
    seconds: float = 0
    empty_replies: int = 0
    replica_cpu: float = 0

    def add(self, other: "Sample") -> None:
        self.requests += other.requests
        self.cpu += other.cpu
        self.seconds += other.seconds
        self.empty_replies += other.empty_replies
        self.replica_cpu += other.replica_cpu


@dataclass
class Result:
    case: Case
    samples: dict[str, Sample] = field(default_factory=dict)
    rounds: list[dict[str, Sample]] = field(default_factory=list)
    # The reasons of the servers that have no sample.
    failures: dict[str, str] = field(default_factory=dict)
    clients: int = 0
    # The share of lookups that found their key, in the first server that has a sample.
    hit_rate: float | None = None
    # Seconds of the run that went into the case, with the loading of its data.
    took: float = 0

    def has_enough_work(self) -> bool:
        return all(sample.requests >= ENOUGH_PIPELINES * self.case.traffic.pipeline or sample.seconds >= ENOUGH_SECONDS
                   for sample in self.samples.values())

    def add_round(self, number: int, samples: dict[str, Sample]) -> None:
        if number == len(self.rounds):
            self.rounds.append({})
        for name, sample in samples.items():
            self.rounds[number].setdefault(name, Sample()).add(sample)
            self.samples.setdefault(name, Sample()).add(sample)


def lookups(server: Single) -> tuple[int, int]:
    stats = server.info("stats")
    return int(stats["keyspace_hits"]), int(stats["keyspace_misses"])


class Bench:
    def __init__(self, servers: Sequence[Single], directory: Path, profiles: Path | None, rounds: int) -> None:
        self.rounds = rounds
        self.servers, self.plan, self.profiles = servers, directory / "plan", profiles
        # The servers that do not have the current data, with the reasons.
        self.unloaded: dict[str, str] = {}

    def in_parallel(self, work: Callable[[Single], object], failures: dict[str, str]) -> None:
        """Does the work for each server that has not failed yet."""
        def attempt(server: Single) -> None:
            try:
                work(server)
            except CannotRun as reason:
                failures[server.name] = str(reason)

        with ThreadPoolExecutor(len(self.servers)) as pool:
            list(pool.map(attempt, [server for server in self.servers if server.name not in failures]))

    def preload(self, traffic: Traffic, failures: dict[str, str]) -> None:
        depth = max(1, min(PRELOAD_REQUESTS, (traffic.requests or 0) // traffic.clients, int(PRELOAD_BYTES / traffic.mean_bytes())))
        write_plan(self.plan, [replace(traffic, pipeline=depth)])

        def send(server: Single) -> None:
            with contextlib.closing(Sender(Endpoint(server.port), self.plan)) as sender:
                sender.send(traffic.requests or 0, traffic.clients)

        self.in_parallel(send, failures)

    def load(self, data: Data) -> None:
        """Starts all servers anew, since one that was emptied keeps memory, statistics and settings from before."""
        self.unloaded = {}
        self.in_parallel(lambda server: server.renew(), self.unloaded)
        if data.config:
            self.preload(once(*(f"CONFIG SET {key} '{value}'" for key, value in data.config)), self.unloaded)
        for traffic in data.preloads:
            self.preload(traffic, self.unloaded)
        time.sleep(data.pause)
        self.await_rest()

    def await_rest(self) -> None:
        """Waits a short while for work that the servers do in the background after a load."""
        loaded = [server for server in self.servers if server.name not in self.unloaded]
        for _ in range(REST_LOOKS):
            before = sum(server.cpu_seconds() for server in loaded)
            time.sleep(REST_SECONDS)
            if sum(server.cpu_seconds() for server in loaded) - before < REST_SECONDS / 5:
                return

    def measure(self, case: Case, seconds: float) -> Result:
        """Measures each server for about so many seconds on average, and again until the case has had enough work."""
        result = Result(case)
        while True:
            self.measure_once(result, seconds)
            if result.has_enough_work():
                return result
            if effect(case) == Effect.CHANGES or needs_new_servers(case):
                self.load(case.data)

    def measure_once(self, result: Result, seconds: float) -> None:
        case = result.case
        result.failures |= self.unloaded
        if case.once_after:
            self.preload(once(*case.once_after), result.failures)
        write_plan(self.plan, [case.traffic, *case.others])
        senders: dict[Single, Sender] = {}
        try:
            self.in_parallel(lambda server: senders.update({server: Sender(server.endpoint(), self.plan)}), result.failures)
            turns = Turns({server: senders[server] for server in self.servers if server in senders}, result)
            rounds, requests = (1, 1) if case.once_after is not None else turns.warm_up(seconds, self.rounds)
            # The warm-up may have left work, such as freeing a large value.
            self.await_rest()
            before = {server: lookups(server) for server in turns.senders}
            with self.profiling(case):
                for number in range(rounds):
                    result.add_round(number, turns.send(requests, backwards=number % 2 == 1))
            result.samples = {name: sample for name, sample in result.samples.items() if name not in result.failures}
            if server := next(iter(turns.senders), None):
                hits, misses = (now - then for now, then in zip(lookups(server), before[server]))
                result.hit_rate = hits / (hits + misses) if hits + misses > 0 else None
        finally:
            for sender in senders.values():
                sender.close()

    @contextlib.contextmanager
    def profiling(self, case: Case) -> Iterator[None]:
        """Has perf record the first server and its replica, if profiles are wanted."""
        if not self.profiles or case.is_held_out:
            yield
            return
        output = self.profiles / f"{case.name}.perf"
        ids = ",".join(str(server.pid) for server in self.servers[0].processes())
        perf = subprocess.Popen(["perf", "record", "-q", "-e", "cpu-clock", "-g", "-o", output, "-p", ids])
        try:
            yield
        finally:
            perf.send_signal(signal.SIGINT)
            perf.wait()
            print(f"perf report --no-children -i {output}")


class Turns:
    """The servers of one case, which get the same requests one after the other. A server that fails drops out."""

    def __init__(self, senders: dict[Single, Sender], result: Result) -> None:
        self.senders, self.result, self.sent = senders, result, 0
        result.clients = 1

    def send(self, requests: int, backwards: bool = False) -> dict[str, Sample]:
        samples = {}
        forks = self.result.case.traffic.commands[0].name == "BGSAVE"
        for server, sender in list(self.senders.items())[::-1 if backwards else 1]:
            try:
                before = server.spent(forks)
                seconds, empty = sender.send(requests, self.result.clients)
                after = server.spent(forks)
                samples[server.name] = Sample(requests, after[0] - before[0], seconds, empty, after[1] - before[1])
            except (CannotRun, OSError) as reason:
                self.result.failures[server.name] = str(reason)
                del self.senders[server]
        self.sent += requests
        return samples

    def mean(self, requests: int, of: Callable[[Sample], float]) -> float:
        return statistics.fmean([of(sample) for sample in self.send(requests).values()] or [1])

    def warm_up(self, seconds: float, rounds: int) -> tuple[int, int]:
        """Finds how many clients send, and returns the number of rounds and the requests of each.

        Where one pipeline takes about as long as a measurement, each round has one."""
        traffic = self.result.case.traffic
        depth, bound = traffic.pipeline, traffic.requests or 1 << 62

        def whole_pipelines(requests: float, most: float) -> int:
            return max(1, int(min(max(requests, self.result.clients * depth), most)) // depth) * depth

        # The first pipelines may compile a script or touch new memory, so the cheapest of several counts.
        cost = self.mean(depth, lambda sample: sample.cpu)
        cost = min(cost, self.mean(depth, lambda sample: sample.cpu))
        if cost > seconds / 2:
            return rounds, depth
        if HEAVY_PIPELINE < cost < seconds / 10:
            cost = min(cost, *(self.mean(depth, lambda sample: sample.cpu) for _ in range(2)))
        self.result.clients = min(traffic.clients, max(1, int(seconds / cost))) if cost > HEAVY_PIPELINE else traffic.clients
        requests = whole_pipelines(0, bound / 10)
        took = self.mean(requests, lambda sample: sample.seconds)
        if took < seconds * WARM_UP / 2:
            requests = whole_pipelines(requests * seconds * WARM_UP / took, bound / 10)
            took = self.mean(requests, lambda sample: sample.seconds)
        wanted = requests * seconds / took
        rounds = rounds if wanted >= rounds * self.result.clients * depth else 1
        return rounds, whole_pipelines(wanted / rounds, (bound - self.sent) / rounds)
