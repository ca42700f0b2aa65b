"""Writes the reference of the public names from their signatures and docstrings: `make docs`.

Griffe reads the source, and the stubs of the native modules.
"""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import griffe

DOCS = Path(__file__).parent
PAGES = {"api.md": ("kstore", "library.md"), "api-testing.md": ("kstore.testing", "fixtures.md")}
# A program calls the constructors of these classes. It gets all other objects from a method.
CREATED = {"Broker", "EphemeralBroker", "EphemeralCluster", "ManualClock", "TokenIssuer"}
# Classes without a public name whose methods a program calls.
REACHED = {"kstore.testing": ["faults.controls.Faults", "expiry.Expiry"]}
ON_NATIVE_BASE = re.compile(r"\s*`\w+Core` has [^.]*\.")


@cache
def package() -> griffe.Module:
    loader = griffe.GriffeLoader(search_paths=[DOCS.parent], allow_inspection=False)
    module = loader.load("kstore")
    assert isinstance(module, griffe.Module)
    return module


def text_of(item: griffe.Object) -> str:
    """Paragraphs that are indented, or begin like a statement, are examples."""
    paragraphs = ON_NATIVE_BASE.sub("", item.docstring.value if item.docstring else "").split("\n\n")
    is_code = re.compile(r" {4}|(async )?(with|for) .*:\n|\w+ = |\w+\.\w+\(").match
    return "\n\n".join(f"```python\n{each}\n```" if is_code(each) else each for each in paragraphs).strip()


def signature(name: str, function: griffe.Function) -> str:
    words, kinds = [], griffe.ParameterKind
    for each in function.parameters:
        if each.kind is kinds.keyword_only and not any(word.startswith("*") for word in words):
            words.append("*")
        stars = {kinds.var_positional: "*", kinds.var_keyword: "**"}.get(each.kind, "")
        default = "" if each.default is None or stars else f" = {each.default}"
        if each.name not in ("self", "cls"):
            words.append(f"{stars}{each.name}{f': {each.annotation}' if each.annotation else ''}{default}")
    result = "" if function.name == "__init__" or function.returns is None else f" -> {function.returns}"
    return f"{'async ' * ('async' in function.labels)}{name}({', '.join(words)}){result}"


def entry(name: str, item: griffe.Object) -> str:
    if isinstance(item, griffe.Function):
        head = signature(name, item)
    else:
        head = f"{name}: {item.annotation}" if isinstance(item, griffe.Attribute) and item.annotation else name
    lines = f"`{head}`\n\n{text_of(item)}".strip().splitlines()
    return "- " + "\n".join(line and f"  {line}" for line in lines).lstrip()


def members(owner: griffe.Class) -> Iterator[tuple[str, griffe.Object]]:
    for name, member in sorted(owner.all_members.items()):
        if name == "__init__" and owner.name in CREATED:
            yield owner.name, resolved(member)
        elif not name.startswith("_"):
            yield name, resolved(member)


def resolved(item: griffe.Object | griffe.Alias) -> griffe.Object:
    return item.final_target if isinstance(item, griffe.Alias) else item


def section(item: griffe.Object) -> str:
    if not isinstance(item, griffe.Class):
        return f"## {item.name}\n\n{entry(item.name, item)}"
    bases = ", ".join(f"`{each}`" for each in item.bases) if item.name.endswith("Error") else ""
    parts = [f"## {item.name}", text_of(item), bases and f"A subclass of {bases}."]
    return "\n\n".join(filter(None, [*parts, *(entry(*each) for each in members(item))]))


def page(name: str) -> str:
    path, guide = PAGES[name]
    module = package() if path == "kstore" else package()[path.removeprefix("kstore.")]
    items = [resolved(module[each]) for each in [*sorted(map(str, module.exports)), *REACHED.get(path, ())]]
    links = " · ".join(f"[{each.name}](#{each.name.lower()})" for each in items)
    head = f"# Reference of `{path}`\n\n<!-- `make docs` writes this page. -->\n\n[The guide]({guide}) has examples."
    return "\n\n".join([head, links, *map(section, items)]) + "\n"


if __name__ == "__main__":
    for name in PAGES:
        (DOCS / name).write_text(page(name))
