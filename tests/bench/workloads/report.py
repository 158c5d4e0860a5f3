"""The results of a run as Markdown and JSON."""

import json
import statistics
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict
from pathlib import Path

import memory

from .measuring import Result, Sample
from .model import APPLICATIONS, CACHE, COSTLY, MESSAGES, PACKAGE, Case
from .sharing import Effect, effect

GROUPS: dict[str, Callable[[Case], bool]] = {
    "all": lambda case: True,
    "held out": lambda case: case.is_held_out,
    "cache": lambda case: case.group == CACHE,
    "package": lambda case: case.group == PACKAGE,
    "applications": lambda case: case.group == APPLICATIONS,
    "messages": lambda case: case.group == MESSAGES,
    "Lua": lambda case: case.is_lua,
    "costly commands": lambda case: case.group == COSTLY,
}
THRESHOLDS = (1, 0.9, 0.7)
NOT_REACHED = "the run ended before it"


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    return "".join(f"| {' | '.join(str(cell).replace('|', '/') for cell in row)} |\n" for row in (head, ["---"] * len(head), *rows))


def medians(found: dict[str, list[dict[str, float]]], decimals: int) -> str:
    """A column for each server, with the median and the spread of its rounds."""
    def cell(name: str, row: str) -> str:
        values = [figures[row] for figures in found[name]]
        return f"{statistics.median(values):.{decimals}f} ({min(values):.{decimals}f}–{max(values):.{decimals}f})"

    rounds = next(iter(found.values()))
    return table([f"{len(rounds)} rounds", *found], [[row, *(cell(name, row) for name in found)] for row in rounds[0]])


def cell(number: float | None, form: str = ".2f") -> str:
    return "-" if number is None else format(number, form)


def microseconds(samples: dict[str, Sample]) -> dict[str, float]:
    return {name: sample.cpu / sample.requests * 1e6 for name, sample in samples.items()}


def at_replicas(result: Result) -> dict[str, float]:
    """The replicas' microseconds for a request, if the case writes."""
    samples = {} if effect(result.case) == Effect.READS else result.samples
    return {name: sample.replica_cpu / sample.requests * 1e6 for name, sample in samples.items() if sample.replica_cpu}


def reasons(result: Result) -> str:
    return "; ".join(f"{name}: {reason}" for name, reason in sorted(result.failures.items()))


class Report:
    def __init__(self, ours: Sequence[str], peers: Sequence[str], left_out: dict[str, str]) -> None:
        self.ours, self.peers, self.left_out = ours, peers, left_out
        self.results: list[Result] = []
        self.memory: list[memory.Row] = []
        # Facts about the run, such as the servers' versions.
        self.notes: dict[str, str] = {}

    def ratios(self, times: dict[str, float]) -> dict[str, float]:
        """The better peer's time over that of each of our servers."""
        best = min((times[name] for name in self.peers if name in times), default=None)
        return {name: best / times[name] for name in self.ours if name in times and best}

    def figures(self, result: Result) -> dict[str, float]:
        return self.ratios(microseconds(result.samples))

    def spread(self, result: Result) -> str:
        """The lowest and the highest figure of a round, for the last of our servers."""
        figures = [figure for samples in result.rounds if (figure := self.ratios(microseconds(samples)).get(self.ours[-1]))]
        return f"{min(figures):.2f} to {max(figures):.2f}" if len(figures) > 1 else "-"

    def line(self, result: Result) -> str:
        def part(title: str, times: dict[str, float]) -> str:
            figures = " ".join(f"{figure:5.2f}" for figure in self.ratios(times).values())
            return f"{figures} {title} us: " + "  ".join(f"{name} {time:.2f}" for name, time in times.items())

        replicas = f" | {part('replica', times)}" if (times := at_replicas(result)) else ""
        return f"{part(f'{result.case.name:<70}', microseconds(result.samples))}{replicas}  {reasons(result)}".strip()

    def means(self) -> list[dict[str, str | float]]:
        """Only cases that have a figure for all of our servers count, so that their means compare."""
        rows: list[dict[str, str | float]] = []
        groups = {group: [self.figures(result) for result in self.results if belongs(result.case)] for group, belongs in GROUPS.items()}
        groups["replicas"] = [self.ratios(at_replicas(result)) for result in self.results]
        for group, members in groups.items():
            for name in self.ours:
                if values := [figures[name] for figures in members if len(figures) == len(self.ours)]:
                    below = {f"below {bound}": sum(value < bound for value in values) for bound in THRESHOLDS}
                    mean = round(statistics.geometric_mean(values), 2)
                    rows.append({"group": group, "server": name, "cases": len(values), "geometric mean": mean, **below})
        return rows

    def summary(self) -> str:
        means = self.means()
        return table(list(means[0]), (list(row.values()) for row in means)) if means else ""

    def row(self, result: Result) -> list[str]:
        figures, times = self.figures(result), microseconds(result.samples)
        sample = next(iter(result.samples.values()))
        return [result.case.name, *(cell(figures.get(name)) for name in self.ours), self.spread(result),
                *(cell(self.ratios(at_replicas(result)).get(name)) for name in self.ours),
                *(cell(times.get(name)) for name in (*self.ours, *self.peers)), str(sample.requests), str(result.clients),
                cell(result.case.scale, ".2g"), cell(result.hit_rate, ".0%"), cell(sample.empty_replies / sample.requests, ".0%")]

    def markdown(self) -> str:
        parts = ["# Processor time for a request: the better peer's over EagleDB's\n",
                 "".join(f"- {name}: {note}\n" for name, note in self.notes.items()), self.summary()]
        head = ["case", *self.ours, "rounds", *(f"{name}'s replica" for name in self.ours),
                *(f"{name}, µs" for name in (*self.ours, *self.peers)), "requests", "clients", "scale", "keys found", "empty replies"]
        measured = sorted((result for result in self.results if result.samples), key=lambda r: self.figures(r).get(self.ours[-1], 0))
        for group in (CACHE, APPLICATIONS, MESSAGES, COSTLY, PACKAGE):
            if rows := [self.row(result) for result in measured if result.case.group == group]:
                parts += [f"## Cases: {group}\n", table(head, rows)]
        if self.memory:
            parts += ["## Memory\n", memory.markdown(self.memory, self.ours, self.peers)]
        if refused := [(result.case.name, reasons(result)) for result in self.results if result.failures]:
            parts += ["## Cases that a server refused or failed\n", table(["case", "reason"], sorted(refused))]
        if self.left_out:
            parts += ["## Cases that did not run\n", table(["case", "reason"], sorted(self.left_out.items()))]
        return "\n".join(parts)

    def write(self, directory: Path) -> None:
        cases = [{"name": result.case.name, "group": result.case.group, "lua": result.case.is_lua, "scale": result.case.scale,
                  "figures": self.figures(result), "microseconds": microseconds(result.samples), "clients": result.clients,
                  "held_out": result.case.is_held_out,
                  "rounds": [{name: vars(sample) for name, sample in samples.items()} for samples in result.rounds],
                  "hit_rate": result.hit_rate, "samples": {name: vars(sample) for name, sample in result.samples.items()},
                  "replica_figures": self.ratios(at_replicas(result)), "failures": result.failures, "took": result.took} for result in self.results]
        content = {"notes": self.notes, "means": self.means(), "cases": cases, "memory": [asdict(row) for row in self.memory],
                   "not_run": self.left_out}
        for name, text in (("table.json", json.dumps(content)), ("table.md", self.markdown())):
            partial = directory / f"{name}.partial"
            partial.write_text(text + "\n")
            partial.rename(directory / name)
