#!/usr/bin/env python3
"""Tests the check on a made-up workspace, with the real cargo and rustdoc."""

import tempfile
import unittest
from pathlib import Path

from api import Lists, describe, run
from interface import list_interface

SHAPES = """
    pub type Maybe<T, E = std::io::Error> = Result<T, E>;
    pub struct Point { pub x: i32, pub y: i32 }
    #[non_exhaustive] pub struct Options { pub size: usize }
    pub enum Shape { Dot(Point), Line { length: u8 } }
    pub struct Canvas { pub ink: ink::Ink, _cells: Vec<u8> }
    impl Canvas {
        pub const SIDE: u16 = 8;
        #[doc(hidden)] pub fn draw<'a, S: Into<Shape>>(&'a mut self, _shape: S) -> Maybe<&'a Canvas> { Ok(self) }
        fn _private(&self) {}
    }
    impl From<Point> for Shape { fn from(point: Point) -> Self { Self::Dot(point) } }
    pub trait Paint { fn paint(&self); fn dry(&self) {} }
    pub const fn origin() -> Point { Point { x: 0, y: 0 } }
    mod ink { pub struct Ink { _raw: *const u8 } }
"""
FIRST = f"pub mod shapes {{ {SHAPES} }} pub use shapes::Options;"
# All is in a private module of the inner crate now, beside a type that the outer one does not export. One type is renamed, and
# keeps its old name as an alias.
INNER = f"""
    mod deep {{ {SHAPES.replace("Canvas", "Board")} }}
    pub use deep::*;
    pub struct Own;
    impl From<Own> for Point {{ fn from(_: Own) -> Self {{ origin() }} }}
"""
MOVED = """
    #[doc(hidden)] mod released {
        pub mod shapes {
            pub use eagle_inner::{Maybe, Options, Paint, Point, Shape, origin};
            pub type Canvas = eagle_inner::Board;
        }
    }
    #[doc(hidden)] pub use released::*;
    pub use eagle_inner::Options;
"""
# A text of the source, its replacement, and a part of the complaint.
PLANTED = [
    ("Dot(Point),", "Dot(Point), Ring,", "Shape gains Ring"),
    ("pub y: i32", "pub y: i32, pub z: i32", "Point gains z"),
    ("y: 0", "y: 0, z: 0", "Point gains z"),
    ("fn dry(&self) {}", "fn dry(&self);", "Paint gains dry"),
    ("length: u8", "length: u8, width: u8", "Shape::Line { length: u8 }"),
    ("SIDE: u16", "SIDE: u32", "Canvas::SIDE: u16"),
    ("pub fn draw", "#[cfg(any())] pub fn draw", "Canvas::draw<S>"),
    ("pub const fn", "pub fn", "const-fn eagle_outer::shapes::origin"),
    ("fn paint(&self)", "fn paint(&mut self)", "Paint::paint(&self)"),
    ("pub size: usize", "pub size: usize, _shared: std::rc::Rc<u8>", "Options: Send"),
]
EXPECTED = """
    mod eagle_outer
    struct Options
    field Options::size: usize
    mod shapes
    struct shapes::Canvas
    const shapes::Canvas::SIDE: u16
    fn shapes::Canvas::draw<S>(&mut self, S) -> result::Result<&Self, io::Error> where S: Into<shapes::Shape>
    field shapes::Canvas::ink: unnamed
    type shapes::Maybe<T, E = io::Error> = result::Result<T, E>
    type shapes::Options = Options
    trait shapes::Paint
    dyn shapes::Paint
    exhaustive shapes::Paint { paint }
    fn shapes::Paint::dry(&self)
    fn shapes::Paint::paint(&self)
    struct shapes::Point
    exhaustive shapes::Point { x, y }
    field shapes::Point::x: i32
    field shapes::Point::y: i32
    enum shapes::Shape
    exhaustive shapes::Shape { Dot, Line }
    variant shapes::Shape::Dot(shapes::Point)
    variant shapes::Shape::Line { length: u8 }
    impl shapes::Shape: From<shapes::Point>
    fn shapes::origin() -> shapes::Point
    const-fn shapes::origin
"""


def interfaces() -> list[set[str]]:
    """The lines of the first version, of the moved one, and of the moved one with the planted breaks."""
    broken = INNER
    for old, new, _ in PLANTED:
        broken = broken.replace(old, new)
    sources = {"first": FIRST, "moved": MOVED, "moved_inner": INNER, "broken": MOVED, "broken_inner": broken}
    with tempfile.TemporaryDirectory() as directory:
        top = Path(directory)
        (top / "Cargo.toml").write_text(f'[workspace]\nmembers = {list(sources)}\nresolver = "2"\n')
        for name, source in sources.items():
            manifest = f'[package]\nname = "eagle_{name}"\nedition = "2024"\n'
            if f"{name}_inner" in sources:
                manifest += f'[dependencies]\neagle_{name}_inner.path = "../{name}_inner"\n'
            (top / name / "src").mkdir(parents=True)
            (top / name / "src/lib.rs").write_text(source.replace("eagle_inner", f"eagle_{name}_inner"))
            (top / name / "Cargo.toml").write_text(manifest)
        workspace = describe(top / "Cargo.toml", ["--offline", "--target-dir", str(top / "target")])
    roots = ("eagle_first", "eagle_moved", "eagle_broken")
    return [{line.replace(root, "eagle_outer") for line in list_interface(workspace, [root], [])} for root in roots]


class Check(unittest.TestCase):
    first: set[str]
    moved: set[str]
    broken: set[str]

    @classmethod
    def setUpClass(cls) -> None:
        cls.first, cls.moved, cls.broken = interfaces()

    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.directory / "lost.txt").touch()
        Lists(self.directory, self.first, set(), set()).write()

    def complaints(self, command: str, present: set[str]) -> str:
        return run(command, Lists.read(self.directory), present)

    def test_all_that_is_reachable_is_listed(self) -> None:
        expected = {line.strip() for line in EXPECTED.strip().splitlines()}
        expected |= {f"impl {name}: {auto}" for name in ("Options", "shapes::Point", "shapes::Shape") for auto in ("Send", "Sync")}
        self.assertEqual({line.replace("eagle_outer::", "") for line in self.first}, expected)

    def test_a_move_into_an_inner_crate_changes_no_line(self) -> None:
        self.assertEqual(self.moved, self.first)

    def test_breaks_in_an_inner_crate_fail_and_cannot_be_recorded(self) -> None:
        for command in ("check", "record", "release"):
            complaints = self.complaints(command, self.broken)
            for _, _, expected in PLANTED:
                self.assertIn(expected, complaints)
        self.assertEqual(Lists.read(self.directory), Lists(self.directory, self.first, set(), set()))

    def test_a_new_line_is_recorded_and_may_leave_until_it_is_released(self) -> None:
        more = self.first | {"fn eagle_outer::new()"}
        for present in (more, self.first, more):
            for command in ("check", "release"):
                self.assertIn("fn eagle_outer::new()", self.complaints(command, present))
            self.assertEqual(self.complaints("record", present), "")
            self.assertEqual(self.complaints("check", present), "")
        self.assertEqual(self.complaints("release", more), "")
        self.assertIn("released lines are gone", self.complaints("record", self.first))

    def test_a_new_type_must_be_able_to_grow(self) -> None:
        Lists(self.directory, set(), set(), set()).write()
        refused = [line.split()[1] for line in self.complaints("record", self.first).splitlines()[1:]]
        self.assertEqual(refused, ["eagle_outer::shapes::Point", "eagle_outer::shapes::Shape"])

    def test_a_lost_line_needs_a_reason_and_must_be_gone(self) -> None:
        line = "const-fn eagle_outer::shapes::origin"
        (self.directory / "lost.txt").write_text(f"# It allocates.\n{line}\n")
        self.assertEqual(self.complaints("record", self.first - {line}), "")
        self.assertIn(line, Lists.read(self.directory).released)
        self.assertIn("not lost", self.complaints("check", self.first))
        (self.directory / "lost.txt").write_text(f"{line}\n")
        self.assertRaises(SystemExit, Lists.read, self.directory)


if __name__ == "__main__":
    unittest.main()
