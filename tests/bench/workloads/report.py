"""The results of a run as Markdown and JSON."""

import json
import statistics
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict
from pathlib import Path

import memory

from .measuring import Result
from .model import APPLICATIONS, COSTLY, PACKAGE, Case

GROUPS: dict[str, Callable[[Case], bool]] = {
    "all": lambda case: True,
    "package": lambda case: case.group == PACKAGE,
    "applications": lambda case: case.group == APPLICATIONS,
    "Lua": lambda case: case.is_lua,
    "costly commands": lambda case: case.group == COSTLY,
}
THRESHOLDS = (1, 0.9, 0.7)


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    return "".join(f"| {' | '.join(str(cell).replace('|', '/') for cell in row)} |\n" for row in (head, ["---"] * len(head), *rows))


def cell(number: float | None, form: str = ".2f") -> str:
    return "-" if number is None else format(number, form)


def microseconds(result: Result) -> dict[str, float]:
    return {name: sample.cpu / sample.requests * 1e6 for name, sample in result.samples.items()}


def reasons(result: Result) -> str:
    return "; ".join(f"{name}: {reason}" for name, reason in sorted(result.failures.items()))


class Report:
    def __init__(self, ours: Sequence[str], peers: Sequence[str], left_out: dict[str, str]) -> None:
        self.ours, self.peers, self.left_out = ours, peers, left_out
        self.results: list[Result] = []
        self.memory: list[memory.Row] = []
        # Facts about the run, such as the servers' versions.
        self.notes: dict[str, str] = {}

    def figures(self, result: Result) -> dict[str, float]:
        """The better peer's processor time for a request over that of each of our servers."""
        times = microseconds(result)
        best = min((times[name] for name in self.peers if name in times), default=None)
        return {name: best / times[name] for name in self.ours if name in times and best}

    def line(self, result: Result) -> str:
        times = "  ".join(f"{name} {time:.2f}" for name, time in microseconds(result).items())
        figures = " ".join(f"{figure:5.2f}" for figure in self.figures(result).values())
        return f"{figures} {result.case.name:<70} us: {times}  {reasons(result)}".strip()

    def means(self) -> list[dict[str, str | float]]:
        """Only cases that have a figure for all of our servers count, so that their means compare."""
        rows: list[dict[str, str | float]] = []
        complete = [(result.case, figures) for result in self.results if len(figures := self.figures(result)) == len(self.ours)]
        for group, belongs in GROUPS.items():
            for name in self.ours:
                if values := [figures[name] for case, figures in complete if belongs(case)]:
                    below = {f"below {bound}": sum(value < bound for value in values) for bound in THRESHOLDS}
                    mean = round(statistics.geometric_mean(values), 2)
                    rows.append({"group": group, "server": name, "cases": len(values), "geometric mean": mean, **below})
        return rows

    def summary(self) -> str:
        means = self.means()
        return table(list(means[0]), (list(row.values()) for row in means)) if means else ""

    def row(self, result: Result) -> list[str]:
        figures, times = self.figures(result), microseconds(result)
        sample = next(iter(result.samples.values()))
        return [result.case.name, *(cell(figures.get(name)) for name in self.ours),
                *(cell(times.get(name)) for name in (*self.ours, *self.peers)), str(sample.requests), str(result.clients),
                cell(result.case.scale, ".2g"), cell(result.hit_rate, ".0%"), cell(sample.empty_replies / sample.requests, ".0%")]

    def markdown(self) -> str:
        parts = ["# Processor time for a request: the better peer's over EagleDB's\n",
                 "".join(f"- {name}: {note}\n" for name, note in self.notes.items()), self.summary()]
        head = ["case", *self.ours, *(f"{name}, µs" for name in (*self.ours, *self.peers)), "requests", "clients", "scale", "keys found",
                "empty replies"]
        measured = sorted((result for result in self.results if result.samples), key=lambda r: self.figures(r).get(self.ours[-1], 0))
        for group in (APPLICATIONS, COSTLY, PACKAGE):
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
                  "figures": self.figures(result), "microseconds": microseconds(result), "clients": result.clients,
                  "hit_rate": result.hit_rate, "samples": {name: vars(sample) for name, sample in result.samples.items()},
                  "failures": result.failures, "took": result.took} for result in self.results]
        content = {"notes": self.notes, "means": self.means(), "cases": cases, "memory": [asdict(row) for row in self.memory],
                   "not_run": self.left_out}
        for name, text in (("table.json", json.dumps(content)), ("table.md", self.markdown())):
            partial = directory / f"{name}.partial"
            partial.write_text(text + "\n")
            partial.rename(directory / name)
