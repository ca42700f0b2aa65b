"""Writes a stub file beside each module of kstore/protocol/messages, so that type checkers know the fields.

The classes are created from their tables at run time. `make stubs` runs this, and a test fails if a stub is outdated.
"""

import ast
import re
from collections.abc import Iterator
from graphlib import TopologicalSorter
from importlib import import_module
from pathlib import Path

from kstore.protocol.schema import NO_VERSIONS, Field, Message, parse_table

MESSAGES = Path(__file__).resolve().parents[2] / "kstore" / "protocol" / "messages"
HEADER = "# Written from the tables by `make stubs`. Do not edit."
TYPES = {"bool": "bool", "string": "str", "bytes": "bytes", "records": "bytes", "uuid": "bytes", "float64": "float"}


def type_of(field: Field, message: str) -> str:
    element = f"{message}.{field.type}" if field.is_struct else TYPES.get(field.type, "int")
    name = f"list[{element}]" if field.is_array else element
    return name if field.nullable == NO_VERSIONS else f"{name} | None"


def field_lines(fields: list[Field], message: str, indent: str) -> Iterator[str]:
    for field in fields:
        yield f"{indent}{field.name}: {type_of(field, message)} = ..."


def class_lines(kind: type[Message], names: set[str]) -> Iterator[str]:
    name = kind.__name__
    response = name.removesuffix("Request") + "Response"
    base = f"RequestMessage[{response}]" if name.endswith("Request") and response in names else "Message"
    yield f"class {name}({base}):"
    top, structs = parse_table(kind.TABLE)
    inner = {struct: [field.type for field in fields if field.is_struct] for struct, fields in structs.items()}
    for struct in TopologicalSorter(inner).static_order():  # mypy needs a nested class before its first use
        yield f"    class {struct}(Struct):"
        yield from field_lines(structs[struct], name, " " * 8)
    yield from field_lines(top, name, " " * 4)
    if not top:
        yield "    ..."


def other_lines(node: ast.stmt) -> Iterator[str]:
    """The declaration of a function, a constant or a class that is no message."""
    if isinstance(node, ast.FunctionDef):
        parameters = f"[{', '.join(map(ast.unparse, node.type_params))}]" if node.type_params else ""
        yield f"def {node.name}{parameters}({ast.unparse(node.args)}) -> {ast.unparse(node.returns)}: ..."
    elif isinstance(node, ast.AnnAssign):
        yield f"{ast.unparse(node.target)}: {ast.unparse(node.annotation)}"
    elif isinstance(node, ast.ClassDef):
        yield ast.unparse(node)
    elif isinstance(node, ast.Assign):
        raise SystemExit(f"{ast.unparse(node.targets[0])} needs a type annotation")


def stub_of(source: Path) -> str:
    module = vars(import_module(f"kstore.protocol.messages.{source.stem}"))
    lines = []
    for node in ast.parse(source.read_text()).body:
        value = module.get(getattr(node, "name", ""))
        if isinstance(value, type) and issubclass(value, Message):
            lines += [*class_lines(value, set(module)), ""]
        else:
            lines += other_lines(node)
    body = "\n".join(lines).rstrip()
    names = ("Message", "RequestMessage", "Struct")
    used = [name for name in names if re.search(rf"[(\[ ]{name}\b", body)]
    standard = "from typing import NamedTuple\n\n" if "NamedTuple" in body else ""
    return f"{HEADER}\n{standard}from kstore.protocol.schema import {', '.join(used)}\n\n{body}\n"


def stubs() -> dict[Path, str]:
    return {each.with_suffix(".pyi"): stub_of(each) for each in sorted(MESSAGES.glob("[!_]*.py"))}


if __name__ == "__main__":
    for outdated in MESSAGES.glob("*.pyi"):
        outdated.unlink()
    for path, text in stubs().items():
        path.write_text(text)
