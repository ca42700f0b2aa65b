"""The border between Cython and Python (docs/internals/architecture.md, "Native code and Python").

Each method that Cython calls on its own object or on its handler is declared, so that mypy checks the subclass. The
documentation of a native module is in its `.pyx` and `.pxd` files, not in its stub.
"""

import ast
import re

import pytest

from tests.judge.home import REPOSITORY

KSTORE = REPOSITORY / "kstore"
CLASS = re.compile(r"^(?:cdef )?class (\w+)(?:\((\w+)\))?:\n((?:(?: .*)?\n)*)", re.MULTILINE)
MEMBER = re.compile(r"^    (?:c?p?def) (?:[^=(\n]*?[ *])?(\w+(?:, \w+)*)(?:\(|$|  #)", re.MULTILINE)
# Users of the library see these in their editors.
PUBLIC = {
    "Record",
    "RecordBatch",
    "LogCallsCore.append",
    "LogCallsCore.__getitem__",
    "BatchCore.append",
    "TableCore.get",
}
SUBCLASS_SECTION = "    # The steps that "


def native_classes():
    """Class -> its base, and the members that its `.pyx`, `.pxd` and `.pyi` files declare."""
    bases, members = {}, {}
    for file in KSTORE.rglob("*.p[xy][dx]"):
        for name, base, body in CLASS.findall(file.read_text()):
            bases[name] = base
            members.setdefault(name, set()).update(each for found in MEMBER.findall(body) for each in found.split(", "))
    for file in KSTORE.rglob("*.pyi"):
        if not file.with_suffix(".pyx").exists():
            continue
        for node in ast.parse(file.read_text()).body:
            if isinstance(node, ast.ClassDef):
                methods = (each.name for each in node.body if isinstance(each, ast.FunctionDef))
                members.setdefault(node.name, set()).update(methods)
    return bases, members


BASES, MEMBERS = native_classes()


def declared(name):
    return MEMBERS[name] | declared(BASES.get(name)) if name in MEMBERS else set()


def undeclared_calls(source):
    classes = CLASS.findall(source)
    found = {
        f"{name}.{method}"
        for name, _, body in classes
        for method in re.findall(r"\bself\.(\w+)\(", body)
        if method not in declared(name)
    }
    of_handlers = {method for name, _, _ in classes if "Handler" in name for method in declared(name)}
    return found | {f"handler.{each}" for each in re.findall(r"\bhandler\.(\w+)\(", source) if each not in of_handlers}


@pytest.mark.parametrize("file", sorted(KSTORE.rglob("*.pyx")), ids=lambda file: str(file.relative_to(KSTORE)))
def test_each_call_of_a_subclass_is_declared(file):
    assert undeclared_calls(file.read_text()) == set()


def test_undeclared_calls_are_found():
    source = "cdef class LogCore:\n    cdef step(self):\n        self.roll_for(self.misspelt(), handler.other())\n"
    assert undeclared_calls(source) == {"LogCore.misspelt", "handler.other"}


def has_text(node):
    """True if the body has a docstring, or a string below a field."""
    return any(isinstance(each, ast.Expr) and isinstance(each.value.value, str) for each in node.body)


def misplaced_texts(stub):
    """The names in a stub whose text belongs into the `.pyx` or the `.pxd`."""
    module, lines = ast.parse(stub), stub.splitlines()
    found = {"module"} if has_text(module) else set()
    for node in module.body:
        if not isinstance(node, ast.ClassDef | ast.FunctionDef) or node.name in PUBLIC:
            continue
        if isinstance(node, ast.ClassDef) and "Protocol" in map(ast.unparse, node.bases):
            continue  # only the stub has it
        if has_text(node):
            found.add(node.name)
        for method in node.body:
            is_of_subclass = any(line.startswith(SUBCLASS_SECTION) for line in lines[node.lineno : method.lineno])
            if isinstance(method, ast.FunctionDef) and has_text(method) and not is_of_subclass:
                found.add(f"{node.name}.{method.name}")
    return found - PUBLIC


@pytest.mark.parametrize("file", sorted(KSTORE.rglob("*.pyx")), ids=lambda file: str(file.relative_to(KSTORE)))
def test_documentation_is_in_the_module_and_not_in_its_stub(file):
    source = file.read_text()
    assert source.startswith('"""')
    assert f"{file.stem}.pyi" not in source
    assert misplaced_texts(file.with_suffix(".pyi").read_text()) == set()


def test_misplaced_texts_are_found():
    stub = f"""
"A module."
class LogCore:
    size: int
    "A field."
    def read(self): "A native method."
{SUBCLASS_SECTION}`PartitionLog` adds:
    def roll_for(self): "A contract."
class Record:
    "A public class."
"""
    assert misplaced_texts(stub) == {"module", "LogCore", "LogCore.read"}


@pytest.mark.full
def test_each_python_method_that_native_code_may_call_is_marked_as_an_override():
    """mypy then reports the method if its declaration in the stub is renamed or removed."""
    unmarked = []
    for file in KSTORE.rglob("*.py"):
        for node in ast.parse(file.read_text()).body if re.search(r"\wCore\b", file.read_text()) else ():
            if isinstance(node, ast.ClassDef):
                names = {name for base in node.bases for name in declared(ast.unparse(base).partition("[")[0])}
                unmarked += [
                    f"{node.name}.{method.name}"
                    for method in node.body
                    if isinstance(method, ast.FunctionDef) and method.name in names - {"__init__"}
                    if "override" not in map(ast.unparse, method.decorator_list)
                ]
    assert unmarked == []
