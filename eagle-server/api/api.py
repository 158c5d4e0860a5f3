#!/usr/bin/env python3
"""Keeps the public Rust interface of eagle-core and eagle-server.

  api.py check     compares the code with the lists beside this file
  api.py record    writes what no release has into unreleased.txt, once it is decided that it is public
  api.py release   moves the lines of unreleased.txt into released.txt, at the commit that is released
  api.py list      prints the interface

released.txt has every line that a release had, and no command removes one. lost.txt names those that the code can no longer
offer, each below its reason. interface.py says what a line means. $CARGO replaces the cargo that is run.
"""

import argparse
import gc
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from interface import Workspace, list_interface, main_path_of

HERE = Path(__file__).resolve().parent
ROOTS = ("eagle_core", "eagle_server")
# As for the lints in tests/checks.sh: with an example, cargo chooses the same features, and checks no dependency again.
TARGETS = ("--example", "figures", "--locked")

GROWN = """A released enum gains a variant, a struct a field, or a trait a required item. That breaks a `match`, a literal or an
`impl` in other programs. Keep the released type as it is, and put the addition into another type:"""
MISSING = """These released lines are gone or have changed. Keep each item as it was, if need be as a #[doc(hidden)] item that
forwards to the new code. An `exhaustive` line also goes when its struct gains a private field:"""
NOT_LOST = "These lines of eagle-server/api/lost.txt are not lost, or were never released. Remove them there:"
NEW = """These lines are new. Make the items pub(crate), or keep them in an inner crate without a re-export. If it is decided
that they are public for good, run `eagle-server/api/api.py record`:"""
CLOSED = "These new types could never grow. Mark each #[non_exhaustive], or give it a private field:"
WITHDRAWN = "These lines are gone, and no release had them. Run `eagle-server/api/api.py record`:"


def describe(manifest: Path, cargo_arguments: Sequence[str] = ()) -> Workspace:
    """Runs rustdoc on the libraries of a workspace."""
    with tempfile.TemporaryDirectory() as directory:
        # The directory is new each time, so cargo never takes the output for up to date.
        variables = {"RUSTDOC": str(HERE / "rustdoc.sh"), "CARGO_ENCODED_RUSTDOCFLAGS": f"--out-dir={directory}"}
        command = [os.environ.get("CARGO", "cargo"), "doc", "--quiet", "--workspace", "--lib", "--no-deps"]
        subprocess.run([*command, "--manifest-path", manifest, *cargo_arguments], env=os.environ | variables, check=True)
        return Workspace(Path(directory))


def text_of(lines: Iterable[str], indent: str = "") -> str:
    """Sorted by subject, so that the members of a type stand together."""
    return "".join(f"{indent}{line}\n" for line in sorted(lines, key=lambda line: (line.partition(" ")[2], line)))


@dataclass
class Lists:
    directory: Path
    released: set[str]
    unreleased: set[str]
    lost: set[str]

    @classmethod
    def read(cls, directory: Path) -> "Lists":
        released, unreleased = (set((directory / name).read_text().splitlines()) for name in ("released.txt", "unreleased.txt"))
        lost = set()
        for paragraph in (directory / "lost.txt").read_text().split("\n\n"):
            lines = paragraph.strip().splitlines()
            if lines and not lines[0].startswith("# "):
                raise SystemExit(f"Each paragraph of lost.txt begins with its reason, as a comment. This one does not:\n{paragraph}")
            lost.update(line for line in lines if not line.startswith("#"))
        return cls(directory, released, unreleased, lost)

    def write(self) -> None:
        (self.directory / "released.txt").write_text(text_of(self.released))
        (self.directory / "unreleased.txt").write_text(text_of(self.unreleased))


def report(faults: Iterable[tuple[str, set[str]]]) -> str:
    return "\n".join(f"{advice}\n{text_of(lines, '    ')}" for advice, lines in faults if lines)


def parts_of(line: str) -> tuple[str, set[str]]:
    """The path in an `exhaustive` line, and its fields, variants or required items."""
    _, path, *parts = line.replace(",", "").split()
    return path, set(parts) - {"{", "}"}


def breaks(lists: Lists, present: set[str]) -> str:
    """Describes what keeps a program that was written for a release from compiling."""
    missing = lists.released - lists.lost - present
    exhaustive = dict(parts_of(line) for line in present if line.startswith("exhaustive "))
    grown = set()
    for line in [line for line in missing if line.startswith("exhaustive ")]:
        path, parts = parts_of(line)
        if added := exhaustive.get(path, set()) - parts:
            grown.add(f"{path} gains {', '.join(sorted(added))}")
            missing.remove(line)
    return report([(GROWN, grown), (MISSING, missing), (NOT_LOST, lists.lost - (lists.released - present))])


def changes(lists: Lists, present: set[str]) -> str:
    """Describes the differences from the lists that break no released program."""
    return report([(NEW, present - lists.released - lists.unreleased), (WITHDRAWN, lists.unreleased - present)])


def closed_types(lists: Lists, present: set[str]) -> str:
    """Describes the new structs and enums that cannot grow. A trait can, by items with defaults."""
    new = {main_path_of(line) for line in present - lists.released if line.startswith(("struct ", "enum "))}
    return report([(CLOSED, {line for line in present if line.startswith("exhaustive ") and parts_of(line)[0] in new})])


def run(command: str, lists: Lists, present: set[str]) -> str:
    """Runs `check`, `record` or `release`, and returns its complaints. If there are any, nothing has been written."""
    faults = [breaks(lists, present), closed_types(lists, present), "" if command == "record" else changes(lists, present)]
    if any(faults) or command == "check":
        return "\n".join(filter(None, faults))
    if command == "release":
        lists.released |= present
    lists.unreleased = present - lists.released
    lists.write()
    return ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=("check", "record", "release", "list"))
    parser.add_argument("--manifest-path", type=Path, default=HERE.parent.parent / "Cargo.toml", help="another copy of the workspace")
    options = parser.parse_args()
    # Reading the JSON makes millions of objects and no garbage: the collector would triple the time.
    gc.disable()
    lists = Lists.read(HERE)
    present = list_interface(describe(options.manifest_path, TARGETS), ROOTS, lists.released)
    # The features of the tests are on, but no user's build has the trial type.
    present = {line for line in present if "::trial" not in line.lower() and "_trial(" not in line}
    if options.command == "list":
        print(text_of(present), end="")
    elif faults := run(options.command, lists, present):
        sys.exit(faults)
    else:
        print(f"{len(present)} lines, of which {len(lists.unreleased)} are in no release")


if __name__ == "__main__":
    main()
