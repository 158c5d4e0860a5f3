#!/usr/bin/env python3
"""Prints the licence notices of the third-party code in the server: its crates, the C code in them, and Rust's standard library.

Run it after a build or `cargo fetch`. It follows Cargo.lock, so the list also has crates that serve only the build. A crate that
cargo has not downloaded is for another system or feature, and is left out.
"""

import os
import re
import sys
import tarfile
import tomllib
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"), "registry/cache")
NOTICE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|pm|sh|c|h)$)", re.IGNORECASE)


def only_for_tests() -> dict[str, set[str]]:
    """For each crate of this repository, the dependencies that the server lacks."""
    paths = [ROOT / "Cargo.toml", *ROOT.glob("eagle-*/Cargo.toml"), *ROOT.glob("eagle-*/crates/*/Cargo.toml")]
    manifests = [tomllib.loads(path.read_text()) for path in paths]

    def names(manifest: Any, kind: str) -> set[str]:
        return {name for table in (manifest, *manifest.get("target", {}).values()) for name in table.get(kind, ())}

    return {own["package"]["name"]: names(own, "dev-dependencies") - names(own, "dependencies") for own in manifests}


def archives() -> set[Path]:
    packages = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    named: dict[str, Any] = {name: one for one in packages for name in (one["name"], f"{one['name']} {one['version']}")}
    unused = only_for_tests()
    found = set()
    due = ["eagledb"]
    for name in due:
        package = named[name]
        if "source" in package:
            archive = next(CACHE.glob(f"*/{package['name']}-{package['version']}.crate"), None)
            if not archive:
                continue
            found.add(archive)
        due += [other for other in package.get("dependencies", ()) if other not in due and other.split()[0] not in unused.get(name, ())]
    return found


def notices(archive: Path) -> Iterator[str]:
    with tarfile.open(archive) as files:
        for member in files:
            path = Path(member.name)
            is_manifest = path.parts[1:] == ("Cargo.toml",)
            if not (is_manifest or path.name == "lua.h" or NOTICE.match(path.name)) or not (file := files.extractfile(member)):
                continue
            text = file.read().decode(errors="replace")
            if is_manifest:
                package = tomllib.loads(text)["package"]
                yield f"Licence: {package.get('license', 'see its files')}\nAuthors: {', '.join(package.get('authors') or ['not named'])}"
            elif path.name == "lua.h":
                # Lua's licence is the last comment of this header.
                yield text[text.rindex("/*****") : text.rindex("*/") + 2]
            else:
                yield text.strip()


def main() -> None:
    crates = defaultdict(set)
    for archive in sorted(archives()):
        for text in notices(archive):
            crates[text].add(archive.stem)
    if not crates:
        sys.exit(f"there are no crates in {CACHE}: run `cargo fetch`")
    print("EagleDB is built with the following code of others.")
    print("\nRust's standard library: copyright The Rust Project Contributors, under MIT OR Apache-2.0. Both texts are below.")
    for text, names in crates.items():
        print("", "=" * 80, *sorted(names), "-" * 80, text, sep="\n")


if __name__ == "__main__":
    main()
