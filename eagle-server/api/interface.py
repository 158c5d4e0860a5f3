"""Turns rustdoc's JSON of a workspace into lines: one for each fact that a program outside can depend on.

A line is `KIND SUBJECT ...`. An item of a module has a line for each of its public paths. A type has one main path, under which
its members are listed and by which signatures name it; each other path is a line `type OTHER = MAIN`. So the place where a type
is defined appears in no line. A type that cannot be imported is called `unnamed` in signatures; its members are not
listed, as rustdoc leaves them out.

Names of parameters, and lifetimes other than 'static, are left out. Type aliases are expanded.
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

Json = dict[str, Any]

TYPE_KINDS = ("struct", "enum", "union", "trait")
# The other automatic traits, and the compiler's own markers, change with private details and with the toolchain.
IGNORED_TRAITS = {"Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "Unpin", "UnsafeUnpin", "UnwindSafe"}
# The standard library has several items of each of these names.
AMBIGUOUS_NAMES = {"Error", "Ordering", "Result", "Write"}


def variant_of(value: Json | str) -> tuple[str, Any]:
    """The tag and the content of one of rustdoc's enums."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(part for part in parts if part)
    return f"<{text}>" if text else ""


@dataclass(frozen=True)
class Item:
    crate: str
    id: int
    json: Json = field(compare=False)

    @property
    def name(self) -> str:
        return self.json["name"]

    @property
    def kind(self) -> str:
        return variant_of(self.json["inner"])[0]

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    @property
    def is_exhaustive(self) -> bool:
        return "non_exhaustive" not in self.json["attrs"]


class Workspace:
    """The crates that rustdoc has described. Each file has its own ids, so a reference to another crate is found by its path."""

    def __init__(self, directory: Path) -> None:
        # The harness of the tests and the examples are no part of the interface.
        self.crates: dict[str, Json] = {file.stem: json.loads(file.read_text()) for file in directory.glob("eagle_*.json")}
        self.definitions = {
            (summary["kind"], *summary["path"]): self.item(name, int(id))
            for name, crate in self.crates.items()
            for id, summary in crate["paths"].items()
            if summary["crate_id"] == 0 and id in crate["index"]
        }

    def item(self, crate: str, id: int) -> Item:
        return Item(crate, id, self.crates[crate]["index"][str(id)])

    def items(self, crate: str, ids: Iterable[int | None]) -> list[Item]:
        return [self.item(crate, id) for id in ids if id is not None]

    def resolve(self, crate: str, id: int) -> Item | str:
        """An item of the workspace, or the name of a foreign one."""
        local = self.crates[crate]["index"].get(str(id))
        if local and local["crate_id"] == 0:
            return self.item(crate, id)
        summary = self.crates[crate]["paths"].get(str(id))
        if summary is None:
            return "private"
        path = summary["path"]
        if path[0] in self.crates:
            return self.definitions.get((summary["kind"], *path), "private")
        if path[0] not in ("std", "core", "alloc"):
            return f"{path[0]}::{path[-1]}"
        return f"{path[1]}::{path[-1]}" if path[-1] in AMBIGUOUS_NAMES else path[-1]

    def exports(self, module: Item) -> Iterator[tuple[str, Item | str]]:
        """The names that a module offers. For an enum, the names that a glob imports from it."""
        for item in self.items(module.crate, module.inner["variants" if module.kind == "enum" else "items"]):
            if item.kind == "use":
                target = item.inner["source"] if item.inner["id"] is None else self.resolve(item.crate, item.inner["id"])
                if target == "private":
                    raise LookupError(f"rustdoc does not describe {item.inner['source']}, which {item.crate} exports")
                if item.inner["is_glob"] and isinstance(target, Item):
                    yield from self.exports(target)
                else:
                    yield "*" if item.inner["is_glob"] else item.inner["name"], target
            elif item.kind != "impl" and not (item.kind == "module" and item.inner["is_stripped"]):
                yield item.name, item

    def walk(self, path: str, item: Item | str, above: tuple[Item, ...] = ()) -> Iterator[tuple[str, Item | str]]:
        yield path, item
        if isinstance(item, Item) and item.kind == "module" and item not in above:
            for name, child in self.exports(item):
                yield from self.walk(f"{path}::{name}", child, (*above, item))

    def public_paths(self, roots: Iterable[str]) -> list[tuple[str, Item | str]]:
        return [found for root in roots for found in self.walk(root, self.item(root, self.crates[root]["root"]))]

    def renamed_by(self, item: Item) -> Item:
        """The type for which `item` is only another name, or else `item`."""
        if item.kind != "type_alias" or "resolved_path" not in item.inner["type"]:
            return item
        path = item.inner["type"]["resolved_path"]
        target = self.resolve(item.crate, path["id"])
        if isinstance(target, str):
            return item
        given = [variant_of(argument) for argument in (path["args"] or {}).get("angle_bracketed", {}).get("args", [])]
        own = [("type", {"generic": p["name"]}) for p in item.inner["generics"]["params"] if "lifetime" not in p["kind"]]
        return self.renamed_by(target) if [a for a in given if a[0] != "lifetime"] == own else item


@dataclass(frozen=True)
class Writer:
    """Writes the types and signatures of one crate, and notes in `mentioned` the workspace's types that it has met."""

    workspace: Workspace
    main_paths: dict[Item, str]
    crate: str
    mentioned: set[Item] = field(default_factory=set)
    self_type: str = ""
    # The arguments of the alias that is being expanded.
    substitutes: dict[str, str] = field(default_factory=dict)

    def name(self, item: Item) -> str:
        self.mentioned.add(item)
        return self.main_paths.get(item, "unnamed")

    def path(self, path: Json) -> str:
        target = self.workspace.resolve(self.crate, path["id"])
        if isinstance(target, Item) and target.kind == "type_alias":
            return self.expanded(target, path["args"])
        text = (target if isinstance(target, str) else self.name(target)) + self.arguments(path["args"])
        return "Self" if text == self.self_type else text

    def expanded(self, alias: Item, arguments: Json | None) -> str:
        given = [self.argument(a) for a in (arguments["angle_bracketed"]["args"] if arguments else []) if "lifetime" not in a]
        inside = replace(self, crate=alias.crate, substitutes={})
        for index, parameter in enumerate(p for p in alias.inner["generics"]["params"] if "lifetime" not in p["kind"]):
            value = given[index] if index < len(given) else inside.type(parameter["kind"]["type"]["default"])
            inside.substitutes[parameter["name"]] = value
        return inside.type(alias.inner["type"])

    def argument(self, argument: Json | str) -> str:
        kind, value = variant_of(argument)
        if kind == "lifetime":
            return value if value == "'static" else ""
        if kind == "const":
            return value["value"] or value["expr"]
        return self.type(value) if kind == "type" else "_"

    def arguments(self, arguments: Json | None) -> str:
        if arguments is None:
            return ""
        kind, value = variant_of(arguments)
        if kind == "parenthesized":
            return self.call(value["inputs"], value["output"])
        return angled([*map(self.argument, value["args"]), *map(self.constraint, value["constraints"])])

    def constraint(self, constraint: Json) -> str:
        kind, value = variant_of(constraint["binding"])
        return constraint["name"] + (f" = {self.type(value['type'])}" if kind == "equality" else f": {self.bounds(value)}")

    def call(self, inputs: Iterable[Json], output: Json | None) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def bounds(self, bounds: list[Json]) -> str:
        parts = []
        for kind, value in map(variant_of, bounds):
            if kind == "trait_bound":
                parts.append("?" * (value["modifier"] == "maybe") + self.path(value["trait"]))
            elif value == "'static":
                parts.append(value)
        return " + ".join(sorted(parts))

    def type(self, written: Json | str) -> str:
        kind, value = variant_of(written)
        match kind:
            case "resolved_path":
                return self.path(value)
            case "generic":
                return self.substitutes.get(value, value)
            case "primitive":
                return "!" if value == "never" else value
            case "tuple":
                return f"({', '.join(map(self.type, value))}{',' * (len(value) == 1)})"
            case "slice":
                return f"[{self.type(value)}]"
            case "array":
                return f"[{self.type(value['type'])}; {value['len']}]"
            case "borrowed_ref":
                return "&" + "'static " * (value["lifetime"] == "'static") + "mut " * value["is_mutable"] + self.type(value["type"])
            case "raw_pointer":
                return ("*mut " if value["is_mutable"] else "*const ") + self.type(value["type"])
            case "impl_trait":
                return f"impl {self.bounds(value)}"
            case "dyn_trait":
                return "dyn " + " + ".join(sorted(self.path(bound["trait"]) for bound in value["traits"]))
            case "function_pointer":
                inputs = (type for _, type in value["sig"]["inputs"])
                return "unsafe " * value["header"]["is_unsafe"] + "fn" + self.call(inputs, value["sig"]["output"])
            case "qualified_path":
                return f"{self.type(value['self_type'])}::{value['name']}{self.arguments(value['args'])}"
        raise NotImplementedError(f"a type of the kind {kind}")

    def parameters(self, generics: Json) -> str:
        parts = []
        for parameter in generics["params"]:
            kind, value = variant_of(parameter["kind"])
            if kind == "const":
                parts.append(f"const {parameter['name']}: {self.type(value['type'])}")
            elif kind == "type" and not value["is_synthetic"]:
                parts.append(parameter["name"] + (f" = {self.type(value['default'])}" if value["default"] else ""))
        return angled(parts)

    def where(self, *all_generics: Json) -> str:
        """All bounds as one clause, wherever the source has them."""
        bounded = []
        for generics in all_generics:
            for parameter in generics["params"]:
                kind, value = variant_of(parameter["kind"])
                if kind == "type" and not value["is_synthetic"]:
                    bounded += [(parameter["name"], bound) for bound in value["bounds"]]
            for kind, value in map(variant_of, generics["where_predicates"]):
                if kind == "bound_predicate":
                    bounded += [(self.type(value["type"]), bound) for bound in value["bounds"]]
        parts = sorted({f"{subject}: {text}" for subject, bound in bounded if (text := self.bounds([bound]))})
        return " where " + ", ".join(parts) if parts else ""

    def member(self, path: str, item: Item, *outer: Json) -> Iterator[str]:
        """The lines of anything but a module or a type. `outer` has the generics of the block that it stands in."""
        inner = item.inner
        match item.kind:
            case "function":
                inputs = inner["sig"]["inputs"]
                call = self.call((type for _, type in inputs), inner["sig"]["output"])
                if inputs and inputs[0][0] == "self":
                    call = f"(self: {call[1:]}" if "<" in self.type(inputs[0][1]) else call.replace("Self", "self", 1)
                marks = "".join(f" [{mark}]" for mark in ("async", "unsafe") if inner["header"][f"is_{mark}"])
                yield f"fn {path}{self.parameters(inner['generics'])}{call}{self.where(inner['generics'], *outer)}{marks}"
                if inner["header"]["is_const"]:
                    yield f"const-fn {path}"
            case "constant" | "assoc_const":
                yield f"const {path}: {self.type(inner['type'])}"
            case "static":
                yield f"static {path}: {'mut ' * inner['is_mutable']}{self.type(inner['type'])}"
            case "type_alias":
                yield f"type {path}{self.parameters(inner['generics'])} = {self.type(inner['type'])}"
            case "assoc_type":
                bounds = self.bounds(inner["bounds"])
                yield f"type {path}{self.parameters(inner['generics'])}{': ' * bool(bounds)}{bounds}"
            case "macro" | "variant":
                yield f"{item.kind} {path}"
            case _:
                raise NotImplementedError(f"{path} is of the kind {item.kind}")

    def fields(self, shape: Json | str) -> tuple[list[Item], bool]:
        """The public fields of a struct or variant, and whether it has no others."""
        kind, value = variant_of(shape)
        if value is None:
            return [], True
        if kind == "tuple":
            return self.workspace.items(self.crate, value), None not in value
        return sorted(self.workspace.items(self.crate, value["fields"]), key=lambda f: f.name), not value["has_stripped_fields"]

    def variant(self, variant: Item) -> str:
        fields, _ = self.fields(variant.inner["kind"])
        rest = [] if variant.is_exhaustive else [".."]
        match variant_of(variant.inner["kind"])[0]:
            case "tuple":
                return f"({', '.join([self.type(f.inner) for f in fields] + rest)})"
            case "struct":
                return f" {{ {', '.join([f'{f.name}: {self.type(f.inner)}' for f in fields] + rest)} }}"
        return " { .. }" if rest else ""

    def definition(self, item: Item) -> Iterator[str]:
        """The lines of a type or trait. The `exhaustive` line names all that a literal, a `match` or an `impl` must name."""
        path, inner = self.name(item), item.inner
        bounds = self.bounds(inner.get("bounds", []))
        generics = inner["generics"]
        yield f"{item.kind} {path}{self.parameters(generics)}{': ' * bool(bounds)}{bounds}{self.where(generics)}"
        is_exhaustive = item.is_exhaustive
        if item.kind == "enum":
            parts = self.workspace.items(self.crate, inner["variants"])
            yield from (f"variant {path}::{variant.name}{self.variant(variant)}" for variant in parts)
        elif item.kind == "trait":
            members = self.workspace.items(self.crate, inner["items"])
            for member in members:
                yield from self.member(f"{path}::{member.name}", member)
            default = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
            parts = [member for member in members if not member.inner[default[member.kind]]]
            if inner["is_dyn_compatible"]:
                yield f"dyn {path}"
        else:
            parts, has_no_others = self.fields(inner["kind"] if item.kind == "struct" else {"plain": inner})
            is_exhaustive &= has_no_others
            yield from (f"field {path}::{part.name}: {self.type(part.inner)}" for part in parts)
        if is_exhaustive:
            yield f"exhaustive {path} {{ {', '.join(sorted(part.name for part in parts))} }}"

    def block_head(self, block: Item) -> tuple[str, str]:
        """The type and the trait, if any, of an `impl` block."""
        return self.type(block.inner["for"]), self.path(block.inner["trait"]) if block.inner["trait"] else ""

    def block(self, block: Item) -> Iterator[str]:
        subject, trait = self.block_head(block)
        inside = replace(self, self_type=subject)
        members = self.workspace.items(self.crate, block.inner["items"])
        if not trait:
            for member in members:
                yield from inside.member(f"{subject}::{member.name}", member, block.inner["generics"])
        elif trait not in IGNORED_TRAITS and "private" not in (subject, trait):
            types = sorted(f"{m.name} = {inside.type(m.inner['type'])}" for m in members if m.kind == "assoc_type")
            yield f"impl {subject}: {inside.path(block.inner['trait'])}{angled(types)}{self.where(block.inner['generics'])}"


def main_path_of(line: str) -> str | None:
    """The path, if the line is the definition of a type."""
    kind, subject, *_ = line.split()
    return subject.split("<")[0].removesuffix(":") if kind in TYPE_KINDS else None


def list_interface(workspace: Workspace, roots: Iterable[str], recorded: Iterable[str]) -> set[str]:
    """The lines of the crates `roots`. A type keeps the main path that it has in the lines `recorded`."""
    known = {main_path_of(line) for line in recorded}
    found = [(path, workspace.renamed_by(item) if isinstance(item, Item) else item) for path, item in workspace.public_paths(roots)]
    main_paths: dict[Item, str] = {}
    for path, item in sorted(found, key=lambda pair: (pair[0] not in known, pair[0].count("::"), pair[0])):
        if isinstance(item, Item) and item.kind in TYPE_KINDS:
            main_paths.setdefault(item, path)

    lines: set[str] = set()
    for path, item in found:
        if isinstance(item, str):
            lines.add(f"use {path} = {item}")
            continue
        writer = Writer(workspace, main_paths, item.crate)
        if item.kind == "module":
            lines.add(f"mod {path}")
        elif item.kind not in TYPE_KINDS:
            lines.update(writer.member(path, item))
        elif path != main_paths[item]:
            lines.add(f"type {path} = {main_paths[item]}")
        else:
            lines.update(writer.definition(item))

    # An `impl` block may be in any crate. It counts if all of the workspace's types in its head have a public path.
    for name, crate in workspace.crates.items():
        for block in workspace.items(name, map(int, crate["index"])):
            if block.kind == "impl" and not block.inner["blanket_impl"] and not block.inner["is_negative"]:
                writer = Writer(workspace, main_paths, name)
                writer.block_head(block)
                if writer.mentioned and writer.mentioned <= main_paths.keys():
                    lines.update(writer.block(block))
    return lines
