#!/usr/bin/env python3
"""Tests the cache of builds on a made-up project, with the real cargo."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().with_name("build_cache.py")
MANIFEST = '[package]\nname = "word"\nversion = "0.1.0"\nedition = "2024"\n'


class Checkouts(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.root = Path(folder.name)
        self.variables = os.environ | {"EAGLEDB_BUILD_CACHE": str(self.root / "cache")}
        self.variables.pop("CARGO_TARGET_DIR", None)
        # As in .ci/run.
        self.variables["CARGO_INCREMENTAL"] = "1"

    def call(self, checkout, *words):
        return subprocess.run(words, cwd=checkout, env=self.variables, check=True, capture_output=True, text=True)

    def checkout(self, name, word):
        checkout = self.root / name
        (checkout / "src").mkdir(parents=True)
        (checkout / "Cargo.toml").write_text(MANIFEST)
        (checkout / ".gitignore").write_text("/target\n")
        self.write(checkout, word)
        self.call(checkout, "git", "init")
        return checkout

    def write(self, checkout, word):
        (checkout / "src/main.rs").write_text(f'fn main() {{ print!("{word}") }}')

    def build(self, checkout):
        """What the program prints, and whether cargo has compiled it."""
        self.call(checkout, SCRIPT, "restore")
        ended = self.call(checkout, "cargo", "run", "--offline")
        return ended.stdout, "Compiling" in ended.stderr

    def test_only_changed_sources_are_compiled_in_another_checkout(self):
        # Its files are older than the saved build.
        older = self.checkout("older", "other")
        first = self.checkout("first", "same")
        self.assertEqual(self.build(first), ("same", True))
        (first / "target/tests").mkdir()
        (first / "target/tests/passed").touch()
        (first / "target/tests/queue.log").touch()
        self.call(first, SCRIPT, "save")
        second = self.checkout("second", "same")
        self.assertEqual(self.build(second), ("same", False))
        self.assertEqual(os.listdir(second / "target/tests"), ["passed"])
        self.assertEqual(self.build(older), ("other", True))

    def test_the_copy_has_only_the_latest_incremental_state(self):
        first = self.checkout("first", "one")
        for word in ("two", "three"):
            self.write(first, word)
            self.build(first)
            self.call(first, SCRIPT, "save")
        built, kept = (
            {path.relative_to(build) for path in build.glob("debug/incremental/**/*")}
            for build in (first / "target", self.root / "cache/build")
        )
        self.assertTrue(built)
        self.assertEqual(kept, built)

    def test_an_edit_after_the_build_is_compiled(self):
        first = self.checkout("first", "built")
        self.build(first)
        self.write(first, "edited")
        self.call(first, SCRIPT, "save")
        self.assertEqual(self.build(self.checkout("second", "edited")), ("edited", True))


if __name__ == "__main__":
    unittest.main()
